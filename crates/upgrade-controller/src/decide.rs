//! Computes the next API request and the status from a NodeOpUpgrade, its NodeOps, the other
//! upgrades and `now`. Pure functions: no client, clock or randomness.
//!
//! Intent is recorded in the status before it is acted on: `accepted` is the request from which the
//! NodeOp is built, and `nodeOpName` is set as long as there is a NodeOp whose results count.

mod change;
mod followers;
mod hold;
mod plan;
mod precedence;
mod recovery;
mod request;
mod restore;
mod rollback;

use api_types::agent::UpgradeStage;
use api_types::conditions::{self, Reason, types};
use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::{
    AcceptedRequest, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase, upgrade_name,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt as _};
use operator_runtime::names::is_image_reference;

use change::Change;
pub(crate) use plan::{Action, Observed, Plan, Then};
use plan::{
    DELETION_POLL, act, fail_after_deletion, is_own, is_replaced, is_running, reported, stop,
    waiting,
};
use precedence::OtherUpgrade;
pub(crate) use precedence::Precedence;
use request::{accept, follows_new_nodes, updated_spec};
pub(crate) use request::{
    is_finished, needs_new_node_op, watches_other_upgrades, yields_to_later_upgrades,
};
pub(crate) use restore::record_end;

use crate::objects::node_op::node_op;
use crate::plan::{FirstStatusWait, keeps_node_ops};
use crate::status::{self, is_terminal};

/// Interval at which to check whether the upgrade that takes precedence has finished.
const PRECEDENCE_POLL: SignedDuration = SignedDuration::from_secs(15);

/// Decides what one reconcile does next.
pub(crate) fn decide(observed: &Observed<'_>, now: Timestamp) -> Plan {
    let upgrade = observed.upgrade;
    let mut before = upgrade.status.clone().unwrap_or_default();
    if upgrade.metadata.deletion_timestamp.is_some() {
        return cancel(observed, before, now);
    }
    if let Some(end) = restore::earlier_end(upgrade, now) {
        return Plan::update(restore::status(upgrade, end, now), Then::DecideAgain);
    }
    // Older versions of the Go operator have completed such upgrades, and that result stays.
    let has_completed =
        before.phase == Some(UpgradePhase::Completed) && !needs_new_node_op(upgrade);
    if !has_completed && let Some(message) = validation_error(observed) {
        // With the request recorded, the edit that corrects the spec starts the upgrade.
        before.accepted = Some(accept(upgrade, now));
        let status = status::failed(before, upgrade, Reason::InvalidSpec, message, now);
        return Plan::report(status);
    }
    let node_op = observed.node_op.filter(|node_op| is_own(node_op, upgrade));
    let has_new_fallback = !needs_new_node_op(upgrade)
        && node_op.is_some_and(|node_op| status::follow_fallbacks(&mut before, node_op));
    match decide_attempt(observed, node_op, before, now) {
        Plan::UpdateStatus(mut status, then)
            if then != Then::DecideAgain && !needs_new_node_op(upgrade) =>
        {
            // A finished upgrade otherwise keeps its conditions.
            if has_new_fallback {
                status::copy_message_to_conditions(&mut status);
            }
            rollback::follow(observed, *status, then, now)
        }
        plan => plan,
    }
}

