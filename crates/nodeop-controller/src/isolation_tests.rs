//! Forged objects must not be mistaken for an operation's own. Unreadable objects and floods of
//! objects must not block an operation forever.

use api_types::names::{LABEL_NODE, LABEL_NODEOP};
use api_types::nodeop::{CordonOwner, NodePhase, NodeReason, NodeStep, Phase};
use fake_apiserver::{ApiServer, cache};
use serde_json::{Value, json};

use crate::annotations::claims::Owner;
use crate::context::drain_memory_limit::Size;
use crate::context::{Caches, Context};
use crate::observe::other_operations::OtherOperations;
use crate::testing::{
    THROTTLED, World, as_read, context, cordon, node_op, node_path, parse, plain, requests,
};

/// Namespace, kind, name and UID of the `NodeOp` of [`node_op`].
const GENUINE: [&str; 4] = ["shop", "NodeOp", "rollout", "uid-1"];

/// Returns a context whose caches hold that `NodeOp`, and a Job and a Pod with this owner.
fn context_with_owner([namespace, kind, name, uid]: [&str; 4]) -> Context {
    let owner = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": kind, "name": name, "uid": uid,
        "controller": true,
    });
    let object: Value = json!({"metadata": {
        "name": "x", "namespace": namespace, "ownerReferences": [owner],
        "labels": {LABEL_NODEOP: "rollout", LABEL_NODE: "a"},
    }});
    let caches = Caches {
        nodes: cache([]),
        jobs: cache([as_read(&object)]),
        pods: cache([as_read(&object)]),
        node_ops: cache([parse(&json!(node_op(&plain())))]),
    };
    let server = ApiServer::with(&std::sync::Arc::default());
    context(requests(server.client()), caches)
}

#[tokio::test]
async fn job_with_forged_owner_holds_no_node() {
    let waiting = Owner::parse("shop/other@uid-2").unwrap();
    let spec = node_op(&cordon()).spec;
    let holds_node = |owner| {
        let context = context_with_owner(owner);
        let others = OtherOperations::from_cache(&context, &waiting, &spec, &context.nodes());
        !others.busy_nodes.is_empty()
    };
    assert!(holds_node(GENUINE));
    for part in 0..GENUINE.len() {
        let mut forged = GENUINE;
        forged[part] = "forged";
        assert!(!holds_node(forged), "{forged:?}");
    }
}

#[tokio::test]
async fn pod_with_copied_owner_uid_is_ignored() {
    let node_op = node_op(&plain());
    let count = |owner| context_with_owner(owner).pods_of(&node_op).len();
    assert_eq!(count(GENUINE), 1);
    assert_eq!(count(["tenant", "NodeOp", "rollout", "uid-1"]), 0);
    assert_eq!(count(["shop", "NodeOp", "forged", "uid-1"]), 0);
    assert_eq!(count(["shop", "Job", "rollout", "uid-1"]), 0);
}

#[tokio::test(start_paused = true)]
async fn unreadable_claimed_node_fails_at_deadline() {
    let mut spec = cordon();
    spec["rebootOnSuccess"] = json!(true);
    spec["minReadySeconds"] = json!(60);
    let wrong_type = json!({"spec": {"providerID": 5}});
    let lost_annotations = json!({"metadata": {"annotations": {"a": 5}}});
    for (spec, step, damage) in [
        (&cordon(), NodeStep::Running, &wrong_type),
        (&cordon(), NodeStep::Running, &lost_annotations),
        (&spec, NodeStep::Running, &wrong_type),
        (&spec, NodeStep::Rebooting, &wrong_type),
        (&spec, NodeStep::Verifying, &wrong_type),
        (&spec, NodeStep::Soaking, &wrong_type),
    ] {
        let mut world = World::new(spec, &["a"]);
        world.reach("a", step).await;
        world.end_jobs("Complete");
        world.end_pods("-verify", 0, "");
        world.fill_caches();
        world.patch(&node_path("a"), damage.clone());
        world.freeze_caches_with_placeholders().await;
        for _ in 0..5 {
            world.reconcile_after(1800).await;
        }
        let entry = world.entry("a");
        assert_eq!(world.status().phase, Some(Phase::Failed), "{entry:?}");
        assert_eq!(entry.cordon, Some(CordonOwner::Operation), "{entry:?}");

        let repair =
            json!({"metadata": {"annotations": {"a": null}}, "spec": {"providerID": null}});
        world.patch(&node_path("a"), repair);
        world.are_caches_stale = false;
        world.sweep_for(90).await;
        let (is_claimed, _) = world.claim_and_cordon("a");
        assert!(!is_claimed, "{step:?}");
    }
}

