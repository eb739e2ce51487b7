//! Plans the drain of one node, and answers what it would do or wait for.

use std::collections::BTreeSet;

use api_types::nodeop::{DrainOptions, NodeStatus};
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{Node, Pod};
use operator_runtime::api::Result;
use workload_rules::drain::choose::{PodChoice, choose};
use workload_rules::drain::facts::Need;
use workload_rules::drain::pdb::Pdbs;
use workload_rules::drain::pod::{RemainingPod, full_name};
use workload_rules::drain::rules::staying;
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::{ReadyCounts, Workload};

use super::kept_pods::KeptPods;
use super::lookups::Lookups;
use super::{last_ready, needs, read};
use crate::context::drain_memory_limit::Reservation;
use crate::context::listings::{Coverage, Freshness};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::explanation::Explanation;
use crate::state::text::first_few;

/// What a drain of one node would do now.
#[derive(Debug)]
pub(crate) struct DrainPlan {
    pub(super) choice: PodChoice,
    pub(super) options: DrainOptions,
    pub(super) pdbs: Pdbs,
    /// The workloads that had one Ready Pod in the whole cluster before the drain.
    pub(super) single_replicas: BTreeSet<Workload>,
    /// Why a last Ready Pod stays, if its rollout is stuck.
    pub(super) stuck_rollout: Option<Explanation>,
    /// The number of unfinished Pods on the node.
    pod_count: usize,
    /// Whether the plan knows all PDBs and attachments.
    coverage: Coverage,
    /// Keeps the memory for the Pods and PDBs reserved until the plan is dropped.
    _reservation: Reservation,
}

/// Reads the Pods of a node and plans its drain. `entry` is `None` until the node is claimed.
///
/// Returns `None` if the operation does not drain. Drop the plan before making another one, because
/// the next plan may have to wait for the memory that this plan has reserved.
///
/// The plan may miss a new PDB, which is harmless while the drain goes on, because the API server
/// enforces that PDB. So the plan that ends a drain is confirmed here, and a claim must [`confirm`]
/// its plan.
pub(crate) async fn plan(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: Option<&NodeStatus>,
) -> Result<Option<DrainPlan>> {
    let freshness = match entry.map(|entry| &entry.internal.claim_time) {
        None => Freshness::Recent,
        Some(None) => Freshness::Live,
        Some(Some(claimed)) => Freshness::Since(claimed.0),
    };
    let plan = plan_with(
        reconcile,
        &mut Lookups::new(reconcile, freshness),
        node,
        entry,
    )
    .await?;
    if entry.is_some() && plan.as_ref().is_some_and(DrainPlan::is_done) {
        return confirm(reconcile, node, entry, plan).await;
    }
    Ok(plan)
}

/// Makes a plan again with new lists, if it may have missed a PDB or an attachment.
pub(crate) async fn confirm(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: Option<&NodeStatus>,
    plan: Option<DrainPlan>,
) -> Result<Option<DrainPlan>> {
    if plan
        .as_ref()
        .is_none_or(|plan| plan.coverage == Coverage::Complete)
    {
        return Ok(plan);
    }
    drop(plan);
    plan_with(
        reconcile,
        &mut Lookups::new(reconcile, Freshness::Live),
        node,
        entry,
    )
    .await
}

/// Makes one plan, with what `lookups` knows already. Boxed, because the future is large.
pub(crate) fn plan_with<'a>(
    reconcile: &'a ReconcileContext<'_>,
    lookups: &'a mut Lookups<'_>,
    node: &'a Node,
    entry: Option<&'a NodeStatus>,
) -> BoxFuture<'a, Result<Option<DrainPlan>>> {
    Box::pin(read_and_choose(reconcile, lookups, node, entry))
}

async fn read_and_choose(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &Node,
    entry: Option<&NodeStatus>,
) -> Result<Option<DrainPlan>> {
    if !reconcile.node_op.spec.drains() {
        return Ok(None);
    }
    let options = reconcile.node_op.drain_options();
    let target = read::target(reconcile, node, entry, &options);
    let record = RecordedWorkloads::from_node(node);
    let replicated = last_ready::replicated(reconcile, &target, &record);

    let (pods, pdbs, reservation) = read::pods_and_pdbs(reconcile, lookups, &target).await?;
    let mut constraints =
        read::constraints(reconcile, lookups, &target, &pods, pdbs, &replicated).await?;
    constraints.needs =
        needs::of_volumes(reconcile, lookups, &target, &pods, &constraints, &record).await?;
    let mut last_ready = match entry {
        Some(entry) => {
            let candidates = &replicated & &last_ready::unprotected(&pods, &constraints, &target);
            last_ready::find(reconcile, lookups, node, entry, &target, &pods, candidates).await?
        }
        None => last_ready::LastReady::default(),
    };
    let stuck =
        needs::of_templates(reconcile, lookups, &target, &pods, &constraints, &record).await?;
    for (workload, pod) in stuck {
        if last_ready.release(&workload) {
            constraints.needs.insert(full_name(pod), Need::Template);
        }
    }
    let staying = staying(&pods, &constraints, &target);
    read::discount_finished_pods(reconcile.context, &staying, &mut constraints.pdbs.0).await?;
    let facts = read::facts(
        reconcile,
        lookups,
        &target,
        &pods,
        &constraints,
        &record,
        last_ready.pods,
    )
    .await?;

    Ok(Some(DrainPlan {
        pod_count: pods.len(),
        coverage: lookups.coverage(),
        choice: choose(pods, &facts),
        options,
        pdbs: constraints.pdbs,
        single_replicas: record
            .ready
            .into_iter()
            .filter_map(|(workload, ready)| (ready == 1).then_some(workload))
            .collect(),
        stuck_rollout: last_ready.stuck_rollouts.into_values().flatten().next(),
        _reservation: reservation,
    }))
}

