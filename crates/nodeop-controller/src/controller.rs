//! Watches the cluster and triggers a reconcile of each NodeOp that a change affects.

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use api_types::names::LABEL_NODEOP;
use api_types::{NodeExt as _, PodExt as _};
use futures::future::LocalBoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, future, stream};
use health_checks::HealthChecks;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{Controller, Predicate as _, PredicateConfig, WatchStreamExt as _, predicates};
use kube::{Api, Resource, ResourceExt as _};
use operator_runtime::api::Requests;
use operator_runtime::reconcile::run_controller;
use operator_runtime::run::Runtime;
use operator_runtime::watch::{cached, resilient_watch};
use tokio::sync::OnceCell;
use workload_rules::owner::controller;

use crate::args::Args;
use crate::context::drain_memory_limit::DrainMemory;
use crate::context::hints::Hints;
use crate::context::listings::Listings;
use crate::context::memory::{EvictionThrottles, Heartbeats, Outages, Pacing, RecentReads};
use crate::context::{Caches, Context, WatchedNodeOp};
use crate::metrics::Metrics;
use crate::reconcile;
use crate::state::observed::{job_result, label, progress, trim_node, trim_pod};
use crate::teardown::sweep::sweep_forever;

/// Maximum delay between two attempts to find the image of the node agent.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Runs the controller until shutdown. A replica that does not lead only keeps its Node cache
/// filled.
pub fn run(runtime: Runtime, args: Args) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    // Each crate that awaits an `async fn` compiles it again, with all that it awaits.
    Box::pin(watch_and_reconcile(runtime, args))
}

async fn watch_and_reconcile(runtime: Runtime, mut args: Args) -> anyhow::Result<()> {
    let client = runtime.requests.client_without_retry();
    let metrics = runtime.metrics.register(Metrics::register);
    runtime.readiness.wait_for("caches");
    let (nodes, node_writer) = reflector::store::<Node>();
    let (jobs, job_writer) = reflector::store::<Job>();
    let (pods, pod_writer) = reflector::store::<Pod>();
    let (node_ops, node_op_writer) = reflector::store::<WatchedNodeOp>();
    metrics
        .operations
        .export(&runtime.metrics, node_ops.clone());

    let all = watcher::Config::default();
    let node_watch = resilient_watch(Api::<Node>::all(client.clone()), all.clone());
    let mut node_changes = changes(node_watch.modify(trim_node), node_writer, facts_of_node);
    let requests = runtime.requests.clone();
    let lead = async {
        // An error only means that the watch has ended, which the `select!` below reports.
        drop(nodes.wait_until_ready().await);
        runtime.readiness.reached("caches");
        requests.leadership.acquired().await;
        if args.settings.agent_image.is_none() {
            args.settings.agent_image = own_image(&requests).await;
        }
    };
    // Changes may be dropped until the controller starts, because it reconciles every NodeOp then.
    tokio::select! {
        () = lead => {}
        () = drain(&mut node_changes) => anyhow::bail!("the watch of nodes ended"),
    }

    // The order matters: only the leader creates Jobs and Pods, and only for a NodeOp in its cache,
    // so `in_namespaces_of` never drops one of them.
    let node_op_watch = args.namespaces.watch::<WatchedNodeOp>(&client, &all);
    let mut node_op_events = cached(node_op_watch, node_op_writer);
    let labeled = watcher::Config::default().labels(LABEL_NODEOP);
    let job_watch = args.namespaces.watch::<Job>(&client, &labeled);
    let job_watch = in_namespaces_of(node_ops.clone(), job_watch);
    let mut job_changes = changes(job_watch, job_writer, facts_of_job);
    let pod_watch = args.namespaces.watch::<Pod>(&client, &labeled);
    let pod_watch = in_namespaces_of(node_ops.clone(), pod_watch).modify(trim_pod);
    let mut pod_changes = changes(pod_watch, pod_writer, facts_of_pod);
    tokio::select! {
        _ = future::join(jobs.wait_until_ready(), pods.wait_until_ready()) => {}
        () = runtime.shutdown.cancelled() => return Ok(()),
        () = drain(&mut node_changes) => anyhow::bail!("the watch of nodes ended"),
        () = drain(&mut node_op_events) => anyhow::bail!("the watch of nodeops ended"),
        () = drain(&mut job_changes) => anyhow::bail!("the watch of jobs ended"),
        () = drain(&mut pod_changes) => anyhow::bail!("the watch of pods ended"),
    }

    let caches = Caches {
        nodes,
        jobs,
        pods,
        node_ops: node_ops.clone(),
    };
    let context = Arc::new(new_context(requests, caches, metrics, args));
    tokio::spawn(sweep_forever(Arc::downgrade(&context)));
    let node_op_changes = edits(&node_ops, node_op_events);
    let for_nodes = Arc::clone(&context);
    let controller = Controller::for_stream(node_op_changes, node_ops)
        .reconcile_on(node_changes.flat_map(move |_| stream::iter(active_node_ops(&for_nodes))))
        .reconcile_on(job_changes.filter_map(|job| future::ready(node_op_of_job(&job))))
        .reconcile_on(pod_changes.filter_map(|pod| future::ready(node_op_of_pod(&pod))));
    let metrics = context.metrics.reconciles.clone();
    let reconciler = |node_op: Arc<WatchedNodeOp>| {
        let context = Arc::clone(&context);
        // Boxed, because the future is large.
        async move { Box::pin(reconcile::reconcile(&node_op, &context)).await }
    };
    run_controller(controller, &runtime, "a nodeop", &metrics, reconciler).await;
    Ok(())
}

