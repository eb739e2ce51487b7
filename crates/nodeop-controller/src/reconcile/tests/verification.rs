//! G10: a node succeeds only in a boot that was verified.

use super::*;

#[tokio::test(start_paused = true)]
async fn fallback_during_soak_fails_node() {
    let mut world = upgrade(json!({"minReadySeconds": 300}), &["a", "b"]);
    world.reach("a", NodeStep::Soaking).await;
    world.boot("a", "boot-3");
    world.reconcile_after(400).await;
    verify(&mut world, "a", 1, "FellBack v1").await;
    assert_failed(&world, "a", NodeReason::VerifyFailed, "FellBack v1");
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn uncached_boot_invalidates_verification() {
    let mut world = upgrade(json!({}), &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    world.end_pods("-verify", 0, "Upgraded v2");
    world.fill_caches();
    world.are_caches_stale = true;
    world.boot("a", "boot-3");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
}

#[tokio::test(start_paused = true)]
async fn reboot_loop_during_soak_fails_node() {
    let mut world = upgrade(json!({"minReadySeconds": 3000}), &["a"]);
    world.reach("a", NodeStep::Soaking).await;
    for boot in 3..9 {
        if world.entry("a").phase == NodePhase::Running {
            world.boot("a", &format!("boot-{boot}"));
            verify(&mut world, "a", 0, "Upgraded v2").await;
            world.reconcile_after(2000).await;
        }
    }
    assert_failed(&world, "a", NodeReason::NodeNotReady, "");
}

#[tokio::test(start_paused = true)]
async fn outage_after_success_stops_rollout() {
    let mut world = upgrade(json!({}), &["a", "b", "c"]);
    complete(&mut world, "a").await;
    world.set_ready("a", false);
    world.end_jobs("Complete");
    world.reconcile_after(60).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::NodeNotReady));
    assert_eq!(world.entry("b").step, Some(NodeStep::AwaitingReboot));
    world.reconcile_after(3600).await;
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::NodeNotReady, "no longer Ready");
    cancel_images(&mut world).await;
    assert_eq!(
        world.entry("b").state,
        Some(api_types::nodeop::NodeState::Unchanged)
    );
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    assert_eq!(world.paths("/jobs/").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn earlier_outage_releases_draining_node() {
    let fields = json!({"drainOptions": {"enabled": true}, "concurrency": 2});
    let mut world = upgrade(fields, &["a", "b", "c", "d"]);
    add_workload(&world, "b", &json!([]));
    world.remove("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/web");
    world.reject("/eviction", 429);
    world.reject("nodes/c", 500);
    complete(&mut world, "a").await;
    assert_eq!(world.claim_and_cordon("b"), (true, true));
    world.allow_all();
    world.set_ready("a", false);
    for _ in 0..3 {
        world.reconcile().await.unwrap();
    }
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn reboot_after_success_is_verified_again() {
    for (code, phase) in [(0, NodePhase::Completed), (1, NodePhase::Failed)] {
        let mut world = upgrade(json!({}), &["a", "b"]);
        complete(&mut world, "a").await;
        world.boot("a", "boot-3");
        verify(&mut world, "a", code, "").await;
        assert_eq!(world.entry("a").phase, phase);
    }
}

#[tokio::test(start_paused = true)]
async fn watch_ends_with_timeout_claim_or_deletion() {
    for end in ["hour", "claim", "deletion"] {
        let mut world = upgrade(json!({}), &["a", "b"]);
        complete(&mut world, "a").await;
        if end == "hour" {
            world.reconcile_after(3600).await;
        }
        world.set_ready("a", false);
        world.reconcile().await.unwrap();
        let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@9"}}});
        match end {
            "claim" => world.patch(&node_path("a"), claim),
            "deletion" => world.remove(&node_path("a")),
            _ => {}
        }
        complete(&mut world, "b").await;
        assert_eq!(world.status().phase, Some(Phase::Completed), "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn pre_rollout_job_reruns_despite_inherited_results() {
    let mut world = upgrade(json!({"stopOnFailure": false}), &["a", "b"]);
    let watched =
        json!({"phase": "Completed", "internal": {"watchedUntil": "2020-01-01T00:00:00Z"}});
    world.patch(UPGRADE, json!({"status": {"nodeStatuses": {"a": watched}}}));
    world.patch(
        NODE_OP,
        json!({"spec": {"beforeFirstNode": {"cronJob": "backup"}}}),
    );
    let cron_job = json!({"metadata": {"name": "backup", "namespace": "shop"},
        "spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": {}}}}});
    world.put("/apis/batch/v1/namespaces/shop/cronjobs/backup", cron_job);
    for _ in 0..4 {
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", 0, "");
    }
    assert_eq!(world.paths("/jobs/rollout-before-").len(), 1);
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn watch_outlives_node_op() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    world.reach("a", NodeStep::Verifying).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    verify(&mut world, "a", 0, "Upgraded v2").await;
    replace(&mut world).await;
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.set_ready("a", false);
    for _ in 0..3 {
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", 0, "");
    }
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

/// The only node of a cluster has no cordon that would show its failure.
#[tokio::test(start_paused = true)]
async fn failed_node_needs_new_verification() {
    for (nodes, code, phase) in [
        (&["a", "b"][..], 1, NodePhase::Failed),
        (&["a"][..], 1, NodePhase::Failed),
        (&["a", "b"][..], 0, NodePhase::Completed),
    ] {
        let mut world = upgrade(json!({}), nodes);
        world.reach("a", NodeStep::Verifying).await;
        verify(&mut world, "a", 1, "NoNetwork v2").await;
        create_again(&mut world, |_| {});
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", 0, "UpToDate v2");
        verify(&mut world, "a", code, "").await;
        assert_eq!(world.entry("a").phase, phase);
        let stays_cordoned = code != 0 && nodes.len() > 1;
        assert_eq!(world.claim_and_cordon("a"), (false, stays_cordoned));
        assert_eq!(
            mark(&world, "a", ANNOTATION_UNVERIFIED).is_null(),
            code == 0
        );
        assert_eq!(world.paths("/jobs/"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn verify_output_survives_soak() {
    let spec = json!({"command": ["true"], "verify": {"command": ["true"]}, "minReadySeconds": 5});
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    world.end_pods("-verify", 0, "all is well");
    world.reconcile().await.unwrap();
    world.reconcile_after(10).await;
    assert_eq!(world.entry("a").message.as_deref(), Some("all is well"));
}

#[tokio::test(start_paused = true)]
async fn own_cordon_returning_during_soak_is_removed() {
    let mut world = upgrade(json!({"minReadySeconds": 300}), &["a", "b"]);
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile().await.unwrap();
    world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-1"));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, false));
}

#[tokio::test(start_paused = true)]
async fn ordinary_failure_does_not_hold_other_reboots() {
    let mut world = upgrade(json!({"concurrency": 2}), &["a", "b"]);
    world.reach("b", NodeStep::Running).await;
    world.reach("a", NodeStep::Running).await;
    let failed = json!({"status": {"conditions": [{"type": "Failed", "status": "True"}]}});
    world.patch(&world.paths("/jobs/rollout-a-")[0], failed);
    world.reconcile().await.unwrap();
    cancel_images(&mut world).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    let complete = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    world.patch(&world.paths("/jobs/rollout-b-")[0], complete);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("b").step, Some(NodeStep::Rebooting));
}

#[tokio::test(start_paused = true)]
async fn node_without_reboot_is_not_watched() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").internal.watched_until, None);
}

#[tokio::test(start_paused = true)]
async fn replaced_node_is_not_watched() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    complete(&mut world, "a").await;
    world.set_ready("a", false);
    let mut node = world.get(&node_path("a"));
    node["metadata"]["uid"] = json!("another");
    world.put(&node_path("a"), node);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn results_of_unreadable_upgrade_still_count() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    let watched = json!({"phase": "Completed", "internal": {"watchedUntil": world.now()}});
    let unreadable = json!({"spec": {"image": 5}, "status": {"nodeStatuses": {"a": watched}}});
    world.patch(UPGRADE, unreadable);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

/// The node agent then expects the control-plane components from before the failure.
#[tokio::test(start_paused = true)]
async fn command_learns_of_unverified_image() {
    for code in [0, 1] {
        let mut world = upgrade(json!({}), &["a"]);
        world.reach("a", NodeStep::Verifying).await;
        verify(&mut world, "a", code, "").await;
        create_again(&mut world, |node_op| {
            node_op["spec"]["image"] = json!("os:v3");
        });
        world.reach("a", NodeStep::Running).await;
        let job = world.get(&world.paths("/jobs/")[0]).to_string();
        assert_eq!(job.contains("NODE_IS_UNVERIFIED"), code == 1);
    }
}

#[tokio::test(start_paused = true)]
async fn verification_warning_appears_in_status() {
    let mut world = upgrade(json!({}), &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 0, "Upgraded v2\nwarning: Not checked.").await;
    let entry = world.entry("a");
    assert_eq!(entry.phase, NodePhase::Completed);
    assert!(
        entry
            .warnings
            .iter()
            .any(|warning| warning.message == "Not checked.")
    );
}

#[tokio::test(start_paused = true)]
async fn completion_waits_for_min_ready_seconds() {
    let mut spec = plain();
    spec["minReadySeconds"] = json!(60);
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile_after(50).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    world.reconcile_after(10).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}
