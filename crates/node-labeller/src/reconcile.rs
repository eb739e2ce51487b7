//! Reconciles one Node: observe, decide, act.

use std::convert::Infallible;
use std::time::Duration;

use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::ListParams;
use kube::runtime::reflector::{ObjectRef, Store};
use operator_runtime::api::Result;
use operator_runtime::owners::is_controlled_by;
use operator_runtime::reconcile::Next;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::act::{Outcome, act, cancel};
use crate::context::Context;
use crate::decide::{Observed, decide};
use crate::detections::{Detection, NodeId};
use crate::pod;

/// Requeue delay after a conflict. The watch event for the other change usually comes sooner.
const AFTER_CONFLICT: Duration = Duration::from_secs(1);
/// Longest interval between two sweeps, which send requests only if they have a Pod to delete.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Advances the detection of one node by one step, and returns when to reconcile it again.
pub(crate) async fn reconcile(cached: &Node, context: &Context) -> Result<Next> {
    let Some(observed) = observe(context, cached).await? else {
        // The periodic `sweep` discards the detection.
        return Ok(Next::OnChange);
    };
    let action = decide(&observed);
    let outcome = act(context, &observed.node, action).await?;
    Ok(requeue(outcome))
}

/// Returns `None` if the Node no longer exists. Sends no request for a node that is idle or queued.
async fn observe(context: &Context, cached: &Node) -> Result<Option<Observed>> {
    let requests = &context.requests;
    let id = NodeId::from_node(cached);
    let detection = context.detections.get(&id);
    // A stale Node would cause a second detection, an unnecessary cancellation or a conflict.
    let needs_live_node = match &detection {
        Some(Detection::Admitted | Detection::Finished { .. }) => true,
        Some(Detection::Running { boot_id, .. }) => boot_id != cached.boot_id().unwrap_or_default(),
        Some(Detection::Queued) | None => false,
    };
    let node = if needs_live_node {
        requests.list::<Node>(&named(&id.name)).await?.pop()
    } else {
        Some(cached.clone())
    };
    let Some(node) = node.filter(|node| NodeId::from_node(node) == id) else {
        return Ok(None);
    };
    let pod = if let Some(Detection::Running { .. }) = detection {
        let namespace = &context.settings.detect_namespace;
        requests
            .list_in::<Pod>(namespace, &named(&pod::name(&id.uid)))
            .await?
            .pop()
            .filter(|pod| is_controlled_by(pod, &node))
    } else {
        None
    };
    Ok(Some(Observed {
        node,
        detection,
        pod,
        now: requests.now(),
        instant: Instant::now(),
    }))
}

/// Returns the parameters that list one object by name. Unlike a get, a list needs no further RBAC
/// permission.
fn named(name: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={name}"))
}

fn requeue(outcome: Outcome) -> Next {
    match outcome {
        Outcome::Advanced => Next::After(Duration::ZERO),
        Outcome::Waiting(Some(delay)) => Next::After(delay),
        Outcome::Waiting(None) => Next::OnChange,
        Outcome::Conflict => Next::After(AFTER_CONFLICT),
    }
}

/// Sweeps as soon as a Node has left the cache, and at an interval for retries and stuck Pods.
pub(crate) async fn run_sweeps(
    context: &Context,
    nodes: &Store<Node>,
    node_removed: &Notify,
) -> Infallible {
    loop {
        timeout(SWEEP_INTERVAL, node_removed.notified()).await.ok();
        sweep(context, nodes).await;
    }
}

/// Cancels the detections of Nodes that were deleted or are no longer selected, because such Nodes
/// are not reconciled. Also reassigns the slots of stuck Pods.
async fn sweep(context: &Context, nodes: &Store<Node>) {
    for id in context.detections.nodes() {
        let cached = nodes.get(&ObjectRef::new(&id.name));
        let is_watched = cached.is_some_and(|node| NodeId::from_node(&node) == id);
        if !is_watched && let Err(error) = cancel(context, &id).await {
            context.metrics.reconciles.count_error(&error);
            tracing::warn!(%error, node = id.name, "failed to cancel a detection; retrying");
        }
    }
    context.detections.admit();
}

#[cfg(test)]
mod tests;
