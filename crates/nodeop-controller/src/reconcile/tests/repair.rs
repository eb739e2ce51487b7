//! Nodes on which an earlier operation has failed.

use super::*;

#[tokio::test(start_paused = true)]
async fn unverified_mark_does_not_skip_health_checks() {
    let check =
        json!({"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "true"});
    let mut world = rolling(&["a"], &json!({"healthChecks": [check]}));
    world.reject("/apis/ceph.rook.io", 403);
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/kairos"}));
    settle(&mut world).await;
    assert_eq!(world.entry("a").step, None);
}

#[tokio::test(start_paused = true)]
async fn repair_waits_for_newer_control_plane() {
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
async fn failing_health_check_admits_only_repairs() {
    let check =
        json!({"apiVersion": "longhorn.io/v1beta2", "kind": "Volume", "expression": "true"});
    let unverified = json!({"metadata": {"annotations": left_by_failure()}});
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
async fn repair_follows_control_plane_and_precedes_workers() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    annotate(&world, "b", &left_by_failure());
    world.reach("cp-1", NodeStep::Verifying).await;
    assert_eq!(world.entry("b").step, None);
    pass_verification(&mut world).await;
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn cordoned_repair_goes_first() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    annotate(&world, "a", &left_by_failure());
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn stalled_control_plane_drain_yields_to_repair() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    deploy(&world, "StatefulSet", "db", &["cp-1", "a"], &pinned());
    set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(2));
    run_for(&mut world, 180).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));

    world.reach("b", NodeStep::Verifying).await;
    set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(3));
    world.reach("cp-1", NodeStep::Running).await;
    assert_eq!(world.entry("a").step, None);
}

/// Returns a cluster in which an image has broken the database on node `a`, which is schedulable.
async fn failed_without_cordon() -> World {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["a"], &pinned());
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "db-0", false);
    wait_out_workload_timeout(&mut world).await;
    assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "shop/db");
    world
}

async fn failed_verification(message: &str, fields: &Value) -> World {
    let mut world = draining_upgrade(&["a", "b"], fields);
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, message).await;
    world
}

