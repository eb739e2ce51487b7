//! The timeout of every wait, and the timers that count against it. Pure functions.
//!
//! A node must never wait forever by accident. [`Timeouts::for_wait`] therefore maps each pair of
//! step and reason to a [`Timeout`]: a deadline, a wait that the user has requested, or a wait in
//! the queue behind other nodes.
//!
//! # Why waiting time accumulates
//!
//! Measuring a timeout from the start of the current wait would not work. A node that flaps between
//! Ready and not Ready starts a new wait each time, and would never time out. Measuring from the
//! start of the step would not work either: a node would fail because it was paused or queued for
//! an hour, or because the controller was down.
//!
//! So each deadline has a [`Timer`], which works like a stopwatch. At most one timer of a node runs
//! at a time. When the node starts to wait for something else, the timer stops and keeps its
//! seconds in the node's entry in the status. For example, with a drain timeout of 300 s and a
//! `nodeReadyTimeoutSeconds` of 600:
//!
//! ```text
//! time   event                       running     drain  nodeReady  deadline
//! 10:00  the drain starts            drain         0 s        0 s  10:05
//! 10:02  the node is not Ready       nodeReady   120 s        0 s  10:12
//! 10:03  the node is Ready again     drain       120 s       60 s  10:06
//! 10:04  the node is not Ready       nodeReady   180 s       60 s  10:13
//! ```
//!
//! After each reconcile of a node, [`Timeouts::apply`] checks whether the deadline has passed, and
//! [`Timeouts::record`] switches timers and updates the deadline in the entry. If a Job has to be
//! ended or workloads have to be evaluated first, `apply` leaves the outcome unchanged, and the
//! step itself checks its timer.
//!
//! # What must stay true
//!
//! - A timer advances only during [`ObservedTime`], while this process is the leader and can reach
//!   the API server. Only the controller's clock is used, because a node's clock may be wrong.
//! - A restart of the controller resets no timer. Each change of the timers is a status write, so a
//!   running timer is saved only once a minute, and a crash loses at most that minute.
//! - A change of the step clears the timers only if the node leaves its group of steps, so a loop
//!   within a group still times out; see [`first_step_of_loop`].
//! - Otherwise, only [`restart_preflight`] and the three functions after it reset single
//!   timers, and `start_over` in `node::steps::disruption` clears all timers of a node that gives
//!   up its drain. A caller must make sure that something else still bounds the wait.
//! - The two waits for workloads are state machines that own their timers, and store them with
//!   [`Timeouts::set_elapsed`]. See `workload_rules::wait::timer`.

use std::ops::Range;

use api_types::Purpose;
use api_types::nodeop::{NodeOpSpec, NodeReason, NodeStatus, NodeStep, Timers};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use strum::AsRefStr;
use workload_rules::health::SETTLE_TIME;
use workload_rules::wait::timer::WaitTimer;

use crate::state::entry::{self, StepOutcome};
use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};

/// Time that a pull may take as long as it reports no error.
const PULL_SECONDS: i64 = 2 * 3600;
/// Time after which the controller stops trying to create the Job. An earlier attempt may have
/// succeeded, and Kubernetes may have deleted that Job after its TTL, which is at least this long.
/// Creating the Job again would then run the command twice.
pub(crate) const JOB_CREATION_SECONDS: i64 = 600;
/// Time that a check Pod may take if the spec has no command for it.
const DEFAULT_CHECK_SECONDS: i64 = 300;
/// Maximum wait for the volumes of evicted Pods.
const DETACH_SECONDS: i64 = 120;
/// Time in which a sidecar may exit by itself after the command.
const SIDECAR_SECONDS: i64 = 60;
/// Time that the Pod of a command may take to terminate after its grace period.
pub(crate) const TERMINATION_SECONDS: i64 = 600;
/// Maximum time in which a reboot Pod may act. It covers the five minutes before a forced reset.
const MAX_REBOOT_POD_SECONDS: i64 = 600;
/// A running timer is saved once per period. A crash of the controller loses at most this much.
pub(crate) const CHECKPOINT_SECONDS: i64 = 60;

