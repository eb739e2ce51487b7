//! Tests a NodeConfig with both controllers, and what Argo CD and Flux make of its status.

use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::{NodeOp, NodeStep};
use e2e::gitops::Table;
use e2e::objects;
use e2e::world::LABEL;
use serde_json::{Value, json};

use super::{World, cluster};

const NAME: &str = "tuning";

async fn edit(world: &World, spec: Value) {
    objects::patch(&world.api::<NodeConfig>(), NAME, json!({"spec": spec})).await;
}

#[tokio::test]
async fn node_config_rolls_out_and_follows_edits() {
    let mut table = Table::for_node_configs();
    let world = World::new(cluster().await, "node-config").await;
    let nodes = world.nodes(1, &[]).await;
    let spec = json!({
        "cloudConfig": "name: first", "concurrency": 3,
        "nodeSelector": {"matchLabels": {LABEL: world.name()}},
        "maintenanceWindows": [{"schedule": "at night", "duration": "1h"}],
    });
    let config = json!({"metadata": {"name": NAME}, "spec": spec});
    world.create::<NodeConfig>(config).await;
    table.check(&world, NAME, "invalid").await;
    let first = world.get(NAME).await.metadata.uid;

    edit(&world, json!({"maintenanceWindows": null})).await;
    world.step(NAME, &nodes[0], NodeStep::Rebooting).await;
    table.check(&world, NAME, "running").await;
    world.reboot_when_permitted(&nodes[0]).await;
    table.check(&world, NAME, "completed").await;
    let patched = world
        .eventually("new nodes go one at a time", async || {
            let node_op = world.get(NAME).await;
            (node_op.spec.slots(10) == 1).then_some(node_op)
        })
        .await;
    assert_eq!(patched.metadata.uid, first);

    edit(&world, json!({"cloudConfig": "name: second"})).await;
    let second = world
        .eventually("the NodeOp is replaced", async || {
            let node_op = world.find(NAME).await?;
            (node_op.metadata.uid != first).then_some(node_op)
        })
        .await;
    assert!(json!(second.spec).to_string().contains("name: second"));
    world.step(NAME, &nodes[0], NodeStep::Rebooting).await;
    table.check(&world, NAME, "running").await;
    world.reboot_when_permitted(&nodes[0]).await;
    table.check(&world, NAME, "completed").await;

    objects::delete(&world.api::<NodeConfig>(), NAME).await;
    world.is_gone::<NodeOp>(NAME).await;
    assert_eq!(world.created("jobs"), 2);
}
