//! The input and the result of a decision, and helpers for all NodeOps of an upgrade.

use api_types::conditions::{self, Reason, types};
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::precedence::Precedence;
use super::request::needs_new_node_op;
use crate::objects::BuildSettings;
pub(crate) use crate::plan::{Action, Then};
pub(super) use crate::plan::{DELETION_POLL, reported};
use crate::status;

/// The next step of an upgrade's reconcile.
pub(crate) type Plan = crate::plan::Plan<NodeOpUpgradeStatus>;

/// The state that a decision is based on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observed<'a> {
    /// The NodeOpUpgrade as read from the API server.
    pub(crate) upgrade: &'a NodeOpUpgrade,
    /// The NodeOp with the upgrade's name. `None` is authoritative, because no cache is involved.
    pub(crate) node_op: Option<&'a NodeOp>,
    /// The NodeOp with the name for the recovery system. Only read if the upgrade may have one.
    pub(crate) recovery_op: Option<&'a NodeOp>,
    /// The NodeOps with the names for the rounds of the rollback, if the upgrade may have one.
    pub(crate) rollback_ops: &'a [NodeOp],
    /// The other upgrades that take precedence. They are only looked up if this upgrade requests
    /// new work, or yields to later upgrades.
    pub(crate) precedence: &'a Precedence,
    /// The API server's message, if it rejected this reconcile's request.
    pub(crate) rejection: Option<&'a str>,
    /// Settings from the controller's flags.
    pub(crate) settings: &'a BuildSettings,
}

/// Returns a status that says what the upgrade is waiting for, and that it will continue
/// automatically.
pub(super) fn waiting(
    upgrade: &NodeOpUpgrade,
    status: NodeOpUpgradeStatus,
    reason: Reason,
    message: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    status::set(
        status,
        upgrade,
        Some(types::PROGRESSING),
        reason,
        message,
        now,
    )
}

pub(super) fn is_own(node_op: &NodeOp, upgrade: &NodeOpUpgrade) -> bool {
    operator_runtime::owners::is_owned_by(node_op, upgrade)
}

/// Returns `true` if the NodeOp was told to stop early, so that a new one has to replace it.
pub(super) fn is_replaced(node_op: &NodeOp) -> bool {
    let value = node_op.annotations().get(ANNOTATION_REPLACED);
    value.is_some_and(|value| value == VALUE_TRUE)
}

/// Returns `true` if the NodeOp has a status, but no result.
pub(super) fn is_running(node_op: &NodeOp) -> bool {
    reported(node_op).is_some_and(|status| !conditions::has_finished(&status.conditions))
}

pub(super) fn is_finished(node_op: &NodeOp) -> bool {
    reported(node_op).is_some_and(|status| conditions::has_finished(&status.conditions))
}

/// Plans a request. If the API server has already rejected a request in this reconcile, reports the
/// rejection in `status` instead.
pub(super) fn act(
    observed: &Observed<'_>,
    status: NodeOpUpgradeStatus,
    action: Action,
    now: Timestamp,
) -> Plan {
    let upgrade = observed.upgrade;
    let Some(cause) = observed.rejection else {
        return Plan::Act(action);
    };
    let message = action.describe_rejection(cause);
    // An upgrade that only waits for new nodes keeps its result.
    let stored = upgrade.status.clone().unwrap_or_default();
    let has_result = status::is_terminal(&stored) && status::is_terminal(&status);
    if has_result && !needs_new_node_op(upgrade) {
        let message = Some(message);
        return Plan::report(NodeOpUpgradeStatus { message, ..stored });
    }
    let reason = Reason::NodeOpRejected;
    let status = status::set(status, upgrade, None, reason, &message, now);
    Plan::report(status)
}

/// Stops a NodeOp because of an edit or a retry, and waits for its nodes in progress. Returns
/// `None` once it can be deleted.
pub(super) fn stop(
    observed: &Observed<'_>,
    node_op: &NodeOp,
    status: &NodeOpUpgradeStatus,
    now: Timestamp,
) -> Option<Plan> {
    let reported =
        reported(node_op).filter(|reported| !conditions::has_finished(&reported.conditions))?;
    if !is_replaced(node_op) && node_op.metadata.deletion_timestamp.is_none() {
        return Some(act(observed, status.clone(), Action::stop(node_op), now));
    }
    let in_progress = reported.current.as_deref();
    let message = format!(
        "The edit or retry takes effect when the nodes in progress have finished{}.",
        in_progress.map_or_default(|names| format!(": {names}"))
    );
    let status = waiting(
        observed.upgrade,
        status.clone(),
        Reason::Replaced,
        &message,
        now,
    );
    Some(Plan::report(status))
}

/// Finishes an upgrade whose NodeOp was deleted by another client.
pub(super) fn fail_after_deletion(
    upgrade: &NodeOpUpgrade,
    node_op: &str,
    status: NodeOpUpgradeStatus,
    now: Timestamp,
) -> Plan {
    let message = format!(
        "The NodeOp {node_op} was deleted before the upgrade finished. To upgrade the remaining \
         nodes, give the annotation operator.kairos.io/retry a new value."
    );
    let status = status::failed(status, upgrade, Reason::NodeOpDeleted, &message, now);
    Plan::report(status)
}
