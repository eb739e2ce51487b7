//! Finds the Pods for the rule `NeedsNode`: Kubernetes could replace them, but not as they are. A
//! `Candidate` judges the volumes of one Pod, and this file has all other conditions of that rule.
//!
//! A Pod that stays must not stop a drain that its eviction would let finish, so there are three
//! exceptions. These Pods get the rule that they would have without their need:
//!
//! - The Pod of an admission webhook. Without it, other Pods are rejected or admitted wrongly.
//! - A Pod whose attached volume keeps the PDB of a storage Pod closed, as with Longhorn.
//! - Pods with a hostPath that an operator's PDB cannot spare together. That operator expects them
//!   to go one by one, as Rook does.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::untrusted::PodMounts;
use workload_rules::drain::candidate::Candidate;
use workload_rules::drain::facts::{Constraints, Need, PvcName, Target};
use workload_rules::drain::pod::{full_name, pvc_names};
use workload_rules::drain::rules::Group;
use workload_rules::health::{Proof, SurveyedPod};
use workload_rules::ids::revision_id;
use workload_rules::owner::{Desired, Wanted};
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::Workload;

use super::lookups::Lookups;
use super::volumes::attached_pvcs;
use super::webhooks::Webhooks;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::workloads::read::ready_in_cluster;
use crate::workloads::survey::{Scope, Surveyor, on_node};

/// Maximum number of owners that one plan reads for each question, which is the default limit of a
/// node's Pods.
const MAX_OWNERS_READ: usize = 110;

/// Returns the Pods that need a volume of their node, as `namespace/name`.
pub(super) async fn of_volumes(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
    pods: &[Pod],
    constraints: &Constraints,
    record: &RecordedWorkloads,
) -> Result<BTreeMap<String, Need>> {
    let candidates: BTreeMap<String, Candidate<'_>> = evictable(pods, target, constraints)
        .filter_map(|pod| Some((full_name(pod), Candidate::new(pod, target, constraints)?)))
        .collect();
    if candidates.is_empty() {
        return Ok(BTreeMap::new());
    }
    // No object is kept, because the mounts of one Pod can outweigh all else about it.
    let mut found = Vec::new();
    let examine = |mounts: PodMounts| {
        let pod = format!(
            "{}/{}",
            mounts.namespace().unwrap_or_default(),
            name(&mounts)
        );
        found.extend(candidates.get(&pod).map(|candidate| {
            let spec = mounts.spec.unwrap_or_default();
            (
                candidate,
                candidate.host_path(&spec),
                candidate.empty_dir(&spec),
            )
        }));
        Ok(())
    };
    let context = reconcile.context;
    context.for_each(&on_node(target.node), examine).await?;

    let guessed = found
        .iter()
        .filter(|(candidate, _, empty_dir)| empty_dir.is_some() && !candidate.is_protected)
        .filter_map(|(candidate, ..)| Workload::for_pod(candidate.pod))
        .collect();
    let interchangeable = interchangeable(&mut lookups.surveyor, guessed, record).await?;
    let mut needs: Vec<(&Candidate<'_>, Need)> = found
        .into_iter()
        .filter_map(|(candidate, host_path, empty_dir)| {
            let is_cache = Workload::for_pod(candidate.pod)
                .is_some_and(|workload| interchangeable.contains(&workload));
            let need = if is_cache && !candidate.is_protected {
                host_path
            } else {
                empty_dir.or(host_path)
            };
            Some((candidate, need?))
        })
        .collect();

    let staying: Vec<&Pod> = needs.iter().map(|(candidate, _)| candidate.pod).collect();
    let namespaces = staying.iter().filter_map(|pod| pod.namespace()).collect();
    let webhooks = Webhooks::read(reconcile, namespaces).await?;
    let awaited = awaited_volumes(reconcile, lookups, target, pods, constraints, &staying).await?;
    needs.retain(|(candidate, need)| {
        let pod = candidate.pod;
        let is_left_to_operator = matches!(need, Need::HostPath(_))
            && constraints.pdbs.exceeds_operator_pdb(pod, &staying);
        (candidate.is_protected || !webhooks.are_served_by(pod))
            && !pvc_names(pod).any(|pvc| awaited.contains(&pvc))
            && !is_left_to_operator
    });
    Ok(needs
        .into_iter()
        .map(|(candidate, need)| (full_name(candidate.pod), need))
        .collect())
}

/// Returns the Pods that the drain might evict, and that could restart in place instead.
fn evictable<'a>(
    pods: &'a [Pod],
    target: &Target<'_>,
    constraints: &Constraints,
) -> impl Iterator<Item = &'a Pod> {
    pods.iter().filter(move |pod| {
        let group = Group::for_pod(pod, target, constraints);
        target.reboots
            && matches!(group, Group::Movable | Group::Pinned)
            && Workload::for_long_running_pod(pod).is_some()
    })
}

