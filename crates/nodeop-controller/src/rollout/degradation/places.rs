//! Decides whether a node explains an unready Pod, so that the Pod does not stop the operation.

use std::collections::BTreeSet;

use api_types::baseline::Baseline;
use api_types::nodeop::NodeStatus;
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_runtime::names::short_hash;

use crate::annotations::claims::cordoned_by;
use crate::annotations::repair::needs_repair;
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::view::View;
use crate::state::observed::name;
use crate::workloads::census::Place;

/// Maximum number of unavailable nodes in a baseline. Any further one counts as having left.
const MAX_UNAVAILABLE: usize = 1000;

/// The nodes at the time of a comparison.
pub(super) struct Places<'a> {
    reconcile: &'a ReconcileContext<'a>,
    view: View<'a>,
    /// `true` if a Pod without a node may be waiting for a node that has left since the count. A
    /// machine that was off all along explains nothing, or it would hide every preemption.
    has_lost_node: bool,
    /// `true` while a drain may move Pods to nodes that still run a failed image.
    trusts_only_rebooted_nodes: bool,
}

impl<'a> Places<'a> {
    pub(super) fn new(
        reconcile: &'a ReconcileContext<'a>,
        view: &View<'a>,
        baseline: &Baseline,
        is_end: bool,
    ) -> Self {
        let were_unavailable: BTreeSet<&str> =
            baseline.unavailable_nodes.split_whitespace().collect();
        let has_left = |node: &Node| {
            // A node that an administrator has cordoned keeps its Pods until it is drained.
            let was_drained = view
                .entries
                .get(name(node))
                .is_some_and(NodeStatus::has_started);
            !is_available(reconcile, view, node)
                && (was_drained || !were_unavailable.contains(node_id(node).as_str()))
        };
        Self {
            reconcile,
            view: *view,
            has_lost_node: count_nodes(view, &baseline.time) < baseline.nodes
                || nodes_since(view, &baseline.time).any(has_left),
            trusts_only_rebooted_nodes: baseline.follows_failure && !is_end,
        }
    }

    pub(super) fn locate(&self, pod: &Pod) -> Place {
        let Self {
            reconcile, view, ..
        } = self;
        let is_explained = match (pod.node_name(), reconcile.host_of(pod)) {
            (None, _) => self.has_lost_node,
            (Some(_), None) => true,
            (Some(_), Some(host)) if !is_available(reconcile, view, host) => true,
            (Some(name), Some(host)) => {
                let has_succeeded = view
                    .entries
                    .get(name)
                    .is_some_and(NodeStatus::has_succeeded);
                if has_succeeded || reconcile.is_upgraded(name) {
                    return Place::Rebooted;
                }
                needs_repair(&reconcile.node_op.spec, host)
            }
        };
        if is_explained || self.trusts_only_rebooted_nodes {
            Place::Explained
        } else {
            Place::Elsewhere
        }
    }
}

/// Returns `true` if the node is in service. The cache may still show the cordon of a node that has
/// just succeeded, and not yet that of a node that has just started.
fn is_available(reconcile: &ReconcileContext<'_>, view: &View<'_>, node: &Node) -> bool {
    match view.entries.get(name(node)) {
        Some(entry) if entry.is_in_progress() || entry.has_failed_after_command() => false,
        Some(entry)
            if entry.has_succeeded() && cordoned_by(node).as_ref() == Some(&reconcile.owner) =>
        {
            node.is_ready()
        }
        _ => node.is_schedulable(),
    }
}

/// Returns the Nodes that have existed since this time.
fn nodes_since<'a>(view: &View<'a>, time: &Time) -> impl Iterator<Item = &'a Node> {
    view.nodes
        .values()
        .map(AsRef::as_ref)
        .filter(move |node| node.metadata.creation_timestamp.as_ref() <= Some(time))
}

/// Returns the number of Nodes that have existed since this time.
pub(super) fn count_nodes(view: &View<'_>, time: &Time) -> u32 {
    u32::try_from(nodes_since(view, time).count()).unwrap_or(u32::MAX)
}

/// Returns [`Baseline::unavailable_nodes`].
pub(super) fn unavailable_nodes(reconcile: &ReconcileContext<'_>, view: &View<'_>) -> String {
    view.nodes
        .values()
        .filter(|node| !is_available(reconcile, view, node))
        .map(|node| node_id(node))
        .take(MAX_UNAVAILABLE)
        .collect::<Vec<_>>()
        .join(" ")
}

fn node_id(node: &Node) -> String {
    format!("{:.8}", short_hash(&[name(node)]))
}
