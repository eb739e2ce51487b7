//! What an administrator would do without the operator: `kubectl drain --ignore-daemonsets
//! --delete-emptydir-data`, a reboot and an uncordon, node by node, each time waiting until the
//! workloads are back. `e2e/tests/kwok/kwok_reference` compares this with the real kubectl.

use std::collections::BTreeSet;

use super::cluster::Cluster;
use super::incident::Incident;
use crate::machines::is_ready;
use crate::scenario::NEW_IMAGE;
use crate::state::machine::Power;
use crate::store::{Kind, Object};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::{Actor, World};

/// Interval at which kubectl repeats an eviction that a PDB has denied.
const RETRY: Seconds = 5;
/// Longer than any wait that eventually succeeds.
const MAX_WAIT: Seconds = 900;

/// How far the reference gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All nodes have rebooted, and all workloads are back.
    Completed,
    /// The drain of this node does not end.
    DrainBlocked(&'static str),
    /// A workload does not come back after the reboot of this node.
    WorkloadMissing(&'static str),
}

pub(super) struct Reference {
    pub(super) verdict: Verdict,
    /// The applications that had no serving Pod at some time.
    pub(super) outages: BTreeSet<usize>,
}

impl Cluster {
    /// Returns how far `kubectl drain` gets in the model.
    pub fn verdict(&self) -> Verdict {
        run(self).verdict
    }
}

pub(super) fn run(cluster: &Cluster) -> Reference {
    run_after(cluster, &[])
}

/// Runs the reference once the cluster has settled after these incidents.
pub(super) fn run_after(cluster: &Cluster, incidents: &[Incident]) -> Reference {
    let mut world = cluster.world(None);
    world.wait_until(|world| world.is_due(FIRST_OPERATION));
    for &incident in incidents {
        world.cause(incident);
        world.wait_until(|world| world.apps_with_missing_pods().is_empty());
    }
    let stop = cluster
        .nodes()
        .into_iter()
        .find_map(|node| world.upgrade_by_hand(node).err());
    Reference {
        verdict: stop.unwrap_or(Verdict::Completed),
        outages: world.apps.outages.into_keys().collect(),
    }
}

impl World {
    /// Advances the time until `holds` returns `true`. Returns `false` on a timeout.
    fn wait_until(&mut self, mut holds: impl FnMut(&mut Self) -> bool) -> bool {
        (0..MAX_WAIT).any(|_| {
            self.tick();
            let holds = self.api_up_since.is_some() && holds(self);
            self.now += 1;
            holds
        })
    }

    fn upgrade_by_hand(&mut self, node: &'static str) -> Result<(), Verdict> {
        let was_cordoned = self.is_cordoned(node);
        self.set_cordon(node, true);
        if !self.kubectl_drain(node) {
            return Err(Verdict::DrainBlocked(node));
        }
        NEW_IMAGE.clone_into(&mut self.machine(node).active.image);
        self.reboot(node);
        self.wait_until(|world| {
            world.machines[node].power == Power::On && is_ready(&world.node(node).unwrap())
        });
        self.set_cordon(node, was_cordoned);
        if self.wait_until(|world| {
            world.apps_with_missing_pods().is_empty() && world.is_storage_healthy()
        }) {
            Ok(())
        } else {
            Err(Verdict::WorkloadMissing(node))
        }
    }

    pub(super) fn pods_to_drain(&self, node: &str) -> Vec<Object> {
        let mut pods = self.store.list(Kind::Pod);
        pods.retain(|pod| pod["spec"]["nodeName"] == node && pod.owner()["kind"] != "DaemonSet");
        pods
    }

    /// Lists the Pods once, evicts them all at the same time, and waits until they are gone.
    fn kubectl_drain(&mut self, node: &str) -> bool {
        let started = self.now;
        let mut left = self.pods_to_drain(node);
        self.wait_until(|world| {
            left = left
                .iter()
                .filter_map(|pod| {
                    world
                        .pod(pod.name())
                        .filter(|current| current.uid() == pod.uid())
                })
                .collect();
            if (world.now - started).is_multiple_of(RETRY) {
                for pod in &left {
                    if world.pdb_allows_eviction(pod) {
                        world.delete_by_eviction(pod, None, Actor::Administrator);
                    }
                }
            }
            left.is_empty()
        })
    }
}
