//! Builds the status of a NodeOpUpgrade from that of its NodeOp, and decides when to write it.
//! Pure.

mod after_last_node;
mod coverage;
mod rollback;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};

use api_types::ImageReference;
use api_types::agent::UpgradeStage;
use api_types::conditions::{Reason, add_kstatus, has_finished, refine_reason, types};
use api_types::nodeop::{NodeCounts, NodeOp, NodeOpStatus, NodePhase, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{
    HistoryEntry, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase, UpgradeResult,
};
use api_types::rollout::RolloutStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::conditions;
use operator_runtime::text::one_line;

use crate::version::target_version;

pub(crate) use after_last_node::with_after_last_node;
pub(crate) use coverage::{Results, with_coverage};
pub(crate) use rollback::{
    copy_message_to_conditions, follow_fallbacks, rollback_wait, with_rollback,
};
pub(crate) use transitions::{Report, progress_change, reports};

/// Maximum length of a condition's message, in bytes.
const MAX_CONDITION_MESSAGE_BYTES: usize = 1024;
/// Number of images in the history.
const MAX_HISTORY: usize = 10;
/// Maximum number of failed nodes that the history lists for each image.
const MAX_FAILED_NODES: usize = 50;
/// Minimum time between two writes that report only progress.
const MIN_PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_secs(2);

/// Returns `true` if the upgrade has its result, even if a rollback still follows. The Go operator
/// wrote only a phase.
pub(crate) fn is_terminal(status: &NodeOpUpgradeStatus) -> bool {
    let terminal_phases = [Some(UpgradePhase::Completed), Some(UpgradePhase::Failed)];
    has_finished(&status.conditions)
        || status.rollback.is_some()
        || is_from_go_operator(status) && terminal_phases.contains(&status.phase)
}

/// Returns `true` if the upgrade has failed, and its conditions still wait for the rollback.
pub(crate) fn is_rolling_back(status: &NodeOpUpgradeStatus) -> bool {
    status.rollback.is_some() && !has_finished(&status.conditions)
}

/// Returns `true` if the status has no Complete condition, which the Go operator never writes.
/// Progressing proves nothing, because this controller also sets it on an unreadable upgrade.
pub(crate) fn is_from_go_operator(status: &NodeOpUpgradeStatus) -> bool {
    conditions::find(&status.conditions, types::COMPLETE).is_none()
}

/// Returns the status of an upgrade as its NodeOp reports it.
pub(crate) fn mirror(
    upgrade: &NodeOpUpgrade,
    node_op: &NodeOp,
    reported: &NodeOpStatus,
) -> NodeOpUpgradeStatus {
    // The destructuring is exhaustive, so that a new field cannot be overlooked.
    let NodeOpStatus {
        phase,
        last_updated: _,
        start_time,
        completion_time,
        observed_generation,
        message,
        summary,
        scope: _,
        image,
        content_hash: _,
        current,
        rollout,
        preview,
        mut conditions,
        node_statuses,
    } = reported.clone();
    let before = upgrade.status.clone().unwrap_or_default();
    // Keep the old generation until the NodeOp has seen the edit. Otherwise, Flux would keep
    // reporting a validation error after the spec was corrected.
    let is_older_than_edit =
        observed_generation < node_op.metadata.generation && !has_finished(&conditions);
    let generation = if is_older_than_edit {
        before.observed_generation
    } else {
        upgrade.metadata.generation
    };
    for condition in &mut conditions {
        condition.observed_generation = generation;
    }
    let is_complete = conditions::is_true(&conditions, types::COMPLETE);
    let nodes = all_nodes(&before, node_op, node_statuses, is_complete);
    let mut status = NodeOpUpgradeStatus {
        phase: Some(phase.map_or(UpgradePhase::Initializing, UpgradePhase::from)),
        target_version: Some(target_version(&upgrade.spec.image)),
        node_op_name: upgrade.metadata.name.clone(),
        start_time,
        completion_time,
        observed_generation: generation,
        message,
        summary: summary.map(|summary| with_done_nodes(summary, &nodes, node_op)),
        image,
        current,
        // These fields are large, and only the nodeop-controller reads them.
        rollout: rollout.and_then(|rollout| {
            unless_empty(RolloutStatus {
                baseline: None,
                damage: None,
                ..rollout
            })
        }),
        preview,
        conditions,
        node_statuses: nodes,
        // `last_updated` is set when the status is written.
        ..before
    };
    if upgrade.spec.rolls_back_on_failure() && !has_finished(&status.conditions) {
        rollback::announce(&mut status);
    }
    // If a recovery stage follows a complete NodeOp, the result of the upgrade is not known yet.
    let has_recovery_stage = status.recovery.is_some()
        || upgrade.spec.first_stage() == UpgradeStage::ActiveBeforeRecovery;
    if has_finished(&status.conditions) && !(is_complete && has_recovery_stage) {
        record_in_history(&mut status, node_op);
    }
    status
}

/// Records the result of an upgrade that has ended with this NodeOp.
pub(crate) fn record_in_history(status: &mut NodeOpUpgradeStatus, node_op: &NodeOp) {
    let used = node_op.spec.image.as_deref().unwrap_or_default();
    // The history has the image as the upgrade named it, without a digest that was added later.
    let accepted = status.accepted.as_ref();
    let requested = accepted.and_then(|accepted| accepted.spec["image"].as_str());
    let reference = ImageReference::new(used);
    let image = requested.filter(|requested| reference.without_digest() == *requested);
    let image = image.unwrap_or(used).to_owned();
    let digest = reference.digest().map(str::to_owned);
    add_history_entry(status, image, digest);
}

/// Adds the result of this NodeOp to the history, unless the newest entry is already about its
/// image. This covers an edit that interrupts the upgrade before its recovery stage has a result.
pub(crate) fn record_unless_known(status: &mut NodeOpUpgradeStatus, node_op: &NodeOp) {
    let known = status.history.clone();
    record_in_history(status, node_op);
    let image = |history: &[HistoryEntry]| history.first().map(|entry| entry.image.clone());
    if image(&known) == image(&status.history) {
        status.history = known;
    }
}

/// Sets or removes the reason why new nodes are not included.
pub(crate) fn exclude_new_nodes(status: &mut NodeOpUpgradeStatus, why: Option<String>) {
    let rollout = RolloutStatus {
        new_nodes_excluded: why,
        ..status.rollout.take().unwrap_or_default()
    };
    status.rollout = unless_empty(rollout);
}

fn unless_empty(rollout: RolloutStatus) -> Option<RolloutStatus> {
    (rollout != RolloutStatus::default()).then_some(rollout)
}

/// Merges the nodes that the NodeOp lists in its spec with the nodes in its status. Excluded nodes
/// are already done, and included nodes are pending until the NodeOp starts them. If the NodeOp is
/// complete, an included node without an entry no longer exists, and is dropped.
fn all_nodes(
    before: &NodeOpUpgradeStatus,
    node_op: &NodeOp,
    reported: BTreeMap<String, NodeStatus>,
    is_complete: bool,
) -> BTreeMap<String, NodeStatus> {
    let known = |name: &String| before.node_statuses.get(name).cloned();
    let mut nodes: BTreeMap<String, NodeStatus> = done_nodes(&before.node_statuses, node_op)
        .map(|(name, entry)| (name.clone(), entry.clone()))
        .collect();
    if !is_complete {
        for name in &node_op.spec.include_nodes {
            let reason = known(name).and_then(|entry| entry.reason);
            let entry = NodeStatus {
                reason: reason.filter(|reason| *reason == NodeReason::Replaced),
                ..NodeStatus::default()
            };
            nodes.insert(name.clone(), entry);
        }
    }
    nodes.extend(reported);
    // The NodeOp does not know which of its completed nodes have followed a rollback.
    for (name, entry) in &mut nodes {
        let known = before.node_statuses.get(name);
        entry.internal.follows_rollback |=
            known.is_some_and(|known| known.internal.follows_rollback);
    }
    nodes
}

/// Returns the status entries of the nodes that are already done. The NodeOp lists these nodes in
/// `excludeNodes`, by name or by UID.
fn done_nodes<'a>(
    entries: &'a BTreeMap<String, NodeStatus>,
    node_op: &'a NodeOp,
) -> impl Iterator<Item = (&'a String, &'a NodeStatus)> {
    let excluded: BTreeSet<&String> = node_op.spec.exclude_nodes.iter().collect();
    entries.iter().filter(move |(name, entry)| {
        let uid = entry.internal.node_uid.as_ref();
        excluded.contains(name) || uid.is_some_and(|uid| excluded.contains(uid))
    })
}

