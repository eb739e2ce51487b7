//! Tests that control-plane nodes are disrupted one at a time. No other test in this binary may
//! create control-plane nodes, because they are counted cluster-wide.

use api_types::nodeop::{NodeReason, Phase};
use e2e::world::is_cordoned;

use super::{World, cluster};

const CONTROL_PLANE: (&str, &str) = ("node-role.kubernetes.io/control-plane", "");

#[tokio::test]
async fn disrupts_one_node_while_others_are_ready() {
    let world = World::new(cluster().await, "control").await;
    let nodes = world.nodes(2, &[CONTROL_PLANE]).await;
    // The simulator may still write to a new node, and would make it Ready again. So create the
    // node now, long before the test marks it as not Ready.
    let other = World::new(cluster().await, "other").await;
    let down = other.nodes(1, &[CONTROL_PLANE]).await.remove(0);
    let spec = "command: [run]\ncordon: true\nrebootOnSuccess: true\nconcurrency: 0";
    tokio::join!(world.node_op("one", spec), world.node_op("two", spec));
    // Each node reboots once for each operation, in any order.
    for _ in 0..4 {
        let node = world
            .eventually("the next permission", async || {
                let mut permitted = Vec::new();
                for node in &nodes {
                    if world.may_reboot(node).await {
                        permitted.push(node.clone());
                    }
                }
                assert!(permitted.len() <= 1, "{permitted:?} at once");
                permitted.pop()
            })
            .await;
        world.reboot(&node).await;
    }
    for name in ["one", "two"] {
        let status = world.finished(name).await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        world.wait_until_clean(name, &nodes).await;
    }
    assert_eq!(world.created("jobs"), 4);

    other.set_not_ready(&down).await;
    world.node_op("three", "command: [run]\ncordon: true").await;
    let entry = world.wait_for_message("three", &nodes[0], &down).await;
    assert_eq!(entry.reason, Some(NodeReason::ControlPlaneNotReady));
    assert!(!is_cordoned(&world.node(&nodes[0]).await));
    world
        .wait_for_event("three", "ControlPlaneNotReady", &down)
        .await;
    other.set_ready(&down).await;
    assert_eq!(world.finished("three").await.phase, Some(Phase::Completed));
    world.wait_until_clean("three", &nodes).await;
}
