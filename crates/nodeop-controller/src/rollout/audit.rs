//! The audit trail of an operation: the log lines and Events that follow from a change of its
//! status.

use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOpSpec, NodeOpStatus, NodePhase, NodeReason, NodeStatus, Phase};
use operator_runtime::conditions;
use operator_runtime::names::short_hash;
use operator_runtime::report::Report;

use crate::state::entry::{has_preflight, is_finished};

/// Logs one line for each node that has entered a step or finished, and one for a new phase.
pub(crate) fn log_transitions(before: &NodeOpStatus, after: &NodeOpStatus) {
    for (name, entry) in &after.node_statuses {
        let then = before.node_statuses.get(name);
        if then.is_some_and(|then| then.step == entry.step && then.phase == entry.phase) {
            continue;
        }
        let _node = tracing::info_span!("node", node = name).entered();
        let from = then.and_then(|then| then.step).map(<&str>::from);
        // The message is left out, because it may quote the output of the command.
        let reason = entry.reason.map(<&str>::from);
        match entry.step {
            Some(step) => tracing::info!(from, step = <&str>::from(step), "node entered a step"),
            None if entry.phase == NodePhase::Failed => tracing::info!(from, reason, "node failed"),
            None => tracing::info!(from, reason, "node completed"),
        }
    }
    if let Some(phase) = after.phase.filter(|_| after.phase != before.phase) {
        tracing::info!(?phase, "operation entered a phase");
    }
}

/// Returns the Events about the changes from `before` to `after`.
///
/// A plain command runs on thousands of nodes at once, so its steps and successes are not Events.
pub(crate) fn events(
    spec: &NodeOpSpec,
    before: &NodeOpStatus,
    after: &NodeOpStatus,
) -> Vec<Report> {
    let has_all_events = has_preflight(spec);
    let none = NodeStatus::default();
    let mut events = Vec::new();
    for (name, entry) in &after.node_statuses {
        let then = before.node_statuses.get(name).unwrap_or(&none);
        if is_finished(then) && then.phase == entry.phase {
            continue;
        }
        events.extend(new_warnings(name, then, entry));
        let event = transition(name, then, entry);
        events.extend(event.filter(|event| has_all_events || event.warning));
        events.extend(new_wait(name, then, entry));
    }
    events.extend(of_operation(before, after));
    events
}

fn transition(name: &str, then: &NodeStatus, entry: &NodeStatus) -> Option<Report> {
    let message = entry.message.as_deref().unwrap_or_default();
    let normal = |reason: &str, note| Some(Report::normal(reason, note).on_node(name));
    match (entry.phase, entry.step) {
        (NodePhase::Failed, _) => {
            let note = format!("{name} failed: {message}");
            Some(Report::warning(Reason::NodeFailed.as_str(), note).on_node(name))
        }
        (NodePhase::Completed, _) if entry.reason == Some(NodeReason::Skipped) => {
            normal("NodeSkipped", format!("{name}: {message}"))
        }
        (NodePhase::Completed, _) => normal("NodeCompleted", format!("{name} completed")),
        (_, Some(step)) if then.step != entry.step => {
            let step = step.name();
            normal(
                &format!("Node{step}"),
                format!("{name} entered the step {step}"),
            )
        }
        _ => None,
    }
}

fn new_warnings<'a>(
    name: &'a str,
    then: &'a NodeStatus,
    entry: &'a NodeStatus,
) -> impl Iterator<Item = Report> {
    entry
        .warnings
        .iter()
        .filter(|warning| !then.warnings.contains(warning))
        .map(move |warning| {
            let is_problem = warning.needs_attention();
            let note = format!("{name}: {}", warning.message);
            Report {
                key: short_hash(&[&warning.message]),
                warning: is_problem,
                ..Report::normal(warning.reason.into(), note).on_node(name)
            }
        })
}

/// Returns the Event about a wait that may need an administrator. A new cause is a new Event.
fn new_wait(name: &str, then: &NodeStatus, entry: &NodeStatus) -> Option<Report> {
    let reason = entry.reason.filter(|reason| reason.needs_attention())?;
    if is_finished(entry) || (then.reason == entry.reason && then.message == entry.message) {
        return None;
    }
    let message = entry.message.as_deref().unwrap_or_default();
    // The kubelet puts new IDs into each message about the same Pod.
    let key = match reason {
        NodeReason::PodNotStarting => String::new(),
        _ => short_hash(&[message]),
    };
    Some(Report {
        key,
        ..Report::warning(reason.into(), format!("{name}: {message}")).on_node(name)
    })
}

fn of_operation(before: &NodeOpStatus, after: &NodeOpStatus) -> Option<Report> {
    let now = conditions::find(&after.conditions, types::PROGRESSING)?;
    let then = conditions::find(&before.conditions, types::PROGRESSING);
    // While nodes are in progress, the message counts them.
    let is_new = then.is_none_or(|then| {
        then.reason != now.reason || (now.status == "False" && then.message != now.message)
    });
    // A failed operation gets its own reason, to distinguish it from a failed node.
    let reason = match after.phase {
        Some(Phase::Failed) => "OperationFailed",
        _ => now.reason.as_str(),
    };
    let key = if now.status == "False" {
        short_hash(&[&now.message])
    } else {
        String::new()
    };
    is_new.then(|| Report {
        key,
        warning: after.phase == Some(Phase::Failed)
            || Reason::from_condition(now).is_none_or(Reason::needs_attention),
        ..Report::normal(reason, now.message.clone())
    })
}
