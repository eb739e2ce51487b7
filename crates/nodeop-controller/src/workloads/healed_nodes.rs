//! Notices that the workloads of a failed node have come back by themselves.
//!
//! A node that needs repair skips the health checks, because its damage may be why they fail. But
//! its annotation `failed-system` outlives the damage: a DaemonSet Pod may become Ready a minute
//! after its upgrade was deleted. Weeks later, that node must not ignore a failed canary.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::Result;
use workload_rules::ids::Runs;
use workload_rules::record::RecordedWorkloads;

use super::read::count_workloads;
use crate::annotations::repair::{has_cordon_of_failure, needs_repair};
use crate::observe::reconcile_context::ReconcileContext;

/// Returns `true` if failing health checks do not hold back the node.
pub(crate) async fn skips_health_checks(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
) -> Result<bool> {
    Ok(needs_repair(&reconcile.node_op.spec, node) && !has_recovered(reconcile, node).await?)
}

/// Returns the selected nodes that need repair, but do not skip the health checks.
pub(crate) async fn recovered_nodes(reconcile: &ReconcileContext<'_>) -> Result<BTreeSet<String>> {
    let mut recovered = BTreeSet::new();
    for name in &reconcile.repairs {
        if let Some(node) = reconcile.nodes.get(name)
            && has_recovered(reconcile, node).await?
        {
            recovered.insert(name.clone());
        }
    }
    Ok(recovered)
}

/// Returns `true` if a failed node is in service, and all its recorded workloads are back. If none
/// were recorded, nothing shows that the damage has ended.
async fn has_recovered(reconcile: &ReconcileContext<'_>, node: &Node) -> Result<bool> {
    let record = RecordedWorkloads::from_node(node);
    if has_cordon_of_failure(node) || record.ready.is_empty() {
        return Ok(false);
    }
    let counts = count_workloads(reconcile, node, &record, &Runs::default(), |_| true).await?;
    Ok(counts.missing_replicas.is_empty())
}
