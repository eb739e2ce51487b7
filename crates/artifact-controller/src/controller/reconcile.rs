//! Reconciles one OSArtifact: observe, decide, act, update the status.

use std::time::Duration;

use api_types::conditions::types;
use api_types::osartifact::{BuildReason, OSArtifact, OSArtifactStatus};
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::reconcile::Next;
use operator_runtime::stored::{self, Stored};
use operator_runtime::text::as_stored;

use super::cluster::act::{act, remove_go_operator_finalizer};
use super::cluster::context::Context;
use super::cluster::metrics::WatchedArtifact;
use super::cluster::observe::observe;
use super::decide::{Activity, decide};
use super::state::transitions::transitions;

/// Requeue delay after a conflict. The watch event for the other change usually comes sooner.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// Requeue delay while waiting. Some waits are explained only by Events, which are not watched.
const WHILE_WAITING: Duration = Duration::from_secs(5);
/// Requeue delay after a rejection. A change of a quota, a policy or a conflicting object triggers
/// no reconcile, so the controller has to poll.
const WHILE_REJECTED: Duration = Duration::from_secs(10);
/// Requeue delay while a container runs. It is only a safety net, because the watches report every
/// change of a Pod or Job.
const WHILE_RUNNING: Duration = Duration::from_mins(5);
/// Requeue delay after a build whose Pods still refer to the PVC. PVCs are not watched, so `kubectl
/// delete pvc` can take this long.
const WHILE_HOLDING_PVC: Duration = Duration::from_mins(5);

/// The outcome of updating the status.
#[derive(Clone, Copy)]
enum StatusUpdate {
    Unchanged,
    Written,
    /// The OSArtifact has changed since it was read.
    Conflict,
}

/// Reconciles one OSArtifact, and returns when to do so again.
pub(crate) async fn reconcile(watched: &WatchedArtifact, context: &Context) -> Result<Next> {
    let Some(artifact) = read_artifact(watched, context).await? else {
        return Ok(Next::OnChange);
    };
    let mut observed = observe(context, &artifact).await?;
    let mut decision = decide(&observed, &context.settings);
    let rejections = act(context, &artifact, &decision.actions).await?;
    if !rejections.is_empty() {
        // The status must explain what the API server has rejected.
        observed.rejections = rejections;
        decision = decide(&observed, &context.settings);
    }
    let update = update_status(context, &artifact, &decision.status).await?;
    let uid = artifact.uid().unwrap_or_default();
    Ok(requeue(decision.activity, update, |usual| {
        context.polls.schedule(&uid, usual)
    }))
}

/// Reads the whole OSArtifact. Returns `None` if there is nothing to build: it is being deleted, or
/// cannot be parsed, which its status then says.
async fn read_artifact(watched: &WatchedArtifact, context: &Context) -> Result<Option<OSArtifact>> {
    let requests = &context.requests;
    if watched.metadata.deletion_timestamp.is_some() {
        remove_go_operator_finalizer(requests, &watched.metadata).await?;
        return Ok(None);
    }
    match stored::read_again::<OSArtifact>(requests, watched).await? {
        Some(Stored::Readable(artifact)) if artifact.metadata.deletion_timestamp.is_none() => {
            Ok(Some(artifact))
        }
        Some(Stored::Unreadable(unreadable)) => {
            let reported = unreadable.reject::<OSArtifact>(
                requests,
                types::READY,
                BuildReason::InvalidSpec.into(),
            );
            reported.await.map(|()| None)
        }
        Some(Stored::Readable(_)) | None => Ok(None),
    }
}

/// Writes the status if it has changed, then logs each transition and publishes it as an Event.
async fn update_status(
    context: &Context,
    artifact: &OSArtifact,
    after: &OSArtifactStatus,
) -> Result<StatusUpdate> {
    let Context {
        requests, metrics, ..
    } = context;
    let before = artifact.status.clone().unwrap_or_default();
    let after = &as_stored(after.clone());
    if *after == before {
        return Ok(StatusUpdate::Unchanged);
    }
    if requests.write_status(artifact, after).await?.is_none() {
        metrics.reconciles.status_conflicts.inc();
        return Ok(StatusUpdate::Conflict);
    }
    metrics.reconciles.status_writes.inc();
    metrics.count_failure(&before, after);
    for transition in transitions(&before, after) {
        tracing::info!(
            reason = transition.reason,
            phase = ?after.phase.unwrap_or_default(),
            pod = after.builder_pod,
            "{}",
            transition.note
        );
        let object = artifact.object_ref(&());
        requests.publish(object, "Build", transition).await;
    }
    Ok(StatusUpdate::Written)
}

/// `poll` returns the delay of a poll, given its usual interval.
fn requeue(
    activity: Activity,
    update: StatusUpdate,
    poll: impl FnOnce(Duration) -> Duration,
) -> Next {
    match (update, activity) {
        (StatusUpdate::Conflict, _) => Next::After(AFTER_CONFLICT),
        // The next reconcile acts on what this one has recorded.
        (StatusUpdate::Written, _) => Next::After(WHILE_WAITING),
        (_, Activity::Waiting) => Next::After(poll(WHILE_WAITING)),
        (_, Activity::Rejected) => Next::After(poll(WHILE_REJECTED)),
        (_, Activity::Running) => Next::After(WHILE_RUNNING),
        (_, Activity::HoldingPvc) => Next::After(WHILE_HOLDING_PVC),
        (_, Activity::Finished) => Next::OnChange,
    }
}

#[cfg(test)]
mod exporter_tests;
#[cfg(test)]
mod message_tests;
#[cfg(test)]
mod tests;
