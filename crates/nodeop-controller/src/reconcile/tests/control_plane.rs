//! G3: one control-plane node at a time, while the others are up.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use tokio::time::sleep;

use super::*;
use crate::context::drain_memory_limit::{SMALL_RESERVATIONS, Size};
use crate::node::control_plane;

fn renew_heartbeat(world: &World, node: &str, time: Timestamp) {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node}");
    let renewed = time.strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string();
    let spec = json!({"leaseDurationSeconds": 40, "renewTime": renewed});
    world.put(&path, json!({"metadata": {"name": node}, "spec": spec}));
}

#[tokio::test(start_paused = true)]
async fn deleted_node_delays_and_then_stops_operation() {
    for fields in [json!({}), json!({"maxFailures": 1})] {
        let mut world = deleted_control_plane_node(&fields).await;
        add_other_operation(&world, &cordon());
        advance_other_operation(&mut world).await;
        world.reconcile_after(1700).await;
        assert_eq!(count(&world, "/jobs/"), 1, "{fields}");
        assert_eq!(world.status().phase, Some(Phase::Running));
        world.reconcile_after(100).await;
        assert_eq!(world.status().phase, Some(Phase::Failed));
        assert_eq!(count(&world, "/jobs/"), 1, "{fields}");
    }
}

#[tokio::test(start_paused = true)]
async fn ready_replacement_ends_wait_for_deleted_node() {
    let mut world = deleted_control_plane_node(&json!({"stopOnFailure": false})).await;
    let labels = json!({"node-role.kubernetes.io/control-plane": ""});
    let created = json!({"metadata": {"creationTimestamp": world.now()}});
    let replacement = with(json!(*node("cp-4", &labels)), &created);
    world.put(&node_path("cp-4"), replacement);
    world.set_ready("cp-4", false);
    settle(&mut world).await;
    assert_eq!(world.entry("cp-1").phase, NodePhase::Running);
    world.set_ready("cp-4", true);
    world.reach("cp-2", NodeStep::Running).await;
    assert_failed(&world, "cp-1", NodeReason::NodeReplaced, "");
}

#[tokio::test(start_paused = true)]
async fn deleted_operation_still_waits_for_deleted_node() {
    let mut world = deleted_control_plane_node(&json!({})).await;
    delete_operation(&world);
    world.reconcile().await.unwrap();
    world.reconcile_after(1700).await;
    assert!(!world.get(NODE_OP).is_null());
    world.reconcile_after(100).await;
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn deletion_keeps_lock_until_reboot_ends() {
    let mut world = World::new(&reboot(), &CONTROL_PLANE);
    world.reach("cp-1", NodeStep::Rebooting).await;
    delete_operation(&world);
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("cp-1"), (true, true));
    world.boot("cp-1", "boot-2");
    world.reconcile().await.unwrap();
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn peer_outage_during_drain_holds_command() {
    let mut world = blocked_control_plane_drain(&CONTROL_PLANE).await;
    world.are_caches_stale = true;
    world.set_ready("cp-2", false);
    world.remove(WEB_POD);
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "/jobs/"), 0);
    let reason = world.entry("cp-1").reason;
    assert_eq!(reason, Some(NodeReason::ControlPlaneNotReady));
}

#[tokio::test(start_paused = true)]
async fn peer_without_heartbeat_holds_reboot() {
    let mut world = World::new(&reboot(), &CONTROL_PLANE);
    world.reach("cp-1", NodeStep::Running).await;
    renew_heartbeat(&world, "cp-2", world.now());
    world.end_jobs("Complete");
    world.reconcile_after(40).await;
    assert_eq!(count(&world, "-reboot"), 0);
    assert!(message(&world, "cp-1").contains("cp-2"));
    // A renewal counts even if the clock of the node is wrong.
    renew_heartbeat(&world, "cp-2", at(-9000));
    world.reconcile().await.unwrap();
    assert_eq!(count(&world, "-reboot"), 1);
}

#[tokio::test(start_paused = true)]
async fn waits_for_peer_disrupted_without_lock() {
    let mut world = World::new(&cordon(), &CONTROL_PLANE);
    let parallel = json!({"allowControlPlaneParallel": true,
        "excludeNodes": ["cp-1", "cp-2"]});
    add_other_operation(&world, &with(cordon(), &parallel));
    advance_other_operation(&mut world).await;
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));
    assert!(message(&world, "cp-1").contains("cp-3"));
}

#[tokio::test(start_paused = true)]
async fn peer_outage_withdraws_pending_reboot_pod() {
    let mut world = World::new(&reboot(), &CONTROL_PLANE);
    world.reach("cp-1", NodeStep::Rebooting).await;
    world.reconcile_after(15).await;
    assert_eq!(count(&world, "-reboot"), 1);
    world.set_ready("cp-2", false);
    settle(&mut world).await;
    assert_eq!(count(&world, "-reboot"), 0);
    let reason = world.entry("cp-1").reason;
    assert_eq!(reason, Some(NodeReason::ControlPlaneNotReady));
}

#[tokio::test(start_paused = true)]
async fn node_deleted_before_claim_delays_nothing() {
    let mut world = World::new(&cordon(), &CONTROL_PLANE);
    world.set_ready("cp-2", false);
    world.reach("cp-1", NodeStep::Draining).await;
    world.remove(&node_path("cp-1"));
    world.reconcile().await.unwrap();
    assert_failed(&world, "cp-1", NodeReason::NodeReplaced, "");
}

