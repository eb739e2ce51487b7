//! Turns changes of an operation or a build into log lines. Pure.

use std::collections::BTreeMap;

use api_types::nodeop::{NodePhase, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::jiff::Timestamp;

use crate::state::artifact::Artifact;
use crate::state::controller::{Controller, Installation};
use crate::state::object::Object;
use crate::state::operation::{Operation, is_queued, node_message, node_state, node_warnings};

/// Time that a controller may take to write the first status. A new Pod waits for up to 125 s if
/// the previous one could not release its Lease, as when the chart has removed its permissions.
const MAX_SECONDS_WITHOUT_STATUS: u64 = 180;

/// Which changes of an operation are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verbosity {
    /// The phase, the totals and every step of each node.
    Steps,
    /// Only failures and waits, because the command has other output. Its summary gives the cause
    /// of each failure.
    Problems,
    Silent,
}

/// Returns a line for each change: of a node, of the totals, and of what the operation waits for.
pub(crate) fn changes(
    before: Option<&Operation>,
    after: &Operation,
    verbosity: Verbosity,
    now: Timestamp,
) -> Vec<String> {
    let mut lines = Vec::new();
    if verbosity == Verbosity::Silent {
        return lines;
    }
    let only_problems = verbosity == Verbosity::Problems;
    let no_nodes = BTreeMap::new();
    let nodes = if after.is_superseded() {
        &no_nodes
    } else {
        &after.status.node_statuses
    };
    for (name, node) in nodes {
        let previous = before.and_then(|before| before.status.node_statuses.get(name));
        let current = describe(node);
        let is_shown = if only_problems {
            // Even with a `backoffLimit` of 0, a node shows Retrying until its Job has failed. Hide
            // that, because no retry follows.
            let is_failing =
                node.reason == Some(NodeReason::Retrying) && after.spec.backoff_limit == Some(0);
            node.phase != NodePhase::Completed
                && node.reason.is_some()
                && !current.1.is_empty()
                && !is_failing
        } else {
            !is_queued(node)
        };
        if is_shown && previous.map(describe).as_ref() != Some(&current) {
            let (word, message) = current;
            if message.is_empty() || only_problems && node.phase == NodePhase::Failed {
                lines.push(format!("{name}: {word}"));
            } else {
                lines.push(format!("{name}: {word}: {message}"));
            }
        }
        let known: Vec<&str> = previous.into_iter().flat_map(node_warnings).collect();
        let new = node_warnings(node).filter(|warning| !known.contains(warning));
        lines.extend(new.map(|warning| format!("{name}: warning: {warning}")));
    }
    if !only_problems && !after.is_superseded() {
        lines.extend(rollback_steps(before, after));
    }
    if !only_problems
        && before.is_some_and(|before| finished_nodes(before) != finished_nodes(after))
    {
        let totals = [after.totals(), after.progress(now)].concat();
        lines.push(totals.join(", "));
    }
    if !only_problems && before.map(Operation::phase_label) != Some(after.phase_label()) {
        let position = if after.is_finished() { lines.len() } else { 0 };
        lines.insert(position, format!("{after}: {}", after.phase_label()));
    }
    let is_paused = |operation: &Operation| operation.spec.paused;
    if only_problems && is_paused(after) && !before.is_some_and(is_paused) {
        lines.push(format!(
            "{after} is paused, so no further node starts until it is resumed"
        ));
    }
    let wait = after.wait_message();
    // Until a node has started, no node entry or command output explains the wait, so show it. A
    // node that another operation holds has no entry either.
    let is_shown =
        !only_problems || after.status.node_statuses.is_empty() || after.awaits_other_operation();
    if is_shown && before.and_then(Operation::wait_message) != wait {
        lines.extend(wait.map(str::to_owned));
    }
    lines
}

/// Returns a line for each node whose rollback has entered a step, or waits for something new. The
/// result of a rollback is part of the node's own message.
fn rollback_steps(before: Option<&Operation>, after: &Operation) -> Vec<String> {
    let lines = |operation: &Operation| -> Vec<String> {
        operation
            .status
            .rollback
            .iter()
            .flat_map(|rollback| &rollback.nodes)
            .filter_map(|(name, node)| {
                let step = node.step?.name();
                // Routine messages, such as the Pods of a drain, would repeat the step many times.
                let is_routine = matches!(
                    node.reason,
                    None | Some(NodeReason::Draining | NodeReason::Checking)
                );
                Some(match &node.message {
                    Some(message) if !is_routine => format!("{name}: rollback: {step}: {message}"),
                    _ => format!("{name}: rollback: {step}"),
                })
            })
            .collect()
    };
    let known = before.map_or_default(lines);
    let mut current = lines(after);
    current.retain(|line| !known.contains(line));
    current
}

/// Returns the state of a node in one word, and its message for a log.
fn describe(node: &NodeStatus) -> (&'static str, &str) {
    let (_, word) = node_state(node);
    // Otherwise every evicted Pod would produce a line.
    let drains = node.step == Some(NodeStep::Draining) && node.reason == Some(NodeReason::Draining);
    let message = if drains { "" } else { node_message(node) };
    (word, message)
}