/// Returns the context of a process that has just become the leader.
fn new_context(requests: Requests, caches: Caches, metrics: Metrics, args: Args) -> Context {
    Context {
        leads_since: tokio::time::Instant::now(),
        requests,
        caches,
        settings: args.settings,
        pod_start_seconds: args.pod_start_seconds.into(),
        ignored_namespaces: args.ignore_workloads_in.into_iter().collect(),
        own_node: args.node_name,
        health: HealthChecks::new(args.evaluator),
        metrics,
        pacing: Pacing::default(),
        recent_reads: RecentReads::default(),
        outages: Outages::default(),
        heartbeats: Heartbeats::default(),
        eviction_throttles: EvictionThrottles::default(),
        drain_memory: DrainMemory::default(),
        pdbs: Listings::default(),
        attachments: Listings::default(),
        hints: Hints::default(),
        pdb_lock: tokio::sync::Mutex::default(),
        cluster: OnceCell::new(),
    }
}

/// Returns all cached NodeOps, and then each one that changes. Ignores status-only updates.
fn edits(
    cache: &Store<WatchedNodeOp>,
    events: BoxStream<'static, watcher::Result<Event<WatchedNodeOp>>>,
) -> BoxStream<'static, watcher::Result<WatchedNodeOp>> {
    let listed = cache.state().into_iter().map(Arc::unwrap_or_clone);
    let is_edited = predicates::generation
        .combine(predicates::annotations)
        .combine(predicates::finalizers);
    stream::iter(listed.map(Ok))
        .chain(events.applied_objects())
        .predicate_filter(is_edited, PredicateConfig::default())
        .boxed()
}

/// Leaves out the objects in namespaces without a NodeOp. Anyone can put our label on any number of
/// Jobs and Pods, and they must not fill the cache. Starts the watch once `node_ops` is filled.
fn in_namespaces_of<K: Resource + Send + 'static>(
    node_ops: Store<WatchedNodeOp>,
    watch: BoxStream<'static, watcher::Result<Event<K>>>,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
    let filtered = async move {
        // An error only says that the NodeOp watch has ended, and the controller with it.
        drop(node_ops.wait_until_ready().await);
        watch.filter_map(move |event| {
            let is_foreign = |object: &K| {
                let namespace = &object.meta().namespace;
                let neighbor = node_ops.find(|node_op| node_op.metadata.namespace == *namespace);
                neighbor.is_none()
            };
            future::ready(match event {
                Ok(Event::InitApply(object)) if is_foreign(&object) => None,
                // It may be in the cache from a time when its namespace had a NodeOp.
                Ok(Event::Apply(object)) if is_foreign(&object) => Some(Ok(Event::Delete(object))),
                event => Some(event),
            })
        })
    };
    stream::once(filtered).flatten()
}

