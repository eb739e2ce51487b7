//! Reconciles one node of an operation: does what its entry in the status says, and returns the
//! next entry. There is one function for each step.
//!
//! Every action can be repeated, because its object has a name that follows from the operation and
//! the node, or because its patch names the resourceVersion that was read.

mod command;
mod disruption;
mod fallback;
mod finish;
mod pods;
mod preflight;
mod reboot;
mod verify;

use std::sync::Arc;

use api_types::nodeop::{NodeStatus, NodeStep, Recheck};
use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::{ApiError, Result};

use crate::annotations::claims;
use crate::cleanup::{self, FailedPods};
use crate::node::control_plane;
use crate::node::recheck;
use crate::observe::admission::explain_error;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, is_disrupted, is_in_progress, role};
use crate::state::observed::readiness;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::stall;
use crate::state::unreadable::explain_unreadable;
use crate::workloads::soak;

pub(crate) use finish::uncordon_last_nodes;

/// Reconciles one node. Returns its next status entry, or `None` if the operation forgets the node
/// because nothing has changed there.
///
/// A claim or cordon is removed before the result that follows it is written.
pub(crate) async fn reconcile_node(
    pass: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<Option<NodeStatus>> {
    let mut entry = entry.clone();
    let node = find_node(pass, name, &entry).await?;
    entry.role = Some(role(&entry, node.as_deref()));
    if recheck::is_abandoned(node.as_deref(), &entry, &pass.owner) {
        return abandon_recheck(pass, name, entry).await;
    }
    let outcome = match &node {
        Some(node) if is_down_while_none_may_start(pass, node, &entry) => return Ok(None),
        Some(node) => {
            let outcome = run_step(pass, node, &mut entry).await;
            outcome.or_else(|error| wait_if_rejected(entry.step, error))?
        }
        None if is_in_progress(&entry) => node_is_gone(pass, name, &entry).await?,
        None => return Ok(None),
    };
    match outcome {
        StepOutcome::Wait(WaitReason::Draining | WaitReason::DrainBlocked, _) => {}
        // The drain may have evicted an admission webhook that has no other node to run on, so a
        // rejected Pod counts as a stall.
        StepOutcome::Wait(WaitReason::PodRejected, _) if entry.claim_time.is_some() => {
            stall::observe(&mut entry, 0, &pass.nodes, pass.now);
        }
        // The same goes for a Job without a Pod, because the Job controller needs that webhook too.
        _ if entry.claim_time.is_some() && command::lacks_pod(pass, name, &entry) => {
            stall::observe(&mut entry, 0, &pass.nodes, pass.now);
        }
        _ => entry.stall = None,
    }
    let timeouts = pass.timeouts(name, entry.step);
    let mut outcome = timeouts.apply(&entry, outcome, pass.now);
    if outcome.is_final() {
        outcome = finish_or_wait(pass, name, node.as_deref(), &mut entry, outcome).await?;
    } else if let Some(node) = &node
        && let Err(error) = disruption::restore_cordon(pass, node, &entry).await
    {
        // Only log the error, so that the outcome is not lost. The check before the reboot requires
        // the cordon anyway.
        tracing::warn!(%error, "failed to cordon a node again; retrying");
    }
    timeouts.record(&mut entry, outcome, pass.now);
    Ok(Some(entry))
}

/// Ends a recheck without a verdict. A node that had succeeded keeps its success, and a node that
/// had failed in an earlier attempt loses its status entry.
async fn abandon_recheck(
    pass: &ReconcileContext<'_>,
    name: &str,
    mut entry: NodeStatus,
) -> Result<Option<NodeStatus>> {
    cleanup::delete_node_pods(pass.context, pass.node_op, name, FailedPods::Delete).await?;
    if entry.recheck.take() == Some(Recheck::AfterFailure) {
        return Ok(None);
    }
    entry.watched_until = None;
    let message = "The node went down after its success, and was then deleted or taken over by \
         another operation.";
    let outcome = StepOutcome::Completed(message.to_owned());
    pass.timeouts(name, None)
        .record(&mut entry, outcome, pass.now);
    Ok(Some(entry))
}

/// Releases the node and returns its result. A success is written only after the release. So if the
/// Node is unreadable, the node waits, and fails at the deadline.
async fn finish_or_wait(
    pass: &ReconcileContext<'_>,
    name: &str,
    node: Option<&Node>,
    entry: &mut NodeStatus,
    outcome: StepOutcome,
) -> Result<StepOutcome> {
    let why = match finish::finish(pass, name, node, entry, outcome).await {
        Ok(result) => return Ok(result),
        Err(error) => explain_unreadable(&error).ok_or(error)?,
    };
    let wait = StepOutcome::Wait(WaitReason::RequestRejected, why);
    match pass.timeouts(name, entry.step).apply(entry, wait, pass.now) {
        failure if failure.is_final() => finish::finish(pass, name, node, entry, failure).await,
        wait => Ok(wait),
    }
}

async fn run_step(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    if let Some(skipped) = fallback::skip_if_uncordoned(pass, node, entry).await? {
        return Ok(skipped);
    }
    let outcome = match entry.step {
        None | Some(NodeStep::Preflight) => preflight::preflight(pass, node, entry)
            .await
            .map(|outcome| fallback::await_fallback(node, outcome)),
        Some(NodeStep::Waiting) => Ok(preflight::waiting(pass, node, entry)),
        Some(NodeStep::Draining) => disruption::draining(pass, node, entry).await,
        Some(NodeStep::Starting) => command::starting(pass, node, entry).await,
        Some(NodeStep::Running) => command::running(pass, node, entry).await,
        Some(NodeStep::AwaitingReboot) => reboot::awaiting_reboot(pass, node, entry).await,
        Some(NodeStep::Rebooting) => reboot::rebooting(pass, node, entry).await,
        Some(NodeStep::Verifying) => verify::verifying(pass, node, entry).await,
        Some(NodeStep::Soaking) if verify::has_expired(pass, node, entry).await? => {
            entry.soak = None;
            Ok(StepOutcome::Next(NodeStep::Verifying))
        }
        Some(NodeStep::Soaking) => {
            soak::soaking(pass, node, entry, verify::verify_output(pass, node)).await
        }
    };
    match outcome? {
        success @ StepOutcome::Completed(_) => verify::confirm(pass, node, entry, success).await,
        outcome => Ok(outcome),
    }
}

/// Turns the error of a request into a wait with a deadline, if the request was rejected, timed out
/// or returned an unreadable object. Otherwise an admission policy or a slow list could keep a node
/// cordoned forever. An outage of the whole API server does not count against the deadline.
fn wait_if_rejected(step: Option<NodeStep>, error: ApiError) -> Result<StepOutcome> {
    // A node gets no result while its command may be running.
    if step.is_some_and(NodeStep::may_run_command) {
        return Err(error);
    }
    let why = match error {
        ApiError::TimedOut { .. } => Some(format!("The controller {error}.")),
        _ => explain_error(&error).or_else(|| explain_unreadable(&error)),
    };
    let why = why.ok_or(error)?;
    Ok(StepOutcome::Wait(WaitReason::RequestRejected, why))
}

/// A node that has not started may be down during a pause or outside the maintenance windows, and
/// must not time out because of that.
fn is_down_while_none_may_start(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> bool {
    !is_in_progress(entry) && !pass.closed_gates.is_empty() && readiness(node).is_err()
}

/// Returns the Node with which the status entry started. If the cache does not have it, the API
/// server has to confirm that it is gone.
async fn find_node(
    pass: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<Option<Arc<Node>>> {
    if let Some(node) = pass.nodes.get(name)
        && claims::is_same_node(node, entry)
    {
        return Ok(Some(Arc::clone(node)));
    }
    let node = claims::read_node(pass.context, name).await?;
    Ok(node
        .filter(|node| claims::is_same_node(node, entry))
        .map(Arc::new))
}

/// Handles a node in progress whose Node was deleted, or replaced by one of the same name.
///
/// Deleting a Node does not remove its etcd member. So a control-plane node keeps its slot, and
/// with it the lock of the control plane, until a replacement is Ready or the wait times out.
async fn node_is_gone(
    pass: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<StepOutcome> {
    // A machine that joins under the same name must not run the command.
    command::end_unfinished_job(pass, name).await?;
    if control_plane::is_serialized(&pass.node_op.spec, role(entry, None))
        && is_disrupted(entry)
        && !control_plane::has_replacement(&pass.nodes, name, entry)
    {
        let message = format!(
            "Control-plane node {name} was deleted during its disruption, and counts as down \
             until a replacement is Ready."
        );
        return Ok(StepOutcome::Wait(WaitReason::ControlPlaneNodeLost, message));
    }
    let message =
        format!("The Node {name} was deleted or replaced while the operation worked on it.");
    Ok(StepOutcome::Failed(FailureReason::NodeReplaced, message))
}
