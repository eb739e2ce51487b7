//! The wait before the command: the replacements of a node's evicted Pods have to be Ready on
//! upgraded nodes. Pure.
//!
//! The first node is empty after its drain, so only DaemonSets test its new image. The Pods that
//! are evicted from the second node are the first real test, and they run while the second node is
//! still unchanged. If they do not start, the *first* node fails, and the second one is released.
//!
//! The drain must not spoil this test. A replacement may need a Pod that fits only the drained
//! node, such as the primary of a database on a local volume. So the drain evicts such pinned Pods
//! in a second wave, which this wait holds back until the replacements are Ready.
//!
//! For example, `a` is upgraded. `b` has the Pod of `web`, and the pinned `db-0`, which `web` needs
//! in order to start. The timeout is 600 s:
//!
//! ```text
//! time   what the reconcile of b finds       phase       timer  action
//!    0   web-1 was evicted                   Evicting        0  Proceed, with the first wave
//!    4   web-1 is gone; web-2 has no node    Scheduling      0  AwaitScheduling
//!    5   web-2 is starting on a              Starting        1  AwaitReady
//!   30   web-2 is Ready                      Passed         26  Proceed, with the second wave
//!   31   db-0 was evicted                    Passed         26  Proceed
//!   35   b is empty                          Passed         26  Proceed, with the command
//! or
//!  604   web-2 still crashes                 Starting      600  FailUpgradedNodes
//! ```
//!
//! The first wave may be held up. A PodDisruptionBudget (PDB) may be waiting for a replacement, or
//! the drain may depend on an operator or an admission webhook that it has evicted. The wait then
//! takes the same course, but ends in `Watching` instead of `Passed`. That phase releases the
//! second wave too, because Longhorn's PDB waits for the volumes of pinned Pods. It keeps counting,
//! less and less often, and the wait starts over when another Pod leaves. By then, `db-0` may be
//! gone, and `web-2` may fail its readiness probe for that reason. So while an evicted Pod has no
//! node, a replacement that was found Ready before does not count against its node.
//!
//! ```text
//! Evicting ──▶ Scheduling ──▶ Starting ──▶ Passed
//!    ▲             ▲            ▲ │
//!    │             │            │ ▼
//!    └─────────────┴────────── Watching
//! ```
//!
//! # The trial
//!
//! The drain may still withhold what a replacement needs. It may have evicted `mysql-0`, to which
//! `web-2` always connects, and which finds no room elsewhere. So if any Pod has no node at the
//! timeout, the phase `Uncordoned` lets it return, and gives the same replacements a second
//! timeout. If they stay unready, their nodes fail. If they recover where they are, the drain
//! starts again and no longer waits for them, so that the wait after the reboot judges them.
//!
//! # What must stay true
//!
//! - Only a Pod on an upgraded node fails a node, and that is the node which fails.
//! - The wait ends. Besides progress, which `timer` explains, only [`Wait::resume`] sets the timer
//!   back: when a Pod leaves the node, and while another node is out of service whose own waits are
//!   bounded. A wait has at most one trial.

use std::collections::BTreeSet;

use api_types::nodeop::{DrainTrial, ReplacementPhase as Phase, ReplacementWait};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::timer::WaitTimer;
use crate::counts::{Location, MissingReplicas, WorkloadCounts};
use crate::record::RecordedWorkloads;
use crate::workload::Workload;

/// The node waits only for replacements that appear and are scheduled within this time.
const SCHEDULING_TIME: SignedDuration = SignedDuration::from_secs(10);
/// Range of the time between two counts, while something else holds up the drain.
const MIN_INTERVAL: SignedDuration = SignedDuration::from_secs(2);
const MAX_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What this reconcile has found the drain of the node doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// Pods have just been evicted.
    Evicted,
    /// Pods are shutting down.
    Terminating,
    /// Pods other than those of the second wave remain, and none may leave now. Or the API server
    /// rejects the Pod of the command.
    HeldUp,
    /// Only Pods of the second wave remain.
    FirstWaveDone,
    /// The command could start.
    Done,
}

/// What the wait depends on, besides its state and the counts.
#[derive(Clone, Debug)]
pub struct Situation<'a> {
    /// What the drain is doing.
    pub drain: DrainState,
    /// The workloads whose evictions a PDB had to allow.
    pub protected: &'a BTreeSet<Workload>,
    /// The claim time of each node that is between its drain and its uncordon. A node that is only
    /// verified again has none.
    pub out_of_service: Vec<Option<Time>>,
    /// Another node that needs repair, and could start.
    pub next_repair: Option<&'a str>,
    /// The time of the reconcile.
    pub now: Timestamp,
}

