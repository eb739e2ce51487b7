//! Decides which nodes need repair. Pure.
//!
//! The checks that make a rollout safe can also keep its fix out. Suppose that the image `v2`
//! breaks the storage driver on `worker-2`, so the upgrade fails there and leaves the node
//! cordoned. The administrator sets the image to `v3`. But the health check on the storage cluster
//! now fails because of `worker-2`, and `worker-1` cannot be drained because the PDB of a database
//! already lacks the replica on `worker-2`. If `v3` took the nodes in the usual order and waited
//! for the usual checks, it would never reach the one node that needs it.
//!
//! So a node that needs repair goes first (`rollout::selection`), and skips some waits.
//! `docs/contributing/drain-rules.md` says which, and when a repair ends.
//!
//! A node needs repair in two cases, which are both read from its Node, because the failed NodeOp
//! may be gone:
//!
//! - It has the cordon of an operation that no longer claims it.
//! - It still runs the system with which an upgrade has failed, according to the annotation
//!   `failed-system`. This covers failed nodes that are schedulable, such as the only node of a
//!   cluster. The annotation has a hash of the boot ID and a hash of the versions that the kubelet
//!   reports, so that it still matches after a power cycle.
//!
//! The exception must end when the damage does. Otherwise a node that was rolled back weeks ago
//! would ignore the health checks of the next upgrade.

use api_types::NodeExt as _;
use api_types::names::ANNOTATION_CORDONED_BY;
use api_types::nodeop::NodeOpSpec;
use k8s_openapi::api::core::v1::Node;

use crate::annotations::claims::{claimed_by, cordoned_by};
use crate::state::observed::annotation;
use crate::state::system::runs_failed_system;

/// Returns `true` if the node needs a repair that an operation with this spec could be. Any
/// disruptive operation can remove a cordon, but only a reboot can replace the system.
pub(crate) fn needs_repair(spec: &NodeOpSpec, node: &Node) -> bool {
    if has_cordon_of_failure(node) {
        return spec.disrupts();
    }
    spec.reboot_on_success && runs_failed_system(node) && !was_uncordoned_by_hand(node)
}

/// Returns `true` if the node has the cordon of an operation that is no longer processing it.
pub(crate) fn has_cordon_of_failure(node: &Node) -> bool {
    cordoned_by(node).is_some_and(|holder| Some(holder) != claimed_by(node))
}

/// Returns `true` if an administrator has removed the cordon of a failure, which declares the node
/// healthy. `teardown::sweep` later removes the annotations `cordoned-by` and `failed-system`.
fn was_uncordoned_by_hand(node: &Node) -> bool {
    annotation(node, ANNOTATION_CORDONED_BY).is_some() && !node.is_cordoned()
}

#[cfg(test)]
mod tests {
    use api_types::detection::ANNOTATION_DETECTED;
    use api_types::names::ANNOTATION_CLAIMED_BY;
    use serde_json::{Value, json};

    use api_types::names::{ANNOTATION_FAILED_SYSTEM, LABEL_BOOT_STATE};

    use super::*;
    use crate::state::system::failed_system;
    use crate::testing::{as_read, node, node_op};

    #[test]
    fn failed_cordon_or_system_needs_repair() {
        let spec = node_op(&json!({"command": ["true"], "rebootOnSuccess": true})).spec;
        let healthy = node("a", &json!({}));
        let annotated = |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
        let failed = &annotated(ANNOTATION_FAILED_SYSTEM, &failed_system(&healthy));
        let holder = &annotated(ANNOTATION_CORDONED_BY, "shop/old@1");
        let own_claim = &annotated(ANNOTATION_CLAIMED_BY, "shop/old@1");
        let next_claim = &annotated(ANNOTATION_CLAIMED_BY, "shop/fix@2");
        let cordon = &json!({"spec": {"unschedulable": true}});
        let reboot = &json!({"status": {"nodeInfo": {"bootID": "boot-2"}}});
        let kernel = &json!({"status": {"nodeInfo": {"kernelVersion": "6.18.1"}}});
        let passive = &json!({"metadata": {"labels": {LABEL_BOOT_STATE: "passive"}}});
        let detected = &annotated(
            ANNOTATION_DETECTED,
            r#"{"boot":"boot-2","result":"Kairos"}"#,
        );
        let cases: [(&str, &[&Value], bool); 12] = [
            ("healthy", &[], false),
            ("cordoned by hand", &[cordon], false),
            ("being drained", &[cordon, holder, own_claim], false),
            ("left cordoned", &[cordon, holder], true),
            ("being repaired", &[cordon, holder, next_claim], true),
            ("left schedulable", &[failed], true),
            ("label is outdated", &[failed, passive], true),
            ("power-cycled", &[failed, reboot], true),
            ("not labeled since", &[failed, reboot, passive], true),
            ("rolled back", &[failed, reboot, passive, detected], false),
            ("upgraded by hand", &[failed, reboot, kernel], false),
            ("uncordoned by hand", &[failed, holder], false),
        ];
        for (case, changes, expected) in cases {
            let mut node = json!(*healthy);
            for change in changes {
                fake_apiserver::merge(&mut node, change);
            }
            assert_eq!(needs_repair(&spec, &as_read(&node)), expected, "{case}");
        }
    }
}