/// What bounds a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timeout {
    /// The wait ends when the timer reaches these seconds.
    Deadline(Timer, i64, Expiry),
    /// The user requested the wait, or disabled the timeout.
    Requested,
    /// The node waits for another node or operation, whose own waits are bounded.
    Queued,
}

/// Counts the time that a node spends in the waits of one timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr)]
#[strum(serialize_all = "camelCase")]
pub(crate) enum Timer {
    /// An image is being pulled.
    Pull,
    /// A Pod is rejected or cannot start.
    PodStart,
    /// Another request is rejected or times out.
    Request,
    /// The preflight or the verification runs.
    Check,
    /// The node is not Ready.
    NodeReady,
    /// Another control-plane node is down.
    ControlPlane,
    /// Kubernetes does not replace the Pods of an earlier drain.
    Replicas,
    /// Pods are being evicted.
    Drain,
    /// The Job is being created.
    JobCreation,
    /// The Pod of the command does not end.
    Termination,
    /// Volumes are still attached.
    Detach,
    /// The node is rebooting, or its Node is gone.
    Reboot,
    /// The replacements of evicted Pods are not Ready.
    Replacements,
    /// Workloads are not back after the reboot.
    Workloads,
    /// The node has a new taint, or lacks a device.
    NodeChange,
    /// The node has to stay Ready.
    Soak,
    /// The node has failed, and undoes its change.
    Restore,
}

/// What happens at a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// The node fails for this reason.
    Fail(FailureReason),
    /// The node proceeds to this step.
    Next(NodeStep),
    /// The step ends the Job. The node gets its result when no Pod can run the command any more.
    EndJob,
    /// The step counts all workloads, and decides based on the replicas that are still missing.
    EvaluateWorkloads,
}

/// Whether a node that has not started could start now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// The node has started, or only its own preflight keeps it from starting.
    Due,
    /// The node pulls its images ahead of time, so a registry outage is no reason to fail it yet.
    Ahead,
}

/// The time in which this process has watched the cluster. A running timer advances only during
/// this time.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObservedTime {
    /// How long this process has been the leader.
    pub leads_for: SignedDuration,
    /// The periods in which this process could not reach the API server.
    pub outages: Vec<Range<Timestamp>>,
}

impl ObservedTime {
    /// Returns the observed seconds between two times.
    pub(crate) fn seconds(&self, from: Timestamp, now: Timestamp) -> i64 {
        let now = now.as_second();
        let from = from.as_second().max(now - self.leads_for.as_secs());
        let overlap = |outage: &Range<Timestamp>| {
            (outage.end.as_second().min(now) - outage.start.as_second().max(from)).max(0)
        };
        (now - from - self.outages.iter().map(overlap).sum::<i64>()).max(0)
    }
}

/// The timeouts of one node of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts<'a> {
    /// The spec of the operation.
    pub spec: &'a NodeOpSpec,
    /// Decides how messages refer to the command.
    pub purpose: Purpose,
    /// Seconds that a Pod may fail to start.
    pub pod_start_seconds: i64,
    /// The time during which timers advance.
    pub observed: &'a ObservedTime,
    /// Whether the node could start now.
    pub position: Position,
}

