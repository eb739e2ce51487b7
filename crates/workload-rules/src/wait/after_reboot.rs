//! The wait after the reboot: the node's workloads have to come back, and then stay Ready. Pure.
//!
//! The node is uncordoned by now. Its *soak* is the time for which its Pods have been Ready without
//! a restart, and has to reach `minReadySeconds`. The timer runs while a workload is missing.
//! Until all have been back, progress sets it back; see `timer`. A crash loop is Ready between its
//! crashes, so the soak that a restart ends is added to the timer.
//!
//! For example, with a timeout of 600 s and a `minReadySeconds` of 120:
//!
//! ```text
//! time   what the reconcile finds       phase      timer  soak  action
//!    0   db-0 is starting               Returning      0     -  Wait
//!   40   db-0 is Ready                  Watching      40     0  Returned
//!  100   db-0 has restarted             Watching     100     -  Wait
//!  110   db-0 is Ready                  Watching     110     0  Watch
//!  170   db-0 is still Ready            Watching       0    60  Watch
//!  230   db-0 is still Ready            Watching       0   120  Watch, and the node succeeds
//! ```
//!
//! When the timer expires, `Wait::expire` looks at where the unready Pods are, and so decides
//! which node fails, if any.
//!
//! # What must stay true
//!
//! - A node fails only for a Pod that is unready on it, that its new addons have broken, or that
//!   gets no node although all nodes are there and this one offers less than before. A Pod that
//!   waits for its registry fails no node.
//! - The wait ends. Its timer starts again only in `Wait::update_timer`, and in `Wait::expire`
//!   when the node waits for fewer Pods from then on or for another node whose waits are bounded.

use api_types::nodeop::{WorkloadPhase as Phase, WorkloadWait};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::timer::WaitTimer;
use crate::counts::{Evidence, Location, MissingReplicas, WorkloadCounts};
use crate::health::SETTLE_TIME;

/// Time between two counts of workloads that are back. A restart in between is noticed too.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(1);
/// Up to this much of an interrupted soak is always added to the timer.
const SHORT_SOAK_SECONDS: i64 = 60;

/// What the wait depends on, besides its state and the counts.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// Whether further nodes will come back.
    pub capacity: Capacity,
    /// `true` if another node, which was cordoned before this node came back, is still away.
    pub is_slower_node_away: bool,
    /// `true` for a control-plane node in an upgrade that may roll out new addons.
    pub has_addons: bool,
    /// `true` if the node is known to have the labels, taints and resources that it had before.
    pub has_kept_resources: bool,
    /// If this reboot was a repair: the node whose repair comes next.
    pub next_repair: Option<&'a str>,
    /// `minReadySeconds`.
    pub min_ready: SignedDuration,
    /// The time since the node has entered the `Soaking` step.
    pub time_in_step: SignedDuration,
    /// For how many seconds the controller has watched the current soak.
    pub observed_soak_seconds: i64,
    /// The time of the reconcile.
    pub now: Timestamp,
}

/// Whether a Pod without a node may be waiting for a node that will come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    /// No other node is expected back, so waiting brings no further capacity.
    Complete,
    /// This operation has cordoned another node.
    NodeInProgress,
    /// A node is missing for another reason, and waiting may not bring it back.
    Reduced,
}

