//! Explains why a good image has stopped in a busy cluster, from what has happened to its Pods.
//!
//! An outage explains a stop only if all of this holds when the upgrade stops:
//!
//! - The reason is one that a workload can cause. A reboot that times out is not.
//! - The workload is the one that the status names, or one for which the drain has to wait.
//! - It lacks a Pod for a whole timeout, and has not recovered before the stop.
//! - An incident has hit it. Damage that the operator has caused by itself excuses nothing.
//! - With `ClusterDegraded`, the upgrade has waited for it until the deadline.

use std::collections::BTreeSet;

use super::BusyCluster;
use crate::apps::Member;
use crate::comparison::incident::{Incident, LONG, Template};
use crate::guarantees::MAX_WAIT;
use crate::scenario::MAIN;
use crate::state::app::{App, Function};
use crate::state::history::{entries, has_failed, track};
use crate::state::pod::Run;
use crate::store::{Kind, Object, text};
use crate::time::Seconds;
use crate::world::World;

/// A Pod that has been Pending for this long when the upgrade completes was there to be seen.
const MIN_PENDING_TIME: Seconds = 15;
/// A workload that has recovered this shortly before a stop may have been counted as short.
const POLL_INTERVAL: Seconds = 15;
/// Time in which the operator may still wait for a workload that has recovered.
const RECOVERY_TIME: Seconds = 120;

const DEGRADED: &str = "ClusterDegraded";
const TAINTED: &str = "NewTaintOrLostDevice";
const DRAIN_TIMED_OUT: &str = "DrainTimedOut";
/// The reasons for which the workloads of a cluster can stop an upgrade.
const WORKLOAD_REASONS: [&str; 8] = [
    DEGRADED,
    DRAIN_TIMED_OUT,
    "DaemonSetNotReady",
    "DrainForbidden",
    "HealthCheck",
    "PodRejected",
    "ReplicasMissing",
    "WorkloadsNotReady",
];

/// Why a good image has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// An incident has kept a workload short for a whole timeout.
    WorkloadDown,
    /// The same, but the outage has begun during a node's wait, which has timed out first. The
    /// workloads of a node share one timer (G9).
    WorkloadStaysDown,
    /// An administrator has tainted a node between its reboot and its success.
    TaintInProgress,
    /// `kubectl drain` does not get through this cluster either, before or after its users' edits.
    Blocked,
    /// The cluster has a documented limit, which stops an upgrade without any incident too.
    KnownLimit,
    /// None of these.
    Unexplained,
}

/// What the model has seen of one application.
#[derive(Clone, Default)]
struct Availability {
    short_since: Option<Seconds>,
    /// The end of the last time in which it has lacked a serving Pod for a whole timeout.
    was_down_until: Option<Seconds>,
    /// `true` if it went down between two windows, which the next window has to accept.
    is_excused: bool,
    /// The end of the incidents that have hit the application itself, if there are any.
    hit_until: Option<Seconds>,
}

/// The moment at which an upgrade has stopped.
#[derive(Clone)]
pub(super) struct Stop {
    /// The reason of the failed node, or else that of the upgrade.
    pub(super) reason: String,
    message: String,
    at: Seconds,
    /// The cause, if an incident explains the stop.
    incident: Option<Cause>,
    /// Whether the stop could be that of a cluster which no upgrade gets through.
    may_be_inherent: bool,
    has_known_limit: bool,
}

pub(super) struct Observer<'a> {
    busy: &'a BusyCluster,
    apps: Vec<Availability>,
    /// The nodes that were tainted between their reboot and their success.
    tainted_in_progress: BTreeSet<&'static str>,
    pub(super) spans_windows: bool,
    has_completed: bool,
    stop: Option<Stop>,
}

/// Returns `true` if a message names this application, or one of its Pods.
fn names(message: &str, app: &App) -> bool {
    message
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
        .filter_map(|word| word.strip_prefix(&app.name))
        .any(|rest| rest.is_empty() || rest.starts_with('-'))
}

