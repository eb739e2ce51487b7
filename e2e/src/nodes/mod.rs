//! Real Kubernetes nodes on this machine: kubelet, containerd and runc, with real reboots.
//! docs/decisions/test-clusters.md says how they are made, and what tests must not do on them.

mod authority;
mod config;
mod disk;
mod history;
mod machine;
mod network;
mod node;
mod spec;
mod start;

use std::fs::File;
use std::{env, io};

pub use assets::{Reason, supported};
pub use authority::{Authority, Credentials};
pub use history::{Boot, End};
pub use machine::{Distribution, Machine, System};
pub use network::GATEWAY;
pub use node::Node;
pub use spec::{BootState, NodeSpec};
pub use start::{ControlPlane, RealNodes};

/// Waits until no other test has the returned file open. For tests that put a loop device on a
/// `passive.img`, and for those in which nodes must not see one: the loop devices of a machine are
/// seen in all its namespaces.
pub fn lock_passive_image() -> io::Result<File> {
    let lock = File::create(env::temp_dir().join("kairos-operator-e2e-passive-image"))?;
    lock.lock()?;
    Ok(lock)
}
