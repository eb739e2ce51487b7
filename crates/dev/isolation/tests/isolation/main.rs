//! Runs each controller with its watches while a tenant creates hostile objects. An ordinary
//! operation must still succeed (guarantee G7). `MODEL_TIMES` multiplies the number of seeds.

#![allow(clippy::panic, clippy::unwrap_used, reason = "a test")]

mod store;
mod tenant;

use std::env;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Parser as _;
use fake_apiserver::{ApiServer, Call, Objects, Reply};
use fastrand::Rng;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::admin::Readiness;
use operator_runtime::api::Requests;
use operator_runtime::metrics::Metrics;
use operator_runtime::run::Runtime;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use store::text;
use tenant::HOSTILE;

const SEEDS: u64 = 8;
/// Hostile objects that exist before the controller starts. One more follows in each step.
const OBJECTS_AT_START: usize = 4;
const STEP: Duration = Duration::from_secs(1);
/// The Jobs and Pods of the operation take this many steps, so that there is time to copy them.
const STEPS_PER_RESULT: usize = 6;
/// Hostile Pods stay on the node until its drain has started.
const STEPS_ON_NODE: usize = 10;
const MAX_STEPS: usize = 120;

const NODES: &str = "/api/v1/nodes";
const OPERATIONS: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/shop";

/// An ordinary operation.
struct Case {
    /// Creates its objects, and returns the path of the one that shows its result.
    create: fn(&mut Objects) -> String,
    /// A JSON pointer into this object, and the value that it has after a success.
    success: (&'static str, &'static str),
}

/// Runs the case with each seed. The controller restarts once, so that it also lists what it has
/// first seen in a watch.
async fn check<T: std::fmt::Debug>(case: &Case, controller: impl AsyncFn(Runtime) -> T) {
    let times = env::var("MODEL_TIMES").map_or(1, |times| times.parse().unwrap());
    for seed in 0..SEEDS * times {
        println!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let store = Arc::new(Mutex::new(Objects::default()));
        let path = (case.create)(&mut store.lock().unwrap());
        for number in 0..OBJECTS_AT_START {
            tenant::add_copy(&mut store.lock().unwrap(), &mut rng, number);
        }
        let start = Timestamp::now();
        let started = Instant::now();
        let now = Arc::new(move || start + started.elapsed());
        let server = ApiServer::start({
            let (store, now) = (Arc::clone(&store), Arc::clone(&now));
            move |call| reply(&store, call, now())
        });
        let runtime = || Runtime {
            requests: Requests::for_tests(server.client(), Duration::from_secs(30))
                .with_clock(now.clone()),
            readiness: Readiness::default(),
            metrics: Metrics::new("test", "0"),
            #[allow(clippy::default_trait_access, reason = "saves a dependency")]
            shutdown: Default::default(),
        };
        let restart_after = STEP * rng.u32(2..12);
        let processes = async {
            let first = tokio::time::timeout(restart_after, Box::pin(controller(runtime()))).await;
            first.unwrap_err();
            Box::pin(controller(runtime())).await
        };
        tokio::select! {
            biased;
            ended = processes => panic!("the controller ended: {ended:?}"),
            () = run_until_success(case, &store, &path, &mut rng) => {}
        }
        // The controller may write to hostile custom resources and Nodes. It must not write to a
        // hostile Pod or Job in the operation's namespace, except to evict the Pod.
        let is_foreign = |path: &str| {
            ["pods", "jobs"]
                .iter()
                .any(|plural| path.contains(&format!("/namespaces/shop/{plural}/{HOSTILE}")))
        };
        let foreign = server
            .requests()
            .into_iter()
            .filter(|call| !call.is_read() && !call.path.ends_with("/eviction"))
            .map(|call| call.path)
            .find(|path| is_foreign(path));
        assert_eq!(foreign, None, "the controller has trusted a forged owner");
    }
}

fn reply(store: &Arc<Mutex<Objects>>, call: &Call, now: Timestamp) -> Reply {
    if call.parameter("watch").is_some() {
        Reply::Watch(Arc::clone(store))
    } else if !call.is_read() && call.path.contains("/events") {
        // Not stored, so that the tenant copies only objects that a controller reads.
        Reply::Json(201, call.body.clone())
    } else {
        store.lock().unwrap().serve_at(call, now).into()
    }
}

async fn run_until_success(case: &Case, store: &Mutex<Objects>, path: &str, rng: &mut Rng) {
    let (pointer, expected) = case.success;
    for step in 1..MAX_STEPS {
        sleep(STEP).await;
        let mut store = store.lock().unwrap();
        let result = store::get(&store, path).pointer(pointer);
        if result.is_some_and(|result| result == expected) {
            return;
        }
        tenant::add_copy(&mut store, rng, OBJECTS_AT_START + step);
        if step > STEPS_ON_NODE {
            tenant::leave_node(&mut store);
        }
        if step % STEPS_PER_RESULT == 0 {
            finish_work(&mut store);
        }
    }
    panic!("no success: {:#}", store::get(&store.lock().unwrap(), path));
}

