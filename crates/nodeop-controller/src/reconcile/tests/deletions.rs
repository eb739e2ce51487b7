//! G6: a deletion finishes, and releases each node once nothing can run there.

use super::*;

#[tokio::test(start_paused = true)]
async fn deletion_waits_for_reboot_pod() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    let reboot = world.paths("-reboot").remove(0);
    // The kubelet ends the Pod later.
    world.patch(&reboot, json!({"metadata": {"finalizers": ["kubelet"]}}));
    world.patch(
        NODE_OP,
        json!({"metadata": {"deletionTimestamp": "2027-01-15T08:00:00Z"}}),
    );
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.paths("/jobs/"), [""; 0]);
    assert!(world.get(&reboot)["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.remove(&reboot);
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn uncached_deletion_starts_nothing() {
    let mut world = World::new(&plain(), &["a"]);
    let watched = world.get(NODE_OP);
    let deleted = json!({"finalizers": ["other"], "deletionTimestamp": "2027-01-15T08:00:00Z"});
    world.patch(NODE_OP, json!({"metadata": deleted}));
    world.reconcile_with_stale(&watched).await.unwrap();
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn finalizer_is_removed_as_operation_ends() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.status().phase, Some(Phase::Running));
    assert_eq!(
        world.get(NODE_OP)["metadata"]["finalizers"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    world.patch(
        NODE_OP,
        json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}}),
    );
    world.reconcile().await.unwrap();
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.get(NODE_OP)["metadata"]["finalizers"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn deletion_releases_uncached_claim() {
    let mut world = World::new(&cordon(), &["a"]);
    world.are_caches_stale = true;
    world.reach("a", NodeStep::Running).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    let deleted = json!({"metadata": {"deletionTimestamp": "2027-01-15T08:00:00Z"}});
    world.patch(NODE_OP, deleted);
    // The first reconcile deletes the Pods.
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn waiting_deletion_appears_in_status() {
    let mut world = World::new(&reboot(), &CONTROL_PLANE);
    world.reach("cp-1", NodeStep::Rebooting).await;
    delete_operation(&world);
    world.reconcile().await.unwrap();
    let message = world.status().message.unwrap();
    assert!(
        message.starts_with("The deletion waits on cp-1 for"),
        "{message}"
    );
}

#[tokio::test(start_paused = true)]
async fn deletion_releases_each_node_once_idle() {
    let spec = with(cordon(), &json!({"concurrency": 2}));
    let mut world = World::new(&spec, &["a", "b", "c"]);
    world.reach("b", NodeStep::Running).await;
    add_pod_of_job(&world, &json!({"phase": "Running"}));
    // The kubelets of `a` and `c` are dead, so nothing finishes the deletion of their Pods.
    let job = world.paths("/jobs/").remove(0);
    let preflight = world.paths("rollout-c-").remove(0);
    for path in [&job, JOB_POD, &preflight] {
        world.patch(path, json!({"metadata": {"finalizers": ["kubelet"]}}));
    }
    delete_operation(&world);
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    world.reconcile_after(300).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn rejected_node_patch_does_not_hold_deletion() {
    let mut world = World::new(&with(cordon(), &json!({"concurrency": 2})), &["a", "b"]);
    world.reach("b", NodeStep::Running).await;
    world.reject("PATCH /api/v1/nodes/a", 403);
    delete_operation(&world);
    drop(world.reconcile().await);
    drop(world.reconcile().await);
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    assert_eq!(event_type(&world, "ReleaseFailed").unwrap(), "Warning");
    world.reconcile_after(600).await;
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn deletion_replaces_spec_that_crd_rejects() {
    let mut world = World::new(&plain(), &["a"]);
    let invalid = json!({"metadata": {"finalizers": [FINALIZER_NODEOP]},
        "spec": {"backoffLimit": "many"}});
    world.patch(NODE_OP, invalid);
    delete_operation(&world);
    // The end of a patch that leaves the spec as it is.
    world.reject_body(r#""uid":"uid-1"}}$"#, 422);
    world.reconcile().await.unwrap();
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn deletion_removes_job_without_awaiting_checks() {
    let spec = with(cordon(), &json!({"verify": {"command": ["check"]}}));
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    delete_operation(&world);
    world.reconcile().await.unwrap();
    assert!(world.get(NODE_OP).is_null());
    let deletion = world
        .server
        .requests()
        .into_iter()
        .find(|call| call.method == "DELETE" && call.path.contains("/jobs/"));
    assert_eq!(deletion.unwrap().body["propagationPolicy"], "Foreground");
}

#[tokio::test(start_paused = true)]
async fn deletion_keeps_spec_after_other_errors() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    delete_operation(&world);
    world.reject(&format!("PATCH {NODE_OP}"), 500);
    world.reconcile().await.unwrap_err();
    assert!(
        !world
            .server
            .requests()
            .into_iter()
            .any(|call| call.path == NODE_OP && call.body["spec"].is_object())
    );
}
