//! Types and reasons of the conditions in our status objects. They must not change, because alerts
//! and commands such as `kubectl wait --for=condition=Complete` match them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::nodeop::{NodeStatus, common_wait, main_failure};

/// Condition types. Each condition has the status True, False or Unknown.
pub mod types {
    /// True when the object has succeeded.
    pub const COMPLETE: &str = "Complete";
    /// True when the object has failed; the reason says how.
    pub const FAILED: &str = "Failed";
    /// True when the files of an OSArtifact are built.
    pub const BUILT: &str = "Built";
    /// True when every exporter of an OSArtifact has succeeded.
    pub const EXPORTED: &str = "Exported";
    /// True when an OSArtifact is in phase Ready or Error.
    pub const FINISHED: &str = "Finished";
    /// True when an OSArtifact is built and exported, or a NodeOp or NodeOpUpgrade has succeeded.
    /// Its reason is the most specific one, which `kubectl get` shows.
    pub const READY: &str = "Ready";
    /// True while a NodeOp or NodeOpUpgrade is in progress or waiting. Otherwise the condition is
    /// absent.
    pub const RECONCILING: &str = "Reconciling";
    /// True when the object has failed or its spec must be corrected. Otherwise the condition is
    /// absent.
    pub const STALLED: &str = "Stalled";
    /// True while work is in progress. When False, the reason names the blocker.
    pub const PROGRESSING: &str = "Progressing";
}

/// Condition reasons.
pub mod reasons {
    /// Nothing has happened yet.
    pub const PENDING: &str = "Pending";
    /// Work is in progress.
    pub const RUNNING: &str = "Running";
    /// A build or an exporter waits for something that may still arrive.
    pub const WAITING: &str = "Waiting";
    /// Every node is done, or the build is ready.
    pub const COMPLETED: &str = "Completed";
    /// The Go operator started the object. Jobs that are already running finish, and nothing new is
    /// started.
    pub const ADOPTED: &str = "Adopted";
    /// The object had finished before it was restored from a backup, and does not run again.
    pub const RESTORED: &str = "Restored";
    /// The upgrade is being deleted, so no further node starts.
    pub const DELETING: &str = "Deleting";
    /// The upgrade that created the NodeOp is being deleted, or no longer owns it.
    pub const UPGRADE_GONE: &str = "UpgradeGone";
    /// `spec.paused` keeps further nodes from starting.
    pub const PAUSED: &str = "Paused";

    /// The spec requests something that this version does not support. Nothing was started.
    pub const UNSUPPORTED: &str = "Unsupported";
    /// The spec is invalid; the message says how to correct it.
    pub const INVALID_SPEC: &str = "InvalidSpec";

    /// The node selector matches no node.
    pub const NO_MATCHING_NODES: &str = "NoMatchingNodes";
    /// The remaining nodes are not Ready.
    pub const NODES_NOT_READY: &str = "NodesNotReady";
    /// Another operation is in progress on the remaining nodes.
    pub const NODES_CLAIMED: &str = "NodesClaimed";
    /// The remaining nodes have the annotation `operator.kairos.io/do-not-disrupt`.
    pub const NODES_PROTECTED: &str = "NodesProtected";
    /// Another control-plane node is not Ready or is in progress, so no other one is started.
    pub const CONTROL_PLANE_BUSY: &str = "ControlPlaneBusy";
    /// No maintenance window is open.
    pub const WINDOW_CLOSED: &str = "WindowClosed";
    /// A health check fails or cannot be evaluated.
    pub const HEALTH_CHECK: &str = "HealthCheck";
    /// The Job of `spec.beforeFirstNode` has no result yet.
    pub const BEFORE_FIRST_NODE: &str = "BeforeFirstNode";
    /// The Job of `spec.beforeFirstNode` failed or cannot be created, so no node was started.
    pub const BEFORE_FIRST_NODE_FAILED: &str = "BeforeFirstNodeFailed";
    /// Only in an Event: the Job of `spec.afterLastNode` failed or cannot be created.
    pub const AFTER_LAST_NODE_FAILED: &str = "AfterLastNodeFailed";
    /// In a preview: each reboot of a control-plane node may stop the Kubernetes API.
    pub const TWO_CONTROL_PLANE_NODES: &str = "TwoControlPlaneNodes";
    /// In a preview, and as an Event: an upgrade has written its image to a node without rebooting
    /// it.
    pub const NEXT_BOOT: &str = "NextBoot";
    /// In a preview: the selector needs labels that the node-labeller could not set on some nodes.
    pub const NODES_NOT_EXAMINED: &str = "NodesNotExamined";
    /// More nodes match than the status of one object can hold.
    pub const TOO_MANY_NODES: &str = "TooManyNodes";

    /// The API server rejected the Pod because of Pod Security, a quota or a policy.
    pub const POD_REJECTED: &str = "PodRejected";
    /// The controller cannot reconcile the object, for example because the API server rejects a
    /// request. The message names the remedy.
    pub const RECONCILE_FAILED: &str = "ReconcileFailed";
    /// Pods cannot be evicted from a node: PodDisruptionBudgets or drain options forbid it.
    pub const DRAIN_BLOCKED: &str = "DrainBlocked";

    /// At least one node failed.
    pub const NODE_FAILED: &str = "NodeFailed";
    /// A node failed, and `spec.stopOnFailure` kept the others from starting.
    pub const STOPPED: &str = "Stopped";
    /// An edit of the NodeOpUpgrade replaces the operation by a new one.
    pub const REPLACED: &str = "Replaced";
    /// More nodes failed than `spec.maxFailures` allows, or a control-plane node failed.
    pub const TOO_MANY_FAILURES: &str = "TooManyFailures";

