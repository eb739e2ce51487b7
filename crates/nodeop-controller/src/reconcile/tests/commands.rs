//! The Job of a command, and the Pods that run before it.

use super::*;

#[tokio::test(start_paused = true)]
async fn image_pull_failure_fails_plain_command() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    let waiting = json!({"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}});
    let containers = json!([{"name": "nodeop", "state": waiting, "image": "", "imageID": "",
        "ready": false,
        "restartCount": 0}]);
    add_pod_of_job(
        &world,
        &json!({"phase": "Pending", "containerStatuses": containers}),
    );
    world.reconcile().await.unwrap();
    let job = world.paths("/jobs/").remove(0);
    assert!(world.get(&job)["spec"]["activeDeadlineSeconds"].is_null());
    world.reconcile_after(600).await;
    assert_eq!(world.get(&job)["spec"]["activeDeadlineSeconds"], 1);
    world.remove("/api/v1/namespaces/shop/pods/of-job");
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_failed(
        &world,
        "a",
        NodeReason::ImagePullFailed,
        "ImagePullBackOff: no such image",
    );
}

#[tokio::test(start_paused = true)]
async fn plain_command_heeds_claims_but_not_cordons() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
    world.patch(&node_path("b"), cordoned_by("shop/other@uid-9"));
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@uid-9"}}});
    world.patch(&node_path("b"), claim);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.entry("b").step, None);
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_progressing(
        &world,
        Reason::NodeClaimed,
        "b: Waiting for NodeOp shop/other",
    );
}

#[tokio::test(start_paused = true)]
async fn dead_node_times_out_and_job_is_ended() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.set_ready("a", false);
    world.reconcile().await.unwrap();
    world.reconcile_after(3500).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    world.reconcile_after(100).await;
    assert_failed(
        &world,
        "a",
        NodeReason::NodeNotReady,
        "the command may still run",
    );
    let job = world.get(&world.paths("/jobs/")[0]);
    assert_eq!(job["spec"]["activeDeadlineSeconds"], 1);
}

#[tokio::test(start_paused = true)]
async fn node_error_does_not_stop_other_nodes() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.reach("b", NodeStep::Running).await;
    // The controller asks the API server about `a`, and gets no answer.
    world.remove(&node_path("a"));
    world.reject("GET /api/v1/nodes/a", 500);
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.entry("b").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn full_node_fails_unchanged() {
    let mut world = World::new(&drain(), &["a"]);
    let full =
        json!({"status": {"phase": "Failed", "reason": "OutOfpods", "message": "110 of 110 pods"}});
    for _ in 0..50 {
        world.reconcile().await.unwrap();
        for pod in world.paths("-preflight") {
            world.patch(&pod, full.clone());
        }
        world.reconcile_after(15).await;
    }
    assert_failed(
        &world,
        "a",
        NodeReason::PodNotStarting,
        "OutOfpods: 110 of 110 pods",
    );
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn full_node_is_drained_before_its_preflight() {
    for (code, result) in [(0, NodePhase::Running), (1, NodePhase::Failed)] {
        let mut world = draining_upgrade(&["a", "b"], &json!({"excludeNodes": ["b"]}));
        deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
        let full = json!({"status": {"phase": "Failed", "reason": "OutOfpods"}});
        for _ in 0..10 {
            world.reconcile_after(9).await;
            for pod in world.paths("-preflight") {
                if exists(&world, "web-0") {
                    world.patch(&pod, full.clone());
                }
            }
        }
        assert!(!exists(&world, "web-0"));
        assert_eq!(count(&world, "/jobs/"), 0);
        world.end_pods("-preflight", code, "");
        world.reconcile_after(9).await;
        assert_eq!(world.entry("a").phase, result);
        assert_eq!(count(&world, "/jobs/"), usize::from(code == 0));
        assert_eq!(world.claim_and_cordon("a"), (code == 0, code == 0));
    }
}

#[tokio::test(start_paused = true)]
async fn retry_continues_after_deletion_during_drain() {
    let mut world = blocked_drain(&drain()).await;
    world.remove(&node_path("a"));
    settle(&mut world).await;
    let advice = "Nothing ran there, and a retry continues";
    assert_failed(&world, "a", NodeReason::NodeReplaced, advice);
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(count(&world, "/jobs/"), 0);

    // A retry names the nodes that have failed.
    world.patch(NODE_OP, json!({"spec": {"includeNodes": ["a"]}}));
    retry(&mut world).await;
    world.reach("b", NodeStep::Running).await;
    world.end_jobs("Complete");
    settle(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
}

#[tokio::test(start_paused = true)]
async fn job_of_deleted_node_is_ended() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.remove(&node_path("a"));
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::NodeReplaced, "");
    assert!(!world.entry("a").message.unwrap().contains("cordon"));
    let job = world.get(&world.paths("/jobs/")[0]);
    assert_eq!(job["spec"]["activeDeadlineSeconds"], 1);
}

// The NodeOp is read again only after it has changed, or after ten seconds.
#[tokio::test(start_paused = true)]
async fn waiting_plain_command_is_rarely_read() {
    for (spec, reads_when_idle) in [(plain(), 0), (cordon(), 3)] {
        let mut world = World::new(&spec, &["a"]);
        world.reach("a", NodeStep::Running).await;
        let reads = |world: &World| {
            let requests = world.server.requests();
            requests.iter().filter(|call| call.path == NODE_OP).count()
        };
        let before = reads(&world) + reads_when_idle;
        for _ in 0..3 {
            world.reconcile().await.unwrap();
        }
        assert_eq!(reads(&world), before);
        world.patch(NODE_OP, json!({"spec": {"paused": true}}));
        world.reconcile().await.unwrap();
        world.reconcile_after(10).await;
        assert_eq!(reads(&world), before + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn injected_sidecar_does_not_hold_command() {
    for (code, phase) in [(0, NodePhase::Completed), (3, NodePhase::Failed)] {
        let mut world = World::new(&plain(), &["a"]);
        world.reach("a", NodeStep::Running).await;
        let containers = [
            container("nodeop", &json!({"terminated": {"exitCode": code}})),
            container("proxy", &json!({"running": {}})),
        ];
        let status = json!({"phase": "Running", "containerStatuses": containers});
        add_pod_of_job(&world, &status);
        world.reconcile().await.unwrap();
        assert!(message(&world, "a").contains("proxy"));
        world.reconcile_after(60).await;
        let job = world.get(&world.paths("/jobs/")[0]);
        assert_eq!(job["spec"]["activeDeadlineSeconds"], 1);
        world.remove(JOB_POD);
        world.end_jobs("Failed");
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").phase, phase);
    }
}

#[tokio::test(start_paused = true)]
async fn stuck_terminating_job_pod_times_out() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    let containers = [container("nodeop", &json!({"running": {}}))];
    let status = json!({"phase": "Running", "containerStatuses": containers});
    add_pod_of_job(&world, &status);
    let deleted = json!({"deletionTimestamp": world.now(), "finalizers": ["kubelet"]});
    world.patch(JOB_POD, json!({"metadata": deleted}));
    world.reconcile_after(61).await;
    assert!(message(&world, "a").contains("does not terminate"));
    world.reconcile_after(600).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
}