/// Adds the nodes that earlier NodeOps have finished to the counts.
fn with_done_nodes(
    mut counts: NodeCounts,
    nodes: &BTreeMap<String, NodeStatus>,
    node_op: &NodeOp,
) -> NodeCounts {
    // If an excluded node has failed since, the NodeOp has an entry for it and already counts it.
    for (_, entry) in
        done_nodes(nodes, node_op).filter(|(_, entry)| entry.phase != NodePhase::Failed)
    {
        counts.total += 1;
        counts.completed += 1;
        counts.skipped += i64::from(entry.reason == Some(NodeReason::Skipped));
    }
    counts.done = format!("{}/{}", counts.completed, counts.total);
    counts
}

/// Adds the upgrade's result to its history. A later result for the same image replaces the entry,
/// except that `NothingToDo` never replaces `Installed`.
fn add_history_entry(status: &mut NodeOpUpgradeStatus, image: String, digest: Option<String>) {
    let recovery = status.recovery.iter().flat_map(|recovery| &recovery.nodes);
    let nodes: Vec<_> = status.node_statuses.iter().chain(recovery).collect();
    let is_installed = nodes.iter().any(|(_, node)| node.has_succeeded());
    let failed = conditions::find(&status.conditions, types::FAILED);
    let result = match failed.filter(|failed| failed.status == "True") {
        None if is_installed => UpgradeResult::Installed,
        None => UpgradeResult::NothingToDo,
        Some(failed) if failed.reason == Reason::Replaced => UpgradeResult::Replaced,
        Some(_) => UpgradeResult::Failed,
    };
    // A dozen pushes before a maintenance window must not displace the image that the nodes run.
    if result == UpgradeResult::Replaced && !status.has_started_node() {
        return;
    }
    let failed_nodes: Vec<String> = nodes
        .iter()
        .filter(|(_, node)| {
            node.phase == NodePhase::Failed && node.reason != Some(NodeReason::Replaced)
        })
        .map(|(name, _)| (*name).clone())
        .take(MAX_FAILED_NODES)
        .collect();
    let resolved = status.image.as_ref().and_then(|image| image.digest.clone());
    let entry = HistoryEntry {
        image,
        digest: digest.or(resolved),
        result,
        time: status.completion_time.clone(),
        rolled_back_nodes: rollback::rolled_back_among(status, &failed_nodes),
        failed_nodes,
    };
    let history = &mut status.history;
    if let Some(last) = history.first() {
        let digests = last.digest.as_ref().zip(entry.digest.as_ref());
        if last.image == entry.image && digests.is_none_or(|(then, now)| then == now) {
            if last.result == UpgradeResult::Installed && result == UpgradeResult::NothingToDo {
                return;
            }
            history.remove(0);
        }
    }
    history.insert(0, entry);
    history.truncate(MAX_HISTORY);
}

