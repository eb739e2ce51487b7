//! The part of a status that a pass has changed. Pure.
//!
//! A pass changes one or two of the entries of a large operation. Converting the others to JSON,
//! only to find them equal, would be most of the work of a write.

use std::collections::BTreeMap;
use std::mem;

use api_types::nodeop::{NodeOpStatus, NodeStatus};
use operator_runtime::text::as_stored;

/// Applies [`as_stored`], but not to the entries that are stored already.
pub(super) fn with_changes_as_stored(
    before: &NodeOpStatus,
    mut after: NodeOpStatus,
) -> NodeOpStatus {
    let mut node_statuses = mem::take(&mut after.node_statuses);
    for (name, entry) in &mut node_statuses {
        if before.node_statuses.get(name) != Some(entry) {
            *entry = as_stored(mem::take(entry));
        }
    }
    NodeOpStatus {
        node_statuses,
        ..as_stored(after)
    }
}

/// Returns both statuses without the entries that they share. The merge patch between the results
/// is the same as that between the arguments.
pub(super) fn excerpts(before: &NodeOpStatus, after: &NodeOpStatus) -> [NodeOpStatus; 2] {
    // The first entries always stay. An empty map is not serialized, so the patch would set
    // `nodeStatuses` to null, and delete all entries.
    let first = [before, after].map(|status| status.node_statuses.keys().next());
    [(before, after), (after, before)].map(|(status, other)| {
        let entries = status
            .node_statuses
            .iter()
            .filter(|(name, entry)| {
                first.contains(&Some(name)) || other.node_statuses.get(*name) != Some(entry)
            })
            .map(|(name, entry)| (name.clone(), entry.clone()))
            .collect();
        with_entries(status, entries)
    })
}

/// Copies a status without copying its entries.
fn with_entries(
    status: &NodeOpStatus,
    node_statuses: BTreeMap<String, NodeStatus>,
) -> NodeOpStatus {
    NodeOpStatus {
        phase: status.phase,
        last_updated: status.last_updated.clone(),
        start_time: status.start_time.clone(),
        completion_time: status.completion_time.clone(),
        observed_generation: status.observed_generation,
        message: status.message.clone(),
        summary: status.summary.clone(),
        current: status.current.clone(),
        scope: status.scope,
        image: status.image.clone(),
        content_hash: status.content_hash.clone(),
        rollout: status.rollout.clone(),
        preview: status.preview.clone(),
        conditions: status.conditions.clone(),
        node_statuses,
    }
}

#[cfg(test)]
mod tests {
    use operator_runtime::merge_patch::difference;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn status() -> impl Strategy<Value = NodeOpStatus> {
        let message = || proptest::option::of("[a\n]");
        let entry = message().prop_map(|message| NodeStatus {
            message,
            ..NodeStatus::default()
        });
        let entries = proptest::collection::btree_map("[a-c]", entry, 0..4);
        (message(), entries).prop_map(|(message, node_statuses)| NodeOpStatus {
            message,
            node_statuses,
            ..NodeOpStatus::default()
        })
    }

    proptest! {
        #[test]
        fn excerpts_give_same_patch(before in status(), after in status()) {
            let [from, to] = excerpts(&before, &after);
            let whole = difference(&json!(before), &json!(after));
            prop_assert_eq!(difference(&json!(from), &json!(to)), whole);
        }

        #[test]
        fn changes_are_converted_like_whole_status(before in status(), after in status()) {
            let converted = with_changes_as_stored(&as_stored(before), after.clone());
            prop_assert_eq!(converted, as_stored(after));
        }
    }

    #[test]
    fn shared_entries_are_left_out() {
        let mut before = NodeOpStatus::default();
        for name in ["a", "b", "c", "d"] {
            before
                .node_statuses
                .insert(name.to_owned(), NodeStatus::default());
        }
        let mut after = before.clone();
        after.node_statuses.remove("c");
        let names =
            excerpts(&before, &after).map(|part| Vec::from_iter(part.node_statuses.into_keys()));
        assert_eq!(names, [&["a", "c"][..], &["a"]]);
    }
}
