//! G4: which cordons stay, and which are removed.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_failed_preflight_keeps_an_earlier_cordon_while_the_other_worker_is_in_progress() {
    let mut world = World::new(&with_preflight(cordon()), &["a", "b"]);
    world.patch(&node_path("b"), cordoned_by("shop/other@uid-9"));
    world.reconcile().await.unwrap();
    set_state(&world, "rollout-a-", "Succeeded", &succeeded());
    world.reconcile().await.unwrap();
    set_state(
        &world,
        "rollout-b-",
        "Failed",
        &json!({"terminated": {"exitCode": 1}}),
    );
    world.reconcile().await.unwrap();
    assert_failed(&world, "b", NodeReason::PreflightFailed, "stays cordoned");
    assert_eq!(world.claim_and_cordon("b"), (false, true));
}

#[tokio::test(start_paused = true)]
async fn a_cordon_that_an_administrator_has_set_again_is_no_longer_ours() {
    for is_of_earlier_operation in [true, false] {
        let mut world = World::new(&cordon(), &["a", "b"]);
        if is_of_earlier_operation {
            world.patch(&node_path("a"), cordoned_by("shop/gone@uid-9"));
        } else {
            world.reach("a", NodeStep::Running).await;
        }
        uncordon(&world, "a");
        cordon_by_hand(&world, "a");
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Complete");
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
        assert_eq!(world.claim_and_cordon("a"), (false, true));
    }
}

