//! Helpers that set up an operation, advance it, and read its status as other clients do.

use super::*;

pub(super) const CONTROL_PLANE: [&str; 3] = ["cp-1", "cp-2", "cp-3"];

pub(super) const WEB_POD: &str = "/api/v1/namespaces/shop/pods/web";

pub(super) const WEB_PDB: &str = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/web";

pub(super) const JOB_POD: &str = "/api/v1/namespaces/shop/pods/of-job";

pub(super) const OTHER_NODE_OP: &str =
    "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeops/other";

/// Returns `spec` with these further fields.
pub(super) fn with(mut spec: Value, fields: &Value) -> Value {
    fake_apiserver::merge(&mut spec, fields);
    spec
}

pub(super) fn drain_and_reboot() -> Value {
    with(drain(), &json!({"rebootOnSuccess": true}))
}

pub(super) fn with_preflight(spec: Value) -> Value {
    with(spec, &json!({"preflight": {"command": ["check"]}}))
}

pub(super) fn closed_window() -> Value {
    json!({"maintenanceWindows": [{"schedule": "0 20 * * *", "duration": "1h"}]})
}

pub(super) fn entry_json(world: &World, node: &str) -> Value {
    world.get(NODE_OP)["status"]["nodeStatuses"][node].clone()
}

pub(super) fn message(world: &World, node: &str) -> String {
    world.entry(node).message.unwrap_or_default()
}

pub(super) fn warning(world: &World, node: &str, reason: &str) -> Option<String> {
    let entry = entry_json(world, node);
    let found = entry["warnings"]
        .as_array()?
        .iter()
        .find(|warning| warning["reason"] == reason)?;
    Some(found["message"].as_str()?.to_owned())
}

/// Returns the type of the Event with this reason, if one was published.
pub(super) fn event_type(world: &World, reason: &str) -> Option<String> {
    let events = world.paths("/events/");
    let found = events
        .iter()
        .map(|path| world.get(path))
        .find(|event| event["reason"] == reason)?;
    Some(found["type"].as_str()?.to_owned())
}

pub(super) fn count(world: &World, path: &str) -> usize {
    world.paths(path).len()
}

pub(super) fn protect(world: &World, node: &str, value: Option<&str>) {
    let patch = json!({"metadata": {"annotations": {ANNOTATION_DO_NOT_DISRUPT: value}}});
    world.patch(&node_path(node), patch);
}

pub(super) fn uncordon(world: &World, node: &str) {
    world.patch(&node_path(node), json!({"spec": {"unschedulable": null}}));
}

/// Cordons a node as kubectl does. The API server records who has set the field.
pub(super) fn cordon_by_hand(world: &World, node: &str) {
    let manager = json!({"manager": "kubectl", "operation": "Update", "fieldsType": "FieldsV1",
        "fieldsV1": {"f:spec": {"f:unschedulable": {}}}});
    let patch = json!({"metadata": {"managedFields": [manager]}, "spec": {"unschedulable": true}});
    world.patch(&node_path(node), patch);
}

pub(super) fn delete_operation(world: &World) {
    let deleted = json!({"metadata": {"deletionTimestamp": world.now()}});
    world.patch(NODE_OP, deleted);
}

pub(super) fn add_other_operation(world: &World, spec: &Value) {
    let metadata = json!({"name": "other", "namespace": "shop", "uid": "uid-9", "generation": 1,
        "resourceVersion": "1", "creationTimestamp": world.now()});
    let other = with(
        json!(crate::testing::node_op(spec)),
        &json!({"metadata": metadata}),
    );
    world.put(OTHER_NODE_OP, other);
}

/// Reconciles the other operation, whose preflights all pass.
pub(super) async fn advance_other_operation(world: &mut World) {
    for _ in 0..3 {
        let other = world.get(OTHER_NODE_OP);
        world.reconcile_with_stale(&other).await.unwrap();
        world.end_pods("-preflight", 0, "");
    }
}

