//! Upgrades a cluster with the default rollback, while [incidents](Incident) happen that the image
//! has not caused. The run continues until the last incident is over and the cluster is at rest.

mod observer;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use fastrand::Rng;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::observer::Cause;
use self::observer::Observer;
use super::cluster::{Cluster, Defect};
use super::incident::{Incident, LONG};
use super::reference::{self, Verdict};
use super::upgrade::End;
use super::{Counterexample, Image};
use crate::catalog::Entry;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, NEW_IMAGE};
use crate::state::history::is_terminal;
use crate::store::{Kind, items, text};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// Time for which a window stays closed once the upgrade waits for it.
const UNTIL_NEXT_WINDOW: Seconds = 60;
/// The interval at which a run looks for its end, which is too slow to do in every second.
const POLL_INTERVAL: Seconds = 10;

/// A cluster and its incidents. It is printed and parsed as one line of JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BusyCluster {
    cluster: Cluster,
    /// Each incident with its time, in that order.
    #[serde(default)]
    incidents: Vec<(Seconds, Incident)>,
}

/// How the upgrade of a busy cluster has ended.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum BusyEnd {
    /// It has completed.
    Completed,
    /// A node has returned from the new image to the previous one.
    RolledBack,
    /// It has failed, and all nodes keep their image.
    Failed,
    /// It still waits, long after the last incident.
    Unfinished,
}

/// The result of one upgrade of a busy cluster.
#[derive(Debug)]
pub struct BusyRun {
    /// How it has ended.
    pub end: BusyEnd,
    /// The reason of the first failed node, or else that of the upgrade. Empty if it has completed.
    pub reason: String,
    /// What the model knows about the stop of a good image.
    pub cause: Option<Cause>,
    /// The last message of the upgrade.
    pub message: String,
    /// The seconds for which it has waited with `ClusterDegraded`.
    pub waited: u64,
    /// The nodes that have booted the image.
    pub reached: Vec<String>,
    /// The nodes among them that run the previous image again.
    pub rolled_back: Vec<String>,
    /// The applications that have fewer working Pods than replicas in the end.
    pub short: Vec<String>,
    /// The applications among them that have no working Pod.
    pub down: Vec<String>,
    /// The applications among them that have a Pod which the image has broken.
    pub broken: Vec<String>,
    /// One counterexample for each class of violation.
    pub counterexamples: Vec<Counterexample>,
    /// What happened, each line with its time in seconds.
    pub story: Vec<(u64, String)>,
}

impl BusyCluster {
    /// Returns the cluster and the incidents of this seed. They are the same for both images.
    pub fn generate(seed: u64) -> Self {
        let mut rng = Rng::with_seed(!seed);
        let mut cluster = Cluster::generate(seed);
        cluster.add_bystanders(&mut rng);
        let apps = cluster.world(None).apps.all;
        let mut incidents = cluster.incidents(&apps, &mut rng);
        if rng.u32(..5) == 0 {
            incidents.extend(cluster.add_failed_pulls(&apps, &mut rng));
        }
        incidents.sort_by_key(|(at, _)| *at);
        // A node with one of these defects fails by itself, so no incident could hide them.
        if let Some(Defect::DoesNotBoot | Defect::FailsVerification) = cluster.defect {
            let mut defects = vec![Defect::BreaksDns, Defect::BreaksCertificates];
            match cluster.entries[0] {
                Entry::Deployment(_) | Entry::StatefulSet(_) => defects.extend([
                    Defect::BreaksFirstEntryEverywhere,
                    Defect::CrashesFirstEntryLateEverywhere,
                ]),
                Entry::WithDatabase { .. } => defects.push(Defect::BreaksDatabaseService),
                _ => {}
            }
            cluster.defect = rng.choice(defects);
        }
        Self { cluster, incidents }
    }

