//! Drain options of a NodeOp: the options of `kubectl drain`, named as in the Go operator.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Options for evicting Pods from a node. Evictions respect PodDisruptionBudgets. If these options
/// forbid evicting a Pod, the node fails before anything is changed, unless it reboots
/// (rebootOnSuccess). In that case such Pods restart in place when their PodDisruptionBudget allows
/// it. So do Pods that fit no other node, unless an eviction helps, as it does for a replica that
/// can be spared. The node's status lists the Pods that stay.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DrainOptions {
    /// Evict the node's Pods before the command runs. This cordons the node, even without cordon:
    /// true.
    pub enabled: bool,

    /// Also evict Pods that are not managed by a controller. If false, they restart in place on a
    /// node that reboots; any other node fails before anything is changed.
    pub force: bool,

    /// Termination grace period in seconds for each Pod. If negative or not set, the Pod's own
    /// grace period is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace_period_seconds: Option<i32>,

    /// Ignore Pods that are managed by a DaemonSet. If false, a node with such Pods fails before
    /// anything is changed, unless it reboots.
    pub ignore_daemon_sets: bool,

    /// Also evict Pods with emptyDir volumes, whose data is lost. If false, they keep their data
    /// and restart in place on a node that reboots; any other node fails before anything is
    /// changed. If not set: false, unless the NodeOp is a rollback, belongs to an upgrade or a
    /// NodeConfig, or has the annotation operator.kairos.io/drain-defaults: upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_empty_dir_data: Option<bool>,

    /// Timeout in seconds for draining one node. When it expires, the node fails and is uncordoned.
    /// 0 means no timeout.
    #[schemars(range(min = 0))]
    pub timeout_seconds: i32,
}

impl Default for DrainOptions {
    fn default() -> Self {
        Self {
            enabled: false,
            force: false,
            grace_period_seconds: None,
            ignore_daemon_sets: true,
            delete_empty_dir_data: None,
            timeout_seconds: 3600,
        }
    }
}
