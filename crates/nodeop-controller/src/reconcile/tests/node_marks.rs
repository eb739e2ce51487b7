//! The annotations that an upgrade leaves on a node where it has not succeeded.

use api_types::next_boot::{Installation, NextBoot};
use api_types::rollback::{self, RollbackScope};
use k8s_openapi::api::core::v1::Node;

use super::*;
use crate::annotations::marks;

#[tokio::test(start_paused = true)]
async fn cancelled_upgrade_marks_next_boot_until_reboot() {
    for (step, expected) in [
        (NodeStep::Running, Installation::Interrupted),
        (NodeStep::AwaitingReboot, Installation::Finished),
    ] {
        let mut world = upgrade(json!({}), &["a", "b"]);
        world.reach("a", NodeStep::Running).await;
        world.patch(NODE_OP, json!({"spec": {"paused": true}}));
        world.reach("a", step).await;
        let deleted = json!({"metadata": {"deletionTimestamp": world.now()}});
        world.patch(NODE_OP, deleted);
        for _ in 0..3 {
            world.reconcile().await.unwrap();
            if world.claim_and_cordon("a") == (false, false) {
                break;
            }
        }
        let next_boot = NextBoot::from_node(&parse(&world.get(&node_path("a")))).unwrap();
        assert_eq!(
            (&*next_boot.image, next_boot.installation),
            ("os:v2", expected)
        );
        assert!(mark(&world, "b", ANNOTATION_NEXT_BOOT).is_null());
        let requests = world.server.requests();
        assert_eq!(
            requests
                .iter()
                .filter(|call| call.body["reason"] == "NextBoot")
                .count(),
            1
        );

        world.sweep_for(100).await;
        assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_string());
        world.boot("a", "boot-2");
        world.sweep_for(15).await;
        assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_null());
        assert_eq!(mark(&world, "a", ANNOTATION_UNVERIFIED), "shop/rollout");
    }
}

/// Returns a cluster whose node `a` is marked as unverified, and has this claim.
fn marked(claim: Option<&str>) -> (World, NodeOp, Node) {
    let world = upgrade(json!({}), &["a"]);
    let annotations = json!({ANNOTATION_UNVERIFIED: "shop/rollout", ANNOTATION_CLAIMED_BY: claim});
    world.patch(
        &node_path("a"),
        json!({"metadata": {"annotations": annotations}}),
    );
    let objects = (
        parse(&world.get(NODE_OP)),
        parse(&world.get(&node_path("a"))),
    );
    (world, objects.0, objects.1)
}

#[tokio::test(start_paused = true)]
async fn next_boot_mark_needs_claim_and_same_boot() {
    let ours = Some("shop/rollout@uid-1");
    for (claim, step, boot, expected) in [
        (ours, "Rebooting", "boot-1", true),
        (None, "Rebooting", "boot-1", false),
        (ours, "Rebooting", "boot-0", false),
        (ours, "Verifying", "boot-1", false),
    ] {
        let (world, node_op, node) = marked(claim);
        let entry = json!({"phase": "Running", "step": step,
            "internal": {"bootID": boot, "nodeUID": node.uid()}});
        marks::set(world.context(), &node_op, "a", &parse(&entry))
            .await
            .unwrap();
        let is_marked = mark(&world, "a", ANNOTATION_NEXT_BOOT).is_string();
        assert_eq!(is_marked, expected, "{claim:?} {entry}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_upgrades_heed_and_clear_unverified_mark() {
    for is_upgrade in [true, false] {
        let (world, mut node_op, node) = marked(None);
        if !is_upgrade {
            node_op.metadata.labels = None;
        }
        let needs_verification = async || {
            marks::needs_verification(world.context(), &node_op, "a")
                .await
                .unwrap()
        };
        assert_eq!(needs_verification().await, is_upgrade);
        let entry = NodeStatus::default();
        marks::clear(world.context(), &node_op, &node, &entry)
            .await
            .unwrap();
        assert_eq!(
            mark(&world, "a", ANNOTATION_UNVERIFIED).is_null(),
            is_upgrade
        );
        assert!(!needs_verification().await);
    }
}

#[tokio::test(start_paused = true)]
async fn recheck_clears_uncached_mark() {
    let (world, node_op, mut cached) = marked(None);
    cached.metadata.annotations = None;
    let entry = parse(&json!({"phase": "Running", "internal": {"recheck": "AfterFailure"}}));
    marks::clear(world.context(), &node_op, &cached, &entry)
        .await
        .unwrap();
    assert!(mark(&world, "a", ANNOTATION_UNVERIFIED).is_null());
}

/// The only node of a cluster has no cordon that would show the failure.
#[tokio::test(start_paused = true)]
async fn rollback_by_hand_ends_warning_about_permanent_fallback() {
    let spec = rollback::spec(vec!["a".to_owned()], "agent", &RollbackScope::AnyImage);
    let mut world = World::new(&json!(spec), &["a"]);
    let fell_back = json!({"image": "os:v2", "bootID": "boot-1", "upgrade": "shop/kairos",
        "installation": "FellBack"});
    let annotations = json!({ANNOTATION_NEXT_BOOT: fell_back.to_string()});
    world.patch(
        &node_path("a"),
        json!({"metadata": {"annotations": annotations}}),
    );
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "UpToDate v1");
    world.reconcile().await.unwrap();
    world.end_pods("-verify", 0, "RolledBack v1");
    run_for(&mut world, 30).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_null());
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}
