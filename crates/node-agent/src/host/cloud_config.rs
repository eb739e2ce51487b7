//! The cloud configs of the node, and the stages in which Kairos runs them.
//!
//! | module | purpose |
//! | --- | --- |
//! | `declared` | finds the cloud configs, and the places of what they declare |
//! | `config_check` | asks kairos-agent whether it would read all of a file |
//! | `late_stages` | whether the stages that systemd runs have ended, and how |
//! | `hooks` | installs our own cloud configs, which act in later boots |

pub(crate) mod config_check;
pub(crate) mod declared;
pub(crate) mod hooks;
pub(crate) mod late_stages;