impl Timeouts<'_> {
    /// Returns what bounds a node in this step that waits for this reason. The matches have no
    /// wildcard, so a new step or reason does not compile until it has a timeout.
    pub(crate) fn for_wait(&self, step: NodeStep, reason: Option<WaitReason>) -> Timeout {
        use NodeStep as Step;
        use WaitReason as Reason;
        let Some(reason) = reason else {
            return self.for_step(step);
        };
        let node_ready = self.spec.node_ready_timeout_seconds.into();
        let fail = Expiry::Fail(FailureReason::Unresolved(reason));
        match reason {
            Reason::Paused | Reason::Protected | Reason::Retrying => Timeout::Requested,
            Reason::NodeClaimed
            | Reason::ControlPlaneBusy
            | Reason::EarlierNodeDown
            | Reason::BudgetBusy
            // The other node finishes, or the Pod that is starting gets too old to count.
            | Reason::AwaitingReplicas
            // The node falls back, or `teardown::sweep` stops waiting for that; see
            // `verification::review`.
            | Reason::FallbackPending => Timeout::Queued,
            Reason::NodeNotReady => match step {
                Step::Preflight
                | Step::Waiting
                | Step::Draining
                | Step::Starting
                | Step::AwaitingReboot => unless_zero(Timer::NodeReady, node_ready, fail),
                Step::Running => unless_zero(Timer::NodeReady, node_ready, Expiry::EndJob),
                Step::Rebooting | Step::Verifying | Step::Soaking | Step::Unknown => {
                    self.for_step(step)
                }
            },
            Reason::ImagePullFailed | Reason::PodNotStarting | Reason::PodRejected => {
                let seconds = self.pod_start_seconds;
                match (step, self.position) {
                    (Step::Preflight | Step::Waiting, Position::Ahead) => Timeout::Queued,
                    (Step::Preflight | Step::Waiting, Position::Due)
                    | (Step::Draining | Step::AwaitingReboot, Position::Due | Position::Ahead) => {
                        Timeout::Deadline(Timer::PodStart, seconds, fail)
                    }
                    (Step::Running, Position::Due | Position::Ahead) => {
                        Timeout::Deadline(Timer::PodStart, seconds, Expiry::EndJob)
                    }
                    // An admission webhook that is still starting says nothing about the node.
                    (Step::Verifying, Position::Due | Position::Ahead)
                        if reason == Reason::PodRejected =>
                    {
                        Timeout::Deadline(Timer::PodStart, seconds, fail)
                    }
                    (
                        Step::Starting
                        | Step::Rebooting
                        | Step::Verifying
                        | Step::Soaking
                        | Step::Unknown,
                        Position::Due | Position::Ahead,
                    ) => self.for_step(step),
                }
            }
            Reason::RequestRejected => match (step, self.position) {
                (Step::Preflight | Step::Waiting, Position::Ahead) => Timeout::Queued,
                // The reboot Pod may act until its own deadline.
                (Step::Rebooting | Step::Unknown, Position::Due | Position::Ahead) => {
                    self.for_step(step)
                }
                (Step::Preflight | Step::Waiting, Position::Due)
                | (
                    Step::Draining
                    | Step::Starting
                    | Step::Running
                    | Step::AwaitingReboot
                    | Step::Verifying
                    | Step::Soaking,
                    Position::Due | Position::Ahead,
                ) => Timeout::Deadline(Timer::Request, self.pod_start_seconds, fail),
            },
            Reason::Checking => {
                let check = self.spec.preflight.as_ref();
                let seconds = check.map(|check| check.active_deadline_seconds.into());
                let seconds = seconds.unwrap_or(DEFAULT_CHECK_SECONDS);
                Timeout::Deadline(
                    Timer::Check,
                    seconds,
                    Expiry::Fail(FailureReason::PreflightFailed),
                )
            }
            Reason::ControlPlaneNotReady => unless_zero(Timer::ControlPlane, node_ready, fail),
            Reason::ControlPlaneNodeLost => {
                let seconds = self.spec.reboot_timeout_seconds.into();
                Timeout::Deadline(Timer::Reboot, seconds, fail)
            }
            Reason::ReplicasMissing => unless_zero(Timer::Replicas, self.drain_seconds(), fail),
            Reason::Draining | Reason::DrainBlocked => self.for_step(Step::Draining),
            Reason::WorkloadsNotReady => {
                let seconds = self.spec.rollout.workload_timeout().into();
                let timer = if step.has_finished_reboot() {
                    Timer::Workloads
                } else {
                    Timer::Replacements
                };
                Timeout::Deadline(timer, seconds, Expiry::EvaluateWorkloads)
            }
            Reason::NewTaintOrLostDevice => {
                let seconds = self.spec.rollout.workload_timeout().into();
                Timeout::Deadline(Timer::NodeChange, seconds, fail)
            }
            Reason::PodStarting => Timeout::Deadline(Timer::Pull, PULL_SECONDS, Expiry::EndJob),
            Reason::SidecarRunning => {
                Timeout::Deadline(Timer::Termination, SIDECAR_SECONDS, Expiry::EndJob)
            }
            Reason::PodNotTerminating => {
                Timeout::Deadline(Timer::Termination, TERMINATION_SECONDS, Expiry::EndJob)
            }
            Reason::VolumesAttached => {
                let reboot = Expiry::Next(Step::Rebooting);
                Timeout::Deadline(Timer::Detach, DETACH_SECONDS, reboot)
            }
            Reason::RebootRequestFailed => self.for_step(step),
        }
    }

    /// Like [`Self::for_wait`], for the step of this entry. The watchdog may reboot a node whose
    /// change is unconfirmed, which is safe only while the node is claimed. So each wait for such a
    /// node or its verify Pod leaves time for that.
    fn for_entry(&self, entry: &NodeStatus, reason: Option<WaitReason>) -> Option<Timeout> {
        let step = entry.step?;
        if entry.internal.unconfirmed.is_none() {
            return Some(self.for_wait(step, reason));
        }
        let restore = self.undo_seconds();
        let timeout = match reason {
            Some(reason @ WaitReason::FallbackPending) if entry.pending_failure().is_some() => {
                let expiry = Expiry::Fail(FailureReason::Unresolved(reason));
                Timeout::Deadline(Timer::Restore, restore, expiry)
            }
            Some(WaitReason::FallbackPending) if step == NodeStep::Verifying => self.for_step(step),
            // The node is Ready in its old boot, where the watchdog counts no time. The wait for
            // the restore follows this one.
            Some(WaitReason::PodRejected | WaitReason::PodNotStarting)
                if step == NodeStep::Rebooting =>
            {
                return Some(self.for_step(step));
            }
            _ => self.for_wait(step, reason),
        };
        Some(match timeout {
            Timeout::Deadline(timer, seconds, expiry)
                if step == NodeStep::Verifying
                    || matches!(timer, Timer::NodeReady | Timer::Reboot) =>
            {
                Timeout::Deadline(timer, seconds.max(restore), expiry)
            }
            timeout => timeout,
        })
    }

    /// Returns the time in which a failed node has to undo its change. For an image, a Pod only has
    /// to start: if it does not, `pending-verification` guards the node after its release too.
    fn undo_seconds(&self) -> i64 {
        if self.purpose.boots_new_image() {
            self.pod_start_seconds
        } else {
            restore_seconds(self.spec)
        }
    }

    /// Returns `true` if a wait has already lasted for as long as the node's watchdog can need to
    /// undo its change. While a node is Ready before its reboot, its watchdog counts no time.
    pub(crate) fn has_awaited_restore(
        &self,
        entry: &NodeStatus,
        is_ready: bool,
        now: Timestamp,
    ) -> bool {
        let timers: &[Timer] = match entry.step {
            Some(NodeStep::Verifying) => &[Timer::Check, Timer::PodStart, Timer::Request],
            _ if is_ready || entry.pending_failure().is_some() => &[],
            _ => &[Timer::NodeReady, Timer::Reboot],
        };
        timers
            .iter()
            .chain([&Timer::Restore])
            .any(|timer| self.elapsed(entry, *timer, now) >= self.undo_seconds())
    }

    /// Returns when a wait for this reason times out. `None` if it has no deadline.
    pub(crate) fn deadline(
        &self,
        entry: &NodeStatus,
        reason: WaitReason,
        now: Timestamp,
    ) -> Option<Timestamp> {
        after(now, self.remaining(entry, Some(reason), now)?)
    }

    /// Returns what bounds a step that is proceeding normally.
    fn for_step(&self, step: NodeStep) -> Timeout {
        let spec = self.spec;
        let deadline =
            |timer, seconds, reason| Timeout::Deadline(timer, seconds, Expiry::Fail(reason));
        match step {
            NodeStep::Preflight => deadline(
                Timer::Pull,
                PULL_SECONDS,
                FailureReason::Unresolved(WaitReason::ImagePullFailed),
            ),
            // A node is in AwaitingReboot without a reason only until its next reconcile.
            NodeStep::Waiting | NodeStep::AwaitingReboot => Timeout::Queued,
            NodeStep::Draining => {
                let expiry = Expiry::Fail(FailureReason::DrainTimedOut);
                unless_zero(Timer::Drain, self.drain_seconds(), expiry)
            }
            NodeStep::Starting => deadline(
                Timer::JobCreation,
                JOB_CREATION_SECONDS,
                FailureReason::Unresolved(WaitReason::PodRejected),
            ),
            // The Job controller enforces spec.activeDeadlineSeconds, if it is set.
            NodeStep::Running | NodeStep::Unknown => Timeout::Requested,
            NodeStep::Rebooting => {
                let seconds = spec.reboot_timeout_seconds.into();
                deadline(Timer::Reboot, seconds, FailureReason::RebootTimedOut)
            }
            NodeStep::Verifying => deadline(
                Timer::Check,
                verify_seconds(spec),
                FailureReason::VerifyFailed,
            ),
            NodeStep::Soaking if spec.node_ready_timeout_seconds == 0 => Timeout::Requested,
            NodeStep::Soaking => {
                let seconds =
                    min_ready(spec).as_secs() + i64::from(spec.node_ready_timeout_seconds);
                // Pods have to stay Ready for some time even without minReadySeconds.
                let seconds = seconds.max(2 * SETTLE_TIME.as_secs());
                deadline(
                    Timer::Soak,
                    seconds,
                    FailureReason::Unresolved(WaitReason::NodeNotReady),
                )
            }
        }
    }

    fn drain_seconds(&self) -> i64 {
        let options = self.spec.drain_options.clone().unwrap_or_default();
        options.timeout_seconds.into()
    }

    /// Returns the seconds on a timer.
    pub(crate) fn elapsed(&self, entry: &NodeStatus, timer: Timer, now: Timestamp) -> i64 {
        let Some(timers) = &entry.internal.timers else {
            return 0;
        };
        let saved = timers.elapsed_seconds.get(timer.as_ref());
        let is_running = timers.running.as_deref() == Some(timer.as_ref());
        let since_saved = is_running.then(|| self.observed.seconds(timers.updated.0, now));
        let saved = saved.copied().unwrap_or_default();
        saved.saturating_add(since_saved.unwrap_or_default())
    }

    /// Returns the timer of a wait for workloads.
    pub(crate) fn wait_timer(&self, entry: &NodeStatus, timer: Timer, now: Timestamp) -> WaitTimer {
        WaitTimer {
            timeout_seconds: self.spec.rollout.workload_timeout().into(),
            elapsed_seconds: self.elapsed(entry, timer, now),
        }
    }

    /// Returns the seconds until a wait for this reason times out, which are negative after its
    /// deadline. `None` if the wait has no deadline.
    pub(crate) fn remaining(
        &self,
        entry: &NodeStatus,
        reason: Option<WaitReason>,
        now: Timestamp,
    ) -> Option<i64> {
        let Timeout::Deadline(timer, seconds, _) = self.for_entry(entry, reason)? else {
            return None;
        };
        let remaining = seconds.saturating_sub(self.elapsed(entry, timer, now));
        // An edit may shorten the reboot timeout, but the node must not time out while its reboot
        // Pod may still act.
        if timer == Timer::Reboot
            && let Some(not_after) = &entry.internal.reboot_not_after
        {
            let pod_seconds = not_after.0.as_second() - now.as_second();
            return Some(remaining.max(pod_seconds));
        }
        Some(remaining)
    }

    /// Sets the seconds on a timer. The status entry is unchanged if the timer shows them already.
    pub(crate) fn set_elapsed(
        &self,
        entry: &mut NodeStatus,
        timer: Timer,
        seconds: i64,
        now: Timestamp,
    ) {
        if seconds == self.elapsed(entry, timer, now) {
            return;
        }
        restart(entry, timer, now);
        if seconds > 0 {
            let timers = entry.internal.timers.get_or_insert_with(|| Timers {
                running: None,
                updated: Time(after(now, 0).unwrap_or(now)),
                elapsed_seconds: [].into(),
            });
            let name = timer.as_ref().to_owned();
            timers.elapsed_seconds.insert(name, seconds);
        }
    }

    /// Returns the deadline for a reboot Pod that is created now. It leaves at least a third of the
    /// remaining reboot timeout for the boot.
    pub(crate) fn reboot_not_after(&self, entry: &NodeStatus, now: Timestamp) -> Timestamp {
        let timeout = i64::from(self.spec.reboot_timeout_seconds);
        let remaining = timeout.saturating_sub(self.elapsed(entry, Timer::Reboot, now));
        let seconds = (remaining.max(0) * 2 / 3).min(MAX_REBOOT_POD_SECONDS);
        after(now, seconds).unwrap_or(now)
    }

    /// Returns `outcome`, or what follows from its deadline if that has passed.
    pub(crate) fn apply(
        &self,
        entry: &NodeStatus,
        outcome: StepOutcome,
        now: Timestamp,
    ) -> StepOutcome {
        let (reason, wait) = match &outcome {
            StepOutcome::InProgress => (None, Explanation::default()),
            StepOutcome::Wait(reason, why) => (Some(*reason), why.clone()),
            _ => return outcome,
        };
        let Some(Timeout::Deadline(timer, seconds, expiry)) = self.for_entry(entry, reason) else {
            return outcome;
        };
        if self.remaining(entry, reason, now) > Some(0) {
            return outcome;
        }
        match expiry {
            Expiry::EndJob | Expiry::EvaluateWorkloads => outcome,
            Expiry::Next(step) => StepOutcome::Next(step),
            Expiry::Fail(result) => {
                let what = timed_out(timer, result.into());
                let timeout = format!("{what} {seconds} s.");
                StepOutcome::Failed(result, explain_timeout(result, timeout, wait))
            }
        }
    }

    /// Writes an outcome into the status entry, and updates its timers and its deadline.
    pub(crate) fn record(&self, entry: &mut NodeStatus, outcome: StepOutcome, now: Timestamp) {
        let step_before = entry.step;
        entry::apply(entry, outcome, self.purpose, now);
        if entry.is_finished() {
            return;
        }
        let Some(step) = entry.step else {
            return;
        };
        if step_before.map(first_step_of_loop) != Some(first_step_of_loop(step)) {
            entry.internal.timers = None;
        }
        let timer = match self.for_entry(entry, WaitReason::recorded_in(entry)) {
            Some(Timeout::Deadline(timer, ..)) => Some(timer),
            Some(Timeout::Requested | Timeout::Queued) | None => None,
        };
        entry.internal.timers = self.switch_timer(entry.internal.timers.take(), timer, now);
        if step == NodeStep::Rebooting && step_before != entry.step {
            entry.internal.reboot_not_after = Some(Time(self.reboot_not_after(entry, now)));
        }
        let remaining = self.remaining(entry, WaitReason::recorded_in(entry), now);
        let deadline = match remaining {
            // The Job is being ended, and the deadline stays in the past.
            Some(..0) => entry.deadline.as_ref().map(|time| time.0),
            Some(seconds) => after(now, seconds),
            None => self.job_deadline(entry),
        };
        entry.deadline = deadline.map(Time);
    }

    /// Returns when the Job controller will end the command.
    fn job_deadline(&self, entry: &NodeStatus) -> Option<Timestamp> {
        if entry.step != Some(NodeStep::Running) {
            return None;
        }
        let since = entry.since.as_ref()?.0;
        let seconds = self.spec.active_deadline_seconds?;
        after(since, seconds.into())
    }

    /// Returns the timers with `timer` running. They change only if another timer was running or a
    /// checkpoint is due, because each change is a status write.
    fn switch_timer(
        &self,
        timers: Option<Timers>,
        timer: Option<Timer>,
        now: Timestamp,
    ) -> Option<Timers> {
        let running = timer.map(|timer| timer.as_ref().to_owned());
        let updated = Time(after(now, 0)?);
        let Some(mut timers) = timers else {
            return running.is_some().then(|| Timers {
                running,
                updated,
                elapsed_seconds: [].into(),
            });
        };
        // Checkpoints are aligned to the clock, so that one status write saves the timers of all
        // nodes.
        let period = |time: Timestamp| time.as_second() / CHECKPOINT_SECONDS;
        let seconds = self.observed.seconds(timers.updated.0, now);
        let is_checkpoint = period(timers.updated.0) != period(now)
            || seconds != now.as_second() - timers.updated.0.as_second();
        if timers.running == running && (running.is_none() || !is_checkpoint) {
            return Some(timers);
        }
        if seconds > 0
            && let Some(name) = timers.running
        {
            let saved = timers.elapsed_seconds.entry(name).or_default();
            *saved = saved.saturating_add(seconds);
        }
        let is_needed = running.is_some() || !timers.elapsed_seconds.is_empty();
        is_needed.then_some(Timers {
            running,
            updated,
            elapsed_seconds: timers.elapsed_seconds,
        })
    }
}

