//! Holds back edits after a node has failed in or after its command (G10). Pure.
//!
//! Replacing the NodeOp would reset its count of failures and delete the logs of the failed node.
//! The NodeOp therefore stays until an administrator accepts the failure with a retry or a new
//! image.

use api_types::conditions::Reason;
use api_types::nodeop::{NodeOp, NodePhase, main_failure};
use api_types::nodeopupgrade::{AcceptedRequest, Deferral, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::Timestamp;

use super::change::Change;
use super::plan::{
    Action, Observed, Plan, act, is_finished, is_replaced, is_running, reported, waiting,
};
use super::recovery;
use super::request::{pending_retry, updated_spec};
use crate::objects;
use crate::status::{self, is_terminal};

/// Returns the request to record if replacing the NodeOps would forget a failure.
pub(super) fn for_failure(
    observed: &Observed<'_>,
    node_op: Option<&NodeOp>,
) -> Option<AcceptedRequest> {
    let upgrade = observed.upgrade;
    let status = upgrade.status.as_ref()?;
    let accepted = status.accepted.as_ref()?;
    let active = node_op.and_then(reported);
    let recovery_status = recovery::own_node_op(observed).and_then(reported);
    let mut failed = active
        .map_or(&status.node_statuses, |active| &active.node_statuses)
        .iter()
        .chain(
            recovery_status
                .into_iter()
                .flat_map(|reported| &reported.node_statuses),
        )
        .filter(|(_, entry)| entry.has_failed_after_command());
    let (is_held, retry) = match Change::classify(upgrade) {
        Change::NewImage => return None,
        // A node that was still in progress at the retry may have failed since. The administrator
        // could not have seen that failure, so it needs another retry.
        Change::Retry => {
            let pending = pending_retry(upgrade, accepted)?;
            (
                failed.any(|(name, _)| pending.nodes.contains(name)),
                Some(pending.value.clone()),
            )
        }
        Change::InPlace | Change::Deferred | Change::Held | Change::Replace => {
            let pruned_failures = active.and_then(|active| active.scope?.pruned_failures);
            (
                failed.next().is_some() || pruned_failures.is_some(),
                accepted.retry.clone(),
            )
        }
    };
    is_held.then(|| AcceptedRequest {
        deferral: Some(Deferral::NodeFailed),
        retry,
        pending_retry: None,
        ..accepted.clone()
    })
}

/// Lets the nodes in progress finish, starts no further node, and reports that the edit waits.
pub(super) fn follow(
    observed: &Observed<'_>,
    node_op: Option<&NodeOp>,
    mut status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    if let Some(action) = halt(observed, node_op) {
        return act(observed, status, action, now);
    }
    let recovery_op = recovery::own_node_op(observed);
    let is_busy = node_op.into_iter().chain(recovery_op).any(is_running);
    let keeps_result = is_terminal(&status) && !is_busy;
    if !keeps_result {
        if let Some((node_op, reported)) = node_op.zip(node_op.and_then(reported)) {
            status = status::mirror(upgrade, node_op, reported);
        }
        if let Some(recovery_op) = recovery_op {
            recovery::mirror(status.recovery.get_or_insert_default(), recovery_op);
        }
    }
    status.accepted.get_or_insert_default().generation =
        upgrade.metadata.generation.unwrap_or_default();
    let exclusion = "No new node is upgraded until you retry the upgrade.";
    let exclusion = upgrade
        .spec
        .rollout
        .include_new_nodes
        .then(|| exclusion.to_owned());
    status::exclude_new_nodes(&mut status, exclusion);
    let (reason, failure) = failure(&status);
    let message = format!(
        "The upgrade waits for a retry or a new image, because a restart would forget a failed \
         node and delete its logs. No further node is upgraded. {failure}"
    );
    Plan::report(if keeps_result {
        NodeOpUpgradeStatus {
            message: Some(message),
            observed_generation: upgrade.metadata.generation,
            ..status
        }
    } else if is_busy {
        status.phase = Some(UpgradePhase::Running);
        status.completion_time = None;
        waiting(upgrade, status, Reason::Running, &message, now)
    } else {
        status::failed(status, upgrade, reason, &message, now)
    })
}

/// Returns the next request that keeps further nodes from starting with the outdated settings.
fn halt(observed: &Observed<'_>, node_op: Option<&NodeOp>) -> Option<Action> {
    if let Some(recovery_op) = recovery::own_node_op(observed)
        && !is_finished(recovery_op)
        && !is_replaced(recovery_op)
    {
        return Some(Action::stop(recovery_op));
    }
    let node_op =
        node_op.filter(|node_op| is_running(node_op) || node_op.spec.rollout.include_new_nodes)?;
    let desired = objects::node_op::node_op(observed.upgrade, observed.settings);
    let mut spec = updated_spec(observed.upgrade, node_op, desired.spec);
    // Do not use `Action::stop` here. It leaves a node that waits for its reboot cordoned for the
    // next NodeOp, which does not exist until a retry.
    spec.stop_on_failure = Some(true);
    spec.rollout.max_failures = None;
    spec.rollout.include_new_nodes = false;
    Action::edit(node_op, &spec)
}

/// Returns the reason with which the upgrade fails, and a description of the failure that holds the
/// edit back.
fn failure(status: &NodeOpUpgradeStatus) -> (Reason, String) {
    let recovery_failure = status
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .find(|(_, node)| node.phase == NodePhase::Failed);
    let (reason, name, message) = match (main_failure(&status.node_statuses), recovery_failure) {
        (Some((name, entry)), _) => (Reason::Stopped, name, &entry.message),
        (None, Some((name, node))) => (Reason::RecoveryFailed, name, &node.message),
        (None, None) => return (Reason::Stopped, "The failed Node was deleted.".to_owned()),
    };
    (
        reason,
        format!("{name}: {}", message.as_deref().unwrap_or_default()),
    )
}