/// Returns the status without the fields of the previous NodeOp. Node results are kept.
pub(crate) fn restarted(status: NodeOpUpgradeStatus) -> NodeOpUpgradeStatus {
    NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Initializing),
        node_op_name: None,
        target_version: status.target_version,
        last_updated: status.last_updated,
        node_statuses: status.node_statuses,
        // The next request may have to keep its digest.
        image: status.image,
        // The next NodeOp names them in its message for as long as they are down.
        rollout: unless_empty(RolloutStatus {
            workloads_down: status.rollout.unwrap_or_default().workloads_down,
            ..RolloutStatus::default()
        }),
        recovery: status.recovery,
        history: status.history,
        accepted: status.accepted,
        conditions: status.conditions,
        ..NodeOpUpgradeStatus::default()
    }
}

/// Returns the status of an upgrade that fails without a report of its NodeOp.
pub(crate) fn failed(
    status: NodeOpUpgradeStatus,
    upgrade: &NodeOpUpgrade,
    reason: Reason,
    message: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    // An upgrade that includes new nodes reports the same failure in every reconcile, so keep the
    // time of the first report.
    let earlier = conditions::find(&status.conditions, types::FAILED)
        .filter(|earlier| earlier.status == "True");
    let time = earlier.map_or(Time(now), |earlier| earlier.last_transition_time.clone());
    let status = NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Failed),
        completion_time: Some(time),
        current: None,
        ..status
    };
    let mut status = set(status, upgrade, Some(types::FAILED), reason, message, now);
    add_history_entry(&mut status, upgrade.spec.image.clone(), None);
    status
}

