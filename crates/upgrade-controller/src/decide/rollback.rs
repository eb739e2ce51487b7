//! Rolls a failed upgrade back through further NodeOps, as `spec.rollbackOnFailure` says.
//!
//! The rollback is an epilogue. The attempt has failed for good before it starts, and the rest of
//! the controller treats the upgrade as finished from then on: it blocks no other upgrade, a backup
//! restores it as failed, and only a retry or a new image restarts it. Only users see a difference,
//! because the `Failed` condition is not True until the rollback has a result.
//!
//! `status.rollback.nodes` lists the nodes before the NodeOp is created, and keeps their results
//! after it is gone, so that no node gets a second rollback. If the NodeOp is missing while
//! `status.rollback.nodeOpName` is set, another client has deleted it.
//!
//! The controller selects every failed node that may have booted the image. Whether a node still
//! has that image, and a previous one that is worth returning to, is for the node agent to decide.
//!
//! A NodeOp cannot get further nodes once it has started. So if [`followers`] adds completed nodes,
//! they get another *round*, with a NodeOp of its own. The earlier NodeOps stay for their logs.

use std::collections::BTreeMap;

use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOp, NodeOpSpec, NodePhase, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{FollowUpStatus, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::conditions;

use super::change::Change;
use super::followers;
use super::plan::{
    Action, DELETION_POLL, Observed, Plan, Then, act, is_finished, is_own, is_replaced, is_running,
    reported, waiting,
};
use super::request::requests_late_rollback;
use crate::objects::node_op::{rollback_name, rollback_node_op, updated_rollback_spec};
use crate::status;

/// Continues an upgrade whose request needs no new NodeOp. `status` and `then` are the result that
/// the upgrade would have without a rollback.
pub(super) fn follow(
    observed: &Observed<'_>,
    mut status: NodeOpUpgradeStatus,
    then: Then,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    let Some(mut rollback) = status.rollback.take().or_else(|| begin(observed, &status)) else {
        return Plan::update(status, then);
    };
    let action = advance(observed, &status, &mut rollback);
    let node_op = own_node_op(observed, &rollback);
    let is_recorded = is_round_recorded(upgrade, &rollback);
    let status = status::with_rollback(status, upgrade, &rollback, node_op, now);
    match (action, observed.rejection) {
        (None, _) => Plan::report(status),
        (Some(_), _) if !is_recorded => Plan::update(status, Then::DecideAgain),
        (Some(action), None) => Plan::Act(action),
        (Some(_), Some(cause)) => {
            let message = format!(
                "{} The API server rejects nodeop/{}: {cause}",
                status.message.as_deref().unwrap_or_default(),
                current_name(upgrade, &rollback)
            );
            let reason = Reason::NodeOpRejected;
            Plan::report(status::set(status, upgrade, None, reason, &message, now))
        }
    }
}

/// Brings `rollback` up to date, adds a round if one is due, and returns the next request.
fn advance(
    observed: &Observed<'_>,
    status: &NodeOpUpgradeStatus,
    rollback: &mut FollowUpStatus,
) -> Option<Action> {
    let upgrade = observed.upgrade;
    let node_op = own_node_op(observed, rollback);
    if let Some(node_op) = node_op {
        mirror(rollback, node_op);
    }
    // After a revert, the previous image of the completed nodes is the one that was rejected.
    if is_disabled(upgrade) || is_reverted(status) {
        rollback.evidence = None;
    }
    if !rollback.is_finished() {
        return match node_op {
            Some(node_op) => update(upgrade, rollback, node_op),
            None => create(observed, rollback),
        };
    }
    let nodes = followers::next_round(upgrade, status, rollback);
    if nodes.is_empty() {
        return None;
    }
    let pending = nodes.into_iter().map(|name| (name, NodeStatus::default()));
    rollback.nodes.extend(pending);
    rollback
        .earlier_node_ops
        .push(current_name(upgrade, rollback));
    rollback.node_op_name = None;
    create(observed, rollback)
}

/// Returns `true` if the stored status has the current round, whose NodeOp may then be created.
fn is_round_recorded(upgrade: &NodeOpUpgrade, rollback: &FollowUpStatus) -> bool {
    upgrade
        .status
        .as_ref()
        .and_then(|stored| stored.rollback.as_ref())
        .is_some_and(|stored| stored.earlier_node_ops == rollback.earlier_node_ops)
}

/// Returns `true` if the spec stops a rollback that has started. The default counts only at the
/// moment of the failure, so an edit of `stopOnFailure` does not.
fn is_disabled(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.spec.rollback_on_failure == Some(false)
}

fn is_reverted(status: &NodeOpUpgradeStatus) -> bool {
    status
        .accepted
        .as_ref()
        .is_some_and(|accepted| accepted.is_reverted)
}

/// Returns the first state of the rollback, if one is due.
fn begin(observed: &Observed<'_>, status: &NodeOpUpgradeStatus) -> Option<FollowUpStatus> {
    let spec = &observed.upgrade.spec;
    let has_failed = conditions::is_true(&status.conditions, types::FAILED);
    // One commit may set the field in the upgrades of all past versions.
    let is_obsolete = requests_late_rollback(observed.upgrade)
        && (status.covered_by.is_some() || observed.precedence.superseding.is_some());
    // An administrator may have dealt with an earlier failure, so only an explicit field undoes it.
    let is_earlier_failure = observed.upgrade.status.as_ref().is_some_and(|stored| {
        status::is_terminal(stored) && stored.phase == Some(UpgradePhase::Failed)
    });
    let is_wanted = if is_earlier_failure {
        spec.rollback_on_failure == Some(true)
    } else {
        spec.rolls_back_on_failure()
    };
    if !is_wanted || !has_failed || is_obsolete {
        return None;
    }
    let first_state = |entry: &NodeStatus| {
        if is_reverted(status) && entry.has_failed_for_workloads() {
            skipped(REVERTED)
        } else {
            NodeStatus::default()
        }
    };
    let rollback = FollowUpStatus {
        nodes: status
            .node_statuses
            .iter()
            .filter(|(_, entry)| entry.may_have_booted_image())
            .map(|(name, entry)| (name.clone(), first_state(entry)))
            .collect(),
        ..FollowUpStatus::default()
    };
    (!rollback.nodes.is_empty()).then_some(rollback)
}

fn current_name(upgrade: &NodeOpUpgrade, rollback: &FollowUpStatus) -> String {
    rollback_name(upgrade, rollback.earlier_node_ops.len())
}

/// Returns the NodeOp with the name of the current round, regardless of its owner.
fn named_node_op<'a>(observed: &Observed<'a>, rollback: &FollowUpStatus) -> Option<&'a NodeOp> {
    let name = current_name(observed.upgrade, rollback);
    observed
        .rollback_ops
        .iter()
        .find(|node_op| node_op.name_any() == name)
}

