//! Sequences of reconciles in a simulated cluster. Single decisions are tested beside their code.

mod after_last_node;
mod apps;
mod at_most_once;
mod control_plane;
mod cordons;
mod drain;
mod fixtures;
mod limits;
mod messages;
mod new_nodes;
mod no_surprises;
mod node_marks;
mod previews;
mod progress;
mod repair;
mod replacements;
mod reporting;
mod stalls;
mod untrusted;
mod verification;
mod workloads;

use api_types::conditions::types;
use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, ANNOTATION_DO_NOT_DISRUPT,
    ANNOTATION_FAILED_SYSTEM, ANNOTATION_FINISHED, ANNOTATION_NEXT_BOOT, ANNOTATION_UNVERIFIED,
    FINALIZER_NODEOP, LABEL_NODEOPUPGRADE,
};
use operator_runtime::conditions;
use serde_json::{Value, json};

use api_types::nodeop::{NodeReason, Phase};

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

/// Checks the reason of the condition Progressing, and that this text is in its message.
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
    let references = json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "r",
        "controller": true}]);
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

#[tokio::test(start_paused = true)]
async fn a_job_that_was_named_but_not_created_before_a_crash_does_not_count_as_gone() {
    let mut world = World::new(&plain(), &["a"]);
    world.reject("POST /apis/batch", 500);
    drop(world.reconcile().await);
    assert_eq!(world.entry("a").step, Some(NodeStep::Starting));
    world.allow_all();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.paths("/jobs/").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_job_is_created_ten_minutes_after_it_was_named() {
    let mut world = World::new(&plain(), &["a"]);
    world.reject("POST /apis/batch", 500);
    drop(world.reconcile().await);
    world.allow_all();
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::JobDeleted, "");
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_success_outlives_its_job_while_a_pause_delays_the_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    world.remove(&world.paths("/jobs/")[0]);
    world.reconcile_after(100_000).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::Paused));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    assert_eq!(world.paths("-reboot").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_a_boot_id_no_node_reboots() {
    let mut world = World::new(&reboot(), &["a"]);
    world.boot("a", "");
    world.reach("a", NodeStep::AwaitingReboot).await;
    world.reconcile_after(60).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::AwaitingReboot));
    world.reconcile_after(3600).await;
    assert_failed(&world, "a", NodeReason::NodeNotReady, "boot ID");
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_command_that_pod_security_rejects_is_reported_before_anything_is_done() {
    let mut world = World::new(&drain(), &["a"]);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::PodRejected, "rejects the Pod");
    assert!(world.status().node_statuses.is_empty());
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_plain_command_whose_image_cannot_be_pulled_fails() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    let waiting = json!({"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}});
    let containers = json!([{"name": "nodeop", "state": waiting, "image": "", "imageID": "",
        "ready": false,
        "restartCount": 0}]);
    add_pod_of_job(
        &world,
        &json!({"phase": "Pending", "containerStatuses": containers}),
    );
    world.reconcile().await.unwrap();
    let job = world.paths("/jobs/").remove(0);
    assert!(world.get(&job)["spec"]["activeDeadlineSeconds"].is_null());
    world.reconcile_after(600).await;
    assert_eq!(world.get(&job)["spec"]["activeDeadlineSeconds"], 1);
    world.remove("/api/v1/namespaces/shop/pods/of-job");
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    assert_failed(
        &world,
        "a",
        NodeReason::ImagePullFailed,
        "ImagePullBackOff: no such image",
    );
}

#[tokio::test(start_paused = true)]
async fn a_pdb_that_can_never_allow_an_eviction_fails_the_node_before_its_cordon() {
    let mut world = World::new(&drain(), &["a", "b"]);
    add_workload(&world, "a", &json!([]));
    // An operation that failed has left this cordon.
    world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
    world.reach("b", NodeStep::Running).await;
    assert_failed(
        &world,
        "a",
        NodeReason::DrainForbidden,
        "PodDisruptionBudget shop/web can never",
    );
    let requests = world.server.requests();
    assert_eq!(
        requests
            .iter()
            .filter(|call| call.method == "PATCH")
            .filter(|call| call.path == node_path("a"))
            .count(),
        0
    );
    assert!(!world.entry("a").message.unwrap().contains("schedulable"));
}

#[tokio::test(start_paused = true)]
async fn a_pdb_of_a_custom_resource_may_be_lifted_after_the_cordon() {
    let mut world = World::new(&drain(), &["a", "b"]);
    let owner = json!([{"apiVersion": "longhorn.io/v1beta2", "kind": "InstanceManager",
        "name": "i", "uid": "i"}]);
    add_workload(&world, "a", &owner);
    world.reject("/eviction", 429);
    world.reach("a", NodeStep::Draining).await;
    world.reconcile_after(3000).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.allow_all();
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_fails_is_schedulable_again_only_if_no_other_one_is() {
    for (nodes, stays_cordoned, text) in [
        (&["a"][..], false, "The node is schedulable"),
        (&["a", "b"][..], true, "The node stays cordoned"),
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

#[tokio::test(start_paused = true)]
async fn a_node_with_another_uid_was_replaced_and_has_not_rebooted() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.boot("a", "boot-2");
    let mut node = world.get(&node_path("a"));
    node["metadata"]["uid"] = json!("another");
    world.put(&node_path("a"), node);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::NodeReplaced, "");
}

#[tokio::test(start_paused = true)]
async fn a_plain_command_runs_on_a_cordoned_node_but_not_where_an_operation_works() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
    world.patch(&node_path("b"), cordoned_by("shop/other@uid-9"));
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@uid-9"}}});
    world.patch(&node_path("b"), claim);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.entry("b").step, None);
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_progressing(
        &world,
        Reason::NodeClaimed,
        "b: Waiting for NodeOp shop/other",
    );
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_with_a_running_command_fails_after_the_timeout_and_its_job_is_ended() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.set_ready("a", false);
    world.reconcile().await.unwrap();
    world.reconcile_after(3500).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    world.reconcile_after(100).await;
    assert_failed(
        &world,
        "a",
        NodeReason::NodeNotReady,
        "the command may still run",
    );
    let job = world.get(&world.paths("/jobs/")[0]);
    assert_eq!(job["spec"]["activeDeadlineSeconds"], 1);
}

