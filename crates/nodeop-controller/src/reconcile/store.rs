//! Reads the NodeOp from the API server, and writes its status. Both say what follows the pass,
//! because the NodeOp may have changed or disappeared.

use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOp, NodeOpStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::stored::{self, Stored};

use super::status_change::{excerpts, with_changes_as_stored};
use crate::cleanup;
use crate::context::{Context, WatchedNodeOp};
use crate::observe::admission::explain_error;
use crate::rollout::{audit, restore, status};
use crate::state::blocker::Blocker;
use crate::state::requeue::Outcome;

/// What follows a pass.
pub(super) enum AfterPass {
    /// Another pass, over the NodeOp as it was just written.
    Again(Box<NodeOp>),
    /// The reconcile ends.
    Done(Outcome),
}

/// Another client has changed the NodeOp since it was read.
pub(super) const CONFLICT: AfterPass = AfterPass::Done(Outcome::Interrupted);

/// Returns the NodeOp for the first pass, unless this reconcile is not needed.
pub(super) async fn load(context: &Context, watched: &WatchedNodeOp) -> Result<AfterPass> {
    let uid = watched.uid().unwrap_or_default();
    let generation = watched.metadata.generation;
    if context.pacing.is_finished(&uid, generation) && !restore::lacks_record(watched) {
        return Ok(AfterPass::Done(Outcome::Finished));
    }
    if let Some(pause) = context.pacing.remaining_pause(&uid) {
        return Ok(AfterPass::Done(Outcome::Waiting(pause)));
    }
    match context.recent_reads.take(watched) {
        Some(node_op) => Ok(AfterPass::Again(node_op)),
        None => read(context, watched).await,
    }
}

/// Reads the NodeOp from the API server, because the watch has only its metadata.
///
/// Reconciles start with this request, so its failures are also how an outage of the API server is
/// noticed.
async fn read(context: &Context, node_op: &impl kube::Resource) -> Result<AfterPass> {
    let requests = &context.requests;
    let started = requests.now();
    let found = stored::read_again::<NodeOp>(requests, node_op).await;
    match &found {
        Ok(_) => context.outages.answered(requests.now()),
        Err(_) => context.outages.failed(started),
    }
    Ok(match found? {
        Some(Stored::Readable(node_op)) => {
            context
                .recent_reads
                .record_read(node_op.uid().unwrap_or_default());
            AfterPass::Again(Box::new(node_op))
        }
        Some(Stored::Unreadable(unreadable)) => {
            let reason = if unreadable.is_in_status {
                Reason::ReconcileFailed.as_str()
            } else {
                Reason::InvalidSpec.as_str()
            };
            unreadable
                .reject::<NodeOp>(requests, types::PROGRESSING, reason)
                .await?;
            AfterPass::Done(Outcome::Idle)
        }
        None => AfterPass::Done(Outcome::Finished),
    })
}

/// Adds the finalizer, and repeats the pass with the NodeOp that has it.
pub(super) async fn add_finalizer(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    cleanup::add_finalizer(context, node_op).await?;
    read(context, node_op).await
}

/// Writes the status if it has changed, and logs and publishes the changes. Returns `None` after a
/// conflict.
pub(super) async fn write_status(
    context: &Context,
    node_op: &NodeOp,
    mut after: NodeOpStatus,
) -> Result<Option<Box<NodeOp>>> {
    let requests = &context.requests;
    let metrics = &context.metrics;
    let now = requests.now();
    let before = status::stored(node_op);
    after.last_updated.clone_from(&before.last_updated);
    // Most passes change nothing, and need no conversion.
    if after != *before {
        after = with_changes_as_stored(&before, after);
    }
    metrics.operations.record(node_op, &after);
    if after == *before {
        return Ok(Some(Box::new(node_op.clone())));
    }
    after.last_updated = Some(Time(now));
    let [from, to] = excerpts(&before, &after);
    let written = requests.change_status(node_op, Some(&from), &to).await;
    if matches!(written, Ok(None)) {
        metrics.reconciles.status_conflicts.inc();
        return Ok(None);
    }
    // Report the changes even after an error. The write may have taken effect, and then no later
    // pass would report them.
    audit::log_transitions(&before, &after);
    for report in audit::events(&node_op.spec, &before, &after) {
        let regarding = node_op.object_ref(&());
        requests.publish(regarding, "Operate", report).await;
    }
    let written = written?;
    metrics.reconciles.status_writes.inc();
    metrics.changed(&before, &after, now);
    Ok(written.map(Box::new))
}

/// Writes to the status why the controller cannot reconcile the operation, and leaves the node
/// entries unchanged.
pub(super) async fn block(
    context: &Context,
    node_op: &NodeOp,
    reason: Reason,
    message: String,
) -> Result<AfterPass> {
    let mut after = node_op.status.clone().unwrap_or_default();
    let blocker = Blocker::new(reason, message);
    status::block(
        &mut after,
        node_op.metadata.generation,
        blocker,
        context.requests.now(),
    );
    write_status(context, node_op, after).await?;
    Ok(AfterPass::Done(Outcome::Idle))
}

/// Shows in the status that the API server has rejected a request of this pass.
pub(super) async fn report_rejection(
    context: &Context,
    node_op: &NodeOp,
    reconcile: Result<AfterPass>,
) -> Result<AfterPass> {
    if let Some(why) = reconcile.as_ref().err().and_then(explain_error) {
        block(context, node_op, Reason::ReconcileFailed, why).await?;
    }
    reconcile
}
