//! The disruption controller and the Eviction API, for the PDBs of applications.
//! <https://kubernetes.io/docs/tasks/run-application/configure-pdb/>

use serde_json::json;

use super::{Member, objects};
use crate::state::app::{Limit, Pdb, UnhealthyPods};
use crate::store::{Kind, Object};
use crate::world::World;

/// The status of a PDB.
pub(crate) struct Status {
    pub(crate) members: Vec<Member>,
    expected: usize,
    pub(crate) desired: usize,
    healthy: usize,
}

impl World {
    /// Returns a PDB for all Pods of one application.
    pub(crate) fn budget_for(&self, app: usize, limit: Limit) -> Pdb {
        Pdb {
            name: self.apps.all[app].name.clone(),
            apps: vec![app],
            role: None,
            limit,
            owner: None,
        }
    }

    /// Replaces all PDBs by those of the operators and those of the users.
    pub(super) fn set_budgets(&mut self, mut budgets: Vec<Pdb>) {
        for (index, app) in self.apps.all.iter().enumerate() {
            budgets.extend(app.budget.map(|limit| self.budget_for(index, limit)));
        }
        for old in std::mem::replace(&mut self.apps.budgets, budgets) {
            if self.apps.budgets.iter().all(|new| new.name != old.name) {
                self.discard(Kind::PodDisruptionBudget, &old.name);
            }
        }
        self.publish_budgets();
    }

    pub(crate) fn publish_budgets(&mut self) {
        for budget in self.apps.budgets.clone() {
            let status = self.budget_status(&budget);
            let counters = [
                ("expectedPods", status.expected),
                ("desiredHealthy", status.desired),
                ("currentHealthy", status.healthy),
                (
                    "disruptionsAllowed",
                    status.healthy.saturating_sub(status.desired),
                ),
            ];
            let known = self.store.get(Kind::PodDisruptionBudget, &budget.name);
            if known.is_none_or(|stored| {
                counters
                    .iter()
                    .any(|&(name, count)| stored["status"][name] != count)
            }) {
                let mut object = objects::budget(&budget, &self.apps.all);
                for (name, count) in counters {
                    object["status"][name] = json!(count);
                }
                self.publish(Kind::PodDisruptionBudget, object);
            }
        }
    }

    pub(crate) fn budget_status(&self, budget: &Pdb) -> Status {
        let members: Vec<Member> = budget
            .apps
            .iter()
            .flat_map(|&app| self.members(app))
            .filter(|member| budget.role.is_none() || member.pod.label("role") == budget.role)
            .collect();
        let scale: usize = budget
            .apps
            .iter()
            .map(|&app| self.apps.scales[app].replicas)
            .sum();
        let (expected, desired) = match budget.limit {
            Limit::MaxUnavailable(count) => (scale, scale.saturating_sub(count)),
            Limit::MinAvailable(count) => (members.len(), count),
            Limit::MinPercent(percent) => (scale, (scale * percent).div_ceil(100)),
        };
        let healthy = members
            .iter()
            .filter(|member| member.is_available())
            .count();
        Status {
            members,
            expected,
            desired,
            healthy,
        }
    }

    /// Decides as the Eviction API does.
    pub(crate) fn budgets_allow_eviction_of_replica(&self, pod: &Object) -> bool {
        let Some(replica) = self.pods[pod.name()].replica else {
            return true;
        };
        if self.apps.all[replica.app].unhealthy_pods == UnhealthyPods::AlwaysAllow
            && !pod.is_ready()
        {
            return true;
        }
        let selects = |budget: &&Pdb| budget.apps.contains(&replica.app);
        self.apps.budgets.iter().filter(selects).all(|budget| {
            let Status {
                members,
                desired,
                healthy,
                ..
            } = self.budget_status(budget);
            members
                .iter()
                .filter(|member| member.pod.uid() == pod.uid() && member.is_running())
                .all(|member| {
                    healthy > desired || !member.is_available() && healthy == desired && desired > 0
                })
        })
    }
}
