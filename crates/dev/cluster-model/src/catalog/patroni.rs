//! A database like Patroni in a StatefulSet. Its PDB covers only the primary, which hands over when
//! its node is cordoned. No owner reference shows that an operator looks after that PDB.

use serde_json::json;

use crate::state::app::{Function, Pdb, PdbLimit};
use crate::store::Kind;
use crate::world::{Actor, World};

impl World {
    pub(super) fn run_patroni(&mut self) -> Vec<Pdb> {
        let mut pdbs = Vec::new();
        for app in self.apps_with(Function::Patroni) {
            let members = self.members(app);
            let mut primary = self.apps.scales[app].primary;
            let is_schedulable = |node| self.node(node).is_some() && !self.is_cordoned(node);
            let candidates = || {
                members
                    .iter()
                    .filter(|member| is_schedulable(member.node()))
            };
            if candidates().all(|member| member.replica.ordinal != primary)
                && let Some(standby) = candidates().find(|member| member.is_available())
            {
                primary = standby.replica.ordinal;
            }
            self.apps.scales[app].primary = primary;
            for member in &members {
                let role = (member.replica.ordinal == primary).then_some("primary");
                if member.pod.label("role") != role {
                    let patch = json!({"metadata": {"labels": {"role": role}}});
                    self.patch(Kind::Pod, member.pod.name(), &patch, Actor::Kubernetes);
                }
            }
            pdbs.push(Pdb {
                role: Some("primary"),
                ..self.pdb_for_app(app, PdbLimit::MinAvailable(1))
            });
        }
        pdbs
    }
}