/// Returns the `workloads` that have several replicas without an identity. Whichever of them gets a
/// request has to serve it, so an emptyDir can hold only a cache.
async fn interchangeable(
    surveyor: &mut Surveyor<'_>,
    workloads: BTreeSet<Workload>,
    record: &RecordedWorkloads,
) -> Result<BTreeSet<Workload>> {
    let mut found = BTreeSet::new();
    let mut unknown = BTreeSet::new();
    let workloads = workloads
        .into_iter()
        .filter(|workload| workload.kind != "StatefulSet")
        .take(MAX_OWNERS_READ)
        .collect();
    surveyor.read_owners(&workloads).await?;
    for workload in workloads {
        match surveyor.desired(&workload).await? {
            Desired::Pods(Wanted { replicas: 1, .. }) => {}
            // The drain may have evicted the other replicas since it recorded them.
            Desired::Unknown if record.ready.get(&workload) <= Some(&1) => {
                unknown.insert(workload);
            }
            Desired::Pods(_) | Desired::Nothing | Desired::Unknown => {
                found.insert(workload);
            }
        }
    }
    for (workload, ready) in ready_in_cluster(surveyor, &unknown).await? {
        if ready > 1 {
            found.insert(workload);
        }
    }
    Ok(found)
}

/// Returns the attached volumes, if a storage Pod on the node may be waiting for a PVC of one of
/// the `staying` Pods to be detached.
async fn awaited_volumes(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
    pods: &[Pod],
    constraints: &Constraints,
    staying: &[&Pod],
) -> Result<BTreeSet<PvcName>> {
    if staying.iter().any(|pod| pvc_names(pod).next().is_some())
        && pods
            .iter()
            .any(|pod| constraints.pdbs.may_await_detach(pod))
    {
        attached_pvcs(reconcile, lookups, target.node).await
    } else {
        Ok(BTreeSet::new())
    }
}

/// Returns the StatefulSets in a stuck rollout whose only Ready Pod is on the node, each with that
/// Pod. A Deployment would replace such a Pod from its working template, but a StatefulSet uses the
/// new one.
pub(super) async fn of_templates<'a>(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    target: &Target<'_>,
    pods: &'a [Pod],
    constraints: &Constraints,
    record: &RecordedWorkloads,
) -> Result<BTreeMap<Workload, &'a Pod>> {
    if target.is_only_node() {
        return Ok(BTreeMap::new());
    }
    let candidates: BTreeMap<Workload, &Pod> = evictable(pods, target, constraints)
        .filter(|pod| pod.is_available() && revision_id(pod).is_some())
        .filter_map(|pod| Some((Workload::for_pod(pod)?, pod)))
        .filter(|(workload, _)| workload.kind == "StatefulSet")
        .collect();
    let surveyor = &mut lookups.surveyor;
    let mut degraded = BTreeMap::new();
    for (workload, pod) in candidates.into_iter().take(MAX_OWNERS_READ) {
        if may_have_one_ready_pod(&surveyor.desired(&workload).await?) {
            degraded.insert(workload, pod);
        }
    }
    // The record still knows while the user replaces the broken Pods.
    let mut stuck = record.stuck.clone();
    let workloads = degraded.keys().cloned().collect();
    let examine = |workload: Workload, other: &SurveyedPod<'_>| {
        let Some(pod) = degraded
            .get(&workload)
            .filter(|pod| name(**pod) != name(&**other))
        else {
            return;
        };
        if other.works(Proof::Ready) {
            degraded.remove(&workload);
        } else if other.is_unready()
            && revision_id(other) != revision_id(pod)
            && !target.is_new(other)
        {
            stuck.insert(workload);
        }
    };
    surveyor
        .visit(Scope::Workloads(&workloads), examine)
        .await?;
    degraded.retain(|workload, _| stuck.contains(workload));
    let staying: Vec<&Pod> = degraded.values().copied().collect();
    let awaited = awaited_volumes(reconcile, lookups, target, pods, constraints, &staying).await?;
    degraded.retain(|_, pod| !pvc_names(pod).any(|pvc| awaited.contains(&pvc)));
    Ok(degraded)
}

/// Returns `true` if a StatefulSet wants several Pods, and reports at most one as Ready. That saves
/// a list of the Pods of each healthy one.
fn may_have_one_ready_pod(desired: &Desired) -> bool {
    matches!(desired, Desired::Pods(wanted) if wanted.replicas > 1 && wanted.reported_ready <= 1)
}
