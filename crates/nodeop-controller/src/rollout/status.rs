//! Computes the phase, counts, conditions and message of a NodeOp from the entries of its nodes and
//! the selection of the next ones. Pure functions.

use std::borrow::Cow;
use std::collections::BTreeMap;

use api_types::agent::UpgradeCode;
use api_types::conditions::{Reason, add_kstatus, has_finished, refine_reason, types};
use api_types::finished::{Finished, OperationResult, UNKNOWN_RESULT};
use api_types::names::ANNOTATION_DO_NOT_DISRUPT;
use api_types::nodeop::{
    InternalStatus, NodeCounts, NodeOp, NodeOpStatus, NodePhase, NodeReason, NodeStatus, NodeStep,
    Phase, held_up_nodes, main_failure, should_retry,
};
use api_types::rollout::RolloutStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;
use operator_runtime::text::one_line;

use crate::observe::owning_upgrade::retry_command;
use crate::rollout::selection::{Selection, Stop};
use crate::rollout::{compaction, degradation, unexamined};
use crate::state::blocker::Blocker;
use crate::state::text::{first_few, sentences};

/// Maximum bytes of the message of a condition.
const MAX_CONDITION_BYTES: usize = 1024;
/// Maximum bytes of one node's message in the message of the operation.
const MAX_NODE_BYTES: usize = 400;

/// Returns the stored status, or else an empty one. A copy of a large status takes a millisecond.
pub(crate) fn stored(node_op: &NodeOp) -> Cow<'_, NodeOpStatus> {
    let status = node_op.status.as_ref();
    status.map_or_else(Cow::default, Cow::Borrowed)
}

/// Returns `true` if the operation has finished.
pub(crate) fn is_terminal(node_op: &NodeOp) -> bool {
    let status = node_op.status.as_ref();
    status.is_some_and(|status| has_finished(&status.conditions))
}

/// Returns the operation with its effective spec. An operation that has started by cordoning nodes
/// keeps cordoning them when its drain is switched off. Otherwise it would become a plain command,
/// and lose all limits of a disruptive operation.
pub(crate) fn with_scope(mut node_op: NodeOp) -> NodeOp {
    let scope = node_op.status.as_ref().and_then(|status| status.scope);
    node_op.spec.cordon |= scope.is_some_and(|scope| scope.cordons);
    node_op
}

/// Returns the final status of an operation that the Go operator has started, whose commands must
/// not run a second time. That operator writes a phase without the `Complete` condition.
pub(crate) fn adopted(node_op: &NodeOp, now: Timestamp) -> Option<NodeOpStatus> {
    let before = node_op.status.as_ref()?;
    let is_ours = conditions::find(&before.conditions, types::COMPLETE).is_some();
    if is_ours {
        return None;
    }
    let phase = before.phase?;
    let mut after = before.clone();
    let (phase, message) = if phase == Phase::Completed {
        (phase, "The operation completed under the Go operator.")
    } else {
        let message = "The Go operator started this operation, and nothing continues it. For nodes \
                       that are not done, create a new NodeOp.";
        (Phase::Failed, message)
    };
    let summary = Summary {
        phase,
        is_progressing: false,
        reason: Reason::Adopted,
        message: message.to_owned(),
    };
    after.phase = Some(summary.phase);
    after.message = Some(summary.message.clone());
    set_conditions(&mut after, &summary, now);
    Some(after)
}

