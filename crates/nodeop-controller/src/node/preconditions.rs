//! The check before the two actions that cannot be undone: creating the command's Job, and creating
//! the reboot Pod.
//!
//! [`check`] reads the cluster live and returns the first precondition that does not hold. It runs
//! immediately before both actions. The steps that precede them run the same check, and claim,
//! cordon and drain the node until it passes.

use std::time::Duration;

use api_types::NodeExt as _;
use api_types::nodeop::NodeStatus;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use tokio::time::Instant;

use crate::annotations::claims::{self, claimed_by};
use crate::drain::{self, DrainPlan, KeptPods};
use crate::node::control_plane;
use crate::observe::owning_upgrade::{self, Hold};
use crate::observe::reconcile_context::{EarlierNode, ReconcileContext};
use crate::observe::{admission, other_operations};
use crate::state::entry::role;
use crate::state::reason::WaitReason;

/// If a check takes longer than this, it reads the Node and the control plane again at its end. A
/// tenant's many Pods, slow webhooks and other drains can all delay a check.
const MAX_AGE: Duration = Duration::from_secs(2);

/// An action that cannot be undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeAction {
    /// Creating the Job that runs the command.
    Command,
    /// Creating the Pod that reboots the node.
    Reboot,
}

/// The result of [`check`].
#[derive(Debug)]
pub(crate) enum Check {
    /// The action may be taken.
    Passed {
        /// The Node as it was just read.
        node: Box<Node>,
        /// The Pods that will restart in place.
        kept_pods: KeptPods,
    },
    /// The action must not be taken.
    Failed(Unmet),
}

/// A precondition that does not hold, in the order in which they are checked.
#[derive(Debug, strum::IntoStaticStr)]
pub(crate) enum Unmet {
    /// The Node was deleted or replaced. The next reconcile sees this too.
    NodeGone,
    /// The node is Ready in a later boot than that of the command.
    AlreadyRebooted,
    /// `spec.paused` holds the reboot.
    Paused,
    /// The node has the annotation `do-not-disrupt`.
    Protected,
    /// This other operation has claimed the node, or its Job runs there.
    OtherOperation(String),
    /// The node is not Ready, for this cause.
    NodeNotReady(String),
    /// Another node of the operation has gone down after its success, or is verified again.
    EarlierNode(EarlierNode),
    /// The upgrade that owns the operation is paused or gone.
    Upgrade(Hold),
    /// The node has rebooted since its preflight, or another operation has processed it.
    PreflightExpired,
    /// The control plane cannot spare this node.
    ControlPlane(WaitReason, String),
    /// This Node lacks the operation's claim or its cordon.
    NotClaimed(Box<Node>),
    /// Pods still have to leave this Node.
    NotDrained(Box<Node>, Box<DrainPlan>),
    /// The API server would reject a Pod that the operation needs.
    PodRejected(String),
}

/// Checks whether an operation that disrupts nodes may take this action on the node now.
pub(crate) async fn check(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
    action: NodeAction,
) -> Result<Check> {
    let check = check_all(reconcile, name, entry, action).await?;
    match &check {
        Check::Passed { .. } => tracing::debug!(?action, "all preconditions hold"),
        Check::Failed(unmet) => tracing::debug!(
            ?action,
            unmet = <&str>::from(unmet),
            "a precondition does not hold"
        ),
    }
    Ok(check)
}

async fn check_all(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
    action: NodeAction,
) -> Result<Check> {
    let started = Instant::now();
    let node = match check_cluster(reconcile, name, entry, action).await? {
        Check::Passed { node, .. } => node,
        failed @ Check::Failed(_) => return Ok(failed),
    };
    let kept_pods = match drain::plan(reconcile, &node, Some(entry)).await? {
        Some(plan) if !plan.is_done() => {
            return Ok(Check::Failed(Unmet::NotDrained(node, Box::new(plan))));
        }
        Some(plan) => plan.kept_pods(),
        None => KeptPods::default(),
    };
    // Only the Job needs a dry run. The controller creates the reboot Pod itself, so it sees a
    // rejection at once.
    if action == NodeAction::Command
        && let Some(why) = admission::dry_run(reconcile, name).await?
    {
        return Ok(Check::Failed(Unmet::PodRejected(why)));
    }
    if started.elapsed() < MAX_AGE {
        return Ok(Check::Passed { node, kept_pods });
    }
    Ok(match check_cluster(reconcile, name, entry, action).await? {
        Check::Passed { node, .. } => Check::Passed { node, kept_pods },
        failed @ Check::Failed(_) => failed,
    })
}

