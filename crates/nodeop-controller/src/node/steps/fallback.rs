//! What the steps do and say about a node that has failed in an upgrade.

use api_types::NodeExt as _;
use api_types::agent::UpgradeCode;
use api_types::nodeop::{NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;

use crate::annotations::{claims, verification};
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::reason::WaitReason;
use crate::state::text::sentences;

/// Turns the wait for a Pod that does not start into a wait for the node's fallback, if one is
/// pending. The image that has failed is the likely cause, so the operation would otherwise time
/// out shortly before the node can run it.
pub(super) fn await_fallback(node: &Node, outcome: StepOutcome) -> StepOutcome {
    match (outcome, verification::fallback_time(node)) {
        (
            StepOutcome::Wait(WaitReason::PodNotStarting | WaitReason::ImagePullFailed, why),
            Some(time),
        ) => {
            let wait = format!(
                "Waiting until the node falls back to its previous image, at about {}",
                time.strftime("%Y-%m-%d %H:%M UTC")
            );
            StepOutcome::wait(WaitReason::FallbackPending, sentences([&*wait, &why.cause]))
        }
        (outcome, _) => outcome,
    }
}

/// Skips a node of an automatic rollback that has lost the cordon of its failure. An administrator
/// who uncordons the node has declared it healthy, and so has a later operation that has succeeded
/// there.
pub(super) async fn skip_if_uncordoned(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<StepOutcome>> {
    let is_unclaimed = entry.internal.claim_time.is_none()
        && matches!(
            entry.step,
            Some(NodeStep::Preflight | NodeStep::Waiting | NodeStep::Draining)
        );
    if !reconcile.node_op.purpose().is_rollback() || !is_unclaimed || cached.is_cordoned() {
        return Ok(None);
    }
    let name = cached.name_any();
    let had_cordon = owning_upgrade::read(reconcile.context, reconcile.node_op)
        .await?
        .and_then(|upgrade| upgrade.status?.node_statuses.remove(&name))
        .is_some_and(|entry| !entry.has_succeeded() && entry.cordon.is_some());
    if !had_cordon {
        return Ok(None);
    }
    // The cache may not show the cordon yet.
    let live = claims::read_node(reconcile.context, &name).await?;
    if live.is_none_or(|live| live.is_cordoned()) {
        return Ok(None);
    }
    entry.report = Some(UpgradeCode::NotRolledBack.to_string());
    Ok(Some(StepOutcome::Skipped(
        "The node was uncordoned after its failure, so it keeps its image.".to_owned(),
    )))
}
