//! The series that describe upgrades and their nodes. Pure.

use std::collections::BTreeMap;

use api_types::conditions::{Reason, has_finished, types};
use api_types::monitoring::{RolloutState, next_window, nodes_by_state, notable_nodes, since};
use api_types::nodeop::{FailedNode, FailedState, NodePhase, NodeStatus, NodeStep};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::conditions;
use operator_runtime::metrics::{Labels, ObjectGauge, ObjectSeries};

use crate::decide::needs_new_node_op;
use crate::version::target_version;

const INFO: ObjectGauge = ObjectGauge {
    name: "upgrade_info",
    help: "1 for each NodeOpUpgrade, with its target and state in the labels",
};
const NODES: ObjectGauge = ObjectGauge {
    name: "upgrade_nodes",
    help: "Selected nodes of an upgrade, by state",
};
const START: ObjectGauge = ObjectGauge {
    name: "upgrade_start_timestamp_seconds",
    help: "When the first node of an upgrade started",
};
const COMPLETION: ObjectGauge = ObjectGauge {
    name: "upgrade_completion_timestamp_seconds",
    help: "When an upgrade completed or failed",
};
const PROGRESS: ObjectGauge = ObjectGauge {
    name: "upgrade_last_progress_timestamp_seconds",
    help: "When a node last finished or changed its step, while the upgrade should make progress",
};
const NEXT_WINDOW: ObjectGauge = ObjectGauge {
    name: "upgrade_next_window_timestamp_seconds",
    help: "When the next maintenance window of an upgrade opens",
};
const NODE: ObjectGauge = ObjectGauge {
    name: "upgrade_node_since_timestamp_seconds",
    help: "When a node of an upgrade entered its step or failed",
};
const ROLLBACK: ObjectGauge = ObjectGauge {
    name: "upgrade_node_rollback_info",
    help: "1 for each failed node that returns or has returned to its previous image",
};

/// All gauges about objects, the most important one first.
pub(crate) const GAUGES: &[&ObjectGauge] = &[
    &INFO,
    &super::node_configs::INFO,
    &NODES,
    &START,
    &COMPLETION,
    &PROGRESS,
    &NEXT_WINDOW,
    &NODE,
    &ROLLBACK,
];

/// Returns the series of an upgrade.
pub(crate) fn describe(upgrade: &NodeOpUpgrade) -> ObjectSeries {
    let none = NodeOpUpgradeStatus::default();
    let status = upgrade.status.as_ref().unwrap_or(&none);
    // After an edit, hide the previous result, so that the new image does not appear as completed.
    let is_outdated = status.phase == Some(UpgradePhase::Completed) && needs_new_node_op(upgrade);
    let status = if is_outdated { &none } else { status };
    let object = Labels::for_object(&upgrade.metadata);
    let ready = conditions::find(&status.conditions, types::READY);
    let state = match RolloutState::from_conditions(&status.conditions) {
        RolloutState::Failed if status.covered_by.is_some() => RolloutState::Repaired,
        state => state,
    };
    let info = object
        .clone()
        .with("phase", status.phase.unwrap_or_default())
        .with("state", state)
        .with("reason", ready.map(|condition| &condition.reason))
        .with("target", target_version(&upgrade.spec.image))
        .with("image", &upgrade.spec.image);
    // The nodes of a covered upgrade are counted by the later upgrade.
    if status.covered_by.is_some() {
        return [info.series(&INFO, 1)].into();
    }
    let counts = status
        .summary
        .iter()
        .flat_map(nodes_by_state)
        .map(|(state, count)| object.clone().with("state", state).series(&NODES, count));
    let entries = entries(status);
    let nodes = notable_nodes(&entries).into_iter().map(|(name, entry)| {
        object
            .clone()
            .with("node", name)
            .with("phase", entry.phase)
            .with("step", entry.step)
            .with("reason", entry.cause())
            .series(&NODE, since(entry))
    });
    let rollbacks = notable_nodes(&status.node_statuses)
        .into_iter()
        .filter_map(|(name, entry)| {
            let labels = object
                .clone()
                .with("node", name)
                .with("state", rollback_state(status, name, entry)?)
                .with("reason", entry.cause());
            Some(labels.series(&ROLLBACK, 1))
        });
    // Only a running upgrade can stall. A blocked upgrade has an alert of its own.
    let progress = match status.phase {
        _ if state != RolloutState::Running => None,
        Some(UpgradePhase::Initializing) => status.last_updated.clone(),
        _ if upgrade.spec.paused || awaits_window(status) => None,
        _ => last_progress(upgrade, status),
    };
    [info.series(&INFO, 1)]
        .into_iter()
        .chain(counts)
        .chain(object.timestamp(&START, status.start_time.as_ref()))
        .chain(object.timestamp(&COMPLETION, status.completion_time.as_ref()))
        .chain(object.timestamp(&PROGRESS, progress.as_ref()))
        .chain(object.timestamp(&NEXT_WINDOW, next_window(status.rollout.as_ref()).as_ref()))
        .chain(nodes)
        .chain(rollbacks)
        .collect()
}

