//! What has become of a node that has failed, and what to do next. Pure.
//!
//! A failure is not the end of a node's story. Suppose that a node fails its verification at 22:10,
//! so that a retry would help. At 22:40 it falls back, and a retry would now install the same image
//! again. Both controllers, the plugin and the automatic updates have to agree on that, so they all
//! ask [`FailedNode::assess`]. It reads only typed fields that survive status compaction.

use std::collections::BTreeMap;

use super::NodeReason;
use super::cause::main_failure;
use super::fallback::FallbackPhase;
use super::status::{NodePhase, NodeState, NodeStatus, RebootStatus};
use crate::agent::{WatchdogBlocker, code_of};

/// The state of a failed node now, and the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedNode {
    /// What has become of the node.
    pub state: FailedState,
    /// What an administrator should do.
    pub next_step: NextStep,
}

/// What has become of a failed node. With a user's command, the "image" is that command's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailedState {
    /// Nothing was written to the node.
    Unchanged,
    /// The image was written, or may have been, and the node has not booted it.
    NotBooted,
    /// The node has not come back from its reboot.
    Down,
    /// The node is back after its reboot timeout, or a rollback has rebooted it without verifying
    /// it. No Pod has confirmed which image it runs.
    OnUnknownImage,
    /// The node runs the image, and keeps it.
    OnFailedImage,
    /// The node's watchdog is going to boot the previous image, once the node runs the new one.
    AboutToFallBack,
    /// The upgrade is rolling the node back.
    RollingBack,
    /// The node has returned to its previous image by itself or by hand, and the upgrade has not
    /// verified it there.
    FellBack,
    /// The node runs its previous image, is verified, and boots that image until the next upgrade.
    RolledBack,
}

/// What an administrator should do about a failed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// Fix the cause, and retry.
    Retry,
    /// Retry once a Pod can pull its image. The OS image is the less likely cause.
    CheckRegistry,
    /// Find out why a workload is down on both images. The OS image may not be the cause.
    CheckWorkload,
    /// Do what the message of the failure says. A retry would end in the same way.
    FollowCause,
    /// Nothing, until the rollback has a result.
    Wait,
    /// Set another image, because a retry would install the one that the node has left.
    SetWorkingImage,
    /// Like [`Self::SetWorkingImage`], unless a Pod has failed only because a drain has moved it.
    CheckPlacement,
    /// Roll the node back by hand, which is right for either image, and set another image.
    RollBack,
}

impl FailedNode {
    /// Assesses the entry of a failed node. `rollback` is the node's entry in the upgrade's
    /// `status.rollback`, if it has one.
    pub fn assess(entry: &NodeStatus, rollback: Option<&NodeStatus>) -> Self {
        let after_rollback = rollback.and_then(state_after_rollback);
        let state = after_rollback.unwrap_or_else(|| own_state(entry));
        // The previous image may not read the datastore, so a rollback would reject this node.
        let has_new_kubernetes =
            entry.report.as_deref().and_then(code_of) == Some(WatchdogBlocker::KubernetesChange);
        let is_still_down = entry.has_failed_for_workloads()
            && rollback.is_some_and(NodeStatus::leaves_workloads_down);
        let next_step = match (state, rollback.map(|rollback| rollback.phase)) {
            (FailedState::RollingBack, _) => NextStep::Wait,
            (FailedState::RolledBack, _) if entry.internal.pod_lacks_image => {
                NextStep::CheckRegistry
            }
            (FailedState::RolledBack, _) if is_still_down => NextStep::CheckWorkload,
            (FailedState::RolledBack, _) if entry.reason == Some(NodeReason::WorkloadsNotReady) => {
                NextStep::CheckPlacement
            }
            (FailedState::RolledBack, _) | (FailedState::FellBack, None) => {
                NextStep::SetWorkingImage
            }
            (_, Some(NodePhase::Failed)) if after_rollback.is_none() => NextStep::RollBack,
            (FailedState::OnUnknownImage, None) if !has_new_kubernetes => NextStep::RollBack,
            (_, None) if entry.is_retryable() => NextStep::Retry,
            // A rollback that was skipped, or has rebooted the node in vain, also says what to do.
            _ => NextStep::FollowCause,
        };
        Self { state, next_step }
    }
}

