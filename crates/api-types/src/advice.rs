//! The advice in the messages about a failed node. Pure.
//!
//! The functions advise at the time of the failure, unless its cause names a next step, as the node
//! agent does. Once the node has fallen back, come back or been rolled back, the [`NextStep`] of
//! [`FailedNode::assess`](crate::nodeop::FailedNode::assess) replaces their advice.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;

use crate::Purpose;
use crate::agent::{NodeRole, UpgradeCode, WatchdogBlocker, code_of};
use crate::detection::uses_trusted_boot;
use crate::nodeop::{
    FallbackPhase, NextStep, NodeReason, NodeState, NodeStatus, NodeStep, RebootStatus,
};

/// The next step for a drain that can never finish, also in a preview.
pub const ALLOW_DRAIN: &str =
    "Relax the PDB or add a replica, or set the drain option if one is named.";

/// The next step after a rollback that has not helped. The previous image takes back only the files
/// that Kairos has copied from the failed one.
const CHECK_PERSISTENT_FILES: &str = "If the failed image is the cause, look for what its \
    services have written, and for its files in /var. No rollback restores those (docs/rollback.md).";

/// Returns the next step for a node that is failing for this reason. `entry` still has its step,
/// and already has its state. `None` if there is none, or if that of the expired wait applies.
pub fn for_failure(
    purpose: Purpose,
    entry: &NodeStatus,
    reason: NodeReason,
) -> Option<&'static str> {
    Some(match (entry.state?, reason) {
        (NodeState::NotRebooted, NodeReason::RebootTimedOut) if !purpose.boots_new_image() => {
            "Reboot it yourself while it is drained."
        }
        (NodeState::NotRebooted, NodeReason::ControlPlaneNotReady) => {
            "Do not reboot it before you have repaired the node that is down."
        }
        (NodeState::NotRebooted, NodeReason::DrainTimedOut) => {
            "Do not reboot it, because it still has Pods."
        }
        (NodeState::Down, NodeReason::RebootTimedOut | NodeReason::RequestRejected) => {
            "Check its console, power and network."
        }
        (_, NodeReason::VerifyFailed) if purpose.is_rollback() => CHECK_PERSISTENT_FILES,
        (_, NodeReason::VerifyFailed) => "Repair the node or roll back the change.",
        (_, NodeReason::NewTaintOrLostDevice) => "If the OS is the cause, fix spec.image.",
        (_, NodeReason::DrainForbidden) => ALLOW_DRAIN,
        (_, NodeReason::DrainTimedOut) => "Unblock the Pods, or raise drainOptions.timeoutSeconds.",
        // One step later, the Job may exist although the status does not show it yet.
        (_, NodeReason::NodeReplaced) if entry.step == Some(NodeStep::Draining) => {
            "Nothing ran there, and a retry continues with the remaining nodes."
        }
        (_, NodeReason::JobDeleted | NodeReason::NodeReplaced) if !entry.internal.is_undone => {
            "Check on the machine whether the command ran."
        }
        _ => return None,
    })
}

/// Returns what to do about a node whose workloads are not back, if its Pod is not the cause.
pub fn for_workloads(purpose: Purpose, node: &str, entry: &NodeStatus) -> Option<String> {
    // Suggest a rollback only if this attempt has rebooted the node, or verifies it again after an
    // earlier one. On a node that was skipped, it would boot a passive image of unknown age.
    let has_written = entry.reboot_status == Some(RebootStatus::Completed)
        || entry.internal.recheck.is_some()
        || entry.has_succeeded();
    match purpose {
        Purpose::Install if has_written => Some(format!(
            "If the OS is the cause, fix spec.image or run `kubectl kairos rollback {node}`."
        )),
        Purpose::Install => Some("If the OS is the cause, fix spec.image.".to_owned()),
        Purpose::Rollback | Purpose::AutomaticRollback => {
            (!entry.internal.pod_lacks_image).then(|| CHECK_PERSISTENT_FILES.to_owned())
        }
        Purpose::Command | Purpose::ImageCheck | Purpose::Recovery | Purpose::NodeConfig => None,
    }
}

