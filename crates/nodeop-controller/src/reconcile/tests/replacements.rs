//! G9: evicted Pods that do not start on an upgraded node.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_pod_that_does_not_start_on_a_node_that_has_completed_fails_the_node_that_it_came_from() {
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
        assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "shop/web");
        assert!(
            is_unverified(&world, "a"),
            "the fixed image has to reach it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_does_not_start_on_an_upgraded_node_ends_the_drain_and_its_retry() {
    let mut world = draining_upgrade(&["a", "b"], &json!({"excludeNodes": ["a"]}));
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    for _ in 0..2 {
        world.reconcile_after(580).await;
        assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
        run_for(&mut world, 40).await;
        assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "web-2 on a");
        assert_eq!(world.claim_and_cordon("b"), (false, false));
        assert!(exists(&world, "web-1"));
        assert!(is_unverified(&world, "a") && !is_unverified(&world, "b"));
        retry(&mut world).await;
    }
    set_pod_ready(&world, "web-2", true);
    add_pod(&world, "ReplicaSet", "web-3", "a", &json!({}));
    world.reach("b", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert!(!is_unverified(&world, "a"));
}

#[tokio::test(start_paused = true)]
async fn every_completed_node_on_which_a_replacement_does_not_start_is_marked() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["a", "b"]}));
    deploy(&world, "ReplicaSet", "web", &["c", "c", "c"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-3", "a");
    add_unready_pod(&world, "ReplicaSet", "web-4", "b");
    run_for(&mut world, 700).await;
    assert!(is_unverified(&world, "a") && is_unverified(&world, "b"));
}

#[tokio::test(start_paused = true)]
async fn the_last_ready_pod_stays_for_a_failing_replacement_that_was_created_late() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["b", "b"], &json!({}));
    settle(&mut world).await;
    world.reconcile_after(120).await;
    add_unready_pod(&world, "StatefulSet", "db-0", "a");
    run_for(&mut world, 700).await;
    assert!(exists(&world, "db-1"));
    assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "db-0 on a");
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_briefly_ready_at_each_restart_ends_the_drain() {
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
    assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "web-2 on a");
}

#[tokio::test(start_paused = true)]
async fn a_long_drain_outlasts_a_missed_probe_on_a_completed_node() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["a", "b", "b"], &json!({}));
    set_budget(&world, "web", Pdb::of(3).requiring(2).healthy(2));
    run_for(&mut world, 800).await;
    set_pod_ready(&world, "web-0", false);
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}

#[tokio::test(start_paused = true)]
async fn a_long_drain_that_advances_ignores_a_pod_that_was_broken_before() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["a", "b", "b"], &json!({}));
    set_pod_ready(&world, "db-0", false);
    set_budget(&world, "db", Pdb::of(3).requiring(1).healthy(1));
    run_for(&mut world, 800).await;
    let evicted = json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["a/b"]}});
    world.patch(&pod_path("db-1"), evicted);
    run_for(&mut world, 20).await;
    add_unready_pod(&world, "StatefulSet", "db-1", "a");
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}
