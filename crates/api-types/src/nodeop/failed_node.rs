//! What has become of a node that has failed, and what to do next. Pure.
//!
//! A failure is not the end of a node's story. Suppose that a node fails its verification at 22:10,
//! so that a retry would help. At 22:40 it falls back, and a retry would now install the same image
//! again. Both controllers, the plugin and the automatic updates have to agree on that, so they all
//! ask [`FailedNode::assess`]. It reads only typed fields that survive status compaction.

use std::collections::BTreeMap;

use super::cause::main_failure;
use super::fallback::FallbackPhase;
use super::status::{NodePhase, NodeState, NodeStatus, RebootStatus};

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
    /// The node runs the image, and keeps it.
    OnFailedImage,
    /// The node's watchdog is going to boot the previous image, once the node runs the new one.
    AboutToFallBack,
    /// The upgrade is rolling the node back.
    RollingBack,
    /// The node has returned to its previous image by itself, and is not verified.
    FellBack,
    /// The node runs its previous image, is verified, and boots that image until the next upgrade.
    RolledBack,
}

/// What an administrator should do about a failed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// Fix the cause, and retry.
    Retry,
    /// Do what the message of the failure says. A retry would end in the same way.
    FollowCause,
    /// Nothing, until the rollback has a result.
    Wait,
    /// Set another image, because a retry would install the one that the node has left.
    SetWorkingImage,
    /// Roll the node back by hand, and set another image.
    RollBack,
}

impl FailedNode {
    /// Assesses the entry of a failed node. `rollback` is the node's entry in the upgrade's
    /// `status.rollback`, if it has one.
    pub fn assess(entry: &NodeStatus, rollback: Option<&NodeStatus>) -> Self {
        let fallback = entry.fallback.as_ref().map(|fallback| fallback.phase);
        let state = match (rollback, entry.state) {
            (Some(rollback), _) if rollback.has_succeeded() => FailedState::RolledBack,
            (Some(rollback), _) if !rollback.phase.is_terminal() => FailedState::RollingBack,
            _ if fallback == Some(FallbackPhase::Pending) => FailedState::AboutToFallBack,
            _ if entry.has_fallen_back() => FailedState::FellBack,
            (_, Some(NodeState::NotStarted | NodeState::Unchanged)) => FailedState::Unchanged,
            (_, Some(NodeState::Down)) => FailedState::Down,
            (_, Some(NodeState::Unverified)) => FailedState::OnFailedImage,
            _ if entry.reboot_status == Some(RebootStatus::Completed) => FailedState::OnFailedImage,
            (_, Some(NodeState::Changed | NodeState::NotRebooted) | None) => FailedState::NotBooted,
        };
        let next_step = match (state, rollback.map(|rollback| rollback.phase)) {
            (FailedState::RollingBack, _) => NextStep::Wait,
            (_, Some(NodePhase::Failed)) => NextStep::RollBack,
            (FailedState::RolledBack, _) | (FailedState::FellBack, None) => {
                NextStep::SetWorkingImage
            }
            (_, None) if entry.is_retryable() => NextStep::Retry,
            // A skipped rollback also says itself what to do.
            _ => NextStep::FollowCause,
        };
        Self { state, next_step }
    }
}

/// Returns `true` if a retry is the next step for a failed operation. A retry reaches all failed
/// nodes, so it is not if any of them has left the image. `rollback` is `status.rollback.nodes`.
pub fn should_retry(
    nodes: &BTreeMap<String, NodeStatus>,
    rollback: Option<&BTreeMap<String, NodeStatus>>,
) -> bool {
    let next_step = |(name, entry): (&String, &NodeStatus)| {
        FailedNode::assess(entry, rollback.and_then(|nodes| nodes.get(name))).next_step
    };
    main_failure(nodes).is_none_or(|node| next_step(node) == NextStep::Retry)
        && nodes
            .iter()
            .filter(|(_, entry)| entry.phase == NodePhase::Failed)
            .all(|node| matches!(next_step(node), NextStep::Retry | NextStep::FollowCause))
}

impl NextStep {
    /// Returns the advice for the message of this node. `None` if the cause has the advice, or if
    /// it concerns the whole operation, as a retry does.
    pub fn describe(self, node: &str) -> Option<String> {
        match self {
            Self::Retry | Self::FollowCause | Self::Wait => None,
            Self::SetWorkingImage => Some("Set spec.image to a working image.".to_owned()),
            // The advice of its NodeOp, such as to raise a timeout, starts no second rollback.
            Self::RollBack => Some(format!(
                "The rollback is not repeated. Run `kubectl kairos rollback {node}` unless you \
                 already have, and set spec.image to a working image."
            )),
        }
    }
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
        let soaked = json!({"state": "Changed", "rebootStatus": "completed"});
        for (entry, expected) in [
            (rejected, (Unchanged, FollowCause)),
            (json!({"state": "NotRebooted"}), (NotBooted, Retry)),
            (json!({"state": "Down"}), (Down, Retry)),
            (soaked, (OnFailedImage, Retry)),
            (without_network("Pending"), (AboutToFallBack, Retry)),
            (without_network("Cancelled"), (OnFailedImage, Retry)),
            (without_network("Completed"), (FellBack, SetWorkingImage)),
        ] {
            assert_eq!(assess(entry, Value::Null), expected);
        }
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
        let skipped = json!({"phase": "Completed", "reason": "Skipped"});
        for (rollback, expected) in [
            (json!({"phase": "Preflight"}), (RollingBack, Wait)),
            (json!({"phase": "Completed"}), (RolledBack, SetWorkingImage)),
            (json!({"phase": "Failed"}), (OnFailedImage, RollBack)),
            (skipped, (OnFailedImage, FollowCause)),
        ] {
            assert_eq!(assess(without_network("Cancelled"), rollback), expected);
        }
    }
}
