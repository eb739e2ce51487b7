//! Upgrades the recovery system through a second NodeOp, once the first NodeOp has upgraded and
//! verified the active system of all nodes. This order keeps a bad image from replacing both
//! systems.
//!
//! `status.recovery.nodes` lists a node before a NodeOp includes it, and keeps its result after the
//! NodeOp is gone. The controller clears `status.recovery.nodeOpName` before it deletes the NodeOp.
//! If the NodeOp is missing while that field is set, another client has deleted it.

use std::collections::BTreeMap;

use api_types::conditions::{Reason, types};
use api_types::nodeop::{InternalStatus, NodeOp, NodePhase, NodeReason, NodeStatus, ResolvedImage};
use api_types::nodeopupgrade::{FollowUpStatus, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::conditions;

use super::plan::{
    Action, DELETION_POLL, Observed, Plan, Then, act, fail_after_deletion, is_finished, is_own,
    is_replaced, reported, stop, waiting,
};
use super::request::updated_spec;
use crate::objects::node_op::{recovery_name, recovery_node_op, recovery_spec};
use crate::status;

/// Continues an upgrade of both systems. `active` is the first NodeOp. `status` and `then` are the
/// result that the upgrade would have without a recovery stage.
pub(super) fn follow(
    observed: &Observed<'_>,
    active: &NodeOp,
    mut status: NodeOpUpgradeStatus,
    then: Then,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    let node_op = own_node_op(observed);
    if let Some(node_op) = node_op {
        mirror(status.recovery.get_or_insert_default(), node_op);
        let desired = recovery_spec(upgrade, node_op.spec.image.clone(), observed.settings);
        if !is_finished(node_op)
            && let Some(edit) = Action::edit(node_op, &updated_spec(upgrade, node_op, desired))
        {
            let status = in_progress(observed, status, Some(node_op), now);
            return act(observed, status, edit, now);
        }
    }
    if !conditions::is_true(&status.conditions, types::COMPLETE) {
        return Plan::update(status, then);
    }

    // The first NodeOp has finished, but the upgrade has not.
    let before = upgrade.status.clone().unwrap_or_default();
    status.conditions = before.conditions;
    let recovery = status.recovery.get_or_insert_default();
    let is_known = |name: &String| status.node_statuses.contains_key(name);
    recovery.nodes.retain(|name, _| is_known(name));
    let remaining = remaining_nodes(&status.node_statuses, recovery);
    match node_op {
        Some(node_op) if !is_finished(node_op) => {
            Plan::report(in_progress(observed, status, Some(node_op), now))
        }
        Some(node_op) if has_failed(node_op) => {
            Plan::report(failed(observed, status, node_op, now))
        }
        _ if remaining.is_empty() => Plan::report(completed(observed, status, active, now)),
        // New nodes have joined, or an edit that stopped the NodeOp was reverted.
        Some(node_op) => delete(
            observed,
            in_progress(observed, status, None, now),
            node_op,
            now,
        ),
        None => start(observed, status, active, remaining, now),
    }
}

/// Stops and deletes the NodeOp before the upgrade restarts. Returns `None` once it is gone.
pub(super) fn remove(observed: &Observed<'_>, now: Timestamp) -> Option<Plan> {
    let node_op = own_node_op(observed)?;
    let mut status = observed.upgrade.status.clone().unwrap_or_default();
    mirror(status.recovery.get_or_insert_default(), node_op);
    Some(
        stop(observed, node_op, &status, now)
            .unwrap_or_else(|| delete(observed, status, node_op, now)),
    )
}

/// Returns `true` if the NodeOp has failed or was deleted, so that only a retry continues.
pub(super) fn has_stopped(observed: &Observed<'_>) -> bool {
    let status = observed.upgrade.status.as_ref();
    match own_node_op(observed) {
        Some(node_op) => has_failed(node_op),
        None => status.is_some_and(|status| status.recovery.as_ref().is_some_and(is_unfinished)),
    }
}

/// Returns `true` if a NodeOp has been created, and has not succeeded on all of its nodes.
fn is_unfinished(recovery: &FollowUpStatus) -> bool {
    recovery.node_op_name.is_some()
        && recovery
            .nodes
            .values()
            .any(|node| node.phase != NodePhase::Completed)
}

pub(super) fn own_node_op<'a>(observed: &Observed<'a>) -> Option<&'a NodeOp> {
    let node_op = observed.recovery_op;
    node_op.filter(|node_op| is_own(node_op, observed.upgrade))
}

