//! G6: every wait ends, and a deletion finishes.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_job_that_was_given_up_on_a_dead_node_does_not_hold_later_operations() {
    let mut world = World::new(&cordon(), &["a"]);
    add_other_operation(&world, &plain());
    advance_other_operation(&mut world).await;
    world.set_ready("a", false);
    advance_other_operation(&mut world).await;
    tokio::time::sleep(std::time::Duration::from_hours(1)).await;
    advance_other_operation(&mut world).await;
    world.reconcile().await.unwrap();
    world.reconcile_after(3600).await;
    assert_failed(&world, "a", NodeReason::NodeNotReady, "");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_stays_rejected_during_a_drain_times_out() {
    let mut world = blocked_drain(&drain()).await;
    world.reject("/poddisruptionbudgets", 403);
    world.reconcile().await.unwrap();
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::RequestRejected, "RBAC");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_late_reboot_pod_is_withdrawn_if_its_check_fails_and_the_node_times_out() {
    let mut world = World::new(&drain_and_reboot(), &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    let pod = world.paths("-reboot").remove(0);
    world.reject("GET /api/v1/pods", 403);
    world.reconcile_after(20).await;
    let pod = world.get(&pod);
    assert!(pod.is_null() || pod["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(world.entry("a").reason, Some(NodeReason::RequestRejected));
    world.reconcile_after(700).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.reconcile_after(1200).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "RBAC");
    assert!(!message(&world, "a").contains("yourself"));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_stays_rejected_during_a_check_times_out() {
    for step in [NodeStep::Preflight, NodeStep::Verifying] {
        let mut world = World::new(&reboot(), &["a"]);
        world.reach("a", step).await;
        world.reject("GET /api/v1/namespaces/shop/events", 403);
        world.reconcile_after(20).await;
        world.reconcile_after(600).await;
        assert_failed(&world, "a", NodeReason::RequestRejected, "RBAC");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_waits_says_so_in_the_status() {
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
async fn a_pod_without_a_network_is_explained_by_its_event() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    let pod = world.get(&world.paths("-verify")[0]);
    let event = json!({
        "metadata": {"name": "sandbox", "namespace": "shop"},
        "involvedObject": {"kind": "Pod", "uid": pod["metadata"]["uid"]},
        "type": "Warning", "reason": "FailedCreatePodSandBox", "lastTimestamp": world.now(),
        "message": "Failed to create pod sandbox: rpc error: code = Unknown desc = no CNI plugin",
    });
    world.put("/api/v1/namespaces/shop/events/sandbox", event);
    world.reconcile_after(20).await;
    world.reconcile_after(300).await;
    assert_failed(
        &world,
        "a",
        NodeReason::VerifyFailed,
        "sandbox: no CNI plugin",
    );
}

#[tokio::test(start_paused = true)]
async fn all_late_pods_are_explained_by_one_list_of_events() {
    let mut world = World::new(&reboot(), &["a", "b", "c"]);
    world.reconcile().await.unwrap();
    // The Events are listed by name, which is not their order in time.
    let history = [
        ("a", "1", 2, "Warning", "FailedMount"),
        ("a", "2", 1, "Normal", "Pulling"),
        ("a", "3", 3, "Normal", "SandboxChanged"),
        ("b", "4", 2, "Normal", "Pulling"),
        ("b", "5", 1, "Warning", "FailedMount"),
    ];
    let pods: Vec<Value> = world
        .paths("-preflight")
        .iter()
        .map(|path| world.get(path))
        .collect();
    assert_eq!(pods.len(), 3);
    for (node, name, second, kind, reason) in history {
        let pod = pods
            .iter()
            .find(|pod| pod["spec"]["nodeName"] == node)
            .unwrap();
        let event = json!({
            "metadata": {"name": name, "namespace": "shop"},
            "involvedObject": {"kind": "Pod", "uid": pod["metadata"]["uid"]},
            "type": kind, "reason": reason, "lastTimestamp": crate::testing::at(second),
        });
        world.put(&format!("/api/v1/namespaces/shop/events/{name}"), event);
    }
    world.reconcile_after(20).await;
    let requests = world.server.requests();
    let lists = requests
        .iter()
        .filter(|call| call.path == "/api/v1/namespaces/shop/events")
        .count();
    assert_eq!(lists, 1);
    assert_eq!(
        world.entry("a").message.as_deref(),
        Some("A Pod cannot start: FailedMount.")
    );
    assert_eq!(world.entry("b").reason, None);
    assert_eq!(world.entry("c").reason, None);
}

#[tokio::test(start_paused = true)]
async fn a_list_of_events_that_fails_is_not_repeated_for_each_late_pod() {
    const EVENTS: &str = "/api/v1/namespaces/shop/events";
    let mut world = World::new(&reboot(), &["a", "b", "c"]);
    world.reconcile().await.unwrap();
    world.reject(EVENTS, 403);
    world.reconcile_after(20).await;
    let requests = world.server.requests();
    let lists = requests.iter().filter(|call| call.path == EVENTS).count();
    assert_eq!(lists, 1);
    for node in ["a", "b", "c"] {
        let entry = world.entry(node);
        assert_eq!(entry.step, Some(NodeStep::Preflight));
        assert_eq!(entry.reason, Some(NodeReason::RequestRejected));
    }
}

#[tokio::test(start_paused = true)]
async fn evictions_wait_as_long_as_the_api_server_asks() {
    let mut world = blocked_drain(&drain()).await;
    world.allow_all();
    world.reject("/eviction", THROTTLED);
    world.reconcile().await.unwrap();
    world.allow_all();
    world.reconcile_after(50).await;
    assert!(message(&world, "a").contains("throttling"));
    assert!(!world.get(WEB_POD).is_null());
    world.reconcile_after(10).await;
    assert!(world.get(WEB_POD).is_null());
}

#[tokio::test(start_paused = true)]
async fn a_node_with_errors_is_retried_with_exponential_backoff() {
    let mut world = blocked_drain(&drain()).await;
    world.reject("GET /api/v1/nodes/a", 500);
    for limit in [1.0, 2.0, 4.0, 8.0] {
        let Next::After(delay) = world.reconcile().await.unwrap() else {
            panic!("it is not requeued");
        };
        let expected = 0.75 * limit..=limit;
        assert!(expected.contains(&delay.as_secs_f64()), "{delay:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_finished_job_of_a_plain_command_causes_no_further_pass() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let before = world.status();
    let mut after = before.clone();
    let entry = after.node_statuses.get_mut("a").unwrap();
    crate::state::entry::apply(entry, StepOutcome::Completed(String::new()), world.now());
    let spec = crate::testing::node_op(&plain()).spec;
    assert!(after_pass(&spec, &before, &after, None, None, world.now()).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_dies_while_it_waits_for_its_slot_times_out() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Waiting));
    world.set_ready("b", false);
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    world.reconcile_after(3600).await;
    assert_failed(&world, "b", NodeReason::NodeNotReady, "");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_flaps_while_it_soaks_times_out() {
    let fields = json!({"minReadySeconds": 60, "nodeReadyTimeoutSeconds": 100});
    for is_observed in [true, false] {
        let mut world = World::new(&with(plain(), &fields), &["a"]);
        world.reach("a", NodeStep::Soaking).await;
        for _ in 0..6 {
            world.set_ready("a", false);
            if is_observed {
                world.reconcile().await.unwrap();
            }
            world.set_ready("a", true);
            world.reconcile_after(30).await;
        }
        assert_failed(&world, "a", NodeReason::NodeNotReady, "");
    }
}

#[tokio::test(start_paused = true)]
async fn soaking_does_not_depend_on_the_clock_of_the_node() {
    let mut world = World::new(&with(plain(), &json!({"minReadySeconds": 60})), &["a"]);
    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": at(1_000_000)});
    world.patch(&node_path("a"), json!({"status": {"conditions": [ready]}}));
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile_after(60).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn an_api_server_outage_does_not_count_against_a_timeout() {
    let spec = with(reboot(), &json!({"rebootTimeoutSeconds": 60}));
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.reject("GET", 503);
    for _ in 0..70 {
        world.reconcile().await.unwrap_err();
    }
    world.allow_all();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.reconcile_after(60).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "");
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_controller_does_not_restart_a_timeout() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    world.reconcile_after(240).await;
    world.restart();
    world.reconcile_after(60).await;
    assert_failed(&world, "a", NodeReason::VerifyFailed, "within 300 s");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_releases_each_node_when_nothing_can_run_there() {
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
async fn a_rejected_node_patch_holds_neither_other_nodes_nor_the_deletion() {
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
async fn the_spec_of_a_deleted_node_op_is_replaced_if_the_crd_rejects_it() {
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
async fn an_injected_sidecar_does_not_keep_a_command_from_finishing() {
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
async fn a_deleted_job_pod_that_does_not_terminate_is_reported_and_times_out() {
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

#[tokio::test(start_paused = true)]
async fn a_check_that_a_reboot_or_the_runtime_has_broken_runs_again() {
    for (step, pod) in [
        (NodeStep::Preflight, "-preflight"),
        (NodeStep::Verifying, "-verify"),
    ] {
        for reason in ["Unknown", "ContainerStatusUnknown", "StartError"] {
            let mut world = World::new(&with_preflight(reboot()), &["a"]);
            world.reach("a", step).await;
            let broken = json!({"terminated": {"exitCode": 128, "reason": reason}});
            set_state(&world, pod, "Failed", &broken);
            world.reconcile_after(15).await;
            world.reconcile().await.unwrap();
            assert_eq!(world.entry("a").step, Some(step), "{reason}");
            assert!(world.get(&world.paths(pod)[0])["status"].is_null());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_registry_outage_fails_only_a_node_that_could_start() {
    let mut world = World::new(&with(cordon(), &closed_window()), &["a", "b"]);
    world.reconcile().await.unwrap();
    set_state(&world, "rollout-a-", "Pending", &pull_fails());
    set_state(&world, "rollout-b-", "Pending", &pull_fails());
    world.reconcile().await.unwrap();
    world.reconcile_after(10_000).await;
    assert_eq!(world.entry("a").phase, NodePhase::Preflight);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": []}}));
    world.reconcile().await.unwrap();
    // New Pods try the nodes' own copies, and there are none.
    world.reconcile().await.unwrap();
    set_state(&world, "rollout-a-", "Pending", &pull_fails());
    set_state(&world, "rollout-b-", "Pending", &pull_fails());
    world.reconcile().await.unwrap();
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::ImagePullFailed, "registry is down");
    assert_eq!(world.entry("b").phase, NodePhase::Preflight);
}

#[tokio::test(start_paused = true)]
async fn the_time_in_which_the_verify_pod_is_rejected_is_not_the_time_of_the_check() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.reject_body("-verify", 403);
    world.reach("a", NodeStep::Verifying).await;
    world.reconcile_after(400).await;
    world.allow_all();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_removes_a_job_with_its_pods_and_does_not_wait_for_a_check() {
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
async fn a_deletion_leaves_the_spec_alone_after_other_errors_than_an_invalid_one() {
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
