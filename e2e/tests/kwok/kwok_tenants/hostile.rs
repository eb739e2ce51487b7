//! Feeds generated hostile objects to all controllers, before they start and while they work.

use api_types::names::{LABEL_ARTIFACT, LABEL_NODE, LABEL_NODEOP, LABEL_NODEOPUPGRADE};
use e2e::operator::{CONTROLLERS, NAMESPACE};
use e2e::tasks::Tasks;
use fastrand::Rng;
use serde_json::{Value, json};

use super::fixture::{Fixture, NODEOP_CONTROLLER, TENANT, log};

/// Text in the tenant's objects that must not reach a log.
const PRIVATE: &str = "private-command-of-the-tenant";
/// Times that the API server accepts. jiff rejects the first, and overflows next to the second.
const TIMES: [&str; 3] = [
    "9999-12-31T23:59:59Z",
    "9999-12-30T21:59:59Z",
    "0001-01-01T00:00:01Z",
];

/// Returns the collection path, `apiVersion`, kind and body of each kind that a controller reads.
fn kinds(time: &str) -> Vec<(String, &'static str, &'static str, Value)> {
    let container = json!({"name": "nodeop", "image": "a", "command": [PRIVATE]});
    // The Pod is never scheduled. Otherwise it could delay a drain, which a tenant is allowed to
    // do.
    let pod = json!({"restartPolicy": "Never", "schedulerName": "none", "containers": [container]});
    let template = json!({"metadata": {"creationTimestamp": time}, "spec": pod});
    let nowhere = json!({"matchLabels": {"no": "node"}});
    let size = json!({"storage": "1Gi"});
    let modes = json!(["ReadWriteOnce"]);
    let condition = json!({"type": "Ready", "status": "True", "lastTransitionTime": time});
    let about = json!({"kind": "Pod", "namespace": TENANT, "name": "a"});
    let ours = "operator.kairos.io/v1alpha1";
    let namespaced = [
        ("v1", "Pod", json!({"spec": pod})),
        (
            "v1",
            "Event",
            json!({"involvedObject": about, "lastTimestamp": time}),
        ),
        (
            "v1",
            "PersistentVolumeClaim",
            json!({"spec": {"accessModes": modes, "resources": {"requests": size}}}),
        ),
        (
            "batch/v1",
            "Job",
            json!({"spec": {"suspend": true, "template": template}}),
        ),
        (
            "policy/v1",
            "PodDisruptionBudget",
            json!({"spec": {"selector": {}}}),
        ),
        (
            ours,
            "NodeOp",
            json!({"spec": {"command": [PRIVATE], "nodeSelector": nowhere}}),
        ),
        (
            ours,
            "NodeOpUpgrade",
            json!({"spec": {"image": "a", "nodeSelector": nowhere}}),
        ),
        (
            ours,
            "NodeConfig",
            json!({"spec": {"cloudConfig": format!("name: {PRIVATE}"), "nodeSelector": nowhere}}),
        ),
        (
            "build.kairos.io/v1alpha2",
            "OSArtifact",
            json!({"spec": {"imageName": "a", "iso": true, "volume": {"storageClassName": "no"}}}),
        ),
    ];
    let volume = json!({"accessModes": modes, "capacity": size, "hostPath": {"path": "/no"}});
    let cluster_scoped = [
        ("v1", "Node", json!({"status": {"conditions": [condition]}})),
        ("v1", "PersistentVolume", json!({"spec": volume})),
    ];
    let with_path = |scope: &str, (version, kind, body): (&'static str, &'static str, Value)| {
        let root = if version == "v1" { "api" } else { "apis" };
        let path = format!("/{root}/{version}{scope}/{}s", kind.to_lowercase());
        (path, version, kind, body)
    };
    let in_tenant = format!("/namespaces/{TENANT}");
    let namespaced = namespaced.map(|kind| with_path(&in_tenant, kind));
    let cluster_scoped = cluster_scoped.map(|kind| with_path("", kind));
    namespaced.into_iter().chain(cluster_scoped).collect()
}

/// Returns `managedFields` with this time, nested deeper than `serde_json` reads.
fn managed_fields(version: &str, time: &str, depth: usize) -> Value {
    let nested = (0..depth).fold(json!({}), |inner, _| json!({"f:a": inner}));
    json!([{
        "manager": "tenant", "operation": "Update", "apiVersion": version, "time": time,
        "fieldsType": "FieldsV1", "fieldsV1": {"f:metadata": nested},
    }])
}

