//! G9: after its reboot, a node waits for its workloads.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_image_that_breaks_a_daemon_set_fails_the_first_node_and_cordons_it_again() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    assert_eq!(world.claim_and_cordon("a"), (true, false));
    world.reconcile_after(300).await;
    world.restart();
    world.reconcile().await.unwrap();
    assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
    world.reconcile_after(310).await;
    assert_eq!(reason(&world, "a"), "DaemonSetNotReady");
    assert!(message(&world, "a").contains("DaemonSet shop/agent"));
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.claim_and_cordon("a"), (false, true));
    assert_eq!(entry_json(&world, "a")["cordon"], "Operation");
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn the_next_operation_still_expects_the_daemon_set_that_an_earlier_one_has_broken() {
    let mut world = broken_daemon_set(&["a"]).await;
    world.reconcile_after(600).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false), "the only node");

    let mut next = rolling(&["a"], &json!({}));
    let annotations = &world.get(&node_path("a"))["metadata"]["annotations"];
    let left = json!({"metadata": {"annotations": annotations}});
    next.patch(&node_path("a"), left);
    deploy(&next, "DaemonSet", "agent", &["a"], &json!({}));
    set_pod_ready(&next, "agent-0", false);
    next.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut next).await;
    next.reconcile_after(60).await;
    assert_eq!(reason(&next, "a"), "WorkloadsNotReady");
    set_pod_ready(&next, "agent-0", true);
    assert_completes_soon(&mut next).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_ready_only_between_its_crashes_is_not_back() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    for _ in 0..3 {
        set_pod_ready(&world, "agent-0", true);
        world.reconcile_after(11).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    }
    assert_completes_soon(&mut world).await;
}

/// Returns a cluster in which a DaemonSet Pod with this last state became Ready just before the
/// drain of node `a`, and is not Ready after the reboot.
async fn restarted_before_the_drain(last_state: &Value) -> World {
    let mut world = rolling(&["a", "b"], &json!({}));
    let restarted = json!({"status": {"containerStatuses": [{"name": "agent", "image": "i",
        "imageID": "", "ready": true, "restartCount": 7, "lastState": last_state}]}});
    deploy(&world, "DaemonSet", "agent", &["a"], &restarted);
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "agent-0", false);
    pass_verification(&mut world).await;
    world
}

