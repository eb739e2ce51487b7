//! Reconciles one NodeOpUpgrade: observe, decide, act, update the status.

use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::reconcile::Next;
use operator_runtime::text::as_stored;

use crate::act::act;
use crate::context::Context;
use crate::converge::{Owner, StatusUpdate, converge};
use crate::decide::{Action, Observed, Plan, decide, is_orphan, record_end};
use crate::metrics::NodeLabels;
use crate::observe::{observe, read_upgrade};
use crate::status::{
    Report, is_rolling_back, is_terminal, reports, with_after_last_node, with_coverage, write_after,
};
use crate::summaries::WatchedUpgrade;

/// Reconciles one NodeOpUpgrade, and returns when to do so again.
pub(crate) async fn reconcile(watched: &WatchedUpgrade, context: &Context) -> Result<Next> {
    let Some(upgrade) = read_upgrade(watched, context).await? else {
        return Ok(Next::OnChange);
    };
    delete_orphans(context, &upgrade).await?;
    converge(context, upgrade).await
}

impl Owner for NodeOpUpgrade {
    type Status = NodeOpUpgradeStatus;

    async fn plan(&self, context: &Context, rejection: Option<&str>) -> Result<Plan> {
        let related = observe(context, self).await?;
        let observed = Observed {
            upgrade: self,
            node_op: related.node_op.as_ref(),
            recovery_op: related.recovery_op.as_ref(),
            rollback_ops: &related.rollback_ops,
            precedence: &related.precedence,
            rejection,
            settings: &context.settings,
        };
        Ok(match decide(&observed, context.requests.now()) {
            Plan::UpdateStatus(status, then) => {
                let status = with_after_last_node(self, observed.node_op, *status);
                let covered_by = context.summaries.covered_by(self);
                Plan::update(with_coverage(self, covered_by, status), then)
            }
            plan @ Plan::Act(_) => plan,
        })
    }

    async fn update_status(
        &self,
        context: &Context,
        status: &NodeOpUpgradeStatus,
    ) -> Result<StatusUpdate<Self>> {
        update_status(context, self, status).await
    }

    async fn finish(&self, context: &Context) -> Result<()> {
        match record_end(self) {
            Some(patch) => context.requests.record_end(self, &patch).await,
            None => Ok(()),
        }
    }

    fn is_idle(&self, status: &NodeOpUpgradeStatus) -> bool {
        is_terminal(status) && !is_rolling_back(status) && !self.spec.rollout.include_new_nodes
    }
}

/// Deletes the NodeOps of this upgrade that have lost their owner. They never start.
async fn delete_orphans(context: &Context, upgrade: &NodeOpUpgrade) -> Result<()> {
    if upgrade.metadata.deletion_timestamp.is_some() {
        // The upgrade may have been deleted with `--cascade=orphan`, which asks to keep its
        // NodeOps.
        return Ok(());
    }
    for node_op in context.node_ops.state() {
        if !is_orphan(&*node_op, upgrade) || node_op.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let action = Action::Delete {
            name: node_op.name_any(),
            uid: node_op.uid().unwrap_or_default(),
        };
        let namespace = upgrade.namespace().unwrap_or_default();
        if let Some(error) = act(&context.requests, &namespace, &action).await? {
            tracing::warn!(error, "failed to delete a nodeop that has no owner");
        }
    }
    Ok(())
}

/// Writes the status if it has changed and is not rate limited, then reports its transitions.
async fn update_status(
    context: &Context,
    upgrade: &NodeOpUpgrade,
    status: &NodeOpUpgradeStatus,
) -> Result<StatusUpdate<NodeOpUpgrade>> {
    let now = context.requests.now();
    let before = upgrade.status.clone().unwrap_or_default();
    let status = &as_stored(status.clone());
    let Some(delay) = write_after(&before, status, now) else {
        return Ok(StatusUpdate::Unchanged);
    };
    if delay.is_positive() {
        return Ok(StatusUpdate::Deferred(delay.unsigned_abs()));
    }
    let status = NodeOpUpgradeStatus {
        last_updated: Some(Time(now)),
        ..status.clone()
    };
    let Some(written) = context.requests.write_status(upgrade, &status).await? else {
        context.metrics.reconciles.status_conflicts.inc();
        return Ok(StatusUpdate::Conflict);
    };
    context.metrics.reconciles.status_writes.inc();
    context.summaries.record(&written);
    for transition in reports(&before, &status) {
        report(context, upgrade, transition).await;
    }
    Ok(StatusUpdate::Written(Box::new(written)))
}

/// Logs and counts a transition, and queues its Event.
async fn report(context: &Context, upgrade: &NodeOpUpgrade, transition: Report) {
    tracing::info!(
        reason = transition.reason,
        node = transition.node,
        "{}",
        transition.note
    );
    if let Some(result) = transition.result {
        let labels = NodeLabels { result };
        context.metrics.nodes_finished.get_or_create(&labels).inc();
    }
    let object = upgrade.object_ref(&());
    context
        .requests
        .publish(object, "Upgrade", transition)
        .await;
}

#[cfg(test)]
mod tests;
