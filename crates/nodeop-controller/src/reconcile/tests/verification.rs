//! G10: a node succeeds only in a boot that was verified.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_node_that_falls_back_while_it_soaks_fails() {
    let mut world = upgrade(json!({"minReadySeconds": 300}), &["a", "b"]);
    world.reach("a", NodeStep::Soaking).await;
    world.boot("a", "boot-3");
    world.reconcile_after(400).await;
    verify(&mut world, "a", 1, "FellBack v1").await;
    assert_failed(&world, "a", NodeReason::VerifyFailed, "FellBack v1");
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_verification_does_not_count_for_a_boot_that_the_cache_does_not_show_yet() {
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
async fn a_node_that_keeps_rebooting_while_it_soaks_fails_in_the_end() {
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
async fn a_node_that_dies_after_its_success_stops_the_rollout() {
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
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    assert_eq!(world.paths("/jobs/").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_takes_pods_again_while_an_earlier_one_is_down() {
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
async fn a_node_that_reboots_after_its_success_is_verified_again() {
    for (code, phase) in [(0, NodePhase::Completed), (1, NodePhase::Failed)] {
        let mut world = upgrade(json!({}), &["a", "b"]);
        complete(&mut world, "a").await;
        world.boot("a", "boot-3");
        verify(&mut world, "a", code, "").await;
        assert_eq!(world.entry("a").phase, phase);
    }
}

#[tokio::test(start_paused = true)]
async fn the_watch_ends_after_an_hour_or_with_another_claim_or_with_the_node() {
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
async fn the_pre_rollout_job_runs_again_in_spite_of_inherited_results() {
    let mut world = upgrade(json!({"stopOnFailure": false}), &["a", "b"]);
    let watched = json!({"phase": "Completed", "watchedUntil": "2020-01-01T00:00:00Z"});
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
async fn the_watch_outlives_the_node_op() {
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
async fn a_node_that_has_failed_succeeds_only_by_a_new_verification() {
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
async fn the_limit_of_a_reboot_pod_is_on_the_clock_of_a_node_that_is_ahead() {
    for (offset, added) in [(3600, 3600), (-3600, 0)] {
        let mut world = World::new(&reboot(), &["a"]);
        world.reach("a", NodeStep::Running).await;
        let renewed = at(world.now().as_second() - at(0).as_second() + 1 + offset);
        let lease = json!({"metadata": {"name": "a", "namespace": "kube-node-lease"},
            "spec": {"renewTime": renewed.to_string().replace('Z', ".000000Z")}});
        let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
        world.put(&format!("{leases}/a"), lease);
        world.end_jobs("Complete");
        world.reconcile().await.unwrap();
        let not_after = world.entry("a").reboot_not_after.unwrap().0.as_second() + added;
        let pod = world.get(&world.paths("-reboot")[0]);
        let arguments = &pod["spec"]["containers"][0]["args"];
        assert_eq!(arguments[3], format!("--not-after={not_after}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_the_output_of_its_verification_through_the_soak() {
    let spec = json!({"command": ["true"], "verify": {"command": ["true"]}, "minReadySeconds": 5});
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    world.end_pods("-verify", 0, "all is well");
    world.reconcile().await.unwrap();
    world.reconcile_after(10).await;
    assert_eq!(world.entry("a").message.as_deref(), Some("all is well"));
}

#[tokio::test(start_paused = true)]
async fn a_cordon_of_ours_that_returns_during_the_soak_is_removed() {
    let mut world = upgrade(json!({"minReadySeconds": 300}), &["a", "b"]);
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile().await.unwrap();
    world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-1"));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, false));
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_failure_does_not_hold_the_reboot_of_a_node_in_progress() {
    let mut world = upgrade(json!({"concurrency": 2}), &["a", "b"]);
    world.reach("b", NodeStep::Running).await;
    world.reach("a", NodeStep::Running).await;
    let failed = json!({"status": {"conditions": [{"type": "Failed", "status": "True"}]}});
    world.patch(&world.paths("/jobs/rollout-a-")[0], failed);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    let complete = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    world.patch(&world.paths("/jobs/rollout-b-")[0], complete);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("b").step, Some(NodeStep::Rebooting));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_rebooted_is_not_watched() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").watched_until, None);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_of_the_same_name_is_not_watched() {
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
async fn the_results_of_an_upgrade_that_cannot_be_read_still_count() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    let watched = json!({"phase": "Completed", "watchedUntil": world.now()});
    let unreadable = json!({"spec": {"image": 5}, "status": {"nodeStatuses": {"a": watched}}});
    world.patch(UPGRADE, unreadable);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

/// The node agent then expects the control-plane components from before the failure.
#[tokio::test(start_paused = true)]
async fn the_command_is_told_that_an_earlier_image_was_not_verified() {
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
async fn the_warning_of_a_verification_is_in_the_status() {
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
