//! What a plan has read beyond its own node. Each plan of a drain starts anew, and only the plans
//! of one preview share their lookups, because they change nothing.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use operator_runtime::api::Result;

use crate::context::listings::{Coverage, Freshness, Query};
use crate::observe::reconcile_context::ReconcileContext;
use crate::workloads::owners::Owners;
use crate::workloads::visit;
use crate::workloads::workload::Workload;

/// Number of workloads beyond which the earlier ones are forgotten.
const MAX_SPREADS: usize = 4000;

#[derive(Debug)]
pub(crate) struct Lookups {
    pub owners: Owners,
    freshness: Freshness,
    coverage: Coverage,
    spreads: BTreeMap<Workload, Spread>,
}

impl Lookups {
    pub(crate) fn new(freshness: Freshness) -> Self {
        Self {
            owners: Owners::default(),
            freshness,
            coverage: Coverage::Complete,
            spreads: BTreeMap::new(),
        }
    }

    pub(super) fn query<'a>(
        &self,
        reconcile: &'a ReconcileContext<'_>,
        namespace: &'a str,
    ) -> Query<'a> {
        Query {
            requests: &reconcile.context.requests,
            pass: &reconcile.pass,
            namespace,
            freshness: self.freshness,
        }
    }

    /// Records the coverage of a query.
    pub(super) fn note(&mut self, coverage: Coverage) {
        if coverage == Coverage::Provisional {
            self.coverage = coverage;
        }
    }

    /// Returns whether the queries so far have found all PDBs and attachments.
    pub(super) fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Returns the `workloads` that are fully Ready, and have replicas on nodes other than `node`,
    /// none of which is being drained.
    pub(super) async fn served_elsewhere(
        &mut self,
        reconcile: &ReconcileContext<'_>,
        node: &str,
        mut workloads: BTreeSet<Workload>,
    ) -> Result<BTreeSet<Workload>> {
        if self.spreads.len() > MAX_SPREADS {
            self.spreads.clear();
        }
        let unknown: BTreeSet<Workload> = workloads
            .iter()
            .filter(|workload| !self.spreads.contains_key(workload))
            .cloned()
            .collect();
        let add = visit::unfinished(|workload, pod| {
            let spread = self.spreads.entry(workload).or_default();
            spread.add(reconcile, pod);
        });
        visit::workloads(reconcile.context, &mut self.owners, &unknown, add).await?;
        workloads.retain(|workload| {
            self.spreads
                .get(workload)
                .is_some_and(|spread| spread.is_served_without(node))
        });
        Ok(workloads)
    }
}

/// Where the Pods of a workload are. Two nodes in a set are enough to show that one of them is not
/// the drained node.
#[derive(Debug, Default)]
struct Spread {
    has_unready_pod: bool,
    /// Up to two nodes with a Pod that is Ready and stays.
    serving: BTreeSet<String>,
    /// Up to two nodes with a Pod that is terminating, or is about to be evicted.
    leaving: BTreeSet<String>,
}

impl Spread {
    fn add(&mut self, reconcile: &ReconcileContext<'_>, pod: &Pod) {
        let host = pod.node_name().unwrap_or_default();
        self.has_unready_pod |= !pod.is_available() && !pod.is_terminating();
        let hosts = if pod.is_available() && !reconcile.is_losing_pods(host) {
            &mut self.serving
        } else {
            &mut self.leaving
        };
        if hosts.len() < 2 {
            hosts.insert(host.to_owned());
        }
    }

    /// All Pods have to be Ready, because an ordered StatefulSet creates none while one is not.
    fn is_served_without(&self, node: &str) -> bool {
        !self.has_unready_pod
            && self.leaving.iter().all(|host| host == node)
            && self.serving.iter().any(|host| host != node)
    }
}