/// Returns the final status of an operation that had finished before it was restored.
pub(crate) fn restored(
    node_op: &NodeOp,
    end: Finished,
    inherited_cordons: &[String],
    now: Timestamp,
) -> NodeOpStatus {
    let cordoned = still_cordoned(&BTreeMap::new(), inherited_cordons);
    let summary = Summary {
        phase: match end.result {
            OperationResult::Completed => Phase::Completed,
            OperationResult::Failed | OperationResult::Unknown => Phase::Failed,
        },
        is_progressing: false,
        reason: Reason::Restored,
        message: match end.result {
            OperationResult::Completed | OperationResult::Failed => format!(
                "The operation had finished before it was restored, and the results of its nodes \
                 are lost.{cordoned} To run it again, create a new NodeOp."
            ),
            OperationResult::Unknown => format!("{UNKNOWN_RESULT}{cordoned}"),
        },
    };
    let mut status = NodeOpStatus {
        phase: Some(summary.phase),
        message: Some(summary.message.clone()),
        completion_time: end.time,
        observed_generation: node_op.metadata.generation,
        ..NodeOpStatus::default()
    };
    set_conditions(&mut status, &summary, now);
    status
}

/// What the conditions say.
struct Summary {
    phase: Phase,
    is_progressing: bool,
    reason: Reason,
    message: String,
}

/// Returns the status that follows from these entries and this selection.
pub(crate) fn next(
    node_op: &NodeOp,
    mut entries: BTreeMap<String, NodeStatus>,
    selection: &Selection,
    mut rollout: RolloutStatus,
    now: Timestamp,
) -> NodeOpStatus {
    let before = stored(node_op);
    let counts = count(&entries, selection);
    let mut summary = summary(node_op, &entries, selection, &counts);
    summary.message += &fallen_back(selection);
    summary.message += &degradation::caveats(&rollout);
    let has_started = !entries
        .values()
        .all(|entry| entry.internal.node_uid.is_none());
    let is_over = summary.phase.is_terminal();
    // A finished operation names no next window, because nothing would update that time.
    rollout.next_opening.take_if(|_| is_over);
    rollout.not_started.clear();
    if is_over && node_op.purpose().is_part_of_upgrade() {
        rollout.not_started = not_started(selection);
    }
    // A replaced operation keeps `watchedUntil`, because its successor continues to watch these
    // nodes.
    let ends_watch = is_over && selection.stop != Some(Stop::Replaced);
    for entry in entries.values_mut() {
        entry.internal.watched_until.take_if(|_| ends_watch);
        if entry.step == Some(NodeStep::Waiting) {
            entry.message = Some(match &selection.awaited {
                Some(first) => {
                    format!("Waiting until {first} is back, because a drain has stalled.")
                }
                None => waiting_for(selection.blocker.as_ref()).to_owned(),
            });
        }
    }
    let is_large = compaction::is_needed(&entries);
    if is_large {
        compaction::compact(&mut entries, &node_op.spec);
    }
    for (name, entry) in entries
        .iter_mut()
        .filter(|(_, entry)| !(is_large && entry.is_finished()))
    {
        let previous = before.node_statuses.get(name);
        let is_same = previous
            .is_some_and(|previous| previous == entry || timeless(previous) == timeless(entry));
        entry.last_updated = if is_same {
            previous.and_then(|previous| previous.last_updated.clone())
        } else {
            Some(Time(now))
        };
    }
    // After the times, because `lastUpdated` says when a node has finished.
    compaction::trim(&mut entries);
    let mut after = NodeOpStatus {
        phase: Some(summary.phase),
        start_time: before
            .start_time
            .clone()
            .or_else(|| (has_started || is_over).then_some(Time(now))),
        // A finished operation is evaluated again when it has pruned an entry.
        completion_time: is_over.then(|| before.completion_time.clone().unwrap_or(Time(now))),
        observed_generation: node_op.metadata.generation,
        message: Some(summary.message.clone()),
        summary: Some(counts),
        scope: (has_started || before.scope.is_some()).then_some(selection.scope),
        image: before.image.clone(),
        content_hash: before.content_hash.clone(),
        current: current(&entries),
        rollout: Some(rollout).filter(|rollout| *rollout != RolloutStatus::default()),
        preview: if node_op.spec.paused && !has_started {
            before.preview.clone()
        } else {
            None
        },
        node_statuses: entries,
        last_updated: before.last_updated.clone(),
        conditions: before.conditions.clone(),
    };
    set_conditions(&mut after, &summary, now);
    after
}

