//! G9: after its reboot, a node waits for its workloads.

mod hidden_damage;
mod no_evidence;
mod taints_and_devices;
mod whole_cluster;

use super::*;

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

/// Makes a Pod unready, because its container waits for this reason.
fn set_waiting(world: &World, pod: &str, reason: &str) {
    set_pod_ready(world, pod, false);
    let containers = [container("app", &json!({"waiting": {"reason": reason}}))];
    let status = json!({"status": {"containerStatuses": containers}});
    world.patch(&pod_path(pod), status);
}

fn ran_until(time: &str) -> Value {
    json!({"terminated": {"exitCode": 255, "startedAt": "2020-01-01T00:00:00Z",
        "finishedAt": format!("2020-01-01T{time}Z")}})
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

/// Lets the Pod of `gpu` find no node, because `a` has come back with other labels.
fn strand_gpu_pod(world: &World) {
    world.patch(
        &node_path("a"),
        json!({"metadata": {"labels": {"gpu": "none"}}}),
    );
    add_unschedulable_pod(world, "gpu-1");
}

/// Returns the result of node `a`, whose Pod gets no node, after this change of another Node.
async fn result_with_unschedulable_pod(other: Value) -> NodePhase {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    world.patch(&node_path("b"), other);
    strand_gpu_pod(&world);
    wait_out_workload_timeout(&mut world).await;
    world.entry("a").phase
}

async fn soaking(seconds: u32) -> World {
    let mut world = rolling(&["a", "b"], &json!({"minReadySeconds": seconds}));
    deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
    world.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    world
}

/// Returns a cluster in which the control-plane node has rebooted, and CoreDNS is no longer Ready
/// on a worker.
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

mod daemon_sets {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn broken_daemon_set_fails_and_cordons_node() {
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
    async fn pod_ready_between_crashes_is_not_back() {
        let mut world = broken_daemon_set(&["a", "b"]).await;
        for _ in 0..3 {
            set_pod_ready(&world, "agent-0", true);
            world.reconcile_after(11).await;
            assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
        }
        assert_completes_soon(&mut world).await;
    }

    #[tokio::test(start_paused = true)]
    async fn pod_between_crashes_at_timeout_fails_node() {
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
    async fn new_boot_restarts_timeout() {
        let mut world = broken_daemon_set(&["a", "b"]).await;
        world.reconcile_after(500).await;
        world.boot("a", "boot-3");
        settle(&mut world).await;
        pass_verification(&mut world).await;
        world.reconcile_after(200).await;
        assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
    }

    #[tokio::test(start_paused = true)]
    async fn missing_pod_counts_while_node_is_selected() {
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

    #[tokio::test(start_paused = true)]
    async fn found_behind_other_missing_workload() {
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
}

mod other_nodes {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unschedulable_pod_fails_node_unless_another_is_disrupted() {
        for (concurrency, expected) in [(1, NodePhase::Failed), (2, NodePhase::Running)] {
            let mut world = rolling(&["a", "b"], &json!({"concurrency": concurrency}));
            deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
            world.reach("a", NodeStep::Verifying).await;
            strand_gpu_pod(&world);
            wait_out_workload_timeout(&mut world).await;
            assert_eq!(world.entry("a").phase, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn cordoned_spare_does_not_excuse_unschedulable_pod() {
        let cordoned = json!({"spec": {"unschedulable": true}});
        assert_eq!(
            result_with_unschedulable_pod(cordoned).await,
            NodePhase::Failed
        );
    }

    #[tokio::test(start_paused = true)]
    async fn pending_repair_excuses_unschedulable_pod() {
        let marked = json!({"metadata": {"annotations": left_by_failure()}});
        assert_eq!(
            result_with_unschedulable_pod(marked).await,
            NodePhase::Completed
        );
    }

    #[tokio::test(start_paused = true)]
    async fn excluded_repair_does_not_excuse_unschedulable_pod() {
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
            strand_gpu_pod(&world);
            wait_out_workload_timeout(&mut world).await;
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "gpu-1");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn broken_addon_fails_control_plane_node() {
        let mut world = broken_addon(&json!({})).await;
        wait_out_workload_timeout(&mut world).await;
        assert_failed(&world, "cp-1", NodeReason::WorkloadsNotReady, "dns-0 on a");
        assert_eq!(count(&world, "/jobs/"), 1);
    }

    // The addon was crash-looping before, or its own node is down.
    #[tokio::test(start_paused = true)]
    async fn addon_with_other_cause_fails_no_node() {
        let crashed =
            json!({"name": "dns", "restartCount": 40, "lastState": ran_until("00:02:00")});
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
    async fn timeout_restarts_when_slower_node_returns() {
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
    async fn no_timeout_while_pause_keeps_other_node_drained() {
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
}

mod recording {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn next_operation_expects_broken_daemon_set() {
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
    async fn crash_looping_pod_is_not_expected_back() {
        for last_state in [json!({}), ran_until("00:09:59")] {
            let world = restarted_before_the_drain(&last_state).await;
            assert_eq!(world.entry("a").phase, NodePhase::Completed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_long_running_pod_is_expected_back() {
        let world = restarted_before_the_drain(&ran_until("00:10:00")).await;
        assert_eq!(reason(&world, "a"), "WorkloadsNotReady");
    }

    #[tokio::test(start_paused = true)]
    async fn record_outlives_deleted_operation() {
        let mut world = broken_daemon_set(&["a", "b"]).await;
        let deleted = json!({"metadata": {"deletionTimestamp": world.now()}});
        world.patch(NODE_OP, deleted);
        world.reconcile().await.unwrap();
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (false, false));
        assert!(world.get(&node_path("a"))["metadata"]["annotations"][RECORD].is_string());
    }

    // The record is incomplete then, which is a warning.
    #[tokio::test(start_paused = true)]
    async fn forged_owners_displace_no_daemon_set() {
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
}

mod replicas {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn node_keeps_slot_until_workloads_are_back() {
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
    async fn missing_workload_only_warns() {
        let mut world = slow_replacement().await;
        // Each reconcile takes a second, so one of them falls exactly on the timeout.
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
    async fn each_returning_pod_gets_whole_timeout() {
        let mut world = rolling(&["a"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "a", "a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        let pods = ["db-0", "db-1", "db-2"];
        for pod in pods {
            set_pod_ready(&world, pod, false);
        }
        pass_verification(&mut world).await;
        for pod in pods {
            run_for(&mut world, 400).await;
            set_pod_ready(&world, pod, true);
        }
        assert_completes_soon(&mut world).await;
    }

    #[tokio::test(start_paused = true)]
    async fn job_pods_are_not_awaited() {
        let mut world = rolling(&["a", "b"], &json!({}));
        let once = json!({"spec": {"restartPolicy": "Never"}});
        deploy(&world, "Job", "backup", &["a", "a"], &once);
        world.reach("a", NodeStep::Verifying).await;
        pass_verification(&mut world).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }

    #[tokio::test(start_paused = true)]
    async fn ten_workloads_need_20_requests_per_minute() {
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
    async fn broken_database_fails_first_node_and_retry() {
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
    async fn deployment_rolled_during_reboot_is_awaited() {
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
    async fn final_message_repeats_workload_warning() {
        let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
        deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.status().phase, Some(Phase::Completed));
        assert!(world.status().message.unwrap().contains("shop/web"));
    }

    #[tokio::test(start_paused = true)]
    async fn retry_keeps_workload_warning() {
        let mut world = draining_upgrade(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        set_pod_ready(&world, "web-0", false);
        let left = json!({ANNOTATION_UNVERIFIED: "shop/rollout",
            RECORD: r#"{"ready":{"ReplicaSet shop/web":1}}"#});
        annotate(&world, "a", &left);
        retry(&mut world).await;
        pass_verification(&mut world).await;
        world.reconcile_after(600).await;
        // Releasing the node removes its workload record, so a pass that is repeated could not find
        // the warning again.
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

    // If no Pod appears in that time, the resource may have scaled down.
    #[tokio::test(start_paused = true)]
    async fn custom_resource_gets_ten_seconds_for_its_pod() {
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
}

mod soak {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn crash_loop_fails_node() {
        let mut world = soaking(90).await;
        for _ in 0..24 {
            run_for(&mut world, 30).await;
            set_pod_ready(&world, "agent-0", true);
        }
        assert_failed(&world, "a", NodeReason::DaemonSetNotReady, "shop/agent");
    }

    #[tokio::test(start_paused = true)]
    async fn crash_every_half_minute_fails_its_node() {
        for host in ["a", "b"] {
            let mut world = second_node_is_next();
            deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
            world.reach("b", NodeStep::Verifying).await;
            add_unready_pod(&world, "ReplicaSet", "web-1", host);
            pass_verification(&mut world).await;
            for _ in 0..18 {
                restart_after_crash(&world, "web-1", 30);
                run_for(&mut world, 30).await;
                set_pod_ready(&world, "web-1", false);
                run_for(&mut world, 10).await;
            }
            assert_failed(&world, host, NodeReason::WorkloadsNotReady, "web-1");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_crash_while_database_starts_is_tolerated() {
        for (run, seconds) in [(2, 30), (30, 90)] {
            let mut world = broken("ReplicaSet", "web", &["a"]).await;
            restart_after_crash(&world, "web-0", run);
            run_for(&mut world, seconds).await;
            assert_eq!(world.entry("a").phase, NodePhase::Completed, "{run}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_crash_loop_before_drain_is_not_awaited() {
        let mut world = rolling(&["a"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
        restart_after_crash(&world, "web-0", 30);
        tokio::time::sleep(std::time::Duration::from_secs(20)).await;
        world.reach("a", NodeStep::Verifying).await;
        restart_after_crash(&world, "web-0", 30);
        pass_verification(&mut world).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }

    #[tokio::test(start_paused = true)]
    async fn late_crash_only_restarts_soak() {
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
    async fn rollout_or_remote_outage_does_not_restart_soak() {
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
    async fn one_crash_after_slow_start_is_tolerated() {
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
    async fn slow_starter_may_restart_once() {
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
    async fn slow_rollouts_do_not_add_up() {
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
}

mod ignored_namespaces {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_listed_namespace_cannot_fail_node() {
        for (ignored, expected) in [("shop", NodePhase::Completed), ("lab", NodePhase::Failed)] {
            let mut world = draining_upgrade(&["a", "b"], &json!({}));
            world.ignore_workloads_in(ignored);
            deploy(&world, "DaemonSet", "agent", &["a", "b"], &json!({}));
            world.reach("a", NodeStep::Verifying).await;
            set_pod_ready(&world, "agent-0", false);
            wait_out_workload_timeout(&mut world).await;
            assert_eq!(world.entry("a").phase, expected);
        }
    }

    /// A rollback inherits such a record. With a warning, it would report remaining damage.
    #[tokio::test(start_paused = true)]
    async fn workload_recorded_earlier_causes_no_wait_or_warning() {
        let mut world = broken_daemon_set(&["a", "b"]).await;
        world.ignore_workloads_in("shop");
        assert_completes_soon(&mut world).await;
    }

    #[tokio::test(start_paused = true)]
    async fn drain_waits_only_for_pdbs() {
        let mut world = rolling(&["a", "b"], &json!({}));
        world.ignore_workloads_in("shop");
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        deploy(&world, "ReplicaSet", "db", &["a", "b"], &json!({}));
        set_pdb(&world, "db", Pdb::with_pods(2).requiring(1).healthy(1));
        world.reach("a", NodeStep::Draining).await;
        run_for(&mut world, 60).await;
        let left = ["web-0", "web-1", "db-0"].map(|pod| exists(&world, pod));
        assert_eq!(left, [false, false, true]);
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
    }

    #[tokio::test(start_paused = true)]
    async fn preview_names_them() {
        let mut world = rolling(&["a", "b"], &json!({"paused": true}));
        world.ignore_workloads_in("shop");
        world.reconcile().await.unwrap();
        assert_previewed(
            &world,
            "warnings",
            &[("WorkloadsNotReady", "namespaces: shop.")],
        );
    }
}
