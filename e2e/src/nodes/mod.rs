//! Real Kubernetes nodes on this machine: kubelet, containerd and runc, with real reboots.
//! docs/decisions/test-clusters.md describes how they are built, and what tests must not do on
//! them.

mod authority;
mod config;
mod disk;
mod history;
pub(crate) mod k0s;
mod machine;
mod network;
mod node;
mod spec;
mod start;
mod trusted_boot;

use std::fs::File;
use std::{env, io};

pub use assets::{Reason, supported};
pub use authority::{Authority, Credentials};
pub(crate) use config::kubeconfig;
pub use history::{Boot, End};
pub use machine::{BootMode, Distribution, Machine, System};
pub use network::GATEWAY;
pub(crate) use network::address;
pub use node::Node;
pub use spec::{BootState, NodeSpec};
pub use start::{ControlPlane, RealNodes, registry_address};
pub use trusted_boot::Signing;

/// Takes an exclusive lock, held while the returned file is open. It serializes tests that attach a
/// loop device to a `passive.img` with tests whose nodes must not see one, because loop devices are
/// visible in all namespaces of a machine.
pub fn lock_passive_image() -> io::Result<File> {
    let lock = File::create(env::temp_dir().join("kairos-operator-e2e-passive-image"))?;
    lock.lock()?;
    Ok(lock)
}
