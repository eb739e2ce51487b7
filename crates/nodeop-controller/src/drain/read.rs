//! Reads what a drain depends on: the Pods of a node, and their PDBs, volumes and owners.
//!
//! Each kind of object is read only if some Pod of the node depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use api_types::nodeop::{DrainOptions, NodeStatus};
use api_types::{NodeExt as _, PodExt as _};
use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::{
    HostPathVolumeSource, Node, NodeSelector, PersistentVolume, Pod, Volume,
};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::{ApiError, Result};
use operator_runtime::untrusted;

use super::facts::{Constraints, Facts, Mobility, PvcName, Target};
use super::local_data::ANNOTATION_SAFE_TO_EVICT;
use super::losses::Loss;
use super::pdb;
use super::pod::{ANNOTATION_MIRROR, full_name, may_stay, pvc_names, volumes};
use super::rules::{Group, Rule};
use crate::annotations::claims::cordoned_by;
use crate::context::Context;
use crate::context::drain_memory_limit::{Reservation, Size};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::{OwnerId, name};
use crate::workloads::read::{Desired, Scope, desired, visit_pods};
use crate::workloads::record::RecordedWorkloads;
use crate::workloads::workload::{ReadyCounts, Workload};

/// Maximum number of owners that one plan reads to learn whether they name the node.
const MAX_OWNERS_READ: usize = 16;

/// Returns what the caches say about the drain of a node.
pub(super) fn target<'a>(
    reconcile: &'a ReconcileContext<'_>,
    node: &'a Node,
    entry: Option<&NodeStatus>,
    options: &'a DrainOptions,
) -> Target<'a> {
    Target {
        node: name(node),
        nodes: &reconcile.nodes,
        options,
        reboots: reconcile.node_op.spec.reboot_on_success,
        stays_cordoned: node.is_cordoned() && cordoned_by(node).is_none(),
        own_controllers: own_controllers(reconcile.context),
        own_namespace: &reconcile.context.requests.lease_namespace,
        // `claimTime` is missing if the status write after the claim was lost.
        since: entry.map(|entry| {
            entry
                .internal
                .claim_time
                .as_ref()
                .map_or(reconcile.now, |time| time.0)
        }),
        now: reconcile.now,
    }
}

/// Returns the Pods of the node, their PDBs, and the reservation of their memory.
pub(super) async fn pods_and_pdbs(
    reconcile: &ReconcileContext<'_>,
    target: &Target<'_>,
) -> Result<(Vec<Pod>, Vec<PodDisruptionBudget>, Reservation)> {
    let mut reservation = reserve(reconcile.context, Size::Small).await?;
    let mut read = read_within(reconcile, target, &mut reservation).await;
    if reservation.is_exceeded() {
        drop(reservation);
        reservation = reserve(reconcile.context, Size::Large).await?;
        read = read_within(reconcile, target, &mut reservation).await;
    }
    read.map(|(pods, pdbs)| (pods, pdbs, reservation))
}

async fn read_within(
    reconcile: &ReconcileContext<'_>,
    target: &Target<'_>,
    reservation: &mut Reservation,
) -> Result<(Vec<Pod>, Vec<PodDisruptionBudget>)> {
    let pods = pods(reconcile.context, target.node, reservation).await?;
    let nothing_read = Constraints::default();
    let disrupted: Vec<&Pod> = pods
        .iter()
        .filter(|pod| {
            let group = Group::for_pod(pod, target, &nothing_read);
            group == Group::Movable || group.goes_down_with_node(target)
        })
        .collect();
    let pdbs = pdbs_of(reconcile, &disrupted, reservation).await?;
    Ok((pods, pdbs))
}

/// Reads the volumes and owners that may keep a Pod on the node. `replicated` are the workloads
/// whose last Ready Pod may have to wait.
pub(super) async fn constraints(
    reconcile: &ReconcileContext<'_>,
    target: &Target<'_>,
    pods: &[Pod],
    pdbs: Vec<PodDisruptionBudget>,
    replicated: &BTreeSet<Workload>,
) -> Result<Constraints> {
    let mut constraints = Constraints {
        pdbs,
        ..Constraints::default()
    };
    if pods
        .iter()
        .any(|pod| may_be_pinned_by_volume(pod, target, &constraints, replicated))
    {
        let volumes = volumes_of_cluster(reconcile).await?;
        constraints.volumes = volumes.iter().filter_map(node_affinity).collect();
        constraints.host_paths = volumes.iter().filter_map(host_path).collect();
    }
    let possibly_bound = pods
        .iter()
        .filter(|pod| may_be_bound(pod, target, &constraints))
        .filter_map(Workload::for_long_running_pod)
        .collect();
    constraints.bound = bound_workloads(reconcile.context, target.node, possibly_bound).await?;
    Ok(constraints)
}

