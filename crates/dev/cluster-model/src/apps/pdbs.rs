//! The disruption controller and the Eviction API, for the PDBs of applications.
//! <https://kubernetes.io/docs/tasks/run-application/configure-pdb/>

use serde_json::json;

use super::{Member, objects};
use crate::state::app::{Pdb, PdbLimit, UnhealthyPods};
use crate::store::{Kind, Object};
use crate::world::World;

pub(crate) struct PdbStatus {
    pub(crate) members: Vec<Member>,
    pub(crate) expected: usize,
    pub(crate) desired: usize,
    healthy: usize,
}

impl PdbStatus {
    /// Returns the Pods that the PDB covers, and that are neither finished nor terminating.
    pub(crate) fn pods(&self) -> impl Iterator<Item = &Object> {
        self.members
            .iter()
            .filter(|member| member.is_active())
            .map(|member| &member.pod)
    }
}

impl World {
    /// Returns a PDB for all Pods of one application.
    pub(crate) fn pdb_for_app(&self, app: usize, limit: PdbLimit) -> Pdb {
        Pdb {
            name: self.apps.all[app].name.clone(),
            apps: vec![app],
            role: None,
            limit,
            owner: None,
        }
    }

    /// Replaces all PDBs with `pdbs`, which the operators manage, and the PDBs that users have
    /// written.
    pub(super) fn set_pdbs(&mut self, mut pdbs: Vec<Pdb>) {
        for (index, app) in self.apps.all.iter().enumerate() {
            pdbs.extend(app.pdb.map(|limit| self.pdb_for_app(index, limit)));
        }
        for old in std::mem::replace(&mut self.apps.pdbs, pdbs) {
            if self.apps.pdbs.iter().all(|new| new.name != old.name) {
                self.discard(Kind::PodDisruptionBudget, &old.name);
            }
        }
        self.publish_pdbs();
    }

    pub(crate) fn publish_pdbs(&mut self) {
        for pdb in self.apps.pdbs.clone() {
            let status = self.pdb_status(&pdb);
            let counters = [
                ("expectedPods", status.expected),
                ("desiredHealthy", status.desired),
                ("currentHealthy", status.healthy),
                (
                    "disruptionsAllowed",
                    status.healthy.saturating_sub(status.desired),
                ),
            ];
            let known = self.store.get(Kind::PodDisruptionBudget, &pdb.name);
            if known.is_none_or(|stored| {
                counters
                    .iter()
                    .any(|&(name, count)| stored["status"][name] != count)
            }) {
                let mut object = objects::pdb(&pdb, &self.apps.all);
                for (name, count) in counters {
                    object["status"][name] = json!(count);
                }
                self.publish(Kind::PodDisruptionBudget, object);
            }
        }
    }

    pub(crate) fn pdb_status(&self, pdb: &Pdb) -> PdbStatus {
        let members: Vec<Member> = pdb
            .apps
            .iter()
            .flat_map(|&app| self.members(app))
            .filter(|member| pdb.role.is_none() || member.pod.label("role") == pdb.role)
            .collect();
        let scale: usize = pdb
            .apps
            .iter()
            .map(|&app| self.apps.scales[app].replicas)
            .sum();
        let (expected, desired) = match pdb.limit {
            PdbLimit::MaxUnavailable(count) => (scale, scale.saturating_sub(count)),
            PdbLimit::MinAvailable(count) => (members.len(), count),
            PdbLimit::MinPercent(percent) => (scale, (scale * percent).div_ceil(100)),
        };
        let healthy = members
            .iter()
            .filter(|member| member.is_available())
            .count();
        PdbStatus {
            members,
            expected,
            desired,
            healthy,
        }
    }

    /// Returns `true` if the Eviction API would evict this Pod.
    pub(crate) fn pdb_allows_eviction(&self, pod: &Object) -> bool {
        let Some(replica) = self.pods[pod.name()].replica else {
            return true;
        };
        if self.apps.all[replica.app].unhealthy_pods == UnhealthyPods::AlwaysAllow
            && !pod.is_ready()
        {
            return true;
        }
        let selects = |pdb: &&Pdb| pdb.apps.contains(&replica.app);
        self.apps.pdbs.iter().filter(selects).all(|pdb| {
            let PdbStatus {
                members,
                desired,
                healthy,
                ..
            } = self.pdb_status(pdb);
            members
                .iter()
                .filter(|member| member.pod.uid() == pod.uid() && member.is_running())
                .all(|member| {
                    healthy > desired || !member.is_available() && healthy == desired && desired > 0
                })
        })
    }
}
