//! The wait before the command: the replacements of a node's evicted Pods have to be Ready on
//! upgraded nodes. Pure.
//!
//! The first node is empty after its drain, so only DaemonSets test its new image. The Pods that
//! are evicted from the second node are the first real test, and they run while the second node is
//! still unchanged. If they do not start, the *first* node fails, and the second one is released.
//!
//! For example, `a` is upgraded, and the Pod of `web` moves there from `b`. The timeout is 600 s:
//!
//! ```text
//! time   what the reconcile of b finds       phase       timer  action
//!    0   web-1 was evicted                   Evicting        0  Proceed, with the drain
//!    4   b is empty; web-2 has no node       Scheduling      0  AwaitScheduling
//!    5   web-2 is starting on a              Starting        1  AwaitReady
//!   30   web-2 is Ready                      Starting       26  Proceed, with the command
//! or
//!  604   web-2 still crashes                 Starting      600  FailUpgradedNodes
//! ```
//!
//! A replacement can also hold up the drain itself: a PodDisruptionBudget (PDB) may be waiting for
//! it, or it may be an operator or an admission webhook that the drain depends on. So the workloads
//! are also counted in the phase `Evicting`, less and less often.
//!
//! # What must stay true
//!
//! - Only a Pod on an upgraded node fails a node, and that is the node which fails.
//! - The wait ends. Its timer starts again only in [`Wait::resume`]: when a Pod leaves the node, and
//!   while another node is out of service whose own waits are bounded.

use std::collections::BTreeSet;

use api_types::nodeop::{ReplacementPhase as Phase, ReplacementWait};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::counts::{MissingReplicas, WorkloadCounts};
use super::timer::WaitTimer;
use super::workload::Workload;

/// The node waits only for replacements that appear and are scheduled within this time.
const SCHEDULING_TIME: SignedDuration = SignedDuration::from_secs(10);
/// Range of the time between two counts, while something else holds up the drain.
const MIN_INTERVAL: SignedDuration = SignedDuration::from_secs(2);
const MAX_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What this reconcile has found the drain of the node doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DrainState {
    /// Pods have just been evicted.
    Evicted,
    /// Pods are shutting down.
    Terminating,
    /// Pods remain, and none may leave now. Or the API server rejects the Pod of the command.
    HeldUp,
    /// The command could start.
    Done,
}

/// What the wait depends on, besides its state and the counts.
#[derive(Clone, Debug)]
pub(super) struct Situation<'a> {
    pub drain: DrainState,
    /// The workloads whose evictions a PDB had to allow.
    pub protected: &'a BTreeSet<Workload>,
    /// The claim time of each node that is between its drain and its uncordon. A node that is only
    /// verified again has none.
    pub out_of_service: Vec<Option<Time>>,
    /// Another node that needs repair, and could start.
    pub next_repair: Option<&'a str>,
    pub now: Timestamp,
}