/// What a rebooted node does about its workloads.
#[derive(Debug, strum::IntoStaticStr)]
pub enum WorkloadAction<'a> {
    /// This workload is not back yet.
    Wait(&'a MissingReplicas),
    /// All workloads are back for the first time, and the soak starts.
    Returned,
    /// No workload that matters is missing replicas, and the soak continues.
    Watch,
    /// The workloads may need something that is broken on the named node. That node waits for them
    /// after its repair, and this wait ends. If that node cannot take them, this one keeps waiting.
    RepairFirst(&'a str),
    /// This node fails because of these workloads, and so do upgraded nodes with unready Pods.
    FailThisNode(Vec<Evidence<'a>>),
    /// Only the upgraded nodes with unready Pods fail.
    FailUpgradedNodes,
    /// These workloads lack an image or a node, which is no evidence against the change. The node
    /// stops waiting for them, and the whole operation waits instead.
    Excuse(Vec<&'a MissingReplicas>),
    /// Nothing points to the operation as the cause.
    Warn,
}

/// The state of the wait.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    /// What the node's entry stores.
    pub state: WorkloadWait,
    /// How much of the timeout is used.
    pub timer: WaitTimer,
    /// The start of the soak. The step starts one whenever the action lets it continue.
    pub soak_start: Option<Timestamp>,
}

impl Wait {
    /// Returns the state after the node has been down. Restarts of Pods in that time do not count.
    #[must_use]
    pub fn after_outage(mut self) -> Self {
        self.end_soak();
        self
    }

    /// Returns `true` if the workloads have to be counted now.
    pub fn needs_counts(&self, now: Timestamp) -> bool {
        self.state.next_check_time <= Some(Time(now))
    }

    /// Returns `true` if the node waits for these missing replicas. The counts include only such
    /// workloads. Once the workloads have been back, the drains of other nodes also remove
    /// replicas, so the node waits only for missing replicas that would fail a node.
    pub fn matters(&self, missing: &MissingReplicas, situation: &Situation<'_>) -> bool {
        let counts_against_this_node = against_this_node(missing, situation).is_some();
        match self.state.phase {
            Phase::Returning => true,
            Phase::Watching => counts_against_this_node || missing.is_unready_on_upgraded_node(),
            Phase::WatchingOwnPods => counts_against_this_node,
        }
    }

    /// Returns the next state and the action for these counts.
    pub fn next<'a>(
        mut self,
        counts: &'a WorkloadCounts,
        situation: &Situation<'a>,
    ) -> (Self, WorkloadAction<'a>) {
        self.update_timer(counts, situation);
        let action = match counts.missing_replicas.first() {
            None => self.watch(counts, situation),
            Some(first) if self.timer.has_expired() => self.expire(first, counts, situation),
            Some(first) => self.wait_for(first),
        };
        (self, action)
    }

    /// Applies what the counts mean for the timer and the soak.
    fn update_timer(&mut self, counts: &WorkloadCounts, situation: &Situation<'_>) {
        let missing_replicas = &counts.missing_replicas;
        if missing_replicas
            .iter()
            .any(|missing| missing.pods.has_restarted)
        {
            self.timer.add(self.cost_of_restart(situation));
            self.end_soak();
        }
        if self.state.phase == Phase::Returning && !missing_replicas.is_empty() {
            self.timer
                .credit_progress(&mut self.state.most_ready, counts);
        }
        let starts_again = match missing_replicas.first() {
            // An application may need a database that is down with another node. DaemonSets come
            // first in the counts, and get no such allowance.
            Some(first) => situation.is_slower_node_away && !first.workload.is_daemon_set(),
            None => self.has_settled(situation),
        };
        if starts_again {
            self.timer.restart();
        }
    }

    /// Returns the seconds of the soak that a restart adds to the timer. A long soak adds at most
    /// half of the remaining timeout, so that a single crash does not use it all.
    fn cost_of_restart(&self, situation: &Situation<'_>) -> i64 {
        let limit = SHORT_SOAK_SECONDS.max(self.timer.remaining_seconds() / 2);
        situation.observed_soak_seconds.min(limit)
    }

    /// Returns `true` if no Pod on the node has restarted for a minute. The timeout then starts
    /// again, so that a slow start and one later crash do not add up. Late in the step this returns
    /// `false`, because a Pod that crashes every few minutes would otherwise never time out.
    fn has_settled(&self, situation: &Situation<'_>) -> bool {
        let timeout = SignedDuration::from_secs(self.timer.timeout_seconds);
        self.soak_duration(situation.now) >= CHECK_INTERVAL
            && situation.time_in_step < timeout + situation.min_ready
    }

    fn soak_duration(&self, now: Timestamp) -> SignedDuration {
        self.soak_start
            .map_or(SignedDuration::ZERO, |start| now.duration_since(start))
    }

    fn end_soak(&mut self) {
        self.soak_start = None;
        self.state.runs.clear();
        self.state.next_check_time = None;
    }

    fn wait_for<'a>(&mut self, missing: &'a MissingReplicas) -> WorkloadAction<'a> {
        self.state.waiting_for = Some(missing.workload.to_string());
        self.state.next_check_time = None;
        WorkloadAction::Wait(missing)
    }

    /// Schedules the next count after one that has found nothing missing. There is none if the soak
    /// is over.
    fn watch<'a>(
        &mut self,
        counts: &WorkloadCounts,
        situation: &Situation<'_>,
    ) -> WorkloadAction<'a> {
        let now = situation.now;
        let mut remaining = situation.min_ready.saturating_sub(self.soak_duration(now));
        // Pods on this node may crash, and an operator or an upgraded control plane may be about to
        // create Pods. So workloads that have just come back are counted at least once more.
        let is_just_back = self.state.next_check_time.is_none();
        if is_just_back
            && (!counts.runs.is_empty() || counts.may_grow.is_some() || situation.has_addons)
        {
            remaining = remaining.max(SETTLE_TIME);
        }
        let next_check = now.checked_add(remaining.min(CHECK_INTERVAL));
        let (phase, action) = match self.state.phase {
            Phase::Returning => (Phase::Watching, WorkloadAction::Returned),
            phase @ (Phase::Watching | Phase::WatchingOwnPods) => (phase, WorkloadAction::Watch),
        };
        self.state = WorkloadWait {
            phase,
            runs: counts.runs.to_status(),
            next_check_time: remaining
                .is_positive()
                .then_some(Time(next_check.unwrap_or(now))),
            ..WorkloadWait::default()
        };
        action
    }

    /// Decides what the timeout means. `first` is the first workload that is still missing.
    fn expire<'a>(
        &mut self,
        first: &'a MissingReplicas,
        counts: &'a WorkloadCounts,
        situation: &Situation<'a>,
    ) -> WorkloadAction<'a> {
        let missing_replicas = || counts.missing_replicas.iter();
        let (daemon_sets, others): (Vec<_>, Vec<_>) = missing_replicas()
            .filter(|missing| !lacks_only_room(missing, situation))
            .filter_map(|missing| against_this_node(missing, situation))
            .partition(|(missing, _)| missing.workload.is_daemon_set());
        if !daemon_sets.is_empty() {
            WorkloadAction::FailThisNode(daemon_sets)
        } else if let Some(node) = situation.next_repair {
            self.wait_for(first);
            WorkloadAction::RepairFirst(node)
        } else if !others.is_empty() {
            WorkloadAction::FailThisNode(others)
        } else if missing_replicas().any(MissingReplicas::is_unready_on_upgraded_node) {
            self.start_over(Phase::WatchingOwnPods);
            WorkloadAction::FailUpgradedNodes
        } else if let Some(missing) =
            missing_replicas().find(|missing| awaits_other_node(missing, situation))
        {
            self.timer.restart();
            self.wait_for(missing)
        } else {
            self.start_over(Phase::Watching);
            let excused: Vec<_> = missing_replicas()
                .filter(|missing| is_excused(missing, situation))
                .collect();
            if excused.is_empty() {
                WorkloadAction::Warn
            } else {
                WorkloadAction::Excuse(excused)
            }
        }
    }

    /// Enters a phase in which the workloads that have timed out no longer matter.
    fn start_over(&mut self, phase: Phase) {
        self.timer.restart();
        self.state = WorkloadWait {
            phase,
            ..WorkloadWait::default()
        };
    }
}

