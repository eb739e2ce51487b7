//! What the nodeop-controller runs in Pods on the node. It starts one subcommand per container, and
//! reads the result from the exit code and the termination message.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`boot`] | checks the boot ID before a command runs |
//! | [`image`] | copies this binary, and checks the architecture of an image |
//! | [`chroot`], [`enter`] | run a host command in the host's root directory or namespaces |
//! | [`reboot`], `power` | decide when to request or force a reboot, and perform it |
//! | [`upgrade`] | installs the container's image on the node, and arms the rollback watchdog |
//! | [`rollback`] | makes the node boot its passive image |
//! | [`configuration`] | lets a NodeOp's change undo itself, with the same watchdog |
//! | [`node_config`] | checks and writes the cloud config of a NodeConfig |
//! | `watchdog` | what both need to arm the watchdog, and to read its reports |
//! | `control_plane` | finds the control-plane components that have to be back after an upgrade |
//! | `failure`, `cause` | how a step fails, and the cause of a failed write |
//! | [`container`] | the environment of a step, which tests replace |

pub mod boot;
mod cause;
pub mod chroot;
pub mod configuration;
pub mod container;
mod control_plane;
pub mod enter;
mod failure;
pub mod image;
pub mod node_config;
mod power;
pub mod reboot;
pub mod rollback;
pub mod upgrade;
mod watchdog;

pub use failure::Failure;