/// Creates one object of each kind for each time. All claim to belong to `victim` on its node.
async fn create_hostile_objects(fixture: &Fixture, victim: &Value, random: &mut Rng) {
    let name = &victim["metadata"]["name"];
    let owner = json!({
        "apiVersion": victim["apiVersion"], "kind": "NodeOp", "name": name,
        "uid": victim["metadata"]["uid"], "controller": true,
    });
    for time in TIMES {
        for (path, version, kind, mut object) in kinds(time) {
            let mut labels = json!({
                LABEL_NODEOP: name, LABEL_NODEOPUPGRADE: name, LABEL_ARTIFACT: name,
                LABEL_NODE: "chosen",
            });
            for index in 0..random.choice([0, 0, 5000]).unwrap() {
                labels[format!("label-{index}")] = json!("");
            }
            let padding = "<".repeat(random.choice([0, 200_000]).unwrap());
            object["apiVersion"] = json!(version);
            object["kind"] = json!(kind);
            object["metadata"] = json!({
                "name": format!("hostile-{}", random.u32(..)),
                "labels": labels,
                "annotations": {"padding": padding},
                "managedFields": managed_fields(version, time, random.choice([1, 200]).unwrap()),
            });
            if path.contains(TENANT) && random.bool() {
                object["metadata"]["ownerReferences"] = json!([owner]);
                // The garbage collector deletes an object whose owner is in another namespace.
                object["metadata"]["finalizers"] = json!(["example.com/keep"]);
            }
            fixture.post(&path, &object).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_finish_among_hostile_objects() {
    let fixture = Fixture::start().await;
    let mut random = Rng::with_seed(1);
    fixture
        .create_node_op("victim", json!({"paused": true}))
        .await;
    let api = e2e::tasks::objects(&fixture.client, fixture.namespace.name(), "NodeOp");
    let victim = json!(api.get("victim").await.unwrap());
    create_hostile_objects(&fixture, &victim, &mut random).await;
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases");
    for name in ["ce9721c3.kairos.io", NODEOP_CONTROLLER] {
        let managed = managed_fields("coordination.k8s.io/v1", TIMES[0], 1);
        let spec = json!({"renewTime": "9999-12-31T23:59:59.000000Z"});
        let lease = json!({"metadata": {"name": name, "managedFields": managed}, "spec": spec});
        fixture.post(&leases, &lease).await;
    }

    let mut controllers = Vec::new();
    for name in CONTROLLERS {
        controllers.push(fixture.start_controller(name).await);
    }
    let tasks = Tasks::create(&fixture.cluster, &fixture.namespace, "ordinary").await;
    create_hostile_objects(&fixture, &victim, &mut random).await;
    fixture
        .create_node_op("drain", json!({"drainOptions": {"enabled": true}}))
        .await;
    tasks.unwrap().done().await.unwrap();
    fixture.status_has("drain", "phase", "Completed").await;

    for controller in &controllers {
        let name = controller.name();
        assert!(controller.exit().is_none(), "{}", controller.log_tail(20));
        for text in [PRIVATE, "panicked", "a watch was interrupted"] {
            let log = log(controller);
            let line = log.lines().find(|line| line.contains(text));
            assert_eq!(line, None, "{name} has logged {text}");
        }
    }
    assert!(log(&controllers[0]).contains("failed to read an object: it is too large"));
}

#[tokio::test(flavor = "multi_thread")]
async fn job_with_forged_owner_holds_no_node() {
    let fixture = Fixture::start().await;
    // With a NodeOp in the tenant's namespace, the controller caches the Jobs there.
    let (path, version, kind, mut neighbor) = kinds(TIMES[2]).swap_remove(5);
    neighbor["apiVersion"] = json!(version);
    neighbor["kind"] = json!(kind);
    neighbor["metadata"] = json!({"name": "victim"});
    fixture.post(&path, &neighbor).await;
    fixture
        .create_node_op("victim", json!({"paused": true}))
        .await;
    let api = e2e::tasks::objects(&fixture.client, fixture.namespace.name(), "NodeOp");
    let uid = api.get("victim").await.unwrap().metadata.uid;

    let (path, _, _, mut job) = kinds(TIMES[2]).swap_remove(3);
    let owner = json!({
        "apiVersion": version, "kind": kind, "name": "victim", "uid": uid, "controller": true,
    });
    job["metadata"] = json!({
        "name": "forged", "labels": {LABEL_NODEOP: "victim", LABEL_NODE: "chosen"},
        "ownerReferences": [owner], "finalizers": ["example.com/keep"],
    });
    fixture.post(&path, &job).await;

    let _controller = fixture.start_controller(NODEOP_CONTROLLER).await;
    fixture
        .create_node_op("cordon", json!({"cordon": true}))
        .await;
    fixture.status_has("cordon", "phase", "Completed").await;
}