/// Returns `true` if these missing replicas can be judged only when another node has advanced.
fn awaits_other_node(missing: &MissingReplicas, situation: &Situation<'_>) -> bool {
    // Only the return of the other cordoned node shows whether the Pod needs that node, or needs a
    // device that the new image no longer supports.
    let may_need_node =
        situation.capacity == Capacity::NodeInProgress && missing.pods.unscheduled > 0;
    // A soaking node watches only the workloads that it had itself. It can fail for this one once
    // it has completed.
    may_need_node || missing.pods.unready.contains_key(&Location::SoakingNode)
}

/// Returns `true` if a node would fail for these missing replicas, if they had no excuse.
fn is_excused(missing: &MissingReplicas, situation: &Situation<'_>) -> bool {
    let mut pulls = missing.pods.excused.keys();
    lacks_only_room(missing, situation)
        || pulls.any(|at| at.is_upgraded() || points_to_this_node(at, missing, situation))
}

/// Returns `true` if the missing Pods have no node, although this one offers what it did before and
/// no drain withholds another. A scale-up may have taken their room.
fn lacks_only_room(missing: &MissingReplicas, situation: &Situation<'_>) -> bool {
    situation.has_kept_resources
        && situation.capacity == Capacity::Complete
        && missing.pods.need_other_labels == 0
        && missing.pods.unready.keys().eq([&Location::NoNode])
}

/// Returns why these missing replicas would fail this node, if they would.
fn against_this_node<'a>(
    missing: &'a MissingReplicas,
    situation: &Situation<'_>,
) -> Option<Evidence<'a>> {
    let pod = missing
        .pods
        .unready
        .iter()
        .find(|(location, _)| points_to_this_node(location, missing, situation))
        .map(|(_, pod)| pod);
    let lacks_daemon = missing.workload.is_daemon_set() && missing.pods.excused.is_empty();
    (pod.is_some() || lacks_daemon).then_some((missing, pod))
}

fn points_to_this_node(
    location: &Location,
    missing: &MissingReplicas,
    situation: &Situation<'_>,
) -> bool {
    match location {
        Location::ThisNode => true,
        Location::UpgradedNode(_) | Location::SoakingNode | Location::OtherNode => {
            situation.has_addons && missing.workload.is_addon()
        }
        Location::NoNode => situation.capacity == Capacity::Complete,
        Location::DisruptedNode | Location::UnavailableNode => false,
    }
}

#[cfg(test)]
mod tests;