/// Keeps a cache up to date, and returns the objects that were deleted or whose `facts` have
/// changed: kubelets update their Node every few minutes, and a Job changes several times while it
/// runs.
fn changes<K, F>(
    watch: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
    writer: Writer<K>,
    facts: fn(&K) -> F,
) -> BoxStream<'static, K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
    F: Hash + 'static,
{
    let hash = move |object: &K| {
        let mut hasher = DefaultHasher::new();
        facts(object).hash(&mut hasher);
        hasher.finish()
    };
    let mut known: HashMap<ObjectRef<K>, u64> = HashMap::new();
    cached(watch, writer)
        .filter_map(move |event| {
            future::ready(match event {
                Ok(Event::Apply(object) | Event::InitApply(object)) => {
                    let facts = hash(&object);
                    let before = known.insert(ObjectRef::from_obj(&object), facts);
                    (before != Some(facts)).then_some(object)
                }
                Ok(Event::Delete(object)) => {
                    known.remove(&ObjectRef::from_obj(&object)).map(|_| object)
                }
                // Objects may have been deleted while the watch was down.
                Ok(Event::Init) => {
                    known.clear();
                    None
                }
                Ok(Event::InitDone) | Err(_) => None,
            })
        })
        .boxed()
}

fn facts_of_node(node: &Node) -> impl Hash + use<> {
    let metadata = &node.metadata;
    (
        metadata.uid.clone(),
        metadata.labels.clone(),
        metadata.annotations.clone(),
        metadata.deletion_timestamp.is_some(),
        node.is_cordoned(),
        node.boot_id().map(str::to_owned),
        // Includes the readiness.
        node.serves_control_plane(),
        node.readiness_since(),
    )
}

fn facts_of_job(job: &Job) -> impl Hash + use<> {
    job_result(job).is_some()
}

fn facts_of_pod(pod: &Pod) -> impl Hash + use<> {
    (progress(pod), pod.is_terminating())
}

async fn drain<S: Stream + Unpin>(stream: &mut S) {
    while stream.next().await.is_some() {}
}

/// Returns the NodeOps that are unfinished or include new nodes. A change to a Node may affect any
/// of them.
fn active_node_ops(context: &Context) -> Vec<ObjectRef<WatchedNodeOp>> {
    let mut node_ops = context.caches.node_ops.state();
    node_ops.retain(|known| {
        let uid = known.uid().unwrap_or_default();
        !context.pacing.is_finished(&uid, known.metadata.generation)
    });
    node_ops
        .iter()
        .map(|known| ObjectRef::from_obj(known.as_ref()))
        .collect()
}

fn node_op_of_job(job: &Job) -> Option<ObjectRef<WatchedNodeOp>> {
    let owner = controller(&job.metadata).filter(|owner| owner.kind == "NodeOp")?;
    Some(ObjectRef::new(&owner.name).within(job.metadata.namespace.as_deref()?))
}

/// Returns the NodeOp that a Pod's label refers to. The reconcile verifies the Pod's owner.
fn node_op_of_pod(pod: &Pod) -> Option<ObjectRef<WatchedNodeOp>> {
    let name = label(pod, LABEL_NODEOP)?;
    Some(ObjectRef::new(name).within(pod.metadata.namespace.as_deref()?))
}

/// Returns this controller's image, which contains the node agent: the image of the container with
/// the controller's name in its own Pod. None if there is no such Pod or container. Retries until
/// the API server responds.
async fn own_image(requests: &Requests) -> Option<String> {
    let pod = &requests.identity;
    let namespace = &requests.lease_namespace;
    let container = requests.manager;
    let mut delay = Duration::from_secs(1);
    let found = loop {
        let error = match requests.get_in::<Pod>(namespace, pod).await {
            Ok(found) => break found,
            Err(error) => error,
        };
        tracing::warn!(%error, "failed to find the image of the node agent, so all NodeOps wait; \
            retrying, or set --agent-image");
        tokio::time::sleep(delay).await;
        delay = (delay * 2).min(MAX_DELAY);
    };
    let containers = found.and_then(|pod| pod.spec).map(|spec| spec.containers);
    let image = containers
        .unwrap_or_default()
        .into_iter()
        .find(|found| found.name == container)
        .and_then(|own| own.image);
    if image.is_none() {
        tracing::warn!(
            "no NodeOp can check or reboot nodes, because the image of the node agent is unknown; \
             set --agent-image, or run in the container {container} of a Pod"
        );
    }
    image
}