/// Returns `true` if the node affinity of a volume could change the Pod's rule.
fn may_be_pinned_by_volume(
    pod: &Pod,
    target: &Target<'_>,
    constraints: &Constraints,
    replicated: &BTreeSet<Workload>,
) -> bool {
    if pvc_names(pod).next().is_none() || constraints.mobility(pod, target) != Mobility::Movable {
        return false;
    }
    let has_pdb = !pdb::covering(&constraints.pdbs, pod).is_empty();
    match Group::for_pod(pod, target, constraints) {
        Group::Movable if target.reboots => true,
        // Without a reboot, a pinned Pod is evicted too, but it is never `LastReady`.
        Group::Movable => {
            !has_pdb
                && Workload::for_long_running_pod(pod)
                    .is_some_and(|workload| replicated.contains(&workload))
        }
        // A pinned Pod is never `Forbidden`.
        Group::Kept => target.reboots && has_pdb,
        Group::Decided | Group::Returns | Group::Pinned => false,
    }
}

/// Returns `true` if the Pod's owner is worth a request, to learn whether its template names the
/// node: the Pod has appeared since the cordon, or its PDB would otherwise fail the node.
fn may_be_bound(pod: &Pod, target: &Target<'_>, constraints: &Constraints) -> bool {
    let rule = Rule::for_pod(pod, &Facts::new(target, constraints));
    (rule.group() == Group::Movable && target.is_new(pod))
        || (rule == Rule::AlwaysDenied && target.reboots)
}

/// Reads what chooses a rule within its group, and returns all facts.
pub(super) async fn facts<'a>(
    reconcile: &ReconcileContext<'_>,
    target: &'a Target<'a>,
    pods: &[Pod],
    constraints: &'a Constraints,
    record: &RecordedWorkloads,
    last_ready: BTreeMap<Workload, String>,
) -> Result<Facts<'a>> {
    let pdbs = &constraints.pdbs;
    let staying = staying(pods, constraints, target);
    let pinned: Vec<&Pod> = if target.is_only_node() {
        Vec::new()
    } else {
        pods.iter()
            .filter(|pod| Group::for_pod(pod, target, constraints) == Group::Pinned)
            .collect()
    };
    Ok(Facts {
        target,
        constraints,
        losses: pdbs
            .iter()
            .map(|pdb| Loss::new(pdb, pods, &staying))
            .collect(),
        served_elsewhere: served_elsewhere(reconcile, target.node, &pinned, pdbs, &record.ready)
            .await?,
        awaited_volumes: awaited_volumes(reconcile, target.node, pods, &pinned, pdbs).await?,
        last_ready,
        covered_by_role: covered_by_role(reconcile.context, target, pods, constraints).await?,
    })
}

/// Returns the Pods that cannot run until the node is back.
pub(super) fn staying<'a>(
    pods: &'a [Pod],
    constraints: &Constraints,
    target: &Target<'_>,
) -> Vec<&'a Pod> {
    pods.iter()
        .filter(|pod| Group::for_pod(pod, target, constraints).goes_down_with_node(target))
        .collect()
}

/// Returns the `candidates` whose Pod template names the node.
async fn bound_workloads(
    context: &Context,
    node: &str,
    candidates: BTreeSet<Workload>,
) -> Result<BTreeSet<Workload>> {
    let mut bound = BTreeSet::new();
    for workload in candidates.into_iter().take(MAX_OWNERS_READ) {
        if let Desired::Pods { spec, .. } = desired(context, &workload).await?
            && spec.node_name.as_deref() == Some(node)
        {
            bound.insert(workload);
        }
    }
    Ok(bound)
}

