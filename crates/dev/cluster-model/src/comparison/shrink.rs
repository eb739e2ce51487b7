//! The steps by which a cluster becomes simpler.

use super::cluster::Cluster;
use crate::catalog::Pods;
use crate::state::app::{Placement, Shutdown, Startup};

const CLUSTER_STEPS: [fn(&mut Cluster); 11] = [
    |cluster| cluster.fault = None,
    |cluster| cluster.storage_recovery = None,
    |cluster| cluster.workers = cluster.workers.saturating_sub(1),
    |cluster| cluster.control_plane = 1,
    |cluster| {
        cluster.workers = cluster.workers + cluster.control_plane - 1;
        cluster.control_plane = 1;
    },
    |cluster| cluster.tainted = false,
    |cluster| cluster.cordoned = None,
    |cluster| cluster.shutdown = Shutdown::default(),
    |cluster| cluster.spare_capacity = 0,
    |cluster| cluster.concurrency = None,
    |cluster| cluster.health_checks = false,
];

const POD_STEPS: [fn(&mut Pods); 7] = [
    |pods| pods.hosts.truncate((pods.hosts.len() - 1).max(1)),
    |pods| pods.placement = Placement::default(),
    |pods| pods.storage = None,
    |pods| pods.pdb = None,
    |pods| pods.startup = Startup::default(),
    |pods| pods.change = None,
    |pods| pods.update = None,
];

impl Cluster {
    /// Returns the clusters that are simpler by one step, the largest steps first.
    pub(super) fn simplifications(&self) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |step: &dyn Fn(&mut Self)| {
            let mut simpler = self.clone();
            step(&mut simpler);
            if simpler != *self {
                all.push(simpler);
            }
        };
        for index in 0..self.entries.len() {
            add(&|cluster| drop(cluster.entries.remove(index)));
        }
        for step in CLUSTER_STEPS {
            add(&step);
        }
        for index in 0..self.entries.len() {
            for step in POD_STEPS {
                add(&|cluster| cluster.entries[index].pods_mut().into_iter().for_each(step));
            }
        }
        all
    }
}
