//! Tests the periodic cleanup of claims and cordons that no operation needs.

use super::*;

#[tokio::test(start_paused = true)]
async fn sweep_removes_only_leftovers_of_deleted_operations() {
    let mut world = World::new(&plain(), &["a", "b", "c"]);
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/gone@uid-9"}}});
    world.patch(&node_path("a"), claim);
    world.patch(&node_path("a"), cordoned_by("shop/gone@uid-9"));
    world.patch(&node_path("b"), json!({"spec": {"unschedulable": true}}));
    // Its operation has a successor of the same name.
    world.patch(&node_path("c"), cordoned_by("shop/rollout@uid-0"));
    world.sweep_for(50).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.sweep_for(90).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(world.claim_and_cordon("b"), (false, true));
    assert_eq!(world.claim_and_cordon("c"), (false, true));
}

#[tokio::test(start_paused = true)]
async fn rejected_sweep_retries_after_a_minute() {
    let mut world = World::new(&plain(), &["a"]);
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "other/gone@uid-9"}}});
    world.patch(&node_path("a"), claim);
    world.reject("namespaces/other/nodeops", 403);
    world.sweep_for(190).await;
    assert_eq!(world.server.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn sweep_keeps_claim_if_finalizer_is_uncached() {
    let mut world = World::new(&cordon(), &["a"]);
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/rollout@uid-1"}}});
    world.patch(&node_path("a"), claim);
    world.fill_caches();
    world.are_caches_stale = true;
    world.patch(
        NODE_OP,
        json!({"metadata": {"finalizers": [FINALIZER_NODEOP]}}),
    );
    world.sweep_for(90).await;
    assert_eq!(world.claim_and_cordon("a"), (true, false));
}

#[tokio::test(start_paused = true)]
async fn sweep_keeps_cordon_of_predecessor() {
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
async fn sweep_keeps_late_cordon_only_on_failed_node() {
    for (phase, stays_cordoned) in [("Failed", true), ("Completed", false)] {
        let mut world = World::new(&cordon(), &["a"]);
        set_entry(&world, NODE_OP, "a", &json!({"phase": phase}));
        claim(&world, "a", OWN);
        world.patch(&node_path("a"), cordoned_by(OWN));
        world.sweep_for(90).await;
        assert_eq!(world.claim_and_cordon("a"), (false, stays_cordoned));
    }
}

/// A new image deletes the rollback of an upgrade, and the sweep would then remove its cordon.
#[tokio::test(start_paused = true)]
async fn failed_rollback_leaves_cordon_with_upgrade() {
    use api_types::agent::Step;
    use api_types::rollback::RollbackScope;
    let command = RollbackScope::AnyImage.command(Step::Apply);
    let mut world = upgrade(json!({"command": command}), &["a", "b"]);
    let failed_attempt = "shop/attempt@uid-0";
    world.patch(&node_path("a"), cordoned_by(failed_attempt));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Failed");
    settle(&mut world).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    assert_eq!(mark(&world, "a", ANNOTATION_CORDONED_BY), failed_attempt);
}
