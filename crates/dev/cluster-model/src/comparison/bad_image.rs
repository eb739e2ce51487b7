//! The second promise: a bad image stops early, and its damage does not keep the fix away.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;

use super::cluster::Cluster;
use super::upgrade::{DRAIN_TIMEOUT, End, WORKLOAD_TIMEOUT};
use crate::apps::Member;
use crate::run::{Controllers, run_until};
use crate::scenario::{MAIN, NEW_IMAGE, Operation};
use crate::state::app::{Function, Harm, Storage};
use crate::state::history::{entries, track};
use crate::store::Kind;
use crate::time::Seconds;
use crate::world::World;

pub(super) const CONCURRENT_ROLLOUT: &str = "limit concurrent-rollout";
const BROKEN_INSTANCE_MANAGER: &str = "limit broken-instance-manager";

/// Upgrades to the bad image, and then to its fix. That is expected to get through if `is_passable`
/// says that a good image does.
pub(super) fn run(
    cluster: &Cluster,
    is_passable: bool,
    controllers: Controllers,
) -> Arc<Mutex<World>> {
    let mut spread = Spread::default();
    let mut is_fixed = false;
    run_until(cluster.world(cluster.defect), controllers, &mut |world| {
        world.request_upgrade(cluster);
        if !is_fixed {
            spread.check(world, cluster);
        }
        match world.upgrade_result() {
            None => false,
            Some(End::Completed) => {
                if let Some(app) = world.damaged_app() {
                    let class = spread.class("G9 bad-image-completed", app);
                    world.report_damage(class, app, "the upgrade completes");
                }
                true
            }
            Some(_) if !is_passable => true,
            Some(end) if is_fixed => {
                let class = match world.limit_of_drain(&end).or(world.limit_of_fix(cluster)) {
                    Some(limit) => limit.to_owned(),
                    None => format!("G6 fix-{}", end.name()),
                };
                world.violate(class, world.upgrade_message());
                true
            }
            Some(_) => {
                is_fixed = true;
                // What it has seen says nothing about the fix.
                spread = Spread::default();
                world.log("* the administrator sets a fixed image");
                world.edit_spec(&json!({"image": Operation::Upgrade.newer_image()}));
                false
            }
        }
    })
}

/// Follows the nodes that the bad image reaches.
#[derive(Default)]
struct Spread {
    started: BTreeSet<String>,
    damaged_since: Option<Seconds>,
    /// The applications that were short because of their user's rollout when a node was claimed,
    /// and have been since. To later nodes, their Pods were unready before the drain.
    short_for_rollout: BTreeSet<usize>,
    /// The application whose damage came only from such a rollout at the previous check. A claim
    /// is seen one check later, when its drain has moved Pods already.
    only_rolled: Option<usize>,
}

impl Spread {
    fn class(&self, violation: &'static str, app: usize) -> &'static str {
        if self.short_for_rollout.contains(&app) || self.only_rolled == Some(app) {
            CONCURRENT_ROLLOUT
        } else {
            violation
        }
    }

    fn check(&mut self, world: &mut World, cluster: &Cluster) {
        let Some(request) = world.history.requests.get(MAIN) else {
            return;
        };
        let new: Vec<String> = request
            .nodes
            .iter()
            .filter(|(name, attempt)| attempt.claimed_at > 0 && !self.started.contains(*name))
            .map(|(name, _)| name.clone())
            .collect();
        let damaged = world.damaged_app();
        // Other slots stay open until the node that has lost the workload fails.
        let grace = match cluster.concurrency {
            None => 0,
            Some(_) => DRAIN_TIMEOUT + WORKLOAD_TIMEOUT,
        };
        if let (Some(node), Some(app), Some(since)) = (new.first(), damaged, self.damaged_since)
            && world.now > since + grace
        {
            world.report_damage(
                self.class("G9 bad-image-spreads", app),
                app,
                &format!("{node} starts"),
            );
        }
        self.short_for_rollout.retain(|&app| world.is_short(app));
        for node in &new {
            let down =
                (0..world.apps.all.len()).filter(|&app| world.is_down_for_rollout(app, node));
            self.short_for_rollout.extend(down.chain(self.only_rolled));
        }
        self.only_rolled = damaged.filter(|&app| world.is_only_rolled_onto_bad_nodes(app));
        self.started.extend(new);
        track(&mut self.damaged_since, damaged.is_some(), world.now);
    }
}

impl World {
    /// Returns an application that is short of a Pod which the bad image keeps from working.
    fn damaged_app(&self) -> Option<usize> {
        (0..self.apps.all.len()).find(|&app| {
            self.apps.all[app].harm.is_some()
                && self.is_short(app)
                && self
                    .members(app)
                    .iter()
                    .any(|it| it.is_active() && self.is_harmed(it))
        })
    }

