//! What the status and the Events say about a node.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_wait_has_a_message_and_its_deadline() {
    let mut world = World::new(&reboot(), &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    let deadline = json!(at(world.now().as_second() - at(0).as_second() + 1800));
    world.set_ready("a", false);
    world.reconcile_after(100).await;
    assert!(message(&world, "a").contains("rebooting"));
    assert_eq!(entry_json(&world, "a")["deadline"], deadline);
    assert_eq!(message(&world, "b"), "Waiting for earlier nodes.");
    assert!(entry_json(&world, "b")["deadline"].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_reboot_timeout_says_whether_the_node_is_down_or_has_never_rebooted() {
    for (is_ready, state, text) in [
        (true, "NotRebooted", "has not rebooted"),
        (false, "Down", "console"),
    ] {
        let mut world = World::new(&reboot(), &["a", "b"]);
        world.reach("a", NodeStep::Rebooting).await;
        world.set_ready("a", is_ready);
        world.reconcile_after(1800).await;
        assert_failed(&world, "a", NodeReason::RebootTimedOut, text);
        assert_eq!(entry_json(&world, "a")["state"], state);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_start_pods_after_its_reboot_names_the_cause_and_a_rollback() {
    let mut world = World::new(&reboot(), &["a", "b"]);
    world.reach("a", NodeStep::Verifying).await;
    let cause = format!(
        "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network \
         for sandbox \"{}\": plugin type=\"flannel\" failed (add): no subnet.env",
        "0a".repeat(32)
    );
    let waiting = json!({"waiting": {"reason": "CreatePodSandboxError", "message": cause}});
    set_state(&world, "-verify", "Pending", &waiting);
    world.reconcile_after(300).await;
    let message = message(&world, "a");
    assert!(message.find("no subnet.env").unwrap() < 250, "{message}");
    assert!(message.contains("roll back"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_preflight_and_a_failed_command_set_the_report() {
    for (code, output, report) in [
        (0, "UpToDate v2; x", "UpToDate v2"),
        (1, "NoSpace; x", "NoSpace"),
    ] {
        let mut world = World::new(&with_preflight(plain()), &["a"]);
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", code, output);
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").report.as_deref(), Some(report));
    }
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    add_pod_of_job(&world, &json!({}));
    world.end_pods("of-job", 1, "NoAdminUser; add one");
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").report.as_deref(), Some("NoAdminUser"));
    assert!(message(&world, "a").starts_with("add one"));
}

#[tokio::test(start_paused = true)]
async fn the_message_of_a_node_has_one_line() {
    let mut world = World::new(&with_preflight(plain()), &["a"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 1, "first\nsecond");
    world.reconcile().await.unwrap();
    assert_eq!(
        message(&world, "a"),
        "The preflight exited with 1: first | second. The node is unchanged."
    );
}

#[tokio::test(start_paused = true)]
async fn the_preview_names_rejected_pods_and_a_missing_cron_job() {
    let fields = json!({"paused": true, "beforeFirstNode": {"cronJob": "backup"}});
    let mut world = World::new(&with(cordon(), &fields), &["a"]);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.reconcile().await.unwrap();
    let preview = world.status().preview.unwrap();
    let found: Vec<&str> = preview
        .blockers
        .iter()
        .map(|blocker| &*blocker.reason)
        .collect();
    let expected = ["PodRejected", "BeforeFirstNodeFailed"];
    assert_eq!(found, expected);
}

#[tokio::test(start_paused = true)]
async fn a_reboot_that_the_operation_did_not_request_is_a_warning() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert!(warning(&world, "a", "Rebooted").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_by_itself_while_its_reboot_is_held_is_verified() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reach("a", NodeStep::AwaitingReboot).await;
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
    assert_eq!(count(&world, "-reboot"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_script_fails_its_node_with_a_plain_message_even_if_that_mentions_a_code() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    let text = "disk is full (check WrongArchitecture passed)";
    world.end_pods("-preflight", 1, text);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, text);
}

#[tokio::test(start_paused = true)]
async fn a_skipped_node_keeps_the_warning_of_its_preflight() {
    let mut world = World::new(&with_preflight(cordon()), &["a"]);
    world.reconcile().await.unwrap();
    world.end_pods(
        "-preflight",
        0,
        "NewerVersion v3; It keeps v3.\nwarning: Not upgraded.",
    );
    world.reconcile().await.unwrap();
    let entry = world.entry("a");
    assert_eq!(entry.reason, Some(NodeReason::Skipped));
    assert_eq!(entry.warnings[0].message, "Not upgraded.");
    assert!(entry.warnings[0].needs_attention());
}

#[tokio::test(start_paused = true)]
async fn a_long_result_keeps_its_first_cause_and_its_next_step() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    let result = format!("NoSpace; First.{}\nnext step: Act.", " More.".repeat(300));
    world.end_pods("-preflight", 1, &result);
    world.reconcile().await.unwrap();
    let message = message(&world, "a");
    assert!(message.starts_with("First. More."), "{message}");
    assert!(
        message.ends_with(" The node is unchanged. Act."),
        "{message}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_ends_outside_its_window_names_no_next_one() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": closed_window()}));
    world.end_jobs("Complete");
    settle(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert_eq!(world.status().rollout, None);
}

#[tokio::test(start_paused = true)]
async fn a_failed_node_names_its_kept_pods_only_if_it_may_have_rebooted() {
    for (step, names_them) in [(NodeStep::Running, false), (NodeStep::Rebooting, true)] {
        let mut world = World::new(&drain_and_reboot(), &["a"]);
        add_workload(&world, "a", &json!([]));
        world.reach("a", step).await;
        assert!(warning(&world, "a", "PodsKept").is_some());
        if step == NodeStep::Running {
            world.end_jobs("Failed");
        }
        world.reconcile_after(3600).await;
        assert_eq!(world.entry("a").phase, NodePhase::Failed);
        assert_eq!(warning(&world, "a", "PodsKept").is_some(), names_them);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_the_next_operation_takes_over_gets_no_advice() {
    let mut world = World::new(&reboot(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let replaced = json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}});
    world.patch(NODE_OP, replaced);
    world.end_jobs("Complete");
    settle(&mut world).await;
    assert_failed(&world, "a", NodeReason::Replaced, "");
    assert!(message(&world, "a").ends_with("so the node was not rebooted."));
}

#[tokio::test(start_paused = true)]
async fn an_injected_init_container_that_fails_fails_the_preflight() {
    let mut world = rolling(&["a"], &json!({}));
    world.reconcile().await.unwrap();
    let injected = container("istio-init", &json!({"terminated": {"exitCode": 3}}));
    let failed = json!({"status": {"phase": "Failed", "initContainerStatuses": [injected]}});
    world.patch(&world.paths("-preflight")[0], failed);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, "istio-init");
}

#[tokio::test(start_paused = true)]
async fn a_kubelet_that_does_not_have_the_version_of_the_image_is_a_warning() {
    for (report, warns) in [
        ("Upgraded v4.1.2-k3sv1.37.1+k3s1", true),
        ("Upgraded v4.1.2-k3sv1.36.4+k3s1", false),
        ("Upgraded v1.2.0", false),
    ] {
        let mut world = draining_upgrade(&["a"], &json!({}));
        let info = json!({"status": {"nodeInfo": {"kubeletVersion": "v1.36.4+k3s1"}}});
        world.patch(&node_path("a"), info);
        world.reach("a", NodeStep::Verifying).await;
        world.end_pods("-verify", 0, report);
        world.reconcile().await.unwrap();
        let warning = warning(&world, "a", "KubeletVersionDiffers");
        assert_eq!(warning.is_some(), warns, "{report}");
        assert!(warning.is_none_or(|text| text.contains("1.37") && text.contains("1.36")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_rejoins_under_another_name_is_named() {
    let mut world = rolling(&["a", "clone"], &json!({}));
    let machine = json!({"status": {"nodeInfo": {"systemUUID": "4c4c4544"}}});
    for name in ["a", "clone"] {
        world.patch(&node_path(name), machine.clone());
    }
    world.reach("a", NodeStep::Rebooting).await;
    world.set_ready("a", false);
    world.reconcile_after(60).await;
    let mut rejoined = with(json!(*node("kairos-7f3a", &json!({}))), &machine);
    rejoined["metadata"]["creationTimestamp"] = json!(world.now());
    world.put(&node_path("kairos-7f3a"), rejoined);
    world.reconcile_after(1800).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "Node kairos-7f3a");
}
