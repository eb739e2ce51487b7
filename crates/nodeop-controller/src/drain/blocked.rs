//! Distinguishes a blocked drain from a healthy one. PodDisruptionBudgets (PDBs) deny some
//! evictions in most drains, so a denied eviction alone is no reason for a warning.

use std::collections::BTreeSet;

use api_types::nodeop::{NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;
use operator_runtime::api::Result;
use workload_rules::counts::PodCounts;
use workload_rules::drain::pdb;
use workload_rules::drain::pod::pvc_names;
use workload_rules::workload::Workload;

use super::plan::DrainPlan;
use super::read::pod_lists;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::stall::{self, STALL_THRESHOLD};
use crate::workloads::read::count_together;
use crate::workloads::shortfall::{self, Shortfall};

/// Time in which Kubernetes replaces a Pod that is gone, or updates the status of a PDB.
const REACTION_TIME: SignedDuration = SignedDuration::from_secs(10);
/// Time for which an unready Pod counts as starting, unless `workloadTimeoutSeconds` is longer.
const MIN_START_TIME: SignedDuration = SignedDuration::from_mins(10);

impl DrainPlan {
    /// Returns the next step if a PDB keeps the only Pod of a workload, such as a single instance
    /// of CloudNativePG. Its operator has no other Pod to hand over to, however long the drain
    /// waits. See `BuildPrimaryPodDisruptionBudget`:
    /// <https://github.com/cloudnative-pg/cloudnative-pg/blob/0e3b79b695/pkg/specs/poddisruptionbudget.go>
    pub(super) fn advice_for_single_pod(&self) -> Option<String> {
        self.choice.evict.iter().find_map(|(pod, _)| {
            let workload = Workload::for_long_running_pod(pod)?;
            let is_alone =
                self.single_replicas.contains(&workload) && self.pdbs.requires_alone(pod);
            is_alone.then(|| format!("Give {workload} a second Ready Pod, or turn off its PDB."))
        })
    }

    /// Returns a workload that still has a Pod on the node, if the drain is stuck because
    /// Kubernetes does not replace another one.
    pub(super) async fn shortfall(
        &self,
        reconcile: &ReconcileContext<'_>,
        node: &Node,
        entry: &NodeStatus,
        is_blocked: bool,
    ) -> Result<Option<Shortfall>> {
        if !is_blocked && !stall::is_stalled(entry, reconcile.now) {
            return Ok(None);
        }
        let is_held = |workload: &Workload| {
            self.choice.leaving_ready.contains_key(workload)
                && !self.single_replicas.contains(workload)
        };
        let is_overdue = is_blocked || stall::duration(entry, reconcile.now) >= MIN_START_TIME;
        let found = shortfall::holding_back(reconcile, node, is_held).await?;
        Ok(found.filter(|found| found.is_refused() || (is_overdue && !found.is_starting)))
    }

    /// Returns `true` if a drain that cannot evict any Pod now is likely to continue by itself.
    /// `delayed` are the Pods whose evictions the drain itself is holding back.
    pub(super) async fn is_about_to_advance(
        &self,
        reconcile: &ReconcileContext<'_>,
        node: &str,
        entry: &NodeStatus,
        delayed: &[&Pod],
    ) -> Result<bool> {
        let denied = || self.choice.evict.iter().map(|(pod, _)| pod);
        let needs_operator = denied().any(|pod| self.pdbs.needs_operator(pod));
        let delays_volume = delayed.iter().any(|pod| pvc_names(pod).next().is_some());
        let patience = match entry.reason {
            // A blocked drain stays blocked until a Pod leaves, which saves the requests below.
            Some(NodeReason::DrainBlocked) => return Ok(false),
            // Longhorn's PDB allows no eviction while the drain itself delays a Pod with a volume.
            // `Pdbs::may_await_detach` links to the source.
            _ if needs_operator && delays_volume => return Ok(true),
            _ if needs_operator => STALL_THRESHOLD,
            Some(NodeReason::Draining | NodeReason::WorkloadsNotReady) => REACTION_TIME,
            _ => SignedDuration::ZERO,
        };
        if stall::duration(entry, reconcile.now) < patience {
            return Ok(true);
        }

        // The awaited Pod need not share both the PDB and the workload of the denied Pod. A
        // database's primary waits for a replica that has another PDB, and a Ceph monitor waits for
        // a Pod of another Deployment.
        let namespaces: BTreeSet<String> = self
            .pdbs
            .0
            .iter()
            .filter_map(ResourceExt::namespace)
            .collect();
        let workloads: BTreeSet<Workload> = denied()
            .filter_map(Workload::for_pod)
            .filter(|workload| namespaces.contains(&workload.namespace))
            .collect();
        let lists = pod_lists(&self.pdbs.0);
        let has_pdb = |pod: &Pod| self.pdbs.0.iter().any(|pdb| pdb::selects(pdb, pod));
        let pods = count_together(reconcile, node, &workloads, lists, has_pdb).await?;
        Ok(may_become_ready_soon(reconcile, entry, &pods))
    }
}

/// Returns `true` if one of the Pods, or its replacement, is likely to count as healthy for its PDB
/// soon.
fn may_become_ready_soon(
    reconcile: &ReconcileContext<'_>,
    entry: &NodeStatus,
    pods: &PodCounts,
) -> bool {
    let timeout =
        SignedDuration::from_secs(reconcile.node_op.spec.rollout.workload_timeout().into());
    let is_starting = pods
        .newest_starting
        .is_some_and(|age| age < timeout.max(MIN_START_TIME));
    // The Pod that the drain was waiting for may have become Ready since the eviction.
    let is_just_ready =
        entry.reason.is_some() && pods.newest_ready.is_some_and(|age| age < REACTION_TIME);
    // A Pod may be scheduled once a node that was cordoned earlier is back.
    let may_get_node = pods.unscheduled > 0
        && entry.step == Some(NodeStep::Draining)
        && reconcile
            .recorded_entries()
            .any(|other| other.step.is_some_and(NodeStep::is_out_of_service));
    pods.terminating > 0 || is_starting || is_just_ready || may_get_node
}