impl DrainPlan {
    /// Returns `true` if no Pod has to leave the node any more.
    pub(crate) fn is_done(&self) -> bool {
        let choice = &self.choice;
        let waiting = [&choice.ending, &choice.held, &choice.forbidden];
        choice.evict.is_empty()
            && choice.last_ready.is_empty()
            && waiting.iter().all(|pods| pods.is_empty())
    }

    /// Returns the number of Pods that have to leave. `None` while one of them is shutting down.
    pub(crate) fn waiting_pods(&self) -> Option<usize> {
        let choice = &self.choice;
        let count = choice.evict.len()
            + choice.last_ready.len()
            + choice.ending.len()
            + choice.held.len()
            + choice.forbidden.len();
        choice
            .ending
            .iter()
            .all(|pod| pod.is_blocked)
            .then_some(count)
    }

    pub(crate) fn pod_count(&self) -> usize {
        self.pod_count
    }

    /// Returns the PDBs that select a Pod of the node, as `namespace/name`.
    pub(crate) fn all_pdbs(&self) -> BTreeSet<String> {
        self.pdbs.names()
    }

    /// Returns the PDBs of the Pods that cannot run until the node is back.
    pub(crate) fn staying_pdbs(&self) -> &BTreeSet<String> {
        &self.choice.staying_pdbs
    }

    /// Returns the workloads that have a Pod on the node whose PDB requires Pods.
    pub(crate) fn protected_workloads(&self) -> BTreeSet<Workload> {
        self.choice.protected.clone()
    }

    /// Returns `true` if Pods are evicted that stay Pending until the node is uncordoned.
    pub(crate) fn evicts_pinned(&self) -> bool {
        self.choice.evicts_pinned
    }

    /// Returns how many Ready Pods of each workload cannot run until the node is back.
    pub(crate) fn staying_ready(&self) -> &ReadyCounts {
        &self.choice.staying_ready
    }

    /// Returns how many Ready Pods of each workload are evicted.
    pub(crate) fn evicted_ready(&self) -> ReadyCounts {
        self.choice.leaving_ready.clone()
    }

    /// Returns a message that names the Pods whose PDBs would make the drain wait now, or `None` if
    /// there are none. [`Self::operator_wait`] reports the PDBs that an operator manages.
    pub(crate) fn current_blocker(&self) -> Option<String> {
        let mut blocked = self.denied(|pod| !self.pdbs.is_managed(pod));
        blocked.extend_from_slice(&self.choice.held);
        would_wait_for(&blocked)
    }

    /// Returns a message that names the Pods whose eviction an operator's PDB denies now, or `None`
    /// if there are none. That is normal before the cordon, even in a healthy cluster.
    pub(crate) fn operator_wait(&self) -> Option<String> {
        would_wait_for(&self.denied(|pod| self.pdbs.is_managed(pod)))
    }

    /// Returns the matching Pods whose PDBs would deny their eviction now.
    fn denied(&self, matches: impl Fn(&Pod) -> bool) -> Vec<RemainingPod> {
        self.choice
            .evict
            .iter()
            .map(|(pod, _)| pod)
            .filter(|pod| matches(pod))
            .filter_map(|pod| Some(RemainingPod::blocked(pod, self.pdbs.denial(pod)?)))
            .collect()
    }

    pub(crate) fn kept_pods(&self) -> KeptPods {
        KeptPods(self.choice.kept.clone())
    }

    /// Returns what would block the drain permanently. This is checked before the cordon.
    pub(crate) fn permanent_blocker(&self) -> Option<String> {
        let why = permanent_blocker(&self.choice)?;
        Some(format!("The drain cannot finish: {why}."))
    }
}

fn would_wait_for(pods: &[RemainingPod]) -> Option<String> {
    (!pods.is_empty()).then(|| format!("The drain would wait for {}.", describe_pods(pods)))
}

/// Returns what would block the drain permanently, if something does.
pub(super) fn permanent_blocker(choice: &PodChoice) -> Option<String> {
    if !choice.forbidden.is_empty() {
        Some(format!(
            "the drain may not evict {}",
            describe_pods(&choice.forbidden)
        ))
    } else if !choice.always_denied.is_empty() {
        Some(describe_pods(&choice.always_denied))
    } else {
        None
    }
}

/// Returns `2 Pods: shop/db-0 (WHY), shop/web-1 (WHY)`. Pods that are blocked come first.
pub(super) fn describe_pods(left: &[RemainingPod]) -> String {
    let mut left: Vec<&RemainingPod> = left.iter().collect();
    left.sort_by_key(|left| (!left.is_blocked, &left.pod));
    let pods = if left.len() == 1 { "Pod" } else { "Pods" };
    let names = first_few(&left, ", ", |left| format!("{} ({})", left.pod, left.why));
    format!("{} {pods}: {names}", left.len())
}
