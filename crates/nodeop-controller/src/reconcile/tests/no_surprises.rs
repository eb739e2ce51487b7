//! G11: nothing runs that the user has not asked for.

use super::*;

#[tokio::test(start_paused = true)]
async fn upgrade_pause_or_deletion_holds_without_its_controller() {
    for change in [
        json!({"spec": {"paused": true}}),
        json!({"spec": {"paused": true, "image": 5}}),
        json!({"metadata": {"deletionTimestamp": at(0), "finalizers": ["example.com/hold"]}}),
    ] {
        let mut world = upgrade(json!({}), &["a", "b"]);
        world.reach("a", NodeStep::Running).await;
        world.patch(UPGRADE, change.clone());
        world.end_jobs("Complete");
        world.reconcile_after(60).await;
        assert_eq!(
            world.entry("a").reason,
            Some(NodeReason::Paused),
            "{change}"
        );
        assert_eq!(world.paths("-reboot"), [""; 0]);
        assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_string());

        let mut world = upgrade(json!({}), &["a", "b"]);
        world.reach("a", NodeStep::Verifying).await;
        world.patch(UPGRADE, change.clone());
        verify(&mut world, "a", 0, "").await;
        world.reconcile_after(60).await;
        assert_eq!(world.claim_and_cordon("b"), (false, false), "{change}");
    }
}

const CONFIG: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeconfigs/rollout";

/// Returns a cluster whose NodeOp belongs to a NodeConfig.
fn owned_by_node_config() -> World {
    let world = upgrade(json!({}), &["a", "b"]);
    let owner = json!({"apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeConfig",
        "name": "rollout", "uid": "config-1"});
    let metadata = json!({
        "labels": {"nodeopupgrade.kairos.io/name": null,
            "operator.kairos.io/nodeconfig": "rollout"},
        "annotations": {"operator.kairos.io/config-generation": "1"},
        "ownerReferences": [owner],
    });
    world.patch(NODE_OP, json!({"metadata": metadata}));
    let config = json!({
        "apiVersion": owner["apiVersion"], "kind": "NodeConfig",
        "metadata": {"name": "rollout", "namespace": "shop", "uid": "config-1", "generation": 1},
        "spec": {"cloudConfig": "first"}, "status": {"contentHash": "0a1b"},
    });
    world.put(CONFIG, config);
    world
}

/// An edit of a NodeConfig deletes its NodeOp.
#[tokio::test(start_paused = true)]
async fn edit_of_node_config_lets_permitted_reboot_happen() {
    for is_edit in [true, false] {
        let mut world = owned_by_node_config();
        world.patch(NODE_OP, json!({"spec": {"fallbackAfterSeconds": 600}}));
        world.reach("a", NodeStep::Rebooting).await;
        assert_eq!(count(&world, "-reboot"), 1);
        if !is_edit {
            world.remove(CONFIG);
        }
        delete_operation(&world);
        run_for(&mut world, 20).await;
        assert_eq!(count(&world, "-reboot"), usize::from(is_edit));
        world.boot("a", "boot-2");
        run_for(&mut world, 20).await;
        assert_eq!(count(&world, "-reboot"), 0);
        assert_eq!(count(&world, "-resolve"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn node_config_pause_or_deletion_holds_without_its_controller() {
    for change in [
        json!({"spec": {"paused": true}}),
        json!({"spec": {"paused": true, "cloudConfig": 5}}),
        json!({"metadata": {"deletionTimestamp": at(0), "finalizers": ["example.com/hold"]}}),
    ] {
        let mut world = owned_by_node_config();
        world.reach("a", NodeStep::Running).await;
        world.patch(CONFIG, change.clone());
        world.end_jobs("Complete");
        world.reconcile_after(60).await;
        let reason = world.entry("a").reason;
        assert_eq!(reason, Some(NodeReason::Paused), "{change}");
        assert_eq!(world.paths("-reboot"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn edit_of_node_config_lets_only_started_nodes_finish() {
    let mut world = owned_by_node_config();
    world.reach("a", NodeStep::Running).await;
    assert_eq!(world.status().content_hash.as_deref(), Some("0a1b"));
    world.patch(CONFIG, json!({"metadata": {"generation": 2}}));
    complete(&mut world, "a").await;
    world.reconcile_after(60).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    let annotations = json!({"operator.kairos.io/config-generation": "2"});
    world.patch(NODE_OP, json!({"metadata": {"annotations": annotations}}));
    world.reach("b", NodeStep::Running).await;
}

/// The status may have nodes that an earlier NodeOp has completed, and that are still watched.
#[tokio::test(start_paused = true)]
async fn node_op_waits_until_status_of_upgrade_is_readable() {
    let mut world = upgrade(json!({}), &["a"]);
    world.patch(UPGRADE, json!({"status": {"nodeStatuses": 5}}));
    assert!(world.reconcile().await.is_err());
    assert_eq!(world.paths("/pods/"), [""; 0]);
    world.patch(UPGRADE, json!({"status": null}));
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn orphaned_upgrade_node_op_never_starts() {
    let mut world = upgrade(json!({}), &["a"]);
    world.patch(NODE_OP, json!({"metadata": {"ownerReferences": null}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.paths("/pods/"), [""; 0]);
    assert_progressing(&world, Reason::UpgradeGone, "delete this NodeOp");
}

#[tokio::test(start_paused = true)]
async fn restored_operation_reruns_only_if_changed() {
    for (command, runs) in [("true", false), ("other", true)] {
        let spec = json!({"command": ["true"], "includeNewNodes": true});
        let mut world = World::new(&spec, &["a"]);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Complete");
        world.reconcile().await.unwrap();
        let finished = world.status().completion_time;
        create_again(&mut world, |node_op| {
            node_op["spec"]["command"] = json!([command]);
        });
        world.reconcile_after(60).await;
        world.reconcile().await.unwrap();
        assert_eq!(world.paths("/jobs/").len(), usize::from(runs), "{command}");
        if !runs {
            assert_eq!(world.status().phase, Some(Phase::Completed));
            assert_eq!(world.status().completion_time, finished);
            assert_progressing(&world, Reason::Restored, "restored");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn end_record_is_rewritten_and_ignored_by_copies() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    let record = |world: &World| world.get(NODE_OP)["metadata"]["annotations"].take();
    let written = record(&world);
    assert!(written[ANNOTATION_FINISHED].is_string());
    world.patch(NODE_OP, json!({"metadata": {"annotations": null}}));
    world.reconcile().await.unwrap();
    assert_eq!(record(&world), written);

    let original_annotations = written.to_string().replace("rollout", "original");
    let original_annotations: Value = serde_json::from_str(&original_annotations).unwrap();
    create_again(&mut world, |node_op| {
        node_op["metadata"]["annotations"] = original_annotations;
    });
    world.reconcile().await.unwrap();
    assert_eq!(world.paths("/jobs/").len(), 1);
}
