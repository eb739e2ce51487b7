//! The loop of a reconcile: decide and act, until only the status is left to write.

use std::time::Duration;

use kube::{Resource, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::reconcile::{Next, RETRY};

use crate::act::act;
use crate::context::Context;
use crate::plan::{Action, Plan, Then};

/// Maximum time between two reconciles of an unfinished object, in case a watch event was missed.
const RESYNC: Duration = Duration::from_mins(5);
/// Requeue delay after a conflict. The watch event for the newer object usually arrives first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// Maximum number of decisions in one reconcile. Replacing both NodeOps of an upgrade takes nine.
const MAX_DECISIONS: usize = 12;

/// Reported like a rejection if a patch succeeds, but the NodeOp still needs the same patch.
const NO_EFFECT: &str = "the edit had no effect. Check for a mutating webhook, and for errors in \
                         the status of the NodeOp.";

/// A kind whose objects own NodeOps.
pub(crate) trait Owner: Resource + Sized {
    type Status;

    /// Reads the NodeOps, and decides what to do next. `rejection` is the API server's message, if
    /// it has rejected a request of this reconcile.
    fn plan(
        &self,
        context: &Context,
        rejection: Option<&str>,
    ) -> impl Future<Output = Result<Plan<Self::Status>>> + Send;

    /// Writes the status if it has changed, and reports its transitions.
    fn update_status(
        &self,
        context: &Context,
        status: &Self::Status,
    ) -> impl Future<Output = Result<StatusUpdate<Self>>> + Send;

    /// Sends the requests that follow the last status of a reconcile.
    fn finish(&self, _: &Context) -> impl Future<Output = Result<()>> + Send {
        std::future::ready(Ok(()))
    }

    /// Returns `true` if an object with this status needs no periodic reconcile.
    fn is_idle(&self, _: &Self::Status) -> bool {
        false
    }
}

/// The outcome of updating the status.
pub(crate) enum StatusUpdate<K> {
    Unchanged,
    /// Only progress has changed, and may be written after this delay.
    Deferred(Duration),
    Written(Box<K>),
    /// The object has changed since it was read.
    Conflict,
}

/// Carries out the plans for one object, and returns when to reconcile it again.
pub(crate) async fn converge<K: Owner>(context: &Context, mut owner: K) -> Result<Next> {
    let namespace = owner.namespace().unwrap_or_default();
    let mut rejection: Option<String> = None;
    let mut last_action = None;
    for _ in 0..MAX_DECISIONS {
        let plan = owner.plan(context, rejection.as_deref()).await?;
        match plan {
            Plan::Act(action @ Action::Patch { .. }) if Some(&action) == last_action.as_ref() => {
                rejection = Some(NO_EFFECT.to_owned());
            }
            Plan::Act(action) => {
                rejection = act(&context.requests, &namespace, &action)
                    .await?
                    .or(rejection);
                last_action = Some(action);
            }
            Plan::UpdateStatus(status, then) => {
                let update = owner.update_status(context, &status).await?;
                match update {
                    StatusUpdate::Written(written) if then == Then::DecideAgain => owner = *written,
                    update => {
                        let stored = match &update {
                            StatusUpdate::Written(written) => &**written,
                            _ => &owner,
                        };
                        stored.finish(context).await?;
                        let is_idle = owner.is_idle(&status);
                        return Ok(requeue(then, &update, rejection.is_some(), is_idle));
                    }
                }
            }
        }
    }
    // Another client is modifying the objects concurrently. Continue in the next reconcile.
    Ok(Next::After(AFTER_CONFLICT))
}

fn requeue<K>(then: Then, update: &StatusUpdate<K>, was_rejected: bool, is_idle: bool) -> Next {
    let poll = match then {
        Then::Poll(delay) => delay.unsigned_abs().min(RESYNC),
        Then::AwaitChange | Then::DecideAgain => RESYNC,
    };
    let delay = match update {
        StatusUpdate::Conflict => return Next::After(AFTER_CONFLICT),
        StatusUpdate::Deferred(delay) => poll.min(*delay),
        StatusUpdate::Unchanged | StatusUpdate::Written(_) => poll,
    };
    if was_rejected {
        // Poll, because a change of a quota or a policy triggers no reconcile.
        Next::After(delay.min(RETRY))
    } else if is_idle {
        Next::OnChange
    } else {
        Next::After(delay)
    }
}
