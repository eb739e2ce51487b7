//! The k0s configuration on a test node or a virtual machine.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::config::{Files, containerd, kubelet_on_shared_machine};
use super::network::ALL_PODS;
use crate::images::PAUSE;

/// The name under which k0s pulls CoreDNS.
pub(crate) const COREDNS: &str = "registry.k8s.io/coredns:e2e";

/// The CoreDNS that k0s ships binds to port 53 with a file capability. Our CoreDNS lacks that
/// capability, so containerd has to allow unprivileged ports.
const UNPRIVILEGED_PORTS: &str = r#"version = 2
[plugins."io.containerd.grpc.v1.cri"]
enable_unprivileged_ports = true
"#;

/// Returns the files in /etc/k0s of a controller. `etcd_members` is the value of etcd's flag
/// `--initial-cluster`, if there are several.
pub(crate) fn files(address: Ipv4Addr, etcd_members: Option<&str>) -> Files {
    // member.sh says why.
    let mut etcd =
        json!({"unsafe-no-fsync": "true", "heartbeat-interval": "250", "election-timeout": "4000"});
    if let Some(members) = etcd_members {
        etcd["initial-cluster"] = members.into();
    }
    let config = json!({
        "apiVersion": "k0s.k0sproject.io/v1beta1",
        "kind": "ClusterConfig",
        "metadata": {"name": "k0s"},
        "spec": {
            "api": {"address": address},
            "storage": {"type": "etcd", "etcd": {"peerAddress": address, "extraArgs": etcd}},
            // The test registry has no images of kube-router and kube-proxy.
            "network": {"provider": "custom", "podCIDR": ALL_PODS, "kubeProxy": {"disabled": true}},
            "images": {"pause": image(PAUSE), "coredns": image(COREDNS)},
            "workerProfiles": [{"name": "default", "values": kubelet_on_shared_machine()}],
            "telemetry": {"enabled": false},
        },
    });
    vec![
        ("etc/k0s/k0s.yaml", config.to_string()),
        ("etc/k0s/containerd.d/node.toml", containerd()),
        (
            "etc/k0s/containerd.d/ports.toml",
            UNPRIVILEGED_PORTS.to_owned(),
        ),
    ]
}

fn image(reference: &str) -> Value {
    let (name, tag) = reference.split_once(':').unwrap_or((reference, "latest"));
    json!({"image": name, "version": tag})
}