/// Returns the nodes that a finished upgrade has not started. A later upgrade has to reach them to
/// count as its repair, and the upgrade-controller cannot work them out by itself. Returns no nodes
/// if their names might not fit into the status.
fn not_started(selection: &Selection) -> Vec<String> {
    const MAX_BYTES: usize = 128 * 1024;
    let names = [&*selection.pending, &selection.protected].concat();
    let bytes: usize = names.iter().map(String::len).sum();
    if bytes <= MAX_BYTES {
        names
    } else {
        Vec::new()
    }
}

/// Says in a few words what a node in the `Waiting` step waits for. The operation's message has the
/// rest.
fn waiting_for(blocker: Option<&Blocker>) -> &'static str {
    match blocker.map(|blocker| blocker.reason) {
        Some(Reason::Paused) => "Waiting until spec.paused is false.",
        Some(Reason::WindowClosed) => "Waiting for the next maintenance window.",
        Some(Reason::InvalidSpec) => "Waiting until the spec is corrected.",
        Some(Reason::HealthCheck | Reason::Pending) => "Waiting for the health checks to pass.",
        Some(Reason::BeforeFirstNode | Reason::BeforeFirstNodeFailed) => {
            "Waiting for the Job of spec.beforeFirstNode."
        }
        Some(Reason::AwaitingWorkloads | Reason::ClusterDegraded) => {
            "Waiting for workloads to recover."
        }
        Some(Reason::ControlPlaneBusy) => "Waiting for another control-plane node.",
        _ => "Waiting for earlier nodes.",
    }
}

/// Makes the status say that the controller cannot reconcile the operation, for example because the
/// API server rejects a request. The node entries are unchanged.
pub(crate) fn block(
    status: &mut NodeOpStatus,
    generation: Option<i64>,
    blocker: Blocker,
    now: Timestamp,
) {
    let summary = Summary {
        phase: status.phase.unwrap_or_default(),
        is_progressing: false,
        reason: blocker.reason,
        message: blocker.message,
    };
    status.phase = Some(summary.phase);
    status.message = Some(summary.message.clone());
    status.observed_generation = generation;
    set_conditions(status, &summary, now);
}

/// Renders the message of a finished operation again, because a failed node has changed since. The
/// phase, the reasons and the counts stay.
pub(crate) fn refresh_message(
    node_op: &NodeOp,
    status: &mut NodeOpStatus,
    mut selection: Selection,
) {
    let counts = status.summary.clone().unwrap_or_default();
    // Nodes may have been relabeled since, and the message has to agree with the counts.
    let rollout = status.rollout.clone().unwrap_or_default();
    let caveats = degradation::caveats(&rollout);
    let not_started = rollout.not_started;
    if signed(not_started.len()) == counts.pending {
        (selection.protected, selection.pending) = not_started
            .into_iter()
            .partition(|name| selection.protected.contains(name));
    }
    let summary = final_summary(node_op, &status.node_statuses, &selection, &counts);
    let message = summary.message + &fallen_back(&selection) + &caveats;
    for condition in &mut status.conditions {
        condition.message = one_line(&message, MAX_CONDITION_BYTES);
    }
    status.message = Some(message);
}

fn set_conditions(status: &mut NodeOpStatus, summary: &Summary, now: Timestamp) {
    let known = &mut status.conditions;
    let generation = status.observed_generation;
    let message = one_line(&summary.message, MAX_CONDITION_BYTES);
    for (name, holds) in [
        (types::COMPLETE, summary.phase == Phase::Completed),
        (types::FAILED, summary.phase == Phase::Failed),
        (types::PROGRESSING, summary.is_progressing),
    ] {
        conditions::set(
            known,
            conditions::Update {
                type_: name,
                is_true: holds,
                reason: summary.reason.as_str(),
                message: &message,
                observed_generation: generation,
            },
            now,
        );
    }
    add_kstatus(known);
    refine_reason(known, &status.node_statuses);
}