/// Returns the time in which a node with an unconfirmed change restores its configuration and
/// reboots. A change may get two boots. In each, the watchdog waits twice `fallbackAfterSeconds` if
/// it lacks a response or a gateway.
pub(crate) fn restore_seconds(spec: &NodeOpSpec) -> i64 {
    let fallback = i64::from(spec.fallback_after_seconds.unwrap_or_default());
    i64::from(spec.reboot_timeout_seconds) + 4 * fallback
}

/// Returns the timeout of the verification.
pub(crate) fn verify_seconds(spec: &NodeOpSpec) -> i64 {
    let check = spec.verify.as_ref();
    check.map_or(DEFAULT_CHECK_SECONDS, |check| {
        check.active_deadline_seconds.into()
    })
}

/// Returns `spec.minReadySeconds`.
pub(crate) fn min_ready(spec: &NodeOpSpec) -> SignedDuration {
    SignedDuration::from_secs(spec.rollout.min_ready_seconds.unwrap_or_default().into())
}

/// Returns `spec.workloadTimeoutSeconds`, or its default.
pub(crate) fn workload_timeout(spec: &NodeOpSpec) -> SignedDuration {
    SignedDuration::from_secs(spec.rollout.workload_timeout().into())
}

/// Resets the pull and check timers for a preflight that runs again. The timer for a node that is
/// not Ready keeps its seconds, so a node that keeps rebooting still times out.
pub(crate) fn restart_preflight(entry: &mut NodeStatus) {
    if let Some(timers) = &mut entry.internal.timers {
        for timer in [Timer::Pull, Timer::Check] {
            timers.elapsed_seconds.remove(timer.as_ref());
        }
    }
}