impl<'a> Observer<'a> {
    pub(super) fn new(busy: &'a BusyCluster, world: &World) -> Self {
        Self {
            busy,
            apps: vec![Availability::default(); world.apps.all.len()],
            tainted_in_progress: BTreeSet::new(),
            spans_windows: false,
            has_completed: false,
            stop: None,
        }
    }

    fn hit(&mut self, app: usize, until: Seconds) {
        let hit_until = &mut self.apps[app].hit_until;
        *hit_until = Some(until).max(*hit_until);
    }

    /// Records an incident that is about to happen.
    pub(super) fn note(&mut self, world: &World, incident: Incident) {
        match incident {
            Incident::Outage(app, seconds) => self.hit(app, world.now + seconds),
            Incident::Rollout(app, Template::Working) | Incident::Scale(app, _) => {
                self.hit(app, world.now);
            }
            Incident::Rollout(app, _) => self.hit(app, world.now + LONG),
            Incident::Taint(node) => {
                let node = world.node_at(node);
                // The check before the reboot is the last one that sees an earlier taint.
                let steps = ["AwaitingReboot", "Rebooting", "Verifying", "Soaking"];
                let node_ops = world.store.list(Kind::NodeOp);
                if node_ops
                    .iter()
                    .flat_map(entries)
                    .any(|(name, entry)| name == node && steps.contains(&text(&entry["step"])))
                {
                    self.tainted_in_progress.insert(node);
                }
            }
            // The others hit only the applications whose Pods show it.
            _ => {}
        }
    }

    pub(super) fn note_outage_between_windows(&mut self, world: &World, app: usize) {
        // A workload that has stalled the upgrade before is checked after every further node.
        let has_stalled = world.history.time_waited > 0 && self.apps[app].was_down_until.is_some();
        self.apps[app].is_excused = self.apps[app].short_since.is_none() && !has_stalled;
        self.hit(app, world.now + LONG);
    }

    /// Follows the applications and the upgrade after a tick.
    pub(super) fn follow(&mut self, world: &mut World) {
        if self.stop.is_some() || self.has_completed {
            return;
        }
        for app in 0..self.apps.len() {
            self.follow_app(world, app);
        }
        let Some(node_op) = world.store.get(Kind::NodeOp, MAIN) else {
            return;
        };
        if world
            .current_wait()
            .is_some_and(|(_, since)| world.now <= since + 1)
        {
            self.check_wait(world);
        }
        self.stop = self.find_stop(world, &node_op);
        self.has_completed = node_op["status"]["phase"] == "Completed";
        if self.has_completed {
            self.check_completion(world);
        }
    }

    fn follow_app(&mut self, world: &World, app: usize) {
        let timeout = self.busy.cluster.timeouts.workload;
        let is_short = world.has_missing_pods(app);
        let seen = &mut self.apps[app];
        if seen
            .short_since
            .is_some_and(|since| world.now >= since + timeout)
        {
            seen.was_down_until = Some(world.now);
        }
        track(&mut seen.short_since, is_short, world.now);
        if is_short {
            for member in world.members(app) {
                if let Some(until) = self.held_until(world, &member) {
                    self.hit(app, until);
                }
            }
        }
    }

    /// Returns until when a failed pull, or the taint of a node, keeps this Pod from starting.
    fn held_until(&self, world: &World, member: &Member) -> Option<Seconds> {
        if let Run::AppPullFailing(failed) = world.pods[member.pod.name()].run {
            let missing_until = world.apps.scales[member.replica.app].image_missing_until;
            let retry = failed.at + failed.backoff;
            return Some(retry.max(missing_until).max(world.apps.rate_limit_end));
        }
        if !member.node().is_empty() || world.apps.tainted_by_hand.is_empty() {
            return None;
        }
        self.busy
            .incidents
            .iter()
            .find(|(at, incident)| *at > world.now && matches!(incident, Incident::Untaint(_)))
            .map(|(at, _)| *at)
    }

