//! Removes what an operation has on nodes: when a node is done, when the operation has ended, when it
//! is deleted, and when it was deleted by force.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use api_types::names::{
    ANNOTATION_CORDONED_BY, FINALIZER_GO_OPERATOR_NODEOP, FINALIZER_NODEOP, LABEL_NODE,
    LABEL_NODEOP, LABEL_OPERATION, LABEL_REBOOT,
};
use api_types::nodeop::{NodeOp, NodePhase};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use kube::api::{DeleteParams, ListParams, PropagationPolicy};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt};
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::reconcile::Next;
use operator_runtime::report::Report;
use operator_runtime::stored;
use operator_runtime::untrusted;
use serde_json::json;
use tokio::time::Instant;

use crate::cluster::{Progress, annotation, controller, is_cordoned, label, progress};
use crate::context::{Context, WatchedNodeOp};
use crate::drain;
use crate::nodes::{self, Owner, claimed_by};
use crate::objects::label_value;

/// Grace period of a reboot Pod. If it has asked the host to reboot, it forces the reboot after five
/// minutes, and goes on until then.
const REBOOT_GRACE_SECONDS: u32 = 330;
/// Time that a deletion waits for a Pod that should have ended, for example on a node that is down.
const MAX_WAIT: SignedDuration = SignedDuration::from_hours(1);
/// Interval of the checks while a deletion waits.
const POLL: Duration = Duration::from_secs(2);
/// Interval of the sweep. A sweep that finds nothing sends no request.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a mark or cordon must have had no owner before it is removed. Also the delay after a
/// failure.
const MIN_AGE_OF_LEFTOVERS: Duration = Duration::from_mins(1);

/// Reports whether the NodeOp has the finalizer of this controller. It has one while it may have
/// marks on nodes.
pub fn has_finalizer(node_op: &impl Resource) -> bool {
    let finalizers = node_op.finalizers().iter();
    finalizers.into_iter().any(|name| name == FINALIZER_NODEOP)
}

/// Adds our finalizer, before the first node is marked. Returns false if the NodeOp has changed since
/// it was read.
pub async fn add_finalizer(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let mut names = node_op.finalizers().to_vec();
    names.push(FINALIZER_NODEOP.to_owned());
    write_finalizers(context, node_op, &names).await
}

async fn remove_finalizers(context: &Context, node_op: &impl Resource) -> Result<bool> {
    let ours = [FINALIZER_NODEOP, FINALIZER_GO_OPERATOR_NODEOP];
    let mut names = node_op.finalizers().to_vec();
    names.retain(|name| !ours.contains(&name.as_str()));
    if names.len() == node_op.finalizers().len() {
        return Ok(true);
    }
    write_finalizers(context, node_op, &names).await
}

async fn write_finalizers(
    context: &Context,
    node_op: &impl Resource,
    names: &[String],
) -> Result<bool> {
    let (namespace, name) = (node_op.namespace().unwrap_or_default(), node_op.name_any());
    let action = format!("change the finalizers of nodeop {namespace}/{name}");
    let patch = json!({"metadata": {
        "uid": node_op.uid(), "resourceVersion": node_op.resource_version(), "finalizers": names,
    }});
    let (namespace, requests) = (Some(namespace.as_str()), &context.requests);
    let written = requests.patch_metadata::<NodeOp>(namespace, &name, &action, &patch);
    Ok(unless_changed(written.await)?.is_some())
}

/// Deletes the Pods of the operation on one node. With `keep_failed`, failed checks stay for their
/// logs.
pub async fn delete_pods(
    context: &Context,
    node_op: &NodeOp,
    node: &str,
    keep_failed: bool,
) -> Result<()> {
    for pod in context.pods_of(&node_op.metadata) {
        let is_of_node = label(&*pod, LABEL_NODE) == Some(node);
        let is_kept = keep_failed && matches!(progress(&pod), Progress::Failed(_));
        if is_of_node && !is_kept && pod.metadata.deletion_timestamp.is_none() {
            delete_pod(context, &pod).await?;
        }
    }
    Ok(())
}

/// Deletes one Pod of an operation.
pub async fn delete_pod(context: &Context, pod: &Pod) -> Result<()> {
    let is_reboot = pod.labels().contains_key(LABEL_REBOOT);
    let params = DeleteParams {
        grace_period_seconds: is_reboot.then_some(REBOOT_GRACE_SECONDS),
        ..DeleteParams::default()
    };
    let (namespace, uid) = (pod.namespace().unwrap_or_default(), pod.uid());
    let requests = &context.requests;
    requests
        .delete::<Pod>(&namespace, &pod.name_any(), uid.as_deref(), params)
        .await
}

