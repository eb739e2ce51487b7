//! Finds the nodes that have left the image of a completed upgrade. Pure.
//!
//! A node can fall back, or be rolled back, after its success. The status of the upgrade records
//! only that success, so the evidence is what the node-labeller has found on the node since.

use api_types::detection::current_boot_state;
use api_types::names::ANNOTATION_IMAGE_DIGEST;
use api_types::nodeopupgrade::UpgradePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;

use crate::state::inventory::other_boot_state;
use crate::state::operation::{Kind, Operation};

/// Returns `true` for a completed upgrade of the active system that no later one has superseded.
pub(crate) fn is_current_upgrade(operation: &Operation) -> bool {
    let status = &operation.status;
    let accepted = status.accepted.as_ref();
    operation.kind == Kind::Upgrade
        && operation.phase() == Some(UpgradePhase::Completed)
        && operation.spec.upgrades_active()
        && status.covered_by.is_none()
        && accepted.is_none_or(|accepted| accepted.superseded_by.is_none())
}

/// Returns the names of the nodes that had the image of the upgrade, and run another system now.
pub(crate) fn drifted_nodes<'a>(
    upgrade: &Operation,
    nodes: impl IntoIterator<Item = &'a Node>,
) -> Vec<String> {
    nodes
        .into_iter()
        .filter(|node| may_have_drifted(upgrade, node) && current_boot_state(node).is_some())
        .map(Node::name_any)
        .collect()
}

/// Returns `true` if the node had the image of the upgrade, and its metadata shows another system.
/// That metadata may be from an earlier boot.
fn may_have_drifted(upgrade: &Operation, node: &Node) -> bool {
    let status = &upgrade.status;
    let had_image = status
        .node_statuses
        .get(&node.name_any())
        .is_some_and(|entry| entry.has_succeeded() || entry.is_up_to_date());
    let is_in_other_slot = matches!(other_boot_state(node), Some("passive" | "recovery"));
    let has_other_digest = status
        .image
        .as_ref()
        .and_then(|image| image.digest.as_ref())
        .zip(node.annotations().get(ANNOTATION_IMAGE_DIGEST))
        .is_some_and(|(installed, running)| installed != running);
    is_current_upgrade(upgrade) && had_image && (is_in_other_slot || has_other_digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{completed_upgrade, detected_node};

    #[test]
    fn other_slot_or_digest_in_this_boot_counts() {
        let mut outdated = detected_node("a", "passive", None);
        outdated.status = detected_node("a", "active", None).status;
        for (node, expected) in [
            (detected_node("a", "active", Some("sha256:a")), false),
            (detected_node("a", "active", None), false),
            (detected_node("a", "active", Some("sha256:b")), true),
            (detected_node("a", "passive", None), true),
            (detected_node("a", "recovery", None), true),
            (detected_node("unselected", "passive", None), false),
            (outdated, false),
        ] {
            let found = drifted_nodes(&completed_upgrade(), [&node]);
            assert_eq!(!found.is_empty(), expected, "{:?}", node.metadata);
        }
    }

    #[test]
    fn only_current_upgrade_has_drifted_nodes() {
        let changes: [fn(&mut Operation); 5] = [
            |upgrade| upgrade.kind = Kind::NodeOp,
            |upgrade| upgrade.status.phase = Some(UpgradePhase::Failed),
            |upgrade| upgrade.spec.upgrade_active = Some(false),
            |upgrade| upgrade.status.covered_by = Some("team/later".to_owned()),
            |upgrade| {
                upgrade.status.accepted = serde_saphyr::from_str("supersededBy: a/b").unwrap();
            },
        ];
        for change in changes {
            let mut upgrade = completed_upgrade();
            change(&mut upgrade);
            let node = detected_node("a", "passive", None);
            assert_eq!(drifted_nodes(&upgrade, [&node]), [""; 0]);
        }
    }
}