    fn find_stop(&self, world: &World, node_op: &Object) -> Option<Stop> {
        let status = &node_op["status"];
        if let Some((node, entry)) = entries(node_op).find(|(_, entry)| has_failed(entry)) {
            let reason = text(&entry["reason"]);
            Some(self.explain(world, Some(node), reason, text(&entry["message"])))
        } else if status["phase"] == "Failed" {
            let reason = match status["rollout"]["degradation"].as_str() {
                Some(_) => DEGRADED.to_owned(),
                None => world.upgrade_reason(),
            };
            Some(self.explain(world, None, &reason, text(&status["message"])))
        } else {
            None
        }
    }

    /// Returns the first failure, or else the wait in which the upgrade still is.
    pub(super) fn stop(&self, world: &World) -> Stop {
        self.stop.clone().unwrap_or_else(|| {
            self.explain(
                world,
                None,
                &world.upgrade_reason(),
                &world.upgrade_message(),
            )
        })
    }

    fn explain(&self, world: &World, node: Option<&str>, reason: &str, message: &str) -> Stop {
        let is_for_workload = WORKLOAD_REASONS.contains(&reason);
        let fails_check = node.is_none() && !world.is_storage_healthy();
        let suspects: Vec<usize> = (0..self.apps.len())
            .filter(|&app| match (reason, node) {
                (DRAIN_TIMED_OUT, Some(node)) => world.may_hold_drain(app, node),
                ("PodRejected", _) => world.apps.all[app].function == Function::Webhook,
                _ => {
                    let app = &world.apps.all[app];
                    let is_storage = [Function::InstanceManager, Function::Monitor, Function::Osd]
                        .contains(&app.function);
                    names(message, app) || fails_check && is_storage
                }
            })
            .collect();
        let outage = |app: usize| self.outage(world, app, reason);
        let has_waited = world.history.time_waited + self.busy.cluster.timeouts.total() >= MAX_WAIT;
        let incident = if reason == TAINTED {
            node.is_some_and(|node| self.tainted_in_progress.contains(node))
                .then_some(Cause::TaintInProgress)
        } else if is_for_workload && (reason != DEGRADED || has_waited) {
            suspects
                .iter()
                .filter(|&&app| self.hit_until(world, app).is_some())
                .filter_map(|&app| outage(app))
                .min()
        } else {
            None
        };
        let is_damage_real = fails_check || suspects.iter().any(|&app| outage(app).is_some());
        Stop {
            reason: reason.to_owned(),
            message: message.to_owned(),
            at: world.now,
            incident,
            may_be_inherent: is_for_workload && (reason != DEGRADED || is_damage_real),
            has_known_limit: world.limitation_blocking_progress().is_some(),
        }
    }

    /// Returns the end of the incidents that have hit an application, or what it needs to start.
    fn hit_until(&self, world: &World, app: usize) -> Option<Seconds> {
        let webhooks = match world.refusal(app) {
            Some(_) => world.apps_with(Function::Webhook),
            None => Vec::new(),
        };
        webhooks
            .into_iter()
            .chain(world.database_of(app))
            .chain([app])
            .filter_map(|app| self.apps[app].hit_until)
            .max()
    }

    /// Returns the cause if an application is down for long enough to stop the upgrade now.
    fn outage(&self, world: &World, app: usize, reason: &str) -> Option<Cause> {
        let timeouts = self.busy.cluster.timeouts;
        let seen = &self.apps[app];
        if reason == DEGRADED && self.is_accepted(world, app) {
            return None;
        }
        // An outage that is over has still used up the time of a drain.
        let memory = match reason {
            DRAIN_TIMED_OUT => timeouts.drain,
            _ => POLL_INTERVAL,
        };
        let lasts_until = |end: Seconds| {
            seen.short_since
                .is_some_and(|since| end >= since + timeouts.workload)
        };
        if lasts_until(world.now)
            || seen
                .was_down_until
                .is_some_and(|until| world.now <= until + memory)
        {
            Some(Cause::WorkloadDown)
        } else {
            let stays_down = self.hit_until(world, app).is_some_and(lasts_until);
            (reason == "WorkloadsNotReady" && stays_down).then_some(Cause::WorkloadStaysDown)
        }
    }

