//! Upgrades a cluster to a good image while [incidents](Incident) happen that the image has not
//! caused. The upgrade may stop only for a reason that the model can see in its own Pods.

use std::collections::BTreeSet;

use fastrand::Rng;
use serde_json::json;

use super::cluster::Cluster;
use super::incident::{HOURS, Incident};
use super::reference::{self, Verdict};
use super::upgrade::End;
use super::{Counterexample, Image};
use crate::apps::Member;
use crate::run::{Controllers, run_until};
use crate::scenario::MAIN;
use crate::state::app::App;
use crate::state::history::{entries, track};
use crate::store::{Kind, items, text};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// Time for which a window stays closed once the upgrade waits for it.
const UNTIL_NEXT_WINDOW: Seconds = 60;
/// A Pod that has been Pending for this long when the upgrade completes was there to be seen.
const MIN_PENDING_TIME: Seconds = 15;
/// The reasons of the stops that compare the cluster, or a node, with its earlier state.
const DEGRADED: &str = "ClusterDegraded";
const TAINTED: &str = "NewTaintOrLostDevice";

/// Why an upgrade has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BusyEnd {
    /// It has completed.
    Completed,
    /// A workload has lacked a Ready Pod for a whole timeout.
    WorkloadDown,
    /// The same, but the outage has begun during a node's wait, which has timed out first.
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

/// The result of one seed.
#[derive(Debug)]
pub struct BusyRun {
    /// The reason of the failed node, or else that of the upgrade.
    pub reason: String,
    /// The last message of the upgrade.
    pub message: String,
    /// What the model knows about that end.
    pub end: BusyEnd,
    /// `true` if the upgrade has continued in a second window.
    pub spans_windows: bool,
    /// `true` if a Pod has preempted another one.
    pub has_preemption: bool,
    /// One counterexample for each class of violation.
    pub counterexamples: Vec<Counterexample>,
    /// What happened, each line with its time in seconds.
    pub story: Vec<(u64, String)>,
}

impl BusyRun {
    /// Returns `true` if the upgrade has stopped because the cluster, or a node, differs from its
    /// earlier state. The other stops come from the drain of a node, or from its own workloads.
    pub fn has_stopped_after_comparison(&self) -> bool {
        [DEGRADED, TAINTED].contains(&self.reason.as_str())
    }
}

/// What the model has seen of one application.
#[derive(Clone, Default)]
struct Availability {
    short_since: Option<Seconds>,
    /// `true` if it has lacked a serving Pod for a whole timeout.
    was_down: bool,
    /// `true` if it went down between two windows, which the next window has to accept.
    is_excused: bool,
    /// `true` if an incident has hit the application itself.
    is_hit: bool,
}

#[derive(Default)]
struct Observer {
    apps: Vec<Availability>,
    /// The nodes that were tainted between their reboot and their success.
    tainted_in_progress: BTreeSet<String>,
    /// The incidents so far that have edited the cluster.
    edits: Vec<Incident>,
    /// The incident that has closed the window.
    closing: Option<Incident>,
    opens_at: Option<Seconds>,
    spans_windows: bool,
}

/// Generates a cluster and its incidents, and upgrades it.
pub fn busy(seed: u64, controllers: Controllers) -> BusyRun {
    let mut rng = Rng::with_seed(!seed);
    let mut cluster = Cluster::generate(seed);
    cluster.defect = None;
    cluster.add_bystanders(&mut rng);
    let world = cluster.world(None);
    let incidents = cluster.incidents(&world.apps.all, &mut rng);
    let mut observer = Observer {
        apps: vec![Availability::default(); world.apps.all.len()],
        ..Observer::default()
    };
    let mut result = None;
    let world = run_until(world, controllers, &mut |world| {
        world.request_upgrade(&cluster);
        for &(at, incident) in &incidents {
            if at == world.now {
                observer.note(world, incident);
                world.cause(incident);
            }
        }
        observer.follow_window(world);
        observer.follow_apps(world, &cluster);
        result = world.upgrade_result(&cluster);
        result.is_some()
    });
    let mut world = world.lock();
    let reason = match result.unwrap() {
        End::Failed(_) if world.failed_nodes().is_empty() => upgrade_reason(&world),
        end => end.name().to_owned(),
    };
    let end = observer.judge(&mut world, &cluster, &reason);
    BusyRun {
        reason,
        message: world.upgrade_message(),
        end,
        spans_windows: observer.spans_windows,
        has_preemption: world
            .story
            .iter()
            .any(|(_, line)| line.contains(" preempts ")),
        counterexamples: Counterexample::all(&cluster, Image::Good, &world),
        story: std::mem::take(&mut world.story),
    }
}

fn upgrade_reason(world: &World) -> String {
    let upgrade = world.store.get(Kind::NodeOpUpgrade, MAIN).unwrap();
    items(&upgrade["status"]["conditions"])
        .iter()
        .find(|condition| condition["type"] == "Progressing")
        .map_or("", |condition| text(&condition["reason"]))
        .to_owned()
}

/// Returns `true` if a message describes the Pods of this application.
fn names(message: &str, app: &App) -> bool {
    message.contains(&format!("/{} (", app.name))
}

