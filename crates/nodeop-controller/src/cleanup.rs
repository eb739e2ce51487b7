//! Deletes the Pods that an operation no longer needs, lets its Jobs expire, and manages its
//! finalizer.
//!
//! This module may depend on `annotations` and its dependencies.

use std::sync::Arc;

use api_types::PodExt as _;
use api_types::names::{
    FINALIZER_GO_OPERATOR_NODEOP, FINALIZER_NODEOP, LABEL_NODE, LABEL_NODEOP, LABEL_REBOOT,
};
use api_types::nodeop::{NodeOp, NodePhase};
use futures::future::join_all;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use kube::core::NamespaceResourceScope;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::owners::is_controlled_by;
use operator_runtime::untrusted::Untrusted;
use serde_json::{Value, json};

use crate::annotations::claims::Owner;
use crate::annotations::verified::{self, NewBoot};
use crate::context::Context;
use crate::objects::{ANNOTATION_BOOT_ID, MIN_INITIAL_TTL_SECONDS, job_name, label_value};
use crate::state::observed::{Progress, annotation, label, progress};

/// Grace period of a reboot Pod. Once the host has accepted the reboot request, the Pod may force
/// the reboot five minutes later, so it has to keep running until then.
const REBOOT_GRACE_SECONDS: u32 = 330;

/// What happens to the failed Pods of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailedPods {
    /// Failed preflight and verify Pods are kept for their logs.
    Keep,
    /// They are deleted like the others.
    Delete,
}

impl FailedPods {
    /// A reboot Pod is never kept, because the kubelet would restart its container.
    fn keeps(self, pod: &Pod) -> bool {
        self == Self::Keep && !is_reboot_pod(pod) && matches!(progress(pod), Progress::Failed(_))
    }
}

/// Returns `true` if this Pod of an operation reboots its node.
pub(crate) fn is_reboot_pod(pod: &Pod) -> bool {
    pod.labels().contains_key(LABEL_REBOOT)
}

/// Returns `true` if the NodeOp has this controller's finalizer. It has one while it may have
/// claims.
pub(crate) fn has_finalizer(node_op: &impl Resource) -> bool {
    node_op
        .finalizers()
        .iter()
        .any(|name| name == FINALIZER_NODEOP)
}

/// Adds the finalizer, before the first claim. Returns `false` if the NodeOp has changed since it
/// was read.
pub(crate) async fn add_finalizer(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let mut names = node_op.finalizers().to_vec();
    names.push(FINALIZER_NODEOP.to_owned());
    write_finalizers(context, node_op, &names, None).await
}

/// Removes our finalizer and that of the Go operator. `spec` is merged into the spec by the same
/// patch. Returns `false` if the NodeOp has changed since it was read.
pub(crate) async fn remove_finalizers(
    context: &Context,
    node_op: &impl Resource,
    spec: Option<Value>,
) -> Result<bool> {
    let ours = [FINALIZER_NODEOP, FINALIZER_GO_OPERATOR_NODEOP];
    let mut names = node_op.finalizers().to_vec();
    names.retain(|name| !ours.contains(&name.as_str()));
    if names.len() == node_op.finalizers().len() {
        return Ok(true);
    }
    write_finalizers(context, node_op, &names, spec).await
}

async fn write_finalizers(
    context: &Context,
    node_op: &impl Resource,
    names: &[String],
    spec: Option<Value>,
) -> Result<bool> {
    let owner = Owner::from_node_op(node_op);
    let action = format!("change the finalizers of nodeop {}", owner.display());
    let mut patch = json!({"metadata": {
        "finalizers": names, "resourceVersion": node_op.resource_version(), "uid": owner.uid,
    }});
    if let Some(spec) = spec {
        patch["spec"] = spec;
    }
    let requests = &context.requests;
    let namespace = Some(owner.namespace.as_str());
    let written = requests.merge_patch::<NodeOp>(namespace, &owner.name, &action, &patch);
    Ok(unless_changed(written.await)?.is_some())
}

/// Deletes the preflight, reboot and verify Pods of the operation on one node. The Pods of the
/// command are left to their Job.
pub(crate) async fn delete_node_pods(
    context: &Context,
    node_op: &NodeOp,
    node: &str,
    failed: FailedPods,
) -> Result<()> {
    let mut pods = context.pods_of(node_op);
    pods.retain(|pod| label(&**pod, LABEL_NODE) == Some(node) && !failed.keeps(pod));
    // Delete them concurrently: there are at most three, and the next node is waiting.
    let results = join_all(pods.iter().map(|pod| delete_pod(context, pod))).await;
    results.into_iter().collect()
}