    /// Returns `true` if the application went down between two windows, which the next window has
    /// to accept. One that has lost only its first Pod may lose more.
    fn is_accepted(&self, world: &World, app: usize) -> bool {
        self.apps[app].is_excused && world.apps.all[app].ordinals() == 1
    }

    /// Checks, at the start of a wait, that it is not just for an outage between two windows.
    fn check_wait(&self, world: &mut World) {
        let (accepted, others): (Vec<_>, Vec<_>) = (0..self.apps.len())
            .filter(|&app| {
                let was_down_until = self.apps[app].was_down_until;
                world.is_damaged(app)
                    || was_down_until.is_some_and(|until| world.now <= until + RECOVERY_TIME)
            })
            .partition(|&app| self.is_accepted(world, app));
        if let Some(&app) = accepted.first()
            && others.is_empty()
            && world.is_storage_healthy()
        {
            let explanation = format!("{} was down before this window", world.apps.all[app].name);
            world.violate("G6 wait-for-accepted-outage", explanation);
        }
    }

    /// Checks that the upgrade has left no Pod without a node, as after a preemption. A cordon
    /// explains such a Pod, and a second window accepts what has happened while a node was away.
    fn check_completion(&self, world: &mut World) {
        if self.busy.cluster.cordoned.is_some() || self.spans_windows {
            return;
        }
        let is_target = |app: usize| {
            self.busy.incidents.iter().any(|&(at, incident)| {
                at <= world.now
                    && matches!(incident, Incident::Outage(target, _)
                        | Incident::Rollout(target, _)
                        | Incident::Scale(target, _) if target == app)
            })
        };
        let pending = self.apps.iter().enumerate().find(|(index, seen)| {
            let app = &world.apps.all[*index];
            let has_own_template =
                app.change.is_none() && app.update.is_none() && !is_target(*index);
            let is_pending = |member: &Member| {
                member.node().is_empty()
                    && world.pods[member.pod.name()].created + MIN_PENDING_TIME <= world.now
            };
            has_own_template
                && seen.short_since.is_some()
                && world.members(*index).iter().any(is_pending)
        });
        if let Some((index, _)) = pending {
            let explanation = format!("{} has a Pod without a node", world.apps.all[index].name);
            world.violate("G9 completed-with-pending-pod", explanation);
        }
    }
}

impl Stop {
    /// Returns the cause of the stop of a good image, and reports a stop that has none.
    pub(super) fn judge(&self, world: &mut World, busy: &BusyCluster) -> Cause {
        // Whatever has stopped the upgrade, it explains no other kind of failure on another node.
        let node_op = world.store.get(Kind::NodeOp, MAIN);
        for (_, entry) in node_op.iter().flat_map(entries) {
            let reason = text(&entry["reason"]);
            if has_failed(entry) && reason != TAINTED && !WORKLOAD_REASONS.contains(&reason) {
                world.violate(format!("G6 busy-cluster-{reason}"), text(&entry["message"]));
            }
        }
        match self.incident {
            Some(cause) => cause,
            None if self.may_be_inherent && !busy.is_drainable_at(self.at) => Cause::Blocked,
            None if self.may_be_inherent && self.has_known_limit => Cause::KnownLimit,
            None => {
                let explanation = format!("at {} s: {}", self.at, self.message);
                world.violate(format!("G6 busy-cluster-{}", self.reason), explanation);
                Cause::Unexplained
            }
        }
    }
}

impl World {
    /// Returns `true` if the drain of a node may have to wait for this application.
    fn may_hold_drain(&self, app: usize, node: &str) -> bool {
        // No primary hands over without the plugin, and no Pod is replaced without the webhook.
        let is_shared = [Function::PostgresPlugin, Function::Webhook];
        is_shared.contains(&self.apps.all[app].function)
            || self.replicas_on(node).any(|replica| replica.app == app)
    }
}
