//! Each test changes the cluster after the caches were filled. In a whole reconcile, the caches
//! usually show such a change too, which would hide a gap in the live check.

use std::collections::BTreeSet;

use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_DO_NOT_DISRUPT};
use api_types::nodeop::{NodeOp, NodeStep};
use serde_json::json;
use tokio::sync::OnceCell;

use super::*;
use crate::annotations::claims::Owner;
use crate::context::listings::Pass;
use crate::observe::other_operations::OtherOperations;
use crate::state::timeouts::ObservedTime;
use crate::testing::{NODE_OP, World, cordon, node_path, parse};

const NODE: &str = "cp-1";

/// Returns what keeps the claimed control-plane node from its command after this change, and what
/// keeps it from its reboot.
async fn unmet_after(change: impl FnOnce(&World)) -> [Option<Unmet>; 2] {
    let mut world = World::new(&cordon(), &[NODE]);
    Box::pin(world.reach(NODE, NodeStep::Running)).await;
    let entry = world.entry(NODE);
    world.fill_caches();
    change(&world);
    let node_op: NodeOp = parse(&world.get(NODE_OP));
    let reconcile = ReconcileContext {
        context: world.context(),
        node_op: &node_op,
        owner: Owner::from_node_op(&node_op),
        nodes: world.context().nodes(),
        others: OtherOperations::default(),
        closed_gates: Vec::new(),
        due_nodes: BTreeSet::new(),
        earlier_node: None,
        repairs: BTreeSet::new(),
        next_repair: None,
        has_stopped: false,
        stalled_for: None,
        is_control_plane_pending: false,
        is_replaced: false,
        observed: ObservedTime::default(),
        pass: Pass::start(),
        webhook_services: OnceCell::new(),
        pod_events: OnceCell::new(),
        missing_replicas: OnceCell::new(),
        now: world.now(),
    };
    let unmet = async |action| match Box::pin(check(&reconcile, NODE, &entry, action))
        .await
        .unwrap()
    {
        Check::Passed { .. } => None,
        Check::Failed(unmet) => Some(unmet),
    };
    [
        unmet(NodeAction::Command).await,
        unmet(NodeAction::Reboot).await,
    ]
}

fn annotate(world: &World, key: &str, value: &str) {
    let patch = json!({"metadata": {"annotations": {key: value}}});
    world.patch(&node_path(NODE), patch);
}

#[tokio::test(start_paused = true)]
async fn claimed_and_cordoned_node_passes() {
    for unmet in unmet_after(|_| {}).await {
        assert!(unmet.is_none(), "{unmet:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn replaced_node_does_not_pass() {
    let replace = |world: &World| {
        let mut node = world.get(&node_path(NODE));
        node["metadata"]["uid"] = json!("another");
        world.put(&node_path(NODE), node);
    };
    for unmet in unmet_after(replace).await {
        assert!(matches!(unmet, Some(Unmet::NodeGone)), "{unmet:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unready_node_does_not_pass() {
    for unmet in unmet_after(|world| world.set_ready(NODE, false)).await {
        assert!(matches!(unmet, Some(Unmet::NodeNotReady(_))), "{unmet:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn protected_node_does_not_pass() {
    for unmet in unmet_after(|world| annotate(world, ANNOTATION_DO_NOT_DISRUPT, "true")).await {
        assert!(matches!(unmet, Some(Unmet::Protected)), "{unmet:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn foreign_claim_does_not_pass() {
    let claim = |world: &World| annotate(world, ANNOTATION_CLAIMED_BY, "shop/other@uid-9");
    for unmet in unmet_after(claim).await {
        let waits = matches!(&unmet, Some(Unmet::OtherOperation(other)) if other == "shop/other");
        assert!(waits, "{unmet:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn control_plane_without_lock_does_not_pass() {
    let lose_lock = |world: &World| {
        let mut other = world.get(NODE_OP);
        other["metadata"]["name"] = json!("other");
        other["metadata"]["uid"] = json!("uid-9");
        other["status"]["nodeStatuses"] = json!({"cp-2": world.entry(NODE)});
        world.put(&NODE_OP.replace("rollout", "other"), other);
        let holder = json!({"spec": {"holderIdentity": "shop/other@uid-9"}});
        world.patch(&world.paths("/leases/")[0], holder);
    };
    for unmet in unmet_after(lose_lock).await {
        let waits = matches!(
            unmet,
            Some(Unmet::ControlPlane(WaitReason::ControlPlaneBusy, _))
        );
        assert!(waits, "{unmet:?}");
    }
}
