//! Notices that a cordoned node does not advance. Pure.
//!
//! Whether a Pod finds another node depends on the scheduler and on other operators, so it is
//! observed rather than predicted.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::nodeop::{NodeStatus, Stall};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// Time without a change after which a node counts as stalled. The scheduler and operators should
/// have reacted to a cordon or an eviction by then.
pub(crate) const STALL_THRESHOLD: SignedDuration = SignedDuration::from_secs(90);

/// Records that the node waits, with this number of Pods left. The time starts again whenever a Pod
/// leaves, or another node comes or goes.
pub(crate) fn observe(
    entry: &mut NodeStatus,
    pods: usize,
    nodes: &BTreeMap<String, Arc<Node>>,
    now: Timestamp,
) {
    let pods = i64::try_from(pods).unwrap_or(i64::MAX);
    let schedulable_nodes = count_schedulable(nodes);
    entry.internal.stall.take_if(|stall| {
        stall.pods != pods || stall.schedulable_nodes != schedulable_nodes || stall.since.0 > now
    });
    entry.internal.stall.get_or_insert(Stall {
        since: Time(now),
        pods,
        schedulable_nodes,
    });
}

/// Returns for how long nothing has changed for the node.
pub(crate) fn duration(entry: &NodeStatus, now: Timestamp) -> SignedDuration {
    entry
        .internal
        .stall
        .as_ref()
        .map_or(SignedDuration::ZERO, |stall| {
            now.duration_since(stall.since.0)
        })
}

/// Returns `true` if nothing has changed for the node for a while.
pub(crate) fn is_stalled(entry: &NodeStatus, now: Timestamp) -> bool {
    duration(entry, now) >= STALL_THRESHOLD
}

/// Like [`is_stalled`], but also notices a node that has come or gone since the last [`observe`].
pub(crate) fn is_still_stalled(
    entry: &NodeStatus,
    nodes: &BTreeMap<String, Arc<Node>>,
    now: Timestamp,
) -> bool {
    let observed = entry
        .internal
        .stall
        .as_ref()
        .map(|stall| stall.schedulable_nodes);
    is_stalled(entry, now) && observed == Some(count_schedulable(nodes))
}

fn count_schedulable(nodes: &BTreeMap<String, Arc<Node>>) -> i64 {
    let count = nodes.values().filter(|node| node.is_schedulable()).count();
    i64::try_from(count).unwrap_or(i64::MAX)
}
