//! Decides on the next request and the status, from a NodeOpUpgrade, its NodeOp, the other upgrades
//! and `now`. No client, no clock, no randomness.
//!
//! The status says first what is done next: `accepted` is what the NodeOp is made from, and
//! `nodeOpName` is set as long as there is a NodeOp whose results count.

mod request;
mod turn;

use api_types::conditions::{self, reasons, types};
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodeOpStatus};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use request::accept;
pub use request::wants_more;

use crate::build::BuildSettings;
use crate::build::node_op::node_op;
use crate::status::{self, is_over};

/// A NodeOp that has no status for this long has no controller.
const CONTROLLER_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);
/// Time between two checks whether a NodeOp that is being deleted is gone.
const GONE_POLL: SignedDuration = SignedDuration::from_secs(5);
/// Time between two checks whether the upgrade that goes first has ended.
const TURN_POLL: SignedDuration = SignedDuration::from_secs(15);

/// The state that a decision is based on.
#[derive(Clone, Copy, Debug)]
pub struct World<'a> {
    /// The NodeOpUpgrade as read from the API server.
    pub upgrade: &'a NodeOpUpgrade,
    /// The NodeOp with the upgrade's name. `None` is certain, because no cache is involved.
    pub node_op: Option<&'a NodeOp>,
    /// The other upgrades that may not have ended. Only needed if the upgrade wants more.
    pub others: &'a [NodeOpUpgrade],
    /// The message with which the API server refused the request of this reconcile, if it did.
    pub refusal: Option<&'a str>,
    /// Settings from the controller's flags.
    pub settings: &'a BuildSettings,
}

/// A request about the NodeOp.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Create this NodeOp.
    Create(Box<NodeOp>),
    /// Merge this patch into the NodeOp.
    Patch(Value),
    /// Delete the NodeOp with this uid.
    Delete(String),
}

/// The next step. With an action, send its request and decide again. Without one, write the status.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The request to send. The other fields do not matter then.
    pub action: Option<Action>,
    /// The new status.
    pub status: NodeOpUpgradeStatus,
    /// Time after which to write the status. None if nothing has changed.
    pub write_after: Option<SignedDuration>,
    /// True if the status announces a request. Then decide again as soon as the status is written.
    pub announces: bool,
    /// Maximum time until the next reconcile, if something has to be looked at again.
    pub wake_after: Option<SignedDuration>,
}

impl Plan {
    fn report(upgrade: &NodeOpUpgrade, status: NodeOpUpgradeStatus, now: Timestamp) -> Self {
        let before = upgrade.status.clone().unwrap_or_default();
        Self {
            action: None,
            write_after: status::write_after(&before, &status, now),
            status,
            announces: false,
            wake_after: None,
        }
    }

    /// Returns the plan to report that the upgrade goes on by itself, and what it waits for.
    fn wait(
        upgrade: &NodeOpUpgrade,
        status: NodeOpUpgradeStatus,
        reason: &str,
        message: &str,
        now: Timestamp,
    ) -> Self {
        let holds = Some(types::PROGRESSING);
        let status = status::set(status, upgrade, holds, reason, message, now);
        Self::report(upgrade, status, now)
    }
}

/// Decides what one reconcile does next.
pub fn decide(world: &World<'_>, now: Timestamp) -> Plan {
    let upgrade = world.upgrade;
    let before = upgrade.status.clone().unwrap_or_default();
    if upgrade.metadata.deletion_timestamp.is_some() {
        return Plan::report(upgrade, before, now);
    }
    if has_ended(upgrade) {
        return stay(upgrade, before, now);
    }
    let wants_more = wants_more(upgrade);
    match world.node_op.filter(|node_op| is_own(node_op, upgrade)) {
        Some(node_op) if wants_more || is_replaced(node_op) => replace(world, node_op, now),
        Some(node_op) => follow(world, node_op, now),
        None if wants_more || before.node_op_name.is_none() => begin(world, now),
        None => gone(upgrade, now),
    }
}

/// Reports whether an upgrade has ended, and nobody asks for more.
pub fn has_ended(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.status.as_ref().is_some_and(is_over) && !wants_more(upgrade)
}

/// Keeps the result of a finished upgrade. An edit that only steers has no effect any more, but Flux
/// waits for its generation.
fn stay(upgrade: &NodeOpUpgrade, before: NodeOpUpgradeStatus, now: Timestamp) -> Plan {
    let mut status = NodeOpUpgradeStatus {
        observed_generation: upgrade.metadata.generation,
        accepted: Some(accept(upgrade)),
        ..before
    };
    if status.conditions.is_empty() {
        let is_complete = status.phase == Some(UpgradePhase::Completed);
        let end = if is_complete {
            types::COMPLETE
        } else {
            types::FAILED
        };
        let message = "ended under the Go operator";
        status = status::set(status, upgrade, Some(end), reasons::COMPLETED, message, now);
    }
    Plan::report(upgrade, status, now)
}

