//! Runs one or two leaders against a cluster in which kubelets, Jobs and administrators act at
//! random moments. Processes crash between any two requests, and their caches are stale. See
//! docs/decisions/cluster-model.md.

use std::collections::BTreeSet;
use std::env;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use api_types::NodeExt as _;
use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, CONTAINER_NAME, LABEL_NODE};
use api_types::nodeop::{NodeOp, NodePhase, NodeStatus};
use fake_apiserver::{ApiServer, Call, Objects, Reply};
use fastrand::Rng;
use futures::future::{join_all, select};
use k8s_openapi::api::core::v1::Node;
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::annotations::claims::{Owner, claimed_by};
use crate::cleanup::has_finalizer;
use crate::context::Context;
use crate::reconcile::reconcile;
use crate::rollout::status::is_terminal;
use crate::teardown::sweep::sweep_forever;
use crate::testing::{Watches, context, node, node_path, parse, requests, time_since};

/// Number of schedules if `MODEL_TIMES` does not multiply it.
const SCHEDULES: u64 = 100;
/// Number of schedules that run concurrently.
const THREADS: usize = 2;
/// Duration of the phase with faults. Everything must then finish within the following duration.
const TIME_WITH_FAULTS: Duration = Duration::from_mins(15);
const TIME_WITHOUT_FAULTS: Duration = Duration::from_hours(2);
/// How long `teardown::sweep` gets to remove leftovers after the operation has ended.
const SWEEP_DURATION: Duration = Duration::from_mins(3);
const NODES: [&str; 3] = ["cp-1", "cp-2", "worker"];

/// The cluster, and what the rules have to know about earlier writes.
struct Cluster {
    objects: Objects,
    random: Rng,
    started_at: Instant,
    has_faults: bool,
    boots: u64,
    /// Owner and node of all Jobs that were ever created.
    jobs: BTreeSet<String>,
    /// Paths of the Pods that have rebooted their node.
    reboots: BTreeSet<String>,
    /// Nodes that an administrator has cordoned.
    cordons: BTreeSet<String>,
    /// What has happened.
    log: Vec<String>,
    /// The first violated invariant.
    broken: Option<String>,
}

