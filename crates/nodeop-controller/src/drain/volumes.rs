//! Reads the PersistentVolumes of a node's Pods, and those that are attached to the node. Each is
//! read by name, because the cluster may have one for each of its Pods.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use k8s_openapi::api::core::v1::{
    HostPathVolumeSource, NodeSelector, PersistentVolume, PersistentVolumeClaim, Pod,
};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use operator_runtime::api::Result;
use operator_runtime::names::is_object_name;
use workload_rules::drain::facts::PvcName;
use workload_rules::drain::pod::{may_stay, pvc_names};
use workload_rules::workload::Workload;

use super::lookups::Lookups;
use crate::context::listings::{Coverage, Freshness};
use crate::context::{Context, READS_IN_FLIGHT};
use crate::observe::reconcile_context::ReconcileContext;
use crate::workloads::survey::on_node;

/// What a drain needs to know about a PersistentVolume that has a PVC.
pub(super) struct BoundVolume {
    pub pvc: PvcName,
    pub affinity: Option<NodeSelector>,
    pub host_path: Option<HostPathVolumeSource>,
    is_read_write_once: bool,
}

impl BoundVolume {
    fn new(volume: PersistentVolume) -> Option<Self> {
        let spec = volume.spec?;
        let pvc = spec.claim_ref?;
        Some(Self {
            pvc: pvc.namespace.zip(pvc.name)?,
            affinity: spec.node_affinity.and_then(|affinity| affinity.required),
            host_path: spec.host_path,
            is_read_write_once: spec
                .access_modes
                .is_some_and(|modes| modes == ["ReadWriteOnce"]),
        })
    }
}

/// Returns the volumes that are bound to these PVCs.
pub(super) async fn of_pvcs(
    context: &Context,
    pvcs: BTreeSet<PvcName>,
) -> Result<Vec<BoundVolume>> {
    let requests = pvcs.into_iter().map(|pvc| of_pvc(context, pvc)).collect();
    read_all(context, requests).await
}

/// A tenant chooses the name of the PVC and that of its volume, and both become part of a URL.
async fn of_pvc(context: &Context, pvc: PvcName) -> Result<Option<BoundVolume>> {
    let (namespace, name) = &pvc;
    if !is_object_name(name) {
        return Ok(None);
    }
    let volume_name = context
        .requests
        .get_in::<PersistentVolumeClaim>(namespace, name)
        .await?
        .and_then(|found| found.spec?.volume_name);
    let Some(volume_name) = volume_name else {
        return Ok(None);
    };
    let volume = by_name(context, volume_name).await?;
    Ok(volume.filter(|volume| volume.pvc == pvc))
}

async fn by_name(context: &Context, name: String) -> Result<Option<BoundVolume>> {
    if !is_object_name(&name) {
        return Ok(None);
    }
    let volume = context.requests.get(&name).await?;
    Ok(volume.and_then(BoundVolume::new))
}

/// All requests share one timeout, however many volumes a tenant's Pods name.
async fn read_all(
    context: &Context,
    requests: Vec<impl Future<Output = Result<Option<BoundVolume>>>>,
) -> Result<Vec<BoundVolume>> {
    let all = stream::iter(requests)
        .buffered(READS_IN_FLIGHT)
        .try_filter_map(future::ok)
        .try_collect();
    context.in_one_timeout("get persistentvolumes", all).await
}

/// Returns the namespace and name of each PVC whose volume is attached to the node.
pub(super) async fn attached_pvcs(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &str,
) -> Result<BTreeSet<PvcName>> {
    let context = reconcile.context;
    let mut names = BTreeSet::new();
    let add = |attachment: VolumeAttachment| {
        names.extend(attachment.spec.source.persistent_volume_name);
        Ok(())
    };
    let is_here = |host: &String| host == node;
    let query = lookups.query(reconcile, "");
    lookups.note(context.attachments.visit(&query, is_here, add).await?);
    let requests = names
        .into_iter()
        .map(|name| by_name(context, name))
        .collect();
    let volumes = read_all(context, requests).await?;
    Ok(volumes.into_iter().map(|volume| volume.pvc).collect())
}

/// Returns the `candidates` whose Pods share a volume that is attached to this node, and cannot be
/// attached to a second node. Kubernetes does not enforce `ReadWriteOnce` for volumes that are
/// never attached, such as NFS.
pub(super) async fn sharing_exclusive_volume(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &str,
    pods: &[Pod],
    candidates: &BTreeSet<Workload>,
) -> Result<BTreeSet<Workload>> {
    let mut users: Vec<(PvcName, Workload)> = pods
        .iter()
        .filter_map(|pod| Some((pod, Workload::for_long_running_pod(pod)?)))
        .filter(|(_, workload)| workload.shares_pvcs() && candidates.contains(workload))
        .flat_map(|(pod, workload)| pvc_names(pod).map(move |pvc| (pvc, workload.clone())))
        .collect();
    let pvcs = users.iter().map(|(pvc, _)| pvc.clone()).collect();
    let exclusive: BTreeSet<PvcName> = of_pvcs(reconcile.context, pvcs)
        .await?
        .into_iter()
        .filter(|volume| volume.is_read_write_once)
        .map(|volume| volume.pvc)
        .collect();
    users.retain(|(pvc, _)| exclusive.contains(pvc));
    if !users.is_empty() {
        let attached = attached_pvcs(reconcile, lookups, node).await?;
        users.retain(|(pvc, _)| attached.contains(pvc));
    }
    Ok(users.into_iter().map(|(_, workload)| workload).collect())
}

/// Returns `true` if a volume is still attached to the node although no Pod there uses it. If the
/// node rebooted now, a Pod with this volume could not start elsewhere for minutes.
pub(crate) async fn has_unused_volumes(
    reconcile: &ReconcileContext<'_>,
    node: &str,
) -> Result<bool> {
    let mut lookups = Lookups::new(reconcile, Freshness::Recent);
    let has_unused = finds_unused(reconcile, &mut lookups, node).await?;
    if has_unused || lookups.coverage() == Coverage::Complete {
        return Ok(has_unused);
    }
    finds_unused(
        reconcile,
        &mut Lookups::new(reconcile, Freshness::Live),
        node,
    )
    .await
}

async fn finds_unused(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    node: &str,
) -> Result<bool> {
    let mut unused = attached_pvcs(reconcile, lookups, node).await?;
    if unused.is_empty() {
        return Ok(false);
    }
    let remove_used = |pod: Pod| {
        if !may_stay(&pod) {
            for pvc in pvc_names(&pod) {
                unused.remove(&pvc);
            }
        }
        Ok(())
    };
    let params = on_node(node);
    reconcile.context.for_each(&params, remove_used).await?;
    Ok(!unused.is_empty())
}