fn is_own(node_op: &NodeOp, upgrade: &NodeOpUpgrade) -> bool {
    let mut owners = node_op.owner_references().iter();
    owners.any(|owner| Some(&owner.uid) == upgrade.metadata.uid.as_ref())
}

/// Reports whether the NodeOp ends early, so that a new one has to take its place.
fn is_replaced(node_op: &NodeOp) -> bool {
    let value = node_op.annotations().get(ANNOTATION_REPLACED);
    value.is_some_and(|value| value == VALUE_TRUE)
}

/// Returns what the nodeop-controller says about the NodeOp, if it has seen it.
fn reported(node_op: &NodeOp) -> Option<&NodeOpStatus> {
    let status = node_op.status.as_ref()?;
    (status.phase.is_some() || !status.conditions.is_empty()).then_some(status)
}

/// Sends a request. If the API server has refused it, reports that in this status.
fn act(world: &World<'_>, status: NodeOpUpgradeStatus, action: Action, now: Timestamp) -> Plan {
    let upgrade = world.upgrade;
    let Some(why) = world.refusal else {
        return Plan {
            action: Some(action),
            ..Plan::report(upgrade, status, now)
        };
    };
    let verb = match action {
        Action::Create(_) => "create",
        Action::Patch(_) => "edit",
        Action::Delete(_) => "delete",
    };
    let message = format!("failed to {verb} nodeop/{}: {why}", upgrade.name_any());
    let reason = reasons::NODE_OP_REFUSED;
    let status = status::set(status, upgrade, None, reason, &message, now);
    Plan::report(upgrade, status, now)
}

/// Makes the NodeOp end, saves its results, and deletes it, so that a new one can have its name. If
/// another upgrade goes first, the old NodeOp stays until then, and with it the cordons of its nodes.
fn replace(world: &World<'_>, node_op: &NodeOp, now: Timestamp) -> Plan {
    let upgrade = world.upgrade;
    let name = upgrade.name_any();
    let before = upgrade.status.clone().unwrap_or_default();
    let is_being_deleted = node_op.metadata.deletion_timestamp.is_some();
    let mut status = before.clone();
    if let Some(reported) = reported(node_op) {
        status = status::mirror(upgrade, node_op, reported);
        if !conditions::has_ended(&reported.conditions) {
            if !is_replaced(node_op) && !is_being_deleted {
                let annotations = json!({ANNOTATION_REPLACED: VALUE_TRUE});
                let patch =
                    json!({"metadata": {"uid": node_op.metadata.uid, "annotations": annotations}});
                return act(world, status, Action::Patch(patch), now);
            }
            let at_work = status.current.as_deref().map(|names| format!(": {names}"));
            let message = format!(
                "the upgrade begins again after an edit or a retry, when the nodes at work are done{}",
                at_work.unwrap_or_default()
            );
            return Plan::wait(upgrade, status, reasons::REPLACED, &message, now);
        }
    }
    let is_saved = before.node_op_name.is_none() && before.node_statuses == status.node_statuses;
    status = status::begun_again(status);
    if let Some(other) = turn::goes_first(upgrade, world.others) {
        return wait_for(upgrade, other, status, now);
    }
    if !is_saved {
        let message =
            format!("the upgrade begins again after an edit or a retry; deleting nodeop/{name}");
        return Plan {
            announces: true,
            ..Plan::wait(upgrade, status, reasons::REPLACED, &message, now)
        };
    }
    if is_being_deleted {
        return Plan {
            wake_after: Some(GONE_POLL),
            ..Plan::report(upgrade, before, now)
        };
    }
    let uid = node_op.uid().unwrap_or_default();
    act(world, status, Action::Delete(uid), now)
}

fn wait_for(
    upgrade: &NodeOpUpgrade,
    other: &NodeOpUpgrade,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let message = format!(
        "waiting for nodeopupgrade/{} in namespace {}, which goes first and has another image for nodes that both may \
         select; if it is not needed any more, delete it",
        other.name_any(),
        other.namespace().unwrap_or_default()
    );
    let status = NodeOpUpgradeStatus {
        phase: Some(UpgradePhase::Pending),
        ..status
    };
    Plan {
        wake_after: Some(TURN_POLL),
        ..Plan::wait(upgrade, status, reasons::OTHER_UPGRADE, &message, now)
    }
}

