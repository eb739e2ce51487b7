//! Keeps the status of an upgrade's NodeOp true after a node has failed: says when the node is
//! going to fall back, and later that it has, or that it no longer will. Also says when a node that
//! was down has come back, and when an administrator has rolled a node back. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::detection::current_boot_state;
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{
    FailedNode, FailedState, FallbackPhase, NodeFallback, NodeOp, NodeOpStatus, NodeReason,
    NodeState, NodeStatus,
};
use k8s_openapi::api::core::v1::Node;
use operator_runtime::text::one_line;

use crate::annotations::claims::{claimed_by, is_same_node};
use crate::annotations::repair::has_cordon_of_failure;
use crate::annotations::verification;
use crate::state::entry::MAX_MESSAGE_BYTES;
use crate::state::text::sentences;

/// Returns `true` if a node is still going to fall back, or may still come back or be rolled back,
/// so that the status has to follow it.
pub(crate) fn are_pending(node_op: &NodeOp) -> bool {
    node_op.purpose().boots_new_image()
        && node_op
            .status
            .iter()
            .flat_map(|status| status.node_statuses.values())
            .any(|entry| is_pending(entry) || is_down(entry) || may_be_rolled_back(entry))
}

fn is_pending(entry: &NodeStatus) -> bool {
    let phase = entry.fallback.as_ref().map(|fallback| fallback.phase);
    matches!(phase, Some(FallbackPhase::Pending | FallbackPhase::Unknown))
}

fn is_down(entry: &NodeStatus) -> bool {
    entry.state == Some(NodeState::Down)
        && entry.reason == Some(NodeReason::RebootTimedOut)
        && !entry.internal.has_returned
}

fn may_be_rolled_back(entry: &NodeStatus) -> bool {
    entry.has_failed_after_command()
        && !entry.internal.has_left_image
        && matches!(
            FailedNode::assess(entry, None).state,
            FailedState::OnFailedImage | FailedState::OnUnknownImage | FailedState::FellBack
        )
}

/// Returns `true` if the node runs its previous image, and nothing is left of its failure.
fn is_rolled_back(node: &Node) -> bool {
    current_boot_state(node) == Some("passive")
        && claimed_by(node).is_none()
        && !has_cordon_of_failure(node)
        && NextBoot::from_node(node).is_none()
        && verification::fallback(node).is_none()
}

/// Updates status entries from their Nodes, which have to be read from the API server. A cache may
/// not show the annotation yet, and the fallback would look cancelled.
pub(crate) fn follow(status: &mut NodeOpStatus, nodes: &BTreeMap<String, Option<Node>>) {
    for (name, node) in nodes {
        if let Some(entry) = status.node_statuses.get_mut(name)
            && let Some(updated) = updated(name, entry, node.as_ref())
        {
            *entry = updated;
        }
    }
}

/// Returns the nodes whose cached Node says something else than their entry.
pub(crate) fn possibly_outdated<'a>(
    status: &'a NodeOpStatus,
    cached: &'a BTreeMap<String, Arc<Node>>,
) -> impl Iterator<Item = &'a String> {
    status
        .node_statuses
        .iter()
        .filter(|(name, entry)| {
            updated(name, entry, cached.get(*name).map(AsRef::as_ref)).is_some()
        })
        .map(|(name, _)| name)
}

/// Returns the entry with what its Node says, or `None` if that is nothing new.
fn updated(name: &str, before: &NodeStatus, node: Option<&Node>) -> Option<NodeStatus> {
    let node = node.filter(|node| is_same_node(node, before));
    let fallback = if is_pending(before) {
        Some(current(node))
    } else {
        before.fallback.clone()
    };
    let has_just_returned = is_down(before) && node.is_some_and(Node::is_ready);
    let has_just_left = may_be_rolled_back(before) && node.is_some_and(is_rolled_back);
    if fallback == before.fallback && !has_just_returned && !has_just_left {
        return None;
    }
    let mut entry = NodeStatus {
        fallback,
        ..before.clone()
    };
    entry.internal.has_returned |= has_just_returned;
    entry.internal.has_left_image |= has_just_left;
    entry.message = Some(describe(name, &entry, node));
    Some(entry)
}

fn describe(name: &str, entry: &NodeStatus, node: Option<&Node>) -> String {
    let FailedNode { state, next_step } = FailedNode::assess(entry, None);
    let state = match (state, &entry.fallback) {
        _ if entry.internal.has_left_image => "The node is back on its previous image".to_owned(),
        (FailedState::OnUnknownImage, fallback) => {
            let fallback = fallback.as_ref().and_then(|fallback| {
                let time = fallback.time.as_ref()?.0.strftime("%Y-%m-%d %H:%M UTC");
                let verb = match fallback.phase {
                    FallbackPhase::Unknown => "may fall",
                    _ => "falls",
                };
                Some(format!(
                    " From the new one, it {verb} back at about {time}."
                ))
            });
            format!(
                "It has come back since, with either image.{} If it was only off or slow, a retry \
                 is enough",
                fallback.unwrap_or_default()
            )
        }
        _ => entry.describe_fallback(name).unwrap_or_default(),
    };
    let cordon = if node.is_some_and(Node::is_cordoned) {
        "The node was left cordoned"
    } else {
        ""
    };
    let failure = entry.internal.failure.as_deref().unwrap_or_default();
    let next_step = next_step.describe(name).unwrap_or_default();
    one_line(
        &sentences([failure, cordon, &state, &next_step]),
        MAX_MESSAGE_BYTES,
    )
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
