//! Records the workloads of a node before its claim, and keeps nodes apart that share a PDB.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::names::LABEL_OPERATION;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use operator_runtime::api::Result;

use crate::cluster::claims::claimed_by;
use crate::cluster::reconcile_context::ReconcileContext;
use crate::cluster::workloads;
use crate::state::entry::StepOutcome;
use crate::state::observed::name;
use crate::state::reason::WaitReason;
use crate::state::timeouts::min_ready;
use crate::state::workloads::Record;

/// Completes the record for the claim of a node, which has what the plan of its drain says.
pub(super) async fn record(
    pass: &ReconcileContext<'_>,
    node: &Node,
    mut record: Record,
) -> Result<Record> {
    let spec = &pass.node_op.spec;
    if spec.rollout.workload_timeout() == 0 {
        return Ok(record.bounded());
    }
    if spec.reboot_on_success || spec.drains() {
        record.ready =
            workloads::ready_on_node(pass.context, name(node), min_ready(spec), pass.now).await?;
        record = record.bounded();
        let replicated = record
            .ready
            .keys()
            .filter(|workload| !workload.is_daemon_set())
            .cloned()
            .collect();
        let (totals, unready) = workloads::ready_in_cluster(pass.context, replicated).await?;
        record.ready.extend(totals);
        record.starting = unready;
        for other in claimed(&pass.nodes) {
            record.align_with(&Record::of(other));
        }
    }
    record.inherit(Record::of(node));
    Ok(record.bounded())
}

/// Returns the record of a claimed node with the workloads that have become Ready on it since, if
/// there are any. A Pod that was starting at the claim and restarts in place has to come back too.
pub(super) async fn with_late_starters(
    pass: &ReconcileContext<'_>,
    node: &Node,
) -> Result<Option<Record>> {
    let spec = &pass.node_op.spec;
    let before = Record::of(node);
    // In a full record, they would displace others.
    if spec.rollout.workload_timeout() == 0 || before.omitted.is_some() {
        return Ok(None);
    }
    let mut ready =
        workloads::ready_on_node(pass.context, name(node), min_ready(spec), pass.now).await?;
    ready.extend(before.ready.clone());
    let after = Record {
        ready,
        ..before.clone()
    }
    .bounded();
    Ok((after != before && after.omitted.is_none()).then_some(after))
}

fn claimed(nodes: &BTreeMap<String, Arc<Node>>) -> impl Iterator<Item = &Node> {
    nodes
        .values()
        .map(AsRef::as_ref)
        .filter(|node| claimed_by(node).is_some())
}

/// Returns the wait for a node in the cache that has made one of these PDBs busy.
pub(super) fn cached_budget_wait(
    pass: &ReconcileContext<'_>,
    node: &Node,
    budgets: &BTreeSet<String>,
) -> Option<StepOutcome> {
    claimed(&pass.nodes).find_map(|other| budget_wait(node, other, budgets))
}

/// Does the same with the Nodes as the API server has them.
pub(super) async fn live_budget_wait(
    pass: &ReconcileContext<'_>,
    node: &Node,
    budgets: &BTreeSet<String>,
) -> Result<Option<StepOutcome>> {
    let mut wait = None;
    let keep_none = |other: Node| {
        wait = wait.take().or_else(|| budget_wait(node, &other, budgets));
        Ok(None)
    };
    let claimed = ListParams::default().labels(LABEL_OPERATION);
    pass.context.list_filtered(&claimed, keep_none).await?;
    Ok(wait)
}

/// Two nodes could otherwise each evict a replica of another database, and then wait for each
/// other's uncordon. And the API server does not account for Pods that restart in place.
fn budget_wait(node: &Node, other: &Node, budgets: &BTreeSet<String>) -> Option<StepOutcome> {
    if budgets.is_empty() || name(other) == name(node) {
        return None;
    }
    let owner = claimed_by(other)?.display();
    let busy = Record::of(other).budgets;
    let budget = busy.intersection(budgets).next()?;
    let message = format!(
        "Waiting until NodeOp {owner} is done with node {}, which also has Pods of \
         PodDisruptionBudget {budget} that cannot move.",
        name(other)
    );
    Some(StepOutcome::Wait(WaitReason::BudgetBusy, message))
}

#[cfg(test)]
mod tests {
    use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_WORKLOADS};
    use serde_json::json;

    use super::*;
    use crate::testing::parse;

    /// A cache may still show the claim that the node has had.
    #[test]
    fn a_node_does_not_wait_for_itself() {
        let annotations = json!({ANNOTATION_CLAIMED_BY: "shop/rollout@1",
            ANNOTATION_WORKLOADS: r#"{"budgets":["shop/db"]}"#});
        let [a, b] = ["a", "b"]
            .map(|name| parse(&json!({"metadata": {"name": name, "annotations": annotations}})));
        let budgets = BTreeSet::from(["shop/db".to_owned()]);
        assert!(budget_wait(&a, &b, &budgets).is_some());
        assert!(budget_wait(&a, &a, &budgets).is_none());
    }
}