/// Sets the message, the observed generation, the Complete, Failed and Progressing conditions, and
/// the kstatus conditions derived from them. Of the three, only `true_condition` is True.
pub(crate) fn set(
    mut status: NodeOpUpgradeStatus,
    upgrade: &NodeOpUpgrade,
    true_condition: Option<&str>,
    reason: Reason,
    message: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let generation = upgrade.metadata.generation;
    let known = &mut status.conditions;
    set_conditions(known, generation, true_condition, reason, message, now);
    // `status` may have the conditions of the NodeOp, so restore the stored transition times.
    // Otherwise, each reconcile would see a new transition, and write the status again.
    let stored = upgrade
        .status
        .as_ref()
        .map_or(&[][..], |stored| &stored.conditions);
    for condition in &mut status.conditions {
        let earlier = conditions::find(stored, &condition.type_);
        if let Some(earlier) = earlier.filter(|earlier| earlier.status == condition.status) {
            condition.last_transition_time = earlier.last_transition_time.clone();
        }
    }
    add_kstatus(&mut status.conditions);
    let nodes = match (reason, &status.rollback) {
        (Reason::RollingBack, Some(rollback)) => &rollback.nodes,
        _ => &status.node_statuses,
    };
    refine_reason(&mut status.conditions, nodes);
    status.target_version = Some(target_version(&upgrade.spec.image));
    status.observed_generation = generation;
    status.message = Some(message.to_owned());
    status
}

/// Sets the conditions Complete, Failed and Progressing, of which only `true_condition` is True.
pub(crate) fn set_conditions(
    known: &mut Vec<Condition>,
    observed_generation: Option<i64>,
    true_condition: Option<&str>,
    reason: Reason,
    message: &str,
    now: Timestamp,
) {
    let text = one_line(message, MAX_CONDITION_MESSAGE_BYTES);
    for type_ in [types::COMPLETE, types::FAILED, types::PROGRESSING] {
        let update = conditions::Update {
            type_,
            is_true: true_condition == Some(type_),
            reason: reason.as_str(),
            message: &text,
            observed_generation,
        };
        conditions::set(known, update, now);
    }
}

/// Returns the delay before `after` has to be written over `before`, or `None` if they are equal.
pub(crate) fn write_after(
    before: &NodeOpUpgradeStatus,
    after: &NodeOpUpgradeStatus,
    now: Timestamp,
) -> Option<SignedDuration> {
    let unchanged = NodeOpUpgradeStatus {
        last_updated: after.last_updated.clone(),
        ..before.clone()
    };
    if *after == unchanged {
        return None;
    }
    let reason = |status: &NodeOpUpgradeStatus| {
        let found = conditions::find(&status.conditions, types::PROGRESSING);
        found.map(|found| found.reason.clone())
    };
    let recovery_op = |status: &NodeOpUpgradeStatus| status.recovery.as_ref()?.node_op_name.clone();
    let rollback_op = |status: &NodeOpUpgradeStatus| {
        let rollback = status.rollback.as_ref()?;
        let round = rollback.earlier_node_ops.len();
        Some((round, rollback.node_op_name.clone(), rollback.is_finished()))
    };
    let is_urgent = before.phase != after.phase
        || before.observed_generation != after.observed_generation
        // The controller's next actions depend on these four fields.
        || rollback_op(before) != rollback_op(after)
        || recovery_op(before) != recovery_op(after)
        || before.node_op_name != after.node_op_name
        || before.accepted != after.accepted
        || reason(before) != reason(after);
    if is_urgent || has_finished(&after.conditions) {
        return Some(SignedDuration::ZERO);
    }
    let last = before.last_updated.as_ref();
    let passed = last.map(|last| now.duration_since(last.0));
    // If the clock was set back, the write must not wait.
    let passed = passed.filter(|passed| !passed.is_negative());
    Some(passed.map_or(SignedDuration::ZERO, |passed| {
        MIN_PROGRESS_INTERVAL - passed
    }))
}

#[cfg(test)]
mod tests;
