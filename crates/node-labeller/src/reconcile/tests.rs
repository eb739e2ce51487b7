use std::sync::Arc;

use clap::Parser as _;
use fake_apiserver::{ApiServer, Call, Objects, Reply, cache, merge};
use k8s_openapi::api::core::v1::NodeSystemInfo;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::Requests;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};

use super::*;
use crate::args::Args;
use crate::decide::POD_TIMEOUT;
use crate::detections::Detections;
use crate::metrics::Metrics;

const NODE: &str = "/api/v1/nodes/worker";
const POD: &str = "/api/v1/namespaces/kairos-operator-detect/pods/detect-uid";
const KAIROS: &str = r#"{"boot-state": "active", "release": "v3.5.0"}"#;

/// Runs before the API server serves a request, and may reply in its place.
type Interceptor = Box<dyn FnMut(&Call, &mut Objects) -> Option<Reply> + Send>;

/// An API server with one Node that needs a detection, and a controller.
struct Fixture {
    objects: Arc<Mutex<Objects>>,
    interceptor: Arc<Mutex<Interceptor>>,
    server: ApiServer,
    context: Context,
}

impl Fixture {
    fn new() -> Self {
        let system = NodeSystemInfo {
            operating_system: "linux".to_owned(),
            ..NodeSystemInfo::default()
        };
        let node = json!({
            "metadata": {"name": "worker", "uid": "uid", "resourceVersion": "initial"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": system},
        });
        let objects = Arc::new(Mutex::new(Objects::from([(NODE, node)])));
        let interceptor: Arc<Mutex<Interceptor>> = Arc::new(Mutex::new(Box::new(|_, _| None)));
        let server = ApiServer::start({
            let objects = Arc::clone(&objects);
            let interceptor = Arc::clone(&interceptor);
            move |call| {
                let mut objects = objects.lock();
                let reply = interceptor.lock()(call, &mut objects);
                reply.unwrap_or_else(|| serve(call, &mut objects))
            }
        });
        let context = Context {
            requests: Requests::for_tests(server.client(), Duration::from_secs(15))
                .with_clock(Arc::new(|| Timestamp::UNIX_EPOCH)),
            settings: Args::parse_from(["node-labeller", "--detect-image=detect"]),
            metrics: Metrics::register(&mut Registry::default()),
            detections: Detections::default(),
        };
        Self {
            objects,
            interceptor,
            server,
            context,
        }
    }

    /// Returns a fixture whose detection Pod is pending.
    async fn with_pod() -> Self {
        let fixture = Self::new();
        assert_eq!(fixture.settle().await, Next::After(POD_TIMEOUT));
        fixture
    }

    fn intercept(
        &self,
        interceptor: impl FnMut(&Call, &mut Objects) -> Option<Reply> + Send + 'static,
    ) {
        *self.interceptor.lock() = Box::new(interceptor);
    }

    fn get(&self, path: &str) -> Value {
        self.objects.lock().get(path).cloned().unwrap_or_default()
    }

    fn change(&self, path: &str, change: &Value) {
        merge(self.objects.lock().objects.get_mut(path).unwrap(), change);
    }

    fn node(&self) -> Node {
        operator_runtime::untrusted::from_json(&self.get(NODE)).unwrap()
    }

    fn label(&self, name: &str) -> Value {
        self.get(NODE)["metadata"]["labels"][format!("kairos.io/{name}")].take()
    }

    fn report(&self, message: &str) {
        let container = json!({"name": "detect", "image": "", "imageID": "", "ready": false,
            "restartCount": 0, "state": {"terminated": {"exitCode": 0, "message": message}}});
        self.change(POD, &json!({"status": {"containerStatuses": [container]}}));
    }

    /// Reconciles more often than any sequence of steps needs, and returns the last result.
    async fn settle(&self) -> Next {
        for _ in 0..8 {
            reconcile(&self.node(), &self.context).await.unwrap();
        }
        reconcile(&self.node(), &self.context).await.unwrap()
    }

    /// Returns the objects that the controller has tried to create as this resource.
    fn created(&self, resource: &str) -> Vec<Value> {
        self.server
            .requests()
            .into_iter()
            .filter(|call| call.method == "POST" && call.path.ends_with(resource))
            .map(|call| call.body)
            .collect()
    }

    /// Asserts that the one detection has failed for this cause, and is retried after a delay.
    async fn assert_fails_with(&self, cause: &str) {
        let next = self.settle().await;
        assert_eq!(next, Next::After(Duration::from_secs(10)));
        let events = self.created("events");
        assert_eq!(events.len(), 1);
        assert!(
            events[0]["note"].as_str().unwrap().contains(cause),
            "{events:?}"
        );
        assert_eq!(self.created("pods").len(), 1);
        assert!(self.get(POD).is_null());
    }
}

/// Serves a request. There is at most one object of each kind to list.
fn serve(call: &Call, objects: &mut Objects) -> Reply {
    if !call.is_read() {
        return objects.serve(call).into();
    }
    let path = if call.path.ends_with("/pods") {
        POD
    } else {
        NODE
    };
    let items = Vec::from_iter(objects.get(path));
    Reply::Json(200, json!({"metadata": {}, "items": items}))
}

#[tokio::test(start_paused = true)]
async fn node_is_labeled_once_then_idle() {
    let fixture = Fixture::with_pod().await;
    let stale = fixture.node();
    fixture.report(KAIROS);
    fixture.settle().await;
    assert_eq!(fixture.label("release"), "v3.5.0");
    assert!(fixture.get(POD).is_null());
    for _ in 0..4 {
        reconcile(&stale, &fixture.context).await.unwrap();
    }
    assert_eq!(fixture.created("pods").len(), 1, "the cache was stale");
    let requests = fixture.server.requests().len();
    let next = fixture.settle().await;
    assert_eq!(next, Next::After(Duration::from_hours(24)));
    assert_eq!(fixture.server.requests().len(), requests);
    assert_eq!(fixture.context.detections.nodes(), []);
}

#[tokio::test(start_paused = true)]
async fn unknown_boot_state_starts_pod_with_markers() {
    let fixture = Fixture::with_pod().await;
    for expected in [Value::Null, json!("unknown")] {
        fixture.report(r#"{"boot-state": "unknown"}"#);
        fixture.settle().await;
        assert_eq!(fixture.label("boot-state"), expected);
    }
    let pods = fixture.created("pods");
    assert_eq!(
        pods.iter()
            .map(|pod| pod.to_string().contains("/run/cos"))
            .collect::<Vec<_>>(),
        [false, true]
    );
}

#[tokio::test(start_paused = true)]
async fn pod_timeout_fails_detection() {
    let fixture = Fixture::with_pod().await;
    tokio::time::advance(POD_TIMEOUT).await;
    fixture
        .assert_fails_with("not finished within 10 minutes")
        .await;
}

#[tokio::test(start_paused = true)]
async fn deleted_pod_fails_detection() {
    let fixture = Fixture::with_pod().await;
    fixture.objects.lock().objects.remove(POD);
    fixture.assert_fails_with("another client deleted").await;
}

#[tokio::test(start_paused = true)]
async fn rejected_pod_fails_detection() {
    let fixture = Fixture::new();
    fixture.intercept(|call, _| {
        let creates_pod = call.method == "POST" && call.path.ends_with("/pods");
        creates_pod.then(|| Reply::rejection(403, "Forbidden"))
    });
    fixture.assert_fails_with("failed to create pod").await;
}

#[tokio::test(start_paused = true)]
async fn pod_security_rejection_names_namespace_label() {
    let fixture = Fixture::new();
    fixture.intercept(|call, _| {
        let message = "pods \"detect-uid\" is forbidden: violates PodSecurity \"baseline:latest\"";
        let body = json!({"kind": "Status", "code": 403, "message": message});
        let creates_pod = call.method == "POST" && call.path.ends_with("/pods");
        creates_pod.then_some(Reply::Json(403, body))
    });
    let command = "kubectl label namespace kairos-operator-detect --overwrite \
                   pod-security.kubernetes.io/enforce=privileged";
    fixture.assert_fails_with(command).await;
}

#[tokio::test(start_paused = true)]
async fn reboot_or_controller_restart_discards_result() {
    let mut fixture = Fixture::with_pod().await;
    fixture.report(KAIROS);
    fixture.change(NODE, &json!({"status": {"nodeInfo": {"bootID": "next"}}}));
    fixture.settle().await;
    fixture.report(KAIROS);
    fixture.context.detections = Detections::default();
    fixture.settle().await;
    assert!(fixture.label("release").is_null());
    assert_eq!(fixture.created("pods").len(), 3);
    assert_eq!(fixture.created("events"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn stale_boot_id_does_not_cancel_detection() {
    let fixture = Fixture::new();
    let stale = fixture.node();
    fixture.change(NODE, &json!({"status": {"nodeInfo": {"bootID": "next"}}}));
    for _ in 0..8 {
        reconcile(&stale, &fixture.context).await.unwrap();
    }
    assert_eq!(fixture.created("pods").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn failed_patch_is_retried_without_new_pod() {
    let fixture = Fixture::with_pod().await;
    fixture.report(KAIROS);
    fixture
        .intercept(|call, _| (call.method == "PATCH").then(|| Reply::rejection(403, "Forbidden")));
    reconcile(&fixture.node(), &fixture.context).await.unwrap();
    assert!(reconcile(&fixture.node(), &fixture.context).await.is_err());
    fixture.intercept(|_, _| None);
    fixture.settle().await;
    assert_eq!(fixture.label("release"), "v3.5.0");
    assert_eq!(fixture.created("pods").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn pod_of_disabled_or_removed_node_is_deleted() {
    let fixture = Fixture::with_pod().await;
    let labels = json!({"kairos.io/managed": "false"});
    fixture.change(NODE, &json!({"metadata": {"labels": labels}}));
    assert_eq!(fixture.settle().await, Next::OnChange);
    assert!(fixture.get(POD).is_null());

    let mut replaced = fixture.node();
    replaced.metadata.uid = Some("another".to_owned());
    for remaining in [Vec::new(), vec![replaced]] {
        let fixture = Fixture::with_pod().await;
        sweep(&fixture.context, &cache([fixture.node()])).await;
        assert!(!fixture.get(POD).is_null());
        sweep(&fixture.context, &cache(remaining)).await;
        assert!(fixture.get(POD).is_null());
        assert_eq!(fixture.context.detections.nodes(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn node_deletion_cancels_detection_immediately() {
    let fixture = Fixture::with_pod().await;
    let nodes = cache(Vec::<Node>::new());
    let node_removed = Notify::new();
    for is_deleted in [false, true] {
        let sweeps = run_sweeps(&fixture.context, &nodes, &node_removed);
        timeout(SWEEP_INTERVAL / 2, sweeps).await.unwrap_err();
        assert_eq!(fixture.get(POD).is_null(), is_deleted);
        node_removed.notify_one();
    }
}

/// Runs a detection, and applies `change` to the Node just before the first write to it. Returns
/// the release label afterwards.
async fn release_after(change: Value) -> Value {
    let fixture = Fixture::with_pod().await;
    fixture.report(KAIROS);
    let mut change = Some(change);
    fixture.intercept(move |call, objects| {
        if call.method != "PATCH" {
            return None;
        }
        let change = change.take()?;
        let node = objects.objects.get_mut(NODE).unwrap();
        node["metadata"]["resourceVersion"] = json!("changed");
        merge(node, &change);
        None
    });
    let cached = fixture.node();
    for expected in [Duration::ZERO, AFTER_CONFLICT] {
        let next = reconcile(&cached, &fixture.context).await.unwrap();
        assert_eq!(next, Next::After(expected));
    }
    reconcile(&cached, &fixture.context).await.unwrap();
    fixture.label("release")
}

#[tokio::test(start_paused = true)]
async fn labels_are_written_after_conflict() {
    assert_eq!(release_after(json!({})).await, "v3.5.0");
}

#[tokio::test(start_paused = true)]
async fn disabled_or_replaced_node_gets_no_labels() {
    let disabled = json!({"metadata": {"labels": {"kairos.io/managed": "false"}}});
    assert!(release_after(disabled).await.is_null());
    let replaced = json!({"metadata": {"uid": "another"}});
    assert!(release_after(replaced).await.is_null());
}

#[tokio::test(start_paused = true)]
async fn pod_with_forged_owner_is_ignored() {
    for part in ["kind", "name", "uid"] {
        let fixture = Fixture::with_pod().await;
        let mut owners = fixture.get(POD)["metadata"]["ownerReferences"].take();
        owners[0][part] = json!("forged");
        fixture.change(POD, &json!({"metadata": {"ownerReferences": owners}}));
        fixture.report(KAIROS);
        fixture.assert_fails_with("deleted the Pod").await;
        assert!(fixture.label("release").is_null(), "{part}");
    }
}