/// Checks everything but Pods: the Node, other operations and the control plane.
async fn check_cluster(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
    action: NodeAction,
) -> Result<Check> {
    let spec = &reconcile.node_op.spec;
    let failed = |unmet| Ok(Check::Failed(unmet));

    let node = claims::read_node(reconcile.context, name).await?;
    let Some(node) = node
        .filter(|node| entry.internal.node_uid.is_none() || node.uid() == entry.internal.node_uid)
    else {
        return failed(Unmet::NodeGone);
    };
    if let Some(unmet) = check_node(reconcile, &node, entry, action) {
        return failed(unmet);
    }

    if let Some(earlier) = &reconcile.earlier_node {
        return failed(Unmet::EarlierNode(earlier.clone()));
    }
    match owning_upgrade::hold(reconcile.context, reconcile.node_op).await? {
        None => {}
        // As with `spec.paused` of the NodeOp, a node that is already claimed still runs its
        // command.
        Some(Hold::Paused)
            if action == NodeAction::Command && entry.internal.claim_time.is_some() => {}
        Some(hold) => return failed(Unmet::Upgrade(hold)),
    }

    let jobs = other_operations::read_jobs(reconcile.context, &reconcile.owner, name).await?;
    if let Some(other) = &jobs.running {
        return failed(Unmet::OtherOperation(other.clone()));
    }
    if action == NodeAction::Command && jobs.has_preflight_expired(entry, &node) {
        return failed(Unmet::PreflightExpired);
    }

    let is_serialized = control_plane::is_serialized(spec, role(entry, Some(&node)));
    if is_serialized
        && let Some((reason, message)) = control_plane::blocker(reconcile, name).await?
    {
        return failed(Unmet::ControlPlane(reason, message));
    }
    let is_claimed = claimed_by(&node).as_ref() == Some(&reconcile.owner);
    if !is_claimed || (spec.cordons() && !node.is_cordoned()) {
        return failed(Unmet::NotClaimed(Box::new(node)));
    }
    // The node may have become a control-plane node after its claim.
    if is_serialized && !control_plane::keep_lock(reconcile.context, reconcile.node_op).await? {
        let message = "Waiting for another operation, which disrupts a control-plane node.";
        let reason = WaitReason::ControlPlaneBusy;
        return failed(Unmet::ControlPlane(reason, message.to_owned()));
    }
    Ok(Check::Passed {
        node: Box::new(node),
        kept_pods: KeptPods::default(),
    })
}

/// Checks what the Node itself and the spec say.
fn check_node(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    action: NodeAction,
) -> Option<Unmet> {
    if action == NodeAction::Reboot && has_rebooted(node, entry) {
        return Some(Unmet::AlreadyRebooted);
    }
    if action == NodeAction::Reboot && reconcile.node_op.spec.paused {
        return Some(Unmet::Paused);
    }
    if node.is_protected() {
        return Some(Unmet::Protected);
    }
    if let Some(other) = claims::other_claimant(node, &reconcile.owner) {
        return Some(Unmet::OtherOperation(other));
    }
    node.readiness().err().map(Unmet::NodeNotReady)
}

/// Returns `true` if the node is Ready and its boot ID differs from the recorded one.
pub(crate) fn has_rebooted(node: &Node, entry: &NodeStatus) -> bool {
    let boots = node.boot_id().zip(entry.internal.boot_id.as_deref());
    node.is_ready() && boots.is_some_and(|(current, recorded)| current != recorded)
}

#[cfg(test)]
mod tests;