fn has_failed(node_op: &NodeOp) -> bool {
    let conditions = reported(node_op).map_or(&[][..], |status| &status.conditions);
    conditions::is_true(conditions, types::FAILED) && !is_replaced(node_op)
}

/// Returns the nodes whose recovery system is still to be written, each with a new status entry.
fn remaining_nodes(
    active: &BTreeMap<String, NodeStatus>,
    recovery: &FollowUpStatus,
) -> BTreeMap<String, NodeStatus> {
    let is_remaining = |(name, entry): &(&String, &NodeStatus)| {
        let is_done = recovery.nodes.get(*name).is_some_and(|node| {
            let uids = node
                .internal
                .node_uid
                .as_ref()
                .zip(entry.internal.node_uid.as_ref());
            node.phase == NodePhase::Completed && uids.is_none_or(|(then, now)| then == now)
        });
        may_run_image(entry) && !is_done
    };
    let pending = |(name, entry): (&String, &NodeStatus)| {
        let node = NodeStatus {
            internal: InternalStatus {
                node_uid: entry.internal.node_uid.clone(),
                ..InternalStatus::default()
            },
            ..NodeStatus::default()
        };
        (name.clone(), node)
    };
    active.iter().filter(is_remaining).map(pending).collect()
}

/// Returns `true` if a node was verified or already ran the image. A stored status may lack the
/// report that says why a node was skipped, so such a node counts too. That is safe, because the
/// node agent checks the running image again.
fn may_run_image(entry: &NodeStatus) -> bool {
    let is_other_skip = entry.reason == Some(NodeReason::Skipped)
        && entry.report.is_some()
        && !entry.is_up_to_date();
    entry.phase == NodePhase::Completed && !is_other_skip
}

/// Copies the state of the NodeOp's nodes to the status.
pub(super) fn mirror(recovery: &mut FollowUpStatus, node_op: &NodeOp) {
    recovery.node_op_name = Some(node_op.name_any());
    let Some(reported) = reported(node_op) else {
        return;
    };
    // A complete NodeOp has no status entry for a Node that no longer exists.
    let without_entry = if conditions::is_true(&reported.conditions, types::COMPLETE) {
        NodeStatus {
            phase: NodePhase::Completed,
            reason: Some(NodeReason::Skipped),
            message: Some("The Node no longer exists.".to_owned()),
            ..NodeStatus::default()
        }
    } else {
        NodeStatus::default()
    };
    for name in &node_op.spec.include_nodes {
        let entry = reported.node_statuses.get(name).unwrap_or(&without_entry);
        if let Some(node) = recovery.nodes.get_mut(name) {
            *node = NodeStatus {
                internal: InternalStatus {
                    node_uid: node.internal.node_uid.take(),
                    ..InternalStatus::default()
                },
                ..FollowUpStatus::entry(entry)
            };
        }
    }
}

/// Creates the NodeOp, once the status lists its nodes.
fn start(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    active: &NodeOp,
    remaining: BTreeMap<String, NodeStatus>,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    let name = recovery_name(upgrade);
    let recovery = status.recovery.get_or_insert_default();
    if is_unfinished(recovery) {
        return fail_after_deletion(upgrade, &name, status, now);
    }
    if let Some(other) = observed.recovery_op {
        return super::fail_for_name(upgrade, other, status, now);
    }
    let names = remaining.keys().cloned().collect();
    recovery.node_op_name = None;
    recovery.nodes.extend(remaining);
    let status = in_progress(observed, status, None, now);
    if !is_saved(observed, &status) {
        return Plan::update(status, Then::DecideAgain);
    }
    let resolved = status.image.as_ref().map(ResolvedImage::reference);
    let image = resolved
        .or_else(|| active.spec.image.clone())
        .unwrap_or_else(|| upgrade.spec.image.clone());
    let desired = recovery_node_op(upgrade, image, names, observed.settings);
    act(observed, status, Action::Create(Box::new(desired)), now)
}