#[tokio::test(start_paused = true)]
async fn the_cordon_of_an_earlier_failure_stays_unless_the_command_succeeds() {
    for window_closes in [true, false] {
        let mut world = World::new(&drain(), &["a", "b"]);
        world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
        add_protected_workload(&world, "a");
        world.reach("a", NodeStep::Draining).await;
        if window_closes {
            world.patch(NODE_OP, json!({"spec": closed_window()}));
        }
        world.reconcile_after(3600).await;
        assert_eq!(world.claim_and_cordon("a"), (false, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_success_removes_an_earlier_cordon_and_a_failure_takes_it_over() {
    for (result, owner) in [("Complete", None), ("Failed", Some("shop/rollout@uid-1"))] {
        let mut world = World::new(&cordon(), &["a", "b"]);
        world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
        world.reach("a", NodeStep::Running).await;
        world.end_jobs(result);
        world.reconcile().await.unwrap();
        let node = world.get(&node_path("a"));
        let found = node["metadata"]["annotations"][ANNOTATION_CORDONED_BY].as_str();
        assert_eq!(found, owner);
        assert_eq!(world.claim_and_cordon("a"), (false, owner.is_some()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_operation_that_is_deleted_early_leaves_its_failed_nodes_cordoned() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    let replaced = json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}});
    world.patch(NODE_OP, replaced);
    delete_operation(&world);
    world.reconcile().await.unwrap();
    if !world.get(NODE_OP).is_null() {
        world.reconcile().await.unwrap();
    }
    assert!(world.get(NODE_OP).is_null());
    assert_eq!(world.claim_and_cordon("a"), (false, true));
    // Without a successor, the sweep removes the cordon.
    world.sweep_for(90).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_failed_node_stays_cordoned_until_its_upgrade_has_created_the_next_node_op() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.patch(&node_path("a"), cordoned_by("shop/upgrade@uid-0"));
    let path = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeopupgrades/upgrade";
    let upgrade = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "upgrade", "namespace": "shop"}, "spec": {"image": "kairos:2"},
    });
    world.put(path, upgrade.clone());
    world.sweep_for(300).await;
    assert_eq!(world.claim_and_cordon("a"), (false, true));

    let failed = json!({"type": "Failed", "status": "True", "reason": "Deleted", "message": "",
        "lastTransitionTime": at(0)});
    for end in [
        json!({"status": {"conditions": [failed]}}),
        json!({"metadata": {"deletionTimestamp": at(0)}}),
        json!({"metadata": {"deletionTimestamp": at(0)}, "spec": {"image": 1}}),
    ] {
        world.patch(&node_path("a"), cordoned_by("shop/upgrade@uid-0"));
        world.put(path, with(upgrade.clone(), &end));
        world.sweep_for(90).await;
        assert_eq!(world.claim_and_cordon("a"), (false, false), "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_cordon_is_removed_if_the_node_is_up_to_date_and_verified_and_otherwise_named() {
    for (report, stays_cordoned) in [("UpToDate v2; same version", false), ("NotKairos", true)] {
        let mut world = World::new(&with_preflight(cordon()), &["a", "b"]);
        world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-0"));
        world.reconcile().await.unwrap();
        world.end_pods("-preflight", 0, report);
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (false, true));
        world.end_pods("-verify", 0, "");
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (false, stays_cordoned));
        let summary = world.status().message.unwrap();
        assert_eq!(summary.contains("left cordoned: a"), stays_cordoned);
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_node_loses_an_earlier_cordon_even_if_its_preflight_fails() {
    let mut world = World::new(&with_preflight(cordon()), &["a"]);
    world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-0"));
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 1, "no space");
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_an_administrator_keeps_cordoned_says_so() {
    let mut world = World::new(&cordon(), &["a"]);
    cordon_by_hand(&world, "a");
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert!(message(&world, "a").contains("stays cordoned"));
}

#[tokio::test(start_paused = true)]
async fn a_tainted_control_plane_node_is_no_place_for_the_pods_of_the_only_worker() {
    let spec = with(cordon(), &json!({"excludeNodes": ["cp-1"]}));
    let mut world = World::new(&spec, &["a", "cp-1"]);
    let taint = json!({"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"});
    world.patch(&node_path("cp-1"), json!({"spec": {"taints": [taint]}}));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_pod_is_rejected_after_the_drain_is_uncordoned() {
    let mut world = World::new(&drain(), &["a", "b"]);
    add_protected_workload(&world, "a");
    world.reach("a", NodeStep::Draining).await;
    world.remove(WEB_POD);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 0);
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::PodRejected, "");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_job_never_had_a_pod_is_uncordoned() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    world.reconcile_after(300).await;
    world.reconcile_after(600).await;
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PodNotStarting, "");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_reboot_pod_is_reported_before_anything_is_done() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reject_body("hostPID", 403);
    settle(&mut world).await;
    assert_progressing(&world, Reason::PodRejected, "");
    assert_eq!(count(&world, "/jobs/"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_sweep_removes_the_claim_of_a_predecessor_and_keeps_its_cordon() {
    let mut world = World::new(&cordon(), &["a"]);
    world.patch(
        NODE_OP,
        json!({"metadata": {"finalizers": [FINALIZER_NODEOP]}}),
    );
    claim(&world, "a", "shop/rollout@uid-0");
    world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-0"));
    world.sweep_for(90).await;
    assert_eq!(world.claim_and_cordon("a"), (false, true));
}

#[tokio::test(start_paused = true)]
async fn after_a_late_claim_the_sweep_keeps_only_the_cordon_of_a_failed_node() {
    for (phase, stays_cordoned) in [("Failed", true), ("Completed", false)] {
        let mut world = World::new(&cordon(), &["a"]);
        set_entry(&world, NODE_OP, "a", &json!({"phase": phase}));
        claim(&world, "a", OWN);
        world.patch(&node_path("a"), cordoned_by(OWN));
        world.sweep_for(90).await;
        assert_eq!(world.claim_and_cordon("a"), (false, stays_cordoned));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_uncordoned_during_its_drain_skips_the_checks_before_the_first_cordon() {
    let mut world = blocked_drain(&drain()).await;
    add_workload(&world, "a", &json!([]));
    uncordon(&world, "a");
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_cordon_is_restored_only_if_the_operation_still_needs_it() {
    let without_cordon = json!({"command": ["true"], "rebootOnSuccess": true});
    for (spec, step) in [
        (without_cordon, NodeStep::Running),
        (reboot(), NodeStep::Verifying),
    ] {
        let mut world = World::new(&spec, &["a"]);
        world.reach("a", step).await;
        uncordon(&world, "a");
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (true, false), "{step:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_never_cordoned_does_not_mention_a_cordon() {
    let mut world = World::new(&with_preflight(cordon()), &["a", "b"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 1, "no space");
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, "no space");
    assert!(!message(&world, "a").contains("schedulable"));
}

#[tokio::test(start_paused = true)]
async fn a_plain_command_does_not_remove_the_cordon_of_an_earlier_failure() {
    let mut world = World::new(&plain(), &["a"]);
    world.patch(&node_path("a"), cordoned_by(OTHER));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert_eq!(world.claim_and_cordon("a"), (false, true));
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_cordoned_when_kubectl_replace_drops_the_finalizer() {
    let mut world = rolling(&["a", "b"], &json!({}));
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"metadata": {"finalizers": null}}));
    world.sweep_for(100).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile().await.unwrap();
    let finalizers = &world.get(NODE_OP)["metadata"]["finalizers"];
    assert_eq!(*finalizers, json!([FINALIZER_NODEOP]));
}

#[tokio::test(start_paused = true)]
async fn a_failed_node_is_uncordoned_when_the_last_other_node_does_not_return() {
    for (nodes, is_cordoned) in [(&["a", "b"][..], false), (&["a", "b", "c"], true)] {
        let fields = json!({"stopOnFailure": false, "excludeNodes": ["c"]});
        let mut world = rolling(nodes, &fields);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Failed");
        world.reach("b", NodeStep::Rebooting).await;
        assert_eq!(world.claim_and_cordon("a"), (false, true));
        world.set_ready("b", false);
        world.reconcile_after(1800).await;
        assert_eq!(world.claim_and_cordon("a"), (false, is_cordoned));
        assert_eq!(world.entry("a").cordon.is_some(), is_cordoned);
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_at_once_the_failed_one_is_uncordoned_if_the_other_does_not_return() {
    let mut world = rolling(&["a", "b"], &json!({"concurrency": 2}));
    world.reach("b", NodeStep::Running).await;
    world.end_jobs("Complete");
    for job in world.paths("/jobs/rollout-a-") {
        let failed = json!({"type": "Failed", "status": "True"});
        world.patch(&job, json!({"status": {"conditions": [failed]}}));
    }
    world.reach("b", NodeStep::Rebooting).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    world.set_ready("b", false);
    world.reconcile_after(1800).await;
    assert_eq!(world.entry("b").phase, NodePhase::Failed);
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}
