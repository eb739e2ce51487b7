//! When the container of an application starts, works and ends.

use crate::kubelet::Probe;
use crate::scenario::NEW_IMAGE;
use crate::state::app::{BrokenPods, Function, Harm, Replica, Startup, Storage};
use crate::state::pod::{Exit, PodState};
use crate::state::workload::SLOW_START;
use crate::time::Seconds;
use crate::world::World;

/// How long a Job or a CI runner runs.
const WORK_DURATION: Seconds = 150;
/// Time after which a broken container exits.
const CRASH_AFTER: Seconds = 3;
/// The exit code of a broken container.
pub(super) const CRASHED: i32 = 1;

impl World {
    /// Returns what the bad image does to this replica on this node.
    pub(crate) fn harm_on(&self, replica: Replica, node: &str) -> Option<Harm> {
        self.apps.all[replica.app].harm.filter(|harm| match harm {
            Harm::BadTemplate => replica.revision == 1,
            Harm::Crash | Harm::NoMount | Harm::NoDevice => {
                self.machines[node].booted.image == NEW_IMAGE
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
                    && self.has_volume_engine(node))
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
        let duration = match app.startup {
            _ if self.harm_on(replica, &pod.node).is_some() => return broken,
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

    /// Returns when a container that has been running since `since` could begin its startup. A
    /// client has to wait for its database, and gets `None` while the database is down.
    pub(crate) fn start_of(&self, replica: Replica, since: Seconds) -> Option<Seconds> {
        match self.database_of(replica.app) {
            Some(database) => Some(self.apps.scales[database].serving_since?.max(since)),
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