fn own_node_op<'a>(observed: &Observed<'a>, rollback: &FollowUpStatus) -> Option<&'a NodeOp> {
    named_node_op(observed, rollback).filter(|node_op| is_own(node_op, observed.upgrade))
}

/// Returns the request that creates the NodeOp. Ends the rollback instead if that is impossible, or
/// no longer wanted.
fn create(observed: &Observed<'_>, rollback: &mut FollowUpStatus) -> Option<Action> {
    let upgrade = observed.upgrade;
    let name = current_name(upgrade, rollback);
    // The nodes have pulled the agent of the upgrade, and may be unable to pull a newer one.
    let agent_image = observed
        .node_op
        .filter(|node_op| is_own(node_op, upgrade))
        .and_then(|node_op| node_op.spec.advanced.agent_image.as_deref())
        .or(observed.settings.agent_image.as_deref());
    let result = match agent_image {
        _ if rollback.node_op_name.is_some() => {
            failed(format!("The NodeOp {name} was deleted before it finished."))
        }
        _ if is_disabled(upgrade) => skipped(STOPPED),
        _ if named_node_op(observed, rollback).is_some() => {
            failed(format!("Another NodeOp has the name {name}."))
        }
        None => failed(
            "The upgrade-controller does not know the image of the node agent (--agent-image)."
                .to_owned(),
        ),
        Some(agent_image) => {
            let nodes = rollback
                .nodes
                .iter()
                .filter(|(_, node)| !node.phase.is_terminal())
                .map(|(name, _)| name.clone())
                .collect();
            let round = rollback.earlier_node_ops.len();
            let mut node_op = rollback_node_op(upgrade, round, nodes, agent_image);
            node_op.spec = followers::with_gates(upgrade, rollback, node_op.spec);
            return Some(Action::Create(Box::new(node_op)));
        }
    };
    end(rollback, &result);
    rollback.evidence = None;
    None
}

/// Why a node is skipped after the user has withdrawn the request.
const STOPPED: &str = "An edit or a retry has stopped the rollback.";
/// Why a verified node is skipped after an edit has returned to an image that had completed.
const REVERTED: &str = "A rollback would restore the image that you have reverted. Retry once the \
    workloads are Ready.";

fn skipped(why: &str) -> NodeStatus {
    NodeStatus {
        phase: NodePhase::Completed,
        reason: Some(NodeReason::Skipped),
        message: Some(why.to_owned()),
        ..NodeStatus::default()
    }
}

