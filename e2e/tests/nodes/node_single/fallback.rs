//! The rollback watchdog on the only node (G12). An image on which no Pod starts takes the
//! controllers with it, so the node has to come back by itself.

use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::nodes::RealNodes;
use e2e::objects;
use e2e::plugin::kairos_until_failed;
use e2e::wait::{self, TIMEOUT};
use e2e::world::{World, is_cordoned};
use kube::ResourceExt as _;
use serde_json::json;

use super::auto_update::NAME;
use super::{NODE, pods};

const ANNOTATION: &str = "operator.kairos.io/pending-verification";

/// After a good upgrade, the watchdog sees that the operator has verified the node.
pub(crate) async fn verified_image_is_kept(nodes: &RealNodes) {
    let node = nodes.get(NODE).unwrap();
    wait::eventually("the watchdog has seen the verification", async || {
        let seen = node.written_file("usr/local/.kairos/rollback-watchdog/verification")?;
        (seen == "done\n").then_some(())
    })
    .await;
}

/// Follows an upgrade to an image on which no Pod starts. `previous` is the release file of the
/// image before it.
pub(crate) async fn node_comes_back_without_operator(
    world: &World<NodeOp>,
    nodes: &RealNodes,
    previous: &str,
) {
    let before = pods(&world.client).await;
    let output = watch(world).await;
    for part in [
        "joined the cluster, but was not verified in time.",
        "The node is back on v4.1.2",
    ] {
        assert!(output.contains(part), "{part}");
    }
    assert!(!output.contains("retry"));

    let node = nodes.get(NODE).unwrap();
    let log = node.written_file("var/log/watchdog.log").unwrap();
    assert!(log.contains("has not been verified"), "{log}");
    assert_eq!(node.written_file("etc/kairos-release").unwrap(), previous);
    assert_is_in_service(world).await;
    assert_eq!(pods(&world.client).await, before, "restarted, not replaced");
}

/// The watchdog's fallback is permanent, so a rollback needs no further reboot. The caller counts
/// the reboots.
pub(crate) async fn late_rollback_only_verifies(world: &World<NodeOp>) {
    let edit = json!({"spec": {"rollbackOnFailure": true}});
    objects::patch(&world.api::<NodeOpUpgrade>(), NAME, edit).await;
    let output = watch(world).await;
    for part in ["was not verified in time.", "verified and permanent"] {
        assert!(output.contains(part), "{part}");
    }
    assert_is_in_service(world).await;
}

async fn watch(world: &World<NodeOp>) -> String {
    let args = ["status", NAME, "--watch"];
    kairos_until_failed(&world.cluster, world.name(), 4 * TIMEOUT, &args).await
}

async fn assert_is_in_service(world: &World<NodeOp>) {
    let node = world.node(NODE).await;
    assert!(!is_cordoned(&node), "{node:#?}");
    assert!(!node.annotations().contains_key(ANNOTATION), "{node:#?}");
}
