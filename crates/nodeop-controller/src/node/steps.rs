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
mod undo;
mod verify;

use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep, Recheck, ResolvedImage};
use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::{ApiError, ErrorKind, Result};
use parking_lot::Mutex;

use crate::annotations::claims;
use crate::cleanup::{self, FailedPods};
use crate::drain::report_lost_volumes;
use crate::node::control_plane;
use crate::node::recheck;
use crate::observe::admission::explain_error;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, UNKNOWN_STEP, role};
use crate::state::observed;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::stall;
use crate::state::unreadable::explain_unreadable;
use crate::workloads::fail_nodes::{Afterward, StepVerdict, Suspect};
use crate::workloads::soak;

pub(crate) use finish::uncordon_last_nodes;

/// What the first preflight reports is binding for the other nodes.
pub(crate) struct Resolved {
    /// `status.image`.
    pub image: Option<ResolvedImage>,
    /// `status.contentHash`.
    pub content_hash: Option<String>,
}

/// What the step of one node has led to.
pub(crate) enum NodeUpdate {
    /// The next status entry, or `None` if the operation forgets the node because nothing has
    /// changed there.
    Entry(Option<Box<NodeStatus>>),
    /// The caller has to fail these other nodes, and then [resume](Suspended::resume) this one.
    FailOthers(Vec<Suspect>, Box<Suspended>),
}

/// A node whose step waits until other nodes have failed.
pub(crate) struct Suspended {
    node: Arc<Node>,
    before_step: NodeStatus,
    after_step: NodeStatus,
    afterward: Afterward,
}

impl Suspended {
    /// Returns the node's next entry. `failing_others` is the result of the caller's requests.
    /// After an error, the step is discarded, so that a later pass finds the suspects again.
    pub(crate) async fn resume(
        self: Box<Self>,
        reconcile: &ReconcileContext<'_>,
        failing_others: Result<()>,
    ) -> Result<Box<NodeStatus>> {
        let name = observed::name(&*self.node);
        let mut entry = if failing_others.is_ok() {
            self.after_step
        } else {
            self.before_step
        };
        let outcome = match (failing_others, self.afterward) {
            (Ok(()), Afterward::Continue(outcome)) => Ok(outcome),
            (Ok(()), Afterward::StartOver) => {
                disruption::start_over(reconcile, name, &mut entry, None).await
            }
            (Err(error), _) => Err(error),
        };
        let outcome = outcome.or_else(|error| wait_if_rejected(entry.step, error))?;
        conclude(reconcile, name, Some(&self.node), entry, outcome).await
    }
}

/// Reconciles one node. A preflight may add to `resolved`, which all nodes of the pass share.
pub(crate) async fn reconcile_node(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    before: &NodeStatus,
    resolved: &Mutex<Resolved>,
) -> Result<NodeUpdate> {
    let mut entry = before.clone();
    let node = find_node(reconcile, name, &entry).await?;
    entry.role = Some(role(&entry, node.as_deref()));
    if recheck::is_abandoned(node.as_deref(), &entry, &reconcile.owner) {
        return Ok(NodeUpdate::Entry(
            abandon_recheck(reconcile, name, entry).await?,
        ));
    }
    let outcome = match &node {
        Some(_) if entry.is_unreadable() => {
            // Its timers and its step stay as they are, for the version that knows them.
            entry.reason = Some(NodeReason::Unknown);
            entry.message = Some(UNKNOWN_STEP.to_owned());
            return Ok(NodeUpdate::Entry(Some(Box::new(entry))));
        }
        Some(node) if is_down_while_none_may_start(reconcile, node, &entry) => {
            return Ok(NodeUpdate::Entry(None));
        }
        Some(node) => match run_step(reconcile, node, &mut entry, resolved).await {
            Ok(StepVerdict::Own(outcome)) => outcome,
            Ok(StepVerdict::FailOthers(suspects, afterward)) => {
                let suspended = Suspended {
                    node: Arc::clone(node),
                    before_step: before.clone(),
                    after_step: entry,
                    afterward,
                };
                return Ok(NodeUpdate::FailOthers(suspects, Box::new(suspended)));
            }
            Err(error) => wait_if_rejected(entry.step, error)?,
        },
        None if entry.is_in_progress() => node_is_gone(reconcile, name, &entry).await?,
        None => return Ok(NodeUpdate::Entry(None)),
    };
    let entry = conclude(reconcile, name, node.as_deref(), entry, outcome).await?;
    Ok(NodeUpdate::Entry(Some(entry)))
}