fn failed(why: String) -> NodeStatus {
    NodeStatus {
        phase: NodePhase::Failed,
        message: Some(why),
        ..NodeStatus::default()
    }
}

/// Gives this result to all nodes that have none.
fn end(rollback: &mut FollowUpStatus, result: &NodeStatus) {
    for node in rollback.nodes.values_mut() {
        if !node.phase.is_terminal() {
            *node = NodeStatus {
                last_updated: node.last_updated.take(),
                ..result.clone()
            };
        }
    }
}

/// Returns the request that brings an unfinished NodeOp in line with the upgrade's spec.
fn update(upgrade: &NodeOpUpgrade, rollback: &FollowUpStatus, node_op: &NodeOp) -> Option<Action> {
    if is_finished(node_op) || node_op.metadata.deletion_timestamp.is_some() {
        return None;
    }
    Action::edit(node_op, &updated_spec(upgrade, rollback, node_op)).or_else(|| {
        let is_in_the_way = Change::classify(upgrade) == Change::NewImage
            && followers::is_refused(rollback, node_op);
        let must_stop = (is_disabled(upgrade) || is_in_the_way) && can_stop(node_op);
        must_stop.then(|| Action::stop(node_op))
    })
}

fn updated_spec(
    upgrade: &NodeOpUpgrade,
    rollback: &FollowUpStatus,
    node_op: &NodeOp,
) -> NodeOpSpec {
    let spec = updated_rollback_spec(&upgrade.spec, node_op.spec.clone());
    followers::with_gates(upgrade, rollback, spec)
}

/// Returns `true` if the NodeOp has not been told to stop, and may be.
///
/// A stopped NodeOp reboots no node. A node between its command and its reboot would keep running
/// the image that has failed, and the next upgrade would make that image its previous one. So such
/// a node gets its reboot first.
fn can_stop(node_op: &NodeOp) -> bool {
    let awaits_reboot = |entry: &NodeStatus| {
        entry
            .step
            .is_some_and(|step| step.has_drained() && !step.has_finished_reboot())
    };
    !is_replaced(node_op)
        && reported(node_op).is_none_or(|status| !status.node_statuses.values().any(awaits_reboot))
}

/// Deletes the NodeOps before the upgrade restarts. Returns `None` once they are gone.
///
/// A retry stops the rollback, because it asks for the same image again. A new image lets it
/// finish. That image may have to wait a week for its maintenance window, and it needs a working
/// image to fall back to.
pub(super) fn remove(observed: &Observed<'_>, now: Timestamp) -> Option<Plan> {
    let upgrade = observed.upgrade;
    let stored = upgrade.status.as_ref()?;
    let mut rollback = stored.rollback.clone()?;
    if Change::classify(upgrade) == Change::NewImage && !is_disabled(upgrade) {
        let action = advance(observed, stored, &mut rollback);
        if let (Some(Action::Create(_)), Some(cause)) = (&action, observed.rejection) {
            let why = format!("The API server rejects its NodeOp: {cause}");
            end(&mut rollback, &failed(why));
        }
        if !rollback.is_finished() {
            let message = format!(
                "The new image follows when nodeop/{} has rolled back the failed image. To stop \
                 that rollback, set spec.rollbackOnFailure to false.",
                current_name(upgrade, &rollback)
            );
            let status = before_restart(observed, &rollback, &message, now);
            return Some(match action {
                Some(_) if !is_round_recorded(upgrade, &rollback) => {
                    Plan::update(status, Then::DecideAgain)
                }
                Some(action) => act(observed, status, action, now),
                None => Plan::report(status),
            });
        }
    }
    stop_and_delete(observed, rollback, now)
}

