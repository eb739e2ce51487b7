//! Finds the nodes that have left the image of a completed upgrade. Pure.
//!
//! A node can fall back, or be rolled back, after its success. The status of the upgrade records
//! only that success, so the evidence is what the node-labeller has found on the node since.

use api_types::detection::current_boot_state;
use api_types::names::ANNOTATION_IMAGE_DIGEST;
use api_types::nodeopupgrade::UpgradePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;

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
    if !is_current_upgrade(upgrade) {
        return Vec::new();
    }
    let status = &upgrade.status;
    let installed = status
        .image
        .as_ref()
        .and_then(|image| image.digest.as_ref());
    let had_image = |node: &&Node| {
        let entry = status.node_statuses.get(&node.name_any());
        entry.is_some_and(|entry| entry.has_succeeded() || entry.is_up_to_date())
    };
    let has_left = |node: &&Node| {
        let digests = installed.zip(node.annotations().get(ANNOTATION_IMAGE_DIGEST));
        current_boot_state(node).is_some_and(|state| {
            matches!(state, "passive" | "recovery")
                || digests.is_some_and(|(installed, running)| installed != running)
        })
    };
    let nodes = nodes.into_iter().filter(had_image).filter(has_left);
    nodes.map(Node::name_any).collect()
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
