//! Checks an upgrade to a bad image: the upgrade stops early, the status shows the broken nodes as
//! failed, and the damage does not block the upgrade to a fixed image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;

use super::cluster::{Cluster, Defect, Fix};
use super::remedy::KnownLimitation;
use super::upgrade::End;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, OLD_IMAGE, Operation};
use crate::state::app::Function;
use crate::state::history::track;
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// How long the controller reuses the result of a health check.
const HEALTH_CACHE: Seconds = 15;
/// If a Pod has been broken for this long when the upgrade stops, its node must have failed.
const MIN_BROKEN_TIME: Seconds = 15;
/// The controller fails at most this many nodes at once because of broken Pods.
const MAX_FAILED_AT_ONCE: usize = 3;

/// How the damage of a bad image appears in the API. Results are counted separately for each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DefectKind {
    /// The node fails by itself, or a Pod stays unready.
    #[default]
    Ordinary,
    /// Pods stay unschedulable, as they would in a full cluster.
    LostDevice,
    /// Pods end `Failed`, and are replaced.
    FailedPods,
}

impl DefectKind {
    /// Returns the kind of a defect in the world that was built with it.
    pub(super) fn from_world(world: &World, defect: Option<Defect>) -> Self {
        if defect == Some(Defect::LosesDevice) {
            Self::LostDevice
        } else if (0..world.apps.all.len()).any(|app| world.has_failing_pods(app)) {
            Self::FailedPods
        } else {
            Self::Ordinary
        }
    }
}

/// How far a bad image has spread, whether or not that violates a guarantee.
#[derive(Clone, Debug, Default)]
pub struct BadImage {
    /// What the image does.
    pub kind: DefectKind,
    /// The number of nodes that have booted the image.
    pub booted: usize,
    /// The nodes that the status shows as failed.
    pub failed: Vec<String>,
    /// Another node has booted the image after the first damage, although the concurrency is 1.
    pub has_spread: bool,
    /// The upgrade has ended `Completed` with a broken workload.
    pub has_completed_broken: bool,
    /// The upgrade has stopped, and a node with a broken Pod is not `Failed`.
    pub has_missed_broken_node: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    BadImage,
    Fix,
}

/// Upgrades to the bad image, and then to its fix. The fix is tried, and has to complete, only if
/// an upgrade with a good image completes in this cluster.
pub(super) fn run(
    cluster: &Cluster,
    good_image_completes: bool,
    controllers: Controllers,
) -> (Arc<Mutex<World>>, BadImage) {
    let world = cluster.world(cluster.defect);
    let mut spread = Spread::default();
    spread.result.kind = DefectKind::from_world(&world, cluster.defect);
    let mut stage = Stage::BadImage;
    let world = run_until(world, controllers, &mut |world| {
        world.request_upgrade(cluster);
        if stage == Stage::BadImage {
            spread.follow(world, cluster);
        }
        let Some(end) = world.upgrade_result(cluster) else {
            return false;
        };
        match (stage, end) {
            (Stage::BadImage, End::Completed) => spread.check_completion(world),
            (Stage::BadImage, _) => {
                spread.check_failed_nodes(world, good_image_completes);
                if good_image_completes {
                    world.request_fix(cluster);
                    stage = Stage::Fix;
                    return false;
                }
            }
            (Stage::Fix, End::Completed) => {
                if let Some(&app) = Damage::observe(world, &Damage::default()).apps.first() {
                    world.violate("G9 fix-leaves-damage", world.describe_missing_pods(app));
                }
            }
            (_, end) => {
                let class = format!("G6 fix-{}", end.name());
                world.report(
                    world.limitation_blocking_fix(),
                    &class,
                    &world.upgrade_message(),
                );
            }
        }
        true
    });
    (world, spread.result)
}

/// What the bad image has broken at one moment.
#[derive(Default)]
struct Damage {
    apps: BTreeSet<usize>,
    since: Option<Seconds>,
    /// Since when each application has had a broken Pod on each node that runs the image.
    hosts: BTreeMap<(usize, String), Seconds>,
    /// The damaged applications whose broken Pods were all created by a rolling update that the
    /// application's user started.
    only_rolled: BTreeSet<usize>,
    /// All applications that are completely down and have an unscheduled Pod.
    down_without_node: BTreeSet<usize>,
}

impl Damage {
    fn observe(world: &World, before: &Self) -> Self {
        let mut damage = Self {
            since: before.since,
            ..Self::default()
        };
        for app in 0..world.apps.all.len() {
            for member in world.broken_members(app) {
                if damage.apps.insert(app) && world.is_only_rolled_onto_bad_nodes(app) {
                    damage.only_rolled.insert(app);
                }
                if world.runs_bad_image(member.node()) {
                    let key = (app, member.node().to_owned());
                    let since = before.hosts.get(&key).copied().unwrap_or(world.now);
                    damage.hosts.insert(key, since);
                }
            }
            if world.is_down_without_node(app) {
                damage.down_without_node.insert(app);
            }
        }
        track(&mut damage.since, !damage.apps.is_empty(), world.now);
        damage
    }