/// Returns the entry without the fields that do not count as an update. The end of a watch must not
/// change `lastUpdated`, which says when a node has finished.
fn timeless(entry: &NodeStatus) -> NodeStatus {
    NodeStatus {
        last_updated: None,
        internal: InternalStatus {
            watched_until: None,
            ..entry.internal.clone()
        },
        ..entry.clone()
    }
}

fn count(entries: &BTreeMap<String, NodeStatus>, selection: &Selection) -> NodeCounts {
    let number = |predicate: &dyn Fn(&NodeStatus) -> bool| {
        signed(entries.values().filter(|entry| predicate(entry)).count())
    };
    let running = number(&NodeStatus::is_in_progress);
    let completed = number(&|entry| entry.phase == NodePhase::Completed);
    let failed = number(&|entry| entry.phase == NodePhase::Failed);
    let pending = signed(selection.pending.len() + selection.protected.len());
    let total = running + completed + failed + pending;
    NodeCounts {
        total,
        pending,
        running,
        completed,
        failed,
        skipped: number(&|entry| entry.reason == Some(NodeReason::Skipped)),
        done: format!("{completed}/{total}"),
    }
}

/// Converts a count for the status. Kubernetes has only signed integers.
pub(crate) fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn summary(
    node_op: &NodeOp,
    entries: &BTreeMap<String, NodeStatus>,
    selection: &Selection,
    counts: &NodeCounts,
) -> Summary {
    let is_idle = entries.values().all(|entry| entry.phase.is_terminal());
    // Other operations finish without their protected nodes. A node gets only one automatic
    // rollback, so that one waits.
    let awaits_protected =
        !selection.protected.is_empty() && node_op.purpose().is_automatic_rollback();
    let none_is_left =
        (selection.pending.is_empty() && !awaits_protected) || selection.stop.is_some();
    // If the selector matches no node, or all nodes are protected, the operation waits. But if it
    // has started or lists nodes by name, it finishes when no node is left.
    let spec = &node_op.spec;
    let names_nodes = !(spec.include_nodes.is_empty() && spec.exclude_nodes.is_empty());
    let status = node_op.status.as_ref();
    let has_started = status.is_some_and(|status| status.start_time.is_some());
    let has_none = (names_nodes || has_started) && selection.protected.is_empty();
    let has_results = !entries.is_empty() || selection.stop.is_some() || has_none;
    if is_idle && none_is_left && has_results && !selection.awaits_cluster {
        return final_summary(node_op, entries, selection, counts);
    }
    let done = format_node_count(counts.completed, counts.total);
    let waiting = |reason, message| Summary {
        phase: if entries.is_empty() {
            Phase::Pending
        } else {
            Phase::Running
        },
        is_progressing: counts.running > 0,
        reason,
        message,
    };
    // The rate limit for which the operation waits may hold up its preflights too.
    if let Some(blocker) = &selection.blocker
        && (entries.values().all(is_idle_node) || selection.awaits_cluster && counts.running == 0)
    {
        return waiting(blocker.reason, blocker.message.clone());
    }
    if counts.total == 0 {
        let message = "No node matches spec.nodeSelector. Correct the selector, or label the \
             nodes. Labels in kairos.io need the node labeller (Helm value labeller.enabled).";
        let message = format!("{message}{}", not_examined(selection));
        return waiting(Reason::NoMatchingNodes, message);
    }
    if is_idle && selection.pending.is_empty() {
        let which = if entries.is_empty() {
            "selected"
        } else {
            "remaining"
        };
        let message = format!(
            "Every {which} node has the annotation {ANNOTATION_DO_NOT_DISRUPT}: {}. Remove it \
             to include a node.",
            first_few(&selection.protected, ", ", String::clone)
        );
        return waiting(Reason::Protected, message);
    }
    let running = counts.running;
    let failed = counts.failed;
    let state = match describe_wait(entries) {
        Some(blocker) => format!(". {blocker}"),
        None if running == 0 => format!(", {failed} failed. Nodes are in their preflight."),
        None => format!(", {running} running, {failed} failed."),
    };
    Summary {
        phase: Phase::Running,
        is_progressing: true,
        reason: Reason::Running,
        message: format!("{done} completed{}{state}", skips(counts)),
    }
}

