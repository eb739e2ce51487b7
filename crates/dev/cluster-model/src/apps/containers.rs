//! When the container of an application starts, works and ends.

use crate::kubelet::Probe;
use crate::scenario::NEW_IMAGE;
use crate::state::app::{BrokenPods, Function, Harm, Replica, Startup, Storage};
use crate::state::machine::Role;
use crate::state::pod::{CrashLoop, Exit, LostRun, PodState, Run};
use crate::time::Seconds;
use crate::world::World;

/// Time that a slow workload takes to become Ready. This is longer than the upgrade of a worker.
const SLOW_START: Seconds = 35;
/// Time for which a container with [`Harm::BrieflyReady`] works.
const BRIEFLY: Seconds = 4;
/// How long a Job or a CI runner runs.
const WORK_DURATION: Seconds = 150;
/// Time after which a broken container exits.
const CRASH_AFTER: Seconds = 3;
/// Time after which a container with [`Harm::LateCrash`] exits.
const LATE_CRASH_AFTER: Seconds = 30;
/// The kubelet's delay before a restart or another pull, which doubles with each failure.
/// <https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/#restart-policy>
pub(super) const FIRST_BACKOFF: Seconds = 10;
pub(super) const MAX_BACKOFF: Seconds = 300;
/// Time that the pull of a large image takes: a quarter of the model's timeout for workloads.
const LARGE_PULL: Seconds = 75;
/// The exit code of a broken container.
pub(super) const CRASHED: i32 = 1;

impl World {
    /// Returns what the bad image does to this replica on this node.
    pub(crate) fn harm_on(&self, replica: Replica, node: &str) -> Option<Harm> {
        let runs_image = |node: &str| {
            let machine = self.machines.get(node);
            machine.is_some_and(|machine| machine.booted.image == NEW_IMAGE)
        };
        self.apps.all[replica.app].harm.filter(|harm| match harm {
            Harm::BadTemplate => replica.revision == 1,
            Harm::BadControlPlane | Harm::LateCrashEverywhere => {
                self.machines.values().any(|machine| {
                    machine.role == Role::ControlPlane && machine.booted.image == NEW_IMAGE
                })
            }
            Harm::BadDatabase => self.database_of(replica.app).is_some_and(|database| {
                self.members(database)
                    .iter()
                    .any(|member| member.is_active() && runs_image(member.node()))
            }),
            Harm::NoPull(_) => runs_image(node) && self.needs_pull(replica, node),
            Harm::Crash | Harm::LateCrash | Harm::BrieflyReady | Harm::NoMount | Harm::NoDevice => {
                runs_image(node)
            }
        })
    }

    /// Returns `true` if the volume of a replica works on this node.
    pub(crate) fn can_mount(&self, replica: Replica, node: &str) -> bool {
        let app = &self.apps.all[replica.app];
        let is_attached = |volume| {
            self.apps
                .attachments
                .get(&volume)
                .is_some_and(|attached_to| attached_to == node)
        };
        self.harm_on(replica, node) != Some(Harm::NoMount)
            && (app.storage != Some(Storage::Attached)
                || app.pvc_name(replica.ordinal).is_some_and(is_attached)
                    && self.has_volume_engine(node)
                    && self.has_volume_replica(replica))
    }

    /// Probes a container that has been running since the time `since`.
    pub(crate) fn probe_replica(&self, replica: Replica, pod: &PodState, since: Seconds) -> Probe {
        let app = &self.apps.all[replica.app];
        if !self.can_mount(replica, &pod.node) || self.is_being_demoted(replica) {
            return Probe::NotReady;
        }
        let broken = if app.owner.restarts_containers() {
            Probe::Crashed
        } else {
            Probe::NotReady
        };
        let harm = self.harm_on(replica, &pod.node);
        if harm == Some(Harm::BrieflyReady) && !self.is_due(since + BRIEFLY) {
            return Probe::Ready;
        }
        let scale = &self.apps.scales[replica.app];
        let has_outage = replica.ordinal == 0 && !self.is_due(scale.outage_end);
        if has_outage || scale.crashing_revisions.contains(&replica.revision) {
            return broken;
        }
        if harm.is_some_and(Harm::is_late_crash) {
            return match self.crash_loop(pod) {
                Some(crash_loop) if !self.is_due(crash_loop.restart) => broken,
                _ => Probe::Ready,
            };
        }
        let duration = match app.startup {
            _ if harm.is_some() => return broken,
            _ if replica.revision > 0 && app.has_broken_update() => return broken,
            Startup::Never => return broken,
            // The initial Pods started long before the scenario, so they need no startup time.
            _ if since == 0 || pod.is_ready => return Probe::Ready,
            Startup::Fast => 0,
            Startup::Slow => SLOW_START,
            Startup::Seconds(seconds) => seconds,
        };
        match self.start_of(replica, since) {
            None => broken,
            Some(start) if self.is_due(start + duration) => Probe::Ready,
            Some(_) => Probe::NotReady,
        }
    }

