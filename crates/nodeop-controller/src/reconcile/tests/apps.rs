//! Helpers that add workloads, Pods, volumes and PodDisruptionBudgets to a cluster.

use super::*;

pub(super) const RECORD: &str = "operator.kairos.io/workloads";

pub(super) fn pod_path(name: &str) -> String {
    format!("/api/v1/namespaces/shop/pods/{name}")
}

pub(super) fn owner_path(kind: &str, app: &str) -> String {
    let plural = kind.to_lowercase();
    format!("/apis/apps/v1/namespaces/shop/{plural}s/{app}")
}

pub(super) fn pdb_path(app: &str) -> String {
    format!("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/{app}")
}

pub(super) fn pvc_path(name: &str) -> String {
    format!("/api/v1/namespaces/shop/persistentvolumeclaims/{name}")
}

pub(super) fn attachment_path(volume: &str) -> String {
    format!("/apis/storage.k8s.io/v1/volumeattachments/{volume}")
}

/// Adds a Ready Pod of the workload whose name precedes the `-` in its own.
pub(super) fn add_pod(world: &World, kind: &str, name: &str, node: &str, changes: &Value) {
    let (app, _) = name.split_once('-').unwrap();
    let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": app, "uid": app,
        "controller": true});
    let mut pod = json!({
        "metadata": {"name": name, "namespace": "shop", "uid": name, "labels": {"app": app},
            "ownerReferences": [owner], "creationTimestamp": world.now()},
        "spec": {"nodeName": node, "containers": []},
        "status": {"phase": "Running"},
    });
    if kind == "Deployment" {
        pod["metadata"]["labels"]["pod-template-hash"] = json!("first");
    }
    world.put(&pod_path(name), with(pod, changes));
    set_pod_ready(world, name, true);
}

/// Adds a workload with the Pods `APP-0`, `APP-1` and so on, on these nodes.
pub(super) fn deploy(world: &World, kind: &str, app: &str, nodes: &[&str], changes: &Value) {
    let owner = json!({"metadata": {"name": app, "namespace": "shop"},
        "spec": {"replicas": nodes.len(), "selector": {"matchLabels": {"app": app}},
            "template": {"spec": {}}}});
    world.put(&owner_path(kind, app), owner);
    for (index, node) in nodes.iter().enumerate() {
        add_pod(world, kind, &format!("{app}-{index}"), node, changes);
    }
}

/// Returns the label that says which template a Pod of a StatefulSet has.
pub(super) fn revision(hash: &str) -> Value {
    json!({"metadata": {"labels": {"controller-revision-hash": hash}}})
}

pub(super) fn set_pod_ready(world: &World, name: &str, is_ready: bool) {
    let status = if is_ready { "True" } else { "False" };
    let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": world.now()});
    world.patch(&pod_path(name), json!({"status": {"conditions": [ready]}}));
}

/// Makes a Pod Ready again after a run of this many seconds that has just ended in a crash.
pub(super) fn restart_after_crash(world: &World, name: &str, seconds: i64) {
    let start = world.now() - SignedDuration::from_secs(seconds);
    let ended = json!({"exitCode": 1, "reason": "Error", "startedAt": start,
        "finishedAt": world.now()});
    let container = json!({"name": "app", "restartCount": 1, "lastState": {"terminated": ended}});
    world.patch(
        &pod_path(name),
        json!({"status": {"containerStatuses": [container]}}),
    );
    set_pod_ready(world, name, true);
}

/// Sets the PDB of an app. Evictions are denied if it has no Pod to spare.
pub(super) fn set_pdb(world: &World, app: &str, pdb: Pdb) {
    world.put(&pdb_path(app), pdb.for_app(app));
    world.allow_all();
    if pdb.healthy <= pdb.desired {
        for index in 0..pdb.expected {
            world.reject(&format!("/{app}-{index}/eviction"), 500);
        }
    }
}

pub(super) fn owned_by_custom_resource() -> Value {
    json!({"metadata": {"ownerReferences": [{"apiVersion": "longhorn.io/v1beta2",
        "kind": "InstanceManager", "name": "a", "uid": "i"}]}})
}

/// Makes a Pod fit no other node, as a local volume does.
pub(super) fn pinned() -> Value {
    json!({"spec": {"nodeSelector": {"disk": "local"}}})
}

pub(super) fn empty_dir() -> Value {
    json!({"spec": {"volumes": [{"name": "cache", "emptyDir": {}}]}})
}

pub(super) fn exists(world: &World, pod: &str) -> bool {
    !world.get(&pod_path(pod)).is_null()
}

