//! What the nodeop-controller notes before it reboots nodes, and compares afterwards.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
