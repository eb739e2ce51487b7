//! Finds the unready Pods that are no evidence against a node, and hands their workloads to
//! `rollout::degradation::damage`, which waits for them.

use api_types::nodeop::NodeStatus;
use futures::{TryStreamExt as _, future};
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use operator_runtime::api::Result;
use workload_rules::counts::MissingReplicas;
use workload_rules::pull::PullError;

use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;

/// Maximum number of excused workloads in the entry of a node.
const MAX_EXCUSED: usize = 20;
/// The reason of the kubelet's Event about a failed pull, among others.
const EVENT_FAILED: &str = "Failed";

/// Excuses the Pods that wait for their registry. `node` is the node whose workloads were counted.
pub(super) async fn pulls(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    missing: &mut MissingReplicas,
) {
    for pod in missing.pods.unready.values_mut() {
        if pod.lacks_image() && pod.pull_error.is_none() {
            // With `watchNamespaces`, the controller may not list the Events of other namespaces.
            pod.pull_error = last_error(reconcile.context, &missing.workload.namespace, &pod.name)
                .await
                .inspect_err(|error| tracing::debug!(%error, "failed to read why a pull fails"))
                .unwrap_or_default();
        }
    }
    missing.excuse_pulls(reconcile.node_op.purpose(), node);
}

/// Before Kubernetes 1.32, only the Events of a Pod say why its pulls back off.
async fn last_error(context: &Context, namespace: &str, pod: &str) -> Result<Option<PullError>> {
    let params = ListParams::default().fields(&format!(
        "involvedObject.kind=Pod,involvedObject.name={pod},reason={EVENT_FAILED}"
    ));
    let keep_newer = |last: (_, Option<PullError>), event: Event| {
        let error = PullError::from_kubelet(EVENT_FAILED, &event.message.unwrap_or_default());
        future::ok(if error.is_some() && event.last_timestamp >= last.0 {
            (event.last_timestamp, error)
        } else {
            last
        })
    };
    let requests = &context.requests;
    let last = requests
        .stream_in(namespace, &params)
        .try_fold((None, None), keep_newer);
    let action = format!("list events in namespace {namespace}");
    Ok(requests.read(&action, last).await?.1)
}

/// Notes excused workloads in the entry of a node. Returns `false` if some do not fit.
pub(super) fn note(entry: &mut NodeStatus, excused: &[&MissingReplicas]) -> bool {
    let noted = &mut entry.internal.excused_workloads;
    let room = MAX_EXCUSED.saturating_sub(noted.len());
    let count = |missing: &&MissingReplicas| (missing.workload.to_string(), missing.expected);
    noted.extend(excused.iter().take(room).map(count));
    excused.len() <= room
}