/// Returns why a spec that the Go operator's CRD has allowed cannot become a NodeOp.
fn validation_error(observed: &Observed<'_>) -> Option<&'static str> {
    let spec = &observed.upgrade.spec;
    let name = spec.image.split('@').next().unwrap_or_default();
    if spec.upgrades_nothing() {
        Some(
            "Nothing is upgraded, because spec.upgradeActive and spec.upgradeRecovery are both \
             false. Set one of them to true, or delete the upgrade.",
        )
    } else if observed.node_op.is_none() && !is_image_reference(name) {
        Some(
            "Nothing is upgraded, because spec.image is not an image reference. Write it as \
             REGISTRY/NAME:TAG, or delete the upgrade.",
        )
    } else {
        None
    }
}

/// Decides how the attempt to install the image continues. `node_op` is the upgrade's own NodeOp.
fn decide_attempt(
    observed: &Observed<'_>,
    node_op: Option<&NodeOp>,
    before: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    match Change::classify(observed.upgrade) {
        Change::InPlace | Change::Deferred => proceed(observed, node_op, before, now),
        Change::Held => hold::follow(observed, node_op, before, now),
        Change::Replace => match &observed.precedence.superseding {
            Some(later) if is_terminal(&before) => {
                let mut status = before;
                status.accepted.get_or_insert_default().superseded_by = Some(later.full_name());
                let failure = operator_runtime::conditions::find(&status.conditions, types::FAILED);
                if failure.is_some_and(|failure| failure.reason == Reason::InvalidSpec.as_str()) {
                    status.message = Some(format!(
                        "The spec is corrected, but the later upgrade {} has superseded this one. \
                         To start it anyway, retry it.",
                        later.full_name()
                    ));
                    status::copy_message_to_conditions(&mut status);
                }
                Plan::update(status, Then::DecideAgain)
            }
            _ => restart(observed, node_op, before, now),
        },
        // The restart resets the phase, so record first that the upgrade had completed.
        Change::Retry
            if request::is_new_retry_of_completed(observed.upgrade)
                && observed.precedence.superseding.is_none() =>
        {
            let mut status = before;
            status.accepted.get_or_insert_default().retries_completed = true;
            Plan::update(status, Then::DecideAgain)
        }
        Change::Retry | Change::NewImage => restart(observed, node_op, before, now),
    }
}

/// Continues with the accepted request.
fn proceed(
    observed: &Observed<'_>,
    node_op: Option<&NodeOp>,
    before: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    // An upgrade that includes new nodes follows its NodeOp, which may continue at any time.
    let may_continue = follows_new_nodes(upgrade) && node_op.is_some_and(can_resume)
        || node_op.is_some_and(|node_op| has_late_fallback(&before, node_op));
    if is_terminal(&before) && !may_continue {
        return keep_result(upgrade, before, now);
    }
    match node_op {
        // An edit stopped the NodeOp and was then reverted. A stopped NodeOp cannot continue, so it
        // has to be replaced anyway.
        Some(stopped) if is_replaced(stopped) => restart(observed, node_op, before, now),
        Some(node_op) => synchronize(observed, node_op, now),
        None if before.node_op_name.is_none() => start(observed, now),
        None => fail_after_deletion(upgrade, &upgrade.name_any(), before, now),
    }
}

/// Replaces the NodeOps of the previous request with a new NodeOp. Holds the edit back instead if
/// the replacement would forget a failed node.
fn restart(
    observed: &Observed<'_>,
    node_op: Option<&NodeOp>,
    mut status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    if let Some(held) = hold::for_failure(observed, node_op) {
        status.accepted = Some(held);
        return Plan::update(status, Then::DecideAgain);
    }
    if let Some(node_op) = node_op {
        if admits_new_nodes(node_op) {
            return act(observed, status, Action::stop(node_op), now);
        }
        if let Some(pending) = request::new_pending_retry(observed.upgrade, node_op) {
            status.accepted.get_or_insert_default().pending_retry = Some(pending);
            return Plan::update(status, Then::DecideAgain);
        }
    }
    rollback::remove(observed, now)
        .or_else(|| recovery::remove(observed, now))
        .unwrap_or_else(|| match node_op {
            Some(node_op) => replace(observed, node_op, now),
            None => start(observed, now),
        })
}

/// Returns `true` if this upgrade created the NodeOp, but the NodeOp has no owner, as after a
/// restore.
pub(crate) fn is_orphan(node_op: &impl Resource, upgrade: &NodeOpUpgrade) -> bool {
    upgrade_name(node_op) == upgrade.metadata.name.as_deref()
        && node_op.meta().namespace == upgrade.metadata.namespace
        && node_op.owner_references().is_empty()
}

/// Deletes the NodeOps of an upgrade that is being deleted. Kubernetes does so only once the
/// upgrade is gone, which the finalizer of another client can delay.
fn cancel(observed: &Observed<'_>, mut status: NodeOpUpgradeStatus, now: Timestamp) -> Plan {
    let upgrade = observed.upgrade;
    if status.node_op_name.is_some() && !is_terminal(&status) || status::is_rolling_back(&status) {
        let message = "The upgrade is being deleted. No further node is upgraded or rebooted. If \
                       the object remains, check its finalizers.";
        status.current = None;
        status = status::set(status, upgrade, None, Reason::Deleting, message, now);
    }
    if keeps_node_ops(upgrade) {
        return Plan::report(status);
    }
    let remaining = [observed.node_op, observed.recovery_op]
        .into_iter()
        .flatten()
        .chain(observed.rollback_ops)
        .find(|node_op| is_own(node_op, upgrade) && node_op.metadata.deletion_timestamp.is_none());
    match remaining {
        Some(node_op) => act(observed, status, Action::delete(node_op), now),
        None => Plan::report(status),
    }
}

/// Returns `true` if the NodeOp can continue for new nodes after it has finished. A NodeOp that was
/// adopted from the Go operator cannot.
fn can_resume(node_op: &NodeOp) -> bool {
    let complete = reported(node_op)
        .and_then(|status| operator_runtime::conditions::find(&status.conditions, types::COMPLETE));
    complete.is_some_and(|complete| complete.reason != Reason::Adopted)
}

/// Returns `true` if a node that this status shows as completed has fallen back since.
fn has_late_fallback(status: &NodeOpUpgradeStatus, node_op: &NodeOp) -> bool {
    reported(node_op)
        .into_iter()
        .flat_map(|reported| &reported.node_statuses)
        .filter(|(_, entry)| entry.has_fallen_back())
        .filter_map(|(name, _)| status.node_statuses.get(name))
        .any(api_types::nodeop::NodeStatus::has_succeeded)
}

/// Returns `true` if the NodeOp would start a node that joins, even if it has finished.
fn admits_new_nodes(node_op: &NodeOp) -> bool {
    node_op.spec.rollout.include_new_nodes
        && !is_replaced(node_op)
        && node_op.metadata.deletion_timestamp.is_none()
}

/// Keeps the result of a finished upgrade. The observed generation still advances, because Flux
/// waits for it even after an edit that restarts nothing.
fn keep_result(upgrade: &NodeOpUpgrade, before: NodeOpUpgradeStatus, now: Timestamp) -> Plan {
    let mut status = NodeOpUpgradeStatus {
        observed_generation: upgrade.metadata.generation,
        accepted: Some(accept(upgrade, now)),
        ..before
    };
    let has_no_node_op = upgrade.spec.rollout.include_new_nodes.then(|| {
        "No new node is upgraded, because the NodeOp is gone or cannot continue. Retry the \
         upgrade."
            .to_owned()
    });
    status::exclude_new_nodes(&mut status, has_no_node_op);
    if status::is_from_go_operator(&status) {
        let is_complete = status.phase == Some(UpgradePhase::Completed);
        let (end, reason, message) = if is_complete {
            let message = "The upgrade completed under the Go operator.";
            (types::COMPLETE, Reason::Completed, message)
        } else {
            let message =
                "The upgrade failed under the Go operator. Check its nodes, and retry it.";
            (types::FAILED, Reason::Adopted, message)
        };
        status = status::set(status, upgrade, Some(end), reason, message, now);
    }
    Plan::report(status)
}

/// Stops the NodeOp, saves its results and deletes it, so that a new NodeOp can take its name. If
/// another upgrade takes precedence, the old NodeOp and its cordons stay until the other upgrade
/// has finished.
fn replace(observed: &Observed<'_>, node_op: &NodeOp, now: Timestamp) -> Plan {
    let upgrade = observed.upgrade;
    let name = upgrade.name_any();
    let before = upgrade.status.clone().unwrap_or_default();
    let is_being_deleted = node_op.metadata.deletion_timestamp.is_some();
    let mut status = match reported(node_op) {
        Some(reported) => status::mirror(upgrade, node_op, reported),
        None => before.clone(),
    };
    // A stopped NodeOp still finishes its nodes in progress, so give it the new timeouts.
    if is_replaced(node_op) && is_running(node_op) && !is_being_deleted {
        let spec = updated_spec(upgrade, node_op, desired_node_op(observed, now).spec);
        if let Some(edit) = Action::edit(node_op, &spec) {
            return act(observed, status, edit, now);
        }
    }
    if let Some(plan) = stop(observed, node_op, &status, now) {
        return plan;
    }
    if reported(node_op).is_some() {
        status::record_unless_known(&mut status, node_op);
    }
    let is_saved = before.node_op_name.is_none() && before.node_statuses == status.node_statuses;
    status = status::restarted(status);
    // After a reverted edit, do not wait: the other upgrade is still waiting for this upgrade.
    if needs_new_node_op(upgrade)
        && let Some(other) = &observed.precedence.blocking
    {
        return wait_for(upgrade, other, status, now);
    }
    if !is_saved {
        let message = format!("Deleting nodeop/{name} to restart after an edit or a retry.");
        let status = waiting(upgrade, status, Reason::Replaced, &message, now);
        return Plan::update(status, Then::DecideAgain);
    }
    if is_being_deleted {
        return Plan::update(before, Then::Poll(DELETION_POLL));
    }
    act(observed, status, Action::delete(node_op), now)
}

fn wait_for(
    upgrade: &NodeOpUpgrade,
    other: &OtherUpgrade,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let explanation = if other.is_readable {
        "has another image for nodes that both may select. If you no longer need that upgrade, \
         delete it."
    } else {
        "cannot be read and may be installing another image on the same nodes. Correct the field \
         that its status or its Events name."
    };
    let message = format!(
        "Waiting for nodeopupgrade/{} in namespace {}, which {explanation}",
        other.name, other.namespace
    );
    let status = NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Pending),
        ..status
    };
    let status = waiting(upgrade, status, Reason::OtherUpgrade, &message, now);
    Plan::update(status, Then::Poll(PRECEDENCE_POLL))
}

