//! Upgrades a generated cluster at night: nobody acts, whatever happens. Reports what is still
//! broken in the morning.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::bad_image::DefectKind;
use super::cluster::{Cluster, Defect};
use super::remedy::KnownLimitation;
use super::upgrade::End;
use crate::machines::claimant;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, NAMESPACE, NEW_IMAGE, NEXT_IMAGE, OLD_IMAGE};
use crate::state::history::{entries, has_failed};
use crate::store::Kind;
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// The timeouts of the watchdog and of the verification. They have the order of the defaults, but
/// are shorter, because waiting costs real time.
const FALLBACK_AFTER: Seconds = 600;
const VERIFY_TIMEOUT: Seconds = 300;

/// The value of `spec.rollbackOnFailure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// The field is false, so only the watchdog undoes anything.
    Off,
    /// The field is not set.
    Default,
}

/// The image of an unattended upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// An image that works.
    Good,
    /// An image with the cluster's own defect.
    Defective,
    /// The same image, and in the morning the release that fixes it.
    Fixed,
    /// An image on which no Pod starts, including those of the operator.
    StartsNoPod,
    /// An image on which no Pod reaches the API server, including those of the operator.
    CutsOffApi,
}

/// The state of a cluster some time after an unattended upgrade.
#[derive(Clone, Debug, Default)]
pub struct Morning {
    /// How the damage of the cluster's own defect appears in the API.
    pub kind: DefectKind,
    /// Whether the upgrade has completed.
    pub has_completed: bool,
    /// The workloads that have fewer serving Pods than replicas.
    pub short: Vec<String>,
    /// The workloads among them that have no serving Pod.
    pub down: Vec<String>,
    /// The workloads among them that had all their Pods when the upgrade failed.
    pub harmed_later: Vec<String>,
    /// The failed nodes that do not run their previous image.
    pub stranded: Vec<String>,
    /// Whether there are such nodes, and a PDB forbids the eviction of a Pod on each of them, or
    /// did so until the rollback gave up.
    pub is_held_by_pdb: bool,
    /// Whether there are such nodes, and a broken admission webhook rejects the operator's Pods.
    pub is_held_by_webhook: bool,
    /// The failed nodes that a rollback has returned to their previous image.
    pub rolled_back: Vec<String>,
    /// The completed nodes that a rollback has disrupted.
    pub followers: Vec<String>,
    /// The nodes that would fall back to the first release.
    pub falling_back_to_release: Vec<String>,
    /// The last message of the upgrade.
    pub message: String,
    /// The highest number of reboots of any machine.
    pub max_reboots: u32,
    /// The classes of all violated guarantees. An upgrade that never finishes is one too.
    pub violations: Vec<String>,
    /// What happened, each line with its time in seconds.
    pub story: Vec<(u64, String)>,
}

impl Cluster {
    /// Returns this cluster with the upgrade's namespace exempt from its admission webhooks, as
    /// docs/guarantees.md advises.
    #[must_use]
    pub fn with_exempt_namespace(&self) -> Self {
        self.with_remedy(KnownLimitation::BrokenWebhook)
    }
}

