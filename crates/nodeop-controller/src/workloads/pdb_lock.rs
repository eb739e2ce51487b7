//! Prevents two nodes from being disrupted at once if their Pods cannot move and share a
//! PodDisruptionBudget (PDB). A PDB is busy while the workload record of a claimed node lists it.

use std::collections::BTreeSet;

use api_types::names::{ANNOTATION_WORKLOADS, LABEL_OPERATION};
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use operator_runtime::api::Result;
use workload_rules::record::RecordedWorkloads;

use crate::annotations::claims::{claimed_by, unreadable_claimant};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::observed::name;
use crate::state::reason::WaitReason;

/// Returns [`StepOutcome::Wait`] if the cache has another node that has made one of these PDBs
/// busy.
pub(crate) fn cached_pdb_wait(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    pdbs: &BTreeSet<String>,
) -> Option<StepOutcome> {
    reconcile
        .nodes
        .values()
        .find_map(|other| pdb_wait(node, other, pdbs))
}

/// Like [`cached_pdb_wait`], but reads the claimed Nodes from the API server.
pub(crate) async fn live_pdb_wait(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    pdbs: &BTreeSet<String>,
) -> Result<Option<StepOutcome>> {
    let mut wait = None;
    let examine = |other: Node| {
        wait = wait.take().or_else(|| pdb_wait(node, &other, pdbs));
        Ok(())
    };
    let claimed = ListParams::default().labels(LABEL_OPERATION);
    reconcile.context.for_each(&claimed, examine).await?;
    Ok(wait)
}

/// Returns [`StepOutcome::Wait`] if `other` has made one of these PDBs busy. Without this wait, two
/// nodes could each evict a replica of a different database, and then wait for each other's
/// uncordon. The API server also does not account for Pods that restart in place.
fn pdb_wait(node: &Node, other: &Node, pdbs: &BTreeSet<String>) -> Option<StepOutcome> {
    if pdbs.is_empty() || name(other) == name(node) {
        return None;
    }
    let owner = match claimed_by(other) {
        Some(owner) => owner.display(),
        None => unreadable_claimant(other)?,
    };
    if RecordedWorkloads::is_unreadable(other) {
        let message = format!(
            "Waiting until NodeOp {owner} is done with node {}. Its annotation \
             {ANNOTATION_WORKLOADS} cannot be read, so both nodes may share a PodDisruptionBudget.",
            name(other)
        );
        return Some(StepOutcome::wait(WaitReason::BudgetBusy, message));
    }
    let busy = RecordedWorkloads::from_node(other).pdbs;
    let pdb = busy.intersection(pdbs).next()?;
    let message = format!(
        "Waiting until NodeOp {owner} is done with node {}, which also has Pods of \
         PodDisruptionBudget {pdb} that cannot move.",
        name(other)
    );
    Some(StepOutcome::wait(WaitReason::BudgetBusy, message))
}

#[cfg(test)]
mod tests {
    use api_types::names::ANNOTATION_CLAIMED_BY;
    use serde_json::json;

    use super::*;
    use crate::testing::parse;

    /// The cache may still show an earlier claim of the same node.
    #[test]
    fn node_does_not_wait_for_itself() {
        let annotations = json!({ANNOTATION_CLAIMED_BY: "shop/rollout@1",
            ANNOTATION_WORKLOADS: r#"{"budgets":["shop/db"]}"#});
        let [a, b] = ["a", "b"]
            .map(|name| parse(&json!({"metadata": {"name": name, "annotations": annotations}})));
        let pdbs = BTreeSet::from(["shop/db".to_owned()]);
        assert!(pdb_wait(&a, &b, &pdbs).is_some());
        assert!(pdb_wait(&a, &a, &pdbs).is_none());
    }

    #[test]
    fn unreadable_annotation_keeps_pdb_busy() {
        let own = parse(&json!({"metadata": {"name": "a"}}));
        let pdbs = BTreeSet::from(["shop/db".to_owned()]);
        for (claim, record, waits) in [
            ("shop/rollout@1", "{", true),
            ("{", r#"{"budgets":["shop/db"]}"#, true),
            ("shop/rollout@1", "{}", false),
        ] {
            let annotations = json!({ANNOTATION_CLAIMED_BY: claim, ANNOTATION_WORKLOADS: record});
            let other = parse(&json!({"metadata": {"name": "b", "annotations": annotations}}));
            let wait = pdb_wait(&own, &other, &pdbs);
            assert_eq!(wait.is_some(), waits, "{claim} {record}");
        }
    }
}