/// Returns the state of a failed node's rollback or fallback, if it has one.
fn rollback_state(
    status: &NodeOpUpgradeStatus,
    name: &str,
    entry: &NodeStatus,
) -> Option<&'static str> {
    let rollback = status
        .rollback
        .as_ref()
        .and_then(|rollback| rollback.nodes.get(name));
    match FailedNode::assess(entry, rollback).state {
        FailedState::RolledBack => Some("RolledBack"),
        FailedState::RollingBack => Some("RollingBack"),
        FailedState::AboutToFallBack => Some("FallbackPending"),
        FailedState::FellBack => Some("FellBack"),
        FailedState::Unchanged
        | FailedState::NotBooted
        | FailedState::Down
        | FailedState::OnUnknownImage
        | FailedState::OnFailedImage => rollback.and(Some("NotRolledBack")),
    }
}

/// Returns the series of an upgrade that cannot be deserialized, and therefore does not start.
pub(crate) fn describe_unreadable(upgrade: &ObjectMeta) -> ObjectSeries {
    let info = Labels::for_object(upgrade)
        .with("phase", UpgradePhase::Initializing)
        .with("state", RolloutState::Blocked)
        .with("reason", Reason::InvalidSpec.as_str());
    [info.series(&INFO, 1)].into()
}

/// Returns the status entries of the notable nodes. If a node's recovery system is being written or
/// has failed, that state replaces the node's entry.
fn entries(status: &NodeOpUpgradeStatus) -> BTreeMap<String, NodeStatus> {
    let recovery = status
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .filter(|(_, node)| matches!(node.phase, NodePhase::Running | NodePhase::Failed))
        .map(|(name, node)| {
            let entry = NodeStatus {
                phase: node.phase,
                step: (node.phase == NodePhase::Running).then_some(NodeStep::Running),
                reason: node.reason,
                last_updated: node.last_updated.clone(),
                ..NodeStatus::default()
            };
            (name.clone(), entry)
        });
    // If the NodeOp was deleted, the status still shows nodes in progress. Leave them out.
    let has_finished = has_finished(&status.conditions);
    notable_nodes(&status.node_statuses)
        .into_iter()
        .map(|(name, entry)| (name.clone(), entry.clone()))
        .chain(recovery)
        .filter(|(_, entry)| entry.phase.is_terminal() || !has_finished)
        .collect()
}

/// Returns `true` if the maintenance window is closed, and no node has a slot. Nodes may still be
/// pulling the image.
fn awaits_window(status: &NodeOpUpgradeStatus) -> bool {
    next_window(status.rollout.as_ref()).is_some()
        && !status
            .node_statuses
            .values()
            .any(|entry| entry.step.is_some_and(NodeStep::has_slot))
}