/// Starts the next upgrade while its health check fails, and returns `true` if `a` gets the image.
async fn skips_health_check(world: &mut World) -> bool {
    let check =
        json!({"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "true"});
    let next = draining_upgrade(&[], &json!({"healthChecks": [check]}));
    world.put(NODE_OP, next.get(NODE_OP));
    next_attempt(world, &json!({}));
    world.reject("/apis/ceph.rook.io", 403);
    run_for(world, 60).await;
    assert_eq!(world.entry("b").step, None);
    count(world, "/jobs/") > 0
}

#[tokio::test(start_paused = true)]
async fn rolled_back_node_waits_for_health_checks() {
    let mut world = failed_without_cordon().await;
    next_attempt(&world, &rollback_of(&["a"]));
    reboot_again(&mut world, "a").await;
    set_pod_ready(&world, "db-0", true);
    pass_verification(&mut world).await;
    assert_completes_soon(&mut world).await;
    assert!(!skips_health_check(&mut world).await);
}

#[tokio::test(start_paused = true)]
async fn recovered_node_waits_for_health_checks() {
    for has_recovered in [true, false] {
        let mut world = draining_upgrade(&["a", "b"], &json!({}));
        deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        set_pod_ready(&world, "agent-0", false);
        pass_verification(&mut world).await;
        delete_operation(&world);
        for _ in 0..2 {
            world.reconcile().await.unwrap();
        }
        assert!(mark(&world, "a", ANNOTATION_FAILED_SYSTEM).is_string());
        set_pod_ready(&world, "agent-0", has_recovered);
        assert_eq!(skips_health_check(&mut world).await, !has_recovered);
    }
}

#[tokio::test(start_paused = true)]
async fn power_cycled_node_skips_health_checks() {
    let mut world = failed_without_cordon().await;
    world.boot("a", "boot-3");
    assert!(skips_health_check(&mut world).await);
}

#[tokio::test(start_paused = true)]
async fn fallback_skips_health_checks_only_while_cordoned() {
    let mut world = failed_verification("FellBack v1", &json!({})).await;
    assert!(skips_health_check(&mut world).await);

    let mut world = failed_verification("FellBack v1", &json!({})).await;
    uncordon(&world, "a");
    assert!(!skips_health_check(&mut world).await);

    let mut world = failed_verification("FellBack v1", &json!({"uncordonOnFailure": true})).await;
    assert!(!skips_health_check(&mut world).await);
}

#[tokio::test(start_paused = true)]
async fn manual_uncordon_ends_repair_but_deletion_does_not() {
    for is_by_hand in [true, false] {
        let mut world = failed_verification("NoNetwork v2", &json!({})).await;
        let upgrade = world.get(UPGRADE);
        if is_by_hand {
            uncordon(&world, "a");
        } else {
            world.remove(NODE_OP);
            world.remove(UPGRADE);
        }
        world.sweep_for(90).await;
        assert!(mark(&world, "a", ANNOTATION_CORDONED_BY).is_null());
        world.put(UPGRADE, upgrade);
        assert_eq!(skips_health_check(&mut world).await, !is_by_hand);
    }
}

#[tokio::test(start_paused = true)]
async fn fallback_stays_visible_in_later_attempts() {
    let mut world = failed_verification("FellBack v1", &json!({})).await;
    let warning = "Do not reboot nodes that have fallen back: a";
    next_attempt(&world, &json!({"spec": {"image": "os:typo"}}));
    world.reconcile().await.unwrap();
    assert!(
        world
            .status()
            .message
            .unwrap()
            .contains(&format!("{warning} (cordoned)"))
    );
    world.end_pods("-preflight", 1, "Downgrade; The image is older.");
    world.reconcile().await.unwrap();
    let message = world.status().message.unwrap();
    assert!(
        message.contains(warning) && message.contains("cordoned"),
        "{message}"
    );

    let reboot = json!({"metadata": {"labels": null}, "spec": {"paused": true}});
    next_attempt(&world, &reboot);
    world.reconcile().await.unwrap();
    assert_previewed(
        &world,
        "warnings",
        &[("NextBoot", "has fallen back from os:v2")],
    );
}

/// Returns a cluster in which an image has broken the database on `b`, and so its client on `a`.
/// The next operation has rebooted `a`, where that client still cannot start.
async fn first_of_two_repairs(operation: &Value) -> World {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["b"], &pinned());
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    complete(&mut world, "a").await;
    world.reach("b", NodeStep::Verifying).await;
    set_pod_ready(&world, "db-0", false);
    add_unready_pod(&world, "ReplicaSet", "web-1", "a");
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.status().summary.unwrap().failed, 2);

    next_attempt(&world, operation);
    reboot_again(&mut world, "a").await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    wait_out_workload_timeout(&mut world).await;
    world
}

#[tokio::test(start_paused = true)]
async fn second_repair_runs_before_first_is_evaluated() {
    for operation in [
        json!({"spec": {"image": "os:v3"}}),
        rollback_of(&["a", "b"]),
    ] {
        for (recovers, expected) in [(true, NodePhase::Completed), (false, NodePhase::Failed)] {
            let mut world = first_of_two_repairs(&operation).await;
            reboot_again(&mut world, "b").await;
            set_pod_ready(&world, "db-0", true);
            set_pod_ready(&world, "web-2", recovers);
            wait_out_workload_timeout(&mut world).await;
            assert_eq!(world.entry("b").phase, NodePhase::Completed);
            assert_eq!(world.entry("a").phase, expected);
        }
    }
}

// The Pods that do not start on the control-plane node may need the broken worker.
#[tokio::test(start_paused = true)]
async fn worker_is_repaired_before_control_plane_fails() {
    let mut world = draining_upgrade(&["cp-1", "cp-2", "a"], &json!({}));
    annotate(&world, "a", &left_by_failure());
    deploy(&world, "ReplicaSet", "web", &["cp-2"], &json!({}));
    complete(&mut world, "cp-1").await;
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "cp-1");
    run_for(&mut world, 660).await;
    assert_eq!(world.entry("cp-1").phase, NodePhase::Completed);
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("cp-2"), (false, false));
}