/// What a draining node does about its replacements.
#[derive(Debug, strum::IntoStaticStr)]
pub enum ReplacementAction<'a> {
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
    /// These workloads only wait for their registry. This node is released until they are whole.
    Excuse(Vec<&'a MissingReplicas>),
}

/// The state of the wait.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    /// What the node's entry stores.
    pub state: ReplacementWait,
    /// How much of the timeout is used.
    pub timer: WaitTimer,
}

impl Wait {
    /// Makes the transitions that need no count, because the drain or the time causes them. Each
    /// reconcile calls this before the other methods.
    #[must_use]
    pub fn resume(mut self, situation: &Situation<'_>) -> Self {
        let now = situation.now;
        match (self.state.phase, situation.drain) {
            (Phase::Passed | Phase::Uncordoned, _) | (Phase::Evicting, DrainState::Terminating) => {
            }
            // If a PDB allows only one eviction at a time, each replica gets the whole timeout.
            (_, DrainState::Evicted | DrainState::Terminating) => self.start_over(now),
            // The last Pods of the first wave may also have left without an eviction.
            (Phase::Evicting, _)
            | (Phase::Watching, DrainState::FirstWaveDone | DrainState::Done) => {
                self.enter(Phase::Scheduling, now, Some(SCHEDULING_TIME));
            }
            (Phase::Scheduling, _) if self.is_check_time(now) => {
                self.state.phase = Phase::Starting;
                self.state.waiting_for = None;
            }
            (Phase::Scheduling | Phase::Starting | Phase::Watching, _) => {}
        }
        self.state.drained = situation.drain == DrainState::Done;
        // A replacement may need a database that is down with a node which was cordoned earlier.
        let is_earlier = |claim_time: &Option<Time>| *claim_time <= self.state.since;
        if situation.out_of_service.iter().any(is_earlier) {
            self.timer.restart();
        }
        self
    }

    /// Returns `true` if the workloads have to be counted now.
    pub fn needs_counts(&self, now: Timestamp) -> bool {
        match self.state.phase {
            Phase::Evicting | Phase::Passed => false,
            Phase::Scheduling | Phase::Starting | Phase::Uncordoned => true,
            Phase::Watching => self.is_check_time(now),
        }
    }

    /// Returns `true` if these missing replicas can change the action. The counts include only such
    /// workloads, because each one takes a request for its owner.
    pub fn matters(missing: &MissingReplicas) -> bool {
        missing.is_unready_on_upgraded_node() || missing.lacks_scheduled_pod()
    }

