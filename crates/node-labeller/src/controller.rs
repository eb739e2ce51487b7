//! Sets up the watches that trigger reconciles.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, WatchStreamExt as _, reflector, watcher};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use operator_runtime::reconcile::run_controller;
use operator_runtime::run::Runtime;
use operator_runtime::watch::{cached, resilient_watch};
use tokio::sync::Notify;

use crate::args::Args;
use crate::context::Context;
use crate::detections::Detections;
use crate::metrics::{Metrics, export_nodes};
use crate::reconcile::{reconcile, run_sweeps};
use crate::{node, pod};

/// Runs the controller until shutdown. It watches and writes only while this replica is the leader.
/// A Pod that is left behind at shutdown is replaced by the next process.
///
/// # Errors
///
/// Never fails, because failed requests are retried. The result is what the runtime expects.
pub async fn run(runtime: Runtime, args: Args) -> anyhow::Result<()> {
    let metrics = runtime.metrics.register(Metrics::register);
    let (nodes, writer) = reflector::store();
    export_nodes(&runtime.metrics, nodes.clone());
    runtime.requests.leadership.acquired().await;
    let client = runtime.requests.client_without_retry();
    let selected = watcher::Config {
        label_selector: args.node_selector.clone(),
        ..watcher::Config::default()
    };
    let node_removed = Arc::new(Notify::new());
    let watch = resilient_watch(Api::<Node>::all(client.clone()), selected).modify(node::trim);
    let node_changes = cached(watch, writer)
        .inspect({
            let node_removed = Arc::clone(&node_removed);
            // A `Controller` does not reconcile an object that has left its store, so the periodic
            // `sweep` has to cancel the detection of a deleted Node.
            move |event| {
                if let Ok(watcher::Event::Delete(_) | watcher::Event::InitDone) = event {
                    node_removed.notify_one();
                }
            }
        })
        .applied_objects();
    let pod_changes = pod_changes(client, &args.detect_namespace);
    let context = Arc::new(Context {
        requests: runtime.requests.clone(),
        settings: args,
        metrics,
        detections: Detections::default(),
    });
    let triggers = stream::select(pod_changes, admissions(Arc::clone(&context)));
    let reconciles = run_controller(
        Controller::for_stream(node_changes, nodes.clone()).reconcile_on(triggers),
        &runtime,
        "a node",
        &context.metrics.reconciles,
        |node| {
            let context = Arc::clone(&context);
            // Boxed, because the future is large.
            async move { Box::pin(reconcile(&node, &context)).await }
        },
    );
    tokio::select! {
        () = reconciles => Ok(()),
        never = run_sweeps(&context, &nodes, &node_removed) => match never {},
    }
}

/// Returns a trigger for the Node of each detection Pod that changes or is deleted.
fn pod_changes(client: Client, namespace: &str) -> BoxStream<'static, ObjectRef<Node>> {
    let pods = Api::<PartialObjectMeta<Pod>>::namespaced(client, namespace);
    resilient_watch(pods, watcher::Config::default().labels(pod::SELECTOR))
        .touched_objects()
        .filter_map(|pod| future::ready(pod.ok().as_ref().and_then(node_of)))
        .boxed()
}

fn node_of(pod: &PartialObjectMeta<Pod>) -> Option<ObjectRef<Node>> {
    let owner = pod
        .owner_references()
        .iter()
        .find(|owner| owner.kind == Node::kind(&()))?;
    Some(ObjectRef::new(&owner.name))
}

/// Returns a trigger for each Node whose detection gets a slot.
fn admissions(context: Arc<Context>) -> BoxStream<'static, ObjectRef<Node>> {
    stream::unfold(context, |context| async move {
        let name = context.detections.next_admitted().await;
        Some((ObjectRef::new(&name), context))
    })
    .boxed()
}