/// Adds a Pod to a node that a PDB protects for now, but not permanently.
pub(super) fn add_protected_workload(world: &World, node: &str) {
    add_workload(world, node, &json!([]));
    world.patch(WEB_PDB, json!({"status": {"expectedPods": 2}}));
    world.reject("/eviction", 429);
}

pub(super) fn container(name: &str, state: &Value) -> Value {
    json!({"name": name, "state": state, "image": "", "imageID": "", "ready": false,
        "restartCount": 0})
}

/// Gives the Pod whose name contains `name` this state of its container `nodeop`.
pub(super) fn set_state(world: &World, name: &str, phase: &str, state: &Value) {
    let containers = [container("nodeop", state)];
    let status = json!({"status": {"phase": phase, "containerStatuses": containers}});
    world.patch(&world.paths(name)[0], status);
}

pub(super) fn pull_fails() -> Value {
    json!({"waiting": {"reason": "ImagePullBackOff", "message": "registry is down"}})
}

pub(super) fn succeeded() -> Value {
    json!({"terminated": {"exitCode": 0}})
}

/// Reconciles a few times, while preflights pass.
pub(super) async fn settle(world: &mut World) {
    for _ in 0..4 {
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", 0, "");
    }
}

/// Returns a cluster in which the drain of the first control-plane node is blocked.
pub(super) async fn blocked_control_plane_drain(nodes: &[&str]) -> World {
    let mut world = World::new(&drain(), nodes);
    add_protected_workload(&world, "cp-1");
    world.reach("cp-1", NodeStep::Draining).await;
    assert_eq!(world.claim_and_cordon("cp-1"), (true, true));
    world
}

/// Returns a cluster in which the Node of a rebooting control-plane node was deleted.
pub(super) async fn deleted_control_plane_node(fields: &Value) -> World {
    let nodes = ["cp-1", "cp-2", "cp-3", "a"];
    let mut world = World::new(&with(reboot(), fields), &nodes);
    world.reach("cp-1", NodeStep::Rebooting).await;
    world.remove(&node_path("cp-1"));
    settle(&mut world).await;
    world
}

/// Returns a health check that fails, because the cluster does not have its kind.
pub(super) fn failing_health_check() -> Value {
    json!({"healthChecks": [{"apiVersion": "example.com/v1", "kind": "Storage", "name": "main",
        "expression": "true"}]})
}

/// Returns a spec with which the operation continues after a node has failed.
pub(super) fn continuing(spec: Value) -> Value {
    with(spec, &json!({"stopOnFailure": false}))
}

pub(super) const OWN: &str = "shop/rollout@uid-1";

pub(super) const OTHER: &str = "shop/other@uid-9";

pub(super) fn claim(world: &World, node: &str, owner: &str) {
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: owner}}});
    world.patch(&node_path(node), claim);
}

pub(super) fn set_entry(world: &World, path: &str, node: &str, entry: &Value) {
    world.patch(path, json!({"status": {"nodeStatuses": {node: entry}}}));
}

pub(super) fn reason(world: &World, node: &str) -> Value {
    entry_json(world, node)["reason"].clone()
}

/// Returns a cluster in which an operation drains and reboots one node at a time.
pub(super) fn rolling(nodes: &[&str], fields: &Value) -> World {
    let limits = json!({"concurrency": 1, "stopOnFailure": true});
    World::new(&with(with(drain_and_reboot(), &limits), fields), nodes)
}

/// Lets the verification of node `a` succeed.
pub(super) async fn pass_verification(world: &mut World) {
    world.end_pods("-verify", 0, "");
    world.reconcile().await.unwrap();
}

pub(super) fn annotate(world: &World, node: &str, annotations: &Value) {
    let patch = json!({"metadata": {"annotations": annotations}});
    world.patch(&node_path(node), patch);
}

/// Reconciles every ten seconds for this time, while preflights pass.
pub(super) async fn run_for(world: &mut World, seconds: u64) {
    for _ in 0..seconds / 10 {
        world.reconcile_after(9).await;
        world.end_pods("-preflight", 0, "");
    }
}

