//! Nodes and Pods of the size that they have in real clusters: about 10.6 kB and 6.6 kB as JSON,
//! once the API server has added its fields. Pure.

use std::collections::BTreeMap;

use api_types::names::{CONTROL_PLANE_LABELS, LABEL_MANAGED};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

/// The digest of every image that a Pod runs.
pub(crate) const DIGEST: &str =
    "sha256:4f53cda18c2baa0c0354bb5f9a3ecbe5ed12ab4d8e11ba873c2f11161202b945";
/// The version of the image that upgrades install.
pub(crate) const VERSION: &str = "v4.7.1-k3sv1.34.3+k3s1";
/// Label of the nodes outside the control plane, with the value `true`.
pub(crate) const LABEL_WORKER: &str = "node-role.kubernetes.io/worker";
pub(crate) const LABEL_HOSTNAME: &str = "kubernetes.io/hostname";
/// What the node-labeller finds on each node, and the names of its labels without the prefix.
pub(crate) const RELEASE: [(&str, &str); 11] = [
    ("arch", "amd64"),
    ("boot-state", "active"),
    ("flavor", "hadron"),
    ("flavor-release", "v0.6.3"),
    ("id", "kairos"),
    ("model", "generic"),
    ("release", "v4.7.0"),
    ("software-version", "v1.34.3-k3s1"),
    ("software-version-prefix", "k3s"),
    ("variant", "standard"),
    ("version", "v4.7.0"),
];
/// Each node has some of the cluster's images. Their digests decide how well Nodes compress.
const IMAGES_IN_CLUSTER: u64 = 150;
const IMAGES_ON_NODE: usize = 34;
const VARIABLES: usize = 5;

/// Returns the version of a patch release. The nodes run release 0.
pub(crate) fn release(patch: usize) -> String {
    format!("v4.7.{patch}")
}

/// Returns the tag of a patch release.
pub(crate) fn tag(patch: usize) -> String {
    let release = release(patch);
    format!("v0.6.3-standard-amd64-generic-{release}-k3s-v1.34.3-k3s1")
}

/// Returns the image that upgrades install.
pub(crate) fn image() -> String {
    format!("registry.example.com/kairos/hadron:{}", tag(1))
}

pub(crate) fn worker_name(index: usize) -> String {
    format!("worker-{index:04}")
}

pub(crate) fn worker(index: usize) -> Value {
    node(&worker_name(index), index, LABEL_WORKER)
}

pub(crate) fn control_plane_node(index: usize) -> Value {
    let role = CONTROL_PLANE_LABELS[0];
    let mut node = node(&format!("server-{index}"), 60_000 + index, role);
    node["spec"]["taints"] = json!([{"key": role, "effect": "NoSchedule"}]);
    node
}

fn node(name: &str, index: usize, role: &str) -> Value {
    let mut random = fastrand::Rng::with_seed(index as u64);
    let address = format!("10.0.{}.{}", index / 250, index % 250 + 1);
    let labels: BTreeMap<String, &str> = [
        (LABEL_HOSTNAME, name),
        (LABEL_MANAGED, "true"),
        (role, "true"),
        ("beta.kubernetes.io/arch", "amd64"),
        ("beta.kubernetes.io/os", "linux"),
        ("kubernetes.io/arch", "amd64"),
        ("kubernetes.io/os", "linux"),
        ("node.kubernetes.io/instance-type", "k3s"),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into_iter()
    .chain(RELEASE.map(|(key, value)| (format!("kairos.io/{key}"), value)))
    .collect();
    let condition = |kind, status, reason| {
        let time = Timestamp::UNIX_EPOCH;
        json!({"type": kind, "status": status, "reason": reason, "lastHeartbeatTime": time,
            "lastTransitionTime": time, "message": format!("the kubelet reports {reason}")})
    };
    let resources = json!({"cpu": "16", "ephemeral-storage": "2Ti", "hugepages-1Gi": "0",
        "hugepages-2Mi": "0", "memory": "64Gi", "pods": "110"});
    let mut images: Vec<u64> = (0..IMAGES_IN_CLUSTER).collect();
    random.shuffle(&mut images);
    let images: Vec<Value> = images
        .into_iter()
        .take(IMAGES_ON_NODE)
        .map(pulled_image)
        .collect();
    let mut id = || format!("{:032x}", random.u128(..));
    json!({
        "metadata": {"name": name, "labels": labels, "annotations": {
            "flannel.alpha.coreos.com/backend-type": "vxlan",
            "flannel.alpha.coreos.com/public-ip": address,
            "k3s.io/hostname": name, "k3s.io/internal-ip": address,
            "k3s.io/node-args": r#"["agent","--with-node-id"]"#, "k3s.io/node-config-hash": id(),
        }},
        "spec": {"providerID": format!("k3s://{name}")},
        "status": {
            "addresses": [
                {"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name},
            ],
            "allocatable": resources, "capacity": resources, "images": images,
            "conditions": [
                condition("MemoryPressure", "False", "KubeletHasSufficientMemory"),
                condition("DiskPressure", "False", "KubeletHasNoDiskPressure"),
                condition("PIDPressure", "False", "KubeletHasSufficientPID"),
                condition("Ready", "True", "KubeletReady"),
            ],
            "nodeInfo": {
                "architecture": "amd64", "bootID": id(), "machineID": id(), "systemUUID": id(),
                "containerRuntimeVersion": "containerd://2.1.5-k3s1", "kernelVersion": "6.12.0",
                "kubeletVersion": "v1.34.3+k3s1", "kubeProxyVersion": "",
                "operatingSystem": "linux", "osImage": "Hadron Linux",
            },
        },
    })
}

fn pulled_image(number: u64) -> Value {
    let mut random = fastrand::Rng::with_seed(number);
    let name = format!("registry.example.com/apps/service-{number}");
    let digest = format!("{:032x}{:032x}", random.u128(..), random.u128(..));
    json!({
        "names": [format!("{name}@sha256:{digest}"), format!("{name}:v1.{number}.0")],
        "sizeBytes": random.u32(..),
    })
}

/// Returns the Pod template of an application.
pub(crate) fn template(name: &str) -> Value {
    let variables: Vec<Value> = (0..VARIABLES)
        .map(|index| json!({"name": format!("APP_SETTING_{index}"), "value": name}))
        .collect();
    let probe = json!({"httpGet": {"path": "/healthz", "port": "http"}});
    json!({
        "metadata": {
            "labels": {"app": name, "app.kubernetes.io/managed-by": "Helm"},
            "annotations": {"checksum/config": DIGEST, "prometheus.io/scrape": "true"},
        },
        "spec": {"containers": [{
            "name": "app", "image": format!("registry.example.com/apps/{name}:v1.0.0"),
            "env": variables, "ports": [{"name": "http", "containerPort": 8080}],
            "livenessProbe": probe, "readinessProbe": probe,
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
            "securityContext": {"allowPrivilegeEscalation": false, "runAsNonRoot": true},
        }]},
    })
}
