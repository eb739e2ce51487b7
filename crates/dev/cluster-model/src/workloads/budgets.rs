//! PodDisruptionBudgets: Kubernetes' disruption controller, and the decision of the Eviction API.

use serde_json::json;

use super::{objects, shows_ready};
use crate::machines::is_cordoned;
use crate::state::workload::Profile;
use crate::store::{Kind, Object};
use crate::world::{Actor, Deletion, World};

/// The state of one PDB.
pub(crate) struct Budget {
    /// The Pods that it covers.
    pub(crate) pods: Vec<Object>,
    /// The number of Pods that it covers when the workload is whole.
    pub(crate) expected: usize,
    /// The number of Pods that must stay Ready.
    pub(crate) desired: usize,
}

impl World {
    pub(super) fn create_budget(&mut self, profile: Profile) {
        if let Some(budget) = objects::budget(profile) {
            self.create(Kind::PodDisruptionBudget, budget, Actor::Kubernetes);
        }
    }

    /// Returns the PDB of a workload, if it has one now.
    pub(crate) fn budget(&self, profile: Profile) -> Option<Budget> {
        let budget = self.store.get(Kind::PodDisruptionBudget, &profile.app())?;
        let mut pods = self.pods_of(profile);
        if profile == Profile::Database {
            pods.retain(|pod| pod.label("role").is_some());
        }
        let replicas = self.workload(profile)?.nodes.len();
        let (expected, desired) = match budget["spec"]["maxUnavailable"].as_u64() {
            Some(unavailable) => (replicas, replicas - usize::try_from(unavailable).unwrap()),
            None => (1, 1),
        };
        Some(Budget {
            pods,
            expected,
            desired,
        })
    }

    pub(crate) fn update_budgets(&mut self) {
        for profile in self.profiles() {
            let Some(budget) = self.budget(profile) else {
                continue;
            };
            let name = profile.app();
            let healthy = budget.pods.iter().filter(|pod| shows_ready(pod)).count();
            let stored = self.store.get(Kind::PodDisruptionBudget, &name).unwrap();
            let status = &stored["status"];
            if status["currentHealthy"] != healthy || status["expectedPods"] != budget.expected {
                let patch = json!({"status": {
                    "observedGeneration": 1, "expectedPods": budget.expected,
                    "desiredHealthy": budget.desired, "currentHealthy": healthy,
                    "disruptionsAllowed": healthy.saturating_sub(budget.desired),
                }});
                self.patch(Kind::PodDisruptionBudget, &name, &patch, Actor::Kubernetes);
            }
        }
    }

    pub(crate) fn profiles(&self) -> Vec<Profile> {
        self.workloads
            .iter()
            .map(|workload| workload.profile)
            .collect()
    }

    /// Decides as the Eviction API does, with the default policy for unhealthy Pods.
    pub(crate) fn budget_allows_eviction(&self, pod: &Object) -> bool {
        let profile = self.pods[pod.name()].profile;
        let Some(budget) = profile.and_then(|profile| self.budget(profile)) else {
            return self.budgets_allow_eviction_of_replica(pod);
        };
        let is_covered = budget.pods.iter().any(|covered| covered.uid() == pod.uid());
        let others = budget
            .pods
            .iter()
            .filter(|other| other.uid() != pod.uid() && shows_ready(other))
            .count();
        // A Pod that is not Ready is exempt only from a PDB that requires some.
        let is_allowed = others >= budget.desired && (shows_ready(pod) || others > 0);
        !is_covered || pod["status"]["phase"] != "Running" || is_allowed
    }

    /// Plays the operator of [`Profile::VolumeEngine`].
    pub(super) fn guard_volume_engine(&mut self, node: &str) {
        let is_used = self.pods.values().any(|pod| {
            pod.profile == Some(Profile::Critical) && pod.node == node && !pod.has_finished()
        });
        let is_needed = is_used || self.node(node).is_some_and(|node| !is_cordoned(&node));
        let kind = Kind::PodDisruptionBudget;
        match self.store.get(kind, &Profile::VolumeEngine.app()) {
            None if is_needed => self.create_budget(Profile::VolumeEngine),
            Some(budget) if !is_needed => {
                self.delete(kind, &budget, Deletion::default(), Actor::Kubernetes);
            }
            _ => {}
        }
    }
}
