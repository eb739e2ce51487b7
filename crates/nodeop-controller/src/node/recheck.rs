//! Nodes that are verified again without running the command (guarantee G10). Pure.
//!
//! A node that has rebooted is watched for an hour after its success. If it goes down or boots
//! again in that time, it is in progress again. It gets no claim, because the operation changes
//! nothing on it. A node is also rechecked if it already runs the image, but an earlier attempt has
//! failed there. While any node is rechecked, no other node starts its command or its reboot.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::Purpose;
use api_types::nodeop::{NodeOp, NodePhase, NodeStatus, NodeStep, Recheck};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::annotations::claims::{Owner, claimed_by, is_same_node};
use crate::state::entry::{self, StepOutcome};

/// Time for which a node is watched after its success. It covers the rollback watchdog, which waits
/// 30 minutes by default. Later outages do not stop the operation, because edge devices are
/// switched off at night.
const WATCH: SignedDuration = SignedDuration::from_hours(1);

/// Returns a node that is being rechecked.
pub(crate) fn in_progress(entries: &BTreeMap<String, NodeStatus>) -> Option<&String> {
    entries
        .iter()
        .find(|(_, entry)| entry.internal.recheck.is_some() && entry.is_in_progress())
        .map(|(name, _)| name)
}

/// Returns a node that has failed its recheck.
pub(crate) fn failed(entries: &BTreeMap<String, NodeStatus>) -> Option<&String> {
    entries
        .iter()
        .find(|(_, entry)| entry.internal.recheck.is_some() && entry.phase == NodePhase::Failed)
        .map(|(name, _)| name)
}

/// Returns `true` if the node has rebooted since it was verified.
pub(crate) fn has_left_verified_boot(node: &Node, entry: &NodeStatus) -> bool {
    node.boot_id()
        .zip(entry.internal.verified_boot_id.as_deref())
        .is_some_and(|(current, verified)| current != verified)
}

/// Starts to watch a node that has just succeeded. A successful recheck does not extend the watch.
pub(crate) fn watch(node_op: &NodeOp, entry: &mut NodeStatus, now: Timestamp) {
    let scope = node_op.status.as_ref().and_then(|status| status.scope);
    let has_finished_before = scope.is_some_and(|scope| scope.resumed);
    if entry.internal.verified_boot_id.is_some() && !has_finished_before {
        let end = now.checked_add(WATCH).unwrap_or(now);
        entry.internal.watched_until.get_or_insert(Time(end));
    }
    entry.internal.recheck = None;
}

/// Returns a copy of the status entries in which each watched node that is down or has rebooted is
/// in progress again.
pub(crate) fn reopen(
    entries: &BTreeMap<String, NodeStatus>,
    nodes: &BTreeMap<String, Arc<Node>>,
    owner: &Owner,
    purpose: Purpose,
    now: Timestamp,
) -> BTreeMap<String, NodeStatus> {
    let mut entries = entries.clone();
    for (name, entry) in &mut entries {
        let (NodePhase::Completed, Some(until)) = (entry.phase, &entry.internal.watched_until)
        else {
            continue;
        };
        let node = nodes.get(name).filter(|node| {
            is_same_node(node, entry) && !is_taken_over(node, owner) && now < until.0
        });
        match node {
            Some(node) if !node.is_ready() || has_left_verified_boot(node, entry) => {
                entry.internal.recheck = Some(Recheck::AfterOutage);
                entry::apply(entry, StepOutcome::Next(NodeStep::Soaking), purpose, now);
            }
            Some(_) => {}
            None => entry.internal.watched_until = None,
        }
    }
    entries
}

/// Returns `true` if a rechecked node is gone, or another operation has claimed it. What happens to
/// it from then on says nothing about this operation.
pub(crate) fn is_abandoned(node: Option<&Node>, entry: &NodeStatus, owner: &Owner) -> bool {
    entry.internal.recheck.is_some() && node.is_none_or(|node| is_taken_over(node, owner))
}

fn is_taken_over(node: &Node, owner: &Owner) -> bool {
    claimed_by(node).is_some_and(|claimant| claimant != *owner)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{at, node_op, parse, plain};

    #[test]
    fn watches_only_verified_boot_of_first_rollout() {
        for (boot, resumed, expected) in [
            (Some("boot-2"), false, true),
            (Some("boot-2"), true, false),
            (None, false, false),
        ] {
            let mut node_op = node_op(&plain());
            let status = node_op.status.get_or_insert_default();
            status.scope.get_or_insert_default().resumed = resumed;
            let mut entry =
                parse(&json!({"phase": "Completed", "internal": {"verifiedBootID": boot}}));
            watch(&node_op, &mut entry, at(0));
            assert_eq!(
                entry.internal.watched_until.is_some(),
                expected,
                "{boot:?} {resumed}"
            );
        }
    }

    #[test]
    fn replaced_or_claimed_node_is_not_rechecked() {
        let owner = Owner::from_node_op(&node_op(&plain()));
        let claim = json!({api_types::names::ANNOTATION_CLAIMED_BY: "shop/other@9"});
        for (metadata, expected) in [
            (json!({"uid": "1"}), NodePhase::Running),
            (json!({"uid": "2"}), NodePhase::Completed),
            (
                json!({"uid": "1", "annotations": claim}),
                NodePhase::Completed,
            ),
        ] {
            let entry = json!({"phase": "Completed",
                "internal": {"nodeUID": "1", "watchedUntil": at(60)}});
            let nodes = [(
                "a".to_owned(),
                Arc::new(parse(&json!({"metadata": metadata}))),
            )];
            let entries = parse(&json!({"a": entry}));
            let entries = reopen(&entries, &nodes.into(), &owner, Purpose::Install, at(0));
            assert_eq!(entries["a"].phase, expected, "{metadata}");
        }
    }
}
