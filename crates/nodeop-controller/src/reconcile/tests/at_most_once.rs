//! G1: a node gets at most one Job and one reboot.

use super::*;

#[tokio::test(start_paused = true)]
async fn preflight_reruns_after_other_operation() {
    let mut world = World::new(&with(with_preflight(cordon()), &closed_window()), &["a"]);
    world.reach("a", NodeStep::Waiting).await;
    add_other_operation(&world, &plain());
    advance_other_operation(&mut world).await;
    world.end_jobs("Complete");
    advance_other_operation(&mut world).await;
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": []}}));
    for _ in 0..3 {
        world.reconcile().await.unwrap();
    }
    assert_eq!(world.entry("a").step, Some(NodeStep::Preflight));
    world.end_pods("-preflight", 0, "UpToDate v2");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").reason, Some(NodeReason::Skipped));
    assert_eq!(count(&world, "/jobs/"), 1);
}

#[tokio::test(start_paused = true)]
async fn preflight_reruns_after_uncached_reboot() {
    let mut world = World::new(&with(with_preflight(cordon()), &closed_window()), &["a"]);
    world.reach("a", NodeStep::Waiting).await;
    world.are_caches_stale = true;
    world.boot("a", "boot-2");
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": []}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(count(&world, "/jobs/"), 0);
}

#[tokio::test(start_paused = true)]
async fn reboot_pod_expires_before_reboot_timeout() {
    let spec = with(reboot(), &json!({"rebootTimeoutSeconds": 30}));
    let mut world = World::new(&spec, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    let path = world.paths("-reboot").remove(0);
    let spec = world.get(&path)["spec"].clone();
    assert_eq!(spec["activeDeadlineSeconds"], 20);
    let not_after = format!("--not-after={}", world.now().as_second() + 20);
    let arguments = spec["containers"][0]["args"].as_array().unwrap();
    assert!(arguments.contains(&json!(not_after)), "{arguments:?}");

    // The kubelet ends the Pod at its limit, and no other one may take its place.
    let expired = json!({"status": {"phase": "Failed", "reason": "DeadlineExceeded"}});
    world.patch(&path, expired);
    world.reconcile_after(20).await;
    world.reconcile().await.unwrap();
    assert_eq!(world.get(&path)["status"]["phase"], "Failed");
}

#[tokio::test(start_paused = true)]
async fn node_stays_claimed_until_reboot_pod_expires() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.patch(NODE_OP, json!({"spec": {"rebootTimeoutSeconds": 5}}));
    world.reconcile_after(590).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile_after(10).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "");
}

#[tokio::test(start_paused = true)]
async fn command_warning_survives_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    let job = world.get(&world.paths("/jobs/")[0]);
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "controller": true,
        "name": job["metadata"]["name"], "uid": job["metadata"]["uid"]});
    let mut pod = job["spec"]["template"].clone();
    pod["metadata"]["name"] = json!("a-command");
    pod["metadata"]["namespace"] = job["metadata"]["namespace"].clone();
    pod["metadata"]["ownerReferences"] = json!([owner]);
    let namespace = job["metadata"]["namespace"].as_str().unwrap();
    world.put(
        &format!("/api/v1/namespaces/{namespace}/pods/a-command"),
        pod,
    );
    world.end_pods(
        "-command",
        0,
        "WatchdogArmed\nwarning: no debugfs; install it",
    );
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(world.entry("a").report.as_deref(), Some("WatchdogArmed"));
    world.reach("a", NodeStep::Verifying).await;
    world.end_pods("-verify", 0, "Upgraded");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    let found = warning(&world, "a", "CommandWarning");
    assert_eq!(found.as_deref(), Some("no debugfs; install it"));
    assert_eq!(
        event_type(&world, "CommandWarning").as_deref(),
        Some("Warning")
    );
}

#[tokio::test(start_paused = true)]
async fn failed_and_forced_reboots_are_warnings() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    let agent_reports = |world: &World, message: &str| {
        let last = json!({"lastState": {"terminated": {"exitCode": 1, "message": message}}});
        let agent = with(container("agent", &json!({"running": {}})), &last);
        let status = json!({"status": {"containerStatuses": [agent]}});
        world.patch(&world.paths("-reboot")[0], status);
    };
    let rejected = "RebootRequestFailed; reboot exited with 1".to_owned();
    agent_reports(&world, &rejected);
    world.reconcile().await.unwrap();
    assert!(message(&world, "a").contains("reboot exited with 1"));

    world.reach("a", NodeStep::Verifying).await;
    let forced = "RebootForced; reset".to_owned();
    agent_reports(&world, &forced);
    world.end_pods("-verify", 0, "");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    for reason in ["RebootRequestFailed", "RebootForced"] {
        assert!(warning(&world, "a", reason).is_some(), "{reason}");
        assert_eq!(event_type(&world, reason).as_deref(), Some("Warning"));
    }
}

#[tokio::test(start_paused = true)]
async fn adopted_operation_stays_finished_after_invalid_spec() {
    let mut world = World::new(&plain(), &["a"]);
    let invalid = json!({"spec": {"backoffLimit": "many"}, "status": {"phase": "Completed"}});
    world.patch(NODE_OP, invalid);
    world.reconcile().await.unwrap();
    world.patch(NODE_OP, json!({"spec": {"backoffLimit": 1}}));
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 0);
    assert_eq!(world.status().phase, Some(Phase::Completed));
}

// The status names the Job before it exists, so a missing Job must not count as deleted.
#[tokio::test(start_paused = true)]
async fn failed_job_creation_is_retried() {
    let mut world = World::new(&plain(), &["a"]);
    world.reject("POST /apis/batch", 500);
    drop(world.reconcile().await);
    assert_eq!(world.entry("a").step, Some(NodeStep::Starting));
    world.allow_all();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn job_is_not_created_after_ten_minutes() {
    let mut world = World::new(&plain(), &["a"]);
    world.reject("POST /apis/batch", 500);
    drop(world.reconcile().await);
    world.allow_all();
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::JobDeleted, "");
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn failed_preflight_runs_once() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 3, "no space");
    world.reconcile_after(20).await;
    assert_failed(
        &world,
        "a",
        NodeReason::PreflightFailed,
        "The preflight exited with 3: no space",
    );
    assert_eq!(world.paths("-preflight").len(), 1);
}