/// Deletes a NodeOp that has no node in progress, once the status has its results.
fn delete(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    node_op: &NodeOp,
    now: Timestamp,
) -> Plan {
    status.recovery.get_or_insert_default().node_op_name = None;
    if !is_saved(observed, &status) {
        Plan::update(status, Then::DecideAgain)
    } else if node_op.metadata.deletion_timestamp.is_some() {
        Plan::update(status, Then::Poll(DELETION_POLL))
    } else {
        act(observed, status, Action::delete(node_op), now)
    }
}

fn is_saved(observed: &Observed<'_>, status: &NodeOpUpgradeStatus) -> bool {
    let saved = observed.upgrade.status.as_ref();
    saved.is_some_and(|saved| saved.recovery == status.recovery)
}

/// Returns the status while the recovery systems are written, or are about to be.
fn in_progress(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    node_op: Option<&NodeOp>,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let reported = node_op.and_then(reported).cloned().unwrap_or_default();
    status.phase = Some(UpgradePhase::Running);
    status.completion_time = None;
    status.current = reported.current;
    let detail = reported.message.map(|message| format!(" {message}"));
    let message = format!(
        "The active systems are upgraded. Now nodeop/{} writes the recovery systems.{}",
        recovery_name(observed.upgrade),
        detail.unwrap_or_default()
    );
    // A pause, a closed window or a problem keeps its own reason, which alerts rely on.
    let progressing = conditions::find(&reported.conditions, types::PROGRESSING);
    match progressing
        .filter(|condition| condition.status != "True")
        .and_then(Reason::from_condition)
    {
        Some(wait) => status::set(status, observed.upgrade, None, wait, &message, now),
        None => waiting(
            observed.upgrade,
            status,
            Reason::UpgradingRecovery,
            &message,
            now,
        ),
    }
}

fn failed(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    node_op: &NodeOp,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let reported = node_op.status.clone().unwrap_or_default();
    let message = format!(
        "The active systems are fine, but nodeop/{} has failed to write a recovery system. {}",
        node_op.name_any(),
        reported.message.unwrap_or_default()
    );
    status.phase = Some(UpgradePhase::Failed);
    // A node is done only with both systems.
    if let Some((counts, recovery)) = status.summary.as_mut().zip(reported.summary) {
        let unfinished = recovery.total - recovery.completed;
        counts.completed -= unfinished;
        counts.failed += recovery.failed;
        counts.pending += unfinished - recovery.failed;
        counts.done = format!("{}/{}", counts.completed, counts.total);
    }
    status.completion_time = reported.completion_time;
    let end = Some(types::FAILED);
    let reason = Reason::RecoveryFailed;
    let mut status = status::set(status, observed.upgrade, end, reason, &message, now);
    status::record_in_history(&mut status, node_op);
    status
}

fn completed(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    active: &NodeOp,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let (skipped, written): (Vec<_>, Vec<_>) = status
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .partition(|(_, node)| node.reason.is_some());
    let skipped = match skipped.len() {
        0 => String::new(),
        count => format!(", skipped: {count} (see status.recovery)"),
    };
    let message = format!(
        "{}. Recovery systems upgraded: {}{skipped}.",
        status
            .message
            .as_deref()
            .unwrap_or_default()
            .trim_end_matches('.'),
        written.len()
    );
    let reported = own_node_op(observed).and_then(reported);
    let finished = reported.and_then(|reported| reported.completion_time.clone());
    status.completion_time = status.completion_time.max(finished);
    let end = Some(types::COMPLETE);
    let reason = Reason::Completed;
    let mut status = status::set(status, observed.upgrade, end, reason, &message, now);
    status::record_in_history(&mut status, active);
    status
}