/// Deletes one Pod of an operation, unless it is being deleted already.
pub(crate) async fn delete_pod(context: &Context, pod: &Pod) -> Result<()> {
    if pod.is_terminating() {
        return Ok(());
    }
    let params = DeleteParams {
        grace_period_seconds: is_reboot_pod(pod).then_some(REBOOT_GRACE_SECONDS),
        ..DeleteParams::default()
    };
    let namespace = pod.namespace().unwrap_or_default();
    let uid = pod.uid();
    let requests = &context.requests;
    requests
        .delete::<Pod>(&namespace, &pod.name_any(), uid.as_deref(), params)
        .await
}

/// Gives the Jobs of finished nodes the TTL that the spec asks for. `stored` must have the status
/// as the API server has stored it. A Job without a TTL is the Go operator's, and is kept.
pub(crate) async fn shorten_job_ttls(context: &Context, stored: &NodeOp) -> Result<()> {
    let seconds = stored.spec.job_ttl_seconds();
    if seconds >= MIN_INITIAL_TTL_SECONDS {
        return Ok(());
    }
    let jobs: Vec<Arc<Job>> = stored
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .filter(|(_, entry)| entry.is_finished())
        .filter_map(|(node, _)| context.job(stored, &job_name(stored, node)))
        .filter(|job| {
            let ttl = job
                .spec
                .as_ref()
                .and_then(|spec| spec.ttl_seconds_after_finished);
            ttl.is_some_and(|ttl| ttl > seconds)
        })
        .collect();
    let namespace = stored.namespace().unwrap_or_default();
    for job in jobs {
        let name = job.name_any();
        let action = format!("set the TTL of job {namespace}/{name}");
        let patch = json!({
            "metadata": {"uid": job.metadata.uid},
            "spec": {"ttlSecondsAfterFinished": seconds},
        });
        let requests = &context.requests;
        let request = requests.merge_patch::<Job>(Some(&namespace), &name, &action, &patch);
        unless_changed(request.await)?;
    }
    Ok(())
}

/// Cleans up after a finished operation. It then has no finalizer, and can be deleted without a
/// controller. Returns `false` if the NodeOp has changed since it was read.
pub(crate) async fn clean_up(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let entries = node_op.status.as_ref().map(|status| &status.node_statuses);
    // List the Pods live, because the cache may not show the last reboot Pod yet. If the finalizer
    // is gone, an earlier reconcile has done that, and the cache is enough.
    let pods = if has_finalizer(node_op) {
        let pods = list::<Pod>(context, &Owner::from_node_op(node_op)).await?;
        pods.into_iter().map(Arc::new).collect()
    } else {
        context.pods_of(node_op)
    };
    for pod in pods {
        let entry = entries.and_then(|entries| entries.get(label(&*pod, LABEL_NODE)?));
        let failed = match entry.map(|entry| entry.phase) {
            Some(NodePhase::Failed) => FailedPods::Keep,
            _ => FailedPods::Delete,
        };
        // A verify Pod may be finding out whether its node has fallen back.
        let is_needed = label(&*pod, LABEL_NODE)
            .and_then(|node| context.caches.nodes.get(&ObjectRef::new(node)))
            .and_then(|node| verified::new_boot(node_op, &node, context.requests.now()))
            == Some(NewBoot::Unknown)
            && annotation(&*pod, ANNOTATION_BOOT_ID).is_some();
        if is_controlled_by(&*pod, node_op) && !failed.keeps(&pod) && !is_needed {
            delete_pod(context, &pod).await?;
        }
    }
    remove_finalizers(context, node_op, None).await
}

/// Lists the Jobs or Pods with the label of an operation from the API server, because the cache may
/// not show the newest ones yet.
pub(crate) async fn list<K>(context: &Context, owner: &Owner) -> Result<Vec<K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Untrusted,
{
    let selector = format!("{LABEL_NODEOP}={}", label_value(&owner.name));
    let params = ListParams::default().labels(&selector);
    context.requests.list_in(&owner.namespace, &params).await
}