    /// Returns `true` if an incident makes pulls fail.
    pub fn has_failed_pulls(&self) -> bool {
        self.incidents
            .iter()
            .any(|(_, incident)| incident.fails_pulls())
    }

    /// Returns `true` if the bad image makes pulls fail.
    pub fn has_image_that_breaks_pulls(&self) -> bool {
        self.cluster.defect.and_then(Defect::pull_error).is_some()
    }

    /// Returns `true` if `kubectl drain` gets through, both before the incidents and after them.
    pub fn is_drainable(&self) -> bool {
        self.is_drainable_at(Seconds::MAX)
    }

    /// Returns `true` if `kubectl drain` gets through, both before the incidents and with the edits
    /// up to this time. A scale-down can close a PDB for good, and a taint can take the only node
    /// to which a database could switch over.
    fn is_drainable_at(&self, time: Seconds) -> bool {
        let edits: Vec<Incident> = self
            .incidents
            .iter()
            .filter(|(at, incident)| *at <= time && incident.is_edit())
            .map(|(_, incident)| *incident)
            .collect();
        self.cluster.verdict() == Verdict::Completed
            && (edits.is_empty()
                || reference::run_after(&self.cluster, &edits).verdict == Verdict::Completed)
    }

    /// Upgrades the cluster. Only the stop of a good image needs a [`Cause`].
    pub fn upgrade(&self, image: Image, controllers: Controllers) -> BusyRun {
        let cluster = &self.cluster;
        let world = cluster.world(cluster.defect.filter(|_| image == Image::Bad));
        let mut observer = Observer::new(self, &world);
        let mut schedule = Schedule::new(self);
        let mut reached = BTreeSet::new();
        let world = run_until(world, controllers, &mut |world| {
            world.request_upgrade_with(cluster, &json!({}));
            if world.now < FIRST_OPERATION {
                return false;
            }
            schedule.run(world, &mut observer);
            if world.last_tick == world.now {
                observer.follow(world);
                let nodes = world.machines.keys();
                reached.extend(nodes.filter(|node| world.runs_bad_image(node)).cloned());
            }
            world.now.is_multiple_of(POLL_INTERVAL) && schedule.is_over(world)
        });
        let mut world = world.lock();
        let rolled_back: Vec<String> = reached
            .iter()
            .filter(|node| world.machines[*node].booted.image != NEW_IMAGE)
            .cloned()
            .collect();
        let end = match world.upgrade_result(cluster).unwrap() {
            End::Completed => BusyEnd::Completed,
            _ if !rolled_back.is_empty() => BusyEnd::RolledBack,
            End::Failed(_) => BusyEnd::Failed,
            End::Waiting | End::Stuck => BusyEnd::Unfinished,
        };
        let stop = (end != BusyEnd::Completed).then(|| observer.stop(&world));
        let cause = stop
            .as_ref()
            .filter(|_| image == Image::Good)
            .map(|stop| stop.judge(&mut world, self));
        let short = |is_included: &dyn Fn(usize) -> bool| {
            (0..world.apps.all.len())
                .filter(|&app| world.is_damaged(app) && is_included(app))
                .map(|app| world.apps.all[app].name.clone())
                .collect()
        };
        let current_wait = world.current_wait().map(|(_, since)| world.now - since);
        BusyRun {
            end,
            reason: stop.map_or_default(|stop| stop.reason),
            cause,
            message: world.upgrade_message(),
            waited: world.history.time_waited + current_wait.unwrap_or_default(),
            reached: reached.into_iter().collect(),
            rolled_back,
            short: short(&|_| true),
            down: short(&|app| !world.has_working_pod(app)),
            broken: short(&|app| world.has_harmed_pod(app)),
            counterexamples: Counterexample::all(cluster, image, &world),
            story: std::mem::take(&mut world.story),
        }
    }
}

/// Causes the incidents of a run, and finds its end.
struct Schedule<'a> {
    busy: &'a BusyCluster,
    /// The end of the last incident.
    calm_from: Seconds,
    window: Window,
}