#[tokio::test(start_paused = true)]
async fn an_error_on_one_node_does_not_stop_the_others() {
    let mut world = World::new(&plain(), &["a", "b"]);
    world.reach("b", NodeStep::Running).await;
    // The controller asks the API server about `a`, and gets no answer.
    world.remove(&node_path("a"));
    world.reject("GET /api/v1/nodes/a", 500);
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.entry("b").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn the_control_plane_lock_is_written_for_each_node_and_never_released() {
    let mut world = World::new(&cordon(), &["cp-1", "cp-2"]);
    world.reach("cp-1", NodeStep::Running).await;
    assert_eq!(world.entry("cp-2").step, Some(NodeStep::Waiting));
    world.end_jobs("Complete");
    world.reach("cp-2", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.status().phase, Some(Phase::Completed));
    let requests = world.server.requests();
    let holders: Vec<_> = requests
        .iter()
        .filter(|call| !call.is_read() && call.path.contains("/leases"))
        .map(|call| &call.body["spec"]["holderIdentity"])
        .collect();
    assert_eq!(holders, ["shop/rollout@uid-1", "shop/rollout@uid-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_node_says_so_and_fails_untouched() {
    let mut world = World::new(&drain(), &["a"]);
    let full =
        json!({"status": {"phase": "Failed", "reason": "OutOfpods", "message": "110 of 110 pods"}});
    for _ in 0..50 {
        world.reconcile().await.unwrap();
        for pod in world.paths("-preflight") {
            world.patch(&pod, full.clone());
        }
        world.reconcile_after(15).await;
    }
    assert_failed(
        &world,
        "a",
        NodeReason::PodNotStarting,
        "OutOfpods: 110 of 110 pods",
    );
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_waits_for_a_node_that_may_be_rebooting_and_then_uncordons_it() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    let reboot = world.paths("-reboot").remove(0);
    // The kubelet ends the Pod later.
    world.patch(&reboot, json!({"metadata": {"finalizers": ["kubelet"]}}));
    world.patch(
        NODE_OP,
        json!({"metadata": {"deletionTimestamp": "2027-01-15T08:00:00Z"}}),
    );
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.paths("/jobs/"), [""; 0]);
    assert!(world.get(&reboot)["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.remove(&reboot);
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn nothing_starts_after_a_deletion_that_the_cache_does_not_show_yet() {
    let mut world = World::new(&plain(), &["a"]);
    let watched = world.get(NODE_OP);
    let deleted = json!({"finalizers": ["other"], "deletionTimestamp": "2027-01-15T08:00:00Z"});
    world.patch(NODE_OP, json!({"metadata": deleted}));
    world.reconcile_with_stale(&watched).await.unwrap();
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_sweep_removes_what_deleted_operations_have_left_and_no_other_cordon() {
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
async fn a_sweep_that_is_rejected_tries_again_after_a_minute() {
    let mut world = World::new(&plain(), &["a"]);
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "other/gone@uid-9"}}});
    world.patch(&node_path("a"), claim);
    world.reject("namespaces/other/nodeops", 403);
    world.sweep_for(190).await;
    assert_eq!(world.server.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_preflight_that_fails_runs_once() {
    let spec = json!({"command": ["true"], "preflight": {"command": ["check"]}});
    let mut world = World::new(&spec, &["a"]);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 3, "no space");
    world.reconcile_after(20).await;
    assert_failed(
        &world,
        "a",
        NodeReason::PreflightFailed,
        "The preflight exited with 3: no space",
    );
    assert_eq!(world.paths("-preflight").len(), 1);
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

#[tokio::test(start_paused = true)]
async fn a_new_slot_claims_the_node_also_if_the_cache_shows_the_claim_of_the_last_one() {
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
async fn a_node_is_released_if_nobody_can_say_whether_a_window_is_open() {
    let mut world = blocked_drain(&drain()).await;
    let invalid = json!([{"schedule": "at night", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": invalid}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_progressing(&world, Reason::InvalidSpec, "maintenanceWindows");
}

#[tokio::test(start_paused = true)]
async fn a_missing_agent_image_hides_no_closed_window() {
    let mut world = blocked_drain(&drain()).await;
    world.forget_agent_image();
    let closed = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": closed}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_reboot_pod_that_no_cache_shows_does_not_outlive_the_operation() {
    let mut spec = reboot();
    spec["rebootTimeoutSeconds"] = json!(5);
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(world.paths("-reboot").len(), 1);
    world.are_caches_stale = true;
    world.reconcile_after(5).await;
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_window_closes_during_its_drain_is_released_also_during_a_pause() {
    let mut spec = drain();
    spec["maintenanceWindows"] = json!([{"schedule": "0 8 * * *", "duration": "1h"}]);
    let mut world = blocked_drain(&spec).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(60).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile_after(3600).await;
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(world.entry("a").step, Some(NodeStep::Waiting));
}

#[tokio::test(start_paused = true)]
async fn no_command_starts_after_its_window_because_its_job_was_rejected_before() {
    let mut spec = cordon();
    spec["maintenanceWindows"] = json!([{"schedule": "0 8 * * *", "duration": "5m"}]);
    let mut world = World::new(&spec, &["a"]);
    world.reject("POST /apis/batch", 403);
    world.reach("a", NodeStep::Starting).await;
    world.allow_all();
    world.reconcile_after(300).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Waiting));
    assert_eq!(world.claim_and_cordon("a"), (false, false));
    assert_eq!(world.paths("/jobs/"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_pause_holds_a_reboot_whose_pod_was_not_created_before_a_crash() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reject("POST /api/v1/namespaces/shop/pods", 500);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.allow_all();
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(1).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::Paused));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(world.paths("-reboot").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_preview_of_a_paused_operation_names_its_closed_window_and_permanently_blocking_pdbs() {
    let mut spec = drain();
    spec["paused"] = json!(true);
    spec["maintenanceWindows"] = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    let mut world = World::new(&spec, &["a", "b"]);
    add_workload(&world, "a", &json!([]));
    world.reconcile().await.unwrap();
    let preview = world.status().preview.unwrap();
    let found: Vec<&str> = preview
        .blockers
        .iter()
        .map(|blocker| &*blocker.reason)
        .collect();
    assert_eq!(found, ["WindowClosed", "DrainBlocked"]);
    assert_progressing(&world, Reason::Paused, "");
}

#[tokio::test(start_paused = true)]
async fn a_control_plane_node_is_neither_cordoned_nor_rebooted_while_another_one_is_down() {
    let mut world = World::new(&reboot(), &["cp-1", "cp-2"]);
    world.set_ready("cp-2", false);
    let waits = Some(NodeReason::ControlPlaneNotReady);
    world.reach("cp-1", NodeStep::Draining).await;
    assert_eq!(world.entry("cp-1").reason, waits);
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));
    world.set_ready("cp-2", true);
    world.reach("cp-1", NodeStep::Running).await;
    world.set_ready("cp-2", false);
    world.reach("cp-1", NodeStep::AwaitingReboot).await;
    assert_eq!(world.entry("cp-1").reason, waits);
    assert_eq!(world.paths("-reboot"), [""; 0]);
    world.set_ready("cp-2", true);
    world.reach("cp-1", NodeStep::Rebooting).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_does_not_fail_while_the_operation_is_paused() {
    let mut world = World::new(&cordon(), &["a"]);
    world.set_ready("a", false);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").reason, Some(NodeReason::NodeNotReady));
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(1).await;
    world.reconcile_after(4000).await;
    assert!(world.status().node_statuses.is_empty());
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").reason, Some(NodeReason::NodeNotReady));
    world.reconcile_after(3600).await;
    assert_failed(&world, "a", NodeReason::NodeNotReady, "");
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_ends_without_a_step_has_no_finalizer_at_once() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    assert_eq!(world.status().phase, Some(Phase::Running));
    assert_eq!(
        world.get(NODE_OP)["metadata"]["finalizers"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    world.patch(
        NODE_OP,
        json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}}),
    );
    world.reconcile().await.unwrap();
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.get(NODE_OP)["metadata"]["finalizers"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn the_job_of_a_node_that_was_deleted_is_ended() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.remove(&node_path("a"));
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::NodeReplaced, "");
    assert!(!world.entry("a").message.unwrap().contains("cordon"));
    let job = world.get(&world.paths("/jobs/")[0]);
    assert_eq!(job["spec"]["activeDeadlineSeconds"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_rejected_is_named_in_the_status() {
    let mut world = World::new(&cordon(), &["cp-1"]);
    world.reject("GET /apis/coordination.k8s.io", 403);
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "");
    world.reconcile().await.unwrap_err();
    assert_progressing(&world, Reason::ReconcileFailed, "failed to get lease");
}

#[tokio::test(start_paused = true)]
async fn no_preflight_starts_after_the_pre_rollout_job_has_failed() {
    let mut spec = cordon();
    spec["beforeFirstNode"] = json!({"cronJob": "backup"});
    let mut world = World::new(&spec, &["a", "b"]);
    let template = json!({"spec": {"template": {"spec": {"containers": []}}}});
    let cron_job = json!({"metadata": {"name": "backup", "namespace": "shop"},
        "spec": {"schedule": "@daily", "jobTemplate": template}});
    world.put("/apis/batch/v1/namespaces/shop/cronjobs/backup", cron_job);
    let protected =
        |value| json!({"metadata": {"annotations": {ANNOTATION_DO_NOT_DISRUPT: value}}});
    world.patch(&node_path("b"), protected(Some("true")));
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "");
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNode, "");
    world.end_jobs("Failed");
    world.patch(&node_path("b"), protected(None));
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNodeFailed, "");
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert!(world.status().node_statuses.is_empty());
    assert_eq!(world.paths("-preflight"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn events_without_a_response_delay_the_nodes_by_the_time_of_one_request() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
    let mut world = World::new(&plain(), &names);
    world.reach("l", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reject("POST /apis/events", 0);
    let started_at = tokio::time::Instant::now();
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("l").phase, NodePhase::Completed);
    let waited = started_at.elapsed().as_secs();
    assert!((5..10).contains(&waited), "{waited} s");
}

#[tokio::test(start_paused = true)]
async fn a_pre_rollout_job_that_is_added_later_delays_no_node() {
    let mut world = World::new(&cordon(), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let job = json!({"spec": {"beforeFirstNode": {"cronJob": "backup"}}});
    world.patch(NODE_OP, job);
    world.end_jobs("Complete");
    world.reach("b", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn no_result_is_written_while_the_node_cannot_be_released() {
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
async fn a_reboot_waits_two_minutes_at_most_until_the_volumes_of_evicted_pods_are_detached() {
    const ATTACHMENT: &str = "/apis/storage.k8s.io/v1/volumeattachments/of-database";
    let spec = json!({"command": ["true"], "cordon": true, "drainOptions": {"enabled": true},
        "rebootOnSuccess": true});
    for detaches in [true, false] {
        let mut world = World::new(&spec, &["a", "b"]);
        let pvc = json!({"namespace": "shop", "name": "database"});
        let volume = json!({"metadata": {"name": "database"}, "spec": {"claimRef": pvc}});
        world.put("/api/v1/persistentvolumes/database", volume);
        let spec = json!({"attacher": "csi.example.com", "nodeName": "a",
            "source": {"persistentVolumeName": "database"}});
        let attachment = json!({"metadata": {"name": "of-database"}, "spec": spec});
        world.put(ATTACHMENT, attachment);
        world.reach("a", NodeStep::AwaitingReboot).await;
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").reason, Some(NodeReason::VolumesAttached));
        if detaches {
            world.remove(ATTACHMENT);
            world.reconcile().await.unwrap();
        } else {
            world.reconcile_after(120).await;
        }
        assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_completed_only_after_it_was_ready_for_min_ready_seconds() {
    let mut spec = plain();
    spec["minReadySeconds"] = json!(60);
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Soaking).await;
    world.reconcile_after(50).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    world.reconcile_after(10).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn a_reboot_pod_does_not_outlive_the_result_of_its_node() {
    let mut spec = reboot();
    spec["rebootTimeoutSeconds"] = json!(5);
    let mut world = World::new(&spec, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.reconcile_after(5).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "");
    assert_eq!(world.status().phase, Some(Phase::Running));
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_boot_that_a_late_cache_shows_is_no_proof_of_the_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.patch(NODE_OP, json!({"spec": {"idempotent": true}}));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.fill_caches();
    world.are_caches_stale = true;
    // The command has succeeded in this boot, which the reboot has to end.
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").boot_id.unwrap(), "boot-2");
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.boot("a", "boot-3");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
}

#[tokio::test(start_paused = true)]
async fn a_command_that_began_before_a_crash_continues_after_its_window() {
    let mut world = World::new(&cordon(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    // The process ended before it wrote this step.
    let entry = json!({"step": "Starting"});
    world.patch(NODE_OP, json!({"status": {"nodeStatuses": {"a": entry}}}));
    let closed = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    world.patch(NODE_OP, json!({"spec": {"maintenanceWindows": closed}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("a"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_releases_a_node_whose_claim_no_cache_shows() {
    let mut world = World::new(&cordon(), &["a"]);
    world.are_caches_stale = true;
    world.reach("a", NodeStep::Running).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    let deleted = json!({"metadata": {"deletionTimestamp": "2027-01-15T08:00:00Z"}});
    world.patch(NODE_OP, deleted);
    // The first reconcile deletes the Pods.
    world.reconcile().await.unwrap();
    world.reconcile().await.unwrap();
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn the_sweep_leaves_the_claim_of_an_operation_whose_finalizer_no_cache_shows() {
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
async fn a_request_that_keeps_timing_out_during_a_drain_has_a_deadline() {
    let mut world = blocked_drain(&drain()).await;
    world.reject("/poddisruptionbudgets", 0);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile_after(600).await;
    assert_failed(&world, "a", NodeReason::RequestRejected, "no answer");
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_node_keeps_the_annotation_of_its_cordon() {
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

#[tokio::test(start_paused = true)]
async fn an_unreadable_lock_or_heartbeat_holds_the_control_plane() {
    for (namespace, name) in [
        ("kairos-operator", "nodeop-control-plane"),
        ("kube-node-lease", "cp-2"),
    ] {
        let mut world = World::new(&cordon(), &["cp-1", "cp-2"]);
        world.put(
            &format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}"),
            json!({"metadata": {"name": name, "namespace": namespace, "resourceVersion": "1"},
                "spec": {"holderIdentity": 5}}),
        );
        world.reconcile_after(100).await;
        world.end_pods("-preflight", 0, "");
        world.reconcile().await.unwrap();
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("cp-1"), (false, false), "{name}");
        let status = json!(world.status()).to_string();
        assert!(status.contains("Lease"), "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_foreign_job_does_not_open_the_gate_before_the_first_node() {
    let mut spec = plain();
    spec["beforeFirstNode"] = json!({"cronJob": "backup"});
    let mut world = World::new(&spec, &["a"]);
    let name = crate::objects::pre_rollout_job_name(&crate::testing::node_op(&spec));
    world.put(
        &format!("/apis/batch/v1/namespaces/shop/jobs/{name}"),
        json!({"metadata": {"name": name, "namespace": "shop", "uid": "foreign"},
            "status": {"conditions": [{"type": "Complete", "status": "True"}]}}),
    );
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::BeforeFirstNodeFailed, "does not belong");
    assert!(world.status().node_statuses.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_slow_health_check_holds_nodes_without_a_problem() {
    let mut spec = plain();
    spec["healthChecks"] = json!([{"apiVersion": "slow.io/v1", "kind": "A", "expression": "true"}]);
    let mut world = World::new(&spec, &["a"]);
    world.reject("/apis/slow.io", 0);
    world.reconcile().await.unwrap();
    assert_progressing(&world, Reason::Pending, "spec.healthChecks");
    assert!(world.status().node_statuses.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_plain_command_that_waits_for_its_jobs_is_read_again_only_after_a_change_or_a_while() {
    for (spec, reads_when_idle) in [(plain(), 0), (cordon(), 3)] {
        let mut world = World::new(&spec, &["a"]);
        world.reach("a", NodeStep::Running).await;
        let reads = |world: &World| {
            let requests = world.server.requests();
            requests.iter().filter(|call| call.path == NODE_OP).count()
        };
        let before = reads(&world) + reads_when_idle;
        for _ in 0..3 {
            world.reconcile().await.unwrap();
        }
        assert_eq!(reads(&world), before);
        world.patch(NODE_OP, json!({"spec": {"paused": true}}));
        world.reconcile().await.unwrap();
        world.reconcile_after(10).await;
        assert_eq!(reads(&world), before + 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_the_labeller_could_not_examine_is_named_in_the_preview_and_the_result() {
    let managed = json!({"kairos.io/managed": "true"});
    let mut spec = plain();
    spec["paused"] = json!(true);
    spec["nodeSelector"] = json!({"matchLabels": managed});
    let mut world = World::new(&spec, &["a", "pi"]);
    world.patch(&node_path("a"), json!({"metadata": {"labels": managed}}));
    let failed = json!({"operator.kairos.io/detected": r#"{"result":"Failed"}"#});
    world.patch(
        &node_path("pi"),
        json!({"metadata": {"annotations": failed}}),
    );
    let note = "could not examine them (see their Events): pi.";
    world.reconcile().await.unwrap();
    let warnings = world.status().preview.unwrap().warnings;
    assert_eq!(warnings[0].reason, Reason::NodesNotExamined);
    assert!(warnings[0].message.ends_with(note), "{warnings:?}");

    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Completed));
    assert!(status.message.unwrap().contains(note));
}