type Shared = Arc<Mutex<Cluster>>;

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut cluster = Self {
            objects: Objects::default(),
            random: Rng::with_seed(seed),
            started_at: Instant::now(),
            has_faults: true,
            boots: 1,
            jobs: BTreeSet::new(),
            reboots: BTreeSet::new(),
            cordons: BTreeSet::new(),
            log: Vec::new(),
            broken: None,
        };
        for name in NODES {
            let labels = match name {
                "worker" => json!({}),
                _ => json!({"node-role.kubernetes.io/control-plane": ""}),
            };
            let node = serde_json::to_value(&*node(name, &labels)).unwrap();
            cluster.act("POST", "/api/v1/nodes", node);
        }
        for number in 1..=2 {
            let disrupts = !cluster.rarely(4);
            let mut spec = json!({"command": ["true"], "cordon": disrupts,
                "rebootOnSuccess": disrupts && !cluster.rarely(4),
                "concurrency": cluster.random.i32(0..3),
                "stopOnFailure": cluster.rarely(3), "uncordonOnFailure": cluster.rarely(3),
                "drainOptions": {"enabled": disrupts && cluster.rarely(2)},
                "rebootTimeoutSeconds": 300, "nodeReadyTimeoutSeconds": 300});
            if cluster.rarely(3) {
                spec["verify"] = json!({"command": ["true"]});
            }
            let name = format!("op-{number}");
            let node_op = json!({"apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
                "spec": spec,
                "metadata": {"name": name, "namespace": "shop", "generation": 1}});
            let directory = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops";
            cluster.act("POST", directory, node_op);
        }
        cluster
    }

    /// Returns `true` about once in `times` calls.
    fn rarely(&mut self, times: u32) -> bool {
        self.random.u32(..times) == 0
    }

    /// Returns a random time of at most this length.
    fn pause(&mut self, seconds: u64) -> Duration {
        Duration::from_millis(self.random.u64(..=seconds * 1000))
    }

    fn note(&mut self, what: &str) {
        self.log.push(format!(
            "{:7.1} s  {what}",
            self.started_at.elapsed().as_secs_f64()
        ));
    }

    fn check(&mut self, holds: bool, rule: impl FnOnce() -> String) {
        if !holds && self.broken.is_none() {
            self.broken = Some(rule());
        }
    }

    /// Applies a write by a client other than the controller.
    fn act(&mut self, method: &str, path: &str, body: Value) {
        self.note(&format!("{method} {path} {body}"));
        let call = Call {
            method: method.to_owned(),
            path: path.to_owned(),
            query: String::new(),
            body,
        };
        drop(self.objects.serve_at(&call, time_since(self.started_at)));
    }

    /// Serves a leader's request. The response may be delayed or lost, or the request dropped.
    fn serve(&mut self, call: &Call) -> Reply {
        if call.path.contains("/events") {
            return Reply::Json(201, call.body.clone());
        }
        let fate = if self.has_faults {
            self.random.u32(..60)
        } else {
            9
        };
        if fate == 0 {
            return Reply::rejection(500, "InternalError");
        }
        let before = self.objects.get(&call.path).cloned();
        let Reply::Json(code, body) = self
            .objects
            .serve_at(call, time_since(self.started_at))
            .into()
        else {
            unreachable!("all answers come at once");
        };
        if !call.is_read() {
            self.note(&format!(
                "leader: {} {} {code} {}",
                call.method, call.path, call.body
            ));
        }
        if !call.is_read() && code < 300 {
            self.check_write(call, before.as_ref(), &body);
        }
        match fate {
            1 => Reply::rejection(503, "ServiceUnavailable"),
            2 => Reply::Later(self.pause(10), code, body),
            _ => Reply::Later(self.pause(1) / 10, code, body),
        }
    }

    fn node_ops(&self) -> Vec<NodeOp> {
        self.objects
            .by_kind("nodeops")
            .into_iter()
            .map(parse)
            .collect()
    }

    fn check_write(&mut self, call: &Call, before: Option<&Value>, after: &Value) {
        if call.method == "POST" && call.path.ends_with("/jobs") {
            let owner = &after["metadata"]["ownerReferences"][0]["uid"];
            let node = &after["metadata"]["labels"][LABEL_NODE];
            // The Job goes with its owner, and a process may not know yet that both are gone.
            let is_wanted = self.objects.by_kind("nodeops").iter().any(|node_op| {
                let metadata = &node_op["metadata"];
                metadata["uid"] == *owner && metadata["deletionTimestamp"].is_null()
            });
            let is_first = self.jobs.insert(format!("{owner} {node}"));
            self.check(is_first || !is_wanted, || {
                format!("{node} gets a second Job of {owner}")
            });
        }
        let Some(name) = call.path.strip_prefix("/api/v1/nodes/") else {
            return;
        };
        let is_cordoned = |node: &Value| node["spec"]["unschedulable"] == true;
        let is_removed = before.is_some_and(is_cordoned) && !is_cordoned(after);
        let is_by_administrator = self.cordons.contains(name);
        self.check(!(is_removed && is_by_administrator), || {
            format!("the cordon that an administrator has set on {name} is gone")
        });
        let node_ops = self.node_ops();
        let nodes = self.objects.by_kind("nodes");
        let mut disrupted: Vec<String> = Vec::new();
        for node in nodes.into_iter().map(parse::<Node>) {
            if !node.is_control_plane() {
                continue;
            }
            let Some(by) = claimed_by(&node) else {
                continue;
            };
            let owner = node_ops
                .iter()
                .find(|node_op| Owner::from_node_op(*node_op) == by);
            let status = owner.and_then(|owner| owner.status.as_ref());
            let entry = status.and_then(|status| status.node_statuses.get(&node.name_any()));
            if entry.is_some_and(NodeStatus::is_in_progress) {
                disrupted.push(node.name_any());
            }
        }
        self.check(disrupted.len() < 2, || {
            format!("{disrupted:?} are disrupted at once")
        });
    }

    /// Lets kubelets, the Job controller, the garbage collector and administrators act.
    fn advance(&mut self) {
        let paths: Vec<String> = self.objects.objects.keys().cloned().collect();
        for path in &paths {
            if !self.rarely(3) {
                continue;
            }
            let object = self.objects.objects[path].clone();
            let owner = &object["metadata"]["ownerReferences"][0]["uid"];
            if !owner.is_null()
                && !self
                    .objects
                    .objects
                    .values()
                    .any(|other| other["metadata"]["uid"] == *owner)
            {
                self.act("DELETE", path, json!({}));
            } else if path.contains("/jobs/") {
                self.end_job(path, &object);
            } else if path.contains("/pods/") {
                self.run_pod(path, &object);
            } else if path.contains("/nodes/") {
                self.boot(path, &object);
            }
        }
        if self.has_faults && self.rarely(12) {
            self.inject_fault();
        }
    }

    fn is_up(&self, node: &Value) -> bool {
        let node = self
            .objects
            .get(&node_path(node.as_str().unwrap_or_default()));
        node.is_some_and(|node| node["status"]["conditions"][0]["status"] == "True")
    }

    fn end_job(&mut self, path: &str, job: &Value) {
        if job["status"]["conditions"].is_array()
            || !self.is_up(&job["metadata"]["labels"][LABEL_NODE])
        {
            return;
        }
        let fails = !job["spec"]["activeDeadlineSeconds"].is_null() || self.rarely(12);
        let result = if fails { "Failed" } else { "Complete" };
        self.act(
            "PATCH",
            path,
            json!({"status": {"conditions": [{"type": result, "status": "True"}]}}),
        );
    }

    fn run_pod(&mut self, path: &str, pod: &Value) {
        let name = &pod["spec"]["nodeName"];
        if pod["status"]["phase"].is_string() || !self.is_up(name) {
            return;
        }
        let node = node_path(name.as_str().unwrap());
        let present = self.objects.get(&node).unwrap()["status"]["nodeInfo"]["bootID"].clone();
        let is_reboot = path.ends_with("-reboot");
        if is_reboot && self.has_faults && self.rarely(4) {
            let lost = json!({"status": {"phase": "Failed", "reason": "Evicted"}});
            self.act("PATCH", path, lost);
        } else if is_reboot && pod["spec"]["containers"][0]["args"][2] == present {
            let is_first = self.reboots.insert(path.to_owned());
            self.check(is_first, || format!("{path} reboots its node again"));
            self.set_ready(&node, false);
        } else {
            let code = i32::from(!is_reboot && self.rarely(12));
            let phase = if code == 0 { "Succeeded" } else { "Failed" };
            let ended = json!({"name": CONTAINER_NAME,
                "state": {"terminated": {"exitCode": code}}, "image": "",
                "imageID": "", "ready": false, "restartCount": 0});
            self.act(
                "PATCH",
                path,
                json!({"status": {"phase": phase, "containerStatuses": [ended]}}),
            );
        }
    }

    fn set_ready(&mut self, node: &str, is_ready: bool) {
        let status = if is_ready { "True" } else { "False" };
        let condition = json!({"type": "Ready", "status": status,
            "lastTransitionTime": time_since(self.started_at)});
        self.act(
            "PATCH",
            node,
            json!({"status": {"conditions": [condition]}}),
        );
    }

    /// Boots a node that is down.
    fn boot(&mut self, path: &str, node: &Value) {
        if !self.is_up(&node["metadata"]["name"]) {
            self.boots += 1;
            let boot = format!("boot-{}", self.boots);
            self.act(
                "PATCH",
                path,
                json!({"status": {"nodeInfo": {"bootID": boot}}}),
            );
            self.set_ready(path, true);
        }
    }

    /// Simulates an administrator's action or a power loss.
    fn inject_fault(&mut self) {
        let name = NODES[self.random.usize(..NODES.len())];
        let path = node_path(name);
        let node = self.objects.get(&path).cloned().unwrap();
        let node_ops = self.node_ops();
        match self.random.u32(..6) {
            0 => self.set_ready(&path, false),
            1 | 2 => {
                // A cordon looks like that of an operation if its annotation is still there.
                let annotation = &node["metadata"]["annotations"][ANNOTATION_CORDONED_BY];
                if annotation.is_null() {
                    self.cordons.insert(name.to_owned());
                }
                self.act("PATCH", &path, json!({"spec": {"unschedulable": true}}));
            }
            3 => {
                self.cordons.remove(name);
                self.act("PATCH", &path, json!({"spec": {"unschedulable": null}}));
            }
            choice => {
                let Some(node_op) = self.random.choice(&node_ops) else {
                    return;
                };
                let path = format!(
                    "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops/{}",
                    node_op.name_any()
                );
                if choice == 4 {
                    self.act(
                        "PATCH",
                        &path,
                        json!({"spec": {"paused": !node_op.spec.paused}}),
                    );
                } else if self.rarely(4) {
                    self.act("DELETE", &path, json!({}));
                }
            }
        }
    }

    /// Ends all faults.
    fn calm_down(&mut self) {
        self.note("no more faults");
        self.has_faults = false;
        for node_op in self.node_ops() {
            let path = format!(
                "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops/{}",
                node_op.name_any()
            );
            self.act("PATCH", &path, json!({"spec": {"paused": false}}));
        }
    }

    fn has_finished(&self) -> bool {
        let node_ops = self.objects.by_kind("nodeops");
        let has_finished = |node_op: &&Value| {
            let finalizers = node_op["metadata"]["finalizers"].as_array();
            finalizers.is_none_or(Vec::is_empty) && node_op["status"]["completionTime"].is_string()
        };
        self.broken.is_some() || node_ops.iter().all(has_finished)
    }

    /// Checks what is left after the end.
    fn check_end(&mut self) {
        let node_ops = self.node_ops();
        for node_op in &node_ops {
            let name = node_op.name_any();
            self.check(is_terminal(node_op), || format!("{name} never ends"));
            self.check(!has_finalizer(node_op), || {
                format!("{name} still has a finalizer")
            });
        }
        let has_failed = |name: &str, by: &Value| {
            node_ops.iter().any(|node_op| {
                let status = node_op.status.as_ref();
                let entry = status.and_then(|status| status.node_statuses.get(name));
                let has_failed = entry.is_some_and(|entry| entry.phase == NodePhase::Failed);
                has_failed && *by == Owner::from_node_op(node_op).to_string()
            })
        };
        let objects = std::mem::take(&mut self.objects);
        for node in objects.by_kind("nodes") {
            let name = node["metadata"]["name"].as_str().unwrap().to_owned();
            let annotations = &node["metadata"]["annotations"];
            let claimant = &annotations[ANNOTATION_CLAIMED_BY];
            self.check(claimant.is_null(), || {
                format!("{name} is left with the claim of {claimant}")
            });
            let by = &annotations[ANNOTATION_CORDONED_BY];
            let may_stay = self.cordons.contains(&name) || has_failed(&name, by);
            let is_cordoned = node["spec"]["unschedulable"] == true;
            self.check(may_stay || !is_cordoned, || {
                format!("{name} is left cordoned by {by}")
            });
        }
        for pod in objects.by_kind("pods") {
            let name = pod["metadata"]["name"].as_str().unwrap();
            let can_reboot = name.ends_with("-reboot") && pod["status"]["phase"] != "Failed";
            self.check(!can_reboot, || format!("{name} is left"));
        }
    }
}

