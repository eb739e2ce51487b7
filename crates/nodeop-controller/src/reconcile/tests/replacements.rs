//! G9: evicted Pods that do not start on an upgraded node.

use super::*;

/// Checks that `a` has failed and is schedulable, and that `b` is unchanged and has not failed.
fn assert_only_first_node_failed(world: &World, text: &str) {
    assert_failed(world, "a", NodeReason::WorkloadsNotReady, text);
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.status().summary.unwrap().failed, 1);
    assert!(!is_written(world, "b"));
    assert!(is_unverified(world, "a") && !is_unverified(world, "b"));
    for node in ["a", "b"] {
        assert_eq!(world.claim_and_cordon(node), (false, false), "{node}");
    }
}

fn is_written(world: &World, node: &str) -> bool {
    count(world, &format!("/jobs/rollout-{node}-")) > 0
}

/// Retries node `a`. The upgrade no longer excludes it, because it has failed.
async fn retry_first_node(world: &mut World) {
    world.patch(NODE_OP, json!({"spec": {"excludeNodes": null}}));
    retry(world).await;
}

/// Returns a cluster in which `a` has completed, `b` is empty, and the only replica that ran on `b`
/// does not start on `a`. `prepare` adds what else is there before the drain.
async fn failing_replacement(fields: &Value, prepare: fn(&World)) -> World {
    let mut world = draining_upgrade(&["a", "b", "c"], fields);
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    prepare(&world);
    complete(&mut world, "a").await;
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    world
}

#[tokio::test(start_paused = true)]
async fn unready_pod_fails_completed_node() {
    // A retry excludes the nodes that have completed.
    for fields in [json!({}), json!({"excludeNodes": ["a"]})] {
        let mut world = draining_upgrade(&["a", "b", "c"], &fields);
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        if fields["excludeNodes"].is_null() {
            world.reach("a", NodeStep::Verifying).await;
        }
        world.reach("b", NodeStep::Verifying).await;
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        wait_out_workload_timeout(&mut world).await;
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "shop/web");
        assert_eq!(world.entry("b").phase, NodePhase::Completed);
        assert_eq!(world.entry("c").step, None);
        assert!(
            is_unverified(&world, "a"),
            "the fixed image has to reach it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn unready_replacement_ends_drain_and_retry() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    run_for(&mut world, 580).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
    run_for(&mut world, 40).await;
    for _ in 0..2 {
        assert_only_first_node_failed(&world, "web-2 on a");
        assert!(exists(&world, "web-1"));
        retry_first_node(&mut world).await;
        wait_out_workload_timeout(&mut world).await;
    }
    set_pod_ready(&world, "web-2", true);
    add_pod(&world, "ReplicaSet", "web-3", "a", &json!({}));
    retry_first_node(&mut world).await;
    world.reach("b", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert!(!is_unverified(&world, "a"));
}

#[tokio::test(start_paused = true)]
async fn at_most_three_completed_nodes_fail() {
    let upgraded = ["a", "b", "c", "d"];
    let mut world = draining_upgrade(
        &["a", "b", "c", "d", "e"],
        &json!({"excludeNodes": upgraded}),
    );
    for app in upgraded {
        deploy(&world, "ReplicaSet", app, &["e"], &json!({}));
    }
    settle(&mut world).await;
    for node in upgraded {
        add_unready_pod(&world, "ReplicaSet", &format!("{node}-1"), node);
    }
    run_for(&mut world, 700).await;
    assert_eq!(
        upgraded.map(|node| is_unverified(&world, node)),
        [true, true, true, false]
    );
    assert_eq!(world.status().summary.unwrap().failed, 3);
}

#[tokio::test(start_paused = true)]
async fn last_ready_pod_stays_for_late_failing_replacement() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["b", "b"], &json!({}));
    settle(&mut world).await;
    world.reconcile_after(120).await;
    add_unready_pod(&world, "StatefulSet", "db-0", "a");
    run_for(&mut world, 700).await;
    assert!(exists(&world, "db-1"));
    assert_only_first_node_failed(&world, "db-0 on a");
}

