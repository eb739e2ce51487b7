//! What holds nodes back: a pause, maintenance windows, admission, health checks and the
//! pre-rollout Job.

use super::*;

#[tokio::test(start_paused = true)]
async fn rejected_pod_blocks_before_any_node() {
    let mut world = World::new(&drain(), &["a"]);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::PodRejected, "rejects the Pod");
    assert!(world.status().node_statuses.is_empty());
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn invalid_window_releases_draining_node() {
    let mut world = blocked_drain(&drain()).await;
    let invalid = json!([{"schedule": "at night", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": invalid}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_progressing(&world, Reason::InvalidSpec, "maintenanceWindows");
}

#[tokio::test(start_paused = true)]
async fn missing_agent_image_does_not_hide_closed_window() {
    let mut world = blocked_drain(&drain()).await;
    world.forget_agent_image();
    let closed = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": closed}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn closing_window_releases_node_during_pause() {
    let mut spec = drain();
    spec["maintenanceWindows"] = json!([{"schedule": "0 8 * * *", "duration": "1h"}]);
    let mut world = blocked_drain(&spec).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(60).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile_after(3600).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(world.entry("a").step, Some(NodeStep::Waiting));
}

#[tokio::test(start_paused = true)]
async fn rejected_job_is_not_retried_after_window() {
    let mut spec = cordon();
    spec["maintenanceWindows"] = json!([{"schedule": "0 8 * * *", "duration": "5m"}]);
    let mut world = World::new(&spec, &["a"]);
    world.reject("POST /apis/batch", 403);
    world.reach("a", NodeStep::Starting).await;
    world.allow_all();
    world.reconcile_after(300).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Waiting));
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn unready_node_does_not_fail_during_pause() {
    let mut world = World::new(&cordon(), &["a"]);
    world.set_ready("a", false);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").reason, Some(NodeReason::NodeNotReady));
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(1).await;
    world.reconcile_after(4000).await;
    assert!(world.status().node_statuses.is_empty());
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").reason, Some(NodeReason::NodeNotReady));
    world.reconcile_after(3600).await;
    assert_failed(&world, "a", NodeReason::NodeNotReady, "");
}

#[tokio::test(start_paused = true)]
async fn failed_pre_rollout_job_prevents_preflights() {
    let mut spec = cordon();
    spec["beforeFirstNode"] = json!({"cronJob": "backup"});
    let mut world = World::new(&spec, &["a", "b"]);
    let template = json!({"spec": {"template": {"spec": {"containers": []}}}});
    let cron_job = json!({"metadata": {"name": "backup", "namespace": "shop"},
        "spec": {"schedule": "@daily", "jobTemplate": template}});
    world.put("/apis/batch/v1/namespaces/shop/cronjobs/backup", cron_job);
    let protected =
        |value| json!({"metadata": {"annotations": {ANNOTATION_DO_NOT_DISRUPT: value}}});
    world.patch(&node_path("b"), protected(Some("true")));
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "");
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNode, "");
    world.end_jobs("Failed");
    world.patch(&node_path("b"), protected(None));
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNodeFailed, "");
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert!(world.status().node_statuses.is_empty());
    assert_eq!(world.paths("-preflight"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn late_pre_rollout_job_delays_no_node() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let job = json!({"spec": {"beforeFirstNode": {"cronJob": "backup"}}});
    world.patch(NODE_OP, job);
    world.end_jobs("Complete");
    world.reach("b", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn unrecorded_job_continues_after_window() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    // The process ended before it wrote this step.
    let entry = json!({"step": "Starting"});
    world.patch(NODE_OP, json!({"status": {"nodeStatuses": {"a": entry}}}));
    let closed = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": closed}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("a"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn foreign_pre_rollout_job_opens_no_gate() {
    let mut spec = plain();
    spec["beforeFirstNode"] = json!({"cronJob": "backup"});
    let mut world = World::new(&spec, &["a"]);
    let name = crate::objects::pre_rollout_job_name(&crate::testing::node_op(&spec));
    world.put(
        &format!("/apis/batch/v1/namespaces/shop/jobs/{name}"),
        json!({"metadata": {"name": name, "namespace": "shop", "uid": "foreign"},
            "status": {"conditions": [{"type": "Complete", "status": "True"}]}}),
    );
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNodeFailed, "does not belong");
    assert!(world.status().node_statuses.is_empty());
}

#[tokio::test(start_paused = true)]
async fn slow_health_check_keeps_operation_pending() {
    let mut spec = plain();
    spec["healthChecks"] = json!([{"apiVersion": "slow.io/v1", "kind": "A", "expression": "true"}]);
    let mut world = World::new(&spec, &["a"]);
    world.reject("/apis/slow.io", 0);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::Pending, "spec.healthChecks");
    assert!(world.status().node_statuses.is_empty());
}