/// Resets the timer of a drain that has not started.
pub(crate) fn restart_drain(entry: &mut NodeStatus, now: Timestamp) {
    restart(entry, Timer::Drain, now);
}

/// Resets the timer of a verification whose Pod has just confirmed the change, so that the verify
/// command gets its whole timeout. A change is confirmed only once.
pub(crate) fn restart_verification(entry: &mut NodeStatus, now: Timestamp) {
    restart(entry, Timer::Check, now);
}

/// Resets the timer of a soak that a Pod has interrupted. A crash loop still times out, because the
/// wait for workloads adds the lost time to its own timer.
pub(crate) fn restart_soak(entry: &mut NodeStatus, now: Timestamp) {
    restart(entry, Timer::Soak, now);
}

fn restart(entry: &mut NodeStatus, timer: Timer, now: Timestamp) {
    if let Some(timers) = &mut entry.internal.timers {
        timers.elapsed_seconds.remove(timer.as_ref());
        if timers.running.as_deref() == Some(timer.as_ref()) {
            timers.updated = Time(after(now, 0).unwrap_or(now));
        }
    }
}

/// Returns the first step of the group to which `step` belongs. A node can move back and forth
/// within a group, so these steps share their timers. Otherwise, such a loop would reset a timeout.
fn first_step_of_loop(step: NodeStep) -> NodeStep {
    match step {
        NodeStep::Preflight | NodeStep::Waiting | NodeStep::Draining | NodeStep::Starting => {
            NodeStep::Preflight
        }
        NodeStep::AwaitingReboot | NodeStep::Rebooting => NodeStep::AwaitingReboot,
        NodeStep::Verifying | NodeStep::Soaking => NodeStep::Verifying,
        NodeStep::Running | NodeStep::Unknown => step,
    }
}