/// Cleans up after an operation that has ended. Then it has no finalizer, and can be deleted without a
/// controller.
pub async fn clean_up(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let entries = node_op.status.as_ref().map(|status| &status.node_statuses);
    // The cache may not show the last reboot Pod yet. Without a finalizer, this was done before.
    let pods = if has_finalizer(node_op) {
        let pods = list::<Pod>(context, &Owner::of(node_op)).await?;
        pods.into_iter().map(Arc::new).collect()
    } else {
        context.pods_of(&node_op.metadata)
    };
    for pod in pods {
        let entry = entries.and_then(|entries| entries.get(label(&*pod, LABEL_NODE)?));
        let has_failed = entry.is_some_and(|entry| entry.phase == NodePhase::Failed);
        // Failed checks stay for their logs.
        let is_kept = has_failed && matches!(progress(&pod), Progress::Failed(_));
        let is_ours = controller(&pod.metadata)
            .is_some_and(|owner| Some(&owner.uid) == node_op.metadata.uid.as_ref());
        if is_ours && !is_kept && pod.metadata.deletion_timestamp.is_none() {
            delete_pod(context, &pod).await?;
        }
    }
    remove_finalizers(context, node_op).await
}

/// Stops the work of a deleted operation, and releases its nodes. A node that may be rebooting is
/// waited for: its reboot Pod is gone only when the kubelet says so.
pub async fn delete(context: &Context, node_op: &WatchedNodeOp) -> Result<Next> {
    if node_op.finalizers().is_empty() {
        return Ok(Next::OnChange);
    }
    let me = Owner::of(node_op);
    let now = context.requests.now();
    let (jobs, pods) = work_of(context, &me).await?;
    for job in &jobs {
        if job.metadata.deletion_timestamp.is_none() {
            let params = DeleteParams {
                propagation_policy: Some(PropagationPolicy::Foreground),
                ..DeleteParams::default()
            };
            let (uid, requests) = (job.uid(), &context.requests);
            requests
                .delete::<Job>(&me.namespace, &job.name_any(), uid.as_deref(), params)
                .await?;
        }
    }
    for pod in &pods {
        if pod.metadata.deletion_timestamp.is_none() {
            delete_pod(context, pod).await?;
        }
    }
    let still_there = pods.iter().find(|pod| {
        let gone_by = pod.metadata.deletion_timestamp.as_ref();
        gone_by.is_none_or(|gone_by| now.duration_since(gone_by.0) < MAX_WAIT)
    });
    if let Some(pod) = still_there {
        let place = label(pod, LABEL_NODE).unwrap_or_default();
        let note = format!(
            "the deletion waits for the end of Pod {} on {place}; if the machine is gone, delete its Node",
            pod.name_any()
        );
        let report = Report::<()>::new("WaitingForPods", false, note);
        let object = node_op.object_ref(&());
        context.requests.publish(object, "Delete", report).await;
        return Ok(Next::After(POLL));
    }
    let known = context.caches.nodes.state();
    let is_cordoned_by_us = |node: &Node| {
        let named = annotation(node, ANNOTATION_CORDONED_BY);
        named.and_then(Owner::parse).as_ref() == Some(&me)
    };
    let cordoned = known.iter().filter(|node| is_cordoned_by_us(node));
    let mut left: BTreeSet<String> = cordoned.map(|node| node.name_any()).collect();
    // The cache may not show the last mark yet.
    let ours = format!("{LABEL_OPERATION}={}", label_value(&me.name));
    let marked = drain::list::<Node>(context, &ListParams::default().labels(&ours)).await?;
    left.extend(marked.iter().map(ResourceExt::name_any));
    for node in left {
        nodes::release(context, &node, &me, true, true).await?;
    }
    let is_removed = remove_finalizers(context, node_op).await?;
    Ok(if is_removed {
        Next::OnChange
    } else {
        Next::After(POLL)
    })
}

/// Reads the Jobs or Pods that name an operation. Not from a cache, which may not show the last of them.
async fn list<K>(context: &Context, me: &Owner) -> Result<Vec<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + untrusted::Untrusted,
{
    let requests = &context.requests;
    let api: Api<K> = Api::namespaced(requests.clients.api.clone(), &me.namespace);
    let params = ListParams::default().labels(&format!("{LABEL_NODEOP}={}", label_value(&me.name)));
    let action = format!("list the {} of nodeop {}", K::plural(&()), me.display());
    requests.read(&action, untrusted::list(&api, &params)).await
}

