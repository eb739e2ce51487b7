//! G5: concurrency, failure limits, windows, health checks and the order of nodes.

use super::*;

#[tokio::test(start_paused = true)]
async fn disabling_drain_still_stops_at_first_failure() {
    let spec = with(plain(), &json!({"drainOptions": {"enabled": true}}));
    let mut world = World::new(&spec, &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let off = json!({"spec": {"drainOptions": {"enabled": false}}});
    world.patch(NODE_OP, off);
    world.end_jobs("Failed");
    settle(&mut world).await;
    assert_eq!(world.get(NODE_OP)["status"]["phase"], "Failed");
    assert_eq!(count(&world, "/jobs/"), 1);
}

#[tokio::test(start_paused = true)]
async fn disabling_drain_keeps_disruption_limits() {
    let mut world = blocked_control_plane_drain(&["cp-1", "cp-2", "a"]).await;
    protect(&world, "a", Some("true"));
    let off = json!({"spec": {"drainOptions": {"enabled": false}}});
    world.patch(NODE_OP, off);
    settle(&mut world).await;
    assert_eq!(count(&world, "/jobs/"), 1);
    world.end_jobs("Complete");
    world.reach("cp-2", NodeStep::Running).await;
    world.end_jobs("Complete");
    settle(&mut world).await;
    assert_eq!(count(&world, "/jobs/"), 2, "the protected node is left out");
}

#[tokio::test(start_paused = true)]
async fn stalled_preflight_holds_order_for_five_minutes() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reconcile().await.unwrap();
    set_state(&world, "rollout-b-", "Succeeded", &succeeded());
    world.reconcile_after(290).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Waiting));
    world.reconcile_after(10).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn relabeled_nodes_count_for_percentages() {
    let fields = json!({"nodeSelector": {"matchLabels": {"version": "1"}}, "maxFailures": "25%"});
    let names = ["a", "b", "c", "d"];
    let mut world = World::new(&with(cordon(), &fields), &names);
    let label = |world: &World, name: &str, version: &str| {
        let labels = json!({"metadata": {"labels": {"version": version}}});
        world.patch(&node_path(name), labels);
    };
    for name in names {
        label(&world, name, "1");
    }
    world.reach("a", NodeStep::Running).await;
    label(&world, "a", "2");
    world.end_jobs("Complete");
    world.reach("b", NodeStep::Running).await;
    world.end_jobs("Failed");
    world.reach("c", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn relabeled_failed_control_plane_stops_workers() {
    let selector = json!({"matchExpressions": [{"key": "done", "operator": "DoesNotExist"}]});
    let spec = with(reboot(), &json!({"nodeSelector": selector}));
    let mut world = World::new(&spec, &["a", "cp-1"]);
    world.reach("cp-1", NodeStep::Running).await;
    let done = json!({"metadata": {"labels": {"done": "yes"}}});
    world.patch(&node_path("cp-1"), done);
    settle(&mut world).await;
    world.end_jobs("Failed");
    settle(&mut world).await;
    assert_eq!(count(&world, "/jobs/"), 1);
    assert_eq!(world.status().phase, Some(Phase::Failed));
}

#[tokio::test(start_paused = true)]
async fn compaction_keeps_stop_on_failure() {
    let spec = with(plain(), &json!({"stopOnFailure": true, "concurrency": 2}));
    let mut world = World::new(&spec, &["a", "b", "c"]);
    world.reach("a", NodeStep::Running).await;
    world.set_ready("a", false);
    world.reconcile().await.unwrap();
    let done = json!({"phase": "Completed", "message": "x".repeat(1000)});
    let earlier: serde_json::Map<String, Value> = (0..600)
        .map(|number| (format!("done-{number}"), done.clone()))
        .collect();
    world.patch(NODE_OP, json!({"status": {"nodeStatuses": earlier}}));
    world.reconcile_after(3600).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    assert_eq!(world.entry("a").job_name, None, "the status is compacted");
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 2);
}

#[tokio::test(start_paused = true)]
async fn failure_limit_makes_workers_await_control_plane() {
    let spec = with(plain(), &json!({"stopOnFailure": true}));
    let mut world = World::new(&spec, &["a", "cp-1"]);
    world.reconcile().await.unwrap();
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 1);
}

#[tokio::test(start_paused = true)]
async fn required_control_plane_failure_stops_workers() {
    let spec = with(plain(), &json!({"concurrency": 1}));
    let mut world = World::new(&spec, &["a", "cp-1"]);
    let upgrade_spec = json!({"spec": {"advanced": {"requireControlPlane": true}}});
    world.patch(NODE_OP, upgrade_spec);
    world.reconcile().await.unwrap();
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 1);
}

#[tokio::test(start_paused = true)]
async fn do_not_disrupt_holds_reboot_and_ends_drain() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    protect(&world, "a", Some("true"));
    world.end_jobs("Complete");
    world.reconcile_after(100_000).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::Protected));
    protect(&world, "a", None);
    world.reach("a", NodeStep::Rebooting).await;

    let mut world = blocked_drain(&drain()).await;
    protect(&world, "a", Some("true"));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn uncached_job_of_other_operation_holds_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    add_other_operation(&world, &plain());
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.fill_caches();
    world.are_caches_stale = true;
    let mut job = world.get(&world.paths("/jobs/")[0]);
    job["status"] = json!({});
    job["metadata"]["name"] = json!("of-other");
    job["metadata"]["ownerReferences"][0]["name"] = json!("other");
    job["metadata"]["ownerReferences"][0]["uid"] = json!("uid-9");
    world.put("/apis/batch/v1/namespaces/shop/jobs/of-other", job);
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "-reboot"), 0);
    assert!(message(&world, "a").contains("shop/other"));
}

#[tokio::test(start_paused = true)]
async fn health_checks_are_repeated_before_cordon() {
    let mut world = World::new(&cordon(), &CONTROL_PLANE);
    world.set_ready("cp-2", false);
    world.reach("cp-1", NodeStep::Draining).await;
    world.patch(NODE_OP, json!({"spec": failing_health_check()}));
    world.set_ready("cp-2", true);
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn health_check_does_not_hide_closed_window() {
    let spec = with(with(cordon(), &closed_window()), &failing_health_check());
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::WindowClosed, "");
}

#[tokio::test(start_paused = true)]
async fn jobs_of_other_operations_are_indexed_by_node() {
    let mut world = World::new(&cordon(), &["a"]);
    add_other_operation(&world, &plain());
    advance_other_operation(&mut world).await;
    let own: NodeOp = parse(&world.get(NODE_OP));
    let context = world.context();
    let others = OtherOperations::from_cache(
        context,
        &Owner::from_node_op(&own),
        &own.spec,
        &context.nodes(),
    );
    assert_eq!(others.jobs("a").running.as_deref(), Some("shop/other"));
    assert_eq!(others.jobs("b").running, None);
}

#[tokio::test(start_paused = true)]
async fn slow_controller_clock_excludes_no_existing_node() {
    let mut world = rolling(&["cp-1", "a"], &json!({}));
    for node in ["cp-1", "a"] {
        let created = json!({"metadata": {"creationTimestamp": at(120)}});
        world.patch(&node_path(node), created);
    }
    world.reach("cp-1", NodeStep::Verifying).await;
    world.reach("a", NodeStep::Running).await;
}
