//! Finds the Pods for the rule `LastReady`, which protects workloads that have several replicas but
//! no PodDisruptionBudget (PDB). All conditions of that rule are in this file.

use std::collections::{BTreeMap, BTreeSet};

use api_types::nodeop::{DrainOptions, NodeOpSpec, NodeStatus};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use operator_runtime::api::Result;

use super::facts::{Constraints, Mobility, Target};
use super::pod::pvc_names;
use super::rules::Group;
use super::{pdb, read};
use crate::observe::capacity::takes_pods;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::{is_schedulable, name};
use crate::state::stall;
use crate::workloads::pods::{is_available, is_steady, node_of};
use crate::workloads::read::{Scope, desired, visit_pods};
use crate::workloads::record::RecordedWorkloads;
use crate::workloads::replacements;
use crate::workloads::workload::Workload;

/// Returns the workloads that had several Ready Pods before the drain.
pub(super) fn replicated(
    spec: &NodeOpSpec,
    target: &Target<'_>,
    record: &RecordedWorkloads,
) -> BTreeSet<Workload> {
    if target.since.is_none() || spec.rollout.workload_timeout() == 0 {
        return BTreeSet::new();
    }
    record
        .ready
        .iter()
        .filter(|(_, ready)| **ready > 1)
        .map(|(workload, _)| workload.clone())
        .collect()
}

/// Returns how long the last Ready Pod waits for a replacement that is not on an upgraded node.
/// This is at most half the drain timeout, which leaves time to evict the Pod.
fn replacement_timeout(spec: &NodeOpSpec, options: &DrainOptions) -> SignedDuration {
    let timeout = spec.rollout.workload_timeout();
    let seconds = match options.timeout_seconds {
        0 => timeout,
        drain => timeout.min(drain / 2),
    };
    SignedDuration::from_secs(seconds.into())
}

/// Returns the name of the Pod that has to wait, for each `replicated` workload that has one.
pub(super) async fn find(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    target: &Target<'_>,
    pods: &[Pod],
    constraints: &Constraints,
    replicated: BTreeSet<Workload>,
) -> Result<BTreeMap<Workload, String>> {
    let mut candidates = &replicated & &unprotected(pods, constraints, target);
    let is_candidate = |pod: &Pod| {
        Workload::for_long_running_pod(pod).is_some_and(|workload| candidates.contains(&workload))
    };
    if pods
        .iter()
        .any(|pod| is_candidate(pod) && pvc_names(pod).next().is_some())
    {
        // If the replicas share an exclusive volume, no replacement can start elsewhere while the
        // last Pod holds that volume, so the Pod must not wait.
        let sharing = read::sharing_exclusive_volume(pass, target.node, pods, &candidates).await?;
        candidates = &candidates - &sharing;
    }

    let is_stalled = stall::is_still_stalled(entry, &pass.nodes, pass.now);
    let is_node_expected = target
        .other_nodes()
        .any(|node| takes_pods(node, pass.now) && !is_schedulable(node));
    let timeout = replacement_timeout(&pass.node_op.spec, target.options);
    let has_timed_out = target
        .since
        .is_some_and(|since| pass.now.duration_since(since) >= timeout);

    let mut last = BTreeMap::new();
    for (workload, replicas) in read_replicas(pass, node, &candidates).await? {
        let Some(survivor) = replicas.survivor.filter(|survivor| survivor.is_here) else {
            continue;
        };
        let is_worth_waiting = match replicas.replacement {
            // The image may be bad, and this Pod the only one that still works. At the timeout,
            // `replacements` fails the upgraded node and ends this drain.
            Replacement::OnUpgradedNode => true,
            // No other node has room, and none is coming back. Only this node's uncordon helps.
            Replacement::Unscheduled if is_stalled && !is_node_expected => false,
            Replacement::Absent | Replacement::Unscheduled | Replacement::Starting => {
                !has_timed_out
            }
        };
        // A workload that was scaled down to one replica starts no replacement.
        if is_worth_waiting
            && desired(pass.context, &workload)
                .await?
                .may_have_several_replicas()
        {
            last.insert(workload, survivor.name);
        }
    }
    Ok(last)
}