/// Runs one process.
async fn lead(cluster: &Shared, client: &Client) {
    let (caches, mut watches) = Watches::new();
    let started_at = cluster.lock().unwrap().started_at;
    let requests = requests(client.clone()).with_clock(Arc::new(move || time_since(started_at)));
    let context: Arc<Context> = Arc::new(context(requests, caches));
    for kind in Watches::KINDS {
        watches.show(kind, &cluster.lock().unwrap().objects);
    }
    let reconciles = async {
        loop {
            let mut node_ops = context.caches.node_ops.state();
            node_ops.sort_by_key(|node_op| node_op.name_any());
            // Errors need no handling, because more reconciles follow.
            join_all(node_ops.iter().map(|node_op| reconcile(node_op, &context))).await;
            let pause = {
                let mut cluster = cluster.lock().unwrap();
                for kind in Watches::KINDS {
                    if !cluster.has_faults || cluster.rarely(2) {
                        watches.show(kind, &cluster.objects);
                    }
                }
                cluster.pause(10)
            };
            sleep(pause).await;
        }
    };
    let sweep = sweep_forever(Arc::downgrade(&context));
    select(Box::pin(reconciles), Box::pin(sweep)).await;
}

/// Runs one process after another. Each crashes at a random moment.
async fn lead_and_crash(cluster: &Shared, client: &Client) {
    loop {
        let life = cluster.lock().unwrap().pause(400);
        drop(timeout(life, lead(cluster, client)).await);
        cluster.lock().unwrap().note("a process ends");
    }
}

