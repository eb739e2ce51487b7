//! The audit trail of an operation: the log lines and Events that follow from a change of its
//! status.

use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOpSpec, NodeOpStatus, NodePhase, NodeReason, NodeStatus, Phase};
use operator_runtime::conditions;
use operator_runtime::names::short_hash;
use operator_runtime::report::Report;

use crate::rollout::selection::{self, Selection};
use crate::rollout::view::View;
use crate::state::entry::has_preflight;

/// Maximum number of node names in one log line.
const NAMES_PER_LINE: usize = 20;

/// Logs at the debug level why each node that has not started does or does not start now.
pub(crate) fn log_selection(view: &View<'_>, selection: &Selection) {
    if !tracing::enabled!(tracing::Level::DEBUG) {
        return;
    }
    let blocker = selection
        .blocker
        .as_ref()
        .map(|blocker| blocker.reason.as_str());
    let stop = selection.stop.as_ref().map(<&str>::from);
    let in_progress = view
        .entries
        .values()
        .filter(|entry| entry.is_in_progress())
        .count();
    for (verdict, names) in selection::verdicts(view, selection) {
        for names in names.chunks(NAMES_PER_LINE) {
            let nodes = names.join(",");
            tracing::debug!(nodes, ?verdict, in_progress, blocker, stop, "selection");
        }
    }
}

/// Logs one line for each node that has entered a step, waits for another reason or has finished,
/// and one for a new phase or reason of the operation.
pub(crate) fn log_transitions(before: &NodeOpStatus, after: &NodeOpStatus) {
    let state = |entry: &NodeStatus| (entry.phase, entry.step, entry.reason);
    for (name, entry) in &after.node_statuses {
        let previous = before.node_statuses.get(name);
        if previous.map(state) == Some(state(entry)) {
            continue;
        }
        let _node = tracing::info_span!("node", node = name).entered();
        let from = previous
            .and_then(|previous| previous.step)
            .map(<&str>::from);
        // The message is left out, because it may quote the output of the command.
        let reason = entry.reason.map(<&str>::from);
        let is_same_step = previous.is_some_and(|previous| previous.step == entry.step);
        match entry.step {
            Some(_) if is_same_step && reason.is_some() => {
                tracing::info!(step = from, reason, "node waits");
            }
            Some(_) if is_same_step => tracing::info!(step = from, "node continues"),
            Some(step) => tracing::info!(from, step = <&str>::from(step), "node entered a step"),
            None if entry.phase == NodePhase::Failed => tracing::info!(from, reason, "node failed"),
            None => tracing::info!(from, reason, "node completed"),
        }
    }
    if after.phase != before.phase
        && let Some(phase) = after.phase
    {
        tracing::info!(?phase, "operation entered a phase");
    }
    let [previous, reason] = [before, after].map(|status| {
        conditions::find(&status.conditions, types::PROGRESSING).map(|found| found.reason.as_str())
    });
    if reason != previous {
        tracing::info!(reason, "operation has a new reason");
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
        let previous = before.node_statuses.get(name).unwrap_or(&none);
        if previous.is_finished() && previous.phase == entry.phase {
            continue;
        }
        events.extend(new_warnings(name, previous, entry));
        let event = transition(name, previous, entry);
        events.extend(event.filter(|event| has_all_events || event.warning));
        events.extend(new_wait(name, previous, entry));
    }
    events.extend(operation_event(before, after));
    events
}

fn transition(name: &str, previous: &NodeStatus, entry: &NodeStatus) -> Option<Report> {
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
        (_, Some(step)) if previous.step != entry.step => {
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
    previous: &'a NodeStatus,
    entry: &'a NodeStatus,
) -> impl Iterator<Item = Report> {
    entry
        .warnings
        .iter()
        .filter(|warning| !previous.warnings.contains(warning))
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
fn new_wait(name: &str, previous: &NodeStatus, entry: &NodeStatus) -> Option<Report> {
    if !entry.needs_attention() {
        return None;
    }
    let reason = entry.reason?;
    if entry.is_finished() || (previous.reason == entry.reason && previous.message == entry.message)
    {
        return None;
    }
    let message = entry.message.as_deref().unwrap_or_default();
    // The kubelet puts new IDs into each message about the same Pod, so a changed message is no new
    // cause.
    let key = match reason {
        NodeReason::PodNotStarting => String::new(),
        _ => short_hash(&[message]),
    };
    Some(Report {
        key,
        ..Report::warning(reason.into(), format!("{name}: {message}")).on_node(name)
    })
}

fn operation_event(before: &NodeOpStatus, after: &NodeOpStatus) -> Option<Report> {
    let current = conditions::find(&after.conditions, types::PROGRESSING)?;
    let previous = conditions::find(&before.conditions, types::PROGRESSING);
    // While the operation progresses, its message changes with every node, so only a new reason is
    // an Event.
    let is_new = previous.is_none_or(|previous| {
        previous.reason != current.reason
            || (current.status == "False" && previous.message != current.message)
    });
    // A failed operation gets its own reason, to distinguish it from a failed node.
    let reason = match after.phase {
        Some(Phase::Failed) => "OperationFailed",
        _ => current.reason.as_str(),
    };
    let key = if current.status == "False" {
        short_hash(&[&current.message])
    } else {
        String::new()
    };
    is_new.then(|| Report {
        key,
        warning: after.phase == Some(Phase::Failed)
            || Reason::from_condition(current).is_none_or(Reason::needs_attention),
        ..Report::normal(reason, current.message.clone())
    })
}
