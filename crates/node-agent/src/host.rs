//! What the steps in a Pod and the commands at a later boot both know about the node.
//!
//! | module | purpose |
//! | --- | --- |
//! | `hooks` | installs the cloud configs that act in later boots |
//! | [`plan`] | tells the watchdog what to guard, in its hook, which also resets a boot that hangs |
//! | `notes` | what the watchdog remembers across boots, and reports to the steps |
//! | `configuration` | saves and restores the configuration around a NodeOp's change |
//! | `declared`, `config_check` | find the cloud configs, and ask kairos-agent about one |
//! | `late_stages` | whether the stages `boot` and `network` have ended |
//! | `image_files` | gives the previous image its files in persistent directories back |
//! | `last_upgrade` | records what the last upgrade has left in the slots |
//! | `datastore` | decides whether the previous image can read the node's datastore |
//! | `passive_boot` | gives the previous image the extensions of the running system |
//! | `trusted_boot`, `pe` | decide whether a node with Trusted Boot can start a signed file |
//! | `files`, `commands`, `log` | write files, find the node's commands, and write log lines |

pub(crate) mod commands;
pub(crate) mod config_check;
pub(crate) mod configuration;
pub(crate) mod datastore;
pub(crate) mod declared;
pub(crate) mod files;
pub(crate) mod hooks;
pub(crate) mod image_files;
pub(crate) mod last_upgrade;
pub(crate) mod late_stages;
pub(crate) mod log;
pub(crate) mod notes;
pub(crate) mod passive_boot;
pub(crate) mod pe;
pub mod plan;
#[cfg(test)]
mod sample_tests;
pub(crate) mod trusted_boot;
