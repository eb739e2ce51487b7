//! The network namespace of a control plane that real nodes join.

use std::process::Command;

use anyhow::Context;

use crate::command::Run as _;
use crate::nodes::GATEWAY;
use crate::supervisor::Supervisor;

/// The address of the DNS server in the /etc/resolv.conf of Pods.
pub(super) const DNS_ADDRESS: &str = "10.96.0.10";

/// Creates a network namespace with a bridge `nodes` that has the address of the control plane.
/// Needs root and iproute2.
pub(super) fn create(supervisor: &Supervisor) -> anyhow::Result<String> {
    let name = format!("{}-control", supervisor.run_name());
    // Without a fixed MAC address, a bridge changes its address when ports are added or removed.
    let card = "02:00:00:00:00:01";
    for arguments in [
        format!("netns add {name}"),
        format!("-n {name} link set lo up"),
        format!("-n {name} link add nodes address {card} type bridge"),
        format!("-n {name} address add {GATEWAY}/24 dev nodes"),
        format!("-n {name} link set nodes up"),
    ] {
        Command::new("ip")
            .args(arguments.split(' '))
            .run()
            .with_context(|| format!("failed to run `ip {arguments}` (iproute2)"))?;
    }
    Ok(name)
}