/// Creates the NodeOp, once the status has recorded the accepted request.
fn start(observed: &Observed<'_>, now: Timestamp) -> Plan {
    let upgrade = observed.upgrade;
    let mut before = status::restarted(upgrade.status.clone().unwrap_or_default());
    if let Some(other) = observed.node_op {
        return name_is_taken(upgrade, other, before, now);
    }
    if !needs_new_node_op(upgrade) {
        // If the edit that stopped the previous NodeOp was reverted, no new request is accepted, so
        // pin the digest that some nodes already have here.
        let installed = request::installed_image(upgrade);
        if let Some(accepted) = &mut before.accepted
            && accepted.pinned_image != installed
        {
            accepted.pinned_image = installed;
            return Plan::update(before, Then::DecideAgain);
        }
        let desired = desired_node_op(observed, now);
        return act(observed, before, Action::Create(Box::new(desired)), now);
    }
    if let Some(other) = &observed.precedence.blocking {
        return wait_for(upgrade, other, before, now);
    }
    let status = NodeOpUpgradeStatus {
        node_statuses: request::carried_over_nodes(upgrade),
        recovery: request::carried_over_recovery(upgrade),
        image: None,
        accepted: Some(accept(upgrade, now)),
        ..before
    };
    let message = format!("Creating nodeop/{}.", upgrade.name_any());
    let status = waiting(upgrade, status, Reason::Pending, &message, now);
    Plan::update(status, Then::DecideAgain)
}

