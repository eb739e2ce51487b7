//! Decides when an operation is reconciled next, if no watch event comes first. Pure functions.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::conditions::Reason;
use api_types::nodeop::{NodeOpSpec, NodeOpStatus, NodeReason, NodeStatus, NodeStep, Phase};
use k8s_openapi::jiff::{Timestamp, Zoned};
use operator_runtime::reconcile::Next;

use crate::state::blocker::Blocker;
use crate::state::entry::has_preflight;

/// Delay after a conflict, and before a node that had to give up its slot gets another one.
const SOON: Duration = Duration::from_secs(1);
/// Delay if nothing is known to happen.
const RESYNC: Duration = Duration::from_mins(5);
/// Delay while nodes are in progress. It can be long, because most progress triggers a watch event.
const IN_PROGRESS: Duration = Duration::from_secs(15);
/// Delay for waits whose end triggers no watch event. `kubectl drain` retries evictions at this
/// rate.
const POLL: Duration = Duration::from_secs(5);
/// First delay while evicted Pods terminate, and while volumes are detached.
const SHORT_POLL: Duration = Duration::from_millis(200);

/// Interval of the checks while a deletion waits.
const DELETION_POLL: Duration = Duration::from_secs(2);

/// How a reconcile has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The operation is gone, or has finished and was cleaned up.
    Finished,
    /// Only an edit or a new Node can give it work.
    Idle,
    /// The NodeOp has changed since it was read, or the reconcile has used up its passes.
    Interrupted,
    /// Its deletion waits for a Pod or a node.
    Deleting,
    /// Nothing is expected to happen before this time.
    Waiting(Duration),
}

/// Returns when the operation is reconciled next. This is the only place that decides it.
pub(crate) fn requeue(outcome: Outcome) -> Next {
    match outcome {
        Outcome::Finished => Next::OnChange,
        Outcome::Idle => Next::After(RESYNC),
        Outcome::Interrupted => Next::After(SOON),
        Outcome::Deleting => Next::After(DELETION_POLL),
        Outcome::Waiting(delay) => Next::After(delay),
    }
}

/// The nodes whose reconcile has returned an error.
#[derive(Debug)]
pub(crate) struct NodeErrors {
    /// Their names.
    pub nodes: BTreeSet<String>,
    /// The backoff until their next attempt.
    pub delay: Duration,
}

/// Returns how the reconcile ends after the status has changed from `before` to `after`. `None` if
/// it has recorded a step that another pass can act on immediately.
pub(crate) fn after_pass(
    spec: &NodeOpSpec,
    before: &NodeOpStatus,
    after: &NodeOpStatus,
    blocker: Option<&Blocker>,
    errors: Option<&NodeErrors>,
    now: Timestamp,
) -> Option<Outcome> {
    if after.phase.is_some_and(Phase::is_terminal) {
        return None;
    }
    let advanced: Vec<_> = after
        .node_statuses
        .iter()
        .map(|(name, entry)| (before.node_statuses.get(name), entry))
        .filter(|(then, entry)| {
            then.is_none_or(|then| {
                then.step != entry.step || then.pending_failure() != entry.pending_failure()
            })
        })
        .collect();
    let has_lost_slot = advanced.iter().any(|(then, entry)| {
        then.is_some_and(NodeStatus::is_in_progress)
            && !entry.is_in_progress()
            && !entry.is_finished()
    });
    // For a plain command, a node that starts running or finishes needs no immediate pass.
    // Otherwise, Jobs that finish one by one would each cause a status write.
    let needs_action = advanced.iter().any(|(_, entry)| {
        has_preflight(spec) || !matches!(entry.step, None | Some(NodeStep::Running))
    });
    if needs_action && !has_lost_slot && errors.is_none() {
        return None;
    }
    if !advanced.is_empty() {
        return Some(Outcome::Waiting(SOON));
    }

    let has_error = |name: &String| errors.is_some_and(|errors| errors.nodes.contains(name));
    let node_delays = after
        .node_statuses
        .iter()
        .filter(|(name, entry)| !entry.is_finished() && !has_error(name))
        .map(|(_, entry)| node_delay(spec, entry, now))
        .chain(errors.map(|errors| errors.delay));
    let rollout = after.rollout.as_ref();
    let damage = rollout.and_then(|rollout| rollout.damage.as_ref()?.wait.as_ref());
    let blocker_delay = blocker.map(|blocker| match blocker.reason {
        Reason::ClusterDegraded if damage.is_some_and(|wait| wait.whole_since.is_none()) => {
            Duration::from_mins(1)
        }
        Reason::AwaitingWorkloads if damage.is_some() => IN_PROGRESS,
        Reason::HealthCheck => health_checks::INTERVAL,
        Reason::Pending => POLL,
        Reason::AwaitingWorkloads => (waited_for_cluster(after, now) / 2).clamp(SOON, IN_PROGRESS),
        Reason::Paused => Duration::from_mins(1),
        Reason::WindowClosed | Reason::InvalidSpec => RESYNC,
        _ => IN_PROGRESS,
    });
    let opening = rollout.and_then(|rollout| rollout.next_opening.as_ref()?.parse::<Zoned>().ok());
    let until_opening = opening.and_then(|opening| until(opening.timestamp(), now));
    let delay = node_delays
        .chain(blocker_delay)
        .chain(until_opening)
        .fold(RESYNC, Duration::min);
    Some(Outcome::Waiting(delay))
}