/// Only the record of `c` shows two replicas, so nothing is missing from the record of `b` while
/// its Pod stays. Without a timeout, the drain of `b` would fail for the broken Pod on `a`.
#[tokio::test(start_paused = true)]
async fn last_ready_pod_known_from_other_node_has_timeout() {
    let mut world = second_node_is_next();
    world.put(&node_path("c"), json!(*node("c", &json!({}))));
    world.patch(NODE_OP, json!({"spec": {"excludeNodes": ["a", "c"]}}));
    let record = r#"{"ready":{"StatefulSet shop/db":2},"short":{"StatefulSet shop/db":2}}"#;
    annotate(&world, "c", &json!({RECORD: record}));
    deploy(&world, "StatefulSet", "db", &["b"], &json!({}));
    let scaled = json!({"spec": {"replicas": 2}});
    world.patch(&owner_path("StatefulSet", "db"), scaled);
    let leaving = json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["slow"]}});
    add_pod(&world, "StatefulSet", "db-old", "c", &leaving);
    settle(&mut world).await;
    assert!(exists(&world, "db-0"));

    world.remove(&pod_path("db-old"));
    add_unready_pod(&world, "StatefulSet", "db-1", "a");
    run_for(&mut world, 700).await;
    assert!(!exists(&world, "db-0"), "{}", message(&world, "b"));
    run_for(&mut world, 700).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    assert_ne!(world.entry("b").phase, NodePhase::Failed);
    assert!(!is_written(&world, "b"));
}

#[tokio::test(start_paused = true)]
async fn flapping_replacement_ends_drain() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    for restarts in 1..8 {
        let status = json!({"containerStatuses": [{"name": "web", "restartCount": restarts}]});
        world.patch(&pod_path("web-2"), json!({"status": status}));
        set_pod_ready(&world, "web-2", false);
        run_for(&mut world, 100).await;
    }
    assert_only_first_node_failed(&world, "web-2 on a");
}

#[tokio::test(start_paused = true)]
async fn replacement_without_probe_must_survive_start() {
    let probe = json!({"httpGet": {"path": "/healthz", "port": 8080}});
    for (probe, crashes) in [(&probe, false), (&Value::Null, false), (&Value::Null, true)] {
        let mut world = failing_replacement(&json!({}), |_| {}).await;
        let containers = json!([{"name": "web", "readinessProbe": probe}]);
        world.patch(
            &pod_path("web-1"),
            json!({"spec": {"containers": containers}}),
        );
        set_pod_ready(&world, "web-1", true);
        for _ in 0..8 {
            world.reconcile().await.unwrap();
        }
        assert_eq!(is_written(&world, "b"), !probe.is_null());
        if crashes {
            assert!(message(&world, "b").contains("web-1 on a: just started"));
            set_pod_ready(&world, "web-1", false);
            run_for(&mut world, 650).await;
            assert_only_first_node_failed(&world, "web-1 on a");
        } else {
            run_for(&mut world, 20).await;
            assert!(is_written(&world, "b"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn long_drain_tolerates_missed_probe() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["a", "b", "b"], &json!({}));
    set_pdb(&world, "web", Pdb::with_pods(3).requiring(2).healthy(2));
    run_for(&mut world, 800).await;
    set_pod_ready(&world, "web-0", false);
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}

#[tokio::test(start_paused = true)]
async fn advancing_drain_ignores_previously_broken_pod() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["a", "b", "b"], &json!({}));
    set_pod_ready(&world, "db-0", false);
    set_pdb(&world, "db", Pdb::with_pods(3).requiring(1).healthy(1));
    run_for(&mut world, 800).await;
    let evicted = json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["a/b"]}});
    world.patch(&pod_path("db-1"), evicted);
    run_for(&mut world, 20).await;
    add_unready_pod(&world, "StatefulSet", "db-1", "a");
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}

#[tokio::test(start_paused = true)]
async fn bad_image_stays_on_first_node_after_retry() {
    let mut world = failing_replacement(&json!({}), |_| {}).await;
    set_state(
        &world,
        "web-1",
        "Running",
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
    );
    run_for(&mut world, 300).await;
    world.restart();
    run_for(&mut world, 400).await;
    for text in [
        "web-1 on a: CrashLoopBackOff",
        "logs web-1",
        "kairos rollback a`",
    ] {
        assert_only_first_node_failed(&world, text);
    }
    assert_eq!(event_type(&world, "NodeFailed").as_deref(), Some("Warning"));
    retry_first_node(&mut world).await;
    wait_out_workload_timeout(&mut world).await;
    for text in ["web-1 on a", "kairos rollback a`"] {
        assert_only_first_node_failed(&world, text);
    }
}