/// Returns [`Facts::served_elsewhere`]. A workload that has one replica in `recorded` is skipped
/// without a request.
///
/// All Pods have to be Ready, because an ordered StatefulSet creates none while one is not.
async fn served_elsewhere(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    pinned: &[&Pod],
    pdbs: &[PodDisruptionBudget],
    recorded: &ReadyCounts,
) -> Result<BTreeSet<Workload>> {
    let mut healthy: BTreeSet<Workload> = pinned
        .iter()
        .copied()
        .filter(|pod| pod.is_available() && !pdb::is_protected(pdbs, pod))
        .filter_map(Workload::for_long_running_pod)
        .filter(|workload| recorded.get(workload) != Some(&1))
        .collect();
    let namespaces: BTreeSet<String> = healthy
        .iter()
        .map(|workload| workload.namespace.clone())
        .collect();
    let mut elsewhere = BTreeSet::new();
    for namespace in &namespaces {
        let examine = |workload: Workload, pod: &Pod| {
            let host = pod.node_name().unwrap_or_default();
            let is_fine = if host == node {
                pod.is_available() || pod.is_terminating()
            } else {
                pod.is_available() && !reconcile.is_losing_pods(host)
            };
            if !is_fine {
                healthy.remove(&workload);
            } else if host != node && healthy.contains(&workload) {
                elsewhere.insert(workload);
            }
        };
        visit_pods(reconcile.context, Scope::Namespace(namespace), examine).await?;
    }
    Ok(&healthy & &elsewhere)
}

/// Returns [`Facts::awaited_volumes`]. Longhorn, for example, lifts the PDB of its Pod only when no
/// volume is attached to the node. See `canDeleteInstanceManagerPDB`:
/// <https://github.com/longhorn/longhorn-manager/blob/002a6a67e4/controller/instance_manager_controller.go>
async fn awaited_volumes(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    pods: &[Pod],
    pinned: &[&Pod],
    pdbs: &[PodDisruptionBudget],
) -> Result<BTreeSet<PvcName>> {
    let is_managed = |pod: &Pod| pdb::is_managed(pdbs, pod);
    let may_hold_volume = |pod: &&Pod| pvc_names(pod).next().is_some() && !is_managed(pod);
    if pods.iter().any(|pod| pdb::may_await_detach(pdbs, pod)) && pinned.iter().any(may_hold_volume)
    {
        attached_pvcs(reconcile, node).await
    } else {
        Ok(BTreeSet::new())
    }
}

/// Subtracts finished Pods from `status.expectedPods` of the PDBs that select a staying Pod.
/// Finished Pods never become Ready, so the drain would otherwise wait for them forever.
pub(super) async fn discount_finished_pods(
    context: &Context,
    staying: &[&Pod],
    pdbs: &mut [PodDisruptionBudget],
) -> Result<()> {
    let mut doubtful: Vec<&mut PodDisruptionBudget> = pdbs
        .iter_mut()
        .filter(|pdb| pdb::may_expect_finished_pods(pdb))
        .filter(|pdb| staying.iter().any(|pod| pdb::selects(pdb, pod)))
        .collect();
    let namespaces: BTreeSet<String> = doubtful.iter().filter_map(|pdb| pdb.namespace()).collect();
    for namespace in namespaces {
        let subtract = |pod: Pod| {
            for pdb in &mut doubtful {
                if may_stay(&pod) && pdb::selects(pdb, &pod) {
                    let expected = &mut pdb.status.get_or_insert_default().expected_pods;
                    *expected = expected.map(|count| count.saturating_sub(1));
                }
            }
            Ok(None)
        };
        let params = ListParams::default().fields(&format!("metadata.namespace={namespace}"));
        context.list_filtered(&params, subtract).await?;
    }
    Ok(())
}

/// Reserves memory for a plan. Other drains hold their reservations while they wait for the API
/// server, so this wait has the same timeout as a request.
async fn reserve(context: &Context, size: Size) -> Result<Reservation> {
    let reservation = async { Ok(context.drain_memory.reserve(size).await) };
    let action = "list pods after the drains of other nodes";
    context.requests.read(action, reservation).await
}

/// Returns the PDBs that select one of the Pods.
async fn pdbs_of(
    reconcile: &ReconcileContext<'_>,
    pods: &[&Pod],
    reservation: &mut Reservation,
) -> Result<Vec<PodDisruptionBudget>> {
    if pods.is_empty() {
        return Ok(Vec::new());
    }
    let mut keep = |pdb: PodDisruptionBudget| {
        if !pods.iter().any(|pod| pdb::selects(&pdb, pod)) {
            return Ok(None);
        }
        reservation.charge(&pdb, 0)?;
        Ok(Some(pdb))
    };
    let mut cache = reconcile.pdbs.lock().await;
    let (cached, missing): (BTreeSet<_>, BTreeSet<_>) = pods
        .iter()
        .filter_map(|pod| pod.namespace())
        .partition(|namespace| cache.get(namespace).is_some());
    let mut found = Vec::new();
    for pdb in cached.iter().filter_map(|name| cache.get(name)).flatten() {
        let kept = keep(pdb.clone()).map_err(|source| ApiError::Failed {
            what: "list poddisruptionbudgets".to_owned(),
            source: Arc::new(source),
        });
        found.extend(kept?);
    }
    if !missing.is_empty() {
        let mut listed = cache.for_list(&missing);
        let keep_missing = |pdb: PodDisruptionBudget| {
            if !missing.contains(&pdb.namespace().unwrap_or_default()) {
                return Ok(None);
            }
            listed.insert(&pdb);
            keep(pdb)
        };
        found.extend(
            reconcile
                .context
                .list_filtered(&ListParams::default(), keep_missing)
                .await?,
        );
        cache.merge(listed);
    }
    Ok(found)
}

