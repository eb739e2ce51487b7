//! The addresses of a cluster with real nodes, and the link from a node to the control plane's
//! bridge.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::command::{Run as _, RunAsync as _};

/// Address of the bridge in the control plane's network namespace. It is the gateway of all nodes,
/// and the address of the control-plane servers.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);

/// Addresses of a machine's own link to the control plane, by which it reaches [`GATEWAY`] also
/// without its network card.
pub(super) const MACHINE_LINK: [Ipv4Addr; 2] =
    [Ipv4Addr::new(10, 98, 0, 1), Ipv4Addr::new(10, 98, 0, 2)];

/// Address of the bridge that is the default gateway of a machine.
pub(super) const MACHINE_GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 2);

/// Port of the registry on [`GATEWAY`].
pub(super) const REGISTRY_PORT: u16 = 5000;

/// The Pod CIDR of the whole cluster.
pub(super) const ALL_PODS: &str = "10.244.0.0/16";

/// Maximum number of nodes, limited by the addresses.
pub(super) const MAX_NODES: usize = 200;

/// Returns the address of the node with this index, from 0.
pub(crate) fn address(index: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 99, 0, 11 + index)
}

/// Returns the Pod CIDR of the node with this zero-based index.
pub(super) fn pod_range(index: u8) -> String {
    format!("10.244.{}.0/24", u16::from(index) + 1)
}

/// The link from a node to the control plane's bridge, identified by its port on the bridge.
#[derive(Clone, Debug)]
pub(super) struct Cable {
    control_namespace: String,
    port: String,
}

impl Cable {
    /// Disconnects the node from its network.
    pub(super) async fn unplug(&self) -> anyhow::Result<()> {
        self.set_link("down").await
    }

    /// Connects the node again.
    pub(super) async fn plug_in(&self) -> anyhow::Result<()> {
        self.set_link("up").await
    }

    async fn set_link(&self, state: &str) -> anyhow::Result<()> {
        tokio::process::Command::new("ip")
            .args(["-netns", &self.control_namespace])
            .args(["link", "set", &self.port, state])
            .stdin(Stdio::null())
            .run()
            .await
            .with_context(|| format!("failed to set {} {state}", self.port))?;
        Ok(())
    }
}

/// Creates the TAP devices of a machine: `machine` is a port of the bridge, and `machine-link`
/// leads only to the control plane.
pub(super) fn connect_machine(control_namespace: &str) -> anyhow::Result<Cable> {
    let [here, _] = MACHINE_LINK;
    for arguments in [
        &*format!("address add {MACHINE_GATEWAY}/24 dev nodes"),
        "tuntap add machine mode tap",
        "link set machine master nodes up",
        "tuntap add machine-link mode tap",
        &format!("address add {here}/24 dev machine-link"),
        "link set machine-link up",
    ] {
        Command::new("ip")
            .args(["-netns", control_namespace])
            .args(arguments.split(' '))
            .stdin(Stdio::null())
            .run()
            .with_context(|| format!("failed to run ip {arguments}"))?;
    }
    Ok(Cable {
        control_namespace: control_namespace.to_owned(),
        port: "machine".to_owned(),
    })
}

fn port(index: u8) -> String {
    format!("node{index}")
}

/// Returns the arguments of network.sh.
pub(super) fn arguments(control_namespace: &str, node_namespace: &str, index: u8) -> [String; 6] {
    [
        control_namespace.to_owned(),
        node_namespace.to_owned(),
        port(index),
        GATEWAY.to_string(),
        address(index).to_string(),
        pod_range(index),
    ]
}

/// Creates the network namespace `node_namespace` and connects it to the bridge.
pub(super) fn connect(
    script: &Path,
    control_namespace: &str,
    node_namespace: &str,
    index: u8,
) -> anyhow::Result<Cable> {
    let cable = Cable {
        control_namespace: control_namespace.to_owned(),
        port: port(index),
    };
    Command::new("sh")
        .arg(script)
        .args(arguments(control_namespace, node_namespace, index))
        .stdin(Stdio::null())
        .run()
        .with_context(|| format!("failed to connect {node_namespace}"))?;
    Ok(cable)
}
