//! All nodes of a NodeConfig get the content that the first one has read.

use api_types::agent::node_config;
use api_types::nodeconfig::ConfigSource;

use super::*;

async fn started(nodes: &[&str]) -> World {
    let (name, key) = ("site", "cloud-config.yaml");
    let mut spec = node_config::spec("shop", "tuning", ConfigSource::Secret { name, key });
    spec.concurrency = Some(api_types::nodeop::Concurrency::nodes(2));
    let mut world = World::new(&json!(spec), nodes);
    world.reconcile().await.unwrap();
    world
}

async fn report(world: &mut World, node: &str, code: i32, message: &str) {
    for path in world.paths("-preflight") {
        if world.get(&path)["spec"]["nodeName"] == node {
            world.end_pods(&path, code, message);
        }
    }
    world.reconcile().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn command_gets_hash_of_preflight() {
    let mut world = started(&["a"]).await;
    report(&mut world, "a", 0, "ConfigChecked 1111").await;
    world.restart();
    world.reach("a", NodeStep::Running).await;
    let job = world.get(&world.paths("/jobs/")[0]);
    let variables = job["spec"]["template"]["spec"]["containers"][0]["env"].as_array();
    assert!(
        variables
            .unwrap()
            .contains(&json!({"name": "CONTENT_HASH", "value": "1111"}))
    );
}

#[tokio::test(start_paused = true)]
async fn other_content_fails_before_drain() {
    for second in ["ConfigChecked 2222", "AlreadyConfigured 2222; Has it."] {
        let mut world = started(&["a", "b"]).await;
        report(&mut world, "a", 0, "AlreadyConfigured 1111; Has it.").await;
        assert_eq!(reason(&world, "a"), "Skipped");
        world.restart();
        world.reconcile().await.unwrap();
        report(&mut world, "b", 0, second).await;
        assert_failed(
            &world,
            "b",
            NodeReason::PreflightFailed,
            "2222 instead of 1111",
        );
        assert_eq!(world.entry("b").cause(), Some("OtherContent"));
        assert_eq!(world.claim_and_cordon("b"), (false, false));
        assert_eq!(world.status().content_hash.as_deref(), Some("1111"));
    }
}