/// Returns `None` if the rollback has ended without rebooting the node.
fn state_after_rollback(rollback: &NodeStatus) -> Option<FailedState> {
    match rollback.state {
        _ if !rollback.phase.is_terminal() => Some(FailedState::RollingBack),
        _ if rollback.has_succeeded() || rollback.has_failed_for_workloads() => {
            Some(FailedState::RolledBack)
        }
        Some(NodeState::Down) => Some(FailedState::Down),
        Some(NodeState::Unverified) => Some(FailedState::OnUnknownImage),
        _ => (rollback.reboot_status == Some(RebootStatus::Completed))
            .then_some(FailedState::OnUnknownImage),
    }
}

fn own_state(entry: &NodeStatus) -> FailedState {
    let fallback = entry.fallback.as_ref().map(|fallback| fallback.phase);
    match entry.state {
        _ if entry.has_fallen_back() || entry.internal.has_left_image => FailedState::FellBack,
        _ if entry.internal.has_returned => FailedState::OnUnknownImage,
        _ if fallback == Some(FallbackPhase::Pending) => FailedState::AboutToFallBack,
        Some(NodeState::NotStarted | NodeState::Unchanged) => FailedState::Unchanged,
        Some(NodeState::Down) => FailedState::Down,
        _ if entry.has_booted_change() => FailedState::OnFailedImage,
        _ => FailedState::NotBooted,
    }
}

impl NodeStatus {
    /// Returns `true` if the node has failed for its workloads, or has a warning about them.
    pub fn leaves_workloads_down(&self) -> bool {
        let mut reasons = self.warnings.iter().map(|warning| warning.reason);
        self.has_failed_for_workloads()
            || reasons.any(|reason| reason == NodeReason::WorkloadsNotReady)
    }

    /// Returns `true` if the node has failed, and runs the image or has fallen back from it. A node
    /// that has not rebooted still runs its previous image, and nothing can run on one that is
    /// down.
    pub fn may_have_booted_image(&self) -> bool {
        self.has_failed_after_command()
            && self.has_booted_change()
            && self.reason != Some(NodeReason::NodeReplaced)
    }

    /// A node that is only verified again has booted the change before this attempt.
    fn has_booted_change(&self) -> bool {
        self.state == Some(NodeState::Unverified)
            || self.internal.recheck.is_some()
            || self.reboot_status == Some(RebootStatus::Completed)
    }
}