    /// Returns an upgraded node on which a Pod of this application is broken.
    fn host_of(&self, app: usize) -> Option<&str> {
        let (_, node) = self.hosts.keys().find(|(index, _)| *index == app)?;
        Some(node)
    }
}

/// Follows the nodes that the bad image reaches.
#[derive(Default)]
struct Spread {
    result: BadImage,
    claimed: BTreeSet<String>,
    written: BTreeSet<String>,
    /// The number of evictions that have been checked.
    evictions: usize,
    last_failure: Option<Seconds>,
    /// The damage at the previous tick. The actions in the current tick are checked against it,
    /// because the controller could not see anything newer.
    damage: Damage,
    has_had_damage: bool,
    /// The applications whose PDB required at least one healthy Pod before the upgrade.
    protected: BTreeSet<usize>,
    /// The applications that were degraded by a user's rolling update when a node was claimed, and
    /// have not recovered since. When later nodes are drained, these Pods are already unready.
    degraded_by_rollout: BTreeSet<usize>,
}

impl Spread {
    fn follow(&mut self, world: &mut World, cluster: &Cluster) {
        if world.now == FIRST_OPERATION {
            self.protected = world
                .apps
                .pdbs
                .iter()
                .filter(|pdb| world.pdb_status(pdb).desired > 0)
                .flat_map(|pdb| pdb.apps.clone())
                .collect();
        }
        if world.now < FIRST_OPERATION || world.last_tick < world.now {
            return;
        }
        let damage = Damage::observe(world, &self.damage);
        self.check_claims(world, cluster, &damage);
        let booted = world
            .machines
            .values()
            .filter(|machine| machine.boot > 1)
            .count();
        if cluster.concurrency.is_none() {
            self.check_evictions(world);
            self.check_writes(world);
            self.result.has_spread |= self.has_had_damage && booted > self.result.booted;
        }
        self.result.booted = booted;
        let failed: Vec<_> = world.failed_nodes().into_keys().collect();
        if failed != self.result.failed {
            self.result.failed = failed;
            self.last_failure = Some(world.now);
        }
        self.has_had_damage |= damage.since.is_some();
        self.damage = damage;
    }

    /// Checks that no node starts while a workload is broken.
    fn check_claims(&mut self, world: &mut World, cluster: &Cluster, current: &Damage) {
        let new: Vec<String> = world.history.requests[MAIN]
            .nodes
            .iter()
            .filter(|(name, attempt)| attempt.claimed_at > 0 && !self.claimed.contains(*name))
            .map(|(name, _)| name.clone())
            .collect();
        if let (Some(node), Some(since)) = (new.first(), self.damage.since) {
            for &app in &current.apps {
                let grace = match cluster.concurrency {
                    // Further nodes may start until the node that has lost the workload fails.
                    Some(_) => cluster.timeouts.total(),
                    None if world.apps.all[app].has_health_check => HEALTH_CACHE,
                    None => 0,
                };
                if world.now > since + grace {
                    self.report(
                        world,
                        "G9 bad-image-spreads",
                        app,
                        &format!("{node} starts"),
                    );
                }
            }
        }
        self.degraded_by_rollout
            .retain(|&app| world.has_missing_pods(app));
        for node in &new {
            let down =
                (0..world.apps.all.len()).filter(|&app| world.is_down_for_rollout(app, node));
            self.degraded_by_rollout.extend(down);
            self.degraded_by_rollout.extend(&self.damage.only_rolled);
        }
        self.claimed.extend(new);
    }

    /// Checks that the last serving replica is not evicted while another replica is broken on an
    /// upgraded node.
    fn check_evictions(&mut self, world: &mut World) {
        while let Some(eviction) = world.apps.evictions.get(self.evictions).cloned() {
            self.evictions += 1;
            if eviction.serving_here + eviction.serving_elsewhere == 1
                && let Some(host) = self.damage.host_of(eviction.app)
            {
                let event = format!("the last Pod is evicted although one fails on {host}");
                self.report_unless_checked(
                    world,
                    "G9 bad-image-takes-last-pod",
                    eviction.app,
                    &event,
                );
            }
        }
    }