/// Returns an operation that is about to drain the node `a`, which has this many Pods of a tenant.
async fn drain_with_pods(count: usize, volumes: usize) -> World {
    let spec = json!({"command": ["true"], "drainOptions": {"enabled": true, "force": true}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "");
    for number in 0..count {
        let pod = json!({
            "metadata": {"name": number.to_string(), "namespace": "tenant"},
            "spec": {"nodeName": "a", "volumes": vec![json!({"name": "v"}); volumes]},
        });
        world.put(&format!("/api/v1/namespaces/tenant/pods/{number}"), pod);
    }
    world
}

async fn assert_drain_exceeds_memory(mut world: World, plural: &str) {
    world.reconcile().await.unwrap();
    world.reconcile_after(600).await;
    let entry = world.entry("a");
    let result = (entry.phase, entry.reason);
    assert_eq!(
        result,
        (NodePhase::Failed, Some(NodeReason::RequestRejected))
    );
    let message = entry.message.unwrap();
    let cause = format!("list {plural}: they need more than");
    assert!(message.contains(&cause), "{message}");
    assert!(message.contains("starting with tenant"), "{message}");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn pod_flood_fails_node_within_memory_limit() {
    assert_drain_exceeds_memory(drain_with_pods(100, 300).await, "pods").await;
}

/// Creates 10 MB of PDBs, which select all Pods without the label `a` if `operator` is `NotIn`.
fn flood_with_pdbs(world: &World, operator: &str) {
    let requirement = json!({"key": "a", "operator": operator, "values": ["x".repeat(8000)]});
    for number in 0..1200 {
        let pdb = json!({
            "metadata": {"name": number.to_string(), "namespace": "tenant"},
            "spec": {"selector": {"matchExpressions": [requirement]}},
        });
        let path = format!("/apis/policy/v1/namespaces/tenant/poddisruptionbudgets/{number}");
        world.put(&path, pdb);
    }
}

#[tokio::test(start_paused = true)]
async fn pdb_flood_fails_node_within_memory_limit() {
    let world = drain_with_pods(1, 0).await;
    flood_with_pdbs(&world, "NotIn");
    assert_drain_exceeds_memory(world, "poddisruptionbudgets").await;
}

#[tokio::test(start_paused = true)]
async fn flood_of_unrelated_pdbs_is_harmless() {
    let mut world = drain_with_pods(1, 0).await;
    flood_with_pdbs(&world, "In");
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn only_large_drains_wait_for_large_reservation() {
    for (pods, is_claimed) in [(110, true), (500, false)] {
        let mut world = drain_with_pods(pods, 5).await;
        let other_reservation = world.context().drain_memory.reserve(Size::Large).await;
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a").0, is_claimed, "{pods} Pods");
        drop(other_reservation);
        world.reach("a", NodeStep::Running).await;
    }
}

#[tokio::test(start_paused = true)]
async fn node_with_500_pods_is_drained() {
    let mut world = drain_with_pods(500, 5).await;
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn slow_or_throttled_evictions_end_batch() {
    for code in [0, THROTTLED] {
        let mut world = drain_with_pods(50, 0).await;
        world.reject("/eviction", code);
        world.reconcile().await.unwrap();
        let calls = world.server.requests();
        assert_eq!(
            calls
                .iter()
                .filter(|call| call.path.ends_with("/eviction"))
                .count(),
            8,
            "those that were in flight; {code}"
        );
    }
}