/// Returns the workloads whose Ready Pods can move, and that no PDB protects on this node.
fn unprotected(pods: &[Pod], constraints: &Constraints, target: &Target<'_>) -> BTreeSet<Workload> {
    let workloads_where = |matches: &dyn Fn(&Pod, Group) -> bool| -> BTreeSet<Workload> {
        pods.iter()
            .filter(|pod| is_available(pod))
            .filter(|pod| matches(pod, Group::for_pod(pod, target, constraints)))
            .filter_map(Workload::for_long_running_pod)
            .collect()
    };
    let movable = workloads_where(&|pod, group| {
        group == Group::Movable
            && pdb::covering(&constraints.pdbs, pod).is_empty()
            && constraints.mobility(pod, target) == Mobility::Movable
    });
    // A database may have a PDB only for its primary, which cannot hand over until the replica on
    // the same node has moved. If that replica waited too, the drain would deadlock.
    let protected = workloads_where(&|pod, group| {
        !matches!(group, Group::Decided | Group::KeptByOption)
            && pdb::is_protected(&constraints.pdbs, pod)
    });
    &movable - &protected
}

/// The Pods of one workload in the whole cluster.
#[derive(Default)]
struct Replicas {
    /// The Ready Pod on which the workload relies during drains.
    survivor: Option<ReadyPod>,
    /// The highest-ranking state among the workload's unready Pods.
    replacement: Replacement,
}

/// Ranks the Ready Pods of a workload, and the highest one stays: a Pod whose node is not being
/// drained, and otherwise the newest. All drains choose the same Pod, so two concurrent drains
/// never rely on each other's Pod.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReadyPod {
    is_safe_from_drains: bool,
    created: Option<Time>,
    name: String,
    is_here: bool,
}

/// The state of an unready Pod. A later variant is a better reason to wait.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Replacement {
    #[default]
    Absent,
    Unscheduled,
    Starting,
    OnUpgradedNode,
}

async fn read_replicas(
    pass: &ReconcileContext<'_>,
    node: &Node,
    candidates: &BTreeSet<Workload>,
) -> Result<BTreeMap<Workload, Replicas>> {
    let namespaces: BTreeSet<&String> = candidates.iter().map(|one| &one.namespace).collect();
    let record = RecordedWorkloads::from_node(node);
    let are_awaited = !candidates.is_empty() && replacements::are_awaited(pass, node);
    let tests_image =
        |host: &str, pod: &Pod| are_awaited && pass.is_upgraded(host) && !record.was_unready(pod);
    let mut all: BTreeMap<Workload, Replicas> = BTreeMap::new();
    for namespace in namespaces {
        let count = |workload: Workload, pod: &Pod| {
            if !candidates.contains(&workload) || pod.metadata.deletion_timestamp.is_some() {
                return;
            }
            let replicas = all.entry(workload).or_default();
            let replacement = match node_of(pod) {
                Some(host) if !is_steady(pod, pass.now) && tests_image(host, pod) => {
                    Replacement::OnUpgradedNode
                }
                Some(host) if is_available(pod) => {
                    let ready = ReadyPod {
                        is_safe_from_drains: host != name(node) && !pass.is_losing_pods(host),
                        created: pod.creation_timestamp(),
                        name: pod.name_any(),
                        is_here: host == name(node),
                    };
                    replicas.survivor = replicas.survivor.take().max(Some(ready));
                    return;
                }
                Some(_) => Replacement::Starting,
                None => Replacement::Unscheduled,
            };
            replicas.replacement = replicas.replacement.max(replacement);
        };
        visit_pods(pass.context, Scope::Namespace(namespace), count).await?;
    }
    Ok(all)
}