#[tokio::test(start_paused = true)]
async fn rollback_is_advised_only_for_upgraded_nodes() {
    let written = json!({"phase": "Completed", "rebootStatus": "completed"});
    let skipped = json!({"phase": "Completed", "reason": "Skipped", "report": "UpToDate v2"});
    let verified_again = json!({"phase": "Completed", "report": "Upgraded v2"});
    for (earlier, expected) in [(written, true), (verified_again, true), (skipped, false)] {
        let mut world = second_node_is_next();
        world.patch(UPGRADE, json!({"status": {"nodeStatuses": {"a": earlier}}}));
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        settle(&mut world).await;
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        run_for(&mut world, 650).await;
        assert_only_first_node_failed(&world, "spec.image");
        assert_eq!(message(&world, "a").contains("rollback"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn released_node_continues_if_failure_is_tolerated() {
    for max_failures in [None, Some(1)] {
        let fields = json!({"stopOnFailure": false, "maxFailures": max_failures});
        let mut world = failing_replacement(&fields, |_| {}).await;
        run_for(&mut world, 650).await;
        assert_eq!(world.entry("a").phase, NodePhase::Failed);
        assert!(is_written(&world, "b"));
    }
}

#[tokio::test(start_paused = true)]
async fn failure_releases_every_drained_node() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["a"]}));
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    deploy(&world, "ReplicaSet", "api", &["c"], &json!({}));
    for (concurrency, replacement) in [(1, "web-1"), (2, "api-1")] {
        world.patch(NODE_OP, json!({"spec": {"concurrency": concurrency}}));
        settle(&mut world).await;
        add_unready_pod(&world, "ReplicaSet", replacement, "a");
        run_for(&mut world, 330).await;
    }
    assert_only_first_node_failed(&world, "web-1 on a");
    assert!(!is_written(&world, "c"));
}

#[tokio::test(start_paused = true)]
async fn next_window_still_awaits_evicted_replica() {
    let mut world = failing_replacement(&json!({}), |_| {}).await;
    run_for(&mut world, 100).await;
    world.patch(NODE_OP, json!({"spec": closed_window()}));
    run_for(&mut world, 20).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": []}}));
    run_for(&mut world, 650).await;
    assert_only_first_node_failed(&world, "web-1 on a");
}

#[tokio::test(start_paused = true)]
async fn replacement_wait_outlasts_drain_timeout() {
    let fields = json!({"drainOptions": {"timeoutSeconds": 300}});
    let mut world = failing_replacement(&fields, |_| {}).await;
    run_for(&mut world, 360).await;
    assert_eq!(world.entry("b").internal.stall, None);
    assert!(!is_written(&world, "b"));
    set_pod_ready(&world, "web-1", true);
    complete(&mut world, "b").await;
}

#[tokio::test(start_paused = true)]
async fn each_evicted_replica_gets_whole_timeout() {
    let fields = json!({"excludeNodes": ["a"], "drainOptions": {"timeoutSeconds": 300}});
    let mut world = draining_upgrade(&["a", "b"], &fields);
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    set_pdb(&world, "web", Pdb::with_pods(2).requiring(1));
    world.reject("/web-1/eviction", 500);
    for replacement in ["web-2", "web-3"] {
        settle(&mut world).await;
        add_unready_pod(&world, "ReplicaSet", replacement, "a");
        run_for(&mut world, 400).await;
        set_pod_ready(&world, replacement, true);
        world.allow_all();
    }
    complete(&mut world, "b").await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
}

#[tokio::test(start_paused = true)]
async fn clients_of_unschedulable_database_are_not_awaited() {
    let mut world = failing_replacement(&json!({}), |world| {
        deploy(world, "ReplicaSet", "db", &["b"], &json!({}));
    })
    .await;
    add_unschedulable_pod(&world, "db-1");
    run_for(&mut world, 20).await;
    assert!(is_written(&world, "b"));
}

