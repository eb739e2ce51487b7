//! What the status and the Events say about a node.

use super::*;

#[tokio::test(start_paused = true)]
async fn wait_has_message_and_deadline() {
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
async fn reboot_timeout_distinguishes_down_from_not_rebooted() {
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
async fn sandbox_failure_names_cause_and_rollback() {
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
async fn preflight_and_failed_command_set_report() {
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
async fn node_message_has_one_line() {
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
async fn unrequested_reboot_is_warning() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert!(warning(&world, "a", "Rebooted").is_some());
}

#[tokio::test(start_paused = true)]
async fn code_inside_script_output_is_plain_text() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    let text = "disk is full (check WrongArchitecture passed)";
    world.end_pods("-preflight", 1, text);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, text);
}

#[tokio::test(start_paused = true)]
async fn skipped_node_keeps_preflight_warning() {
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
async fn long_result_keeps_cause_and_next_step() {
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
async fn finished_operation_names_no_next_window() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": closed_window()}));
    world.end_jobs("Complete");
    settle(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert_eq!(world.status().rollout, None);
}

#[tokio::test(start_paused = true)]
async fn failed_node_names_kept_pods_only_after_reboot() {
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
async fn replaced_node_gets_no_advice() {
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
async fn failing_injected_init_container_fails_preflight() {
    let mut world = rolling(&["a"], &json!({}));
    world.reconcile().await.unwrap();
    let injected = container("istio-init", &json!({"terminated": {"exitCode": 3}}));
    let failed = json!({"status": {"phase": "Failed", "initContainerStatuses": [injected]}});
    world.patch(&world.paths("-preflight")[0], failed);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, "istio-init");
}

#[tokio::test(start_paused = true)]
async fn kubelet_version_mismatch_is_warning() {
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
async fn machine_rejoining_under_new_name_is_named() {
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

#[tokio::test(start_paused = true)]
async fn rejected_request_appears_in_status() {
    let mut world = World::new(&cordon(), &["cp-1"]);
    world.reject("GET /apis/coordination.k8s.io", 403);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "");
    world.reconcile().await.unwrap_err();
    assert_progressing(&world, Reason::ReconcileFailed, "failed to get lease");
}

#[tokio::test(start_paused = true)]
async fn unanswered_events_cost_one_request_timeout() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
    let mut world = World::new(&plain(), &names);
    world.reach("l", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reject("POST /apis/events", 0);
    let started_at = tokio::time::Instant::now();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("l").phase, NodePhase::Completed);
    let waited = started_at.elapsed().as_secs();
    assert!((5..10).contains(&waited), "{waited} s");
}

#[tokio::test(start_paused = true)]
async fn unexamined_node_appears_in_preview_and_result() {
    let managed = json!({"kairos.io/managed": "true"});
    let mut spec = plain();
    spec["paused"] = json!(true);
    spec["nodeSelector"] = json!({"matchLabels": managed});
    let mut world = World::new(&spec, &["a", "pi"]);
    world.patch(&node_path("a"), json!({"metadata": {"labels": managed}}));
    let failed = json!({"operator.kairos.io/detected": r#"{"result":"Failed"}"#});
    world.patch(
        &node_path("pi"),
        json!({"metadata": {"annotations": failed}}),
    );
    let note = "could not examine them (see their Events): pi.";
    world.reconcile().await.unwrap();
    let warnings = world.status().preview.unwrap().warnings;
    assert_eq!(warnings[0].reason, Reason::NodesNotExamined);
    assert!(warnings[0].message.ends_with(note), "{warnings:?}");

    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Completed));
    assert!(status.message.unwrap().contains(note));
}

#[tokio::test(start_paused = true)]
async fn retry_does_not_call_its_nodes_all_nodes() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["a"]}));
    for node in ["b", "c"] {
        complete(&mut world, node).await;
    }
    assert_progressing(&world, Reason::Completed, "The remaining 2 nodes completed");
}
