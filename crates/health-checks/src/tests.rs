use api_types::names::LABEL_HEALTH_CHECKS;
use fake_apiserver::{ApiServer, Call, Reply};
use k8s_openapi::api::rbac::v1::ClusterRole;
use serde_json::{Value, json};

use super::*;

const HEALTHY: &str = "object.status.ceph.health == 'HEALTH_OK'";
const KIND: &str = "/apis/ceph.rook.io/v1";
const CLUSTER: &str = "/apis/ceph.rook.io/v1/namespaces/rook-ceph/cephclusters/main";

/// Returns requests to a mocked API server that serves the kinds of Rook and `answer`.
fn server(answer: impl Fn(&Call) -> (u16, Value) + Send + 'static) -> (Requests, ApiServer) {
    slow_server(Duration::ZERO, answer)
}

/// Like `server`, with a delay before each response.
fn slow_server(
    delay: Duration,
    answer: impl Fn(&Call) -> (u16, Value) + Send + 'static,
) -> (Requests, ApiServer) {
    let server = ApiServer::start(move |call| {
        let (code, body) = if call.path == KIND {
            let kind = |kind: &str, name: &str, namespaced: bool| {
                json!({"kind": kind, "name": name, "singularName": "", "namespaced": namespaced,
                    "verbs": ["get", "list"]})
            };
            let resources = [kind("CephCluster", "cephclusters", true)];
            let list = json!({"kind": "APIResourceList", "apiVersion": "v1",
                "groupVersion": "ceph.rook.io/v1", "resources": resources});
            (200, list)
        } else {
            answer(call)
        };
        if delay.is_zero() {
            Reply::Json(code, body)
        } else {
            Reply::Later(delay, code, body)
        }
    });
    let requests = Requests::for_tests(server.client(), Duration::from_secs(5));
    (requests, server)
}

fn cluster(name: &str, health: &str) -> Value {
    json!({"metadata": {"name": name, "namespace": "rook-ceph"},
        "status": {"ceph": {"health": health}}})
}

fn rejection(code: u16) -> (u16, Value) {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code,
        "reason": "", "message": "rejected"});
    (code, status)
}

fn check(kind: &str, namespace: Option<&str>, name: Option<&str>) -> HealthCheck {
    HealthCheck {
        api_version: "ceph.rook.io/v1".to_owned(),
        kind: kind.to_owned(),
        namespace: namespace.map(str::to_owned),
        name: name.map(str::to_owned),
        expression: HEALTHY.to_owned(),
    }
}

fn main_cluster() -> HealthCheck {
    check("CephCluster", Some("rook-ceph"), Some("main"))
}

/// Reads the objects, and returns the message about the first problem.
async fn problem(checks: &HealthChecks, requests: &Requests, read: &[HealthCheck]) -> String {
    match settled(checks, requests, read).await {
        Health::Failed(message) => message,
        other => panic!("{other:?}"),
    }
}

/// Polls every second until the checks have a result.
async fn settled(checks: &HealthChecks, requests: &Requests, read: &[HealthCheck]) -> Health {
    for _ in 0..1000 {
        match checks.result(requests, read).await {
            Health::Pending => tokio::time::sleep(Duration::from_secs(1)).await,
            health => return health,
        }
    }
    Health::Pending
}

#[tokio::test(start_paused = true)]
async fn slow_checks_run_once_in_background() {
    let delay = Duration::from_secs(3);
    let (requests, server) = slow_server(delay, |_| (200, cluster("main", "HEALTH_OK")));
    let checks = HealthChecks::default();
    let many = vec![main_cluster(); 16];
    let started = Instant::now();
    for _ in 0..3 {
        assert_eq!(checks.result(&requests, &many).await, Health::Pending);
    }
    assert!(started.elapsed() < delay);
    assert_eq!(settled(&checks, &requests, &many).await, Health::Passed);
    assert_eq!(checks.result(&requests, &many).await, Health::Passed);
    assert_eq!(server.paths().len(), 2 * many.len());
    // An expired pass is not reused.
    tokio::time::advance(INTERVAL).await;
    assert_eq!(checks.result(&requests, &many).await, Health::Pending);
}

