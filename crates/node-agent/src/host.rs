//! What the steps in a Pod and the commands at a later boot both know about the node.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`watchdog`] | what the steps and the rollback watchdog leave for each other on the node |
//! | `previous_image` | what the image in the passive slot needs in order to work again |
//! | `cloud_config` | reads the node's cloud configs and their stages, and installs our own |
//! | `trusted_boot` | decides whether a node with Trusted Boot can start a signed file |
//! | `files`, `commands`, `log` | write files, find the node's commands, and write log lines |

pub(crate) mod cloud_config;
pub(crate) mod commands;
pub(crate) mod files;
pub(crate) mod log;
pub(crate) mod previous_image;
#[cfg(test)]
mod sample_tests;
pub(crate) mod trusted_boot;
pub mod watchdog;