fn ran_until(time: &str) -> Value {
    json!({"terminated": {"exitCode": 255, "startedAt": "2020-01-01T00:00:00Z",
        "finishedAt": format!("2020-01-01T{time}Z")}})
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_between_two_crashes_before_the_drain_is_not_expected_back() {
    for last_state in [json!({}), ran_until("00:09:59")] {
        let world = restarted_before_the_drain(&last_state).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_only_just_ready_again_after_a_long_run_is_expected_back() {
    let world = restarted_before_the_drain(&ran_until("00:10:00")).await;
    assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_between_two_crashes_at_the_timeout_fails_the_node() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.reconcile_after(590).await;
    set_pod_ready(&world, "agent-0", true);
    world.reconcile_after(10).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    set_pod_ready(&world, "agent-0", true);
    world.reconcile_after(10).await;
    assert_eq!(reason(&world, "a"), "DaemonSetNotReady");
}

#[tokio::test(start_paused = true)]
async fn a_daemon_set_has_the_whole_timeout_again_in_another_boot() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.reconcile_after(500).await;
    world.boot("a", "boot-3");
    settle(&mut world).await;
    pass_verification(&mut world).await;
    world.reconcile_after(200).await;
    assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
}

#[tokio::test(start_paused = true)]
async fn the_record_outlives_an_operation_that_is_deleted_after_its_command() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    let deleted = json!({"metadata": {"deletionTimestamp": world.now()}});
    world.patch(NODE_OP, deleted);
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert!(world.get(&node_path("a"))["metadata"]["annotations"][RECORD].is_string());
}

#[tokio::test(start_paused = true)]
async fn a_daemon_set_without_a_pod_counts_unless_it_is_gone_or_no_longer_selects_the_node() {
    for is_deleted in [true, false] {
        let mut world = broken_daemon_set(&["a", "b"]).await;
        world.remove(&pod_path("agent-0"));
        world.reconcile_after(60).await;
        assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
        let path = owner_path("DaemonSet", "agent");
        if is_deleted {
            world.remove(&path);
        } else {
            world.patch(&path, json!({"spec": {"template": pinned()}}));
        }
        assert_completes_soon(&mut world).await;
    }
}

/// Returns a cluster in which node `a` has passed its verification, and the replacement of its Pod
/// is still starting.
async fn slow_replacement() -> World {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
    set_pod_ready(&world, "web-2", false);
    pass_verification(&mut world).await;
    world.reconcile_after(200).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    assert!(message(&world, "a").contains("ReplicaSet shop/web"));
    world
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_slot_until_its_workloads_have_the_pods_that_they_had_or_now_want() {
    let mut world = slow_replacement().await;
    set_pod_ready(&world, "web-2", true);
    assert_completes_soon(&mut world).await;

    let mut world = slow_replacement().await;
    let scaled = json!({"spec": {"replicas": 1}});
    world.patch(&owner_path("ReplicaSet", "web"), scaled);
    assert_completes_soon(&mut world).await;

    let mut world = slow_replacement().await;
    world.patch(NODE_OP, json!({"spec": {"workloadTimeoutSeconds": 0}}));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn the_rollout_continues_with_a_warning_if_a_workload_does_not_come_back() {
    let mut world = slow_replacement().await;
    // Each takes a second, so one falls exactly on the timeout.
    world.reconcile_after(390).await;
    for _ in 0..10 {
        world.reconcile().await.unwrap();
    }
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    let warning = warning(&world, "a", "WorkloadsNotReady").unwrap();
    assert!(warning.contains("ReplicaSet shop/web"), "{warning}");
    let event = event_type(&world, "WorkloadsNotReady");
    assert_eq!(event.as_deref(), Some("Warning"));
}

#[tokio::test(start_paused = true)]
async fn a_broken_daemon_set_is_found_behind_another_missing_workload() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
    deploy(&world, "DaemonSet", "proxy", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "agent-0", false);
    set_pod_ready(&world, "proxy-0", false);
    pass_verification(&mut world).await;
    world.reconcile_after(610).await;
    for name in ["DaemonSet shop/agent", "DaemonSet shop/proxy"] {
        assert_failed(&world, "a", NodeReason::DaemonSetNotReady, name);
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_waits_for_the_pods_of_a_job() {
    let mut world = rolling(&["a", "b"], &json!({}));
    let once = json!({"spec": {"restartPolicy": "Never"}});
    deploy(&world, "Job", "backup", &["a", "a"], &once);
    world.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_waits_for_ten_workloads_needs_at_most_20_requests_a_minute() {
    let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
    for index in 0..10 {
        deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
        let namespace = format!("team-{index}");
        for path in [pod_path("web-0"), owner_path("ReplicaSet", "web")] {
            move_to(&world, &path, &namespace);
        }
    }
    world.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    let requests = requests_in_five_minutes(&mut world).await;
    assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
    assert!(requests <= 5 * 20, "{requests}");
}

#[tokio::test(start_paused = true)]
async fn an_image_that_breaks_a_database_without_a_pdb_fails_the_first_node_and_its_retry() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "StatefulSet", "db-0", "a");
    for _ in 0..2 {
        wait_out_workload_timeout(&mut world).await;
        for text in ["StatefulSet shop/db", "workloadTimeoutSeconds"] {
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, text);
        }
        assert_eq!(world.status().phase, Some(Phase::Failed));
        assert_eq!(world.claim_and_cordon("a"), (false, false));
        assert_eq!(count(&world, "/jobs/"), 1);
        retry(&mut world).await;
    }
    set_pod_ready(&world, "db-0", true);
    pass_verification(&mut world).await;
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_without_a_node_fails_the_node_unless_another_node_is_still_away() {
    for (concurrency, expected) in [(1, NodePhase::Failed), (2, NodePhase::Running)] {
        let mut world = rolling(&["a", "b"], &json!({"concurrency": concurrency}));
        deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        add_unschedulable_pod(&world, "gpu-1");
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_is_rolled_during_the_reboot_is_awaited() {
    let revision = |hash: &str| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet",
            "name": format!("dns-{hash}"), "uid": hash, "controller": true});
        json!({"metadata": {"labels": {"pod-template-hash": hash}, "ownerReferences": [owner]}})
    };
    for (starts, expected) in [(false, NodePhase::Failed), (true, NodePhase::Completed)] {
        let mut world = rolling(&["a"], &json!({}));
        deploy(&world, "Deployment", "dns", &["a"], &revision("old"));
        world.reach("a", NodeStep::Verifying).await;
        world.remove(&pod_path("dns-0"));
        add_pod(&world, "Deployment", "dns-1", "a", &revision("new"));
        set_pod_ready(&world, "dns-1", starts);
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_final_message_repeats_a_warning_about_workloads() {
    let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "b");
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert!(world.status().message.unwrap().contains("shop/web"));
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_a_further_node_keeps_a_warning_about_workloads() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    set_pod_ready(&world, "web-0", false);
    let left = json!({ANNOTATION_UNVERIFIED: "shop/rollout",
        RECORD: r#"{"ready":{"ReplicaSet shop/web":1}}"#});
    annotate(&world, "a", &left);
    retry(&mut world).await;
    pass_verification(&mut world).await;
    world.reconcile_after(600).await;
    // The release removes the record, so a pass that is repeated could not find the warning again.
    let writes: Vec<_> = world.server.requests();
    let position = |text: &str| {
        writes
            .iter()
            .position(|call| call.body.to_string().contains(text))
    };
    let release = position(&format!("\"{RECORD}\":null")).unwrap_or(usize::MAX);
    assert!(position("\"warnings\":[{").unwrap() < release);
    run_for(&mut world, 30).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert!(warning(&world, "a", "WorkloadsNotReady").is_some());
    assert!(event_type(&world, "WorkloadsNotReady").is_some());
}

#[tokio::test(start_paused = true)]
async fn forged_owners_displace_no_daemon_set_and_an_incomplete_record_is_a_warning() {
    let mut world = rolling(&["a", "b"], &json!({}));
    for index in 0..40 {
        let name = format!("{index:a>253}");
        deploy(&world, "DaemonSet", &name, &["a"], &json!({}));
    }
    deploy(&world, "DaemonSet", "network", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "network-0", false);
    pass_verification(&mut world).await;
    assert!(message(&world, "a").contains("DaemonSet shop/network"));
    set_pod_ready(&world, "network-0", true);
    run_for(&mut world, 40).await;
    let warning = warning(&world, "a", "WorkloadsNotReady").unwrap();
    assert!(warning.contains("not checked"), "{warning}");
}

/// Returns the result of node `a`, whose Pod gets no node, after this change of another Node.
async fn result_with_unschedulable_pod(other: Value) -> NodePhase {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    world.patch(&node_path("b"), other);
    add_unschedulable_pod(&world, "gpu-1");
    wait_out_workload_timeout(&mut world).await;
    world.entry("a").phase
}

#[tokio::test(start_paused = true)]
async fn a_spare_node_that_stays_cordoned_does_not_excuse_a_pod_without_a_node() {
    let cordoned = json!({"spec": {"unschedulable": true}});
    assert_eq!(
        result_with_unschedulable_pod(cordoned).await,
        NodePhase::Failed
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_still_needs_repair_excuses_a_pod_without_a_node() {
    let marked = json!({"metadata": {"annotations": left_by_failure()}});
    assert_eq!(
        result_with_unschedulable_pod(marked).await,
        NodePhase::Completed
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_this_operation_will_not_repair_does_not_excuse_a_pod_without_a_node() {
    let other_pool = json!({"key": "pool", "operator": "DoesNotExist"});
    let fields = json!({"nodeSelector": {"matchExpressions": [other_pool]}});
    for metadata in [
        json!({"labels": {"pool": "other"}}),
        json!({"annotations": {"operator.kairos.io/do-not-disrupt": "true"}}),
    ] {
        let mut world = draining_upgrade(&["a", "b"], &fields);
        world.patch(&node_path("b"), json!({"metadata": metadata}));
        annotate(&world, "b", &left_by_failure());
        deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        add_unschedulable_pod(&world, "gpu-1");
        wait_out_workload_timeout(&mut world).await;
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "gpu-1");
    }
}

async fn soaking(seconds: u32) -> World {
    let mut world = rolling(&["a", "b"], &json!({"minReadySeconds": seconds}));
    deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
    world.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_keeps_crashing_within_min_ready_seconds_fails_the_node() {
    let mut world = soaking(90).await;
    for _ in 0..24 {
        run_for(&mut world, 30).await;
        set_pod_ready(&world, "agent-0", true);
    }
    assert_failed(&world, "a", NodeReason::DaemonSetNotReady, "shop/agent");
}

#[tokio::test(start_paused = true)]
async fn one_crash_late_in_a_long_soak_only_starts_the_soak_again() {
    let mut world = soaking(3600).await;
    world.reconcile_after(3500).await;
    set_pod_ready(&world, "agent-0", false);
    run_for(&mut world, 120).await;
    set_pod_ready(&world, "agent-0", true);
    world.reconcile().await.unwrap();
    world.reconcile_after(3590).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn neither_a_rollout_nor_a_shortfall_elsewhere_starts_the_soak_again() {
    let mut world = soaking(300).await;
    world.remove(&pod_path("agent-0"));
    add_unready_pod(&world, "DaemonSet", "agent-1", "a");
    run_for(&mut world, 100).await;
    set_pod_ready(&world, "agent-1", true);
    set_pod_ready(&world, "web-1", false);
    run_for(&mut world, 190).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn one_crash_after_a_slow_start_does_not_fail_the_node() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.patch(NODE_OP, json!({"spec": {"minReadySeconds": 3600}}));
    for seconds in [400, 1200] {
        world.reconcile_after(seconds).await;
        set_pod_ready(&world, "agent-0", true);
        run_for(&mut world, 70).await;
    }
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_starts_slowly_may_restart_once_in_a_long_soak() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.patch(NODE_OP, json!({"spec": {"minReadySeconds": 3600}}));
    world.reconcile_after(250).await;
    set_pod_ready(&world, "agent-0", true);
    run_for(&mut world, 1200).await;
    set_pod_ready(&world, "agent-0", false);
    run_for(&mut world, 290).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

#[tokio::test(start_paused = true)]
async fn slow_rollouts_in_a_long_soak_do_not_add_up_to_the_timeout() {
    let mut world = soaking(3600).await;
    for (old, new) in [("agent-0", "agent-1"), ("agent-1", "agent-2")] {
        world.remove(&pod_path(old));
        add_unready_pod(&world, "DaemonSet", new, "a");
        run_for(&mut world, 500).await;
        set_pod_ready(&world, new, true);
        run_for(&mut world, 30).await;
    }
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

#[tokio::test(start_paused = true)]
async fn a_custom_resource_has_ten_seconds_to_create_its_pod_and_may_scale_down() {
    for (is_created, expected) in [(false, NodePhase::Completed), (true, NodePhase::Running)] {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "GameServer", "game", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        pass_verification(&mut world).await;
        if is_created {
            add_unready_pod(&world, "GameServer", "game-1", "a");
        }
        run_for(&mut world, 20).await;
        assert_eq!(world.entry("a").phase, expected);
        assert_eq!(warning(&world, "a", "WorkloadsNotReady"), None);
    }
}

/// Returns a cluster in which the server has rebooted, and CoreDNS is no longer Ready on a worker.
async fn broken_addon(before: &Value) -> World {
    let mut world = draining_upgrade(&["cp-1", "a"], &json!({}));
    deploy(&world, "Deployment", "dns", &["a"], before);
    move_to(&world, &pod_path("dns-0"), "kube-system");
    move_to(&world, &owner_path("Deployment", "dns"), "kube-system");
    tokio::time::sleep(std::time::Duration::from_mins(1)).await;
    world.reach("cp-1", NodeStep::Verifying).await;
    add_unready_pod(&world, "Deployment", "dns-0", "a");
    move_to(&world, &pod_path("dns-0"), "kube-system");
    world
}

#[tokio::test(start_paused = true)]
async fn a_server_answers_for_an_addon_on_another_node() {
    let mut world = broken_addon(&json!({})).await;
    wait_out_workload_timeout(&mut world).await;
    assert_failed(&world, "cp-1", NodeReason::WorkloadsNotReady, "dns-0 on a");
    assert_eq!(count(&world, "/jobs/"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_server_does_not_answer_for_an_addon_that_was_crash_looping_or_whose_node_is_down() {
    let crashed = json!({"name": "dns", "restartCount": 40, "lastState": ran_until("00:02:00")});
    let mut world = broken_addon(&json!({"status": {"containerStatuses": [crashed]}})).await;
    pass_verification(&mut world).await;
    assert_eq!(world.entry("cp-1").phase, NodePhase::Completed);

    let mut world = broken_addon(&json!({})).await;
    world.set_ready("a", false);
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.entry("cp-1").phase, NodePhase::Completed);
}

/// The Pod may need a database that is down with the other node.
#[tokio::test(start_paused = true)]
async fn a_pod_on_a_rebooted_node_has_its_whole_timeout_after_a_slower_node_is_back() {
    let mut world = draining_upgrade(&["a", "b"], &json!({"concurrency": 2}));
    deploy(&world, "StatefulSet", "app", &["a"], &pinned());
    world.reach("b", NodeStep::Rebooting).await;
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "app-0", false);
    pass_verification(&mut world).await;
    run_for(&mut world, 700).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Rebooting));
    complete(&mut world, "b").await;
    run_for(&mut world, 550).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    run_for(&mut world, 100).await;
    assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "app-0 on a");
}

#[tokio::test(start_paused = true)]
async fn a_pod_on_a_rebooted_node_does_not_time_out_while_a_pause_keeps_a_slower_node_drained() {
    let mut world = draining_upgrade(&["a", "b"], &json!({"concurrency": 2}));
    deploy(&world, "StatefulSet", "app", &["a"], &pinned());
    world.reach("b", NodeStep::Running).await;
    protect(&world, "b", Some("true"));
    world.reach("a", NodeStep::Verifying).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    set_pod_ready(&world, "app-0", false);
    pass_verification(&mut world).await;
    run_for(&mut world, 700).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::AwaitingReboot));
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}