pub(super) fn draining_upgrade(nodes: &[&str], fields: &Value) -> World {
    let drain = json!({"drainOptions": {"enabled": true}});
    upgrade(with(drain, fields), nodes)
}

/// Lets node `a` of a new NodeOp be verified again, as the retry of an upgrade does.
pub(super) async fn retry(world: &mut World) {
    let uid = format!("uid-{}", world.now().as_second());
    let new = json!({"metadata": {"uid": uid}, "status": null});
    world.put(NODE_OP, with(world.get(NODE_OP), &new));
    world.reconcile().await.unwrap();
    for path in world.paths("-preflight") {
        let is_upgraded = world.get(&path)["spec"]["nodeName"] == "a";
        world.end_pods(&path, 0, if is_upgraded { "UpToDate v2" } else { "" });
    }
    world.reconcile().await.unwrap();
}

pub(super) fn is_unverified(world: &World, node: &str) -> bool {
    world.get(&node_path(node))["metadata"]["annotations"][ANNOTATION_UNVERIFIED].is_string()
}

/// Returns a cluster in which node `a` has completed, and `b` is next.
pub(super) fn second_node_is_next() -> World {
    draining_upgrade(&["a", "b"], &json!({"excludeNodes": ["a"]}))
}

pub(super) const UPGRADE: &str =
    "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeopupgrades/rollout";

/// Returns a cluster with the NodeOp of an upgrade, and with these further fields in its spec.
pub(super) fn upgrade(fields: Value, nodes: &[&str]) -> World {
    let spec = json!({"command": ["true"], "image": "os:v2", "cordon": true,
        "rebootOnSuccess": true, "stopOnFailure": true,
        "preflight": {"command": ["true"]}, "verify": {"command": ["true"]}});
    let world = World::new(&spec, nodes);
    let kind = json!({"apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade"});
    let mut owner = kind.clone();
    owner["name"] = json!("rollout");
    owner["uid"] = json!("upgrade-1");
    let mut patch = json!({"metadata": {"labels": {LABEL_NODEOPUPGRADE: "rollout"},
        "ownerReferences": [owner]}});
    patch["spec"] = fields;
    world.patch(NODE_OP, patch);
    let mut upgrade = kind;
    upgrade["metadata"] = json!({"name": "rollout", "namespace": "shop", "uid": "upgrade-1"});
    upgrade["spec"] = json!({"image": "os:v2"});
    world.put(UPGRADE, upgrade);
    world
}

/// Lets the verification of a node end with this exit code and message.
pub(super) async fn verify(world: &mut World, node: &str, code: i32, message: &str) {
    for _ in 0..3 {
        world.reconcile().await.unwrap();
    }
    assert_eq!(world.entry(node).step, Some(NodeStep::Verifying), "{node}");
    world.end_pods("-verify", code, message);
    world.reconcile().await.unwrap();
}

pub(super) async fn complete(world: &mut World, node: &str) {
    world.reach(node, NodeStep::Verifying).await;
    verify(world, node, 0, "Upgraded v2").await;
    assert_eq!(world.entry(node).phase, NodePhase::Completed);
}

/// Creates the NodeOp again without its status, Jobs and Pods, as a restore or its upgrade does.
pub(super) fn create_again(world: &mut World, change: impl FnOnce(&mut Value)) {
    let mut node_op = world.get(NODE_OP);
    node_op["metadata"]["uid"] = json!("uid-2");
    node_op["metadata"]["finalizers"] = json!([]);
    node_op["status"] = Value::Null;
    change(&mut node_op);
    world.put(NODE_OP, node_op);
    for path in [world.paths("/jobs/"), world.paths("/pods/")].concat() {
        world.remove(&path);
    }
}

/// Lets the Pods succeed that select the running system of a node for its next boot.
pub(super) async fn cancel_images(world: &mut World) {
    if !world.paths("-resolve").is_empty() {
        world.end_pods("-resolve", 0, "");
        world.reconcile().await.unwrap();
    }
}