/// What a draining node does about its replacements.
#[derive(Debug)]
pub(super) enum Action<'a> {
    /// No replacement keeps the drain or the command from continuing.
    Proceed,
    /// It is not known yet where a replacement for this workload will run.
    AwaitScheduling(&'a Workload),
    /// A replacement has to become Ready on an upgraded node.
    AwaitReady(&'a MissingReplicas),
    /// The replacements may need something that is broken on the named node, so that node is
    /// repaired first.
    RepairFirst(&'a str),
    /// The upgraded nodes on which these workloads do not start fail. This node is released.
    FailUpgradedNodes(Vec<&'a MissingReplicas>),
}

/// The state of the wait.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Wait {
    pub state: ReplacementWait,
    pub timer: WaitTimer,
}

impl Wait {
    /// Makes the transitions that need no count, because the drain or the time causes them. Each
    /// reconcile calls this before the other methods.
    pub(super) fn resume(mut self, situation: &Situation<'_>) -> Self {
        let now = situation.now;
        match (situation.drain, self.state.phase) {
            // If a PDB allows only one eviction at a time, each replica gets the whole timeout.
            (DrainState::Evicted, _) => {
                self.timer.restart();
                self.enter(Phase::Evicting, now, MIN_INTERVAL);
            }
            (DrainState::Terminating, _) => {
                self.timer.restart();
                self.state = ReplacementWait::default();
            }
            (DrainState::HeldUp, Phase::Evicting) if self.state.since.is_some() => {}
            (DrainState::HeldUp, _) => self.enter(Phase::Evicting, now, MIN_INTERVAL),
            (DrainState::Done, Phase::Evicting) => {
                self.enter(Phase::Scheduling, now, SCHEDULING_TIME);
            }
            (DrainState::Done, Phase::Scheduling) if self.is_check_time(now) => {
                self.state.phase = Phase::Starting;
                self.state.waiting_for = None;
            }
            (DrainState::Done, Phase::Scheduling | Phase::Starting) => {}
        }
        // A replacement may need a database that is down with a node which was cordoned earlier.
        let is_earlier = |claim_time: &Option<Time>| *claim_time <= self.state.since;
        if situation.out_of_service.iter().any(is_earlier) {
            self.timer.restart();
        }
        self
    }

    /// Returns `true` if the workloads have to be counted now.
    pub(super) fn needs_counts(&self, now: Timestamp) -> bool {
        match self.state.phase {
            Phase::Evicting => self.state.since.is_some() && self.is_check_time(now),
            Phase::Scheduling | Phase::Starting => true,
        }
    }

    /// Returns `true` if these missing replicas can change the action. The counts include only such
    /// workloads, because each one takes a request for its owner.
    pub(super) fn matters(&self, missing: &MissingReplicas) -> bool {
        missing.is_unready_on_upgraded_node()
            || missing.is_down_without_node()
            || (self.state.phase == Phase::Scheduling && missing.lacks_scheduled_pod())
    }

    /// Returns the next state and the action for these counts.
    pub(super) fn next<'a>(
        mut self,
        counts: &'a WorkloadCounts,
        situation: &Situation<'a>,
    ) -> (Self, Action<'a>) {
        if self.state.phase == Phase::Scheduling {
            if let Some(workload) = unscheduled(counts) {
                self.state.waiting_for = Some(workload.to_string());
                return (self, Action::AwaitScheduling(workload));
            }
            self.state.phase = Phase::Starting;
        }

        let failing = failing(counts, situation);
        let Some(&first) = failing.first() else {
            self.schedule_next_count(situation.now);
            return (self, Action::Proceed);
        };
        self.state.waiting_for = Some(first.workload.to_string());
        self.state.next_check_time = None;
        let action = if !self.timer.has_expired() {
            Action::AwaitReady(first)
        } else if let Some(node) = situation.next_repair {
            Action::RepairFirst(node)
        } else {
            Action::FailUpgradedNodes(failing)
        };
        (self, action)
    }

    fn enter(&mut self, phase: Phase, now: Timestamp, until_check: SignedDuration) {
        self.state = ReplacementWait {
            phase,
            since: Some(Time(now)),
            waiting_for: None,
            next_check_time: now.checked_add(until_check).ok().map(Time),
        };
    }

    fn is_check_time(&self, now: Timestamp) -> bool {
        self.state.next_check_time <= Some(Time(now))
    }

    /// The longer the drain is held up, the less frequent the counts become.
    fn schedule_next_count(&mut self, now: Timestamp) {
        let since = self.state.since.as_ref().map_or(now, |since| since.0);
        let interval = now.duration_since(since).clamp(MIN_INTERVAL, MAX_INTERVAL);
        self.state.waiting_for = None;
        self.state.next_check_time = now.checked_add(interval).ok().map(Time);
    }
}

/// Returns a workload whose replacement does not exist yet, or has no node.
fn unscheduled(counts: &WorkloadCounts) -> Option<&Workload> {
    counts
        .missing_replicas
        .iter()
        .find(|missing| missing.lacks_scheduled_pod())
        .map(|missing| &missing.workload)
        .or(counts.may_grow.as_ref())
}

/// Returns the workloads whose unready Pods on upgraded nodes count against those nodes.
fn failing<'a>(counts: &'a WorkloadCounts, situation: &Situation<'_>) -> Vec<&'a MissingReplicas> {
    // A pinned database that was evicted is down until this node is back. Its clients cannot start
    // either, so waiting for them would only prolong the outage. An evicted Ceph monitor is also
    // down without a node, but is no outage, because its PDB has confirmed that the other monitors
    // are serving.
    let has_outage = counts.missing_replicas.iter().any(|missing| {
        missing.is_down_without_node() && !situation.protected.contains(&missing.workload)
    });
    // Even during such an outage, the drain does not evict the Pods that keep a workload alive.
    let still_serves_here = |missing: &MissingReplicas| {
        situation.drain == DrainState::HeldUp && missing.pods.ready_here > 0
    };
    counts
        .missing_replicas
        .iter()
        .filter(|missing| missing.is_unready_on_upgraded_node())
        .filter(|missing| !has_outage || still_serves_here(missing))
        .collect()
}

#[cfg(test)]
mod tests;