    fn is_harmed(&self, member: &Member) -> bool {
        match member.node() {
            "" => self.machines.keys().any(|node| {
                self.harm_on(member.replica, node) == Some(Harm::NoDevice)
                    && self.can_run_on(&member.pod, node)
            }),
            node => self.harm_on(member.replica, node).is_some(),
        }
    }

    /// Reports whether a rollout has left no serving Pod, before the image has harmed any.
    fn is_down_for_rollout(&self, app: usize, node: &str) -> bool {
        let members = self.members(app);
        self.serving_replicas(app) == 0
            && !members.iter().any(|it| self.is_harmed(it))
            && members
                .iter()
                .any(|it| it.replica.revision > 0 && it.node() == node)
    }

    /// Returns the documented limit that keeps the fix away, if one does.
    fn limit_of_fix(&self, cluster: &Cluster) -> Option<&'static str> {
        // A drain cannot tell a lost device from a full cluster, so no node is marked for repair.
        let lacks_device = self
            .apps
            .all
            .iter()
            .any(|app| app.harm == Some(Harm::NoDevice) && app.budget.is_some());
        if lacks_device
            && cluster.concurrency.is_some()
            && self
                .upgrade_result()
                .is_some_and(|end| end.name() == "DrainTimedOut")
        {
            return Some("limit lost-device");
        }
        let app = self.damaged_app()?;
        // No node has failed for them, so the health check on volumes holds the fix too.
        if self.has_only_broken_instance_managers()
            && self.upgrade_result() == Some(End::Stuck)
            && !self.is_storage_healthy()
        {
            return Some(BROKEN_INSTANCE_MANAGER);
        }
        if self.is_volume_held_by_budget(app) {
            return Some("limit unhealthy-pod-budget");
        }
        let is_webhook = self.apps.all[app].function == Function::Webhook;
        (is_webhook && self.serving_replicas(app) == 0).then_some("limit broken-webhook")
    }

    /// Reports whether a drain has timed out between two PDBs: the user's keeps a broken Pod on the
    /// node, and Longhorn's stays closed for the volume of that Pod.
    fn is_volume_held_by_budget(&self, index: usize) -> bool {
        let app = &self.apps.all[index];
        let operations = self.store.list(Kind::NodeOp);
        let has_timed_out = |node: &str| {
            operations
                .iter()
                .flat_map(entries)
                .any(|(name, entry)| name == node && entry["reason"] == "DrainTimedOut")
        };
        self.apps.longhorn_copies.is_some()
            && app.storage == Some(Storage::Attached)
            && self.members(index).iter().any(|it| {
                self.is_harmed(it)
                    && has_timed_out(it.node())
                    && !self.budgets_allow_eviction_of_replica(&it.pod)
            })
    }

    /// Reports whether no upgraded node had a Pod of this application before its user rolled it
    /// out. The API does not tell such a Pod from one with a bad template.
    fn is_only_rolled_onto_bad_nodes(&self, app: usize) -> bool {
        self.apps.all[app]
            .nodes
            .iter()
            .all(|node| self.machines[*node].booted.image != NEW_IMAGE)
            && self
                .members(app)
                .iter()
                .filter(|it| self.is_harmed(it))
                .all(|it| it.replica.revision > 0)
    }

    /// Their Pods never restart, so the API does not tell them from CI runners that have finished.
    fn has_only_broken_instance_managers(&self) -> bool {
        self.apps
            .all
            .iter()
            .filter(|app| app.harm.is_some())
            .all(|app| app.function == Function::InstanceManager)
    }

    fn report_damage(&mut self, class: &str, app: usize, event: &str) {
        // Only the distribution knows that it has rolled an addon on a node that was not upgraded.
        let is_remote =
            self.apps.all[app].harm == Some(Harm::BadTemplate) && self.machines.len() > 1;
        let class = if is_remote {
            "limit broken-addon"
        } else if self.has_only_broken_instance_managers() {
            BROKEN_INSTANCE_MANAGER
        } else {
            class
        };
        let explanation = format!(
            "{event}, and {} has {} of {} Pods",
            self.apps.all[app].name,
            self.serving_replicas(app),
            self.apps.scales[app].replicas
        );
        self.violate(class, explanation);
    }
}
