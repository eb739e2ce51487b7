//! What the steps and the rollback watchdog leave for each other on the node. The watchdog itself
//! is [`at_boot::watchdog`](crate::at_boot::watchdog).
//!
//! | module | purpose |
//! | --- | --- |
//! | [`plan`] | tells the watchdog what to guard, in its hook, which also resets a boot that hangs |
//! | `notes` | what the watchdog remembers across boots, and reports to the steps |
//! | `configuration` | saves and restores the configuration around a NodeOp's change |

pub(crate) mod configuration;
pub(crate) mod notes;
pub mod plan;

/// The file name of the cloud config that starts the watchdog.
pub(crate) const HOOK: &str = "95_rollback_watchdog.yaml";