/// Returns the number of nodes that are finished.
fn finished_nodes(operation: &Operation) -> i64 {
    let counts = operation.counts();
    counts.completed + counts.failed
}

/// Returns a line if the phase, the step or the message of a build has changed.
pub(crate) fn artifact_changes(before: Option<&Artifact>, after: &Artifact) -> Vec<String> {
    let line = |artifact: &Artifact| match artifact.message() {
        "" => artifact.headline(),
        message => format!("{}: {message}", artifact.headline()),
    };
    let current = line(after);
    let has_changed = before.map(line).as_ref() != Some(&current);
    has_changed.then_some(current).into_iter().collect()
}

/// Prefixes each line with the time in RFC 3339 format, like `kubectl logs --timestamps`.
pub(crate) fn timestamped(lines: &[String], now: Timestamp) -> Vec<String> {
    lines
        .iter()
        .map(|line| format!("{now:.0} {line}"))
        .collect()
}

/// Returns a message if no controller has reconciled the object after waiting for `seconds`.
pub(crate) fn missing_status(object: &Object, seconds: u64) -> Option<String> {
    if object.is_reconciled() || seconds < MAX_SECONDS_WITHOUT_STATUS {
        return None;
    }
    let why = Controller::awaited_by(object)?.explain(&Installation::Unknown)?;
    Some(format!("{object} has no current status: {why}"))
}

#[cfg(test)]
mod tests {
    use api_types::conditions::{Reason, types};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use operator_runtime::conditions;

    use super::*;
    use crate::testing::{artifact, at, node, node_with_warning, operation, plain};

    fn running_operation() -> Operation {
        let mut nodes = vec![
            ("control-1".to_owned(), node("Completed", "")),
            (
                "worker-1".to_owned(),
                node("Draining", "1 Pod waits for PDB team/web"),
            ),
            (
                "worker-2".to_owned(),
                node("Failed", "command exited with 7"),
            ),
        ];
        nodes.extend((3..20).map(|index| (format!("worker-{index}"), node("Waiting", ""))));
        let mut operation = operation("Running", &nodes);
        operation.status.start_time = Some(Time(at(0)));
        operation
    }

    #[test]
    fn rollback_is_logged_step_by_step() {
        let with_rollback = |node: serde_json::Value| {
            let mut upgrade = running_operation();
            let rollback = serde_json::json!({"nodes": {"worker-2": node}});
            upgrade.status.rollback = serde_json::from_value(rollback).unwrap();
            upgrade
        };
        let draining = with_rollback(serde_json::json!({"phase": "Running", "step": "Draining"}));
        let blocked = with_rollback(serde_json::json!({"phase": "Running", "step": "Draining",
            "reason": "DrainBlocked", "message": "A PDB denies it."}));
        let log = |before: &Operation, after| {
            plain(&changes(Some(before), after, Verbosity::Steps, at(0)))
        };
        assert_eq!(
            log(&running_operation(), &draining),
            "nodeop/op: Rolling back\nworker-2: rollback: Draining"
        );
        assert_eq!(log(&draining, &draining), "");
        assert_eq!(
            log(&draining, &blocked),
            "worker-2: rollback: Draining: A PDB denies it."
        );
        assert!(!blocked.is_finished());
    }

    #[test]
    fn each_change_is_logged_once() {
        let before = running_operation();
        let mut after = before.clone();
        let nodes = &mut after.status.node_statuses;
        nodes.insert("worker-1".to_owned(), node("Running", ""));
        nodes.insert("worker-3".to_owned(), node("Failed", "all is lost"));
        let name = types::PROGRESSING;
        let reason = Reason::HealthCheck.as_str();
        let known = &mut after.status.conditions;
        conditions::set(
            known,
            conditions::Update {
                type_: name,
                is_true: false,
                reason,
                message: "Ceph is unhealthy",
                observed_generation: None,
            },
            at(0),
        );
        assert_eq!(
            changes(Some(&before), &after, Verbosity::Steps, at(600)),
            [
                "worker-1: Running",
                "worker-3: Failed: all is lost",
                "Ceph is unhealthy"
            ]
        );
        assert_eq!(
            changes(Some(&before), &after, Verbosity::Problems, at(600)),
            ["worker-3: Failed"]
        );
        assert_eq!(
            changes(Some(&after), &after, Verbosity::Steps, at(600)),
            [""; 0]
        );
    }

    #[test]
    fn problems_explain_why_no_node_started() {
        let before = operation("Pending", &[]);
        let mut after = before.clone();
        let name = types::PROGRESSING;
        let reason = Reason::ReconcileFailed.as_str();
        let known = &mut after.status.conditions;
        conditions::set(
            known,
            conditions::Update {
                type_: name,
                is_true: false,
                reason,
                message: "forbidden",
                observed_generation: None,
            },
            at(0),
        );
        assert_eq!(
            changes(Some(&before), &after, Verbosity::Problems, at(0)),
            ["forbidden"]
        );
    }

