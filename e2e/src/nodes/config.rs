//! The configuration files of a node, which are in /etc when it boots.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::authority::Credentials;
use super::spec::NodeSpec;
use crate::images::PAUSE;

/// The data from which the files of a node are made.
pub(super) struct NodeConfig<'a> {
    pub(super) spec: &'a NodeSpec,
    pub(super) address: Ipv4Addr,
    /// The node's Pod CIDR.
    pub(super) pod_range: String,
    /// The node's own cgroup, relative to the root of each hierarchy. `None` if systemd manages the
    /// node's cgroups.
    pub(super) control_group: Option<String>,
    /// 32 hexadecimal digits, the same for all boots.
    pub(super) machine_id: String,
    /// URL of the API server for nodes.
    pub(super) api_server: &'a str,
    /// `HOST:PORT` of the registry that acts as all registries.
    pub(super) registry: String,
    pub(super) cluster_dns: &'a str,
    pub(super) authority: String,
    pub(super) kubelet: Credentials,
    pub(super) proxy: Credentials,
}

/// Path below the node's root, and content.
pub(crate) type Files = Vec<(&'static str, String)>;

impl NodeConfig<'_> {
    pub(super) fn files(&self) -> Files {
        let name = &self.spec.name;
        let mut files = vec![
            ("etc/hostname", format!("{name}\n")),
            (
                "etc/hosts",
                format!("127.0.0.1 localhost\n{} {name}\n", self.address),
            ),
            // Outside the cluster there is no name server, but containerd needs the file.
            ("etc/resolv.conf", String::new()),
            ("etc/machine-id", format!("{}\n", self.machine_id)),
            ("etc/node/address", self.address.to_string()),
            ("etc/kubernetes/pki/ca.crt", self.authority.clone()),
            (
                "etc/kubernetes/pki/kubelet.crt",
                self.kubelet.certificate.clone(),
            ),
            ("etc/kubernetes/pki/kubelet.key", self.kubelet.key.clone()),
            (
                "etc/kubernetes/pki/kube-proxy.crt",
                self.proxy.certificate.clone(),
            ),
            ("etc/kubernetes/pki/kube-proxy.key", self.proxy.key.clone()),
            // JSON is valid YAML.
            (
                "etc/kubernetes/kubelet.kubeconfig",
                self.kubeconfig("kubelet").to_string(),
            ),
            (
                "etc/kubernetes/kube-proxy.kubeconfig",
                self.kubeconfig("kube-proxy").to_string(),
            ),
            ("etc/kubernetes/kubelet.yaml", self.kubelet().to_string()),
            ("etc/kubernetes/kube-proxy.yaml", kube_proxy().to_string()),
            ("etc/containerd/config.toml", self.containerd()),
            ("etc/containerd/certs.d/_default/hosts.toml", self.mirror()),
            (
                "etc/cni/net.d/10-node.conflist",
                self.pod_network().to_string(),
            ),
        ];
        if self.spec.kairos_disk {
            files.push(("etc/node/kairos", String::new()));
        } else if let Some(release) = &self.spec.kairos_release {
            files.push(("etc/kairos-release", release.clone()));
        }
        files
    }

    /// On a Kairos node, containerd makes containers from the file that `init.sh` writes.
    fn containerd(&self) -> String {
        let mut config = containerd();
        if self.control_group.is_none() {
            config.push_str(
                r#"[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
SystemdCgroup = true
"#,
            );
        }
        if self.spec.kairos_disk {
            config.push_str(
                r#"[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
base_runtime_spec = "/etc/containerd/base.json"
"#,
            );
        }
        config
    }

    fn kubeconfig(&self, user: &str) -> Value {
        kubeconfig(self.api_server, "/etc/kubernetes/pki", user)
    }

    fn kubelet(&self) -> Value {
        let mut config = json!({
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {
                "anonymous": { "enabled": false },
                "webhook": { "enabled": true },
                "x509": { "clientCAFile": "/etc/kubernetes/pki/ca.crt" },
            },
            "authorization": { "mode": "Webhook" },
            "tlsCertFile": "/etc/kubernetes/pki/kubelet.crt",
            "tlsPrivateKeyFile": "/etc/kubernetes/pki/kubelet.key",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "cgroupDriver": if self.control_group.is_some() { "cgroupfs" } else { "systemd" },
            "cgroupRoot": self.control_group.as_deref().unwrap_or("/"),
            "clusterDNS": [self.cluster_dns],
            "clusterDomain": "cluster.local",
            // The interval is short, because tests wait for the status. It is also the timeout of
            // the kubelet's status updates.
            "nodeStatusUpdateFrequency": "2s",
        });
        json_patch::merge(&mut config, &kubelet_on_shared_machine());
        config
    }

    fn mirror(&self) -> String {
        let registry = format!("http://{}", self.registry);
        format!(
            "server = \"{registry}\"\n[host.\"{registry}\"]\n\
             capabilities = [\"pull\", \"resolve\"]\n"
        )
    }

    /// Point-to-point links instead of a bridge, so that Services work between Pods of one node
    /// without the bridge-netfilter module.
    fn pod_network(&self) -> Value {
        json!({
            "cniVersion": "1.0.0",
            "name": "e2e",
            "plugins": [
                { "type": "ptp", "ipam": {
                    "type": "host-local",
                    // Below /run, so that a reboot frees the addresses.
                    "dataDir": "/run/cni",
                    "subnet": self.pod_range,
                    "routes": [{ "dst": "0.0.0.0/0" }],
                } },
                { "type": "portmap", "capabilities": { "portMappings": true } },
            ],
        })
    }
}