/// Returns `true` if the operation does nothing on the node now.
fn is_idle_node(entry: &NodeStatus) -> bool {
    let is_unavailable = entry.step == Some(NodeStep::Preflight)
        && matches!(
            entry.reason,
            Some(NodeReason::NodeNotReady | NodeReason::NodeClaimed | NodeReason::ControlPlaneBusy)
        );
    entry.is_finished() || entry.step == Some(NodeStep::Waiting) || is_unavailable
}

fn skips(counts: &NodeCounts) -> String {
    match counts.skipped {
        0 => String::new(),
        skipped => format!(" ({skipped} skipped)"),
    }
}

/// Returns phase, reason and message of an operation that has finished.
fn final_summary(
    node_op: &NodeOp,
    entries: &BTreeMap<String, NodeStatus>,
    selection: &Selection,
    counts: &NodeCounts,
) -> Summary {
    let left_out = [
        protected(selection),
        not_examined(selection),
        still_cordoned(entries, &selection.inherited_cordons),
        new_nodes(node_op, entries, selection),
    ]
    .concat();
    let is_replaced = selection.stop == Some(Stop::Replaced);
    let is_degraded = matches!(selection.stop, Some(Stop::Degraded(_)));
    let has_succeeded = counts.failed == 0 && selection.pending.is_empty() && !is_degraded;
    if has_succeeded && !(is_replaced && entries.is_empty()) {
        let nodes = match counts.total {
            total if !selection.protected.is_empty() => format_node_count(counts.completed, total),
            1 => "1 node".to_owned(),
            // The NodeOp of an upgrade excludes the nodes that an earlier attempt has completed.
            total
                if node_op.purpose().is_part_of_upgrade()
                    && !node_op.spec.exclude_nodes.is_empty() =>
            {
                format!("The remaining {total} nodes")
            }
            total => format!("All {total} nodes"),
        };
        let why = why_all_were_skipped(entries, counts)
            .or_else(|| main_warning(entries))
            .unwrap_or_default();
        let message = match common_version(entries) {
            Some(version) if counts.total == 1 => {
                format!("{nodes} already runs {version}.{left_out}")
            }
            Some(version) => format!("{nodes} already run {version}.{left_out}"),
            // A retry excludes the nodes that have completed, which may be all of them.
            None if counts.total == 0 => format!("No node was left to run on.{left_out}"),
            None => format!("{nodes} completed{}.{left_out}{why}", skips(counts)),
        };
        return Summary {
            phase: Phase::Completed,
            is_progressing: false,
            reason: Reason::Completed,
            message,
        };
    }
    let (results, cause) = results_of_failed_operation(entries, counts);
    let not_started = match selection.pending.len() {
        0 => String::new(),
        1 => ", and 1 node was not started".to_owned(),
        left => format!(", and {left} nodes were not started"),
    };
    let (reason, why) = why_stopped(selection);
    // A retry finds the change on a node that has rebooted with it, and repairs nothing.
    let has_tried_change = node_op.spec.fallback_after_seconds.is_some()
        && entries.values().any(NodeStatus::may_have_booted_image);
    let retry = if is_degraded {
        let steps = degradation::next_steps(node_op, entries, !selection.pending.is_empty());
        format!(" {steps}").trim_end().to_owned()
    } else if should_retry(entries, None) && !is_replaced && !has_tried_change {
        format!(" To retry, run `{}`.", retry_command(node_op))
    } else {
        String::new()
    };
    Summary {
        phase: Phase::Failed,
        is_progressing: false,
        reason,
        message: sentences([format!("{results}{not_started}{why}").as_str(), &cause])
            + &left_out
            + &retry,
    }
}

