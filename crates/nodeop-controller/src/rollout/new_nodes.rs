//! The rules of `includeNewNodes`: when a finished operation continues, and which status entries it
//! forgets. `selection` decides which new nodes start. Pure functions.

use api_types::agent::NodeRole;
use api_types::conditions::{Reason, types};
use api_types::nodeop::{NodeOp, NodeOpStatus, NodePhase, NodeStatus};
use operator_runtime::conditions;

use crate::annotations::claims::is_same_node;
use crate::rollout::selection::Selection;
use crate::rollout::view::View;

/// Returns why new nodes are not included although the spec asks for them.
pub(crate) fn exclusion(view: &View<'_>, selection: &Selection) -> Option<String> {
    if !view.node_op.spec.rollout.include_new_nodes {
        return None;
    }
    if let Some((name, _)) = view.entries.iter().find(|(_, entry)| entry.is_lost()) {
        return Some(format!(
            "No new node is included, because {name} disappeared while the operation was working \
             on it."
        ));
    }
    let has_stopped = selection.stop.is_some() || has_finished_early(view.node_op);
    has_stopped.then(|| "No new node is included, because the operation has stopped.".to_owned())
}

/// Returns `true` if the operation has finished before it ran out of nodes, or was adopted or
/// restored.
fn has_finished_early(node_op: &NodeOp) -> bool {
    let Some(status) = &node_op.status else {
        return false;
    };
    let complete = conditions::find(&status.conditions, types::COMPLETE);
    match complete.and_then(Reason::from_condition) {
        Some(Reason::Adopted | Reason::Restored) => true,
        // `ReconcileFailed` remains if a request was rejected while the operation was about to
        // resume.
        Some(Reason::Completed | Reason::NodeFailed | Reason::ReconcileFailed) => false,
        _ => status.completion_time.is_some(),
    }
}

/// Returns `true` if a finished operation has work again: a node that it has not seen, or counts
/// that still include pruned status entries.
pub(crate) fn has_work(view: &View<'_>, selection: &Selection) -> bool {
    let status = view.node_op.status.as_ref();
    let counts = status.and_then(|status| status.summary.as_ref());
    let counted = counts.map_or(0, |counts| counts.completed + counts.failed);
    let has_unseen_nodes = !(selection.pending.is_empty()
        && selection.start.is_empty()
        && selection.results.is_empty());
    has_unseen_nodes || usize::try_from(counted) != Ok(view.entries.len())
}

/// Returns the finished nodes whose Node the cache no longer shows. A failed control-plane node
/// stays, because it holds back the workers.
pub(crate) fn deleted_nodes<'a>(view: &View<'a>) -> Vec<(&'a String, &'a NodeStatus)> {
    let is_deleted = |(name, entry): &(&String, &NodeStatus)| {
        let is_failed_control_plane =
            entry.phase == NodePhase::Failed && entry.role == Some(NodeRole::ControlPlane);
        let node = view.nodes.get(*name);
        entry.is_finished()
            && !is_failed_control_plane
            && !node.is_some_and(|node| is_same_node(node, entry))
    };
    view.entries.iter().filter(is_deleted).collect()
}

/// Removes the status entry of a deleted Node. Its failure still counts, or replacing each failed
/// machine would let a bad command run forever.
pub(crate) fn prune(status: &mut NodeOpStatus, name: &str) {
    let entry = status.node_statuses.remove(name);
    if entry.as_ref().is_some_and(NodeStatus::is_failed_worker) {
        let scope = status.scope.get_or_insert_default();
        scope.pruned_failures = Some(scope.pruned_failures.unwrap_or_default().saturating_add(1));
    }
}
