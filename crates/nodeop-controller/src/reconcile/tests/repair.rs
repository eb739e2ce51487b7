//! Nodes on which an earlier operation has failed.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_mark_of_an_upgrade_does_not_lift_the_health_checks_of_other_operations() {
    let check =
        json!({"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "true"});
    let mut world = rolling(&["a"], &json!({"healthChecks": [check]}));
    world.reject("/apis/ceph.rook.io", 403);
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/kairos"}));
    settle(&mut world).await;
    assert_eq!(world.entry("a").step, None);
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_needs_a_newer_control_plane_waits_for_it_instead_of_failing() {
    let mut world = draining_upgrade(&["cp-1", "a"], &json!({}));
    world.patch(&node_path("a"), cordoned_by("shop/rollout@0"));
    deploy_managed(&world, "engine", "cp-1");
    settle(&mut world).await;
    world.reconcile_after(100).await;
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Preflight));
    world.end_pods("-preflight", 1, "KubernetesSkew; The image is too new.");
    run_for(&mut world, 200).await;
    assert_eq!(reason(&world, "a"), "ControlPlaneBusy");
    assert_eq!(world.claim_and_cordon("cp-1"), (true, true));

    world.allow_all();
    world.reach("cp-1", NodeStep::Verifying).await;
    deploy_managed(&world, "engine", "cp-1");
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_health_check_holds_back_every_node_but_one_that_needs_repair() {
    let check =
        json!({"apiVersion": "longhorn.io/v1beta2", "kind": "Volume", "expression": "true"});
    let unverified = json!({"metadata": {"annotations": {ANNOTATION_UNVERIFIED: "shop/rollout"}}});
    for (nodes, failed, mark) in [
        (&CONTROL_PLANE[..], "cp-2", cordoned_by("shop/rollout@0")),
        (&["cp-1", "a", "b"], "b", cordoned_by("shop/other@9")),
        (&["cp-1"], "cp-1", unverified),
    ] {
        let fields = json!({"healthChecks": [check], "concurrency": 2});
        let mut world = draining_upgrade(nodes, &fields);
        world.reject("/apis/longhorn.io", 403);
        world.patch(&node_path(failed), mark);
        world.reach(failed, NodeStep::Verifying).await;
        pass_verification(&mut world).await;
        run_for(&mut world, 30).await;
        assert_eq!(world.entry(failed).phase, NodePhase::Completed);
        assert_eq!(world.status().node_statuses.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_needs_repair_follows_the_control_plane_and_precedes_other_workers() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    annotate(&world, "b", &json!({ANNOTATION_UNVERIFIED: "shop/rollout"}));
    world.reach("cp-1", NodeStep::Verifying).await;
    assert_eq!(world.entry("b").step, None);
    pass_verification(&mut world).await;
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn of_two_workers_that_need_repair_the_cordoned_one_goes_first() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/rollout"}));
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_control_plane_drain_that_waits_for_the_replica_of_a_failed_worker_lets_it_go_first() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    deploy(&world, "StatefulSet", "db", &["cp-1", "a"], &pinned());
    set_budget(&world, "db", Pdb::of(3).requiring(2).healthy(2));
    run_for(&mut world, 180).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));

    world.reach("b", NodeStep::Verifying).await;
    set_budget(&world, "db", Pdb::of(3).requiring(2).healthy(3));
    world.reach("cp-1", NodeStep::Running).await;
    assert_eq!(world.entry("a").step, None);
}
