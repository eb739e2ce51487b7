//! Finds the Pods for the rule `LastReady`, which protects workloads that have several replicas but
//! no PodDisruptionBudget (PDB). All conditions of that rule are in this file.

use std::collections::{BTreeMap, BTreeSet};

use api_types::nodeop::{DrainOptions, NodeOpSpec, NodePhase, NodeReason, NodeStatus};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::Result;
use workload_rules::drain::facts::{Constraints, Mobility, Target};
use workload_rules::drain::rules::Group;
use workload_rules::ids::Runs;
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::Workload;

use super::lookups::Lookups;
use super::volumes;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::warning;
use crate::state::explanation::Explanation;
use crate::state::observed::name;
use crate::state::stall;
use crate::workloads::read::count_pods;
use crate::workloads::{replacements, shortfall};

/// Returns the workloads in the node's `record` that had several Ready Pods before its drain, or
/// before that of another node, unless they have been whole since.
///
/// For example, a drain evicts one of two replicas, and the command fails half a minute later. If
/// the operation continues, the next node is claimed while the replacement is still starting. Its
/// own record then shows one Ready Pod, and only that of the failed node shows two.
pub(super) fn replicated(
    reconcile: &ReconcileContext<'_>,
    target: &Target<'_>,
    record: &RecordedWorkloads,
) -> BTreeSet<Workload> {
    if target.since.is_none() || reconcile.node_op.spec.rollout.workload_timeout() == 0 {
        return BTreeSet::new();
    }
    // The claim has already taken over the counts of this operation's nodes in progress. The cache
    // may still show the claim of a node that has just completed with all its workloads.
    let is_accounted_for = |node: &Node| {
        reconcile.recorded_entry(name(node)).is_some_and(|entry| {
            let are_workloads_back = entry.phase == NodePhase::Completed
                && target.reboots
                && warning(entry, NodeReason::WorkloadsNotReady).is_none();
            entry.is_in_progress() || are_workloads_back
        })
    };
    target
        .other_nodes()
        .flat_map(|node| {
            if is_accounted_for(node) {
                RecordedWorkloads::from_node(node).short
            } else {
                shortfall::expected(node)
            }
        })
        .chain(record.ready.clone())
        .chain(record.short.clone())
        .filter(|(workload, ready)| *ready > 1 && record.ready.contains_key(workload))
        .map(|(workload, _)| workload)
        .collect()
}

/// Returns how long the last Ready Pod waits for a replacement that is not on an upgraded node.
/// This is at most half the drain timeout, which leaves time to evict the Pod.
pub(super) fn replacement_timeout(spec: &NodeOpSpec, options: &DrainOptions) -> SignedDuration {
    let timeout = spec.rollout.workload_timeout();
    let seconds = match options.timeout_seconds {
        0 => timeout,
        drain => timeout.min(drain / 2),
    };
    SignedDuration::from_secs(seconds.into())
}

/// The last Ready Pods that have to wait.
#[derive(Default)]
pub(super) struct LastReady {
    /// The name of that Pod, for each workload that has one.
    pub pods: BTreeMap<Workload, String>,
    /// The workloads among them that wait only for the end of a stuck rollout, each with an
    /// explanation if its Pods still show that.
    pub stuck_rollouts: BTreeMap<Workload, Option<Explanation>>,
    /// The workloads among them whose other Pods have no room, and get none before the uncordon.
    without_room: BTreeSet<Workload>,
}

impl LastReady {
    /// Ends the wait for a stuck rollout, because the workload's Pod can restart in place. Returns
    /// `false` if the Pod still waits for a replacement that may come.
    pub(super) fn release(&mut self, workload: &Workload) -> bool {
        // Without room, the wait would end when the drain has stalled. But keeping the Pod ends the
        // stall, so the wait would start again.
        if self.stuck_rollouts.remove(workload).is_some() || self.without_room.contains(workload) {
            self.pods.remove(workload);
        }
        !self.pods.contains_key(workload)
    }
}

