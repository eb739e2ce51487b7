//! Notices that another client acts on a node that the operation has changed.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::nodeop::NodeStatus;
use k8s_openapi::api::core::v1::Node;
use operator_runtime::names::short_hash;

use crate::annotations::claims::{cordoned_by, other_claimant};
use crate::observe::reconcile_context::ReconcileContext;

/// Compares the changed nodes with the `noted` ones, and brings those up to date. Returns a clause
/// about a node that was cordoned, rebooted or deleted since. A rollback does the first two.
pub(super) fn review(
    reconcile: &ReconcileContext<'_>,
    entries: &BTreeMap<String, NodeStatus>,
    noted: &mut BTreeMap<String, String>,
) -> Option<String> {
    let owner = &reconcile.owner;
    let before = noted.len();
    let mut found = 0;
    for (name, node) in &reconcile.nodes {
        let id = hash(&[name]);
        // The cache may still show the operation's own cordon on the node that has just succeeded.
        let is_held = other_claimant(node, owner).is_some()
            || (node.is_cordoned() && cordoned_by(node).as_ref() != Some(owner));
        if let Some(then) = noted.get(&id) {
            found += 1;
            // An uncordon takes no Pod away from the change.
            if *then != state(node, is_held) && *then != state(node, true) {
                return Some(format!("{name} was cordoned or rebooted"));
            }
        } else if !entries.get(name).is_some_and(NodeStatus::has_succeeded)
            && !reconcile.is_upgraded(name)
        {
            continue;
        }
        noted.insert(id, state(node, is_held));
    }
    (found < before).then(|| "a changed node was deleted".to_owned())
}

fn state(node: &Node, is_held: bool) -> String {
    let uid = node.metadata.uid.as_deref().unwrap_or_default();
    hash(&[
        uid,
        node.boot_id().unwrap_or_default(),
        &is_held.to_string(),
    ])
}

fn hash(parts: &[&str]) -> String {
    format!("{:.8}", short_hash(parts))
}
