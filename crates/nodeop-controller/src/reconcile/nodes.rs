//! The parts of a pass that work on the entries of all nodes.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::nodeop::{NodeOp, NodeOpStatus, NodePhase, NodeStatus, NodeStep};
use futures::{StreamExt as _, stream};
use kube::ResourceExt as _;
use operator_runtime::api::{ApiError, Result};
use parking_lot::Mutex;
use tracing::Instrument as _;

use crate::cleanup::{self, FailedPods};
use crate::context::Context;
use crate::node::steps::{NodeUpdate, Resolved, reconcile_node, uncordon_last_nodes};
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::selection::{self, Selection};
use crate::state::entry::{StepOutcome, new_entry};
use crate::state::image;
use crate::workloads::fail_nodes::fail_suspects;

/// Number of nodes that are reconciled concurrently.
const NODES_AT_ONCE: usize = 16;

pub(super) type Entries = BTreeMap<String, NodeStatus>;
pub(super) type Errors = BTreeMap<String, ApiError>;

/// What the steps of all nodes have led to.
pub(super) struct Acted {
    pub entries: Entries,
    /// The nodes whose entries are unchanged because of an error.
    pub errors: Errors,
    /// What the status had, with what the preflights have added.
    pub resolved: Resolved,
}

/// Runs the steps of all unfinished nodes. An error on one node does not stop the others.
pub(super) async fn act(reconcile: &ReconcileContext<'_>, mut entries: Entries) -> Result<Acted> {
    let status = reconcile.node_op.status.as_ref();
    let resolved = Mutex::new(Resolved {
        image: image::recorded(reconcile.node_op).cloned(),
        content_hash: status.and_then(|status| status.content_hash.clone()),
    });
    let span = |name: &str| tracing::info_span!("node", node = name);
    let reconciles: Vec<_> = entries
        .iter()
        .filter(|(_, entry)| !entry.is_finished())
        .map(async |(name, entry)| {
            // The future is large, so only those that have started take their memory.
            let update = Box::pin(reconcile_node(reconcile, name, entry, &resolved));
            (name.clone(), update.instrument(span(name)).await)
        })
        .collect();
    let updates: Vec<_> = stream::iter(reconciles)
        .buffer_unordered(NODES_AT_ONCE)
        .collect()
        .await;

    let mut errors = Errors::new();
    let mut failed_suspects = Entries::new();
    for (name, update) in updates {
        let entry = match update {
            Ok(NodeUpdate::Entry(entry)) => Ok(entry),
            Ok(NodeUpdate::FailOthers(suspects, node)) => {
                let result = fail_suspects(reconcile, suspects, &mut failed_suspects).await;
                Box::pin(node.resume(reconcile, result))
                    .instrument(span(&name))
                    .await
                    .map(Some)
            }
            Err(error) => Err(error),
        };
        match entry {
            Ok(Some(entry)) => {
                entries.insert(name, *entry);
            }
            Ok(None) => {
                entries.remove(&name);
            }
            Err(error) => {
                tracing::warn!(node = name, %error, "failed to reconcile a node; retrying");
                reconcile.context.metrics.reconciles.count_error(&error);
                errors.insert(name, error);
            }
        }
    }
    // A node that has just rebooted is verified again, and gets its result from that.
    failed_suspects.retain(|name, _| entries.get(name).is_none_or(NodeStatus::is_finished));
    entries.extend(failed_suspects);
    uncordon_last_nodes(reconcile, &mut entries).await?;
    Ok(Acted {
        entries,
        errors,
        resolved: resolved.into_inner(),
    })
}

/// Records the selection in the status entries, and forgets nodes that will no longer start.
pub(super) async fn apply_selection(
    reconcile: &ReconcileContext<'_>,
    selection: &Selection,
    entries: &mut Entries,
) -> Result<()> {
    let forgotten: Vec<String> = entries
        .extract_if(.., |name, entry| {
            !entry.is_finished() && !entry.is_in_progress() && !selection.keeps(name)
        })
        .map(|(name, _)| name)
        .collect();
    for name in forgotten {
        cleanup::delete_node_pods(
            reconcile.context,
            reconcile.node_op,
            &name,
            FailedPods::Delete,
        )
        .await?;
    }
    let first_step = if reconcile.node_op.spec.disrupts() {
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
        let node = reconcile.nodes.get(name);
        let entry = entries.entry(name.clone()).or_insert_with(|| NodeStatus {
            role: node.map(|node| node.role()),
            joined_later: node
                .is_some_and(|node| selection::has_joined_later(reconcile.node_op, node)),
            ..new_entry(step, node.and_then(|node| node.uid()), reconcile.now)
        });
        let timeouts = reconcile.timeouts(name, Some(step));
        timeouts.record(entry, StepOutcome::Next(step), reconcile.now);
    }
    for (name, outcome) in &selection.results {
        let entry = entries.entry(name.clone()).or_default();
        reconcile
            .timeouts(name, None)
            .record(entry, outcome.clone(), reconcile.now);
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
            .is_some_and(|previous| !previous.is_finished());
        if was_unfinished && entry.phase == NodePhase::Completed {
            cleanup::delete_node_pods(context, written, name, FailedPods::Delete).await?;
        }
    }
    Ok(())
}