    /// Checks that the image is not written to a node while a workload that was evicted from the
    /// node is broken on an upgraded node.
    fn check_writes(&mut self, world: &mut World) {
        let Some(node) = world
            .history
            .operations
            .values()
            .flat_map(|record| &record.work)
            .find(|(node, work)| work.jobs > 0 && !self.written.contains(*node))
            .map(|(node, _)| node.clone())
        else {
            return;
        };
        let evicted: BTreeSet<usize> = world
            .apps
            .evictions
            .iter()
            .filter(|eviction| eviction.node == node)
            .map(|eviction| eviction.app)
            .collect();
        // If an application without a PDB is down and has an unscheduled Pod, the upgrade need not
        // wait. Waiting would prolong the outage, and the replacements may depend on that
        // application.
        let is_exempt = !self.damage.down_without_node.is_subset(&self.protected);
        for app in evicted {
            if !is_exempt && let Some(host) = self.damage.host_of(app) {
                let event = format!("{node} is written although a Pod fails on {host}");
                self.report_unless_checked(world, "G9 bad-image-written-again", app, &event);
            }
        }
        self.written.insert(node);
    }

    fn check_completion(&mut self, world: &mut World) {
        self.result.has_completed_broken = !self.damage.apps.is_empty();
        for &app in &self.damage.apps {
            self.report(
                world,
                "G9 bad-image-completed",
                app,
                "the upgrade completes",
            );
        }
    }

    /// Checks, after the upgrade has stopped, that the nodes with broken Pods have failed, and that
    /// no node has failed that was not rebooted.
    fn check_failed_nodes(&mut self, world: &mut World, good_image_completes: bool) {
        let failed = world.failed_nodes();
        let stopped_at = self.last_failure.unwrap_or(world.now);
        for ((app, host), since) in &self.damage.hosts {
            if failed.contains_key(host) {
                continue;
            }
            self.result.has_missed_broken_node = true;
            if failed.len() < MAX_FAILED_AT_ONCE && since + MIN_BROKEN_TIME <= stopped_at {
                let event = format!("{host} has not failed although a Pod fails there");
                self.report_unless_checked(world, "G9 bad-image-not-blamed", *app, &event);
            }
        }
        // A drain is allowed to time out if the upgrade does not complete with a good image either,
        // or if an upgraded node has failed.
        let may_be_blocked =
            !good_image_completes || failed.keys().any(|node| world.machines[node].boot > 1);
        for (node, reason) in &failed {
            if world.machines[node].boot == 1 && (reason == "WorkloadsNotReady" || !may_be_blocked)
            {
                let limit = match self.damage.apps.first() {
                    Some(&app) if world.apps.all[app].has_health_check => continue,
                    Some(&app) => self.limit(world, app),
                    None => world.limitation_blocking_progress(),
                };
                let explanation = format!("{node} fails with {reason}, and has not rebooted");
                world.report(limit, "G9 bad-image-fails-unchanged-node", &explanation);
            }
        }
    }

    /// Returns the known limitation that hides the damage of this application from the operator, if
    /// any.
    fn limit(&self, world: &World, index: usize) -> Option<KnownLimitation> {
        let app = &world.apps.all[index];
        if app.function == Function::Addon {
            None
        } else if app.function == Function::Webhook
            && world
                .failed_nodes()
                .values()
                .any(|reason| reason == "PodRejected")
        {
            Some(KnownLimitation::BrokenWebhook)
        } else {
            let is_rolled = self.degraded_by_rollout.contains(&index)
                || self.damage.only_rolled.contains(&index);
            is_rolled.then_some(KnownLimitation::ConcurrentRollout)
        }
    }

    fn report(&self, world: &mut World, class: &str, app: usize, event: &str) {
        let explanation = format!("{event}, and {}", world.describe_missing_pods(app));
        world.report(self.limit(world, app), class, &explanation);
    }

    /// Reports a violation unless the application has a health check. A health check only keeps
    /// further nodes from starting, and does not fail any node.
    fn report_unless_checked(&self, world: &mut World, class: &str, app: usize, event: &str) {
        if !world.apps.all[app].has_health_check {
            self.report(world, class, app, event);
        }
    }
}

impl World {
    fn request_fix(&mut self, cluster: &Cluster) {
        let mut spec = match cluster.fix {
            Fix::NewerImage => json!({"image": Operation::Upgrade.newer_image()}),
            Fix::PreviousImage => json!({"image": OLD_IMAGE, "allow": ["Downgrade"]}),
        };
        // No node has failed, so the health checks that were added as a workaround would also block
        // the upgrade to the fixed image.
        if self.apps.all.iter().any(|app| app.has_health_check) {
            spec["healthChecks"] = json!(null);
        }
        self.log(format!("* the administrator sets {spec}"));
        self.edit_spec(&spec);
        self.request_fault = cluster.fault;
    }

    fn describe_missing_pods(&self, app: usize) -> String {
        format!(
            "{} has {} of {} Pods",
            self.apps.all[app].name,
            self.serving_replicas(app),
            self.apps.scales[app].replicas
        )
    }
}
