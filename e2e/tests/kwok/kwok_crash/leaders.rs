//! Freezes a busy leader for longer than its Lease duration, and resumes it while another leader is
//! active.

use api_types::nodeop::{NodeOp, NodePhase, Phase};
use e2e::cluster::{Cluster, ControlPlane};
use e2e::operator::{self, Spec};
use e2e::supervisor::Signal;
use e2e::wait::eventually;
use e2e::world::World;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client};

use super::STAGES;

const CONTROLLER: &str = "nodeop-controller";
const NODES: usize = 6;

async fn wait_until_leader(client: &Client, who: &str) {
    let leases: Api<Lease> = Api::namespaced(client.clone(), operator::NAMESPACE);
    eventually(&format!("{who} leads"), async || {
        let lease = leases.get_opt(CONTROLLER).await.unwrap()?;
        (lease.spec?.holder_identity? == who).then_some(())
    })
    .await;
}

/// The leader is paused, and continues after another process has become the leader.
#[tokio::test]
async fn resumed_old_leader_does_nothing_twice() {
    let replica = |identity, duration: u32| {
        let duration = format!("--lease-duration-seconds={duration}");
        Spec::nodeop().identity(identity).arguments([duration])
    };
    let (cluster, controllers) = Cluster::builder()
        .control_plane(ControlPlane::Full)
        .simulated_nodes(0)
        .stages(STAGES)
        .controller_manager_argument("--node-monitor-grace-period=30m")
        .controllers([replica("first", 15)])
        .start()
        .await
        .unwrap();
    let world = World::<NodeOp>::new(&cluster, "leaders").await;
    let frozen = &controllers[0];
    wait_until_leader(&world.client, "first").await;
    let _next = replica("next", 120).start(&cluster).await.unwrap();

    let nodes = world.nodes(NODES, &[]).await;
    let spec = "command: [run]\nimage: slow\ncordon: true\nconcurrency: 2\n\
                preflight: {command: [inspect]}";
    world.node_op("op", spec).await;
    world
        .until("op", "a node has its result, and others run", |status| {
            status
                .node_statuses
                .values()
                .any(|entry| entry.phase == NodePhase::Completed)
        })
        .await;
    frozen.signal(Signal::STOP).unwrap();
    wait_until_leader(&world.client, "next").await;
    // The other process is now the leader, and the old leader resumes in the middle of a step.
    frozen.signal(Signal::CONT).unwrap();
    let status = world.finished("op").await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    eventually("the old leader stands by", async || {
        let log = frozen.log_tail(10);
        let lost = log.contains("lost the lease") && log.contains("standing by");
        lost.then_some(())
    })
    .await;
    assert!(frozen.exit().is_none());
    wait_until_leader(&world.client, "next").await;

    world.wait_until_clean("op", &nodes).await;
    // The audit log can miss a write whose request ended without a response.
    assert!(world.created("jobs") <= NODES);
    let patches = world.requests().writes().resource("nodes").succeeded();
    assert!(
        patches.count() <= 2 * NODES,
        "a claim and its end for each node, by both together"
    );
}
