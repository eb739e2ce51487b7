//! Fixtures for the tests of this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodeOpStatus, NodeStatus, NodeStep};
use fake_apiserver::{ApiServer, Call, Objects, Reply};
use health_checks::HealthChecks;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Client;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{self, Lookup};
use kube::runtime::watcher::Event;
use operator_runtime::api::{Requests, Result};
use operator_runtime::reconcile::Next;
use operator_runtime::untrusted::{self, Untrusted};
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use crate::context::drain_memory_limit::DrainMemory;
use crate::context::hints::Hints;
use crate::context::listings::Listings;
use crate::context::memory::{EvictionThrottles, Heartbeats, Outages, Pacing, RecentReads};
use crate::context::{Caches, Context, WatchedNodeOp};
use crate::metrics::Metrics;
use crate::objects::BuildSettings;
use crate::reconcile::reconcile;
use crate::state::observed::{trim_node, trim_pod};
use crate::teardown::sweep::sweep_forever;

/// Returns the settings of a controller without flags.
pub(crate) fn settings() -> BuildSettings {
    BuildSettings {
        default_image: "busybox:1.37".to_owned(),
        image_pull_secrets: Vec::new(),
        priority_class_name: None,
        agent_image: None,
    }
}

/// Returns a `NodeOp` `shop/rollout` with uid `uid-1` and the given spec.
pub(crate) fn node_op(spec: &Value) -> NodeOp {
    let node_op = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
        "metadata": {"name": "rollout", "namespace": "shop", "uid": "uid-1",
        "resourceVersion": "1", "generation": 1},
        "spec": spec,
    });
    serde_json::from_value(node_op).unwrap()
}

/// Returns the spec of a plain command.
pub(crate) fn plain() -> Value {
    json!({"command": ["true"]})
}

/// Returns the spec of a command on a cordoned node.
pub(crate) fn cordon() -> Value {
    json!({"command": ["true"], "cordon": true})
}

/// Returns a Node that is Ready, with these labels.
pub(crate) fn node(name: &str, labels: &Value) -> Arc<Node> {
    let node = json!({"metadata": {"name": name, "uid": format!("uid-of-{name}"), "labels": labels},
        "status": {"conditions": [{"type": "Ready", "status": "True"}],
        "nodeInfo": {"bootID": "boot-1"}}});
    Arc::new(as_read(&node))
}

/// The numbers in the status of a PodDisruptionBudget.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pdb {
    pub desired: u32,
    pub healthy: u32,
    pub expected: u32,
}

impl Pdb {
    /// Returns a PDB of this many healthy Pods, which requires none of them.
    pub(crate) fn with_pods(expected: u32) -> Self {
        Self {
            desired: 0,
            healthy: expected,
            expected,
        }
    }

    pub(crate) fn requiring(self, desired: u32) -> Self {
        Self { desired, ..self }
    }

    pub(crate) fn healthy(self, healthy: u32) -> Self {
        Self { healthy, ..self }
    }

    /// Returns the PDB as JSON. It selects the Pods in namespace `shop` that have this label `app`.
    pub(crate) fn for_app(self, app: &str) -> Value {
        json!({
            "metadata": {"name": app, "namespace": "shop", "generation": 1},
            "spec": {"selector": {"matchLabels": {"app": app}}},
            "status": {"observedGeneration": 1, "expectedPods": self.expected,
                "desiredHealthy": self.desired, "currentHealthy": self.healthy,
                "disruptionsAllowed": self.healthy.saturating_sub(self.desired)},
        })
    }
}

/// Returns the object that this JSON describes, without the fields that the controller never gets.
pub(crate) fn as_read<K: Untrusted>(object: &Value) -> K {
    untrusted::from_json(object).unwrap()
}

/// Returns the value that this JSON describes. Use [`as_read`] for Nodes, Pods and other objects.
pub(crate) fn parse<T: DeserializeOwned>(object: &Value) -> T {
    T::deserialize(object).unwrap()
}

