//! Checks that an upgrade with a good image is never worse than `kubectl drain`.

use std::sync::Arc;

use parking_lot::Mutex;

use super::cluster::Cluster;
use super::reference::{Reference, Verdict};
use super::remedy::{KnownLimitation, is_single_and_rolled};
use super::upgrade::End;
use crate::machines::claimant;
use crate::run::{Controllers, run_until};
use crate::scenario::MAIN;
use crate::state::app::{App, Function, Placement, Startup, Storage, Update};
use crate::state::history::{entries, has_failed};
use crate::state::pod::Run;
use crate::store::{Kind, text};
use crate::time::Seconds;
use crate::world::World;

/// Time in which a node moves on after the last slow Pod has become Ready.
const REACTION_TIME: Seconds = 60;

pub(super) fn run(
    cluster: &Cluster,
    reference: &Reference,
    controllers: Controllers,
) -> Arc<Mutex<World>> {
    let is_comparable = reference.verdict == Verdict::Completed;
    // No PDB can be honored in a single-node cluster, so there the upgrade must complete anyway.
    let is_promised = is_comparable || cluster.must_complete || cluster.nodes().len() == 1;
    let mut long_wait = None;
    run_until(cluster.world(None), controllers, &mut |world| {
        world.request_upgrade(cluster);
        if long_wait.is_none() {
            long_wait = world.expired_wait(cluster);
        }
        if is_comparable && cluster.concurrency.is_none() {
            world.check_availability(reference);
        }
        world.check_stuck_rollouts();
        let Some(end) = world.upgrade_result(cluster) else {
            return false;
        };
        world.check_blame_for_stuck_rollouts();
        let (class, explanation) = match (end, &long_wait) {
            _ if !is_promised => return true,
            (End::Completed, None) => return true,
            (End::Completed, Some(wait)) => ("waits-out-timeout".to_owned(), wait.clone()),
            (end, _) => (end.name().to_owned(), world.upgrade_message()),
        };
        let limit = if cluster.must_complete {
            None
        } else {
            world.limitation_blocking_progress()
        };
        world.report(limit, &format!("G6 good-image-{class}"), &explanation);
        true
    })
}

impl World {
    /// Describes a node that has waited for the whole workload timeout: either from its claim until
    /// its command, or from its boot until its release.
    fn expired_wait(&self, cluster: &Cluster) -> Option<String> {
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
            (self.now >= since + cluster.timeouts.workload && !self.has_slow_start(cluster))
                .then(|| format!("{name} has waited since {since} s"))
        })
    }

    /// Returns `true` if something that takes minutes is starting, or has just started. Several
    /// such starts in a row may add up to more than a timeout, although none has passed.
    fn has_slow_start(&self, cluster: &Cluster) -> bool {
        self.pods
            .values()
            .filter_map(|pod| {
                let (replica, &Run::Running { since: since @ 1.. }) = (pod.replica?, &pod.run)
                else {
                    return None;
                };
                let app = &self.apps.all[replica.app];
                let duration = match (app.startup, app.function) {
                    (Startup::Seconds(seconds), _) => seconds,
                    (_, Function::InstanceManager | Function::Monitor | Function::Osd) => {
                        cluster.storage_recovery?
                    }
                    _ => return None,
                };
                Some(self.start_of(replica, since)? + duration)
            })
            .chain(self.apps.pulls.values().copied())
            .any(|ready_at| self.now < ready_at + REACTION_TIME)
    }

    /// Checks that a stuck rollout keeps its last serving Pod, which would come back broken. If
    /// Longhorn waits for its volume, that is not promised if it has started with only one, or has
    /// no room.
    fn check_stuck_rollouts(&mut self) {
        let emptied = self.apps.evictions.iter().find_map(|eviction| {
            let app = &self.apps.all[eviction.app];
            let is_volume_awaited =
                app.storage == Some(Storage::Attached) && self.apps.longhorn_copies.is_some();
            let is_promised =
                !is_volume_awaited || app.nodes.len() > 2 && eviction.unscheduled == 0;
            let is_last = eviction.serving_here + eviction.serving_elsewhere == 1;
            (app.update == Some(Update::Stuck) && is_promised && is_last).then_some(&app.name)
        });
        if let Some(name) = emptied {
            let explanation = format!("the last Pod of {name} with a working template is evicted");
            self.violate("G9 stuck-rollout-emptied", explanation);
        }
    }

    /// Checks that no node has failed because of a stuck rollout that has room. Such a rollout may
    /// stop an upgrade, but the user would roll back a good image if a node got the blame.
    fn check_blame_for_stuck_rollouts(&mut self) {
        let node_ops = self.store.list(Kind::NodeOp);
        let is_blamed = |app: &App| {
            node_ops.iter().flat_map(entries).any(|(_, entry)| {
                has_failed(entry)
                    && entry["reason"] == "WorkloadsNotReady"
                    && text(&entry["message"]).contains(&format!("Pod {}-", app.name))
            })
        };
        let blamed = self.apps.all.iter().find(|app| {
            app.update == Some(Update::Stuck)
                && app.placement != Placement::Oversized
                && is_blamed(app)
        });
        if let Some(app) = blamed {
            let explanation = format!("a node has failed for the broken template of {}", app.name);
            self.violate("G6 stuck-rollout-blamed", explanation);
        }
    }

    fn check_availability(&mut self, reference: &Reference) {
        let outages: Vec<usize> = self
            .apps
            .outages
            .keys()
            .copied()
            .filter(|app| !reference.outages.contains(app))
            .collect();
        for app in outages {
            let limit =
                is_single_and_rolled(&self.apps.all[app]).then_some(KnownLimitation::SingleReplica);
            let name = &self.apps.all[app].name;
            let explanation = format!("{name} has no serving Pod, and always had one with kubectl");
            self.report(limit, "G9 outage", &explanation);
        }
        if let Some(&app) = self.apps.cut_off.first() {
            let explanation = format!("a replica of {} was not evicted", self.apps.all[app].name);
            self.violate("G9 replica-cut-off", explanation);
        }
    }
}