/// Returns all NodeOps, and the Jobs that belong to one of them.
fn own_controllers(context: &Context) -> BTreeSet<OwnerId> {
    let node_ops = context.caches.node_ops.state();
    let mut owners: BTreeSet<OwnerId> = node_ops
        .iter()
        .map(|node_op| OwnerId::from_object(&**node_op))
        .collect();
    let mut jobs = context.caches.jobs.state();
    jobs.retain(|job| {
        OwnerId::named_by(&job.metadata).is_some_and(|owner| owners.contains(&owner))
    });
    owners.extend(jobs.iter().map(|job| OwnerId::from_object(&**job)));
    owners
}

async fn volumes_of_cluster<'a>(
    reconcile: &'a ReconcileContext<'_>,
) -> Result<&'a Vec<PersistentVolume>> {
    let all = ListParams::default();
    reconcile
        .volumes
        .get_or_try_init(|| reconcile.context.list(&all))
        .await
}

/// Returns the namespace and name of the PVC that is bound to a volume.
fn bound_pvc(volume: &PersistentVolume) -> Option<PvcName> {
    let pvc = volume.spec.as_ref()?.claim_ref.as_ref()?;
    pvc.namespace.clone().zip(pvc.name.clone())
}

/// Returns the `candidates` whose Pods share a volume that is attached to this node, and cannot be
/// attached to a second node. Kubernetes does not enforce `ReadWriteOnce` for volumes that are
/// never attached, such as NFS.
pub(super) async fn sharing_exclusive_volume(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    pods: &[Pod],
    candidates: &BTreeSet<Workload>,
) -> Result<BTreeSet<Workload>> {
    let exclusive: BTreeSet<_> = volumes_of_cluster(reconcile)
        .await?
        .iter()
        .filter(|volume| {
            volume
                .spec
                .as_ref()
                .and_then(|spec| spec.access_modes.as_ref())
                .is_some_and(|modes| *modes == ["ReadWriteOnce"])
        })
        .filter_map(bound_pvc)
        .collect();
    let users_of = |wanted: &BTreeSet<PvcName>| -> BTreeSet<Workload> {
        pods.iter()
            .filter(|pod| pvc_names(pod).any(|pvc| wanted.contains(&pvc)))
            .filter_map(Workload::for_long_running_pod)
            .filter(|workload| workload.shares_pvcs() && candidates.contains(workload))
            .collect()
    };
    if users_of(&exclusive).is_empty() {
        return Ok(BTreeSet::new());
    }
    let attached = attached_pvcs(reconcile, node).await?;
    Ok(users_of(&(&exclusive & &attached)))
}

fn node_affinity(volume: &PersistentVolume) -> Option<(PvcName, NodeSelector)> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    bound_pvc(volume).zip(affinity.required.clone())
}

fn host_path(volume: &PersistentVolume) -> Option<(PvcName, HostPathVolumeSource)> {
    bound_pvc(volume).zip(volume.spec.as_ref()?.host_path.clone())
}

/// Returns the unfinished Pods of a node, with the fields that a drain reads.
async fn pods(context: &Context, node: &str, reservation: &mut Reservation) -> Result<Vec<Pod>> {
    let keep = |pod| {
        let pod = trim_unless_finished(pod);
        if let Some(pod) = &pod {
            reservation.charge(pod, volumes(pod).count() * size_of::<Volume>())?;
        }
        Ok(pod)
    };
    context.list_filtered(&on_node(node), keep).await
}

pub(super) fn on_node(node: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.nodeName={node}"))
}