/// Each monitor and OSD of Rook is a Deployment. Their PDB is closed at the claim, and may be gone
/// after the eviction. Here the monitor leaves while the first wave is held up.
#[tokio::test(start_paused = true)]
async fn single_replica_released_by_pdb_is_no_outage() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    deploy(&world, "ReplicaSet", "mon", &["b"], &pinned());
    for app in ["web", "mon"] {
        set_pdb(&world, app, Pdb::with_pods(3).requiring(2).healthy(2));
    }
    world.reject("/web-0/eviction", 500);
    settle(&mut world).await;
    set_pdb(&world, "mon", Pdb::with_pods(3).requiring(2));
    world.reject("/web-0/eviction", 500);
    settle(&mut world).await;
    assert!(!exists(&world, "mon-0"));
    add_unschedulable_pod(&world, "mon-1");
    world.remove(&pdb_path("mon"));
    world.allow_all();
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    await_trial(&mut world).await;
    run_for(&mut world, 600).await;
    assert_only_first_node_failed(&world, "web-1 on a");
}

/// Waits for the timeout at which `b` is uncordoned, because its drain withholds a Pod.
async fn await_trial(world: &mut World) {
    run_for(world, 650).await;
    assert_eq!(world.claim_and_cordon("b"), (true, false));
    assert!(message(world, "b").contains("This node is uncordoned meanwhile"));
}

