//! Reconciles one NodeOpUpgrade: observe, decide, act, update the status.

use std::time::Duration;

use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::reconcile::{Next, RETRY};
use operator_runtime::text::as_stored;

use crate::act::act;
use crate::context::Context;
use crate::decide::{Action, Observed, Plan, Then, decide, is_orphan, record_end};
use crate::metrics::NodeLabels;
use crate::observe::{observe, read_upgrade};
use crate::status::{
    Report, is_rolling_back, is_terminal, reports, with_after_last_node, with_coverage, write_after,
};
use crate::summaries::WatchedUpgrade;

/// Maximum time between two reconciles of an unfinished upgrade, in case a watch event was missed.
const RESYNC: Duration = Duration::from_mins(5);
/// Requeue delay after a conflict. The watch event for the newer object usually arrives first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// Maximum number of decisions in one reconcile. Replacing both NodeOps takes nine.
const MAX_DECISIONS: usize = 12;

/// Reported like a rejection if a patch succeeds, but the NodeOp still needs the same patch.
const NO_EFFECT: &str = "the edit had no effect. Check for a mutating webhook, and for errors in \
                         the status of the NodeOp.";

/// The outcome of updating the status.
enum StatusUpdate {
    Unchanged,
    /// Only progress has changed, and may be written after this delay.
    Deferred(Duration),
    Written(Box<NodeOpUpgrade>),
    /// The upgrade has changed since it was read.
    Conflict,
}

/// Reconciles one NodeOpUpgrade, and returns when to do so again.
pub(crate) async fn reconcile(watched: &WatchedUpgrade, context: &Context) -> Result<Next> {
    let Some(mut upgrade) = read_upgrade(watched, context).await? else {
        return Ok(Next::OnChange);
    };
    delete_orphans(context, &upgrade).await?;
    let mut rejection: Option<String> = None;
    let mut last_action = None;
    for _ in 0..MAX_DECISIONS {
        let related = observe(context, &upgrade).await?;
        let observed = Observed {
            upgrade: &upgrade,
            node_op: related.node_op.as_ref(),
            recovery_op: related.recovery_op.as_ref(),
            rollback_ops: &related.rollback_ops,
            precedence: &related.precedence,
            rejection: rejection.as_deref(),
            settings: &context.settings,
        };
        match decide(&observed, context.requests.now()) {
            Plan::Act(action @ Action::Patch { .. }) if Some(&action) == last_action.as_ref() => {
                rejection = Some(NO_EFFECT.to_owned());
            }
            Plan::Act(action) => {
                rejection = act(&context.requests, &upgrade, &action)
                    .await?
                    .or(rejection);
                last_action = Some(action);
            }
            Plan::UpdateStatus(status, then) => {
                let status = with_after_last_node(&upgrade, observed.node_op, *status);
                let status =
                    with_coverage(&upgrade, context.summaries.covered_by(&upgrade), status);
                match update_status(context, &upgrade, &status).await? {
                    StatusUpdate::Written(written) if then == Then::DecideAgain => {
                        upgrade = *written;
                    }
                    update => {
                        let stored = match &update {
                            StatusUpdate::Written(written) => written,
                            _ => &upgrade,
                        };
                        if let Some(patch) = record_end(stored) {
                            context.requests.record_end(stored, &patch).await?;
                        }
                        let rejection = rejection.as_deref();
                        return Ok(requeue(&upgrade, &status, then, &update, rejection));
                    }
                }
            }
        }
    }
    // Another client is modifying the objects concurrently. Continue in the next reconcile.
    Ok(Next::After(AFTER_CONFLICT))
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
        if let Some(error) = act(&context.requests, upgrade, &action).await? {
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
) -> Result<StatusUpdate> {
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

fn requeue(
    upgrade: &NodeOpUpgrade,
    status: &NodeOpUpgradeStatus,
    then: Then,
    update: &StatusUpdate,
    rejection: Option<&str>,
) -> Next {
    let poll = match then {
        Then::Poll(delay) => delay.unsigned_abs().min(RESYNC),
        Then::AwaitChange | Then::DecideAgain => RESYNC,
    };
    let delay = match update {
        StatusUpdate::Conflict => return Next::After(AFTER_CONFLICT),
        StatusUpdate::Deferred(delay) => poll.min(*delay),
        StatusUpdate::Unchanged | StatusUpdate::Written(_) => poll,
    };
    if rejection.is_some() {
        // Poll, because a change of a quota or a policy triggers no reconcile.
        Next::After(delay.min(RETRY))
    } else if is_terminal(status)
        && !is_rolling_back(status)
        && !upgrade.spec.rollout.include_new_nodes
    {
        Next::OnChange
    } else {
        Next::After(delay)
    }
}

#[cfg(test)]
mod tests;