const LOCK: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kairos-operator/leases/nodeop-control-plane";

fn running() -> Value {
    json!({"phase": "Running", "step": "Running"})
}

/// Returns `true` if the control plane can spare `cp-2`.
async fn can_spare(world: &mut World) -> bool {
    world.fill_caches();
    let node_op: NodeOp = parse(&world.get(NODE_OP));

    let mut rollout = RolloutStatus::default();
    let selector = Selector::default();
    let status = world.status();
    let (reconcile, _) = observe(world.context(), &node_op, &selector, &status, &mut rollout)
        .await
        .unwrap();
    let blocker = control_plane::blocker(&reconcile, "cp-2").await;
    blocker.unwrap().is_none()
}

#[tokio::test(start_paused = true)]
async fn one_of_two_claimed_nodes_goes_first() {
    let waits = json!({"phase": "Running", "step": "Draining", "reason": "ControlPlaneBusy"});
    for (path, owner, node, entry, expected) in [
        (OTHER_NODE_OP, OTHER, "cp-1", running(), false),
        (
            OTHER_NODE_OP,
            OTHER,
            "cp-1",
            json!({"phase": "Failed"}),
            true,
        ),
        // The lock decides between two operations, and the name within one.
        (OTHER_NODE_OP, OTHER, "cp-1", waits.clone(), true),
        (NODE_OP, OWN, "cp-1", waits.clone(), false),
        (NODE_OP, OWN, "cp-3", waits.clone(), true),
        (OTHER_NODE_OP, "shop/other@earlier", "cp-1", running(), true),
        (OTHER_NODE_OP, "shop/gone@uid-9", "cp-1", running(), true),
    ] {
        let mut world = World::new(&cordon(), &CONTROL_PLANE);
        add_other_operation(&world, &cordon());
        claim(&world, node, owner);
        set_entry(&world, path, node, &entry);
        assert_eq!(
            can_spare(&mut world).await,
            expected,
            "{owner} {node} {entry}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn claim_of_unreadable_operation_holds_control_plane() {
    for (owner, expected) in [(OTHER, false), ("shop/other@earlier", true)] {
        let mut world = World::new(&cordon(), &CONTROL_PLANE);
        add_other_operation(&world, &cordon());
        world.patch(OTHER_NODE_OP, json!({"spec": {"backoffLimit": "many"}}));
        claim(&world, "cp-1", owner);
        assert_eq!(can_spare(&mut world).await, expected, "{owner}");
    }
}

#[tokio::test(start_paused = true)]
async fn lock_counts_only_while_node_is_in_progress() {
    let world = World::new(&cordon(), &["cp-1", "a"]);
    add_other_operation(&world, &cordon());
    let own: NodeOp = parse(&world.get(NODE_OP));
    let other: NodeOp = parse(&world.get(OTHER_NODE_OP));
    let acquire = |node_op| control_plane::acquire_lock(world.context(), node_op);
    assert!(acquire(&other).await.unwrap());
    assert!(world.get(LOCK)["spec"]["acquireTime"].is_string());
    set_entry(&world, OTHER_NODE_OP, "cp-1", &running());
    assert!(!acquire(&own).await.unwrap());

    let completed = json!({"phase": "Completed", "step": null});
    set_entry(&world, OTHER_NODE_OP, "cp-1", &completed);
    set_entry(&world, OTHER_NODE_OP, "a", &running());
    assert!(acquire(&own).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn deletion_ends_when_deleted_node_rejoins() {
    let mut world = deleted_control_plane_node(&json!({})).await;
    delete_operation(&world);
    settle(&mut world).await;
    assert!(!world.get(NODE_OP).is_null());
    let labels = json!({"node-role.kubernetes.io/control-plane": ""});
    let new_uid = json!({"metadata": {"uid": "new"}});
    world.put(
        &node_path("cp-1"),
        with(json!(*node("cp-1", &labels)), &new_uid),
    );
    world.reconcile().await.unwrap();
    assert!(world.get(NODE_OP).is_null());
}

#[tokio::test(start_paused = true)]
async fn delayed_check_reads_peers_again() {
    for (seconds, is_read_again) in [(1, false), (2, true), (3, true)] {
        let mut world = World::new(&drain(), &CONTROL_PLANE);
        world.reject("POST /apis/batch", 500);
        world.reach("cp-1", NodeStep::Starting).await;
        world.allow_all();
        world.fill_caches();
        sleep(Duration::from_secs(1)).await;
        let mut other_reservations = Vec::new();
        for _ in 0..SMALL_RESERVATIONS {
            other_reservations.push(world.context().drain_memory.reserve(Size::Small).await);
        }
        let meanwhile = async {
            sleep(Duration::from_secs(seconds)).await;
            world.set_ready("cp-2", false);
            drop(other_reservations);
        };
        let watched = parse(&world.get(NODE_OP));
        let (result, ()) = tokio::join!(reconcile(&watched, world.context()), meanwhile);
        result.unwrap();
        assert_eq!(count(&world, "/jobs/") == 0, is_read_again, "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn lock_is_rewritten_per_node_and_never_released() {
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
async fn unready_peer_holds_cordon_and_reboot() {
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
async fn unreadable_lock_or_heartbeat_holds_control_plane() {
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