fn not_examined(selection: &Selection) -> String {
    unexamined::explanation(&selection.unexamined)
        .map_or_default(|explanation| format!(" {explanation}"))
}

/// Warns about nodes that have fallen back in an earlier attempt. This attempt has no result for
/// them, so the warning goes into the operation's message.
fn fallen_back(selection: &Selection) -> String {
    if selection.fallen_back.is_empty() {
        return String::new();
    }
    let names = first_few(&selection.fallen_back, ", ", |name| {
        if selection.inherited_cordons.contains(name) {
            format!("{name} (cordoned)")
        } else {
            name.clone()
        }
    });
    format!(" Do not reboot nodes that have fallen back: {names}.")
}

fn protected(selection: &Selection) -> String {
    match selection.protected.as_slice() {
        [] => String::new(),
        names => format!(
            " Not started because of the annotation {ANNOTATION_DO_NOT_DISRUPT}: {}.",
            first_few(names, ", ", String::clone)
        ),
    }
}

/// Returns the first warning that needs attention, preferring warnings about workloads.
fn main_warning(entries: &BTreeMap<String, NodeStatus>) -> Option<String> {
    let (name, warning) = entries
        .iter()
        .flat_map(|(name, entry)| entry.warnings.iter().map(move |warning| (name, warning)))
        .filter(|(_, warning)| warning.needs_attention())
        .min_by_key(|(_, warning)| warning.reason != NodeReason::WorkloadsNotReady)?;
    Some(format!(
        " {name}: {}",
        one_line(&warning.message, MAX_NODE_BYTES)
    ))
}

/// Returns the version of the nodes, if all were skipped because they run it already.
fn common_version(entries: &BTreeMap<String, NodeStatus>) -> Option<&str> {
    let report = &entries.values().next()?.report;
    let (code, version) = report.as_ref()?.split_once(' ')?;
    let is_common = entries
        .values()
        .all(|entry| entry.reason == Some(NodeReason::Skipped) && entry.report == *report);
    (is_common && code.parse() == Ok(UpgradeCode::UpToDate)).then_some(version)
}

/// Quotes the first node, if all nodes were skipped.
fn why_all_were_skipped(
    entries: &BTreeMap<String, NodeStatus>,
    counts: &NodeCounts,
) -> Option<String> {
    if counts.skipped != counts.total {
        return None;
    }
    let (name, entry) = entries
        .iter()
        .find(|(_, entry)| entry.reason == Some(NodeReason::Skipped))?;
    Some(format!(" {name}: {}", entry.message.as_ref()?))
}

/// Counts the failed nodes, or the completed ones if none has failed. Also explains one failure.
fn results_of_failed_operation(
    entries: &BTreeMap<String, NodeStatus>,
    counts: &NodeCounts,
) -> (String, String) {
    let Some((name, entry)) = main_failure(entries) else {
        let completed = format_node_count(counts.completed, counts.total);
        return (
            format!("{completed} completed{}", skips(counts)),
            String::new(),
        );
    };
    let others: Vec<&String> = entries
        .iter()
        .filter(|(other, entry)| *other != name && entry.phase == NodePhase::Failed)
        .map(|(other, _)| other)
        .collect();
    let others = match others.as_slice() {
        [] => String::new(),
        names => format!(
            " ({name}, {})",
            first_few(names, ", ", |name| (*name).clone())
        ),
    };
    // Status compaction drops the message.
    let cause = entry
        .message
        .as_deref()
        .or(entry.cause())
        .unwrap_or_default();
    let failed = format_node_count(counts.failed, counts.total);
    (
        format!("{failed} failed{others}"),
        format!("{name}: {cause}"),
    )
}