#[tokio::test(start_paused = true)]
async fn failing_check_reads_only_its_unhealthy_object() {
    let clusters = Arc::new(Mutex::new(vec![
        cluster("main", "HEALTH_WARN"),
        cluster("other", "HEALTH_WARN"),
    ]));
    let stored = Arc::clone(&clusters);
    let (requests, server) = server(move |call| {
        let stored = stored.lock();
        if call.path.ends_with("/cephclusters") {
            return (200, json!({"metadata": {}, "items": *stored}));
        }
        stored
            .iter()
            .find(|object| object["metadata"]["name"] == call.name())
            .map_or(rejection(404), |object| (200, object.clone()))
    });
    let checks = HealthChecks::default();
    let all = [check("CephCluster", None, None)];
    let next_result = async || {
        tokio::time::advance(INTERVAL).await;
        let health = checks.result(&requests, &all).await;
        let paths = server.paths();
        let lists = paths.iter().filter(|path| path.ends_with("/cephclusters"));
        (health, lists.count())
    };
    let (first, _) = next_result().await;
    assert!(matches!(&first, Health::Failed(why) if why.contains("rook-ceph/main")));
    for _ in 0..5 {
        assert_eq!(next_result().await, (first.clone(), 1));
    }
    // The recovery of that object says nothing about the others, and neither does its deletion.
    clusters.lock()[0] = cluster("main", "HEALTH_OK");
    let second = next_result().await;
    assert!(matches!(&second, (Health::Failed(why), 2) if why.contains("rook-ceph/other")));
    clusters.lock().pop();
    assert_eq!(next_result().await, (Health::Passed, 3));
}