/// Drops the fields that a drain does not read. Returns `None` for a finished Pod, because the
/// kubelet limits the number of running Pods, but finished Pods can pile up.
pub(super) fn trim_unless_finished(mut pod: Pod) -> Option<Pod> {
    if may_stay(&pod) {
        return None;
    }
    let read = [
        ANNOTATION_MIRROR,
        ANNOTATION_SAFE_TO_EVICT,
        untrusted::ANNOTATION_UNREADABLE,
    ];
    pod.annotations_mut()
        .retain(|key, _| read.contains(&key.as_str()));
    if let Some(spec) = &mut pod.spec {
        spec.containers = Vec::new();
        spec.init_containers = None;
    }
    if let Some(status) = &mut pod.status {
        status.message = None;
        status.init_container_statuses = None;
        for container in status.container_statuses.iter_mut().flatten() {
            container.last_state = None;
        }
    }
    Some(pod)
}

/// Returns [`Facts::covered_by_role`]. After the cordon, the drain requests these evictions in any
/// case, so it saves the lists.
async fn covered_by_role(
    context: &Context,
    target: &Target<'_>,
    pods: &[Pod],
    constraints: &Constraints,
) -> Result<BTreeSet<String>> {
    let facts = Facts::new(target, constraints);
    let mut denied = Vec::new();
    for pod in pods {
        if target.since.is_none()
            && Rule::for_pod(pod, &facts) == Rule::AlwaysDenied
            && let [pdb] = pdb::covering(&constraints.pdbs, pod)[..]
            && let Some(owner) = OwnerId::named_by(&pod.metadata)
        {
            denied.push((pod, owner, pdb));
        }
    }
    if denied.is_empty() {
        return Ok(BTreeSet::new());
    }
    // One deadline for all lists, however many namespaces a tenant has.
    let request = with_sibling_outside(context, denied);
    context.requests.read("list pods", request).await
}

/// Returns the names of the Pods whose controller has another running Pod that their PDB does not
/// select.
async fn with_sibling_outside(
    context: &Context,
    mut candidates: Vec<(&Pod, OwnerId, &PodDisruptionBudget)>,
) -> kube::Result<BTreeSet<String>> {
    let namespaces: BTreeSet<String> = candidates
        .iter()
        .filter_map(|(pod, ..)| pod.namespace())
        .collect();
    let mut found = BTreeSet::new();
    for namespace in namespaces {
        let params = ListParams::default().fields(&format!("metadata.namespace={namespace}"));
        let mut others = pin!(context.requests.stream::<Pod>(&params));
        while let Some(other) = others.try_next().await? {
            if other.phase() != Some("Running") {
                continue;
            }
            let controller = OwnerId::named_by(&other.metadata);
            let siblings = candidates.extract_if(.., |(_, owner, pdb)| {
                controller.as_ref() == Some(owner) && !pdb::selects(pdb, &other)
            });
            found.extend(siblings.map(|(pod, ..)| full_name(pod)));
        }
    }
    Ok(found)
}

/// Returns the namespace and name of each PVC whose volume is attached to the node.
pub(super) async fn attached_pvcs(
    reconcile: &ReconcileContext<'_>,
    node: &str,
) -> Result<BTreeSet<PvcName>> {
    let attachments = reconcile
        .context
        .list::<VolumeAttachment>(&ListParams::default())
        .await?;
    let attached: BTreeSet<String> = attachments
        .into_iter()
        .filter(|found| found.spec.node_name == node)
        .filter_map(|found| found.spec.source.persistent_volume_name)
        .collect();
    if attached.is_empty() {
        return Ok(BTreeSet::new());
    }
    Ok(volumes_of_cluster(reconcile)
        .await?
        .iter()
        .filter(|volume| attached.contains(name(*volume)))
        .filter_map(bound_pvc)
        .collect())
}

/// Returns `true` if a volume is still attached to the node although no Pod there uses it. If the
/// node rebooted now, a Pod with this volume could not start elsewhere for minutes.
pub(crate) async fn has_unused_volumes(
    reconcile: &ReconcileContext<'_>,
    node: &str,
) -> Result<bool> {
    let context = reconcile.context;
    let mut unused = attached_pvcs(reconcile, node).await?;
    if unused.is_empty() {
        return Ok(false);
    }
    // The filter keeps no Pod, so memory does not grow with the list.
    let remove_used = |pod: Pod| {
        if !may_stay(&pod) {
            for pvc in pvc_names(&pod) {
                unused.remove(&pvc);
            }
        }
        Ok(None)
    };
    context.list_filtered(&on_node(node), remove_used).await?;
    Ok(!unused.is_empty())
}
