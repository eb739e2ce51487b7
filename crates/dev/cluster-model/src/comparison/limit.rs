//! Finds the documented limitation that explains a violation.

use super::cluster::Cluster;
use super::remedy::KnownLimitation;
use crate::state::app::{App, Function, Storage, Update};
use crate::world::World;

impl Cluster {
    pub(super) fn with_remedy(&self, limit: KnownLimitation) -> Self {
        let mut cluster = self.clone();
        cluster.remedies.push(limit);
        cluster
    }
}

impl World {
    /// Reports a violation: as the known limitation that explains it, or else under `class`.
    pub(super) fn report(
        &mut self,
        limit: Option<KnownLimitation>,
        class: &str,
        explanation: &str,
    ) {
        self.violate(
            limit.map_or_else(|| class.to_owned(), KnownLimitation::class),
            explanation,
        );
    }

    /// Returns the known limitation that may have stopped or delayed an upgrade, whatever its
    /// image.
    pub(super) fn limitation_blocking_progress(&self) -> Option<KnownLimitation> {
        let is_crowded = |app: &App| {
            let has_two = |node| app.nodes.iter().filter(|home| *home == node).count() == 2;
            app.function == Function::Postgres
                && app.storage == Some(Storage::Local)
                && app.nodes.len() == 3
                && app
                    .nodes
                    .iter()
                    .any(|node| has_two(node) && self.has_drain_timed_out(node))
        };
        let apps = || 0..self.apps.all.len();
        if self.apps.all.iter().any(is_crowded) {
            Some(KnownLimitation::CrowdedPostgres)
        } else if self.machines.len() == 1 && apps().any(|app| self.is_stuck_and_down(app)) {
            Some(KnownLimitation::StuckRollout)
        } else {
            apps()
                .any(|app| self.was_crowded_with_database(app))
                .then_some(KnownLimitation::CrowdedClients)
        }
    }

    fn is_stuck_and_down(&self, app: usize) -> bool {
        self.apps.all[app].update == Some(Update::Stuck) && self.serving_replicas(app) == 0
    }

    /// Returns `true` if a drain has found all of several serving replicas on the node to which
    /// their database is pinned.
    fn was_crowded_with_database(&self, app: usize) -> bool {
        let pin = self
            .database_of(app)
            .and_then(|database| self.apps.all[database].pin(0));
        self.apps.evictions.iter().any(|eviction| {
            eviction.app == app
                && pin == Some(&eviction.node)
                && eviction.serving_here > 1
                && eviction.serving_elsewhere == 0
        })
    }

    fn has_drain_timed_out(&self, node: &str) -> bool {
        self.failed_nodes()
            .get(node)
            .is_some_and(|reason| reason == "DrainTimedOut")
    }

    /// Returns the known limitation that may have blocked the upgrade to the fixed image.
    pub(super) fn limitation_blocking_fix(&self) -> Option<KnownLimitation> {
        (0..self.apps.all.len())
            .find_map(|app| self.limit_of_repair(app))
            .or_else(|| self.limitation_blocking_progress())
    }

    fn limit_of_repair(&self, index: usize) -> Option<KnownLimitation> {
        let app = &self.apps.all[index];
        let broken = self.broken_members(index);
        let is_held = broken.iter().any(|member| {
            self.has_drain_timed_out(member.node()) && !self.pdb_allows_eviction(&member.pod)
        });
        if broken.is_empty() {
            None
        } else if is_held
            && self.apps.longhorn_copies.is_some()
            && app.storage == Some(Storage::Attached)
        {
            Some(KnownLimitation::UnhealthyPodBudget)
        } else {
            (app.function == Function::Webhook && self.serving_replicas(index) == 0)
                .then_some(KnownLimitation::BrokenWebhook)
        }
    }
}
