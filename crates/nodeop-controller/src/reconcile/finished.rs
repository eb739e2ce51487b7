//! The pass over an operation that has finished.

use api_types::nodeop::{NodeOp, NodeOpStatus};
use api_types::rollout::RolloutStatus;
use kube::ResourceExt as _;
use operator_runtime::api::Result;

use super::cached_view::with_view;
use super::late_fallbacks;
use super::store::{AfterPass, CONFLICT};
use crate::cleanup;
use crate::context::Context;
use crate::rollout::selection;
use crate::rollout::view::View;
use crate::rollout::{after_last_node, fallbacks, new_nodes, restore};
use crate::state::requeue::Outcome;

/// Cleans up after a finished operation. Unless the operation includes new nodes, or waits for its
/// post-rollout Job or for a fallback, it is reconciled again only after an edit, and that only
/// updates `observedGeneration`.
pub(super) async fn clean_up(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    let uid = node_op.uid().unwrap_or_default();
    let generation = node_op.metadata.generation;
    let status = node_op.status.clone().unwrap_or_default();
    let requests = &context.requests;
    context.metrics.operations.record(node_op, &status);
    if !cleanup::clean_up(context, node_op).await? {
        return Ok(CONFLICT);
    }
    cleanup::shorten_job_ttls(context, node_op).await?;
    let exclusion = with_new_nodes(context, node_op, |view| {
        new_nodes::exclusion(view, &selection::select(view))
    });
    let post_rollout = after_last_node::advance(context, node_op).await?;
    let rollout = RolloutStatus {
        new_nodes_excluded: exclusion.flatten(),
        after_last_node: post_rollout.state,
        ..status.rollout.clone().unwrap_or_default()
    };
    let acknowledged = NodeOpStatus {
        observed_generation: generation,
        rollout: Some(rollout).filter(|rollout| *rollout != RolloutStatus::default()),
        ..status.clone()
    };
    if acknowledged != status
        && requests
            .write_status(node_op, &acknowledged)
            .await?
            .is_none()
    {
        return Ok(CONFLICT);
    }
    restore::record_end(context, node_op).await?;
    if let Some(delay) = post_rollout.recheck {
        return Ok(AfterPass::Done(Outcome::Waiting(delay)));
    }
    if node_op.spec.rollout.include_new_nodes
        || fallbacks::are_pending(node_op)
        || late_fallbacks::is_watching(context, node_op)
    {
        context.pacing.pause(node_op);
        return Ok(AfterPass::Done(Outcome::Idle));
    }
    context.pacing.finish(&uid, generation);
    Ok(AfterPass::Done(Outcome::Finished))
}

/// Calls `decide` with the cached Nodes, if the operation includes new nodes.
pub(super) fn with_new_nodes<T>(
    context: &Context,
    node_op: &NodeOp,
    decide: impl FnOnce(&View<'_>) -> T,
) -> Option<T> {
    if !node_op.spec.rollout.include_new_nodes {
        return None;
    }
    with_view(context, node_op, decide)
}

/// Returns `true` if a finished operation has to continue because of `includeNewNodes`.
pub(super) fn has_new_nodes(context: &Context, node_op: &NodeOp) -> bool {
    let has_work = with_new_nodes(context, node_op, |view| {
        let selection = selection::select(view);
        new_nodes::exclusion(view, &selection).is_none() && new_nodes::has_work(view, &selection)
    });
    has_work.unwrap_or_default()
}
