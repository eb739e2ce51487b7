//! Tests that a health check reads only what health checks are permitted to read, and cannot hang
//! the controller.

use std::fs;

use e2e::supervisor::ProcessHandle;
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::fixture::{Fixture, NODEOP_CONTROLLER, TENANT, log, peak_memory};

const PASSWORD: &str = "hunter2";
const ALLOW_PODS: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: health-checks-pods
  labels: {operator.kairos.io/health-checks: 'true'}
rules:
- {apiGroups: [''], resources: [pods], verbs: [get, list]}
";

/// Returns the fields of a spec that checks the tenant's Pods, or the one with this name.
fn check(name: Option<&str>, expression: &str) -> Value {
    json!({"healthChecks": [{
        "apiVersion": "v1", "kind": "Pod", "namespace": TENANT, "name": name,
        "expression": expression,
    }]})
}

/// Returns the IDs of the controller's child processes.
fn children(controller: &ProcessHandle) -> Vec<String> {
    let parent = format!("\nPPid:\t{}\n", controller.pid());
    fs::read_dir("/proc")
        .unwrap()
        .map(Result::unwrap)
        .filter(|process| {
            let status = fs::read_to_string(process.path().join("status"));
            status.is_ok_and(|status| status.contains(&parent))
        })
        .map(|child| child.file_name().into_string().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn check_hides_values_and_stops_at_limits() {
    let fixture = Fixture::start().await;
    let controller = fixture.start_controller(NODEOP_CONTROLLER).await;
    let container = json!({"name": "a", "image": "a", "env": [{"name": "P", "value": PASSWORD}]});
    let pod = json!({"metadata": {"name": "db"}, "spec": {"containers": [container]}});
    let path = format!("/api/v1/namespaces/{TENANT}/pods");
    fixture.post(&path, &pod).await;

    // The controller itself may read Pods, but a health check may not until that is allowed.
    let leak = "{1:1}[object.spec.containers[0].env[0].value] == 1";
    for (name, pod) in [("get", Some("db")), ("list", None)] {
        fixture.create_node_op(name, check(pod, leak)).await;
        let node_op = fixture.status_has(name, "message", "Health check").await;
        let message = node_op["status"]["message"].as_str().unwrap();
        assert!(message.contains("not permitted to read"), "{message}");
    }
    fixture.cluster.apply_yaml(ALLOW_PODS).await.unwrap();
    for name in ["get", "list"] {
        let node_op = fixture.status_has(name, "message", "a computed key").await;
        assert!(!node_op["status"].to_string().contains(PASSWORD));
    }
    let events = Api::<Event>::namespaced(fixture.client.clone(), fixture.namespace.name());
    let events = events.list(&ListParams::default()).await.unwrap();
    assert!(!json!(events.items).to_string().contains(PASSWORD));
    assert!(!log(&controller).contains(PASSWORD));

    let nested_all = "[0,1,2,3,4,5,6,7,8,9].all(a,".repeat(12) + "true" + &")".repeat(12);
    let doubling = "['x']".to_owned() + &".map(a,a+a)".repeat(38) + "==[]";
    fixture
        .create_node_op("loops", check(None, &nested_all))
        .await;
    fixture
        .create_node_op("doubles", check(None, &doubling))
        .await;
    let passes = check(None, "object.metadata.name == 'db'");
    fixture.create_node_op("ordinary", passes).await;
    fixture.status_has("ordinary", "phase", "Completed").await;
    // Whether the CPU time limit or the deadline is reached first depends on the load.
    fixture
        .status_has("loops", "message", "the expression needs more than")
        .await;
    fixture
        .status_has("doubles", "message", "more than 48 MiB of memory")
        .await;
    // The failing checks of "get" and "list" start a short process every ten seconds.
    let is_idle = e2e::wait::until(async || children(&controller).is_empty()).await;
    assert!(is_idle, "{:?}", children(&controller));
    assert!(peak_memory(&controller) < 100);
}