/// Returns what follows once a node that has not come back from its reboot is within reach.
pub fn for_down_node(purpose: Purpose, node: &Node, entry: &NodeStatus) -> Option<String> {
    match purpose {
        Purpose::Install => Some(describe_fallback(node, entry)),
        Purpose::Rollback | Purpose::AutomaticRollback => Some(format!(
            "Once it is Ready, `kubectl kairos rollback {}` verifies and uncordons it",
            node.name_any()
        )),
        Purpose::Command | Purpose::ImageCheck | Purpose::Recovery | Purpose::NodeConfig => None,
    }
}

/// Says how a node that has not come back from its reboot gets to its previous image. Without a
/// watchdog, Kairos falls back only if the system does not boot.
fn describe_fallback(node: &Node, entry: &NodeStatus) -> String {
    let report = entry.report.as_deref().unwrap_or_default();
    let blocker = code_of::<WatchdogBlocker>(report);
    let select = if uses_trusted_boot(node) || blocker == Some(WatchdogBlocker::TrustedBoot) {
        "kairos-agent bootentry --select fallback"
    } else {
        "grub2-editenv /oem/grubenv set next_entry=fallback"
    };
    let by_hand = format!("To boot the previous image, run `{select} && reboot` on the node.");
    let is_unknown = entry
        .fallback
        .as_ref()
        .is_some_and(|fallback| fallback.phase == FallbackPhase::Unknown);
    match blocker {
        Some(blocker @ WatchdogBlocker::KubernetesChange) => format!(
            "The node does not fall back by itself ({blocker}). Do not boot the previous image \
             unless you also restore a snapshot of the datastore."
        ),
        Some(blocker) => format!("The node does not fall back by itself ({blocker}). {by_hand}"),
        None if code_of(report) == Some(UpgradeCode::WatchdogArmed) => {
            "If the new image hangs, the node falls back after up to three power cycles.".to_owned()
        }
        // The lost report may have been that of a new Kubernetes version.
        None if is_unknown && entry.role == Some(NodeRole::ControlPlane) => format!(
            "It is unknown whether the node falls back by itself. {by_hand} After a new Kubernetes \
             minor version, do that only if you also restore a snapshot of the datastore."
        ),
        None if is_unknown => {
            format!("It is unknown whether the node falls back by itself. {by_hand}")
        }
        None => by_hand,
    }
}

impl NextStep {
    /// Returns the advice for the message of this node. `None` if the cause has the advice, or if
    /// it concerns the whole operation, as a retry does.
    pub fn describe(self, node: &str) -> Option<String> {
        match self {
            Self::Retry | Self::FollowCause | Self::Wait => None,
            Self::SetWorkingImage => Some("Set spec.image to a working image.".to_owned()),
            Self::CheckPlacement => Some(
                "Read the Pod's log or Events. Unless it has failed only because it has moved, set \
                 spec.image to a working image."
                    .to_owned(),
            ),
            Self::CheckRegistry => Some(
                "Retry when the Pod's image can be pulled. If only upgraded nodes cannot pull it, \
                 fix spec.image."
                    .to_owned(),
            ),
            Self::CheckWorkload => Some(
                "If the workload has a problem of its own, repair it and retry. Otherwise, set \
                 spec.image to a working image."
                    .to_owned(),
            ),
            Self::RollBack => Some(format!(
                "Run `kubectl kairos rollback {node}` unless you already have, and set spec.image \
                 to a working image."
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_reboot_is_advised_only_after_timeout() {
        for (reason, expected) in [
            (NodeReason::RebootTimedOut, "Reboot it yourself"),
            (NodeReason::ControlPlaneNotReady, "Do not reboot it"),
            (NodeReason::NodeNotReady, ""),
            (NodeReason::DrainTimedOut, "still has Pods"),
        ] {
            let entry = NodeStatus {
                state: Some(NodeState::NotRebooted),
                ..NodeStatus::default()
            };
            let advice = for_failure(Purpose::Command, &entry, reason).unwrap_or_default();
            assert!(advice.contains(expected), "{advice}");
            let is_manual = advice.contains("yourself");
            assert_eq!(is_manual, reason == NodeReason::RebootTimedOut);
        }
    }
}
