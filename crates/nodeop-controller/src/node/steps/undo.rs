//! Delays the failure of a node until it has undone its change; see [`unconfirmed`].

use api_types::NodeExt as _;
use api_types::nodeop::{
    NodeReason, NodeState, NodeStatus, NodeStep, PendingFailure, UnconfirmedChange,
};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::text::one_line;

use crate::annotations::claims::{self, claimed_by};
use crate::node::unconfirmed::{self, Progress, describe_unresolved, until};
use crate::objects::watchdog::Resolution;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{MAX_MESSAGE_BYTES, StepOutcome, failure, set_warning};
use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::text::{CHANGE_HAS_STAYED, sentences};

/// Returns the failure that replaces the node's step once it is recorded.
pub(super) fn pending_failure(entry: &NodeStatus) -> Option<StepOutcome> {
    let failure = entry.pending_failure()?.clone();
    let why = Explanation {
        cause: failure.cause,
        next_step: failure.next_step,
    };
    // The node has failed even if this version does not know the reason.
    let reason = FailureReason::from_node_reason(failure.reason)
        .unwrap_or(FailureReason::Unresolved(WaitReason::FallbackPending));
    Some(StepOutcome::Failed(reason, why))
}

/// Returns the failure with what has become of the node's change, or the wait for that.
pub(super) async fn before_failure(
    reconcile: &ReconcileContext<'_>,
    node: Option<&Node>,
    entry: &mut NodeStatus,
    reason: FailureReason,
    why: Explanation,
) -> Result<StepOutcome> {
    let node_op = reconcile.node_op;
    let is_image = node_op.purpose().boots_new_image();
    let result = match (change(reconcile, node, entry), node) {
        (Change::None, _) => return Ok(StepOutcome::Failed(reason, why)),
        (Change::Confirmed, _) => CHANGE_HAS_STAYED.into(),
        (Change::Unconfirmed, None) => describe_unresolved(node_op).into(),
        (Change::Unconfirmed, Some(node)) => match cancel(reconcile, node, entry).await? {
            Progress::Resolved(_) if is_image => {
                record_cancelled_image(entry);
                return Ok(StepOutcome::Failed(reason, why));
            }
            Progress::Resolved(text) => text.into(),
            Progress::Failed(result) | Progress::FellBack(result) => result,
            Progress::Pending(cause) => {
                return Ok(wait(reconcile, node, entry, reason, &why, &cause));
            }
        },
    };
    // What the node is left with matters more than the end of a long output.
    let room = (MAX_MESSAGE_BYTES * 4 / 5).saturating_sub(result.cause.len());
    let why = Explanation {
        cause: sentences([one_line(&why.cause, room).as_str(), &result.cause]),
        next_step: result.next_step.or(why.next_step),
    };
    Ok(StepOutcome::Failed(reason, why))
}

/// What a node that fails has of the command.
enum Change {
    /// Nothing that a Pod could undo.
    None,
    Unconfirmed,
    Confirmed,
}

fn change(reconcile: &ReconcileContext<'_>, node: Option<&Node>, entry: &NodeStatus) -> Change {
    if entry.state == Some(NodeState::Unchanged) || entry.has_fallen_back() {
        return Change::None;
    }
    if entry.internal.unconfirmed.is_some() {
        return Change::Unconfirmed;
    }
    let has_rebooted = entry.step.is_some_and(NodeStep::has_finished_reboot);
    if reconcile.node_op.purpose().boots_new_image() {
        let may_have_written = entry.step.is_some_and(NodeStep::has_created_job)
            || entry.state == Some(NodeState::Changed);
        // After the reboot, and on a node that is down, only the watchdog can undo the image.
        if may_have_written && !has_rebooted && node.is_some_and(Node::is_ready) {
            return Change::Unconfirmed;
        }
    } else if has_rebooted && reconcile.node_op.spec.fallback_after_seconds.is_some() {
        return Change::Confirmed;
    }
    Change::None
}

fn record_cancelled_image(entry: &mut NodeStatus) {
    entry.state = Some(NodeState::Unchanged);
    entry.internal.is_undone = true;
    // The report of a successful Job is about the watchdog, which is gone.
    if entry.step.is_some_and(NodeStep::has_finished_command) {
        entry.report = None;
        set_warning(entry, NodeReason::CommandWarning, None);
    }
}

async fn cancel(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &NodeStatus,
) -> Result<Progress> {
    let name = cached.name_any();
    let timeouts = reconcile.timeouts(&name, entry.step);
    let unresolved = Ok(Progress::Failed(
        describe_unresolved(reconcile.node_op).into(),
    ));
    if timeouts.has_awaited_restore(entry, cached.is_ready(), reconcile.now) {
        return unresolved;
    }
    // The failure has to be in the status first. Otherwise, a drain that finishes after all could
    // reboot a node that has undone its change.
    if entry.pending_failure().is_none() {
        return Ok(Progress::Pending(String::new()));
    }
    let live = claims::read_node(reconcile.context, &name).await?;
    let Some(node) = live.filter(|node| claimed_by(node).as_ref() == Some(&reconcile.owner)) else {
        return unresolved;
    };
    unconfirmed::resolve(
        reconcile.context,
        reconcile.node_op,
        &node,
        Resolution::Cancel,
    )
    .await
}

/// Records the failure, and returns the wait. `cause` says what holds up the Pod.
fn wait(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    reason: FailureReason,
    why: &Explanation,
    cause: &str,
) -> StepOutcome {
    let failure = PendingFailure {
        reason: reason.into(),
        cause: failure(&why.cause),
        next_step: why.next_step.as_deref().map(failure),
    };
    entry.internal.unconfirmed = Some(UnconfirmedChange {
        failure: Some(failure),
    });
    let end = reconcile
        .timeouts(&node.name_any(), entry.step)
        .deadline(entry, WaitReason::FallbackPending, reconcile.now)
        .unwrap_or(reconcile.now);
    let what = if reconcile.node_op.purpose().boots_new_image() {
        "A Pod selects the running system for the next boot"
    } else {
        "The node has failed, and undoes its change"
    };
    let what = format!("{what}, {}", until(end));
    let message = sentences([what.as_str(), cause, &why.cause]);
    StepOutcome::wait(WaitReason::FallbackPending, message)
}