    /// Returns the next state and the action for these counts.
    pub fn next<'a>(
        mut self,
        counts: &'a WorkloadCounts,
        situation: &Situation<'a>,
    ) -> (Self, ReplacementAction<'a>) {
        self.timer
            .credit_progress(&mut self.state.most_ready, counts);
        if self.state.phase == Phase::Scheduling
            && let Some(workload) = unscheduled(counts)
        {
            self.state.waiting_for = Some(workload.to_string());
            return (self, ReplacementAction::AwaitScheduling(workload));
        }

        let failing = failing(counts, situation, &self.state);
        let Some(&first) = failing.first() else {
            self.proceed(counts, situation);
            return (self, ReplacementAction::Proceed);
        };
        if self.state.phase != Phase::Uncordoned {
            self.state.phase = Phase::Starting;
        }
        self.state.waiting_for = Some(first.workload.to_string());
        self.state.next_check_time = None;
        let (broken, excused): (Vec<_>, Vec<_>) = failing
            .into_iter()
            .partition(|missing| missing.is_unready_on_upgraded_node());
        let action = if !self.timer.has_expired() {
            ReplacementAction::AwaitReady(first)
        } else if let Some(node) = situation.next_repair {
            ReplacementAction::RepairFirst(node)
        } else if broken.is_empty() {
            ReplacementAction::Excuse(excused)
        } else if self.state.trial.is_none() && unscheduled(counts).is_some() {
            self.start_trial(&broken, situation.now);
            ReplacementAction::AwaitReady(first)
        } else {
            ReplacementAction::FailUpgradedNodes(broken)
        };
        (self, action)
    }

    /// Returns the part of the node's record that this wait counts.
    pub fn awaited(&self, record: &RecordedWorkloads) -> RecordedWorkloads {
        let tried = self
            .state
            .trial
            .as_ref()
            .map_or(&[][..], |trial| &trial.workloads);
        let is_in_trial = self.state.phase == Phase::Uncordoned;
        record.only(record.ready.keys().filter(|workload| {
            !workload.is_daemon_set() && tried.contains(&workload.to_string()) == is_in_trial
        }))
    }

    fn start_trial(&mut self, broken: &[&MissingReplicas], now: Timestamp) {
        let pods = |missing: &&MissingReplicas| {
            let unready = missing.pods.on_upgraded_nodes().map(|_| 1);
            missing.pods.ready_on_upgraded_nodes + unready.sum::<u32>()
        };
        self.start_over(now);
        self.state.phase = Phase::Uncordoned;
        self.state.trial = Some(DrainTrial {
            workloads: broken
                .iter()
                .map(|missing| missing.workload.to_string())
                .collect(),
            pods: broken.iter().map(pods).sum(),
        });
    }

    /// Makes the transition after a count that has found nothing to wait for.
    fn proceed(&mut self, counts: &WorkloadCounts, situation: &Situation<'_>) {
        let now = situation.now;
        match (self.state.phase, situation.drain) {
            (Phase::Uncordoned, _) => {
                // A Pod that has returned to the uncordoned node says nothing about the image.
                if let Some(trial) = &mut self.state.trial
                    && counts.ready_on_upgraded_nodes < trial.pods
                {
                    trial.workloads.clear();
                }
                self.start_over(now);
            }
            // The longer the drain is held up, the less frequent the counts become.
            (Phase::Watching, _) => {
                let since = self.state.since.as_ref().map_or(now, |since| since.0);
                let interval = now.duration_since(since).clamp(MIN_INTERVAL, MAX_INTERVAL);
                self.state.next_check_time = now.checked_add(interval).ok().map(Time);
            }
            (_, DrainState::HeldUp) => {
                self.enter(Phase::Watching, now, Some(MIN_INTERVAL));
                // A Pod that has no node yet may still start on an upgraded one.
                if counts.missing_replicas.is_empty() {
                    self.state.last_ready_time = Some(Time(now));
                }
            }
            _ => self.enter(Phase::Passed, now, None),
        }
    }

    fn start_over(&mut self, now: Timestamp) {
        self.timer.restart();
        self.state.most_ready = 0;
        self.enter(Phase::Evicting, now, None);
    }

    fn enter(&mut self, phase: Phase, now: Timestamp, until_check: Option<SignedDuration>) {
        self.state.phase = phase;
        self.state.since = Some(Time(now));
        self.state.waiting_for = None;
        self.state.next_check_time =
            until_check.and_then(|delay| now.checked_add(delay).ok().map(Time));
    }

    fn is_check_time(&self, now: Timestamp) -> bool {
        self.state.next_check_time <= Some(Time(now))
    }
}

/// Returns `true` if the wait no longer holds back the second wave of the drain.
pub fn releases_second_wave(state: &ReplacementWait) -> bool {
    match state.phase {
        Phase::Evicting | Phase::Scheduling | Phase::Starting | Phase::Uncordoned => false,
        Phase::Watching | Phase::Passed => true,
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

fn is_any_pod_without_node(counts: &WorkloadCounts) -> bool {
    let mut missing_replicas = counts.missing_replicas.iter();
    missing_replicas.any(MissingReplicas::lacks_scheduled_pod)
}

/// Returns the workloads whose unready Pods on upgraded nodes hold the drained node back.
fn failing<'a>(
    counts: &'a WorkloadCounts,
    situation: &Situation<'_>,
    state: &ReplacementWait,
) -> Vec<&'a MissingReplicas> {
    // A database may have found no room on another node, or may have left in the second wave while
    // the first was held up. It is down until this node is back, and its clients cannot start
    // either, so waiting for them would only prolong the outage. An evicted Ceph monitor is no such
    // outage, because its PDB has confirmed that the other monitors are serving.
    let has_outage = counts.missing_replicas.iter().any(|missing| {
        missing.is_down_without_node() && !situation.protected.contains(&missing.workload)
    });
    // If the database has a standby, the outage does not show in its own counts. It shows in a
    // client that was Ready before the second wave, and no longer is.
    let may_miss_evicted_pod = |missing: &MissingReplicas| {
        let was_ready = state
            .last_ready_time
            .as_ref()
            .zip(missing.pods.first_unready_created.as_ref())
            .is_some_and(|(checked, created)| created < checked);
        state.phase != Phase::Uncordoned
            && (has_outage || (was_ready && is_any_pod_without_node(counts)))
    };
    // Even during such an outage, the drain does not evict the Pods that keep a workload alive.
    let still_serves_here = |missing: &MissingReplicas| {
        situation.drain == DrainState::HeldUp && missing.pods.ready_here > 0
    };
    counts
        .missing_replicas
        .iter()
        .filter(|missing| {
            missing.is_unready_on_upgraded_node()
                || missing.pods.excused.keys().any(Location::is_upgraded)
        })
        .filter(|missing| !may_miss_evicted_pod(missing) || still_serves_here(missing))
        .collect()
}

#[cfg(test)]
mod tests;