/// Returns the NodeOp as it should be now.
fn desired_node_op(observed: &Observed<'_>, now: Timestamp) -> NodeOp {
    let mut desired = node_op(observed.upgrade, observed.settings);
    desired.spec.rollout.include_new_nodes &= new_node_exclusion(observed, now).is_none();
    desired
}

/// Returns the later upgrade that is responsible for new nodes. The answer stays the same after the
/// later upgrade is deleted. Otherwise, this upgrade would treat the nodes that have joined
/// meanwhile as new, and install its own image on them.
fn superseded_by(observed: &Observed<'_>, now: Timestamp) -> Option<String> {
    let upgrade = observed.upgrade;
    accept(upgrade, now).superseded_by.or_else(|| {
        if !upgrade.spec.rollout.include_new_nodes {
            return None;
        }
        Some(observed.precedence.superseding.as_ref()?.full_name())
    })
}

/// Returns why the NodeOp must not include new nodes although the upgrade asks for them.
fn new_node_exclusion(observed: &Observed<'_>, now: Timestamp) -> Option<String> {
    if !observed.upgrade.spec.rollout.include_new_nodes {
        return None;
    }
    let cause = match superseded_by(observed, now) {
        Some(other) => format!(
            "the later upgrade {other} has another image for nodes that both may select. If that \
             upgrade is gone, retry this one."
        ),
        None if recovery::has_stopped(observed) => {
            "the recovery system was not upgraded. Retry the upgrade.".to_owned()
        }
        None => return None,
    };
    Some(format!("No new node is upgraded, because {cause}"))
}

