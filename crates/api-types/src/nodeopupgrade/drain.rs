//! Drain options of an upgrade or a NodeConfig: those of a NodeOp with different defaults, because
//! the node reboots anyway.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nodeop::DrainOptions;

/// Options for evicting Pods from a node that will reboot. Evictions respect
/// PodDisruptionBudgets. Pods that these options do not allow to be evicted restart in place when
/// their PodDisruptionBudget allows it. So do Pods that fit no other node, unless an eviction
/// helps, as it does for a replica that can be spared. The node's status lists the Pods that stay.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UpgradeDrainOptions {
    /// Evict the node's Pods before it is changed.
    pub enabled: bool,

    /// Also evict Pods that are not managed by a controller. If false, they restart in place when
    /// the node reboots.
    pub force: bool,

    /// Termination grace period in seconds for each Pod. If negative or not set, the Pod's own
    /// grace period is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace_period_seconds: Option<i32>,

    /// Ignore Pods that are managed by a DaemonSet. If false, they still restart in place when the
    /// node reboots, but the status lists them.
    pub ignore_daemon_sets: bool,

    /// Also evict Pods with emptyDir volumes, whose data is lost. If false, they restart in place
    /// when the node reboots. If not set, only those restart in place whose emptyDir may hold data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_empty_dir_data: Option<bool>,

    /// Timeout in seconds for draining one node. When it expires, the node fails. 0 means no
    /// timeout.
    #[schemars(range(min = 0))]
    pub timeout_seconds: i32,
}

impl Default for UpgradeDrainOptions {
    fn default() -> Self {
        Self {
            enabled: true,
            force: false,
            grace_period_seconds: None,
            ignore_daemon_sets: true,
            delete_empty_dir_data: None,
            timeout_seconds: 3600,
        }
    }
}

impl From<&UpgradeDrainOptions> for DrainOptions {
    fn from(options: &UpgradeDrainOptions) -> Self {
        let UpgradeDrainOptions {
            enabled,
            force,
            grace_period_seconds,
            ignore_daemon_sets,
            delete_empty_dir_data,
            timeout_seconds,
        } = *options;
        Self {
            enabled,
            force,
            grace_period_seconds,
            ignore_daemon_sets,
            delete_empty_dir_data,
            timeout_seconds,
        }
    }
}
