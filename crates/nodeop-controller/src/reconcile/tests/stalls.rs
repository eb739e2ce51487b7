//! Drains and verifications that wait for each other.

use super::*;

/// Returns a cluster in which two nodes are drained at once, and each has a database primary.
async fn two_primaries(nodes: &[&str], concurrency: u32) -> World {
    let mut world = rolling(nodes, &json!({"concurrency": concurrency}));
    deploy_managed(&world, "orders", "a");
    deploy_managed(&world, "users", "b");
    world.reject("/eviction", 500);
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("b"), (true, true));
    world
}

#[tokio::test(start_paused = true)]
async fn later_stalled_drain_yields_to_first() {
    let mut world = two_primaries(&["a", "b", "c", "d"], 2).await;
    run_for(&mut world, 120).await;
    for _ in 0..10 {
        run_for(&mut world, 10).await;
        let cordons = ["a", "b", "c"].map(|node| world.claim_and_cordon(node).1);
        assert_eq!(cordons, [true, false, false]);
    }
    assert!(message(&world, "b").contains("until a is back"));

    world.allow_all();
    world.reach("a", NodeStep::Verifying).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    pass_verification(&mut world).await;
    run_for(&mut world, 40).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn stalled_drains_wait_for_returning_node() {
    let mut world = two_primaries(&["a", "b", "c"], 3).await;
    for job in world.paths("/jobs/") {
        world.patch(&job, json!({"status": {"active": 1}}));
    }
    run_for(&mut world, 200).await;
    assert_eq!(world.claim_and_cordon("b"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn node_without_job_pod_is_not_returning() {
    let mut world = two_primaries(&["a", "b", "c"], 3).await;
    run_for(&mut world, 200).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn drains_that_displace_webhook_do_not_deadlock() {
    let mut world = two_primaries(&["a", "b"], 2).await;
    world.allow_all();
    world.reconcile().await.unwrap();
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    run_for(&mut world, 130).await;
    assert_eq!(reason(&world, "a"), "PodRejected");
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn last_ready_pod_skips_unschedulable_replacement() {
    for is_other_node_up in [true, false] {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        settle(&mut world).await;
        world.set_ready("b", is_other_node_up);
        add_unschedulable_pod(&world, "web-2");
        run_for(&mut world, 120).await;
        assert_eq!(exists(&world, "web-1"), !is_other_node_up);
    }
}

#[tokio::test(start_paused = true)]
async fn early_uncordon_only_without_substitute() {
    for (nodes, is_cordoned) in [(&["a"][..], false), (&["a", "b"], true)] {
        let mut world = rolling(nodes, &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        assert_eq!(world.claim_and_cordon("a"), (true, is_cordoned));
    }
}

#[tokio::test(start_paused = true)]
async fn pinned_webhook_can_start_before_verification() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "webhook", &["a"], &pinned());
    world.reach("a", NodeStep::Rebooting).await;
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.boot("a", "boot-2");
    run_for(&mut world, 120).await;
    assert_eq!(world.claim_and_cordon("a"), (true, false));

    world.allow_all();
    settle(&mut world).await;
    world.end_pods("-verify", 1, "");
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("a"), (false, true));
}
