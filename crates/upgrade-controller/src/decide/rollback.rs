//! Rolls the failed nodes back through another NodeOp, if `spec.rollbackOnFailure` asks for it.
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

use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{FollowUpStatus, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::conditions;

use super::change::Change;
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
    let node_op = own_node_op(observed);
    let action = if let Some(node_op) = node_op {
        mirror(&mut rollback, node_op);
        update(upgrade, node_op)
    } else if rollback.is_finished() {
        None
    } else {
        create(observed, &mut rollback)
    };
    let is_recorded = upgrade
        .status
        .as_ref()
        .is_some_and(|stored| stored.rollback.is_some());
    let status = status::with_rollback(status, upgrade, &rollback, node_op, now);
    match (action, observed.rejection) {
        (None, _) => Plan::report(status),
        (Some(_), _) if !is_recorded => Plan::update(status, Then::DecideAgain),
        (Some(action), None) => Plan::Act(action),
        (Some(_), Some(cause)) => {
            let message = format!(
                "{} The API server rejects nodeop/{}: {cause}",
                status.message.as_deref().unwrap_or_default(),
                rollback_name(upgrade)
            );
            let reason = Reason::NodeOpRejected;
            Plan::report(status::set(status, upgrade, None, reason, &message, now))
        }
    }
}

/// Returns the first state of the rollback, if one is due.
fn begin(observed: &Observed<'_>, status: &NodeOpUpgradeStatus) -> Option<FollowUpStatus> {
    let spec = &observed.upgrade.spec;
    let has_failed = conditions::is_true(&status.conditions, types::FAILED);
    // One commit may set the field in the upgrades of all past versions.
    let is_obsolete = requests_late_rollback(observed.upgrade)
        && (status.covered_by.is_some() || observed.precedence.superseding.is_some());
    if !spec.rollback_on_failure || !has_failed || is_obsolete {
        return None;
    }
    let is_reverted = status
        .accepted
        .as_ref()
        .is_some_and(|accepted| accepted.is_reverted);
    let first_state = |entry: &NodeStatus| {
        if is_reverted && entry.has_failed_for_workloads() {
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

fn own_node_op<'a>(observed: &Observed<'a>) -> Option<&'a NodeOp> {
    let node_op = observed.rollback_op;
    node_op.filter(|node_op| is_own(node_op, observed.upgrade))
}

/// Returns the request that creates the NodeOp. Ends the rollback instead if that is impossible, or
/// no longer wanted.
fn create(observed: &Observed<'_>, rollback: &mut FollowUpStatus) -> Option<Action> {
    let upgrade = observed.upgrade;
    let name = rollback_name(upgrade);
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
        _ if !upgrade.spec.rollback_on_failure => skipped(STOPPED),
        _ if observed.rollback_op.is_some() => {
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
            let node_op = rollback_node_op(upgrade, nodes, agent_image);
            return Some(Action::Create(Box::new(node_op)));
        }
    };
    end(rollback, &result);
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
fn update(upgrade: &NodeOpUpgrade, node_op: &NodeOp) -> Option<Action> {
    if is_finished(node_op) || node_op.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let spec = updated_rollback_spec(&upgrade.spec, node_op.spec.clone());
    Action::edit(node_op, &spec).or_else(|| {
        let must_stop = !upgrade.spec.rollback_on_failure && can_stop(node_op);
        must_stop.then(|| Action::stop(node_op))
    })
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

/// Deletes the NodeOp before the upgrade restarts. Returns `None` once it is gone.
///
/// A retry stops the rollback, because it asks for the same image again. A new image lets it
/// finish. That image may have to wait a week for its maintenance window, and it needs a working
/// image to fall back to.
pub(super) fn remove(observed: &Observed<'_>, now: Timestamp) -> Option<Plan> {
    let upgrade = observed.upgrade;
    let node_op = own_node_op(observed)?;
    let stored = upgrade.status.clone().unwrap_or_default();
    let mut rollback = stored.rollback.clone().unwrap_or_default();
    mirror(&mut rollback, node_op);
    if !is_running(node_op) {
        end(&mut rollback, &skipped(STOPPED));
        rollback.node_op_name = None;
    }
    let is_saved = stored.rollback.as_ref() == Some(&rollback);
    let status = NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Running),
        ..status::with_rollback(stored, upgrade, &rollback, Some(node_op), now)
    };
    let may_finish =
        upgrade.spec.rollback_on_failure && Change::classify(upgrade) == Change::NewImage;
    let name = node_op.name_any();
    let message = if !is_running(node_op) {
        format!("The edit or retry takes effect once the operator has deleted nodeop/{name}.")
    } else if may_finish {
        format!(
            "The new image follows when nodeop/{name} has rolled the failed nodes back. To stop \
             that rollback, set spec.rollbackOnFailure to false."
        )
    } else {
        format!(
            "The edit or retry takes effect when nodeop/{name} has finished the rollback of its \
             current node, and is deleted."
        )
    };
    let status = waiting(upgrade, status, Reason::Replaced, &message, now);
    let is_terminating = node_op.metadata.deletion_timestamp.is_some();
    Some(if is_terminating {
        Plan::update(status, Then::Poll(DELETION_POLL))
    } else if is_running(node_op) {
        // Pausing or resuming the upgrade must also pause or resume the NodeOp.
        let spec = updated_rollback_spec(&upgrade.spec, node_op.spec.clone());
        let must_stop = !may_finish && can_stop(node_op);
        match Action::edit(node_op, &spec).or_else(|| must_stop.then(|| Action::stop(node_op))) {
            Some(action) => act(observed, status, action, now),
            None => Plan::report(status),
        }
    } else if is_saved {
        act(observed, status, Action::delete(node_op), now)
    } else {
        Plan::update(status, Then::DecideAgain)
    })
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

fn to_rollback_node(entry: &NodeStatus) -> NodeStatus {
    if entry.phase == NodePhase::Failed && entry.reason == Some(NodeReason::Replaced) {
        return NodeStatus {
            last_updated: entry.last_updated.clone(),
            ..skipped(STOPPED)
        };
    }
    // The drain may have moved a broken Pod to a node that has succeeded, and keeps the image.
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
