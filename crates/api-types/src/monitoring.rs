//! What the metrics of NodeOps and upgrades say about a status. Dashboards and alerts depend on
//! these values, which docs/metrics.md describes. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde::{Deserialize as _, Serialize};
use serde_json::json;

use crate::conditions::{Reason, types};
use crate::nodeop::{NodeCounts, NodePhase, NodeReason, NodeStatus, NodeStep};
use crate::rollout::RolloutStatus;

/// Maximum number of nodes of one operation that have a series of their own.
const MAX_NODES: usize = 250;

/// The state of an operation in metrics. Unlike the phase, it distinguishes progress from waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum RolloutState {
    /// Nodes are in progress, or are about to start.
    Running,
    /// The operation waits as requested, for example for a maintenance window.
    Waiting,
    /// The operation waits for something that may need an administrator.
    Blocked,
    /// The operation has succeeded.
    Completed,
    /// The operation has failed.
    Failed,
    /// An upgrade has failed, but later upgrades have succeeded on its failed and remaining nodes.
    Repaired,
}

impl RolloutState {
    /// Returns the state of an operation with these conditions.
    pub fn from_conditions(conditions: &[Condition]) -> Self {
        let find = |name: &str| conditions.iter().find(|known| known.type_ == name);
        let is_true = |name: &str| find(name).is_some_and(|known| known.status == "True");
        // If all nodes in progress are held up, only the Ready condition shows their reason.
        let reason = find(types::READY).map(|ready| ready.reason.as_str());
        let node_reason = NodeReason::deserialize(json!(reason));
        match find(types::PROGRESSING) {
            _ if is_true(types::FAILED) => Self::Failed,
            _ if is_true(types::COMPLETE) => Self::Completed,
            _ if node_reason.is_ok_and(NodeReason::needs_attention) => Self::Blocked,
            _ if reason == Some(Reason::OtherUpgrade.as_str()) => Self::Waiting,
            _ if is_true(types::PROGRESSING) => Self::Running,
            Some(wait) if Reason::from_condition(wait).is_none_or(Reason::needs_attention) => {
                Self::Blocked
            }
            _ => Self::Waiting,
        }
    }

    /// Returns the state of one node.
    pub fn from_node_status(entry: &NodeStatus) -> Self {
        match entry.phase {
            NodePhase::Failed => Self::Failed,
            NodePhase::Completed => Self::Completed,
            _ if entry.needs_attention() => Self::Blocked,
            _ if entry.step == Some(NodeStep::Waiting) => Self::Waiting,
            NodePhase::Pending | NodePhase::Preflight | NodePhase::Running | NodePhase::Unknown => {
                Self::Running
            }
        }
    }
}

/// Returns the number of nodes in each state. Unlike in the status, a skipped node is not also
/// completed, so the numbers add up to the total.
pub fn nodes_by_state(counts: &NodeCounts) -> [(&'static str, i64); 5] {
    [
        ("Pending", counts.pending),
        ("Running", counts.running),
        ("Completed", counts.completed.saturating_sub(counts.skipped)),
        ("Skipped", counts.skipped),
        ("Failed", counts.failed),
    ]
}

/// Returns when the next maintenance window opens, unless one is open.
pub fn next_window(rollout: Option<&RolloutStatus>) -> Option<Time> {
    // The offset before the name of the time zone determines the instant.
    let instant = rollout?.next_opening.as_deref()?.split('[').next()?;
    instant.parse().ok().map(Time)
}

/// Returns the nodes that have failed, are in progress, or wait for more than a slot. Truncates the
/// list, keeping failed nodes first and nodes with a slot second.
pub fn notable_nodes(entries: &BTreeMap<String, NodeStatus>) -> Vec<(&String, &NodeStatus)> {
    let rank = |entry: &NodeStatus| match (entry.phase, entry.step) {
        // An edit has interrupted the node, and the next NodeOp resumes it.
        (NodePhase::Failed, _) if entry.reason == Some(NodeReason::Replaced) => None,
        (NodePhase::Failed, _) => Some(0),
        (NodePhase::Completed, _) | (_, None) => None,
        (_, Some(NodeStep::Waiting)) if entry.reason.is_none() => None,
        (_, Some(step)) => Some(if step.has_slot() { 1 } else { 2 }),
    };
    let mut nodes: Vec<_> = entries
        .iter()
        .filter(|(_, entry)| rank(entry).is_some())
        .collect();
    nodes.sort_by_key(|(_, entry)| rank(entry));
    nodes.truncate(MAX_NODES);
    nodes
}

/// Returns when a node entered its step or failed, in seconds since 1970. Returns 0 if the status
/// does not say.
pub fn since(entry: &NodeStatus) -> i64 {
    let entered = if entry.step.is_some() {
        entry.since.as_ref()
    } else {
        None
    };
    let time = entered.or(entry.last_updated.as_ref());
    time.map_or(0, |time| time.0.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_follows_conditions() {
        for (type_, status, reason, expected) in [
            ("Progressing", "True", "Running", RolloutState::Running),
            ("Progressing", "False", "Paused", RolloutState::Waiting),
            (
                "Progressing",
                "False",
                "WindowClosed",
                RolloutState::Waiting,
            ),
            ("Progressing", "False", "HealthCheck", RolloutState::Blocked),
            (
                "Progressing",
                "False",
                "NoMatchingNodes",
                RolloutState::Blocked,
            ),
            ("Progressing", "False", "NodeClaimed", RolloutState::Waiting),
            ("Complete", "True", "Completed", RolloutState::Completed),
            ("Failed", "True", "Stopped", RolloutState::Failed),
        ] {
            let condition = json!({"type": type_, "status": status, "reason": reason,
                "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let conditions = [serde_json::from_value(condition).unwrap()];
            assert_eq!(
                RolloutState::from_conditions(&conditions),
                expected,
                "{reason}"
            );
        }
    }

    #[test]
    fn held_up_nodes_override_running_state() {
        for (reason, expected) in [
            ("DrainBlocked", RolloutState::Blocked),
            ("ImagePullFailed", RolloutState::Blocked),
            ("OtherUpgrade", RolloutState::Waiting),
            ("WorkloadsNotReady", RolloutState::Running),
        ] {
            let conditions = [
                ("Progressing", "True", "Running"),
                ("Ready", "False", reason),
            ];
            let conditions = conditions.map(|(type_, status, reason)| {
                let condition = json!({"type": type_, "status": status, "reason": reason,
                    "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
                serde_json::from_value(condition).unwrap()
            });
            assert_eq!(
                RolloutState::from_conditions(&conditions),
                expected,
                "{reason}"
            );
        }
    }

    #[test]
    fn truncation_keeps_failed_nodes() {
        let entry = |entry| serde_json::from_value::<NodeStatus>(entry).unwrap();
        let running = entry(json!({"phase": "Running", "step": "Running"}));
        let mut entries: BTreeMap<_, _> = (0..MAX_NODES)
            .map(|number| (format!("node-{number}"), running.clone()))
            .collect();
        entries.insert("z".to_owned(), entry(json!({"phase": "Failed"})));
        let nodes = notable_nodes(&entries);
        assert_eq!((nodes.len(), &**nodes[0].0), (MAX_NODES, "z"));
    }

    #[test]
    fn next_window_parses_to_instant() {
        let rollout = RolloutStatus {
            next_opening: Some("2026-12-26T22:00:00+01:00[Europe/Berlin]".to_owned()),
            ..RolloutStatus::default()
        };
        let time = next_window(Some(&rollout)).unwrap();
        assert_eq!(time.0.to_string(), "2026-12-26T21:00:00Z");
    }
}
