//! The parts of a pass that work on the entries of all nodes.

use std::collections::BTreeMap;
use std::mem;

use api_types::nodeop::{NodeOp, NodeOpStatus, NodePhase, NodeStatus, NodeStep};
use futures::{StreamExt as _, stream};
use kube::ResourceExt as _;
use operator_runtime::api::{ApiError, Result};
use tracing::Instrument as _;

use crate::cleanup::{self, FailedPods};
use crate::context::Context;
use crate::node::steps::reconcile_node;
use crate::objects::role_of;
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::selection::{self, Selection};
use crate::state::entry::{StepOutcome, is_finished, is_in_progress, new_entry};

/// Number of nodes that are reconciled concurrently.
const NODES_AT_ONCE: usize = 16;

pub(super) type Entries = BTreeMap<String, NodeStatus>;
pub(super) type Errors = BTreeMap<String, ApiError>;

/// Reconciles all unfinished nodes. An error on one node leaves its status entry as it was, and
/// does not stop the others.
pub(super) async fn reconcile_nodes(
    pass: &ReconcileContext<'_>,
    before: &Entries,
) -> (Entries, Errors) {
    let reconciles: Vec<_> = before
        .iter()
        .filter(|(_, entry)| !is_finished(entry))
        .map(|(name, entry)| async move {
            let span = tracing::info_span!("node", node = name);
            let result = reconcile_node(pass, name, entry).instrument(span).await;
            (name.clone(), result)
        })
        .collect();
    let mut results = stream::iter(reconciles).buffer_unordered(NODES_AT_ONCE);
    let mut entries = before.clone();
    let mut errors = BTreeMap::new();
    while let Some((name, result)) = results.next().await {
        match result {
            Ok(Some(entry)) => {
                entries.insert(name, entry);
            }
            Ok(None) => {
                entries.remove(&name);
            }
            Err(error) => {
                tracing::warn!(node = name, %error, "failed to reconcile a node; retrying");
                pass.context.metrics.reconciles.count_error(&error);
                errors.insert(name, error);
            }
        }
    }
    for (name, failed) in mem::take(&mut *pass.failed_upgraded_nodes.lock().await) {
        // A node that has just rebooted is verified again, and gets its result from that.
        if entries.get(&name).is_none_or(is_finished) {
            entries.insert(name, failed);
        }
    }
    (entries, errors)
}

/// Records the selection in the status entries, and forgets nodes that will no longer start.
pub(super) async fn apply_selection(
    pass: &ReconcileContext<'_>,
    selection: &Selection,
    entries: &mut Entries,
) -> Result<()> {
    let forgotten: Vec<String> = entries
        .extract_if(.., |name, entry| {
            !is_finished(entry) && !is_in_progress(entry) && !selection.keeps(name)
        })
        .map(|(name, _)| name)
        .collect();
    for name in forgotten {
        cleanup::delete_node_pods(pass.context, pass.node_op, &name, FailedPods::Delete).await?;
    }
    let first_step = if pass.node_op.spec.disrupts() {
        NodeStep::Draining
    } else {
        NodeStep::Starting
    };
    let preflights = selection
        .preflight
        .iter()
        .map(|name| (name, NodeStep::Preflight));
    let starts = selection.start.iter().map(|name| (name, first_step));
    for (name, step) in preflights.chain(starts) {
        let node = pass.nodes.get(name);
        let entry = entries.entry(name.clone()).or_insert_with(|| NodeStatus {
            role: node.map(|node| role_of(node)),
            joined_later: node.is_some_and(|node| selection::has_joined_later(pass.node_op, node)),
            ..new_entry(step, node.and_then(|node| node.uid()), pass.now)
        });
        let timeouts = pass.timeouts(name, Some(step));
        timeouts.record(entry, StepOutcome::Next(step), pass.now);
    }
    for (name, outcome) in &selection.results {
        let entry = entries.entry(name.clone()).or_default();
        pass.timeouts(name, None)
            .record(entry, outcome.clone(), pass.now);
    }
    Ok(())
}

/// Call this only after the status is written. If the Pods were deleted first and the write hit a
/// conflict, the next pass would run them again.
pub(super) async fn delete_pods_of_completed_nodes(
    context: &Context,
    before: &NodeOpStatus,
    written: &NodeOp,
) -> Result<()> {
    for (name, entry) in written
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
    {
        let was_unfinished = before
            .node_statuses
            .get(name)
            .is_some_and(|previous| !is_finished(previous));
        if was_unfinished && entry.phase == NodePhase::Completed {
            cleanup::delete_node_pods(context, written, name, FailedPods::Delete).await?;
        }
    }
    Ok(())
}
