//! G4: which cordons stay, and which are removed.

use super::*;

// Node `b` stays cordoned because `a` can take its Pods, even though `a` is still in progress.
#[tokio::test(start_paused = true)]
async fn failed_preflight_keeps_earlier_cordon() {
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
    assert_failed(
        &world,
        "b",
        NodeReason::PreflightFailed,
        "was left cordoned",
    );
    assert_eq!(world.claim_and_cordon("b"), (false, true));
}

#[tokio::test(start_paused = true)]
async fn cordon_set_again_by_administrator_stays() {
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
async fn unfinished_drain_keeps_earlier_cordon() {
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
async fn earlier_cordon_is_removed_or_taken_over() {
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
async fn deleted_replaced_operation_leaves_failed_nodes_cordoned() {
    let mut world = World::new(&continuing(cordon()), &["a", "b"]);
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
    // Without a successor, `teardown::sweep` removes the cordon.
    world.sweep_for(90).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn cordon_stays_until_upgrade_creates_successor() {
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
async fn verified_up_to_date_node_loses_earlier_cordon() {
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
async fn only_node_loses_earlier_cordon_despite_failure() {
    let mut world = World::new(&with_preflight(cordon()), &["a"]);
    world.patch(&node_path("a"), cordoned_by("shop/rollout@uid-0"));
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 1, "no space");
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn administrator_cordon_appears_in_message() {
    let mut world = World::new(&cordon(), &["a"]);
    cordon_by_hand(&world, "a");
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert!(message(&world, "a").contains("was left cordoned"));
}

#[tokio::test(start_paused = true)]
async fn tainted_control_plane_is_no_substitute() {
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
async fn pod_rejection_after_drain_uncordons_node() {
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
async fn job_without_pod_uncordons_node() {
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
async fn rejected_reboot_pod_blocks_before_any_node() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reject_body("--not-after", 403);
    settle(&mut world).await;
    assert_progressing(&world, Reason::PodRejected, "");
    assert_eq!(count(&world, "/jobs/"), 0);
}

#[tokio::test(start_paused = true)]
async fn uncordon_during_drain_skips_first_checks() {
    let mut world = blocked_drain(&drain()).await;
    add_workload(&world, "a", &json!([]));
    uncordon(&world, "a");
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn cordon_is_restored_only_while_needed() {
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
async fn message_omits_cordon_that_was_never_set() {
    let mut world = World::new(&with_preflight(cordon()), &["a", "b"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 1, "no space");
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, "no space");
    assert!(!message(&world, "a").contains("schedulable"));
}

#[tokio::test(start_paused = true)]
async fn plain_command_keeps_earlier_cordon() {
    let mut world = World::new(&plain(), &["a"]);
    world.patch(&node_path("a"), cordoned_by(OTHER));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert_eq!(world.claim_and_cordon("a"), (false, true));
}

// `kubectl replace` drops the finalizer.
#[tokio::test(start_paused = true)]
async fn cordon_survives_loss_of_finalizer() {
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
async fn failed_node_is_uncordoned_when_substitute_dies() {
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
async fn failed_node_is_uncordoned_when_concurrent_node_dies() {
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

#[tokio::test(start_paused = true)]
async fn failed_node_is_uncordoned_only_without_substitute() {
    for (nodes, stays_cordoned, text) in [
        (&["a"][..], false, "The node is schedulable"),
        (&["a", "b"][..], true, "The node was left cordoned"),
    ] {
        let mut world = World::new(&cordon(), nodes);
        world.reach("a", NodeStep::Running).await;
        assert_eq!(world.claim_and_cordon("a"), (true, true));
        world.end_jobs("Failed");
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (false, stays_cordoned));
        assert_failed(&world, "a", NodeReason::CommandFailed, text);
    }
}

// The cache still shows the claim of the node's previous slot.
#[tokio::test(start_paused = true)]
async fn new_slot_claims_node_despite_stale_cache() {
    let mut world = blocked_drain(&drain()).await;
    world.are_caches_stale = true;
    let closed = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": closed}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": []}}));
    world.reach("a", NodeStep::Draining).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn result_waits_for_release_of_node() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reject("PATCH /api/v1/nodes/a", 409);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    world.allow_all();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn unreadable_node_keeps_cordon_annotation() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.are_caches_stale = true;
    world.end_jobs("Complete");
    world.fill_caches();
    world.patch(&node_path("a"), json!({"spec": {"providerID": 5}}));
    drop(world.reconcile().await);
    let node = world.get(&node_path("a"));
    assert!(node["metadata"]["annotations"][ANNOTATION_CORDONED_BY].is_string());
    world.patch(&node_path("a"), json!({"spec": {"providerID": null}}));
    world.are_caches_stale = false;
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}
