//! The second promise: a bad image stops early, the status blames the nodes that it has broken, and
//! its damage does not keep the fix away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;

use super::cluster::{Cluster, Defect, Fix};
use super::known_limit::KnownLimit;
use super::upgrade::End;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, OLD_IMAGE, Operation};
use crate::script::FIRST_OPERATION;
use crate::state::app::Function;
use crate::state::history::track;
use crate::store::Kind;
use crate::time::Seconds;
use crate::world::{Actor, World};

/// The age up to which the controller uses the result of a health check.
const HEALTH_CACHE: Seconds = 15;
/// Time for which a Pod has to be broken before a failure, so that its node must be blamed.
const MIN_BROKEN_TIME: Seconds = 15;
/// The most nodes that fail at once for their Pods.
const MAX_FAILED_AT_ONCE: usize = 3;

/// How plainly the API shows what a bad image does. The figures are reported for each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DefectKind {
    /// The node fails by itself, or a Pod stays unready.
    #[default]
    Ordinary,
    /// Pods get no node, as in a full cluster.
    LostDevice,
    /// Pods end `Failed`, and are replaced.
    FailedPods,
}

/// How far a bad image has got, whether or not the guarantees allow that.
#[derive(Clone, Debug, Default)]
pub struct BadImage {
    /// What the image does.
    pub kind: DefectKind,
    /// The number of nodes that have booted it.
    pub booted: usize,
    /// The nodes that the status shows as failed.
    pub failed: Vec<String>,
    /// With one node at a time, another node has booted it after the first damage.
    pub has_spread: bool,
    /// The upgrade has ended `Completed` with a broken workload.
    pub has_completed_broken: bool,
    /// The upgrade has stopped, and a node with a broken Pod is not `Failed`.
    pub has_missed_broken_node: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    BadImage,
    /// The remedy for a lost device.
    FixOfUpgradedNodes,
    Fix,
}