/// Replaces the NodeOp as its upgrade does after an edit.
pub(super) async fn replace(world: &mut World) {
    let annotations = json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}});
    world.patch(NODE_OP, annotations);
    world.reconcile().await.unwrap();
    cancel_images(world).await;
    assert!(world.status().completion_time.is_some());
    let entries = world.status().node_statuses;
    world.patch(UPGRADE, json!({"status": {"nodeStatuses": entries}}));
    create_again(world, |node_op| {
        node_op["metadata"]["annotations"] = json!({});
    });
}

pub(super) fn mark(world: &World, node: &str, annotation: &str) -> Value {
    world.get(&node_path(node))["metadata"]["annotations"][annotation].take()
}

/// Returns the annotations of a schedulable node that still runs the system which has failed.
pub(super) fn left_by_failure() -> Value {
    let system = crate::state::system::failed_system(&node("any", &json!({})));
    json!({ANNOTATION_UNVERIFIED: "shop/rollout", ANNOTATION_FAILED_SYSTEM: system})
}

/// Replaces the NodeOp by a new one with these changes, as an upgrade does for another attempt.
pub(super) fn next_attempt(world: &World, changes: &Value) {
    for path in ["/jobs/", "-preflight", "-verify"]
        .map(|part| world.paths(part))
        .concat()
    {
        world.remove(&path);
    }
    let uid = format!("uid-{}", world.now().as_second());
    let new = json!({"metadata": {"uid": uid}, "status": null});
    world.put(NODE_OP, with(with(world.get(NODE_OP), &new), changes));
}

/// Returns the changes that turn the NodeOp of an upgrade into a rollback of these nodes.
pub(super) fn rollback_of(nodes: &[&str]) -> Value {
    json!({"metadata": {"labels": null, "ownerReferences": null},
        "spec": {"nodeSelector": api_types::nodeop::no_node(), "includeNodes": nodes,
            "excludeNodes": null}})
}

/// Takes a node that has rebooted before through another reboot, up to its verification.
pub(super) async fn reboot_again(world: &mut World, node: &str) {
    world.reach(node, NodeStep::Rebooting).await;
    world.boot(node, &format!("boot-{}", world.now().as_second()));
    world.reach(node, NodeStep::Verifying).await;
}

/// Returns the blockers or warnings of the preview, each as `REASON: MESSAGE`.
pub(super) fn previewed(world: &World, list: &str) -> Vec<String> {
    let status = &world.get(NODE_OP)["status"];
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    status["preview"][list]
        .as_array()
        .into_iter()
        .flatten()
        .map(|found| format!("{}: {}", text(&found["reason"]), text(&found["message"])))
        .collect()
}

pub(super) fn assert_previewed(world: &World, list: &str, expected: &[(&str, &str)]) {
    let found = previewed(world, list);
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (line, (reason, text)) in found.iter().zip(expected) {
        assert!(line.starts_with(reason) && line.contains(text), "{line}");
    }
}

/// Reconciles as often as the controller asks to, and counts its requests.
pub(super) async fn requests_in_five_minutes(world: &mut World) -> usize {
    let before = world.server.requests().len();
    let mut seconds = 0;
    while seconds < 300 {
        let Ok(Next::After(delay)) = world.reconcile().await else {
            panic!("{:?}", world.status());
        };
        // A reconcile of this world takes a second.
        let rest = delay.saturating_sub(std::time::Duration::from_secs(1));
        tokio::time::sleep(rest).await;
        seconds += rest.as_secs() + 1;
    }
    world.server.requests().len() - before
}

/// Reconciles until the deleted NodeOp is gone, and lets the sweep find out.
pub(super) async fn finish_deletion(world: &mut World) {
    for _ in 0..200 {
        if world.get(NODE_OP).is_null() {
            world.remove(UPGRADE);
            return world.sweep_for(200).await;
        }
        world.reconcile_after(9).await;
    }
    panic!("the deletion does not end: {:?}", world.status());
}
