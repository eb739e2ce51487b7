//! G6: every wait ends.

use super::*;
use crate::state::entry::StepOutcome;

#[tokio::test(start_paused = true)]
async fn abandoned_job_does_not_hold_later_operations() {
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
async fn rejected_request_during_drain_times_out() {
    let mut world = blocked_drain(&drain()).await;
    world.reject("/poddisruptionbudgets", 403);
    world.reconcile().await.unwrap();
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::RequestRejected, "RBAC");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn failed_check_withdraws_late_reboot_pod() {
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
async fn rejected_request_during_check_times_out() {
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
async fn event_explains_pod_without_network() {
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
async fn one_event_list_explains_all_late_pods() {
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
async fn failed_event_list_is_not_repeated() {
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
async fn evictions_honor_retry_after() {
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
async fn node_errors_back_off_exponentially() {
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
async fn finished_plain_job_causes_no_further_pass() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let before = world.status();
    let mut after = before.clone();
    let entry = after.node_statuses.get_mut("a").unwrap();
    let success = StepOutcome::Completed(String::new());
    crate::state::entry::apply(entry, success, api_types::Purpose::Command, world.now());
    let spec = crate::testing::node_op(&plain()).spec;
    assert!(after_pass(&spec, &before, &after, None, None, world.now()).is_some());
}

#[tokio::test(start_paused = true)]
async fn node_dying_while_queued_times_out() {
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
async fn node_flapping_during_soak_times_out() {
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
async fn soak_ignores_node_clock() {
    let mut world = World::new(&with(plain(), &json!({"minReadySeconds": 60})), &["a"]);
    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": at(1_000_000)});
    world.patch(&node_path("a"), json!({"status": {"conditions": [ready]}}));
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile_after(60).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn api_server_outage_pauses_timeouts() {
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
async fn controller_restart_keeps_timeouts() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Verifying).await;
    world.reconcile_after(240).await;
    world.restart();
    world.reconcile_after(60).await;
    assert_failed(&world, "a", NodeReason::VerifyFailed, "within 300 s");
}

#[tokio::test(start_paused = true)]
async fn check_broken_by_reboot_or_runtime_reruns() {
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
async fn registry_outage_fails_only_due_node() {
    let mut world = World::new(&with(continuing(cordon()), &closed_window()), &["a", "b"]);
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

/// After a minute of errors, a second Pod tries the node's own copy of the image.
#[tokio::test(start_paused = true)]
async fn pull_error_outlasts_replaced_pod() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reconcile().await.unwrap();
    set_state(&world, "-preflight", "Pending", &pull_fails());
    world.reconcile().await.unwrap();
    let error = message(&world, "a");
    assert!(error.contains("registry is down"), "{error}");
    let path = world.paths("-preflight").remove(0);
    let mut stopped = world.get(&path);
    world.reconcile_after(60).await;
    assert_eq!(message(&world, "a"), error);

    // The kubelet reports a deleted Pod as failed before it removes the Pod.
    stopped["metadata"]["deletionTimestamp"] = json!(world.now());
    stopped["status"] = json!({"phase": "Failed"});
    world.put(&path, stopped);
    world.reconcile().await.unwrap();
    assert_eq!(message(&world, "a"), error);

    world.remove(&path);
    world.reconcile().await.unwrap();
    assert!(world.get(&path)["status"].is_null());
    assert_eq!(message(&world, "a"), error);
    world.reconcile_after(15).await;
    assert_eq!(world.entry("a").reason, None, "the new Pod is pulling");
}

#[tokio::test(start_paused = true)]
async fn rejected_verify_pod_does_not_use_up_deadline() {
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
async fn request_timeouts_during_drain_have_deadline() {
    for (code, cause) in [(0, "no answer"), (429, "429"), (503, "503")] {
        let mut world = blocked_drain(&drain()).await;
        world.reject("/poddisruptionbudgets", code);
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
        assert_eq!(world.claim_and_cordon("a"), (true, true));
        world.reconcile_after(600).await;
        assert_failed(&world, "a", NodeReason::RequestRejected, cause);
        assert_eq!(world.claim_and_cordon("a"), (false, false));
    }
}
