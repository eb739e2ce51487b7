//! Decides which nodes get a guarded change before all others. Pure.
//!
//! An upgrade starts with the control plane, because no kubelet may be newer than its API server. A
//! change with `fallbackAfterSeconds` has no such constraint, and a bad one would take the API
//! server down first. So its order is:
//!
//! 1. The nodes that an earlier operation has left failed or unverified. Their damage may block the
//!    drains of other nodes, and an unverified change must not spread.
//! 2. One worker, unless one has succeeded already. A worker that is skipped has tried nothing.
//! 3. The control plane, and then the other workers, as in every operation.
//!
//! In the first two stages, only one node is in progress. A node that is down or protected holds
//! back no other node.

use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::Node;

use crate::annotations::commands;
use crate::annotations::repair::needs_repair;
use crate::rollout::view::View;
use crate::state::observed::unsuitable;

/// The only nodes that may start, one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstNodes {
    Failed,
    Workers,
}

impl FirstNodes {
    /// Returns `None` if the usual order applies.
    pub(super) fn find(view: &View<'_>, selected: &[(&String, &Node)]) -> Option<Self> {
        if !applies(view) {
            return None;
        }
        let exist = |first: Self| {
            let mut nodes = selected.iter();
            nodes
                .any(|(name, node)| first.include(view, node) && is_worth_waiting(view, name, node))
        };
        if exist(Self::Failed) {
            return Some(Self::Failed);
        }
        let mut entries = view.entries.iter();
        let has_passed_worker = entries
            .any(|(name, entry)| entry.has_succeeded() && !view.is_control_plane(name, entry));
        (!has_passed_worker && exist(Self::Workers)).then_some(Self::Workers)
    }

    pub(super) fn include(self, view: &View<'_>, node: &Node) -> bool {
        match self {
            Self::Failed => {
                needs_repair(&view.node_op.spec, node)
                    || commands::remainder(view.node_op, node).is_some()
            }
            Self::Workers => !node.is_control_plane(),
        }
    }
}

/// Moves the nodes that go first to the front, for an operation that has not started.
pub(super) fn move_to_front(view: &View<'_>, selected: &mut [(&String, &Node)]) {
    if !applies(view) {
        return;
    }
    let worker = selected
        .iter()
        .filter(|(name, node)| !node.is_control_plane() && is_worth_waiting(view, name, node))
        .map(|(name, _)| *name)
        .next();
    selected.sort_by_cached_key(|(name, node)| {
        let has_failed = FirstNodes::Failed.include(view, node);
        (!has_failed, !has_failed && Some(*name) != worker)
    });
}

fn applies(view: &View<'_>) -> bool {
    let spec = &view.node_op.spec;
    spec.fallback_after_seconds.is_some() && !spec.advanced.require_control_plane
}

/// Returns `true` if the node is in progress, or is going to start. Another operation that is busy
/// with the node may be rebooting it, so its readiness says nothing then.
fn is_worth_waiting(view: &View<'_>, name: &str, node: &Node) -> bool {
    match view.entries.get(name) {
        Some(entry) if entry.is_finished() => false,
        Some(entry) if entry.is_in_progress() => true,
        Some(_) | None => {
            (node.is_ready() || view.busy_nodes.contains_key(name))
                && !node.is_protected()
                && unsuitable(node).is_none()
        }
    }
}