/// Creates the NodeOp, after the status has accepted what it is made from.
fn begin(world: &World<'_>, now: Timestamp) -> Plan {
    let upgrade = world.upgrade;
    let before = status::begun_again(upgrade.status.clone().unwrap_or_default());
    if let Some(other) = world.node_op {
        return name_is_taken(upgrade, other, before, now);
    }
    if !wants_more(upgrade) {
        let wanted = node_op(upgrade, world.settings);
        return act(world, before, Action::Create(Box::new(wanted)), now);
    }
    if let Some(other) = turn::goes_first(upgrade, world.others) {
        return wait_for(upgrade, other, before, now);
    }
    let status = NodeOpUpgradeStatus {
        node_statuses: request::nodes_for_the_next(upgrade),
        accepted: Some(accept(upgrade)),
        ..before
    };
    let message = format!("creating nodeop/{}", upgrade.name_any());
    Plan {
        announces: true,
        ..Plan::wait(upgrade, status, reasons::CREATING_NODE_OP, &message, now)
    }
}

/// Waits until the NodeOp of an earlier upgrade is gone. Fails if the NodeOp is somebody else's.
fn name_is_taken(
    upgrade: &NodeOpUpgrade,
    node_op: &NodeOp,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let name = upgrade.name_any();
    let mut owners = node_op.owner_references().iter();
    let is_former =
        owners.any(|owner| owner.kind == NodeOpUpgrade::kind(&()) && owner.name == name);
    if is_former || node_op.metadata.deletion_timestamp.is_some() {
        let message = format!(
            "waiting until an older nodeop/{name} is deleted; if it stays, look at its Events and finalizers"
        );
        return Plan {
            wake_after: Some(GONE_POLL),
            ..Plan::wait(upgrade, status, reasons::INITIALIZING, &message, now)
        };
    }
    let status = NodeOpUpgradeStatus {
        accepted: Some(accept(upgrade)),
        ..status
    };
    let message = format!(
        "failed to create nodeop/{name}: a NodeOp of this name exists already; delete it and give the annotation \
         operator.kairos.io/retry a new value, or choose another name for the NodeOpUpgrade"
    );
    let status = status::failed(status, upgrade, reasons::NODE_OP_NAME_TAKEN, &message, now);
    Plan::report(upgrade, status, now)
}

/// Ends an upgrade whose NodeOp was deleted by somebody else.
fn gone(upgrade: &NodeOpUpgrade, now: Timestamp) -> Plan {
    let message = format!(
        "nodeop/{} was deleted before the upgrade had ended; to upgrade the remaining nodes, give the annotation \
         operator.kairos.io/retry a new value",
        upgrade.name_any()
    );
    let before = upgrade.status.clone().unwrap_or_default();
    let status = status::failed(before, upgrade, reasons::NODE_OP_DELETED, &message, now);
    Plan::report(upgrade, status, now)
}

/// Copies the status of the NodeOp to the upgrade, and an edit that only steers to the NodeOp.
fn follow(world: &World<'_>, node_op: &NodeOp, now: Timestamp) -> Plan {
    let upgrade = world.upgrade;
    let plan = match reported(node_op) {
        Some(reported) => {
            let status = status::mirror(upgrade, node_op, reported);
            Plan::report(upgrade, status, now)
        }
        None => wait_for_report(upgrade, node_op, now),
    };
    let is_over = node_op.metadata.deletion_timestamp.is_some()
        || conditions::has_ended(&plan.status.conditions);
    if !is_over && let Some(patch) = request::steer(upgrade, node_op, world.settings) {
        return act(world, plan.status, Action::Patch(patch), now);
    }
    let status = NodeOpUpgradeStatus {
        accepted: Some(accept(upgrade)),
        ..plan.status
    };
    Plan {
        wake_after: plan.wake_after,
        ..Plan::report(upgrade, status, now)
    }
}

/// Waits for the first status of the NodeOp. Its controller may be late or missing.
fn wait_for_report(upgrade: &NodeOpUpgrade, node_op: &NodeOp, now: Timestamp) -> Plan {
    let name = upgrade.name_any();
    let created = node_op.metadata.creation_timestamp.as_ref();
    let waited = created.map_or(SignedDuration::ZERO, |created| {
        now.duration_since(created.0)
    });
    let status = NodeOpUpgradeStatus {
        node_op_name: Some(name.clone()),
        ..status::begun_again(upgrade.status.clone().unwrap_or_default())
    };
    if waited < CONTROLLER_TIMEOUT {
        let message = format!("waiting for the nodeop-controller to start nodeop/{name}");
        return Plan {
            wake_after: Some(CONTROLLER_TIMEOUT - waited),
            ..Plan::wait(upgrade, status, reasons::INITIALIZING, &message, now)
        };
    }
    let message = format!(
        "the nodeop-controller has not started nodeop/{name} within {} s; check that it runs: \
         kubectl -n kairos-operator get deployment nodeop-controller",
        CONTROLLER_TIMEOUT.as_secs()
    );
    let reason = reasons::NODE_OP_CONTROLLER_MISSING;
    let status = status::set(status, upgrade, None, reason, &message, now);
    Plan::report(upgrade, status, now)
}

#[cfg(test)]
mod tests;