    /// Returns the crashes that [`Harm::LateCrash`] has caused in this Pod, if there are any yet.
    pub(crate) fn crash_loop(&self, pod: &PodState) -> Option<CrashLoop> {
        let Run::Running { since } = pod.run else {
            return None;
        };
        let since = match self.harm_on(pod.replica?, &pod.node)? {
            Harm::LateCrash => since,
            Harm::LateCrashEverywhere => since.max(*self.apps.images.get(NEW_IMAGE)?),
            _ => return None,
        };
        let mut found: Option<CrashLoop> = None;
        let mut start = since;
        let mut backoff = FIRST_BACKOFF;
        while self.is_due(start + LATE_CRASH_AFTER) {
            let crash = start + LATE_CRASH_AFTER;
            found = Some(CrashLoop {
                crashes: found.map_or(1, |earlier| earlier.crashes + 1),
                first_crash: since + LATE_CRASH_AFTER,
                last_run: LostRun::new(start, crash),
                restart: crash + backoff,
            });
            start = crash + backoff;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
        found
    }

    /// Queues the pull of a Pod's image on its node. Returns `true` if the node has the image.
    pub(crate) fn pull_large_image(&mut self, pod: &str) -> bool {
        let PodState { replica, node, .. } = &self.pods[pod];
        let Some(Replica { app, .. }) = *replica else {
            return true;
        };
        if !self.apps.all[app].has_large_image || self.home(app) == node {
            return true;
        }
        let pulls = &mut self.apps.pulls;
        let start = pulls
            .iter()
            .filter(|((other, _), _)| other == node)
            .fold(self.now, |start, (_, &end)| start.max(end));
        let end = *pulls
            .entry((node.clone(), app))
            .or_insert(start + LARGE_PULL);
        self.is_due(end)
    }

    /// Returns when a container that has been running since `since` could begin its startup. A
    /// client has to wait for its database, and gets `None` while the database is down.
    pub(crate) fn start_of(&self, replica: Replica, since: Seconds) -> Option<Seconds> {
        match self.database_of(replica.app) {
            Some(database) => Some(self.apps.scales[database].first_serving_since?.max(since)),
            None => Some(since),
        }
    }

    /// Returns the database that the application `app` needs in order to start.
    pub(crate) fn database_of(&self, app: usize) -> Option<usize> {
        (self.apps.all[app].function == Function::Client).then_some(app + 1)
    }

    /// Returns `true` if the bad image makes the Pods of this application end `Failed`.
    pub(crate) fn has_failing_pods(&self, app: usize) -> bool {
        let app = &self.apps.all[app];
        self.apps.broken_pods == BrokenPods::Fail
            && app.harm == Some(Harm::Crash)
            && !app.owner.restarts_containers()
            && !app.owner.runs_to_completion()
    }

    /// Returns the exit of a container that has completed its work, or has crashed and will not
    /// restart.
    pub(crate) fn run_replica(&self, replica: Replica, node: &str, since: Seconds) -> Option<Exit> {
        if self.has_failing_pods(replica.app) && self.harm_on(replica, node).is_some() {
            return self
                .is_due(since + CRASH_AFTER)
                .then(|| Exit::new(CRASHED, "it crashed"));
        }
        let is_done = self.apps.all[replica.app].owner.runs_to_completion()
            && self.is_due(since + WORK_DURATION);
        is_done.then(|| Exit::new(0, ""))
    }
}
