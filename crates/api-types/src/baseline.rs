//! What the nodeop-controller notes before it reboots nodes, and compares afterwards.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// For how many hours an operation with the reason `ClusterDegraded` waits before it fails.
pub const MAX_WAIT_HOURS: i64 = 12;

/// Some taints and devices of a node.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaintsAndDevices {
    /// Taints that keep Pods off the node, as KEY:EFFECT.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<String>,
    /// The number of devices of each kind, such as nvidia.com/gpu.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub devices: BTreeMap<String, u32>,
}

impl TaintsAndDevices {
    /// Returns `true` if there is neither a taint nor a device.
    pub fn is_empty(&self) -> bool {
        self.taints.is_empty() && self.devices.is_empty()
    }
}

/// What decides which Pods fit a node.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeResources {
    /// A hash of its labels and taints.
    pub labels_and_taints: String,
    /// Its allocatable resources.
    pub allocatable: BTreeMap<String, String>,
}

/// What was Ready in the whole cluster before the reboots.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Baseline {
    /// Time at which the Pods were counted.
    pub time: Time,
    /// Time at which all of them were last seen Ready.
    pub last_ready_time: Time,
    /// One word for each Pod template: a hash, its Ready Pods and, if it had any, its other Pods.
    pub templates: String,
    /// The number of Nodes.
    pub nodes: u32,
    /// One hash for each Node that was down or cordoned.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unavailable_nodes: String,
    /// True if nodes may still run an image that has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_failure: bool,
    /// The nodes that had succeeded at the count, or at the last comparison that has passed.
    pub compared: SucceededNodes,
    /// Set while the operation waits for workloads, or for the health checks after its last node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<BaselineWait>,
}

/// The number of nodes of each role on which an operation has succeeded.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SucceededNodes {
    /// The number of control-plane nodes.
    pub control_plane: u32,
    /// The number of workers.
    pub workers: u32,
}

/// The wait of a whole operation until the cluster works again.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BaselineWait {
    /// The hashes of the templates that lack Ready Pods. Not set in the wait for health checks.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub templates: String,
    /// The namespace of the first of these templates.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Time that has counted against workloadTimeoutSeconds.
    pub elapsed_seconds: i64,
    /// Time at which elapsedSeconds was last brought up to date.
    pub updated: Time,
}

/// The damage that has stalled an operation, although nothing points to a node as its cause.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Damage {
    /// The workloads that are counted after every node, each with the Ready Pods that it needs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub workloads: BTreeMap<String, u32>,
    /// The nodes that had succeeded at the last count.
    pub counted: SucceededNodes,
    /// Time at which the operation fails if it is stalled.
    pub deadline: Option<Time>,
    /// Set while no further node starts.
    pub wait: Option<DamageWait>,
}

/// The wait of an operation until its damage is over.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DamageWait {
    /// Time at which the operation stalls. Not set once it has stalled.
    pub stall_time: Option<Time>,
    /// The workload that the cause is about. Empty for a health check.
    pub workload: String,
    /// What has not recovered, and what to check.
    pub cause: String,
    /// For each node that has not failed for them: the workloads that lack an image or a node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub excused: BTreeMap<String, BTreeMap<String, u32>>,
    /// True if the health checks have to pass too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_health: bool,
    /// For the hash of each changed node: a hash of its boot and its cordon.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub changed_nodes: BTreeMap<String, String>,
    /// Time since which no count has found damage.
    pub whole_since: Option<Time>,
    /// Time since which an excused workload has had a broken Pod on a changed node.
    pub broken_since: Option<Time>,
}