/// Returns the time `second` seconds after a fixed start.
pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}

/// Returns the requests of a leader to a mocked API server.
pub(crate) fn requests(client: Client) -> Requests {
    let mut requests = Requests::for_tests(client, Duration::from_secs(5));
    requests.lease_namespace = "kairos-operator".to_owned();
    requests
}

/// Returns the context of a process that has just become the leader.
pub(crate) fn context(requests: Requests, caches: Caches) -> Context {
    Context {
        leads_since: tokio::time::Instant::now(),
        requests,
        caches,
        settings: BuildSettings {
            agent_image: Some("agent".to_owned()),
            ..settings()
        },
        pod_start_seconds: 600,
        ignored_namespaces: BTreeSet::new(),
        own_node: None,
        health: HealthChecks::default(),
        metrics: Metrics::register(&mut Registry::default()),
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

/// Returns the current time of a test that started at this instant.
pub(crate) fn time_since(started_at: Instant) -> Timestamp {
    at(0) + SignedDuration::try_from(started_at.elapsed()).unwrap()
}

/// The watches that fill the caches of one process.
pub(crate) struct Watches {
    nodes: Writer<Node>,
    jobs: Writer<Job>,
    pods: Writer<Pod>,
    node_ops: Writer<WatchedNodeOp>,
    /// The objects of each kind that its cache was last filled with.
    shown: BTreeMap<String, Vec<Value>>,
}

impl Watches {
    /// The kinds that are watched.
    pub(crate) const KINDS: [&str; 4] = ["nodes", "jobs", "pods", "nodeops"];

    /// Returns empty caches, and their watches.
    pub(crate) fn new() -> (Caches, Self) {
        let ((nodes, node_writer), (jobs, job_writer)) = (reflector::store(), reflector::store());
        let ((pods, pod_writer), (node_ops, node_op_writer)) =
            (reflector::store(), reflector::store());
        let caches = Caches {
            nodes,
            jobs,
            pods,
            node_ops,
        };
        let watches = Self {
            nodes: node_writer,
            jobs: job_writer,
            pods: pod_writer,
            node_ops: node_op_writer,
            shown: BTreeMap::new(),
        };
        (caches, watches)
    }

    /// Syncs the cache of one kind with the current objects.
    pub(crate) fn show(&mut self, kind: &str, objects: &Objects) {
        let objects = objects.by_kind(kind);
        // Parsing is slow, and most steps of a simulated schedule change few kinds.
        let shown = self.shown.get(kind);
        if shown.is_some_and(|shown| shown.iter().eq(objects.iter().copied())) {
            return;
        }
        let copies = objects.iter().copied().cloned().collect();
        self.shown.insert(kind.to_owned(), copies);
        match kind {
            "nodes" => fill(&mut self.nodes, &objects, trim_node),
            "jobs" => fill(&mut self.jobs, &objects, |_| {}),
            "pods" => fill(&mut self.pods, &objects, trim_pod),
            _ => fill(&mut self.node_ops, &objects, |_| {}),
        }
    }
}

fn fill<K>(writer: &mut Writer<K>, objects: &[&Value], trim: fn(&mut K))
where
    K: Lookup<DynamicType = ()> + Untrusted,
{
    writer.apply_watcher_event(&Event::Init);
    for object in objects {
        let mut object = as_read(object);
        trim(&mut object);
        writer.apply_watcher_event(&Event::InitApply(object));
    }
    writer.apply_watcher_event(&Event::InitDone);
}

/// The path of the `NodeOp` of a [`World`].
pub(crate) const NODE_OP: &str =
    "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops/rollout";

/// Requests that the API server of a [`World`] rejects.
enum Rejected {
    /// Their method and path contain this text.
    Request(String),
    /// Their body contains this text.
    Body(String),
}

/// For [`World::reject`]: a 429 that asks for a minute without requests.
pub(crate) const THROTTLED: u16 = 1;
/// Stands for the answer of the admission plugin `NamespaceLifecycle` in a deleted namespace.
pub(crate) const TERMINATING: u16 = 2;

/// A cluster of plain objects, in which nothing happens by itself, and a controller with fresh
/// caches. Its tests need a runtime with paused time.
pub(crate) struct World {
    /// The API server.
    pub(crate) server: ApiServer,
    objects: Arc<Mutex<Objects>>,
    rejections: Arc<Mutex<Vec<(Rejected, u16)>>>,
    context: Arc<Context>,
    watches: Watches,
    /// If `true`, the caches are no longer updated.
    pub(crate) are_caches_stale: bool,
}

impl World {
    /// Returns a cluster with these Ready nodes, and a `NodeOp` with this spec. The names of
    /// control-plane nodes begin with `cp`.
    pub(crate) fn new(spec: &Value, nodes: &[&str]) -> Self {
        let objects = Arc::new(Mutex::new(Objects::default()));
        let rejections: Arc<Mutex<Vec<(Rejected, u16)>>> = Arc::default();
        let started_at = Instant::now();
        let stored = objects.clone();
        let rules = rejections.clone();
        let server = ApiServer::start(move |call| {
            let name = format!("{} {}", call.method, call.path);
            let body = format!("{}$", call.body);
            let matches = |rejected: &Rejected| match rejected {
                Rejected::Request(part) => name.contains(part),
                Rejected::Body(part) => body.contains(part) && !call.path.ends_with("/status"),
            };
            let rules = rules.lock().unwrap();
            if let Some((_, code)) = rules.iter().find(|(rejected, _)| matches(rejected)) {
                return match *code {
                    0 => Reply::Never,
                    THROTTLED => {
                        let details = json!({"retryAfterSeconds": 60});
                        Reply::Json(
                            429,
                            json!({"kind": "Status", "code": 429, "details": details}),
                        )
                    }
                    TERMINATING => {
                        let cause = json!({"reason": "NamespaceTerminating"});
                        let status = json!({"kind": "Status", "code": 403, "reason": "Forbidden",
                            "details": {"causes": [cause]}});
                        Reply::Json(403, status)
                    }
                    code => Reply::rejection(code, "Forbidden"),
                };
            }
            stored
                .lock()
                .unwrap()
                .serve_at(call, time_since(started_at))
                .into()
        });
        let now = Arc::new(move || time_since(started_at));
        let requests = requests(server.client()).with_clock(now);
        let (caches, watches) = Watches::new();
        let mut world = Self {
            server,
            objects,
            rejections,
            context: Arc::new(context(requests, caches)),
            watches,
            are_caches_stale: false,
        };
        let mut created = serde_json::to_value(node_op(spec)).unwrap();
        created["metadata"]["creationTimestamp"] = json!(at(0));
        world.put(NODE_OP, created);
        for name in nodes {
            let labels = if name.starts_with("cp") {
                json!({"node-role.kubernetes.io/control-plane": ""})
            } else {
                json!({})
            };
            let node = serde_json::to_value(&*node(name, &labels)).unwrap();
            world.put(&node_path(name), node);
        }
        world.fill_caches();
        world
    }

    /// Stores an object.
    pub(crate) fn put(&self, path: &str, object: Value) {
        let mut objects = self.objects.lock().unwrap();
        objects.objects.insert(path.to_owned(), object);
    }

    /// Merges a patch into an object, as another client.
    pub(crate) fn patch(&self, path: &str, changes: Value) {
        let call = Call {
            method: "PATCH".to_owned(),
            path: path.to_owned(),
            query: String::new(),
            body: changes,
        };
        let (code, _) = self.objects.lock().unwrap().serve(&call);
        assert_eq!(code, 200, "{path}");
    }

    /// Removes an object.
    pub(crate) fn remove(&self, path: &str) {
        let removed = self.objects.lock().unwrap().objects.remove(path);
        assert!(removed.is_some(), "{path}");
    }

    /// Returns an object, or null.
    pub(crate) fn get(&self, path: &str) -> Value {
        let objects = self.objects.lock().unwrap();
        objects.get(path).cloned().unwrap_or_default()
    }

    /// Returns the paths of the objects whose path contains this text.
    pub(crate) fn paths(&self, part: &str) -> Vec<String> {
        let objects = self.objects.lock().unwrap();
        objects
            .objects
            .keys()
            .filter(|path| path.contains(part))
            .cloned()
            .collect()
    }

    /// Lets the API server answer requests with this code if their method and path contain this
    /// text. With 0, they get no answer.
    pub(crate) fn reject(&self, request: &str, code: u16) {
        let mut rejections = self.rejections.lock().unwrap();
        rejections.push((Rejected::Request(request.to_owned()), code));
    }

    /// Makes the API server reject requests whose JSON body contains this text, as an admission
    /// policy does. `$` stands for the end of the body.
    pub(crate) fn reject_body(&self, text: &str, code: u16) {
        let mut rejections = self.rejections.lock().unwrap();
        rejections.push((Rejected::Body(text.to_owned()), code));
    }

    /// Returns what the controller's reconciles share.
    pub(crate) fn context(&self) -> &Context {
        &self.context
    }

    /// Returns the controller's time.
    pub(crate) fn now(&self) -> Timestamp {
        self.context.requests.now()
    }

    /// Replaces the controller with a new process, which remembers nothing.
    pub(crate) fn restart(&mut self) {
        let (caches, watches) = Watches::new();
        self.context = Arc::new(context(self.context.requests.clone(), caches));
        self.watches = watches;
    }

    /// Restarts the controller with `--ignore-workloads-in`.
    pub(crate) fn ignore_workloads_in(&mut self, namespace: &str) {
        self.restart();
        let context = Arc::get_mut(&mut self.context).unwrap();
        context.ignored_namespaces.insert(namespace.to_owned());
    }

    /// Lets the API server answer again.
    pub(crate) fn allow_all(&self) {
        self.rejections.lock().unwrap().clear();
    }

    /// Reconciles the `NodeOp` one second later.
    pub(crate) async fn reconcile(&mut self) -> Result<Next> {
        let watched = self.get(NODE_OP);
        self.reconcile_with_stale(&watched).await
    }

    /// Like [`reconcile`](Self::reconcile), while the watch of the `NodeOp` still shows an earlier
    /// object.
    pub(crate) async fn reconcile_with_stale(&mut self, watched: &Value) -> Result<Next> {
        sleep(Duration::from_secs(1)).await;
        self.fill_caches();
        Box::pin(reconcile(&parse::<WatchedNodeOp>(watched), &self.context)).await
    }

    /// Syncs the caches with the current objects.
    pub(crate) fn fill_caches(&mut self) {
        if self.are_caches_stale {
            return;
        }
        for kind in Watches::KINDS {
            self.watches.show(kind, &self.objects.lock().unwrap());
        }
    }

    /// Fills the Node cache as the real watch does, with placeholders for unreadable Nodes, and
    /// stops syncing the caches.
    pub(crate) async fn freeze_caches_with_placeholders(&mut self) {
        let api = kube::Api::<Node>::all(self.server.client());
        let all = kube::api::ListParams::default();
        for node in untrusted::list(&api, &all).await.unwrap() {
            self.watches.nodes.apply_watcher_event(&Event::Apply(node));
        }
        self.are_caches_stale = true;
    }

    /// Makes the controller forget the image of the node agent.
    pub(crate) fn forget_agent_image(&mut self) {
        let context = Arc::get_mut(&mut self.context).unwrap();
        context.settings.agent_image = None;
    }

    /// Lets the periodic sweep run for this time.
    pub(crate) async fn sweep_for(&mut self, seconds: u64) {
        self.fill_caches();
        let sweep = tokio::spawn(sweep_forever(Arc::downgrade(&self.context)));
        sleep(Duration::from_secs(seconds)).await;
        sweep.abort();
        drop(sweep.await);
    }

    /// Lets this time pass, and reconciles.
    pub(crate) async fn reconcile_after(&mut self, seconds: u64) {
        sleep(Duration::from_secs(seconds)).await;
        self.reconcile().await.unwrap();
    }

    /// Returns the status of the `NodeOp`.
    pub(crate) fn status(&self) -> NodeOpStatus {
        let status = self.get(NODE_OP)["status"].clone();
        parse::<Option<NodeOpStatus>>(&status).unwrap_or_default()
    }

    /// Returns the status entry of a node.
    pub(crate) fn entry(&self, node: &str) -> NodeStatus {
        let entry = self.status().node_statuses.remove(node);
        entry.unwrap_or_default()
    }

    /// Gives a result to the Pods whose name ends with this text, as their kubelet.
    pub(crate) fn end_pods(&self, name: &str, code: i32, text: &str) {
        for path in self
            .paths("/pods/")
            .iter()
            .filter(|path| path.ends_with(name))
        {
            let ended = json!({"terminated": {"exitCode": code, "message": text}});
            let phase = if code == 0 { "Succeeded" } else { "Failed" };
            let containers = json!([{"name": "nodeop", "state": ended, "image": "", "imageID": "",
                "ready": false,
                "restartCount": 0}]);
            self.patch(
                path,
                json!({"status": {"phase": phase, "containerStatuses": containers}}),
            );
        }
    }

    /// Gives a result to all Jobs: `Complete` or `Failed`.
    pub(crate) fn end_jobs(&self, result: &str) {
        for path in self.paths("/jobs/") {
            let condition = json!({"type": result, "status": "True",
                "reason": "BackoffLimitExceeded", "message": "gone"});
            self.patch(&path, json!({"status": {"conditions": [condition]}}));
        }
    }

    /// Reconciles until the node is in this step. Everything that the operation waits for succeeds.
    pub(crate) async fn reach(&mut self, node: &str, step: NodeStep) {
        for _ in 0..40 {
            self.reconcile().await.unwrap();
            match self.entry(node).step {
                Some(reached) if reached == step => return,
                Some(NodeStep::Running) => self.end_jobs("Complete"),
                Some(NodeStep::Rebooting) => self.boot(node, "boot-2"),
                _ => {
                    self.end_pods("-preflight", 0, "");
                    self.end_pods("-verify", 0, "");
                }
            }
        }
        panic!("{node} is never {step:?}: {:?}", self.status());
    }

    /// Lets the kubelet of a node report this boot.
    pub(crate) fn boot(&self, node: &str, boot: &str) {
        let status = json!({"status": {"nodeInfo": {"bootID": boot}}});
        self.patch(&node_path(node), status);
    }

    /// Lets a node be Ready, or not, since now.
    pub(crate) fn set_ready(&self, node: &str, is_ready: bool) {
        let status = if is_ready { "True" } else { "Unknown" };
        let condition = json!({"type": "Ready", "status": status,
            "message": "Kubelet stopped posting node status.",
            "lastTransitionTime": self.context.requests.now()});
        self.patch(
            &node_path(node),
            json!({"status": {"conditions": [condition]}}),
        );
    }

    /// Returns the node's claim annotation, and whether the node is cordoned.
    pub(crate) fn claim_and_cordon(&self, node: &str) -> (bool, bool) {
        let node = self.get(&node_path(node));
        let claim = &node["metadata"]["annotations"][api_types::names::ANNOTATION_CLAIMED_BY];
        (claim.is_string(), node["spec"]["unschedulable"] == true)
    }
}

/// Returns the path of a Node.
pub(crate) fn node_path(name: &str) -> String {
    format!("/api/v1/nodes/{name}")
}