#[tokio::test(start_paused = true)]
async fn fast_check_overtakes_slow_checks() {
    // A list without an end runs until the deadline of its check.
    let endless = json!({"metadata": {"continue": "more"}, "items": [cluster("a", "HEALTH_OK")]});
    let (slow_requests, _slow_server) =
        slow_server(Duration::from_secs(1), move |_| (200, endless.clone()));
    let (requests, _server) = server(|_| (200, cluster("main", "HEALTH_OK")));
    let checks = HealthChecks::default();
    let slow = ["a", "b", "c", "d"].map(|namespace| [check("CephCluster", Some(namespace), None)]);
    for check in &slow {
        checks.ensure_run(&slow_requests, check).unwrap();
    }
    let fast = [main_cluster()];
    let started = Instant::now();
    assert_eq!(settled(&checks, &requests, &fast).await, Health::Passed);
    assert!(started.elapsed() <= 5 * SLOW_AFTER);

    // While they queue for the slow slot, they delay nothing.
    tokio::time::sleep(INTERVAL).await;
    let started = Instant::now();
    assert_eq!(checks.result(&requests, &fast).await, Health::Passed);
    assert_eq!(started.elapsed(), Duration::ZERO);
    for check in &slow {
        let message = problem(&checks, &slow_requests, check).await;
        assert!(message.contains("needs more than 30 s"), "{message}");
    }

    // Their next runs do not even start in the fast slot.
    tokio::time::sleep(INTERVAL_AFTER_LIMIT).await;
    for check in &slow {
        checks.ensure_run(&slow_requests, check).unwrap();
    }
    let started = Instant::now();
    assert_eq!(checks.result(&requests, &fast).await, Health::Passed);
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn failure_persists_during_next_run() {
    let delay = Duration::from_secs(3);
    let (requests, _server) = slow_server(delay, |_| (200, cluster("main", "HEALTH_ERR")));
    let checks = HealthChecks::default();
    let one = [main_cluster()];
    let failed = Health::Failed(problem(&checks, &requests, &one).await);
    tokio::time::advance(INTERVAL).await;
    assert_eq!(checks.result(&requests, &one).await, failed);
}

#[tokio::test(start_paused = true)]
async fn object_is_read_once_per_interval() {
    let health = Arc::new(Mutex::new("HEALTH_WARN"));
    let current = Arc::clone(&health);
    let (requests, server) = server(move |_| (200, cluster("main", *current.lock())));
    let checks = HealthChecks::default();
    let one = [main_cluster()];
    let first = problem(&checks, &requests, &one).await;
    assert_eq!(
        first,
        format!(
            "Waiting for CephCluster rook-ceph/main: {HEALTHY} is false. Repair that object, or \
             edit spec.healthChecks."
        )
    );
    *health.lock() = "HEALTH_OK";
    assert_eq!(problem(&checks, &requests, &one).await, first);
    tokio::time::advance(INTERVAL).await;
    assert_eq!(settled(&checks, &requests, &one).await, Health::Passed);
    assert_eq!(server.paths(), [KIND, CLUSTER, KIND, CLUSTER]);
}

#[tokio::test]
async fn unnamed_check_covers_every_object() {
    let (requests, _) = server(|call| {
        let (items, next) = if call.query.contains("continue=second") {
            (vec![cluster("c", "HEALTH_ERR")], "")
        } else if call.path.contains("/namespaces/") {
            (vec![], "")
        } else {
            let items = ["a", "b"].map(|name| cluster(name, "HEALTH_OK"));
            (items.into(), "second")
        };
        (200, json!({"metadata": {"continue": next}, "items": items}))
    });
    let checks = HealthChecks::default();
    let all = [check("CephCluster", None, None)];
    let unhealthy = problem(&checks, &requests, &all).await;
    assert!(unhealthy.contains("CephCluster rook-ceph/c"), "{unhealthy}");
    let none = [check("CephCluster", Some("empty"), None)];
    assert_eq!(settled(&checks, &requests, &none).await, Health::Passed);
}

#[tokio::test]
async fn missing_permission_points_to_documented_role() {
    let (requests, _) = server(|_| rejection(403));
    let checks = HealthChecks::default();
    let message = problem(&checks, &requests, &[main_cluster()]).await;
    for part in [
        "get and list on cephclusters in the API group \"ceph.rook.io\"",
        "docs/rollouts.md",
    ] {
        assert!(message.contains(part), "{message}");
    }
    let granted = include_str!("../../../docs/rollouts.md")
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml\n"))
        .find(|block| block.contains("kind: ClusterRole\n"))
        .unwrap();
    let granted: ClusterRole = serde_saphyr::from_str(granted).unwrap();
    assert_eq!(
        granted.metadata.labels.unwrap()[LABEL_HEALTH_CHECKS],
        "true"
    );
    let rule = &granted.rules.unwrap()[0];
    assert_eq!(rule.api_groups, Some(vec!["ceph.rook.io".to_owned()]));
    assert_eq!(rule.resources, Some(vec!["cephclusters".to_owned()]));
    assert_eq!(rule.verbs, ["get", "list"]);
    let chart = include_str!("../../../charts/kairos-operator/templates/nodeop/cluster-role.yaml");
    assert!(chart.contains(&format!("{LABEL_HEALTH_CHECKS}: \"true\"")));
    assert!(chart.contains(USER));
}

#[tokio::test]
async fn errors_are_reported_with_remedy() {
    let (requests, _) = server(|_| rejection(404));
    let unknown = HealthCheck {
        api_version: "rook.io/v1".to_owned(),
        ..main_cluster()
    };
    let invalid = HealthCheck {
        expression: "object.status.ready = true".to_owned(),
        ..main_cluster()
    };
    let namespace = Some("rook-ceph");
    for (check, text) in [
        (main_cluster(), "rook-ceph/main does not exist. Create it"),
        (unknown, "no kind CephCluster in rook.io/v1. Correct it"),
        (
            check("CephClustr", namespace, None),
            "no kind CephClustr in ceph.rook.io/v1",
        ),
        (
            check("CephCluster", namespace, Some("main/../../secrets/x")),
            "name is invalid",
        ),
        (
            check("CephCluster", Some("a?watch=true"), None),
            "name is invalid",
        ),
        (invalid, "invalid in line 1, column 21"),
    ] {
        let checks = HealthChecks::default();
        let problem = problem(&checks, &requests, &[check]).await;
        assert!(problem.contains(text), "{problem}");
    }
}
