//! Operations with `includeNewNodes`.

use super::*;
use crate::testing::node;

fn following(mut spec: Value) -> Value {
    spec["includeNewNodes"] = json!(true);
    spec
}

/// Registers a Node with this UID.
async fn join(world: &mut World, name: &str, uid: &str) {
    world.reconcile_after(2).await;
    let mut node = json!(*node(name, &json!({})));
    node["metadata"]["uid"] = json!(uid);
    node["metadata"]["creationTimestamp"] = json!(world.now());
    world.put(&node_path(name), node);
}

/// Gives this result to the command of a node.
async fn finish(world: &mut World, node: &str, result: &str) {
    world.reach(node, NodeStep::Running).await;
    world.end_jobs(result);
    world.reconcile().await.unwrap();
}

fn exclusion(world: &World) -> Option<String> {
    world.status().rollout?.new_nodes_excluded
}

#[tokio::test(start_paused = true)]
async fn late_node_runs_only_if_included() {
    let mut world = World::new(&cordon(), &["a"]);
    finish(&mut world, "a", "Complete").await;
    join(&mut world, "b", "b-1").await;
    let requests = world.server.requests().len();
    world.reconcile().await.unwrap();
    assert_eq!(world.server.requests().len(), requests, "not reconciled");

    let edit = json!({"metadata": {"generation": 2}, "spec": {"includeNewNodes": true}});
    world.patch(NODE_OP, edit);
    world.reach("b", NodeStep::Running).await;
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Running));
    assert_eq!(status.completion_time, None);
    assert!(status.scope.unwrap().resumed);
    assert_eq!(world.claim_and_cordon("b"), (true, true));
    let finalizers = || world.get(NODE_OP)["metadata"]["finalizers"].clone();
    assert_eq!(finalizers(), json!([FINALIZER_NODEOP]));

    finish(&mut world, "b", "Complete").await;
    assert_progressing(&world, Reason::Completed, "All 2 nodes completed");
    assert!(world.entry("b").joined_later && !world.entry("a").joined_later);
    assert_eq!(world.paths("/jobs/").len(), 2);
    let status = world.status();
    world.reconcile_after(600).await;
    assert_eq!(world.status(), status, "it is at rest");
}

#[tokio::test(start_paused = true)]
async fn new_node_waits_for_gates() {
    let mut world = World::new(&following(plain()), &["a"]);
    finish(&mut world, "a", "Complete").await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    join(&mut world, "b", "b-1").await;
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::Paused, "");
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn reused_node_name_gets_own_job() {
    let mut world = World::new(&following(plain()), &["a"]);
    finish(&mut world, "a", "Complete").await;
    join(&mut world, "a", "a-2").await;
    world.reach("a", NodeStep::Running).await;
    world.reconcile().await.unwrap();
    let entry = world.entry("a");
    assert_eq!(
        entry.phase,
        NodePhase::Running,
        "the old Job does not count"
    );
    assert_eq!(entry.internal.node_uid.as_deref(), Some("a-2"));
    assert_eq!(world.paths("/jobs/").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn pruning_needs_confirmed_deletion() {
    let mut world = World::new(&following(plain()), &["a", "b"]);
    finish(&mut world, "a", "Complete").await;
    let completion_time = world.status().completion_time;
    let b = world.get(&node_path("b"));
    world.remove(&node_path("b"));
    world.fill_caches();
    world.are_caches_stale = true;
    world.put(&node_path("b"), b);
    world.reconcile().await.unwrap();
    assert_eq!(world.status().node_statuses.len(), 2);

    world.remove(&node_path("b"));
    world.reconcile().await.unwrap();
    let status = world.status();
    assert_eq!(status.node_statuses.len(), 1);
    assert_eq!(status.summary.unwrap().done, "1/1");
    assert_eq!(status.completion_time, completion_time);
}

#[tokio::test(start_paused = true)]
async fn stopped_operation_starts_no_new_node() {
    let spec = following(json!({"command": ["true"], "stopOnFailure": true}));
    let mut world = World::new(&spec, &["a"]);
    finish(&mut world, "a", "Failed").await;
    world.remove(&node_path("a"));
    join(&mut world, "b", "b-1").await;
    world.reconcile_after(600).await;
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.paths("/jobs/").len(), 1);
    assert!(exclusion(&world).unwrap().contains("has stopped"));
}

#[tokio::test(start_paused = true)]
async fn failures_of_deleted_nodes_still_count() {
    let spec = following(json!({"command": ["true"], "maxFailures": 1}));
    let mut world = World::new(&spec, &["a"]);
    finish(&mut world, "a", "Failed").await;
    join(&mut world, "a", "a-2").await;
    finish(&mut world, "a", "Failed").await;
    join(&mut world, "a", "a-3").await;
    world.reconcile_after(600).await;
    assert_eq!(world.entry("a").internal.node_uid.as_deref(), Some("a-2"));
    assert_eq!(world.paths("/jobs/").len(), 2);
    assert_progressing(&world, Reason::NodeFailed, "deleted since: 1");
}

#[tokio::test(start_paused = true)]
async fn resetting_command_does_not_loop() {
    for is_deleted in [true, false] {
        let mut spec = following(reboot());
        spec["concurrency"] = json!(0);
        let mut world = World::new(&spec, &["a"]);
        world.reach("a", NodeStep::Rebooting).await;
        if is_deleted {
            world.remove(&node_path("a"));
        } else {
            world.set_ready("a", false);
        }
        join(&mut world, "reset", "reset-1").await;
        for seconds in [1, 1, 1, 1000, 1000, 1000] {
            world.end_pods("-preflight", 0, "");
            world.reconcile_after(seconds).await;
        }
        let status = world.status();
        assert_eq!(status.phase, Some(Phase::Failed), "{status:?}");
        assert!(status.message.unwrap().contains("No new node is included"));
        assert!(exclusion(&world).unwrap().contains("a disappeared"));
        assert_eq!(world.paths("/jobs/").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn uid_exclusion_ends_with_new_registration() {
    let spec = following(json!({"command": ["true"], "excludeNodes": ["uid-of-a"]}));
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::Completed, "No node was left");
    join(&mut world, "a", "a-2").await;
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn rejected_request_does_not_prevent_resuming() {
    let mut world = World::new(&following(plain()), &["a"]);
    finish(&mut world, "a", "Complete").await;
    let mut status = world.status();
    let blocker = Blocker::new(Reason::ReconcileFailed, "a webhook is down");
    status::block(&mut status, Some(1), blocker, world.now());
    world.patch(NODE_OP, json!({"status": status}));
    join(&mut world, "b", "b-1").await;
    world.reach("b", NodeStep::Running).await;
}