/// Applies the timeouts to the outcome of a step, and returns the entry that records it.
///
/// A claim or cordon is removed before the result that follows it is written.
async fn conclude(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    node: Option<&Node>,
    mut entry: NodeStatus,
    outcome: StepOutcome,
) -> Result<Box<NodeStatus>> {
    match outcome {
        StepOutcome::Wait(WaitReason::Draining | WaitReason::DrainBlocked, _) => {}
        // The drain may have evicted an admission webhook that has no other node to run on, so a
        // rejected Pod counts as a stall.
        StepOutcome::Wait(WaitReason::PodRejected, _) if entry.internal.claim_time.is_some() => {
            stall::observe(&mut entry, 0, &reconcile.nodes, reconcile.now);
        }
        // The same goes for a Job without a Pod, because the Job controller needs that webhook too.
        _ if entry.internal.claim_time.is_some() && command::lacks_pod(reconcile, name, &entry) => {
            stall::observe(&mut entry, 0, &reconcile.nodes, reconcile.now);
        }
        _ => entry.internal.stall = None,
    }
    let timeouts = reconcile.timeouts(name, entry.step);
    let mut outcome = match timeouts.apply(&entry, outcome, reconcile.now) {
        StepOutcome::Failed(reason, why) => {
            undo::before_failure(reconcile, node, &mut entry, reason, why).await?
        }
        outcome => outcome,
    };
    if outcome.is_final() {
        report_lost_volumes(reconcile.context, &mut entry).await?;
        outcome = finish_or_wait(reconcile, name, node, &mut entry, outcome).await?;
    } else if let Some(node) = node
        && let Err(error) = disruption::restore_cordon(reconcile, node, &entry).await
    {
        // Only log the error, so that the outcome is not lost. The check before the reboot requires
        // the cordon anyway.
        tracing::warn!(%error, "failed to cordon a node again; retrying");
    }
    timeouts.record(&mut entry, outcome, reconcile.now);
    Ok(Box::new(entry))
}

/// Ends a recheck without a verdict. A node that had succeeded keeps its success, and a node that
/// had failed in an earlier attempt loses its status entry.
async fn abandon_recheck(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    mut entry: NodeStatus,
) -> Result<Option<Box<NodeStatus>>> {
    cleanup::delete_node_pods(
        reconcile.context,
        reconcile.node_op,
        name,
        FailedPods::Delete,
    )
    .await?;
    if entry.internal.recheck.take() == Some(Recheck::AfterFailure) {
        return Ok(None);
    }
    entry.internal.watched_until = None;
    let message = "The node went down after its success, and was then deleted or taken over by \
         another operation.";
    let outcome = StepOutcome::Completed(message.to_owned());
    reconcile
        .timeouts(name, None)
        .record(&mut entry, outcome, reconcile.now);
    Ok(Some(Box::new(entry)))
}

/// Releases the node and returns its result. A success is written only after the release. So if the
/// Node is unreadable, the node waits, and fails at the deadline.
async fn finish_or_wait(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    node: Option<&Node>,
    entry: &mut NodeStatus,
    outcome: StepOutcome,
) -> Result<StepOutcome> {
    let why = match finish::finish(reconcile, name, node, entry, outcome).await {
        Ok(result) => return Ok(result),
        Err(error) => explain_unreadable(&error).ok_or(error)?,
    };
    let wait = StepOutcome::wait(WaitReason::RequestRejected, why);
    match reconcile
        .timeouts(name, entry.step)
        .apply(entry, wait, reconcile.now)
    {
        failure if failure.is_final() => {
            finish::finish(reconcile, name, node, entry, failure).await
        }
        wait => Ok(wait),
    }
}