/// Stops the current round, saves its results, and deletes the NodeOps of all rounds.
fn stop_and_delete(
    observed: &Observed<'_>,
    mut rollback: FollowUpStatus,
    now: Timestamp,
) -> Option<Plan> {
    let upgrade = observed.upgrade;
    let node_op = observed
        .rollback_ops
        .iter()
        .rfind(|node_op| is_own(node_op, upgrade))?;
    if let Some(current) = own_node_op(observed, &rollback) {
        mirror(&mut rollback, current);
    }
    let name = node_op.name_any();
    let message = if is_running(node_op) {
        format!(
            "The edit or retry takes effect when nodeop/{name} has finished the rollback of its \
             current node, and is deleted."
        )
    } else {
        end(&mut rollback, &skipped(STOPPED));
        rollback.node_op_name = None;
        format!("The edit or retry takes effect once the operator has deleted nodeop/{name}.")
    };
    let status = before_restart(observed, &rollback, &message, now);
    let is_saved = upgrade.status.as_ref()?.rollback == status.rollback;
    let is_terminating = node_op.metadata.deletion_timestamp.is_some();
    Some(if is_terminating {
        Plan::update(status, Then::Poll(DELETION_POLL))
    } else if is_running(node_op) {
        // Pausing or resuming the upgrade must also pause or resume the NodeOp.
        let edit = Action::edit(node_op, &updated_spec(upgrade, &rollback, node_op));
        match edit.or_else(|| can_stop(node_op).then(|| Action::stop(node_op))) {
            Some(action) => act(observed, status, action, now),
            None => Plan::report(status),
        }
    } else if is_saved {
        act(observed, status, Action::delete(node_op), now)
    } else {
        Plan::update(status, Then::DecideAgain)
    })
}

/// Returns the status of an upgrade whose next attempt waits for its rollback.
fn before_restart(
    observed: &Observed<'_>,
    rollback: &FollowUpStatus,
    message: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let upgrade = observed.upgrade;
    let stored = upgrade.status.clone().unwrap_or_default();
    let node_op = own_node_op(observed, rollback);
    let status = NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Running),
        ..status::with_rollback(stored, upgrade, rollback, node_op, now)
    };
    // The rollback may wait a week for its window, or for the end of a pause.
    let wait = node_op.and_then(status::rollback_wait);
    match wait {
        Some((reason, why)) if !rollback.is_finished() => status::set(
            status,
            upgrade,
            None,
            reason,
            &format!("{message} {why}"),
            now,
        ),
        _ => waiting(upgrade, status, Reason::Replaced, message, now),
    }
}

/// Copies the state of the NodeOp's nodes to the status.
fn mirror(rollback: &mut FollowUpStatus, node_op: &NodeOp) {
    rollback.node_op_name = Some(node_op.name_any());
    let Some(reported) = reported(node_op) else {
        return;
    };
    for (name, node) in &mut rollback.nodes {
        if let Some(entry) = reported.node_statuses.get(name) {
            *node = to_rollback_node(entry);
        } else if !is_finished(node_op) && !node.phase.is_terminal() {
            // A node without a slot loses its status entry during a pause, for example.
            *node = NodeStatus::default();
        }
    }
    mirror_evidence(rollback, &reported.node_statuses);
    if is_finished(node_op) {
        let why = if is_replaced(node_op) {
            STOPPED
        } else if conditions::is_true(&reported.conditions, types::FAILED) {
            "The rollback of another node has failed."
        } else {
            "The Node no longer exists."
        };
        end(rollback, &skipped(why));
    }
}

/// Copies the evidence of the node that was rolled back last.
fn mirror_evidence(rollback: &mut FollowUpStatus, entries: &BTreeMap<String, NodeStatus>) {
    let latest = entries
        .values()
        .filter(|entry| entry.has_succeeded() && entry.internal.evidence.is_some())
        .max_by_key(|entry| &entry.last_updated);
    if let Some(latest) = latest {
        rollback.evidence.clone_from(&latest.internal.evidence);
        // That node has waited for the workloads that earlier nodes have left down.
        if !latest.leaves_workloads_down() {
            for node in rollback.nodes.values_mut() {
                node.warnings
                    .retain(|kept| kept.reason != NodeReason::WorkloadsNotReady);
            }
        }
    }
    // A rollback that has harmed a node, or whose workloads fail there too, takes no further node.
    if entries.values().any(NodeStatus::has_failed_after_command) {
        rollback.evidence = None;
    }
}

fn to_rollback_node(entry: &NodeStatus) -> NodeStatus {
    if entry.phase == NodePhase::Failed && entry.reason == Some(NodeReason::Replaced) {
        return NodeStatus {
            last_updated: entry.last_updated.clone(),
            ..skipped(STOPPED)
        };
    }
    // The drain may have moved a broken Pod to a node that has completed.
    // The warning of the node agent names the files that the previous image has taken back.
    let mut warnings = entry.warnings.clone();
    warnings.retain(|kept| match kept.reason {
        NodeReason::WorkloadsNotReady => entry.has_succeeded(),
        reason => reason == NodeReason::CommandWarning,
    });
    let message = if entry.has_succeeded() {
        None
    } else {
        entry.message.clone()
    };
    NodeStatus {
        message,
        warnings,
        state: entry.state,
        reboot_status: entry.reboot_status,
        report: entry.report.clone(),
        cordon: entry.cordon,
        ..FollowUpStatus::entry(entry)
    }
}