#[derive(Clone, Copy)]
enum Window {
    Open,
    /// The upgrade is not waiting for the next window yet. This application goes down when it is.
    Closed(Option<usize>),
    OpensAt(Seconds),
}

impl<'a> Schedule<'a> {
    fn new(busy: &'a BusyCluster) -> Self {
        let ends = busy
            .incidents
            .iter()
            .map(|(at, incident)| at + incident.duration());
        Self {
            busy,
            calm_from: ends.max().unwrap_or_default(),
            window: Window::Open,
        }
    }

    fn run(&mut self, world: &mut World, observer: &mut Observer<'_>) {
        for &(at, incident) in &self.busy.incidents {
            if at == world.now {
                if let (Incident::CloseWindow(victim), Window::Open | Window::Closed(_)) =
                    (incident, self.window)
                {
                    self.window = Window::Closed(victim);
                }
                observer.note(world, incident);
                world.cause(incident);
            }
        }
        match self.window {
            Window::Closed(victim)
                if world.last_tick == world.now && world.upgrade_reason() == "WindowClosed" =>
            {
                self.window = Window::OpensAt(world.now + UNTIL_NEXT_WINDOW);
                if let Some(app) = victim {
                    observer.note_outage_between_windows(world, app);
                    world.cause(Incident::Outage(app, LONG));
                    self.calm_from = self.calm_from.max(world.now + LONG);
                }
            }
            Window::OpensAt(at) if at == world.now => {
                world.log("* the window opens");
                world.edit_spec(&json!({"maintenanceWindows": null}));
                self.window = Window::Open;
                observer.spans_windows = true;
            }
            _ => {}
        }
    }

    /// Returns `true` once nothing happens any more. Also reports an upgrade that is stuck.
    fn is_over(&self, world: &mut World) -> bool {
        let cluster = &self.busy.cluster;
        let Some(end) = world.upgrade_result(cluster) else {
            return false;
        };
        if end == End::Stuck && !world.may_wait_without_deadline() {
            let message = world.upgrade_message();
            world.violate("G6 busy-cluster-stuck", message);
        }
        if world.now <= self.calm_from {
            return false;
        }
        // A kubelet's back-off and the start of a Pod come after the end of an incident.
        let has_settled = world.now > self.calm_from + cluster.timeouts.total();
        if matches!(end, End::Waiting | End::Stuck) {
            return has_settled;
        }
        let is_idle = world
            .store
            .list(Kind::NodeOp)
            .iter()
            .all(|node_op| is_terminal(&node_op["status"]));
        let is_whole = world.apps_with_missing_pods().is_empty();
        // A rollback can wait for a window that never opens again.
        let is_given_up = world.now > world.history.last_progress + 2 * cluster.timeouts.total();
        (is_whole || has_settled) && (is_idle || is_given_up) && world.is_morning(cluster)
    }
}

impl World {
    fn has_working_pod(&self, app: usize) -> bool {
        self.members(app).iter().any(|member| self.works(member))
    }

    fn has_harmed_pod(&self, app: usize) -> bool {
        self.members(app).iter().any(|member| {
            (member.is_active() || self.crashed_at(member).is_some()) && self.is_harmed(member)
        })
    }

    /// Returns the reason of the upgrade's condition `Progressing`.
    fn upgrade_reason(&self) -> String {
        let upgrade = self.store.get(Kind::NodeOpUpgrade, MAIN).unwrap();
        items(&upgrade["status"]["conditions"])
            .iter()
            .find(|condition| condition["type"] == "Progressing")
            .map_or("", |condition| text(&condition["reason"]))
            .to_owned()
    }
}

impl fmt::Display for BusyCluster {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&serde_json::to_string(self).unwrap())
    }
}

impl FromStr for BusyCluster {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        serde_json::from_str(text)
    }
}