#[tokio::test(start_paused = true)]
async fn replacement_that_needs_withheld_pod_fails_no_node() {
    for (host, is_awaited_again) in [("a", false), ("b", true)] {
        let mut world = failing_replacement(&json!({}), |world| {
            deploy(world, "ReplicaSet", "db", &["b", "c"], &json!({}));
        })
        .await;
        add_unschedulable_pod(&world, "db-9");
        await_trial(&mut world).await;
        add_pod(&world, "ReplicaSet", "db-9", "b", &json!({}));
        add_pod(&world, "ReplicaSet", "web-1", host, &json!({}));
        run_for(&mut world, 10).await;
        // The second drain withholds the database again.
        for _ in 0..10 {
            world.reconcile().await.unwrap();
            if !exists(&world, "db-9") {
                add_unschedulable_pod(&world, "db-9");
                add_unready_pod(&world, "ReplicaSet", "web-1", "a");
            }
        }
        run_for(&mut world, 650).await;
        if is_awaited_again {
            assert_only_first_node_failed(&world, "web-1 on a");
        } else {
            assert!(is_written(&world, "b"));
            assert_eq!(world.claim_and_cordon("b"), (true, true));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn last_webhook_pod_stays_despite_outage() {
    let mut world = failing_replacement(&json!({}), |world| {
        deploy(world, "ReplicaSet", "db", &["b"], &json!({}));
        deploy(world, "ReplicaSet", "webhook", &["b", "b"], &json!({}));
    })
    .await;
    add_unschedulable_pod(&world, "db-1");
    add_unready_pod(&world, "ReplicaSet", "webhook-2", "a");
    await_trial(&mut world).await;
    run_for(&mut world, 600).await;
    assert_only_first_node_failed(&world, "webhook-2 on a");
    assert!(exists(&world, "webhook-1"));
}

#[tokio::test(start_paused = true)]
async fn broken_operator_or_webhook_fails_its_node() {
    let mut world = failing_replacement(&json!({}), |world| deploy_managed(world, "db", "b")).await;
    run_for(&mut world, 650).await;
    assert_only_first_node_failed(&world, "web-1 on a");

    let mut world = failing_replacement(&json!({}), |_| {}).await;
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    run_for(&mut world, 650).await;
    assert_only_first_node_failed(&world, "web-1 on a");
}

#[tokio::test(start_paused = true)]
async fn previously_unready_replica_is_no_replacement() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "db", &["a", "b", "x"], &json!({}));
    set_pod_ready(&world, "db-0", false);
    settle(&mut world).await;
    add_unschedulable_pod(&world, "db-3");
    run_for(&mut world, 20).await;
    assert!(is_written(&world, "b"));
}

#[tokio::test(start_paused = true)]
async fn timeout_restarts_when_other_node_returns() {
    let fields = json!({"excludeNodes": ["a"], "concurrency": 2});
    let mut world = draining_upgrade(&["a", "b", "c"], &fields);
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    world.reach("c", NodeStep::Rebooting).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    run_for(&mut world, 700).await;
    complete(&mut world, "c").await;
    run_for(&mut world, 550).await;
    assert_eq!(reason(&world, "b"), "WorkloadsNotReady");
    run_for(&mut world, 100).await;
    assert_only_first_node_failed(&world, "web-1 on a");
}

#[tokio::test(start_paused = true)]
async fn late_node_neither_awaits_nor_fails_others() {
    let mut world = draining_upgrade(&["a"], &json!({"includeNewNodes": true}));
    complete(&mut world, "a").await;
    world.put(&node_path("b"), json!(*node("b", &json!({}))));
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    world.reach("b", NodeStep::Draining).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    world.reach("b", NodeStep::Verifying).await;
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
}

// A Pod in which one container has succeeded counts as ended too.
#[tokio::test(start_paused = true)]
async fn run_once_pod_is_awaited_until_it_ends() {
    let exited = |code| container("step", &json!({"terminated": {"exitCode": code}}));
    let running = container("compute", &json!({"running": {}}));
    for (kind, phase, containers, stops) in [
        ("VirtualMachineInstance", "Running", json!([running]), true),
        (
            "VirtualMachineInstance",
            "Running",
            json!([exited(1), running]),
            true,
        ),
        // Nothing creates it again, so it is a CI run that has failed.
        (
            "VirtualMachineInstance",
            "Failed",
            json!([exited(1)]),
            false,
        ),
        ("TaskRun", "Running", json!([exited(0), running]), false),
        ("Job", "Running", json!([running]), false),
    ] {
        let mut world = second_node_is_next();
        let once = json!({"spec": {"restartPolicy": "Never"}});
        deploy(&world, kind, "vm", &["b"], &once);
        world.reach("b", NodeStep::Draining).await;
        let status = json!({"status": {"phase": phase, "containerStatuses": containers}});
        add_pod(&world, kind, "vm-1", "a", &with(once, &status));
        set_pod_ready(&world, "vm-1", false);
        run_for(&mut world, 20).await;
        if phase == "Failed" {
            assert!(!is_written(&world, "b"));
            run_for(&mut world, 310).await;
        }
        assert_eq!(is_written(&world, "b"), !stops, "{kind} {status}");
        if stops {
            run_for(&mut world, 630).await;
            assert_only_first_node_failed(&world, "vm-1 on a");
        } else {
            world.reach("b", NodeStep::Verifying).await;
            pass_verification(&mut world).await;
            run_for(&mut world, 20).await;
            assert_eq!(world.status().phase, Some(Phase::Completed), "{kind}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ten_replacements_need_20_requests_per_minute() {
    let mut world = second_node_is_next();
    for index in 0..10 {
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        move_to(&world, &pod_path("web-0"), &format!("team-{index}"));
        move_to(
            &world,
            &owner_path("ReplicaSet", "web"),
            &format!("team-{index}"),
        );
    }
    world.reach("b", NodeStep::Draining).await;
    for index in 0..10 {
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        move_to(&world, &pod_path("web-1"), &format!("team-{index}"));
    }
    world.reconcile().await.unwrap();
    let requests = requests_in_five_minutes(&mut world).await;
    assert_eq!(reason(&world, "b"), "WorkloadsNotReady");
    assert!(requests <= 5 * 20, "{requests}");
}

/// Returns a cluster in which the client of a pinned primary on `b` is starting on the upgraded
/// `a`.
async fn client_of_primary() -> World {
    failing_replacement(&json!({}), |world| {
        deploy(world, "StatefulSet", "db", &["b", "c"], &pinned());
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn pinned_primary_leaves_after_its_client_is_ready() {
    let mut world = client_of_primary().await;
    run_for(&mut world, 100).await;
    assert!(exists(&world, "db-0"));
    set_pod_ready(&world, "web-1", true);
    for _ in 0..2 {
        world.reconcile().await.unwrap();
    }
    assert!(!exists(&world, "db-0"));
    // The client's readiness probe may need the primary too.
    set_pod_ready(&world, "web-1", false);
    settle(&mut world).await;
    assert!(is_written(&world, "b"));
}

#[tokio::test(start_paused = true)]
async fn bad_image_stops_before_pinned_database_leaves() {
    let mut world = failing_replacement(&json!({}), |world| {
        deploy_managed(world, "engine", "b");
        world.patch(
            &pod_path("engine-0"),
            json!({"spec": {"nodeSelector": null}}),
        );
        deploy_with_volume(world, "db");
        attach(world, "db");
        let on_b = json!({"spec": {"nodeName": "b"}});
        world.patch(&pod_path("db-0"), on_b.clone());
        world.patch(&world.paths("/volumeattachments/")[0], on_b);
    })
    .await;
    run_for(&mut world, 650).await;
    assert_only_first_node_failed(&world, "web-1 on a");
    assert!(exists(&world, "db-0"));
}

#[tokio::test(start_paused = true)]
async fn denied_pod_does_not_hold_second_wave() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["b", "a"], &pinned());
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(1));
    settle(&mut world).await;
    assert!(exists(&world, "web-0") && !exists(&world, "db-0"));
}

/// The awaited workload is the first by name, and here its Pod is the last to start.
#[tokio::test(start_paused = true)]
async fn timeout_runs_only_while_nothing_improves() {
    for last_starts in [true, false] {
        let apps = ["p", "q", "r", "s", "t", "u"];
        let mut world = second_node_is_next();
        for app in apps {
            deploy(&world, "ReplicaSet", app, &["b"], &json!({}));
        }
        settle(&mut world).await;
        for app in apps {
            add_unready_pod(&world, "ReplicaSet", &format!("{app}-1"), "a");
        }
        for app in apps[1..].iter().rev() {
            run_for(&mut world, 150).await;
            set_pod_ready(&world, &format!("{app}-1"), true);
        }
        run_for(&mut world, 580).await;
        assert_eq!(reason(&world, "b"), "WorkloadsNotReady");
        set_pod_ready(&world, "p-1", last_starts);
        run_for(&mut world, 40).await;
        if last_starts {
            assert!(is_written(&world, "b"));
        } else {
            assert_only_first_node_failed(&world, "p-1 on a");
        }
    }
}

/// The first wave is held up, as it is by Longhorn in every drain. The client's readiness probe
/// needs the primary, which leaves in the second wave.
#[tokio::test(start_paused = true)]
async fn client_is_not_judged_again_without_primary() {
    for is_primary_down in [true, false] {
        let mut world = failing_replacement(&json!({}), |world| {
            deploy(world, "StatefulSet", "db", &["b", "c"], &pinned());
            deploy(world, "ReplicaSet", "api", &["b"], &json!({}));
            set_pdb(world, "api", Pdb::with_pods(2).requiring(1).healthy(1));
        })
        .await;
        run_for(&mut world, 20).await;
        set_pod_ready(&world, "web-1", true);
        run_for(&mut world, 30).await;
        assert!(exists(&world, "api-0") && !exists(&world, "db-0"));
        if !is_primary_down {
            add_pod(&world, "StatefulSet", "db-0", "c", &json!({}));
        }
        set_pod_ready(&world, "web-1", false);
        add_pod(&world, "ReplicaSet", "api-1", "c", &json!({}));
        set_pdb(&world, "api", Pdb::with_pods(2).requiring(1));
        run_for(&mut world, 60).await;
        assert_eq!(is_written(&world, "b"), is_primary_down);
    }
}

fn scale(world: &World, app: &str, replicas: u32) {
    let spec = json!({"spec": {"replicas": replicas}});
    world.patch(&owner_path("ReplicaSet", app), spec);
}

/// An autoscaler answers the lost replica with a further Pod, which starts on the old image.
#[tokio::test(start_paused = true)]
async fn scale_up_does_not_hide_unready_replacement() {
    let mut world = failing_replacement(&json!({}), |_| {}).await;
    run_for(&mut world, 60).await;
    scale(&world, "web", 2);
    add_pod(&world, "ReplicaSet", "web-2", "c", &json!({}));
    run_for(&mut world, 600).await;
    assert_only_first_node_failed(&world, "web-1 on a");
}

#[tokio::test(start_paused = true)]
async fn pod_of_scale_up_is_not_awaited() {
    let mut world = failing_replacement(&json!({}), |_| {}).await;
    run_for(&mut world, 60).await;
    scale(&world, "web", 2);
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    set_pod_ready(&world, "web-1", true);
    run_for(&mut world, 30).await;
    assert!(is_written(&world, "b"));
}

/// A stuck rollout also has fewer Ready Pods than its owner wants, and its broken Pod moves too.
#[tokio::test(start_paused = true)]
async fn broken_pod_of_stuck_rollout_is_not_awaited() {
    let mut world = failing_replacement(&json!({}), |world| {
        scale(world, "web", 2);
        add_unready_pod(world, "ReplicaSet", "web-broken", "b");
    })
    .await;
    run_for(&mut world, 20).await;
    add_pod(&world, "ReplicaSet", "web-2", "c", &json!({}));
    run_for(&mut world, 30).await;
    assert!(is_written(&world, "b"));
}

#[tokio::test(start_paused = true)]
async fn scale_down_does_not_cancel_progress() {
    let mut world = second_node_is_next();
    for app in ["p", "q"] {
        deploy(&world, "ReplicaSet", app, &["b"], &json!({}));
    }
    deploy(&world, "ReplicaSet", "web", &["b", "a", "a"], &json!({}));
    settle(&mut world).await;
    for pod in ["p-1", "q-1"] {
        add_unready_pod(&world, "ReplicaSet", pod, "a");
    }
    run_for(&mut world, 400).await;
    scale(&world, "web", 1);
    world.remove(&pod_path("web-2"));
    set_pod_ready(&world, "q-1", true);
    run_for(&mut world, 400).await;
    set_pod_ready(&world, "p-1", true);
    run_for(&mut world, 30).await;
    assert!(is_written(&world, "b"));
}

/// A backup needs its database until it has finished.
#[tokio::test(start_paused = true)]
async fn second_wave_waits_for_protected_job() {
    for placement in [pinned(), json!({})] {
        let mut world = second_node_is_next();
        deploy(&world, "StatefulSet", "db", &["b", "a"], &pinned());
        let job = with(placement, &json!({"spec": {"restartPolicy": "Never"}}));
        add_pod(&world, "Job", "backup-0", "b", &job);
        set_pdb(&world, "backup", Pdb::with_pods(1).requiring(1));
        run_for(&mut world, 100).await;
        assert!(exists(&world, "db-0"), "{job}");
        assert!(message(&world, "b").contains("until it has finished"));
        let succeeded = json!({"status": {"phase": "Succeeded"}});
        world.patch(&pod_path("backup-0"), succeeded);
        run_for(&mut world, 40).await;
        assert!(!exists(&world, "db-0") && is_written(&world, "b"), "{job}");
    }
}

/// The StatefulSet `db` has Ready Pods with the template `old`, and an unready one on `c`. It
/// replaces `db-0`, which does not start.
mod stuck_rollout {
    use super::*;

    /// The state of `db-2` before the upgrade.
    #[derive(Clone, Copy)]
    enum Unready {
        Starting,
        TimedOut,
        PullFailing,
        /// Without a readiness probe, and so Ready a moment ago.
        CrashLooping,
    }
    use Unready::{CrashLooping, PullFailing, Starting, TimedOut};

    /// The state and the template of `db-2`, the template of the replacement, and whether the image
    /// is to blame.
    const CASES: [(Unready, &str, &str, bool); 6] = [
        (TimedOut, "new", "new", false),
        (PullFailing, "new", "new", false),
        (CrashLooping, "new", "new", false),
        // A healthy rollout.
        (Starting, "new", "new", true),
        // A broken canary, behind a partition.
        (TimedOut, "new", "old", true),
        // A standby, whose template works for other Pods.
        (TimedOut, "old", "old", true),
    ];

    fn deploy_db(world: &World, nodes: &[&str], unready: Unready, template: &str) {
        deploy(world, "StatefulSet", "db", nodes, &revision("old"));
        let running = json!({"running": {}});
        let (seconds, restarts, state) = match unready {
            Starting => (300, 0, running),
            TimedOut => (600, 0, running),
            PullFailing => (5, 0, json!({"waiting": {"reason": "ImagePullBackOff"}})),
            CrashLooping => (5, 3, running),
        };
        let since = world.now() - SignedDuration::from_secs(seconds);
        let status = json!({"status": {
            "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": since}],
            "containerStatuses": [{"name": "app", "restartCount": restarts, "state": state}]}});
        world.patch(&pod_path("db-2"), with(revision(template), &status));
    }

    fn replace_on_first_node(world: &World, template: &str) {
        add_pod(world, "StatefulSet", "db-0", "a", &revision(template));
        set_pod_ready(world, "db-0", false);
    }

    fn assert_keeps_last_pod(world: &World) {
        let kept = warning(world, "b", "PodsKept").unwrap();
        assert!(
            kept.contains("shop/db-1 (it is the only Ready Pod of a stuck"),
            "{kept}"
        );
    }

    /// An image that `db-2` cannot pull does not reach the replacement either.
    fn replace_like(world: &World, unready: Unready, template: &str) {
        replace_on_first_node(world, template);
        if matches!(unready, PullFailing) {
            let state = json!({"waiting": {"reason": "ErrImagePull"}});
            let status = json!({"containerStatuses": [{"name": "app", "state": state}]});
            world.patch(&pod_path("db-0"), json!({"status": status}));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fails_no_completed_node() {
        for (unready, template, replacement, is_blamed) in CASES {
            let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["a"]}));
            deploy_db(&world, &["b", "b", "c"], unready, template);
            settle(&mut world).await;
            replace_like(&world, unready, replacement);
            run_for(&mut world, 700).await;
            assert!(exists(&world, "db-1"));
            if is_blamed {
                assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "db-0 on a");
            } else {
                assert!(!is_unverified(&world, "a"));
                assert_keeps_last_pod(&world);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fails_no_rebooted_node() {
        for (unready, template, replacement, is_blamed) in CASES {
            let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
            deploy_db(&world, &["a", "b", "c"], unready, template);
            world.reach("a", NodeStep::Verifying).await;
            replace_like(&world, unready, replacement);
            wait_out_workload_timeout(&mut world).await;
            if is_blamed {
                assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "db-0 on a");
                continue;
            }
            assert_eq!(world.entry("a").phase, NodePhase::Completed);
            let warning = warning(&world, "a", "WorkloadsNotReady").unwrap();
            assert!(warning.contains("Pod db-0 on a"), "{warning}");

            run_for(&mut world, 700).await;
            assert!(exists(&world, "db-1"));
            assert_eq!(world.entry("a").phase, NodePhase::Completed);
            assert_keeps_last_pod(&world);
        }
    }

    /// The first attempt fails for another reason. Before the next one, all Pods of `db` get the
    /// new template, which may work by then.
    #[tokio::test(start_paused = true)]
    async fn next_attempt_remembers_template_until_it_works() {
        for (works, expected) in [(false, NodePhase::Completed), (true, NodePhase::Failed)] {
            let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
            deploy_db(&world, &["a", "b", "c"], TimedOut, "new");
            deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
            world.reach("a", NodeStep::Verifying).await;
            add_unready_pod(&world, "ReplicaSet", "web-1", "a");
            wait_out_workload_timeout(&mut world).await;
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "shop/web");

            world.remove(&pod_path("web-1"));
            add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
            world.patch(&pod_path("db-1"), revision("new"));
            replace_on_first_node(&world, "new");
            for pod in ["db-0", "db-1", "db-2"] {
                set_pod_ready(&world, pod, works);
            }
            next_attempt(&world, &json!({"spec": {"image": "os:v3"}}));
            world.reach("a", NodeStep::Rebooting).await;
            world.boot("a", "boot-3");
            world.reach("a", NodeStep::Verifying).await;
            replace_on_first_node(&world, "new");
            wait_out_workload_timeout(&mut world).await;
            assert_eq!(world.entry("a").phase, expected);
        }
    }
}