    #[test]
    fn problems_name_operation_that_holds_last_node() {
        let before = operation("Running", &[("a".to_owned(), node("Completed", ""))]);
        let mut after = before.clone();
        let message = "b: Waiting for NodeOp default/rollback, which works on the node.";
        let conditions = serde_json::json!([{"type": "Progressing", "status": "False",
            "reason": "NodeClaimed", "message": message, "lastTransitionTime": at(0)}]);
        after.status.conditions = serde_json::from_value(conditions).unwrap();
        let log = |before| changes(Some(before), &after, Verbosity::Problems, at(0));
        assert_eq!(log(&before), [message]);
        assert_eq!(log(&after), [""; 0]);
    }

    #[test]
    fn finished_node_logs_remaining_time() {
        let before = running_operation();
        let mut after = before.clone();
        let nodes = &mut after.status.node_statuses;
        let mut done = node("Completed", "");
        done.last_updated = Some(Time(at(240)));
        nodes.insert("worker-1".to_owned(), done);
        let counts = after.status.summary.get_or_insert_default();
        counts.completed = 2;
        counts.running = 0;
        assert_eq!(
            changes(Some(&before), &after, Verbosity::Steps, at(240)),
            [
                "worker-1: Completed",
                "2 of 20 nodes done, 1 failed, 4m0s, about 22m40s left, 1m20s per node"
            ]
        );
    }

    #[test]
    fn estimate_ignores_skipped_nodes() {
        let mut operation = running_operation();
        let mut skipped = node("Completed", "");
        skipped.reason = Some(NodeReason::Skipped);
        let skipped = (3..13).map(|index| (format!("worker-{index}"), skipped.clone()));
        operation.status.node_statuses.extend(skipped);
        let counts = operation.status.summary.get_or_insert_default();
        counts.completed = 11;
        counts.skipped = 10;
        counts.pending = 7;
        assert_eq!(
            operation.progress(at(60)),
            ["1m0s", "about 4m0s left", "30s per node"]
        );
    }

    #[test]
    fn routine_waits_are_omitted() {
        let before = running_operation();
        let mut after = before.clone();
        after.status.message = Some("1 of 20 nodes completed".to_owned());
        let mut drains = node("Draining", "2 Pods are left");
        drains.reason = Some(NodeReason::Draining);
        let nodes = &mut after.status.node_statuses;
        nodes.insert("worker-1".to_owned(), drains);
        nodes.insert("worker-3".to_owned(), node("Waiting", ""));
        nodes.insert("worker-4".to_owned(), node("Preflight", ""));
        assert_eq!(
            changes(Some(&before), &after, Verbosity::Steps, at(600)),
            ["worker-1: Draining", "worker-4: Preflight"]
        );
    }

    #[test]
    fn missing_status_names_controller() {
        let object = |status| Object::Artifact(Box::new(artifact(&status)));
        let pending = object(serde_json::json!({"phase": "Pending"}));
        assert_eq!(missing_status(&pending, 180), None);
        let mut operation = operation("Running", &[]);
        operation.status.phase = None;
        for new in [
            Object::Operation(Box::new(operation)),
            object(serde_json::json!({})),
        ] {
            assert_eq!(missing_status(&new, 179), None);
            let message = missing_status(&new, 180).unwrap();
            assert!(message.ends_with(".enabled=true."), "{message}");
        }
    }

    #[test]
    fn build_steps_are_logged_once() {
        let building = |step| artifact(&serde_json::json!({"phase": "Building", "step": step}));
        let first = building("1/6 prepare");
        let second = building("2/6 pull");
        assert_eq!(artifact_changes(Some(&first), &first), [""; 0]);
        let lines = timestamped(&artifact_changes(Some(&first), &second), at(0));
        assert_eq!(
            plain(&lines),
            "2027-01-15T08:00:00Z osartifact/my: Building, 2/6 pull"
        );
    }

    #[test]
    fn warnings_are_logged_once_without_queued_nodes() {
        let nodes = [
            ("worker-1".to_owned(), node_with_warning()),
            ("worker-2".to_owned(), node("Waiting", "")),
        ];
        let running = operation("Running", &nodes);
        assert_eq!(
            changes(None, &running, Verbosity::Steps, at(60))[1..],
            [
                "worker-1: Completed",
                "worker-1: warning: the host was reset"
            ]
        );
        assert_eq!(
            changes(Some(&running), &running, Verbosity::Steps, at(60)),
            [""; 0]
        );
    }

    #[test]
    fn pause_is_announced_once() {
        let before = running_operation();
        let mut paused = before.clone();
        paused.spec.paused = true;
        let lines = changes(Some(&before), &paused, Verbosity::Problems, at(0));
        assert!(
            lines.concat().starts_with("nodeop/op is paused"),
            "{lines:?}"
        );
        assert_eq!(
            changes(Some(&paused), &paused, Verbosity::Problems, at(0)),
            [""; 0]
        );
    }
}