/// Finds the Pods that have to wait. The `candidates` are [`replicated`] and [`unprotected`].
pub(super) async fn find(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &Node,
    entry: &NodeStatus,
    target: &Target<'_>,
    pods: &[Pod],
    candidates: BTreeSet<Workload>,
) -> Result<LastReady> {
    // If the replicas share an exclusive volume, no replacement can start elsewhere while the last
    // Pod holds that volume, so the Pod must not wait.
    let sharing =
        volumes::sharing_exclusive_volume(reconcile, lookups, target.node, pods, &candidates)
            .await?;
    let candidates = &candidates - &sharing;

    let is_stalled = stall::is_still_stalled(entry, &reconcile.nodes, reconcile.now);
    let is_node_expected = target
        .usable_nodes
        .iter()
        .any(|node| !node.is_schedulable());
    let timeout = replacement_timeout(&reconcile.node_op.spec, target.options);
    let has_timed_out = target
        .since
        .is_some_and(|since| reconcile.now.duration_since(since) >= timeout);

    let record = RecordedWorkloads::from_node(node).only(&candidates);
    let mut last = LastReady::default();
    let surveyor = &mut lookups.surveyor;
    let (counted, _) =
        count_pods(reconcile, surveyor, target.node, &record, &Runs::default()).await?;
    for (workload, pods) in counted {
        let Some(survivor) = pods.survivor.as_ref().filter(|survivor| survivor.is_here) else {
            continue;
        };
        let is_only_unscheduled = pods.unscheduled > 0 && pods.starting + pods.already_unready == 0;
        // The wait for replacements misses a Pod only if this node's own record has counted it.
        let is_replacement_awaited = replacements::are_awaited(reconcile, node)
            && record.ready.get(&workload).is_some_and(|ready| *ready > 1);
        let is_worth_waiting = if pods.is_unready_on_upgraded_node() && is_replacement_awaited {
            // The image may be bad, and this Pod the only one that still works. At its timeout,
            // the wait for replacements fails the upgraded node and ends this drain.
            true
        } else if is_only_unscheduled && is_stalled && !is_node_expected {
            // No other node has room, and none is coming back. Only this node's uncordon helps.
            false
        } else {
            !has_timed_out
        };
        // Two revisions alone prove nothing, because `OnDelete` and a partition have them too.
        let is_rollout_stuck = record.stuck.contains(&workload)
            || (pods.has_mixed_revisions() && pods.already_unready > 0);
        // A Deployment would replace this Pod from its working template, but a StatefulSet uses the
        // new one. Once that is fixed, the Pod still stays until another one is Ready.
        let awaits_rollout = !is_worth_waiting && is_rollout_stuck && !pods.lacks_room;
        if awaits_rollout && shortfall::is_exempt(reconcile, node) {
            continue;
        }
        let stays = if is_worth_waiting || awaits_rollout {
            // A workload that was scaled down to one replica starts no replacement.
            let desired = surveyor.desired(&workload).await?;
            desired.may_have_several_replicas()
        } else {
            // If Kubernetes has not replaced the other Pods, it will not replace this one either.
            // But an ordered StatefulSet whose first Pod has no room only waits for the uncordon.
            let awaits_uncordon = is_only_unscheduled && !is_rollout_stuck;
            let lacking =
                shortfall::holding_back(reconcile, node, |other| *other == workload).await?;
            lacking.is_some_and(|lacking| lacking.is_refused() || !awaits_uncordon)
        };
        if !stays {
            continue;
        }
        if awaits_rollout {
            let why = pods
                .has_mixed_revisions()
                .then(|| explain_stuck_rollout(&workload, &survivor.name, pods.describe_unready()));
            last.stuck_rollouts.insert(workload.clone(), why);
        }
        if is_only_unscheduled && pods.lacks_room && !is_node_expected {
            last.without_room.insert(workload.clone());
        }
        last.pods.insert(workload, survivor.name.clone());
    }
    Ok(last)
}

fn explain_stuck_rollout(workload: &Workload, last: &str, unready: Option<String>) -> Explanation {
    let example = unready.map_or_default(|pod| format!(" ({pod})"));
    Explanation::new(
        format!(
            "The rollout of {workload} is stuck{example}. Its last Ready Pod, {last}, stays \
             because it could come back broken"
        ),
        "Fix its template, and then delete only the Pods that are not Ready",
    )
}

/// Returns the workloads whose Ready Pods can move, and that no PDB protects on this node.
pub(super) fn unprotected(
    pods: &[Pod],
    constraints: &Constraints,
    target: &Target<'_>,
) -> BTreeSet<Workload> {
    let workloads_where = |matches: &dyn Fn(&Pod, Group) -> bool| -> BTreeSet<Workload> {
        pods.iter()
            .filter(|pod| pod.is_available())
            .filter(|pod| matches(pod, Group::for_pod(pod, target, constraints)))
            .filter_map(Workload::for_long_running_pod)
            .collect()
    };
    let movable = workloads_where(&|pod, group| {
        group == Group::Movable
            && constraints.pdbs.covering(pod).is_empty()
            && constraints.mobility(pod, target) == Mobility::Movable
    });
    // A database may have a PDB only for its primary, which cannot hand over until the replica on
    // the same node has moved. If that replica waited too, the drain would deadlock.
    let protected = workloads_where(&|pod, group| {
        !matches!(group, Group::Decided | Group::Kept) && constraints.pdbs.is_protected(pod)
    });
    &movable - &protected
}
