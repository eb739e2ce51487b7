//! What a plan has read beyond its own node. Each plan of a drain starts anew, and only the plans
//! of one preview share their lookups, because they change nothing.

use std::collections::{BTreeMap, BTreeSet};

use operator_runtime::api::Result;
use workload_rules::health::SurveyedPod;
use workload_rules::spread::Spread;
use workload_rules::workload::Workload;

use crate::context::listings::{Coverage, Freshness, Query};
use crate::observe::reconcile_context::ReconcileContext;
use crate::workloads::survey::Surveyor;

/// Number of workloads beyond which the earlier ones are forgotten.
const MAX_SPREADS: usize = 4000;

pub(crate) struct Lookups<'a> {
    pub surveyor: Surveyor<'a>,
    freshness: Freshness,
    coverage: Coverage,
    spreads: BTreeMap<Workload, Spread>,
}

impl<'a> Lookups<'a> {
    pub(crate) fn new(reconcile: &'a ReconcileContext<'_>, freshness: Freshness) -> Self {
        Self {
            surveyor: Surveyor::for_pass(reconcile),
            freshness,
            coverage: Coverage::Complete,
            spreads: BTreeMap::new(),
        }
    }

    pub(super) fn query<'q>(
        &self,
        reconcile: &'q ReconcileContext<'_>,
        namespace: &'q str,
    ) -> Query<'q> {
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
        let add = |spread: &mut Spread, pod: &SurveyedPod<'_>| {
            spread.add(pod, |host| reconcile.is_losing_pods(host));
        };
        self.spreads
            .extend(self.surveyor.tally(&unknown, add).await?);
        workloads.retain(|workload| {
            self.spreads
                .get(workload)
                .is_some_and(|spread| spread.is_served_without(node))
        });
        Ok(workloads)
    }
}