/// Returns the Jobs of an operation, and the Pods of the operation and of its Jobs.
async fn work_of(context: &Context, me: &Owner) -> Result<(Vec<Job>, Vec<Pod>)> {
    let mut jobs = list::<Job>(context, me).await?;
    let mut pods = list::<Pod>(context, me).await?;
    jobs.retain(|job| controller(&job.metadata).is_some_and(|owner| owner.uid == me.uid));
    let mut owners: HashSet<String> = jobs.iter().filter_map(ResourceExt::uid).collect();
    owners.insert(me.uid.clone());
    pods.retain(|pod| controller(&pod.metadata).is_some_and(|owner| owners.contains(&owner.uid)));
    Ok((jobs, pods))
}

/// Removes marks and cordons of operations that are gone or have ended, for as long as the controller
/// runs. They are left by a deletion by force, and by the late write of a former leader.
///
/// Each must be found for a while: between the deletion of a replaced operation and the creation of the
/// next one, its cordons have no owner.
pub async fn sweep_forever(context: Weak<Context>) {
    let mut found_since = BTreeMap::new();
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(context) = context.upgrade() else {
            return;
        };
        let node_ops = context.caches.node_ops.state();
        let existing = node_ops.iter().filter_map(|known| known.uid()).collect();
        context.metrics.operations.retain(&existing);
        let found = left_over(&context);
        found_since.retain(|known, _| found.contains(known));
        for (node, owner) in found {
            let since = found_since.entry((node.clone(), owner.clone()));
            let since = since.or_insert_with(Instant::now);
            if since.elapsed() < MIN_AGE_OF_LEFTOVERS {
                continue;
            }
            *since = Instant::now();
            match sweep(&context, &node, &owner).await {
                Ok(true) => tracing::info!(
                    node,
                    nodeop = owner.display(),
                    "removed what a nodeop had left on a node"
                ),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(node, %error, "failed to remove what a nodeop had left on a node; retrying");
                }
            }
        }
    }
}

/// Returns the nodes with a mark or cordon that nobody seems to need, each with the NodeOp that it
/// names.
fn left_over(context: &Context) -> BTreeSet<(String, Owner)> {
    let node_ops = context.caches.node_ops.state();
    let mut found = BTreeSet::new();
    for node in context.caches.nodes.state() {
        let is_in_progress = |owner: &Owner| {
            let mut known = node_ops.iter();
            let known = known.find(|known| known.uid().as_ref() == Some(&owner.uid));
            known.is_some_and(|known| has_finalizer(&**known))
        };
        let has_namesake = |owner: &Owner| {
            let mut known = node_ops.iter();
            known.any(|known| Owner::of(&**known).is_namesake(owner))
        };
        let left = match claimed_by(&node) {
            // The NodeOp with the mark takes care of the cordon too.
            Some(owner) => Some(owner).filter(|owner| !is_in_progress(owner)),
            None => annotation(&*node, ANNOTATION_CORDONED_BY)
                .and_then(Owner::parse)
                .filter(|owner| !(is_cordoned(&node) && has_namesake(owner))),
        };
        found.extend(left.map(|owner| (node.name_any(), owner)));
    }
    found
}

/// Releases a node, if the API server says too that the operation does not work there. Returns whether
/// it was released.
async fn sweep(context: &Context, node: &str, owner: &Owner) -> Result<bool> {
    let found = stored::read::<NodeOp>(&context.requests, &owner.namespace, &owner.name).await?;
    let mut keeps_cordon = found.is_some();
    if let Some(Ok(node_op)) = &found
        && node_op.uid().as_ref() == Some(&owner.uid)
    {
        if has_finalizer(node_op) {
            return Ok(false);
        }
        let entries = node_op.status.as_ref().map(|status| &status.node_statuses);
        let entry = entries.and_then(|entries| entries.get(node));
        keeps_cordon = entry.is_some_and(|entry| entry.phase == NodePhase::Failed);
    }
    // On a schedulable node, only the annotation is left.
    let is_cordoned = context
        .nodes()
        .get(node)
        .is_some_and(|node| is_cordoned(node));
    nodes::release(context, node, owner, true, !(keeps_cordon && is_cordoned)).await?;
    Ok(true)
}