fn waited_for_cluster(status: &NodeOpStatus, now: Timestamp) -> Duration {
    let waited = || {
        let wait = status.rollout.as_ref()?.baseline.as_ref()?.wait.as_ref()?;
        let unsaved = now.duration_since(wait.updated.0).as_secs();
        u64::try_from(wait.elapsed_seconds.saturating_add(unsaved)).ok()
    };
    Duration::from_secs(waited().unwrap_or_default())
}

fn node_delay(spec: &NodeOpSpec, entry: &NodeStatus, now: Timestamp) -> Duration {
    // Poll less often as a wait gets longer. The status rounds the start of the wait down to a
    // whole second, so one second is subtracted below.
    let since = entry
        .since
        .as_ref()
        .max(entry.internal.claim_time.as_ref())
        .max(
            entry
                .internal
                .replacements
                .as_ref()
                .and_then(|wait| wait.since.as_ref()),
        )
        .map_or(now, |since| since.0);
    let waited = Duration::try_from(now.duration_since(since)).unwrap_or_default();
    let waited = waited.saturating_sub(Duration::from_secs(1));
    let poll = match (entry.step, entry.reason) {
        (_, Some(NodeReason::Draining | NodeReason::VolumesAttached)) => {
            (waited / 2).clamp(SHORT_POLL, POLL)
        }
        (_, Some(NodeReason::DrainBlocked | NodeReason::AwaitingReplicas)) => {
            waited.clamp(POLL, IN_PROGRESS)
        }
        (_, Some(NodeReason::WorkloadsNotReady)) => {
            let poll = (waited / 2).clamp(SOON, IN_PROGRESS);
            let next_check = match (&entry.internal.replacements, &entry.internal.workloads) {
                (Some(wait), _) => wait.next_check_time.as_ref(),
                (None, wait) => wait.as_ref().and_then(|wait| wait.next_check_time.as_ref()),
            };
            let next_check = next_check.and_then(|time| until(time.0, now));
            next_check.map_or(poll, |next_check| next_check.min(poll))
        }
        (Some(NodeStep::Draining | NodeStep::Starting | NodeStep::AwaitingReboot), None) => SOON,
        (_, Some(NodeReason::ControlPlaneNotReady | NodeReason::ControlPlaneBusy)) => POLL,
        (Some(NodeStep::Waiting), _) => RESYNC,
        (Some(NodeStep::Soaking), None) => {
            let required = i64::from(spec.rollout.min_ready_seconds.unwrap_or_default());
            let end = entry
                .internal
                .soak
                .as_ref()
                .map(|soak| soak.since.0.as_second() + required);
            let end = end.and_then(|end| Timestamp::from_second(end).ok());
            let next = match &entry.internal.workloads {
                Some(wait) => wait.next_check_time.as_ref().map(|time| time.0),
                None => end,
            };
            next.and_then(|next| until(next, now)).unwrap_or(SOON)
        }
        _ => IN_PROGRESS,
    };
    let deadline = entry.deadline.as_ref().and_then(|time| until(time.0, now));
    deadline.map_or(poll, |deadline| deadline.min(poll))
}

/// Returns the time until `time`, unless it has passed.
fn until(time: Timestamp, now: Timestamp) -> Option<Duration> {
    let remaining = Duration::try_from(time.duration_since(now)).ok()?;
    Some(remaining.max(SHORT_POLL))
}
