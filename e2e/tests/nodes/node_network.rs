//! Tests nodes that stay Ready although their CNI plugin is broken, so that Pods can neither start
//! nor terminate there.

use api_types::agent::AGENT_PATH;
use api_types::nodeop::{NodeOp, NodeOpStatus, NodeReason, Phase};
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::shared::SharedCluster;
use e2e::wait;
use e2e::world::World;
use serde_json::json;

const NODES: [&str; 2] = ["worker-1", "worker-2"];
/// Configuration of the network plugin. containerd reads it again after each change.
const NETWORK: &str = "/etc/cni/net.d/10-node.conflist";
/// Name of a network plugin that is not installed.
const BROKEN: &str = "gone";
/// An image whose node agent runs its second argument as a shell command.
const SHELL_AGENT: &str = "registry.example.com/shell-agent:1";

static CLUSTER: SharedCluster = SharedCluster::new(
    || NODES.map(NodeSpec::new).into(),
    &["--pod-start-seconds=30"],
);

#[test]
fn unstartable_pod_fails_with_event() {
    CLUSTER.run(&[NODES[0]], async |world, nodes| {
        break_network(nodes, NODES[0]);
        let status = run(world, nodes, "start", NODES[0], "true").await;
        assert_quotes_event(&status, NODES[0], NodeReason::PodNotStarting);
        repair_network(world, nodes, "start", NODES[0]).await;
    });
}

/// The command has run, but its Pod cannot terminate.
#[test]
fn stuck_pod_fails_with_event() {
    CLUSTER.run(&[NODES[1]], async |world, nodes| {
        let command = format!("sed -i 's/\"type\":\"ptp\"/\"type\":\"{BROKEN}\"/' /host{NETWORK}");
        let status = run(world, nodes, "end", NODES[1], &command).await;
        assert_quotes_event(&status, NODES[1], NodeReason::PodNotStarting);
        repair_network(world, nodes, "end", NODES[1]).await;
    });
}

#[test]
fn network_broken_by_reboot_stops_rollout() {
    CLUSTER.run(&NODES, async |world, nodes| {
        let spec = json!({
            "command": ["true"], "rebootOnSuccess": true, "concurrency": 1, "stopOnFailure": true,
            "verify": {"command": ["true"], "activeDeadlineSeconds": 40},
        });
        let node_op = json!({"metadata": {"name": "boot"}, "spec": spec});
        world.create::<NodeOp>(node_op).await;
        let rebooted = || {
            let has_rebooted = |node: &&str| nodes.get(node).unwrap().boots().unwrap().len() > 1;
            NODES.into_iter().filter(has_rebooted).collect::<Vec<_>>()
        };
        assert!(wait::until(async || !rebooted().is_empty()).await);
        let first = rebooted()[0];
        assert!(wait::until(async || try_break_network(nodes, first)).await);
        let status = world.finished("boot").await;
        assert_quotes_event(&status, first, NodeReason::VerifyFailed);
        assert_eq!(rebooted(), [first], "{status:#?}");
        repair_network(world, nodes, "boot", first).await;
    });
}

fn assert_quotes_event(status: &NodeOpStatus, node: &str, reason: NodeReason) {
    assert_eq!(status.phase, Some(Phase::Failed), "{status:#?}");
    let entry = &status.node_statuses[node];
    assert_eq!(entry.reason, Some(reason), "{entry:?}");
    assert!(
        entry.message.as_ref().unwrap().contains(BROKEN),
        "{entry:?}"
    );
}

/// Runs a shell command on one node, and returns the status at the end. The NodeOp poses
/// as a rollback, because the Pod of a user's command needs no network plugin.
async fn run(
    world: &World<NodeOp>,
    nodes: &RealNodes,
    name: &str,
    node: &str,
    command: &str,
) -> NodeOpStatus {
    let script = b"#!/bin/sh\nexec sh -c \"$2\"\n";
    let image = nodes.busybox().unwrap();
    let image = image.file("node-agent", 0o755, script).unwrap();
    nodes.images().put(SHELL_AGENT, image).unwrap();
    let spec = json!({
        "image": SHELL_AGENT, "command": [AGENT_PATH, "rollback", command],
        "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
    });
    let node_op = json!({"metadata": {"name": name}, "spec": spec});
    world.create::<NodeOp>(node_op).await;
    world.finished(name).await
}

fn break_network(nodes: &RealNodes, node: &str) {
    assert!(try_break_network(nodes, node));
}

/// Returns `true` if the node is running and had a network plugin.
fn try_break_network(nodes: &RealNodes, node: &str) -> bool {
    set_plugin(nodes, node, "ptp", BROKEN)
}

/// Also waits until the NodeOp has released the node for the next test.
async fn repair_network(world: &World<NodeOp>, nodes: &RealNodes, name: &str, node: &str) {
    assert!(set_plugin(nodes, node, BROKEN, "ptp"));
    world.wait_until_clean(name, &[node.to_owned()]).await;
}

fn set_plugin(nodes: &RealNodes, node: &str, old: &str, new: &str) -> bool {
    let node = nodes.get(node).unwrap();
    let plugin = |name: &str| format!("\"type\":\"{name}\"");
    let Some(config) = node.seen_file(NETWORK) else {
        return false;
    };
    let changed = config.replace(&plugin(old), &plugin(new));
    changed != config && node.write_seen_file(NETWORK, &changed).is_ok()
}