/// Waits until the NodeOp of an earlier upgrade is gone. Fails the upgrade if the NodeOp belongs to
/// another client.
fn name_is_taken(
    upgrade: &NodeOpUpgrade,
    node_op: &NodeOp,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let name = upgrade.name_any();
    let has_previous_owner = node_op
        .owner_references()
        .iter()
        .any(|owner| owner.kind == NodeOpUpgrade::kind(&()) && owner.name == name);
    if has_previous_owner
        || is_orphan(node_op, upgrade)
        || node_op.metadata.deletion_timestamp.is_some()
    {
        let message = format!(
            "Waiting until an older nodeop/{name} is deleted. If it remains, check its Events \
             and finalizers."
        );
        let status = waiting(upgrade, status, Reason::Pending, &message, now);
        return Plan::update(status, Then::Poll(DELETION_POLL));
    }
    let status = NodeOpUpgradeStatus {
        accepted: Some(accept(upgrade, now)),
        ..status
    };
    fail_for_name(upgrade, node_op, status, now)
}

fn fail_for_name(
    upgrade: &NodeOpUpgrade,
    other: &NodeOp,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let retry = "and give the annotation operator.kairos.io/retry a new value";
    let message = crate::plan::name_taken(other, retry);
    let status = status::failed(status, upgrade, Reason::NodeOpNameTaken, &message, now);
    Plan::report(status)
}

/// Copies the NodeOp's status to the upgrade, and in-place updates of the spec to the NodeOp.
fn synchronize(observed: &Observed<'_>, node_op: &NodeOp, now: Timestamp) -> Plan {
    let upgrade = observed.upgrade;
    let (mut status, then) = match reported(node_op) {
        Some(reported) => (
            status::mirror(upgrade, node_op, reported),
            Then::AwaitChange,
        ),
        None => wait_for_first_status(upgrade, node_op, now),
    };
    // The later upgrade waits for this one, and may have the fix.
    if observed.precedence.superseding.is_some()
        && let Some(action) = Action::stop_waiting(node_op)
    {
        return act(observed, status, action, now);
    }
    let takes_edits = node_op.metadata.deletion_timestamp.is_none()
        && (!conditions::has_finished(&status.conditions) || follows_new_nodes(upgrade));
    let desired = desired_node_op(observed, now);
    if takes_edits
        && let Some(edit) = Action::edit(node_op, &updated_spec(upgrade, node_op, desired.spec))
    {
        return act(observed, status, edit, now);
    }
    if let Some(why) = new_node_exclusion(observed, now) {
        status::exclude_new_nodes(&mut status, Some(why));
    }
    let mut plan = match upgrade.spec.first_stage() {
        UpgradeStage::ActiveBeforeRecovery => {
            recovery::follow(observed, node_op, status, then, now)
        }
        _ => Plan::update(status, then),
    };
    // Record an edit as accepted only once it has reached both NodeOps.
    if let Plan::UpdateStatus(status, _) = &mut plan
        && observed.rejection.is_none()
    {
        status.accepted = Some(AcceptedRequest {
            superseded_by: superseded_by(observed, now),
            ..accept(upgrade, now)
        });
    }
    plan
}

/// Waits for the first status of the NodeOp. Its controller may be late or missing.
fn wait_for_first_status(
    upgrade: &NodeOpUpgrade,
    node_op: &NodeOp,
    now: Timestamp,
) -> (NodeOpUpgradeStatus, Then) {
    let status = NodeOpUpgradeStatus {
        node_op_name: Some(upgrade.name_any()),
        ..status::restarted(upgrade.status.clone().unwrap_or_default())
    };
    let wait = FirstStatusWait::new(node_op, now);
    let (holds, reason) = (wait.true_condition, wait.reason);
    let status = status::set(status, upgrade, holds, reason, &wait.message, now);
    (status, wait.then)
}

#[cfg(test)]
mod tests;
