//! The steps by which a cluster becomes simpler.

use super::cluster::Cluster;
use crate::catalog::Pods;
use crate::state::app::{Placement, Shutdown, Startup};

const OF_CLUSTER: [fn(&mut Cluster); 11] = [
    |it| it.fault = None,
    |it| it.storage_recovery = None,
    |it| it.workers = it.workers.saturating_sub(1),
    |it| it.control_plane = 1,
    |it| (it.control_plane, it.workers) = (1, it.workers + it.control_plane - 1),
    |it| it.tainted = false,
    |it| it.cordoned = None,
    |it| it.shutdown = Shutdown::default(),
    |it| it.spare_capacity = 0,
    |it| it.concurrency = None,
    |it| it.health_checks = false,
];

const OF_PODS: [fn(&mut Pods); 6] = [
    |it| it.hosts.truncate((it.hosts.len() - 1).max(1)),
    |it| it.placement = Placement::default(),
    |it| it.storage = None,
    |it| it.budget = None,
    |it| it.startup = Startup::default(),
    |it| it.change = None,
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
            add(&|it| drop(it.entries.remove(index)));
        }
        for step in OF_CLUSTER {
            add(&step);
        }
        for index in 0..self.entries.len() {
            for step in OF_PODS {
                add(&|it| it.entries[index].pods_mut().into_iter().for_each(step));
            }
        }
        all
    }
}