impl Observer {
    fn note(&mut self, world: &World, incident: Incident) {
        self.edits.extend(incident.is_edit().then_some(incident));
        match incident {
            Incident::Outage(app, _) | Incident::Rollout { app, .. } | Incident::Scale(app, _) => {
                self.apps[app].is_hit = true;
            }
            Incident::Taint(node) => {
                // The check before the reboot is the last one that sees an earlier taint.
                let steps = ["AwaitingReboot", "Rebooting", "Verifying", "Soaking"];
                let node_ops = world.store.list(Kind::NodeOp);
                if node_ops
                    .iter()
                    .flat_map(entries)
                    .any(|(name, entry)| name == node && steps.contains(&text(&entry["step"])))
                {
                    self.tainted_in_progress.insert(node.to_owned());
                }
            }
            Incident::Untaint(_) => {}
            Incident::CloseWindow(_) => self.closing = Some(incident),
        }
    }

    /// Opens the next window some time after the upgrade has begun to wait for it.
    fn follow_window(&mut self, world: &mut World) {
        if let Some(Incident::CloseWindow(victim)) = self.closing
            && self.opens_at.is_none()
            && upgrade_reason(world) == "WindowClosed"
        {
            self.opens_at = Some(world.now + UNTIL_NEXT_WINDOW);
            if let Some(app) = victim {
                self.apps[app].is_excused = self.apps[app].short_since.is_none();
                self.apps[app].is_hit = true;
                world.cause(Incident::Outage(app, HOURS));
            }
        }
        if self.opens_at == Some(world.now) {
            world.log("* the window opens");
            world.edit_spec(&json!({"maintenanceWindows": null}));
            (self.closing, self.opens_at) = (None, None);
            self.spans_windows = true;
        }
    }

    fn follow_apps(&mut self, world: &World, cluster: &Cluster) {
        if world.now < FIRST_OPERATION {
            return;
        }
        for (index, app) in self.apps.iter_mut().enumerate() {
            if world.last_tick == world.now {
                let is_short = world.has_missing_pods(index);
                track(&mut app.short_since, is_short, world.now);
            }
            app.was_down |= app
                .short_since
                .is_some_and(|since| world.now - since >= cluster.timeouts.workload);
        }
    }

    /// Explains the end of the upgrade, and reports a stop or a success that is wrong.
    fn judge(&self, world: &mut World, cluster: &Cluster, reason: &str) -> BusyEnd {
        if reason == End::Completed.name() {
            self.check_completion(world, cluster);
            return BusyEnd::Completed;
        }
        let message = world.upgrade_message();
        let is_down = |(app, seen): (&App, &Availability)| {
            // An application that has lost only its first Pod between two windows may lose more.
            let is_accepted = seen.is_excused && app.ordinals() == 1;
            seen.was_down && (reason != DEGRADED || (names(&message, app) && !is_accepted))
        };
        let fails_check = message.contains("A health check") && !world.is_storage_healthy();
        let is_inherent = world
            .failed_nodes()
            .iter()
            .all(|(node, reason)| reason != TAINTED || self.tainted_in_progress.contains(node));
        let end = match reason {
            TAINTED if is_inherent => BusyEnd::TaintInProgress,
            TAINTED => BusyEnd::Unexplained,
            _ if fails_check || world.apps.all.iter().zip(&self.apps).any(is_down) => {
                BusyEnd::WorkloadDown
            }
            DEGRADED => BusyEnd::Unexplained,
            _ if self.is_blocked(cluster) => BusyEnd::Blocked,
            _ if world.limitation_blocking_progress().is_some() => BusyEnd::KnownLimit,
            "WorkloadsNotReady" if self.stays_down(world, cluster) => BusyEnd::WorkloadStaysDown,
            _ => BusyEnd::Unexplained,
        };
        if end == BusyEnd::Unexplained {
            world.violate(format!("G6 busy-cluster-{reason}"), message);
        }
        end
    }

    /// Returns `true` if `kubectl drain` does not get through. A scale-down can close a PDB for
    /// good, and a taint can take the only node to which a database could switch over.
    fn is_blocked(&self, cluster: &Cluster) -> bool {
        cluster.verdict() != Verdict::Completed
            || reference::run_after(cluster, &self.edits).verdict != Verdict::Completed
    }

    /// Lets the time pass, and returns `true` if the workload that has failed a node lacks a Pod
    /// for a whole timeout after all. The workloads of a node share one timer (G9).
    fn stays_down(&self, world: &mut World, cluster: &Cluster) -> bool {
        let message = world.upgrade_message();
        let named = self.apps.iter().enumerate().find_map(|(index, seen)| {
            names(&message, &world.apps.all[index]).then_some((index, seen.short_since?))
        });
        named.is_some_and(|(index, since)| {
            let end = since + cluster.timeouts.workload;
            world.wait_until(|world| world.now >= end || !world.has_missing_pods(index));
            world.has_missing_pods(index)
        })
    }

    /// Checks that the upgrade has left no Pod without a node, as after a preemption. A cordon
    /// explains such a Pod, and a second window accepts what has happened while a node was away.
    fn check_completion(&self, world: &mut World, cluster: &Cluster) {
        if cluster.cordoned.is_some() || self.spans_windows {
            return;
        }
        let pending = self.apps.iter().enumerate().find(|(index, seen)| {
            let app = &world.apps.all[*index];
            let has_own_template = app.change.is_none() && app.update.is_none() && !seen.is_hit;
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