/// Checks that node `a` completes after the ten seconds for which its Pods must stay Ready.
pub(super) async fn assert_completes_soon(world: &mut World) {
    world.reconcile().await.unwrap();
    world.reconcile_after(11).await;
    let entry = world.entry("a");
    assert_eq!(entry.phase, NodePhase::Completed, "{entry:?}");
    assert_eq!(warning(world, "a", "WorkloadsNotReady"), None);
    let annotations = &world.get(&node_path("a"))["metadata"]["annotations"];
    assert_eq!(annotations[RECORD], Value::Null);
}

/// Returns a cluster in which node `a` has passed its verification, but its DaemonSet Pod crashes.
pub(super) async fn broken_daemon_set(nodes: &[&str]) -> World {
    broken("DaemonSet", "agent", nodes).await
}

/// Like `broken_daemon_set`, for a workload of any kind.
pub(super) async fn broken(kind: &str, app: &str, nodes: &[&str]) -> World {
    let mut world = rolling(nodes, &json!({}));
    deploy(&world, kind, app, nodes, &empty_dir());
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, &format!("{app}-0"), false);
    pass_verification(&mut world).await;
    world
}

/// Adds a Pod that its operator keeps on the node with a closed PDB, as Longhorn does with an
/// instance manager, and CloudNativePG with a primary.
pub(super) fn deploy_managed(world: &World, app: &str, node: &str) {
    deploy(world, "InstanceManager", app, &[node], &pinned());
    set_pdb(world, app, Pdb::with_pods(1).requiring(1).healthy(1));
    let owner = json!({"apiVersion": "longhorn.io/v1beta2", "kind": "InstanceManager",
        "name": app, "uid": app, "controller": true});
    world.patch(
        &pod_path(&format!("{app}-0")),
        json!({"metadata": {"ownerReferences": [owner]}}),
    );
    world.patch(&pdb_path(app), owned_by_custom_resource());
}

/// Adds a Pod that is pinned to node `a`, and has a volume without a node affinity.
pub(super) fn deploy_with_volume(world: &World, app: &str) {
    let pvc = json!({"name": "data", "persistentVolumeClaim": {"claimName": app}});
    let changes = with(pinned(), &json!({"spec": {"volumes": [pvc]}}));
    deploy(world, "ReplicaSet", app, &["a"], &changes);
    bind_volume(world, app, &json!({}));
}

/// Adds a PersistentVolume with these fields in its spec, and its PVC of the same name.
pub(super) fn bind_volume(world: &World, name: &str, fields: &Value) {
    let metadata = json!({"namespace": "shop", "name": name});
    let spec = with(json!({"claimRef": metadata}), fields);
    let volume = json!({"metadata": {"name": name}, "spec": spec});
    world.put(&format!("/api/v1/persistentvolumes/{name}"), volume);
    let pvc = json!({"metadata": metadata, "spec": {"volumeName": name}});
    world.put(&pvc_path(name), pvc);
}

pub(super) fn attach(world: &World, volume: &str) {
    let attachment = json!({"metadata": {"name": volume}, "spec": {"attacher": "csi",
        "nodeName": "a", "source": {"persistentVolumeName": volume}}});
    world.put(&attachment_path(volume), attachment);
}

pub(super) fn add_unready_pod(world: &World, kind: &str, name: &str, node: &str) {
    add_pod(world, kind, name, node, &json!({}));
    set_pod_ready(world, name, false);
}

pub(super) fn add_unschedulable_pod(world: &World, name: &str) {
    add_pod(world, "ReplicaSet", name, "", &json!({}));
    let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    let pending = json!({"spec": {"nodeName": null},
        "status": {"phase": "Pending", "conditions": [condition]}});
    world.patch(&pod_path(name), pending);
}

pub(super) async fn wait_out_workload_timeout(world: &mut World) {
    pass_verification(world).await;
    world.reconcile_after(600).await;
    run_for(world, 30).await;
}

/// Moves an object from `shop` to another namespace.
pub(super) fn move_to(world: &World, path: &str, namespace: &str) {
    let mut object = world.get(path);
    object["metadata"]["namespace"] = json!(namespace);
    world.remove(path);
    world.put(&path.replace("shop", namespace), object);
}

/// Makes the Deployment `web` say that the API server refuses its Pods, with this message.
pub(super) fn refuse_pods(world: &World, message: &str) {
    let condition = json!({"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate",
        "message": message});
    let status = json!({"status": {"conditions": [condition]}});
    world.patch(&owner_path("Deployment", "web"), status);
}

/// Returns an upgrade of `a`, `b` and `c`, in which `a` has completed. The Deployment `web` had
/// Pods on these nodes, and gets no new ones because of `refusal`.
pub(super) async fn lost_replica(hosts: &[&str], refusal: &str) -> World {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
    deploy(&world, "Deployment", "web", hosts, &json!({}));
    refuse_pods(&world, refusal);
    world.reach("a", NodeStep::Verifying).await;
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    world
}