async fn run_step(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    resolved: &Mutex<Resolved>,
) -> Result<StepVerdict> {
    use StepVerdict::Own;

    if let Some(failure) = undo::pending_failure(entry) {
        return Ok(Own(failure));
    }
    if let Some(skipped) = fallback::skip_if_uncordoned(reconcile, node, entry).await? {
        return Ok(Own(skipped));
    }
    let verdict = match entry.step {
        None | Some(NodeStep::Preflight) => {
            let outcome = preflight::preflight(reconcile, node, entry, resolved).await?;
            Own(fallback::await_fallback(node, outcome))
        }
        Some(NodeStep::Unknown) => Own(StepOutcome::InProgress),
        Some(NodeStep::Waiting) => Own(preflight::waiting(reconcile, node, entry)),
        Some(NodeStep::Draining) => disruption::draining(reconcile, node, entry, resolved).await?,
        Some(NodeStep::Starting) => Own(command::starting(reconcile, node, entry).await?),
        Some(NodeStep::Running) => Own(command::running(reconcile, node, entry).await?),
        Some(NodeStep::AwaitingReboot) => {
            Own(reboot::awaiting_reboot(reconcile, node, entry).await?)
        }
        Some(NodeStep::Rebooting) => Own(reboot::rebooting(reconcile, node, entry).await?),
        Some(NodeStep::Verifying) => Own(verify::verifying(reconcile, node, entry).await?),
        Some(NodeStep::Soaking) if verify::has_expired(reconcile, node, entry).await? => {
            entry.internal.soak = None;
            Own(StepOutcome::Next(NodeStep::Verifying))
        }
        Some(NodeStep::Soaking) => {
            soak::soaking(
                reconcile,
                node,
                entry,
                verify::verify_output(reconcile, node),
            )
            .await?
        }
    };
    match verdict {
        Own(success @ StepOutcome::Completed(_)) => {
            verify::confirm(reconcile, node, entry, success)
                .await
                .map(Own)
        }
        verdict => Ok(verdict),
    }
}

/// Turns the error of a request into a wait with a deadline, if the request was rejected, found the
/// server busy, timed out or returned an unreadable object. Otherwise an admission policy or a slow
/// list could keep a node cordoned forever. An outage of the whole API server does not count
/// against the deadline.
fn wait_if_rejected(step: Option<NodeStep>, error: ApiError) -> Result<StepOutcome> {
    // A node gets no result while its command may be running.
    if step.is_some_and(NodeStep::may_run_command) {
        return Err(error);
    }
    let is_unanswered = matches!(error, ApiError::TimedOut { .. })
        || error.is(ErrorKind::TooManyRequests)
        || error.is(ErrorKind::Unavailable);
    let why = explain_error(&error)
        .or_else(|| explain_unreadable(&error))
        .or_else(|| is_unanswered.then(|| format!("The controller {error}.")));
    let why = why.ok_or(error)?;
    Ok(StepOutcome::wait(WaitReason::RequestRejected, why))
}

/// A node that has not started may be down during a pause or a stall, or outside the maintenance
/// windows, and must not time out because of that.
fn is_down_while_none_may_start(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> bool {
    !entry.is_in_progress() && reconcile.holds_back(observed::name(node)) && !node.is_ready()
}

/// Returns the Node with which the status entry started. If the cache does not have it, the API
/// server has to confirm that it is gone.
async fn find_node(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<Option<Arc<Node>>> {
    if let Some(node) = reconcile.nodes.get(name)
        && claims::is_same_node(node, entry)
    {
        return Ok(Some(Arc::clone(node)));
    }
    let node = claims::read_node(reconcile.context, name).await?;
    Ok(node
        .filter(|node| claims::is_same_node(node, entry))
        .map(Arc::new))
}

/// Handles a node in progress whose Node was deleted, or replaced by one of the same name.
///
/// Deleting a Node does not remove its etcd member. So a control-plane node keeps its slot, and
/// with it the lock of the control plane, until a replacement is Ready or the wait times out.
async fn node_is_gone(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<StepOutcome> {
    // A machine that joins under the same name must not run the command.
    command::end_unfinished_job(reconcile, name).await?;
    if control_plane::is_serialized(&reconcile.node_op.spec, role(entry, None))
        && entry.is_disrupted()
        && !control_plane::has_replacement(&reconcile.nodes, name, entry)
    {
        let message = format!(
            "Control-plane node {name} was deleted during its disruption, and counts as down \
             until a replacement is Ready."
        );
        return Ok(StepOutcome::wait(WaitReason::ControlPlaneNodeLost, message));
    }
    let message =
        format!("The Node {name} was deleted or replaced while the operation worked on it.");
    Ok(StepOutcome::failed(FailureReason::NodeReplaced, message))
}