/// Returns `true` if a retry is the next step for a failed operation. A retry reaches all failed
/// nodes, so it is not if any of them needs another image. `rollback` is `status.rollback.nodes`.
pub fn should_retry(
    nodes: &BTreeMap<String, NodeStatus>,
    rollback: Option<&BTreeMap<String, NodeStatus>>,
) -> bool {
    let next_step = |(name, entry): (&String, &NodeStatus)| {
        FailedNode::assess(entry, rollback.and_then(|nodes| nodes.get(name))).next_step
    };
    let is_retry = |step| matches!(step, NextStep::Retry | NextStep::CheckRegistry);
    main_failure(nodes).map(next_step).is_none_or(is_retry)
        && nodes
            .iter()
            .filter(|(_, entry)| entry.phase == NodePhase::Failed)
            .map(next_step)
            .all(|step| is_retry(step) || step == NextStep::FollowCause)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::FailedState::*;
    use super::NextStep::*;
    use super::*;

    fn assess(entry: Value, rollback: Value) -> (FailedState, NextStep) {
        let rollback: Option<NodeStatus> = serde_json::from_value(rollback).unwrap();
        let node = FailedNode::assess(&serde_json::from_value(entry).unwrap(), rollback.as_ref());
        (node.state, node.next_step)
    }

    fn without_network(fallback: &str) -> Value {
        json!({"state": "Unverified", "reason": "VerifyFailed", "report": "NoNetwork",
            "fallback": {"phase": fallback}})
    }

    #[test]
    fn entry_decides_without_rollback() {
        let rejected = json!({"state": "NotStarted", "reason": "WrongArchitecture"});
        let late =
            |report| json!({"state": "Down", "report": report, "internal": {"hasReturned": true}});
        let soaked = json!({"state": "Changed", "rebootStatus": "completed"});
        for (entry, expected) in [
            (rejected, (Unchanged, FollowCause)),
            (json!({"state": "NotRebooted"}), (NotBooted, Retry)),
            (json!({"state": "Down"}), (Down, Retry)),
            (late("WatchdogArmed 1800s"), (OnUnknownImage, RollBack)),
            (late("KubernetesChange"), (OnUnknownImage, Retry)),
            (soaked, (OnFailedImage, Retry)),
            (without_network("Pending"), (AboutToFallBack, Retry)),
            (without_network("Cancelled"), (OnFailedImage, Retry)),
            (without_network("Completed"), (FellBack, SetWorkingImage)),
        ] {
            assert_eq!(assess(entry, Value::Null), expected);
        }
    }

    /// A retry has verified the node without a reboot, and it has gone down in the soak.
    #[test]
    fn rechecked_node_runs_image() {
        let entry = json!({"phase": "Failed", "state": "Changed", "reason": "NodeNotReady",
            "rebootStatus": "cancelled", "internal": {"recheck": "AfterFailure"}});
        assert_eq!(assess(entry.clone(), Value::Null).0, OnFailedImage);
        let entry: NodeStatus = serde_json::from_value(entry).unwrap();
        assert!(entry.may_have_booted_image());
    }

    #[test]
    fn return_of_any_node_ends_advice_to_retry() {
        let parse = |nodes: Value| serde_json::from_value(nodes).unwrap();
        let nodes = |fallback: &str| {
            parse(json!({
                "a": {"phase": "Failed", "state": "Down"},
                "b": {"phase": "Failed", "state": "Unverified", "fallback": {"phase": fallback}},
            }))
        };
        let rollback = parse(json!({"b": {"phase": "Completed"}}));
        assert!(should_retry(&nodes("Cancelled"), None));
        assert!(!should_retry(&nodes("Cancelled"), Some(&rollback)));
        assert!(!should_retry(&nodes("Completed"), None));
    }

    #[test]
    fn rollback_ends_advice_to_retry() {
        let failed = |reason, state| json!({"phase": "Failed", "reason": reason, "state": state});
        let skipped = json!({"phase": "Completed", "reason": "Skipped"});
        for (rollback, expected) in [
            (json!({"phase": "Preflight"}), (RollingBack, Wait)),
            (json!({"phase": "Completed"}), (RolledBack, SetWorkingImage)),
            (json!({"phase": "Failed"}), (OnFailedImage, RollBack)),
            (failed("RebootTimedOut", "Down"), (Down, FollowCause)),
            (
                failed("VerifyFailed", "Unverified"),
                (OnUnknownImage, FollowCause),
            ),
            (
                failed("WorkloadsNotReady", "Unverified"),
                (RolledBack, SetWorkingImage),
            ),
            (skipped, (OnFailedImage, FollowCause)),
        ] {
            assert_eq!(assess(without_network("Cancelled"), rollback), expected);
        }
    }

    #[test]
    fn rollback_that_has_not_helped_does_not_blame_image() {
        let down = json!({"phase": "Failed", "reason": "WorkloadsNotReady", "state": "Unverified"});
        let warnings = json!([{"reason": "WorkloadsNotReady", "message": "m"}]);
        let warned = json!({"phase": "Completed", "warnings": warnings});
        for (rollback, expected) in [
            (json!({"phase": "Completed"}), CheckPlacement),
            (warned, CheckWorkload),
            (down.clone(), CheckWorkload),
        ] {
            assert_eq!(assess(down.clone(), rollback), (RolledBack, expected));
        }
    }
}