/// Returns the reason of a failed operation, and the part of its message that says why nodes were
/// not started.
fn why_stopped(selection: &Selection) -> (Reason, String) {
    match &selection.stop {
        Some(Stop::Replaced) => (
            Reason::Replaced,
            ", because a new NodeOp takes the place of this one".to_owned(),
        ),
        Some(Stop::Degraded(cause)) => (Reason::ClusterDegraded, format!(". {cause}")),
        _ if selection.pending.is_empty() => (Reason::NodeFailed, String::new()),
        Some(Stop::BeforeFirstNode(why)) => {
            (Reason::BeforeFirstNodeFailed, format!(", because {why}"))
        }
        Some(Stop::TooManyFailures) => (Reason::Stopped, " (maxFailures)".to_owned()),
        Some(Stop::ControlPlane(node)) => (
            Reason::Stopped,
            format!(
                ", because control-plane node {node} was not changed, and no kubelet may be newer \
                 than its API server"
            ),
        ),
        Some(Stop::ControlPlaneNodeLost(node)) => (
            Reason::Stopped,
            format!(", because control-plane node {node} is gone and etcd may have lost a member"),
        ),
        Some(Stop::Failure) | None => (Reason::Stopped, " (stopOnFailure)".to_owned()),
    }
}

/// Names the nodes that stay cordoned without having failed here. The message of a failed node says
/// so itself.
fn still_cordoned(entries: &BTreeMap<String, NodeStatus>, inherited: &[String]) -> String {
    let names: Vec<&String> = entries
        .iter()
        .filter(|(_, entry)| entry.phase == NodePhase::Completed)
        .filter(|(_, entry)| entry.cordon.is_some())
        .map(|(name, _)| name)
        .chain(inherited)
        .collect();
    if names.is_empty() {
        return String::new();
    }
    format!(
        " Nodes left cordoned: {}.",
        first_few(&names, ", ", |name| (*name).clone())
    )
}

/// Says that the loss of a node keeps new nodes out, or that failed nodes are no longer listed.
fn new_nodes(
    node_op: &NodeOp,
    entries: &BTreeMap<String, NodeStatus>,
    selection: &Selection,
) -> String {
    if node_op.spec.rollout.include_new_nodes && entries.values().any(NodeStatus::is_lost) {
        return " No new node is included, in case the command resets machines.".to_owned();
    }
    let pruned = selection.scope.pruned_failures;
    let pruned = pruned.map(|count| format!(" Failed nodes that were deleted since: {count}."));
    pruned.unwrap_or_default()
}

/// Returns `2 of 3 nodes`, or `0 of 1 node` if there is only one.
fn format_node_count(count: i64, total: i64) -> String {
    let nodes = if total == 1 { "node" } else { "nodes" };
    format!("{count} of {total} {nodes}")
}

/// If all nodes in progress wait for something, returns the first of them with its message.
fn describe_wait(entries: &BTreeMap<String, NodeStatus>) -> Option<String> {
    let in_progress = held_up_nodes(entries);
    let (name, entry) = in_progress.first()?;
    let message = one_line(entry.message.as_deref()?, MAX_NODE_BYTES);
    Some(match in_progress.len() - 1 {
        0 => format!("{name}: {message}"),
        1 => format!("{name}: {message} 1 more node waits."),
        more => format!("{name}: {message} {more} more nodes wait."),
    })
}

/// Returns the names and steps of the nodes that have started, or none if there are none.
fn current(entries: &BTreeMap<String, NodeStatus>) -> Option<String> {
    let mut unfinished: Vec<_> = entries
        .iter()
        .filter(|(_, entry)| !entry.phase.is_terminal())
        .filter_map(|(name, entry)| Some((name, entry.step?)))
        .collect();
    if unfinished.iter().any(|(_, step)| step.has_slot()) {
        unfinished.retain(|(_, step)| step.has_slot());
    }
    (!unfinished.is_empty()).then(|| {
        first_few(&unfinished, ", ", |(name, step)| {
            format!("{name} ({})", step.name())
        })
    })
}

#[cfg(test)]
mod tests;
