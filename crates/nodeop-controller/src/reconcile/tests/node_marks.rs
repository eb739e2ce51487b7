//! The annotations that an upgrade leaves on a node where it has not succeeded.

use api_types::next_boot::{Installation, NextBoot};
use api_types::rollback::{self, RollbackScope};

use super::*;

#[tokio::test(start_paused = true)]
async fn image_that_no_pod_cancels_marks_next_boot_until_reboot() {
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
        finish_deletion(&mut world).await;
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

/// Returns the bodies of the patches of node `a`.
fn patches(world: &World) -> Vec<Value> {
    let requests = world.server.requests().into_iter();
    requests
        .filter(|call| call.method == "PATCH" && call.path == node_path("a"))
        .map(|call| call.body)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn failure_is_one_patch() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    world.reach("a", NodeStep::Verifying).await;
    let before = patches(&world).len();
    verify(&mut world, "a", 1, "broken").await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    assert!(is_unverified(&world, "a"));
    assert_eq!(world.claim_and_cordon("a"), (false, true));
    assert_eq!(patches(&world).len(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn recheck_clears_uncached_mark() {
    let mut world = upgrade(json!({}), &["a"]);
    world.reconcile().await.unwrap();
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/rollout"}));
    let cached = world.get(&node_path("a"));
    world.end_pods("-preflight", 0, "UpToDate v2");
    world.reconcile().await.unwrap();
    world.end_pods("-verify", 0, "Upgraded v2");
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: null}));
    world.fill_caches();
    world.are_caches_stale = true;
    world.put(&node_path("a"), cached);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert!(!is_unverified(&world, "a"));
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