/// Returns when a node last finished or entered a step. A soak counts from its requested end.
fn last_progress(upgrade: &NodeOpUpgrade, status: &NodeOpUpgradeStatus) -> Option<Time> {
    let soak = upgrade.spec.rollout.min_ready_seconds.unwrap_or_default();
    let soak = SignedDuration::from_secs(soak.into());
    let recovery = status
        .recovery
        .iter()
        .flat_map(|recovery| recovery.nodes.values())
        .map(|node| node.last_updated.clone());
    let rollback = status
        .rollback
        .iter()
        .flat_map(|rollback| rollback.nodes.values())
        .map(|node| node.last_updated.clone());
    status
        .node_statuses
        .values()
        .map(|entry| match entry.step {
            _ if entry.phase.is_terminal() => entry.last_updated.clone(),
            Some(NodeStep::Soaking) => entry.since.as_ref()?.0.checked_add(soak).ok().map(Time),
            _ => entry.since.clone(),
        })
        .chain(recovery)
        .chain(rollback)
        .flatten()
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::upgrade;

    const NODE_STATUSES: &str = "nodeStatuses:
  one: {phase: Completed, lastUpdated: '1970-01-01T00:01:00Z'}
  two: {phase: Running, step: Draining, since: '1970-01-01T00:02:00Z',
    lastUpdated: '1970-01-01T00:03:00Z'}";

    fn status(phase: &str, type_: &str, holds: &str, reason: &str) -> String {
        format!(
            "phase: {phase}\nconditions: [{{type: {type_}, status: '{holds}', reason: {reason}, \
             message: m, lastTransitionTime: 2026-01-01T00:00:00Z}}]\n{NODE_STATUSES}"
        )
    }

    /// Returns the series of a gauge.
    fn lines(gauge: &ObjectGauge, spec: &str, status: &str) -> Vec<String> {
        let mut upgrade = upgrade(spec);
        upgrade.status = Some(serde_saphyr::from_str(status).unwrap());
        describe(&upgrade)
            .iter()
            .map(ToString::to_string)
            .filter(|line| line.starts_with(&format!("{}{{", gauge.name)))
            .collect()
    }

    #[test]
    fn paused_waiting_or_finished_is_not_stalled() {
        let running = status("Running", "Progressing", "True", "Running");
        assert!(lines(&PROGRESS, "image: i", &running)[0].ends_with("} 120"));
        let waits = |reason| status("Running", "Progressing", "False", reason);
        let initializing = status("Initializing", "Progressing", "True", "Pending")
            + "\nlastUpdated: '1970-01-01T00:00:07Z'";
        assert!(lines(&PROGRESS, "image: i", &initializing)[0].ends_with("} 7"));
        for (paused, status) in [
            (true, running),
            (false, status("Failed", "Failed", "True", "Stopped")),
            (false, waits("WindowClosed")),
            (false, waits("HealthCheck")),
            (false, waits("DrainBlocked")),
            (false, waits("BeforeFirstNode")),
        ] {
            let spec = format!("image: i\npaused: {paused}");
            assert_eq!(lines(&PROGRESS, &spec, &status), [""; 0], "{status}");
        }
    }

    #[test]
    fn soak_and_early_pull_are_not_stalled() {
        let running = status("Running", "Progressing", "True", "Running");
        let soaking = running.replace("Draining", "Soaking");
        let progress = lines(&PROGRESS, "image: i\nminReadySeconds: 3600", &soaking);
        assert!(progress[0].ends_with("} 3720"), "{progress:?}");
        let closed = format!("{running}\nrollout: {{nextOpening: '2026-12-26T22:00:00Z[UTC]'}}");
        assert_eq!(lines(&PROGRESS, "image: i", &closed).len(), 1);
        let pulling = closed.replace("Draining", "Preflight");
        assert_eq!(lines(&PROGRESS, "image: i", &pulling), [""; 0]);
    }

    #[test]
    fn node_series_cover_recovery_until_finished() {
        let recovery = "recovery: {nodes: {b: {phase: Running}}}";
        assert!(lines(&NODE, "image: i", recovery)[0].contains(r#"node="b",phase="Running""#));
        let deleted = status("Failed", "Failed", "True", "NodeOpDeleted");
        assert_eq!(lines(&NODE, "image: i", &deleted), [""; 0]);
    }

    #[test]
    fn new_image_resets_completed_state() {
        let completed = status("Completed", "Complete", "True", "Completed");
        let status =
            format!("{completed}\naccepted: {{generation: 0, spec: '{{\"image\":\"a\"}}'}}");
        assert!(lines(&INFO, "image: a", &status)[0].contains("state=\"Completed\""));
        assert!(!lines(&INFO, "image: b", &status)[0].contains("Completed"));
    }

    #[test]
    fn covered_failure_is_repaired_without_nodes() {
        let failed = status("Failed", "Failed", "True", "Stopped").replace("Running", "Failed");
        let covered = format!("{failed}\nsummary: {{failed: 1}}\ncoveredBy: shop/later");
        assert!(lines(&INFO, "image: i", &covered)[0].contains("state=\"Repaired\""));
        for gauge in [&NODE, &NODES] {
            assert_eq!(lines(gauge, "image: i", &covered), [""; 0]);
        }
    }

    #[test]
    fn failed_node_has_most_specific_reason() {
        let status = "nodeStatuses:
  a: {phase: Failed, reason: VerifyFailed, report: FellBack v1}
  b: {phase: Completed}
  c: {phase: Failed, reason: Replaced}
recovery: {nodes: {b: {phase: Failed, reason: CommandFailed}}}";
        let found = lines(&NODE, "image: i", status);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains(r#"node="a",phase="Failed",reason="FellBack""#));
        assert!(found[1].contains(r#"node="b",phase="Failed",reason="CommandFailed""#));
    }
}
