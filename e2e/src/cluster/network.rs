//! The network namespace of a control plane that real nodes join.

use std::process::Command;

use anyhow::{Context, bail};

use crate::nodes::GATEWAY;
use crate::supervisor::Supervisor;

/// The address of the DNS server in the /etc/resolv.conf of Pods.
pub(super) const DNS_ADDRESS: &str = "10.96.0.10";

/// Creates a network namespace with a bridge `nodes` that has the address of the control plane.
/// Needs root and iproute2.
pub(super) fn create(supervisor: &Supervisor) -> anyhow::Result<String> {
    let name = format!("{}-control", supervisor.run_name());
    ip(&["netns", "add", &name])?;
    ip(&["-n", &name, "link", "set", "lo", "up"])?;
    // Without a fixed MAC address, a bridge changes its address when ports are added or removed.
    let card = "02:00:00:00:00:01";
    ip(&[
        "-n", &name, "link", "add", "nodes", "address", card, "type", "bridge",
    ])?;
    ip(&[
        "-n",
        &name,
        "address",
        "add",
        &format!("{GATEWAY}/24"),
        "dev",
        "nodes",
    ])?;
    ip(&["-n", &name, "link", "set", "nodes", "up"])?;
    Ok(name)
}

fn ip(arguments: &[&str]) -> anyhow::Result<()> {
    let line = arguments.join(" ");
    let output = Command::new("ip")
        .args(arguments)
        .output()
        .with_context(|| format!("failed to run ip {line}: install iproute2"))?;
    if !output.status.success() {
        bail!(
            "failed to run ip {line}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(())
}