/// In the spec, a timeout of 0 means none.
fn unless_zero(timer: Timer, seconds: i64, expiry: Expiry) -> Timeout {
    if seconds == 0 {
        Timeout::Requested
    } else {
        Timeout::Deadline(timer, seconds, expiry)
    }
}

/// Adds seconds to a time, in the whole seconds that a status can store.
fn after(time: Timestamp, seconds: i64) -> Option<Timestamp> {
    Timestamp::from_second(time.as_second().checked_add(seconds)?).ok()
}

/// Returns the start of the message about a timeout. A number of seconds follows it.
fn timed_out(timer: Timer, result: NodeReason) -> &'static str {
    match (timer, result) {
        (Timer::Pull, _) | (_, NodeReason::ImagePullFailed) => "An image was not pulled within",
        (Timer::PodStart, _) => "No Pod of the operation started within",
        (Timer::Request, _) => "The API server rejected or did not answer a request for",
        (Timer::Check, NodeReason::PreflightFailed) => "The preflight did not finish within",
        (Timer::Check, _) => "No Pod succeeded on the node within",
        // The message of these waits already says what is missing.
        (Timer::NodeReady | Timer::ControlPlane | Timer::Replicas | Timer::NodeChange, _)
        | (Timer::Reboot, NodeReason::ControlPlaneNodeLost) => "Timed out after",
        (Timer::Drain, _) => "The drain did not finish within",
        (Timer::JobCreation, _) => "The Job of the command was not created within",
        (Timer::Termination, _) => "The Pod of the command did not end within",
        (Timer::Detach, _) => "Volumes were not detached within",
        (Timer::Reboot, _) => "The node was not Ready with a new boot ID within",
        (Timer::Replacements | Timer::Workloads, _) => "Workloads were not Ready within",
        (Timer::Restore, _) => "The change was not undone within",
        (Timer::Soak, _) => "The node was not stable and Ready within",
    }
}

/// Joins the sentence about a timeout and the last explanation of the wait.
fn explain_timeout(reason: FailureReason, timeout: String, wait: Explanation) -> Explanation {
    match reason {
        // These messages end with their own remedy, so the state of the node has to precede them.
        FailureReason::Unresolved(WaitReason::PodRejected | WaitReason::RequestRejected) => {
            Explanation::new(timeout, wait.cause)
        }
        _ => wait.after(&timeout),
    }
}

#[cfg(test)]
mod tests;
