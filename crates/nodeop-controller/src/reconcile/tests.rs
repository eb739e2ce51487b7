//! Sequences of reconciles in a simulated cluster. Single decisions are tested beside their code.

mod after_last_node;
mod apps;
mod at_most_once;
mod commands;
mod content_hash;
mod control_plane;
mod cordons;
mod deletions;
mod drain;
mod fallbacks;
mod fixtures;
mod gates;
mod job_ttl;
mod limits;
mod local_data;
mod log;
mod messages;
mod new_nodes;
mod no_surprises;
mod node_marks;
mod old_records;
mod other_versions;
mod previews;
mod progress;
mod read_sizes;
mod reboots;
mod repair;
mod replacements;
mod reporting;
mod shortfalls;
mod stalls;
mod sweep;
mod unknown_pdbs;
mod untrusted;
mod unverified;
mod verification;
mod webhooks;
mod workloads;

use api_types::conditions::types;
use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, ANNOTATION_DO_NOT_DISRUPT,
    ANNOTATION_FAILED_SYSTEM, ANNOTATION_FINISHED, ANNOTATION_NEXT_BOOT, ANNOTATION_UNVERIFIED,
    FINALIZER_NODEOP, LABEL_NODEOPUPGRADE,
};
use operator_runtime::conditions;
use serde_json::{Value, json};

use api_types::nodeop::{NodePhase, NodeReason, NodeStep, Phase};

use self::apps::*;
use self::fixtures::*;
use super::*;
use crate::testing::{NODE_OP, Pdb, THROTTLED, World, at, cordon, node, node_path, parse, plain};

fn drain() -> Value {
    json!({"command": ["true"], "drainOptions": {"enabled": true}})
}

fn reboot() -> Value {
    json!({"command": ["true"], "cordon": true, "rebootOnSuccess": true})
}

/// Returns the patch by which this operation cordons a node.
fn cordoned_by(owner: &str) -> Value {
    json!({"metadata": {"annotations": {ANNOTATION_CORDONED_BY: owner}},
        "spec": {"unschedulable": true}})
}

/// Checks the reason of the `Progressing` condition, and that this text is in its message.
fn assert_progressing(world: &World, reason: Reason, text: &str) {
    let status = world.status();
    let found = conditions::find(&status.conditions, types::PROGRESSING).unwrap();
    assert_eq!(found.reason, reason, "{found:?}");
    assert!(found.message.contains(text), "{found:?}");
}

/// Checks that a node has failed for this reason, with this text in its message.
fn assert_failed(world: &World, node: &str, reason: NodeReason, text: &str) {
    let entry = world.entry(node);
    let found = (entry.phase, entry.reason);
    assert_eq!(found, (NodePhase::Failed, Some(reason)), "{entry:?}");
    assert!(entry.message.unwrap().contains(text), "{text}");
}

/// Adds a Pod of the workload to a node, and a PDB that allows no eviction. The PDB belongs
/// to `owner`, if there is one.
fn add_workload(world: &World, node: &str, owner: &Value) {
    let references = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web",
        "uid": "r", "controller": true}]);
    let pod = json!({"metadata": {"name": "web", "namespace": "shop", "uid": "web",
        "labels": {"app": "web"},
            "ownerReferences": references},
        "spec": {"nodeName": node, "containers": []},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
    world.put("/api/v1/namespaces/shop/pods/web", pod);
    let pdb = json!({"metadata": {"name": "web", "namespace": "shop", "generation": 1,
        "ownerReferences": owner},
        "spec": {"selector": {"matchLabels": {"app": "web"}}},
        "status": {"observedGeneration": 1, "expectedPods": 1, "desiredHealthy": 1,
        "currentHealthy": 1,
            "disruptionsAllowed": 0}});
    world.put(
        "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/web",
        pdb,
    );
}

/// Adds the Pod of the only Job, in this state.
fn add_pod_of_job(world: &World, status: &Value) {
    let path = &world.paths("/jobs/")[0];
    let job = world.get(path);
    let mut metadata = job["spec"]["template"]["metadata"].clone();
    metadata["name"] = json!("of-job");
    metadata["namespace"] = json!("shop");
    metadata["uid"] = json!("of-job");
    metadata["creationTimestamp"] = job["metadata"]["creationTimestamp"].clone();
    metadata["ownerReferences"] = json!([{"apiVersion": "batch/v1", "kind": "Job",
        "name": job["metadata"]["name"],
        "uid": job["metadata"]["uid"], "controller": true}]);
    let pod = json!({"metadata": metadata, "spec": {"nodeName": "a", "containers": []},
        "status": status});
    world.put("/api/v1/namespaces/shop/pods/of-job", pod);
}

/// Returns a cluster in which the drain of node `a` never ends.
async fn blocked_drain(spec: &Value) -> World {
    let mut world = World::new(spec, &["a", "b"]);
    let owner = json!([{"apiVersion": "x.io/v1", "kind": "X", "name": "x", "uid": "x"}]);
    add_workload(&world, "a", &owner);
    world.reject("/eviction", 429);
    world.reach("a", NodeStep::Draining).await;
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world
}