/// Lets all genuine Pods, Jobs and NodeOps of upgrades succeed.
fn finish_work(store: &mut Objects) {
    let complete = json!([{
        "type": "Complete", "status": "True", "reason": "Completed", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]);
    for path in store::paths(store, "/namespaces/") {
        let object = store::get(store, &path);
        let is_dependent = object["metadata"]["ownerReferences"].is_array();
        if path.contains(HOSTILE) || !is_dependent || !object["status"].is_null() {
            continue;
        }
        let status = match text(&object["kind"]) {
            "Pod" => pod_success(object),
            "Job" => json!({"conditions": complete}),
            "NodeOp" => json!({"phase": "Completed", "conditions": complete}),
            _ => continue,
        };
        store.write("PATCH", &path, json!({"status": status}));
    }
}

fn pod_success(pod: &Value) -> Value {
    let statuses = |field: &str| -> Value {
        let containers = pod["spec"][field].as_array().into_iter().flatten();
        let status = |container: &Value| {
            let message = match text(&container["name"]) {
                "detect" => r#"{"boot-state": "active", "release": "v3.5.0"}"#,
                "collect" => r#"{"files":[[12,"q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s"]]}"#,
                _ => "",
            };
            let state = json!({"terminated": {"exitCode": 0, "message": message}});
            json!({"name": container["name"], "state": state})
        };
        containers.map(status).collect()
    };
    json!({
        "phase": "Succeeded",
        "initContainerStatuses": statuses("initContainers"),
        "containerStatuses": statuses("containers"),
    })
}

/// Returns the object `shop/ordinary`.
fn object(api_version: &str, kind: &str, spec: &Value) -> Value {
    let metadata = json!({
        "name": "ordinary", "namespace": "shop", "generation": 1,
        "creationTimestamp": "2026-01-01T00:00:00Z",
    });
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn create_node(store: &mut Objects) -> String {
    let ready =
        json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let node = json!({
        "metadata": {"name": "worker", "labels": {"pool": "shop"}},
        "status": {"conditions": [ready], "nodeInfo": {"operatingSystem": "linux", "bootID": "1"}},
    });
    store::create(store, NODES, node)
}

#[tokio::test(start_paused = true)]
async fn node_op_completes_among_hostile_objects() {
    let create = |store: &mut Objects| {
        create_node(store);
        // A workload gives the drain a reason to read PDBs.
        let mut pod = object("v1", "Pod", &json!({"nodeName": "worker"}));
        pod["status"] = json!({"phase": "Running"});
        store::create(store, "/api/v1/namespaces/shop/pods", pod);
        let pdb = object(
            "policy/v1",
            "PodDisruptionBudget",
            &json!({"minAvailable": 0}),
        );
        let pdbs = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets";
        store::create(store, pdbs, pdb);
        let spec = json!({
            "command": ["true"], "nodeSelector": {"matchLabels": {"pool": "shop"}},
            "cordon": true,
            "drainOptions": {"enabled": true, "force": true, "deleteEmptyDirData": true},
        });
        let node_op = object("operator.kairos.io/v1alpha1", "NodeOp", &spec);
        store::create(store, &format!("{OPERATIONS}/nodeops"), node_op)
    };
    let success = ("/status/phase", "Completed");
    let args = nodeop_controller::args::Args::parse_from(["test", "--agent-image=agent"]);
    let controller =
        async |runtime| nodeop_controller::controller::run(runtime, args.clone()).await;
    check(&Case { create, success }, controller).await;
}

#[tokio::test(start_paused = true)]
async fn upgrade_completes_among_hostile_objects() {
    let create = |store: &mut Objects| {
        let spec = json!({"image": "kairos:v2", "nodeSelector": {"matchLabels": {"pool": "shop"}}});
        let upgrade = object("operator.kairos.io/v1alpha1", "NodeOpUpgrade", &spec);
        store::create(store, &format!("{OPERATIONS}/nodeopupgrades"), upgrade)
    };
    let success = ("/status/phase", "Completed");
    let args = upgrade_controller::args::Args::parse_from(["test"]);
    let controller =
        async |runtime| upgrade_controller::controller::run(runtime, args.clone()).await;
    check(&Case { create, success }, controller).await;
}

#[tokio::test(start_paused = true)]
async fn node_config_completes_among_hostile_objects() {
    let create = |store: &mut Objects| {
        let spec = json!({"cloudConfigRef": {"name": "tuning"}, "concurrency": 2});
        let config = object("operator.kairos.io/v1alpha1", "NodeConfig", &spec);
        store::create(store, &format!("{OPERATIONS}/nodeconfigs"), config)
    };
    let success = ("/status/phase", "Completed");
    let args = upgrade_controller::args::Args::parse_from(["test"]);
    let controller =
        async |runtime| upgrade_controller::controller::run(runtime, args.clone()).await;
    check(&Case { create, success }, controller).await;
}

#[tokio::test(start_paused = true)]
async fn build_completes_among_hostile_objects() {
    let create = |store: &mut Objects| {
        let container = json!({"name": "upload", "image": "upload"});
        let exporter = json!({"template": {"spec": {"containers": [container]}}});
        let spec = json!({"imageName": "kairos:v2", "iso": true, "exporters": [exporter]});
        let artifact = object("build.kairos.io/v1alpha2", "OSArtifact", &spec);
        let artifacts = "/apis/build.kairos.io/v1alpha2/namespaces/shop/osartifacts";
        store::create(store, artifacts, artifact)
    };
    let success = ("/status/phase", "Ready");
    let flags = [
        "test",
        "--worker-image=worker",
        "--default-kairos-version=v1.0.0",
    ];
    let args = artifact_controller::args::Args::parse_from(flags).controller;
    let controller =
        async |runtime| artifact_controller::controller::run(runtime, args.clone()).await;
    check(&Case { create, success }, controller).await;
}

#[tokio::test(start_paused = true)]
async fn node_is_labeled_among_hostile_objects() {
    let case = Case {
        create: create_node,
        success: ("/metadata/labels/kairos.io~1release", "v3.5.0"),
    };
    let args = node_labeller::args::Args::parse_from(["test", "--detect-image=detect"]);
    let controller = async |runtime| node_labeller::controller::run(runtime, args.clone()).await;
    check(&case, controller).await;
}
