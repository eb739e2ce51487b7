//! Drain options of a NodeOp. They are the options of `kubectl drain` with the names of
//! the Go operator.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Options for evicting Pods from a node. Evictions respect PodDisruptionBudgets. If these options
/// forbid evicting a Pod, the node fails before anything is changed. But if the node reboots
/// (rebootOnSuccess), such Pods, and Pods that fit no other node, restart in place regardless of any
/// PodDisruptionBudget; the node's status names them.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DrainOptions {
    /// Evict the node's Pods before the command runs. The node is cordoned for this, even without
    /// cordon: true.
    pub enabled: bool,

    /// Also evict Pods that no controller will replace. If false, they stay and restart with a node
    /// that reboots; any other node fails before anything is changed.
    pub force: bool,

    /// Seconds that each Pod gets to end. If negative or not set: as long as the Pod itself asks
    /// for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace_period_seconds: Option<i32>,

    /// Leave Pods of DaemonSets on the node. If false, a node with such Pods fails before anything
    /// is changed, unless it reboots.
    pub ignore_daemon_sets: bool,

    /// Also evict Pods with emptyDir volumes, whose data is lost. If false, they stay, keep their
    /// data and restart with a node that reboots; any other node fails before anything is changed.
    pub delete_empty_dir_data: bool,

    /// Seconds that the drain of one node may take before the node counts as failed and is
    /// uncordoned. 0 means no limit.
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
            delete_empty_dir_data: false,
            timeout_seconds: 3600,
        }
    }
}
