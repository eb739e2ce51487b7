//! Machine-readable reasons for the state of a whole operation.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use strum::{Display, EnumIter, EnumString, IntoStaticStr};

/// The reason in a condition, Event or preview of a NodeOp or NodeOpUpgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString, IntoStaticStr)]
pub enum Reason {
    /// Nothing has happened yet.
    Pending,
    /// Work is in progress.
    Running,
    /// Every node is done.
    Completed,
    /// The Go operator started the object. Jobs that are already running finish, and nothing new is
    /// started.
    Adopted,
    /// The object had finished before it was restored from a backup, and does not run again.
    Restored,
    /// The upgrade is being deleted, so no further node starts.
    Deleting,
    /// The upgrade that created the NodeOp is being deleted, or no longer owns it.
    UpgradeGone,
    /// `spec.paused` keeps further nodes from starting.
    Paused,

    /// The spec requests something that this version does not support. Nothing was started.
    Unsupported,
    /// The spec is invalid; the message says how to correct it.
    InvalidSpec,

    /// The node selector matches no node.
    NoMatchingNodes,
    /// The remaining nodes are not Ready.
    NodeNotReady,
    /// Another operation is in progress on the remaining nodes.
    NodeClaimed,
    /// The remaining nodes have the annotation `operator.kairos.io/do-not-disrupt`.
    Protected,
    /// Another control-plane node is not Ready or is in progress, so no other one is started.
    ControlPlaneBusy,
    /// No maintenance window is open.
    WindowClosed,
    /// A health check fails or cannot be evaluated.
    HealthCheck,
    /// A workload somewhere in the cluster has fewer Ready Pods than before the reboots.
    AwaitingWorkloads,
    /// The Job of `spec.beforeFirstNode` has no result yet.
    BeforeFirstNode,
    /// The Job of `spec.beforeFirstNode` failed or cannot be created, so no node was started.
    BeforeFirstNodeFailed,
    /// Only in an Event: the Job of `spec.afterLastNode` failed or cannot be created.
    AfterLastNodeFailed,
    /// In a preview: each reboot of a control-plane node may stop the Kubernetes API.
    TwoControlPlaneNodes,
    /// In the preview of an upgrade: the control plane has no Node, so it is not upgraded.
    NoControlPlaneNodes,
    /// In a preview, and as an Event: an upgrade has written its image to a node without rebooting
    /// it.
    NextBoot,
    /// In a preview: the selector needs labels that the node-labeller could not set on some nodes.
    NodesNotExamined,
    /// More nodes match than the status of one object can hold.
    TooManyNodes,

    /// The API server rejected the Pod because of Pod Security, a quota or a policy.
    PodRejected,
    /// The controller cannot reconcile the object, for example because the API server rejects a
    /// request. The message names the remedy.
    ReconcileFailed,
    /// Pods cannot be evicted from a node: PodDisruptionBudgets or drain options forbid it.
    DrainBlocked,

    /// At least one node failed.
    NodeFailed,
    /// A node failed, and `spec.stopOnFailure` or `spec.maxFailures` kept the others from starting.
    Stopped,
    /// After the reboots, a workload or a health check has not recovered within
    /// `spec.workloadTimeoutSeconds`. No node has failed for that. The operation waits for twelve
    /// hours, and then fails with the same reason.
    ClusterDegraded,
    /// An edit of the NodeOpUpgrade replaces the operation by a new one.
    Replaced,

    /// Another upgrade, which takes precedence, has a different image for the same nodes.
    OtherUpgrade,
    /// The NodeOp of an upgrade has waited too long for the nodeop-controller.
    NodeOpControllerMissing,
    /// The API server rejected the creation or an update of an upgrade's NodeOp.
    NodeOpRejected,
    /// A NodeOp with the name of the upgrade exists, but does not belong to the upgrade.
    NodeOpNameTaken,
    /// Another client deleted the NodeOp of an upgrade before it finished.
    NodeOpDeleted,
    /// The active system of all nodes is upgraded, and their recovery systems follow.
    UpgradingRecovery,
    /// The active system of all nodes is upgraded, but the recovery system of a node is not.
    RecoveryFailed,
    /// The upgrade has failed, and its failed nodes are being rolled back.
    RollingBack,
    /// The upgrade has failed, and its failed nodes are back on their previous image.
    RolledBack,
    /// The upgrade has failed, and a node that it has changed was not rolled back.
    RollbackFailed,
}

impl Reason {
    /// Returns the reason of a condition. `None` if only a node can have that reason, or if another
    /// operator wrote it.
    pub fn from_condition(condition: &Condition) -> Option<Self> {
        condition.reason.parse().ok()
    }

    /// Returns the reason as it appears in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Kubernetes stores the reason of a condition as a string.
impl PartialEq<Reason> for String {
    fn eq(&self, reason: &Reason) -> bool {
        self == reason.as_str()
    }
}