async fn let_the_cluster_continue(cluster: &Shared) {
    while !cluster.lock().unwrap().has_finished() {
        let pause = cluster.lock().unwrap().pause(6);
        sleep(pause).await;
        cluster.lock().unwrap().advance();
    }
}

/// Runs the schedule of a seed. Returns its log and the violated invariant, if any.
fn run(seed: u64) -> (Vec<String>, Option<String>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let cluster = Arc::new(Mutex::new(Cluster::new(seed)));
        let served = Arc::clone(&cluster);
        let client = ApiServer::start(move |call| served.lock().unwrap().serve(call)).client();
        let leaders = if cluster.lock().unwrap().rarely(3) {
            2
        } else {
            1
        };
        let leaders = join_all((0..leaders).map(|_| lead_and_crash(&cluster, &client)));
        let all = select(
            Box::pin(leaders),
            Box::pin(let_the_cluster_continue(&cluster)),
        );
        drop(timeout(TIME_WITH_FAULTS, all).await);
        cluster.lock().unwrap().calm_down();
        let end = async {
            let_the_cluster_continue(&cluster).await;
            sleep(SWEEP_DURATION).await;
        };
        let all = select(Box::pin(lead(&cluster, &client)), Box::pin(end));
        drop(timeout(TIME_WITHOUT_FAULTS, all).await);
        let mut cluster = cluster.lock().unwrap();
        cluster.check_end();
        (std::mem::take(&mut cluster.log), cluster.broken.take())
    })
}

fn number(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
#[ignore = "a long simulation, which `cargo xtask test model` runs"]
fn no_schedule_breaks_a_rule() {
    let first = number("MODEL_SEED", 1);
    let seeds = first..first + SCHEDULES * number("MODEL_TIMES", 1);
    thread::scope(|scope| {
        for part in 0..THREADS {
            let seeds = seeds.clone().skip(part).step_by(THREADS);
            scope.spawn(move || {
                for seed in seeds {
                    if let (log, Some(rule)) = run(seed) {
                        panic!("{}\nseed {seed}: {rule}", log.join("\n"));
                    }
                }
            });
        }
    });
}

#[test]
#[ignore = "a long simulation, which `cargo xtask test model` runs"]
fn same_seed_gives_same_schedule() {
    for seed in 1..10 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}
