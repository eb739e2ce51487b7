//! Shows the progress of an operation as lines. Pure.

use api_types::nodeop::{NodePhase, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::jiff::Timestamp;

use crate::operation::{Operation, node_message, node_state};

/// Time that a controller may take to write the first status. Another replica may have to take over
/// first.
const MAX_SECONDS_WITHOUT_STATUS: u64 = 60;

/// Returns a line for each change: of a node, of the totals, and of what the operation waits for.
/// `only_problems` leaves only failures and what nodes wait for.
pub(crate) fn changes(
    before: Option<&Operation>,
    after: &Operation,
    only_problems: bool,
    now: Timestamp,
) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, node) in &after.status.node_statuses {
        let former = before.and_then(|before| before.status.node_statuses.get(name));
        let now = words(node);
        let is_shown = if only_problems {
            node.phase != NodePhase::Completed && node.reason.is_some() && !now.1.is_empty()
        } else {
            is_active(node) || node.phase.is_terminal()
        };
        if !is_shown || former.map(words).as_ref() == Some(&now) {
            continue;
        }
        lines.push(match now {
            (word, "") => format!("{name}: {word}"),
            (word, message) => format!("{name}: {word}: {message}"),
        });
    }
    if !only_problems && before.is_some_and(|before| results(before) != results(after)) {
        let totals = [after.totals(), after.progress(now)].concat();
        lines.push(totals.join(", "));
    }
    let wait = after.wait_message();
    // Before the first node begins, neither a node nor the output shows this.
    let is_shown = !only_problems || after.status.node_statuses.is_empty();
    if is_shown && before.and_then(Operation::wait_message) != wait {
        lines.extend(wait.map(str::to_owned));
    }
    lines
}

/// Returns the state of a node in one word, and its message for a log.
fn words(node: &NodeStatus) -> (String, &str) {
    let (_, word) = node_state(node);
    // Each Pod that ends would make a line.
    let drains = node.step == Some(NodeStep::Draining) && node.reason == Some(NodeReason::Draining);
    let message = if drains { "" } else { node_message(node) };
    (word, message)
}

/// Reports whether something is done on the node, or it says what it waits for.
fn is_active(node: &NodeStatus) -> bool {
    match node.phase {
        NodePhase::Running | NodePhase::Preflight => true,
        NodePhase::Pending => node.message.is_some(),
        NodePhase::Completed | NodePhase::Failed => false,
    }
}

/// Returns the number of nodes that have a result.
fn results(operation: &Operation) -> i64 {
    let counts = operation.counts();
    counts.completed + counts.failed
}

/// Returns a message if no controller has written a status `seconds` after the operation was
/// created.
pub(crate) fn missing_status(operation: &Operation, seconds: u64) -> Option<String> {
    let is_missing = operation.status.phase.is_none() && seconds >= MAX_SECONDS_WITHOUT_STATUS;
    is_missing.then(|| {
        format!("{operation} has had no status for {seconds} s; check that the controllers run")
    })
}

#[cfg(test)]
mod tests {
    use api_types::conditions::{reasons, types};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use operator_runtime::conditions;

    use super::*;
    use crate::testing::{at, node, operation};

    fn running_operation() -> Operation {
        let mut nodes = vec![
            ("control-1".to_owned(), node("Completed", "")),
            (
                "worker-1".to_owned(),
                node("Draining", "1 Pod waits for its budget team/web"),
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
    fn a_log_shows_each_change_once() {
        let before = running_operation();
        let mut after = before.clone();
        let nodes = &mut after.status.node_statuses;
        nodes.insert("worker-1".to_owned(), node("Running", ""));
        nodes.insert("worker-3".to_owned(), node("Failed", "all is lost"));
        let (name, reason) = (types::PROGRESSING, reasons::HEALTH_CHECK);
        let known = &mut after.status.conditions;
        conditions::set(known, name, false, reason, "Ceph is ill", None, at(0));
        assert_eq!(
            changes(Some(&before), &after, false, at(600)),
            [
                "worker-1: Running",
                "worker-3: Failed: all is lost",
                "Ceph is ill"
            ]
        );
        assert_eq!(
            changes(Some(&before), &after, true, at(600)),
            ["worker-3: Failed: all is lost"]
        );
        assert!(changes(Some(&after), &after, false, at(600)).is_empty());
    }

    #[test]
    fn the_log_of_a_command_says_why_no_node_has_begun() {
        let before = operation("Pending", &[]);
        let mut after = before.clone();
        let (name, reason) = (types::PROGRESSING, reasons::RECONCILE_FAILED);
        let known = &mut after.status.conditions;
        conditions::set(known, name, false, reason, "no rights", None, at(0));
        assert_eq!(changes(Some(&before), &after, true, at(0)), ["no rights"]);
    }

    #[test]
    fn a_log_shows_the_remaining_time_when_a_node_is_done() {
        let before = running_operation();
        let mut after = before.clone();
        let nodes = &mut after.status.node_statuses;
        nodes.insert("worker-1".to_owned(), node("Completed", ""));
        let counts = after.status.summary.get_or_insert_default();
        (counts.completed, counts.running) = (2, 0);
        assert_eq!(
            changes(Some(&before), &after, false, at(900)),
            [
                "worker-1: Completed",
                "2 of 20 nodes done, 1 failed, 15m0s, about 1h25m left, 5m0s per node"
            ]
        );
    }

    #[test]
    fn skipped_nodes_took_no_time() {
        let mut operation = running_operation();
        let counts = operation.status.summary.get_or_insert_default();
        (counts.completed, counts.skipped, counts.pending) = (11, 10, 7);
        assert_eq!(
            operation.progress(at(600)),
            ["10m0s", "about 40m0s left", "5m0s per node"]
        );
    }

    #[test]
    fn a_log_leaves_out_waits_that_are_normal() {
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
            changes(Some(&before), &after, false, at(600)),
            ["worker-1: Draining", "worker-4: Preflight"]
        );
    }

    #[test]
    fn a_controller_that_writes_no_status_is_named() {
        let mut new = operation("Running", &[]);
        assert_eq!(missing_status(&new, 60), None);
        new.status.phase = None;
        assert_eq!(missing_status(&new, 59), None);
        let said = missing_status(&new, 60).unwrap();
        assert!(said.contains("check that the controllers run"), "{said}");
    }
}