    /// Another upgrade, which takes precedence, has a different image for the same nodes.
    pub const OTHER_UPGRADE: &str = "OtherUpgrade";
    /// The NodeOp of an upgrade is being created.
    pub const CREATING_NODE_OP: &str = "CreatingNodeOp";
    /// The NodeOp of an upgrade exists but has no status yet.
    pub const INITIALIZING: &str = "Initializing";
    /// The NodeOp of an upgrade has waited too long for the nodeop-controller.
    pub const NODE_OP_CONTROLLER_MISSING: &str = "NodeOpControllerMissing";
    /// The API server rejected the creation or an update of an upgrade's NodeOp.
    pub const NODE_OP_REJECTED: &str = "NodeOpRejected";
    /// A NodeOp with the name of the upgrade exists, but does not belong to the upgrade.
    pub const NODE_OP_NAME_TAKEN: &str = "NodeOpNameTaken";
    /// Another client deleted the NodeOp of an upgrade before it finished.
    pub const NODE_OP_DELETED: &str = "NodeOpDeleted";
    /// The active system of all nodes is upgraded, and their recovery systems follow.
    pub const UPGRADING_RECOVERY: &str = "UpgradingRecovery";
    /// The active system of all nodes is upgraded, but the recovery system of a node is not.
    pub const RECOVERY_FAILED: &str = "RecoveryFailed";

    /// A step of a build failed; the message names the step and the cause.
    pub const BUILD_FAILED: &str = "BuildFailed";
    /// A build was interrupted, for example by a drain of its node, and is restarted.
    pub const INTERRUPTED: &str = "Interrupted";
    /// A build has waited too long for an image, a volume or space on a node.
    pub const STUCK: &str = "Stuck";
    /// An exporter failed; the message names the exporter and the cause.
    pub const EXPORT_FAILED: &str = "ExportFailed";
    /// An object that does not belong to us has a name that the build needs.
    pub const NAME_TAKEN: &str = "NameTaken";

    /// Reports whether the reason needs an administrator's attention.
    pub fn is_problem(reason: &str) -> bool {
        !matches!(
            reason,
            PENDING
                | RUNNING
                | COMPLETED
                | PAUSED
                | ADOPTED
                | RESTORED
                | DELETING
                | WINDOW_CLOSED
                | BEFORE_FIRST_NODE
                | REPLACED
                | OTHER_UPGRADE
                | UPGRADING_RECOVERY
        )
    }
}

/// Reports whether a NodeOp or NodeOpUpgrade with these conditions is finished.
pub fn has_finished(conditions: &[Condition]) -> bool {
    let ends = [types::COMPLETE, types::FAILED];
    conditions
        .iter()
        .any(|known| known.status == "True" && ends.contains(&&*known.type_))
}

/// Derives the conditions by which kstatus, which Flux uses to wait for objects, tells whether a
/// NodeOp or NodeOpUpgrade is in progress, has succeeded or has failed.
///
/// Only Progressing keeps a long message, so that `kubectl describe` does not repeat it.
pub fn add_kstatus(conditions: &mut Vec<Condition>) {
    for condition in conditions.iter_mut() {
        if condition.type_ != types::PROGRESSING {
            shorten(&mut condition.message);
        }
    }
    let ours = [types::READY, types::RECONCILING, types::STALLED];
    conditions.retain(|known| !ours.contains(&&*known.type_));
    let find = |name: &str| conditions.iter().find(|known| known.type_ == name).cloned();
    let (Some(complete), Some(failed)) = (find(types::COMPLETE), find(types::FAILED)) else {
        return;
    };
    let is_done = complete.status == "True";
    let needs_edit = [reasons::INVALID_SPEC, reasons::UNSUPPORTED].contains(&&*failed.reason);
    conditions.push(Condition {
        type_: types::READY.to_owned(),
        ..complete
    });
    if !is_done {
        let name = if failed.status == "True" || needs_edit {
            types::STALLED
        } else {
            types::RECONCILING
        };
        conditions.push(Condition {
            type_: name.to_owned(),
            status: "True".to_owned(),
            ..failed
        });
    }
}

/// Replaces a general reason in the conditions of [`add_kstatus`] with that of the nodes: `Running`
/// with what they wait for, such as `DrainBlocked`, and `Stopped` with its cause, such as
/// `FellBack`. The other conditions keep the reason of the whole operation.
pub fn refine_reason(conditions: &mut [Condition], nodes: &BTreeMap<String, NodeStatus>) {
    for condition in conditions {
        if ![types::READY, types::RECONCILING, types::STALLED].contains(&&*condition.type_) {
            continue;
        }
        let specific = match condition.reason.as_str() {
            reasons::RUNNING => common_wait(nodes),
            reasons::NODE_FAILED | reasons::STOPPED | reasons::TOO_MANY_FAILURES => {
                main_failure(nodes).and_then(|(_, node)| node.cause())
            }
            _ => None,
        };
        if let Some(specific) = specific {
            specific.clone_into(&mut condition.reason);
        }
    }
}

/// Truncates a message to one short line that points to the full text.
fn shorten(message: &mut String) {
    const MAX_BYTES: usize = 120;
    const REST: &str = "… (see status.message)";
    let first_line = message.find('\n').unwrap_or(message.len());
    if first_line < message.len() || message.len() > MAX_BYTES {
        message.truncate(message.floor_char_boundary(first_line.min(MAX_BYTES - REST.len())));
        message.push_str(REST);
    }
}