/// Upgrades to the bad image, and then to its fix. That is expected to get through if `is_passable`
/// says that a good image does.
pub(super) fn run(
    cluster: &Cluster,
    good_image_completes: bool,
    controllers: Controllers,
) -> (Arc<Mutex<World>>, BadImage) {
    let world = cluster.world(cluster.defect);
    let mut spread = Spread::default();
    if cluster.defect == Some(Defect::LosesDevice) {
        spread.result.kind = DefectKind::LostDevice;
    } else if (0..world.apps.all.len()).any(|app| world.has_failing_pods(app)) {
        spread.result.kind = DefectKind::FailedPods;
    }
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
                spread.check_failed_nodes(world, cluster, good_image_completes);
                if good_image_completes {
                    stage = world.request_fix(cluster);
                    return false;
                }
            }
            (Stage::FixOfUpgradedNodes, End::Completed) => {
                world.log("* the administrator selects all nodes");
                world.edit_spec(&json!({"nodeSelector": null}));
                stage = Stage::Fix;
                return false;
            }
            (Stage::Fix, End::Completed) => {
                if let Some(&app) = Damage::observe(world, &Damage::default()).apps.first() {
                    world.violate("G9 fix-leaves-damage", world.describe_missing_pods(app));
                }
            }
            (_, end) => {
                let class = format!("G6 fix-{}", end.name());
                world.report(
                    world.limit_of_fix(cluster),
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
    /// The damaged applications whose broken Pods all come from their user's rollout.
    only_rolled: BTreeSet<usize>,
    /// All applications that are completely down, and have a Pod without a node.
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
    /// The damage at the previous tick. That is what the controller could see when it did what the
    /// current tick shows.
    damage: Damage,
    has_had_damage: bool,
    /// The applications that had a PDB which requires Pods before the upgrade.
    protected: BTreeSet<usize>,
    /// The applications that were short because of their user's rollout when a node was claimed,
    /// and have been since. To later nodes, their Pods were unready before the drain.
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
                    // Other slots stay open until the node that has lost the workload fails.
                    Some(_) => cluster.timeouts.total(),
                    None if world.apps.all[app].is_checked => HEALTH_CACHE,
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

    /// Checks that the last serving replica stays while another is broken on an upgraded node.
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

    /// Checks that no node is written while a workload that its drain has evicted is broken on an
    /// upgraded node.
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
        // A wait would prolong an outage, and the replacements may need what is down.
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

    /// Checks that an upgrade that has stopped blames the nodes with broken Pods, and no node that
    /// is unchanged.
    fn check_failed_nodes(
        &mut self,
        world: &mut World,
        cluster: &Cluster,
        good_image_completes: bool,
    ) {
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
        // A drain may also time out as with a good image, behind a failed node, or for a device.
        let may_be_blocked = !good_image_completes
            || failed.keys().any(|node| world.machines[node].boot > 1)
            || self.result.kind == DefectKind::LostDevice;
        for (node, reason) in &failed {
            if world.machines[node].boot == 1 && (reason == "WorkloadsNotReady" || !may_be_blocked)
            {
                let limit = match self.damage.apps.first() {
                    Some(&app) if world.apps.all[app].is_checked => continue,
                    Some(&app) => self.limit(world, app),
                    None => world.limit_of_progress(cluster),
                };
                let explanation = format!("{node} fails with {reason}, and has not rebooted");
                world.report(limit, "G9 bad-image-fails-unchanged-node", &explanation);
            }
        }
    }

    /// Returns the limit that hides the damage of this application from the operator, if one does.
    fn limit(&self, world: &World, index: usize) -> Option<KnownLimit> {
        let app = &world.apps.all[index];
        if app.function == Function::Addon {
            (app.change_delay > 0).then_some(KnownLimit::BrokenAddon)
        } else if app.function == Function::Webhook
            && world
                .failed_nodes()
                .values()
                .any(|reason| reason == "PodRejected")
        {
            Some(KnownLimit::BrokenWebhook)
        } else if world.has_failing_pods(index) {
            Some(KnownLimit::FailedPods)
        } else {
            let is_rolled = self.degraded_by_rollout.contains(&index)
                || self.damage.only_rolled.contains(&index);
            is_rolled.then_some(KnownLimit::ConcurrentRollout)
        }
    }

    fn report(&self, world: &mut World, class: &str, app: usize, event: &str) {
        let explanation = format!("{event}, and {}", world.describe_missing_pods(app));
        world.report(self.limit(world, app), class, &explanation);
    }

    /// A health check, as a remedy, holds back only nodes that have not started, and fails none.
    fn report_unless_checked(&self, world: &mut World, class: &str, app: usize, event: &str) {
        if !world.apps.all[app].is_checked {
            self.report(world, class, app, event);
        }
    }
}

impl World {
    fn request_fix(&mut self, cluster: &Cluster) -> Stage {
        let mut spec = match cluster.fix {
            Fix::NewerImage => json!({"image": Operation::Upgrade.newer_image()}),
            Fix::PreviousImage => json!({"image": OLD_IMAGE, "allow": ["Downgrade"]}),
        };
        // The checks of a remedy would hold the fix too, because no node has failed.
        if self.apps.all.iter().any(|app| app.is_checked) {
            spec["healthChecks"] = json!(null);
        }
        let mut stage = Stage::Fix;
        if cluster.remedies.contains(&KnownLimit::LostDevice) {
            stage = Stage::FixOfUpgradedNodes;
            spec["nodeSelector"] = json!({"matchLabels": {"pool": "upgraded"}});
            let patch = json!({"metadata": {"labels": {"pool": "upgraded"}}});
            for node in cluster.nodes() {
                if self.runs_bad_image(node) {
                    self.patch(Kind::Node, node, &patch, Actor::Administrator);
                }
            }
        }
        self.log(format!("* the administrator sets {spec}"));
        self.edit_spec(&spec);
        self.request_fault = cluster.fault;
        stage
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
