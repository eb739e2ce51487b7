//! The first promise: an upgrade with a good image is never worse than `kubectl drain`.

use std::sync::Arc;

use parking_lot::Mutex;

use super::bad_image::CONCURRENT_ROLLOUT;
use super::cluster::Cluster;
use super::reference::{Reference, Verdict};
use super::upgrade::{End, WORKLOAD_TIMEOUT};
use crate::machines::claimant;
use crate::run::{Controllers, run_until};
use crate::scenario::MAIN;
use crate::state::app::Change;
use crate::store::Kind;
use crate::world::World;

pub(super) fn run(
    cluster: &Cluster,
    reference: &Reference,
    controllers: Controllers,
) -> Arc<Mutex<World>> {
    let is_comparable = reference.verdict == Verdict::Completed;
    // No PDB can be kept on one node, so there the upgrade does not wait for any.
    let is_promised = is_comparable || cluster.must_complete || cluster.nodes().len() == 1;
    let mut long_wait = None;
    run_until(cluster.world(None), controllers, &mut |world| {
        world.request_upgrade(cluster);
        if long_wait.is_none() {
            long_wait = world.expired_wait();
        }
        if is_comparable && cluster.concurrency.is_none() {
            world.check_availability(reference);
        }
        let Some(end) = world.upgrade_result() else {
            return false;
        };
        if is_comparable
            && !cluster.must_complete
            && let Some(limit) = world.limit_of_drain(&end)
        {
            world.violate(limit, world.upgrade_message());
        } else if is_promised && end != End::Completed {
            world.violate(
                format!("G6 good-image-{}", end.name()),
                world.upgrade_message(),
            );
        } else if is_promised && let Some(explanation) = &long_wait {
            world.violate("G6 good-image-waits-out-timeout", explanation);
        }
        true
    })
}

impl World {
    /// Describes a node that has waited as long as it may for a workload: since its claim without
    /// a command, or since its boot without a release.
    fn expired_wait(&self) -> Option<String> {
        self.store.list(Kind::Node).iter().find_map(|node| {
            let name = node.name();
            let work = &self.history.operations[claimant(node)?].work[name];
            let machine = &self.machines[name];
            let since = if !work.command_started {
                self.history.requests[MAIN].nodes[name].claimed_at
            } else if machine.boot > work.boot {
                machine.booted_at
            } else {
                return None;
            };
            (self.now >= since + WORKLOAD_TIMEOUT)
                .then(|| format!("{name} has waited since {since} s"))
        })
    }

    fn check_availability(&mut self, reference: &Reference) {
        let outages: Vec<usize> = self
            .apps
            .outages
            .keys()
            .copied()
            .filter(|it| !reference.outages.contains(it))
            .collect();
        for app in outages {
            // Any drain takes a single replica down, unless it happens to meet the second Pod of a
            // rolling update. Ours has no such excuse while the old Pod exists.
            let is_chance = self.apps.all[app].nodes.len() == 1
                && self.apps.all[app].change == Some(Change::Rolled)
                && self.members(app).iter().all(|it| it.replica.revision > 0);
            let class = if is_chance {
                CONCURRENT_ROLLOUT
            } else {
                "G9 outage"
            };
            let name = &self.apps.all[app].name;
            let explanation = format!("{name} has no serving Pod, and always had one with kubectl");
            self.violate(class, explanation);
        }
        if let Some(&app) = self.apps.cut_off.first() {
            let explanation = format!("a replica of {} was not evicted", self.apps.all[app].name);
            self.violate("G9 replica-cut-off", explanation);
        }
    }
}
