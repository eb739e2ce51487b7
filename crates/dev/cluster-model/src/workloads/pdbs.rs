//! PodDisruptionBudgets: Kubernetes' disruption controller, and the decision of the Eviction API.

use serde_json::json;

use super::{objects, shows_ready};
use crate::machines::is_cordoned;
use crate::state::workload::Profile;
use crate::store::{Kind, Object};
use crate::world::{Actor, Deletion, World};

pub(crate) struct PdbState {
    /// The Pods that it covers.
    pub(crate) pods: Vec<Object>,
    /// The number of Pods that it covers when the workload has all its replicas.
    pub(crate) expected: usize,
    /// The number of Pods that must stay Ready.
    pub(crate) desired: usize,
}

impl World {
    pub(super) fn create_pdb(&mut self, profile: Profile) {
        if let Some(pdb) = objects::pdb(profile) {
            self.create(Kind::PodDisruptionBudget, pdb, Actor::Kubernetes);
        }
    }

    /// Returns the PDB of a workload, if it has one now.
    pub(crate) fn pdb(&self, profile: Profile) -> Option<PdbState> {
        let pdb = self.store.get(Kind::PodDisruptionBudget, &profile.app())?;
        let mut pods = self.pods_of(profile);
        if profile == Profile::Database {
            pods.retain(|pod| pod.label("role").is_some());
        }
        let replicas = self.workload(profile)?.nodes.len();
        let (expected, desired) = match pdb["spec"]["maxUnavailable"].as_u64() {
            Some(unavailable) => (replicas, replicas - usize::try_from(unavailable).unwrap()),
            None => (1, 1),
        };
        Some(PdbState {
            pods,
            expected,
            desired,
        })
    }

    pub(crate) fn update_pdbs(&mut self) {
        for profile in self.profiles() {
            let Some(pdb) = self.pdb(profile) else {
                continue;
            };
            let name = profile.app();
            let healthy = pdb.pods.iter().filter(|pod| shows_ready(pod)).count();
            let stored = self.store.get(Kind::PodDisruptionBudget, &name).unwrap();
            let status = &stored["status"];
            if status["currentHealthy"] != healthy || status["expectedPods"] != pdb.expected {
                let patch = json!({"status": {
                    "observedGeneration": 1, "expectedPods": pdb.expected,
                    "desiredHealthy": pdb.desired, "currentHealthy": healthy,
                    "disruptionsAllowed": healthy.saturating_sub(pdb.desired),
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

    /// Returns `true` if the Eviction API would evict the Pod. The PDBs of workloads have the
    /// default policy for unhealthy Pods.
    pub(crate) fn pdb_allows_eviction(&self, pod: &Object) -> bool {
        let profile = self.pods[pod.name()].profile;
        let Some(pdb) = profile.and_then(|profile| self.pdb(profile)) else {
            return self.pdbs_allow_eviction_of_replica(pod);
        };
        let is_covered = pdb.pods.iter().any(|covered| covered.uid() == pod.uid());
        let others = pdb
            .pods
            .iter()
            .filter(|other| other.uid() != pod.uid() && shows_ready(other))
            .count();
        // A Pod that is not Ready can be evicted only while the PDB is met and another Pod is
        // Ready.
        let is_allowed = others >= pdb.desired && (shows_ready(pod) || others > 0);
        !is_covered || pod["status"]["phase"] != "Running" || is_allowed
    }

    /// Simulates the operator of [`Profile::VolumeEngine`].
    pub(super) fn update_volume_engine_pdb(&mut self, node: &str) {
        let is_used = self.pods.values().any(|pod| {
            pod.profile == Some(Profile::Critical) && pod.node == node && !pod.has_finished()
        });
        let is_needed = is_used || self.node(node).is_some_and(|node| !is_cordoned(&node));
        let kind = Kind::PodDisruptionBudget;
        match self.store.get(kind, &Profile::VolumeEngine.app()) {
            None if is_needed => self.create_pdb(Profile::VolumeEngine),
            Some(pdb) if !is_needed => {
                self.delete(kind, &pdb, Deletion::default(), Actor::Kubernetes);
            }
            _ => {}
        }
    }
}