/// Runs one upgrade, and then lets the cluster come to rest.
pub fn unattended(
    cluster: &Cluster,
    release: Release,
    rollback: Rollback,
    controllers: Controllers,
) -> Morning {
    let defect = match release {
        Release::Good => None,
        Release::Defective | Release::Fixed => cluster.defect,
        Release::StartsNoPod => Some(Defect::StartsNoPod),
        Release::CutsOffApi => Some(Defect::CutsOffApi),
    };
    let world = cluster.world(defect);
    let kind = DefectKind::from_world(&world, defect);
    let mut spec =
        json!({"fallbackAfterSeconds": FALLBACK_AFTER, "verifyTimeoutSeconds": VERIFY_TIMEOUT});
    if rollback == Rollback::Off {
        spec["rollbackOnFailure"] = json!(false);
    }
    let mut awaits_fix = release == Release::Fixed;
    let mut short_at_failure = None;
    // The uncordon after a failed rollback can open the PDB that has blocked its drain.
    let mut was_drain_denied = BTreeMap::new();
    let world = run_until(world, controllers, &mut |world| {
        world.request_upgrade_with(cluster, &spec);
        if world.now <= FIRST_OPERATION {
            return false;
        }
        if world.last_tick == world.now && short_at_failure.is_none() && world.has_failed_attempt()
        {
            short_at_failure = Some(BTreeSet::from_iter(world.apps_with_missing_pods()));
        }
        if world.last_tick == world.now
            && let Some(node) = world.node_in_rollback()
        {
            let is_denied = world.pdb_forbids_drain(&node);
            was_drain_denied.insert(node, is_denied);
        }
        let is_morning = world.now.is_multiple_of(5) && world.is_morning(cluster);
        if is_morning && std::mem::take(&mut awaits_fix) {
            world.log("* the next release follows");
            world.edit_spec(&json!({"image": NEXT_IMAGE}));
            return false;
        }
        is_morning
    });
    let mut world = world.lock();
    let end = world.upgrade_result(cluster);
    let upgrade = world.store.get(Kind::NodeOpUpgrade, MAIN).unwrap();
    if end == Some(End::Stuck) && !world.may_wait_without_deadline() {
        let message = world.upgrade_message();
        world.violate("G6 unattended-stuck", message);
    }
    world.check_broken_nodes_have_followed();
    let short = world.apps_with_missing_pods();
    let names = |is_included: &dyn Fn(usize) -> bool| {
        short
            .iter()
            .filter(|&&app| is_included(app))
            .map(|&app| world.apps.all[app].name.clone())
            .collect()
    };
    let stranded: Vec<String> = entries(&upgrade)
        .filter(|(name, entry)| {
            has_failed(entry) && world.machines[*name].booted.image != OLD_IMAGE
        })
        .map(|(name, _)| name.clone())
        .collect();
    let is_denied =
        |node: &String| was_drain_denied.get(node) == Some(&true) || world.pdb_forbids_drain(node);
    let followers = &world.history.evidence.followers;
    Morning {
        kind,
        rolled_back: world
            .history
            .operations
            .values()
            .filter(|record| record.is_rollback)
            .flat_map(|record| &record.work)
            .filter(|(node, work)| work.is_verified && !followers.contains(*node))
            .map(|(node, _)| node.clone())
            .collect(),
        followers: followers.iter().cloned().collect(),
        falling_back_to_release: world
            .machines
            .iter()
            .filter(|(_, machine)| machine.passive.image == NEW_IMAGE)
            .map(|(name, _)| name.clone())
            .collect(),
        message: world.upgrade_message(),
        has_completed: end == Some(End::Completed),
        short: names(&|_| true),
        down: names(&|app| world.serving_replicas(app) == 0),
        harmed_later: names(&|app| {
            short_at_failure
                .as_ref()
                .is_some_and(|then| !then.contains(&app))
        }),
        is_held_by_pdb: !stranded.is_empty() && stranded.iter().all(is_denied),
        is_held_by_webhook: !stranded.is_empty() && world.is_webhook_down(NAMESPACE),
        stranded,
        max_reboots: world
            .machines
            .values()
            .map(|machine| machine.boot - 1)
            .max()
            .unwrap(),
        violations: world
            .history
            .violations
            .iter()
            .map(|violation| violation.class.clone())
            .collect(),
        story: world.story.clone(),
    }
}

impl World {
    fn node_in_rollback(&self) -> Option<String> {
        self.store
            .list(Kind::Node)
            .iter()
            .find(|node| claimant(node).is_some_and(|uid| self.history.operations[uid].is_rollback))
            .map(|node| node.name().to_owned())
    }

    fn pdb_forbids_drain(&self, node: &str) -> bool {
        self.store
            .list(Kind::Pod)
            .iter()
            .any(|pod| pod["spec"]["nodeName"] == node && !self.pdb_allows_eviction(pod))
    }

    fn has_failed_attempt(&self) -> bool {
        self.store
            .get(Kind::NodeOp, MAIN)
            .is_some_and(|node_op| node_op["status"]["phase"] == "Failed")
    }

    /// Returns `true` if neither the operator nor a watchdog does anything more, and the workloads
    /// have had their time to come back.
    pub(super) fn is_morning(&self, cluster: &Cluster) -> bool {
        let awaits_fallback = self
            .machines
            .keys()
            .any(|name| self.awaits_verification(name));
        if awaits_fallback || self.upgrade_result(cluster).is_none() {
            return false;
        }
        let quiet = if self.apps_with_missing_pods().is_empty() {
            // A machine that has just gone down is still shown as Ready.
            90
        } else {
            2 * cluster.timeouts.workload
        };
        self.now > self.history.last_progress + quiet
    }
}
