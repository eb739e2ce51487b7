//! Real Kubernetes nodes on this machine: kubelet, containerd and runc, with real reboots.
//! docs/decisions/test-clusters.md describes how they are built, and what tests must not do on
//! them.

mod authority;
mod config;
mod disk;
mod extension;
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
pub use machine::{BootMode, Distribution, Machine, System, has_hardware_virtualization};
pub use network::GATEWAY;
pub(crate) use network::address;
pub use node::Node;
pub use spec::{BootState, NodeSpec};
pub use start::{ControlPlane, RealNodes, registry_address};
pub use trusted_boot::Signing;

/// What a test has to do with a loop device on a `passive.img`. Loop devices are visible in all
/// namespaces of a machine, so the node agent of one test would see the device of another test.
#[derive(Clone, Copy, Debug)]
pub enum PassiveImage {
    /// The test attaches such a device, so it needs the machine for itself.
    Attached,
    /// The test's nodes must not see such a device. Several of these tests can run at once.
    Absent,
}

/// Waits until no conflicting test runs. The lock is held while the returned file is open.
pub fn lock_passive_image(usage: PassiveImage) -> io::Result<File> {
    let lock = File::create(env::temp_dir().join("kairos-operator-e2e-passive-image"))?;
    match usage {
        PassiveImage::Attached => lock.lock()?,
        PassiveImage::Absent => lock.lock_shared()?,
    }
    Ok(lock)
}
