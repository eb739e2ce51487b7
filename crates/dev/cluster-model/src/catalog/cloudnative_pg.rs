//! `CloudNativePG`, as of <https://github.com/cloudnative-pg/cloudnative-pg/tree/a95a534db>.
//!
//! - One PDB keeps the primary. With three or more instances, another one keeps all replicas but
//!   one (`pkg/specs/poddisruptionbudget.go`).
//! - A primary on a cordoned node hands over to a Ready replica on a schedulable node. It waits
//!   until all replicas are Ready on other nodes, unless one is Pending or has failed
//!   (`setPrimaryOnSchedulableNode` in `internal/controller/replicas.go`).
//! - A switchover takes some seconds, in which the old primary is not Ready and has neither role,
//!   so that no PDB covers it (seen with v1.30.0; `markOldPrimaryAsUnhealthy` in that file).
//! - A primary that is not Ready is replaced by a Ready replica.

use serde_json::json;

use crate::apps::Member;
use crate::state::app::{CustomKind, Function, Pdb, PdbLimit, Replica};
use crate::store::Kind;
use crate::time::Seconds;
use crate::world::{Actor, World};

pub(super) const CLUSTER: CustomKind = ("postgresql.cnpg.io/v1", "Cluster");

/// Time until the old primary is back as a replica.
const SWITCHOVER: Seconds = 8;

impl World {
    /// Returns `true` if the replica is the old primary of a switchover that is in progress.
    pub(crate) fn is_being_demoted(&self, replica: Replica) -> bool {
        self.apps.scales[replica.app]
            .demoted
            .is_some_and(|(ordinal, end)| ordinal == replica.ordinal && !self.is_due(end))
    }

    pub(super) fn run_cloudnative_pg(&mut self) -> Vec<Pdb> {
        let mut pdbs = Vec::new();
        for app in self.apps_with(Function::Postgres) {
            let members = self.members(app);
            if let Some(next) = self.next_primary(app, &members) {
                self.log(format!("{} becomes the primary", next.pod.name()));
                let scale = &mut self.apps.scales[app];
                scale.demoted = Some((scale.primary, self.now + SWITCHOVER));
                scale.primary = next.replica.ordinal;
            }
            for member in &members {
                let is_primary = member.replica.ordinal == self.apps.scales[app].primary;
                let role = if is_primary {
                    "primary"
                } else if self.is_being_demoted(member.replica) {
                    "unhealthy"
                } else {
                    "replica"
                };
                if member.pod.label("role") != Some(role) {
                    let patch = json!({"metadata": {"labels": {"role": role}}});
                    self.patch(Kind::Pod, member.pod.name(), &patch, Actor::Kubernetes);
                }
            }
            let instances = self.apps.scales[app].replicas;
            for (role, kept) in [("primary", 1), ("replica", instances.saturating_sub(2))] {
                if kept > 0 {
                    pdbs.push(Pdb {
                        name: format!("{}-{role}", self.apps.all[app].name),
                        apps: vec![app],
                        role: Some(role),
                        limit: PdbLimit::MinAvailable(kept),
                        owner: Some(CLUSTER),
                    });
                }
            }
        }
        pdbs
    }

    fn next_primary<'a>(&self, app: usize, members: &'a [Member]) -> Option<&'a Member> {
        let plugins = self.apps_with(Function::PostgresPlugin);
        if plugins
            .into_iter()
            .any(|plugin| self.serving_replicas(plugin) == 0)
        {
            return None;
        }
        let scale = &self.apps.scales[app];
        let ready = || members.iter().filter(|member| member.is_available());
        let Some(primary) = ready().find(|member| member.replica.ordinal == scale.primary) else {
            return ready().next();
        };
        let elsewhere = || ready().filter(|member| member.node() != primary.node());
        let has_failed_pod = members.iter().any(|member| {
            !member.is_running() || self.pods[member.pod.name()].previous_message.is_some()
        });
        let is_settled = has_failed_pod || elsewhere().count() + 1 == scale.replicas;
        if !self.is_cordoned(primary.node()) || !is_settled {
            return None;
        }
        elsewhere().find(|member| !self.is_cordoned(member.node()))
    }
}
