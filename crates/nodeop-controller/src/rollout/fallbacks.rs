//! Keeps the status of an upgrade's NodeOp true after a node has failed: says when the node is
//! going to fall back, and later that it has, or that it no longer will. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{FallbackPhase, NodeFallback, NodeOpStatus, NodeStatus};
use k8s_openapi::api::core::v1::Node;
use operator_runtime::text::one_line;

use crate::annotations::claims::is_same_node;
use crate::annotations::verification;
use crate::state::entry::MAX_MESSAGE_BYTES;
use crate::state::observed::is_cordoned;
use crate::state::text::sentences;

/// Returns `true` if a node is still going to fall back, so that the status has to follow it.
pub(crate) fn are_pending(status: &NodeOpStatus) -> bool {
    status.node_statuses.values().any(is_pending)
}

fn is_pending(entry: &NodeStatus) -> bool {
    let phase = entry.fallback.as_ref().map(|fallback| fallback.phase);
    phase == Some(FallbackPhase::Pending)
}

/// Updates the status entries with a pending fallback from their Nodes, which have to be read from
/// the API server. A cache may not show the annotation yet, and the fallback would look cancelled.
pub(crate) fn follow(status: &mut NodeOpStatus, nodes: &BTreeMap<String, Option<Node>>) {
    for (name, node) in nodes {
        let Some(entry) = status.node_statuses.get_mut(name) else {
            continue;
        };
        let node = node.as_ref().filter(|node| is_same_node(node, entry));
        let fallback = current(node);
        if entry.fallback.as_ref() == Some(&fallback) {
            continue;
        }
        let cordon = if node.is_some_and(is_cordoned) {
            "The node is cordoned"
        } else {
            ""
        };
        let failure = entry.internal.failure.as_deref().unwrap_or_default();
        let message = sentences([failure, cordon, &fallback.describe(name)]);
        entry.message = Some(one_line(&message, MAX_MESSAGE_BYTES));
        entry.fallback = Some(fallback);
    }
}

/// Returns the nodes with a pending fallback whose cached Node says something else.
pub(crate) fn possibly_outdated<'a>(
    status: &'a NodeOpStatus,
    cached: &'a BTreeMap<String, Arc<Node>>,
) -> impl Iterator<Item = &'a String> {
    status
        .node_statuses
        .iter()
        .filter(|(name, entry)| {
            let node = cached.get(*name).map(AsRef::as_ref);
            is_pending(entry) && entry.fallback != Some(current(node))
        })
        .map(|(name, _)| name)
}

/// Returns the state of a fallback that was pending. `node` is `None` if the Node is gone.
fn current(node: Option<&Node>) -> NodeFallback {
    // The annotation may name an earlier upgrade, if this one has only verified the node again.
    if let Some(fallback) = node.and_then(verification::fallback) {
        return fallback.to_status();
    }
    let has_fallen_back = node
        .and_then(NextBoot::from_node)
        .is_some_and(|next_boot| next_boot.installation == Installation::FellBack);
    NodeFallback {
        phase: if has_fallen_back {
            FallbackPhase::Completed
        } else {
            FallbackPhase::Cancelled
        },
        time: None,
    }
}