/// Returns the settings that a kubelet needs in tests, whichever distribution starts it.
pub(super) fn kubelet_on_shared_machine() -> Value {
    json!({
        "failCgroupV1": false,
        "failSwapOn": false,
        // All nodes share one machine's memory and disk, so memory or disk pressure must not evict
        // Pods.
        "enforceNodeAllocatable": [],
        "evictionHard": {
            "memory.available": "0%", "nodefs.available": "0%",
            "nodefs.inodesFree": "0%", "imagefs.available": "0%", "imagefs.inodesFree": "0%",
        },
        "evictionPressureTransitionPeriod": "1s",
        "imageGCHighThresholdPercent": 100,
        "serializeImagePulls": false,
    })
}

/// Returns a kubeconfig for `ca.crt`, `USER.crt` and `USER.key` in the directory `pki`.
pub(crate) fn kubeconfig(server: &str, pki: &str, user: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{
            "name": "e2e",
            "cluster": {
                "server": server,
                "certificate-authority": format!("{pki}/ca.crt"),
            },
        }],
        "users": [{ "name": user, "user": {
            "client-certificate": format!("{pki}/{user}.crt"),
            "client-key": format!("{pki}/{user}.key"),
        } }],
        "contexts": [{ "name": "e2e", "context": { "cluster": "e2e", "user": user } }],
        "current-context": "e2e",
    })
}

fn kube_proxy() -> Value {
    json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": { "kubeconfig": "/etc/kubernetes/kube-proxy.kubeconfig" },
        "mode": "iptables",
        "clusterCIDR": super::network::ALL_PODS,
        // The conntrack table belongs to the host, so kube-proxy must not resize it.
        "conntrack": { "maxPerCore": 0 },
    })
}

/// Version 2 of the configuration, which containerd 1 and 2 read. `restrict_oom_score_adj`: without
/// `CAP_SYS_RESOURCE` every Pod sandbox would fail to write `/proc/self/oom_score_adj`.
pub(super) fn containerd() -> String {
    format!(
        r#"version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = "/etc/containerd/certs.d"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "/etc/cni/net.d"
"#
    )
}
