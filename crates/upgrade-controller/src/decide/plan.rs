//! The input and the result of a decision, and helpers for all NodeOps of an upgrade.

use api_types::conditions::{self, Reason, types};
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodeOpSpec, NodeOpStatus};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::merge_patch::difference;
use serde_json::{Value, json};

use super::precedence::Precedence;
use super::request::needs_new_node_op;
use crate::objects::BuildSettings;
use crate::status;

/// Interval at which to check whether a terminating NodeOp is gone.
pub(super) const DELETION_POLL: SignedDuration = SignedDuration::from_secs(5);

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

/// An API request that changes a NodeOp.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Create this NodeOp.
    Create(Box<NodeOp>),
    /// Merge a patch into the NodeOp.
    Patch { name: String, patch: Value },
    /// Delete the NodeOp, if it has this UID.
    Delete { name: String, uid: String },
}

impl Action {
    /// Returns the patch that gives the NodeOp this spec, or `None` if the spec is unchanged.
    pub(super) fn edit(node_op: &NodeOp, spec: &NodeOpSpec) -> Option<Self> {
        let change = difference(&json!(node_op.spec), &json!(spec))?;
        let patch = json!({"metadata": {"uid": node_op.metadata.uid}, "spec": change});
        Some(Self::patch(node_op, patch))
    }

    fn patch(node_op: &NodeOp, patch: Value) -> Self {
        let name = node_op.name_any();
        Self::Patch { name, patch }
    }

    /// Tells the NodeOp to start no further node, because a new one will take its place.
    pub(super) fn stop(node_op: &NodeOp) -> Self {
        let annotations = json!({ANNOTATION_REPLACED: VALUE_TRUE});
        let patch = json!({"metadata": {"uid": node_op.metadata.uid, "annotations": annotations}});
        Self::patch(node_op, patch)
    }

    pub(super) fn delete(node_op: &NodeOp) -> Self {
        Self::Delete {
            name: node_op.name_any(),
            uid: node_op.uid().unwrap_or_default(),
        }
    }
}

/// The next step of a reconcile.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Plan {
    /// Send this request, and decide again.
    Act(Action),
    /// Write this status, unless it is unchanged.
    UpdateStatus(Box<NodeOpUpgradeStatus>, Then),
}

/// What follows a status update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Then {
    /// The status records the intent to send a request, so decide again once it is written.
    DecideAgain,
    /// Reconcile again after at most this time.
    Poll(SignedDuration),
    /// Only a change of the upgrade or its NodeOp can change the decision.
    AwaitChange,
}

impl Plan {
    pub(super) fn update(status: NodeOpUpgradeStatus, then: Then) -> Self {
        Self::UpdateStatus(Box::new(status), then)
    }

    pub(super) fn report(status: NodeOpUpgradeStatus) -> Self {
        Self::update(status, Then::AwaitChange)
    }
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

/// Returns the NodeOp's status, if the nodeop-controller has observed the NodeOp.
pub(super) fn reported(node_op: &NodeOp) -> Option<&NodeOpStatus> {
    let status = node_op.status.as_ref()?;
    (status.phase.is_some() || !status.conditions.is_empty()).then_some(status)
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
    let (verb, name) = match action {
        Action::Create(node_op) => ("create", node_op.name_any()),
        Action::Patch { name, .. } => ("edit", name),
        Action::Delete { name, .. } => ("delete", name),
    };
    let message = format!("Cannot {verb} nodeop/{name}: {cause}");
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
        in_progress
            .map(|names| format!(": {names}"))
            .unwrap_or_default()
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
