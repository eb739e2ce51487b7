//! The digest as a node's identity, nodes that join later, and the recovery system.

use api_types::nodeopupgrade::{UpgradePhase, UpgradeResult};
use e2e::images::Upgrade;
use e2e::plugin::kairos;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

use super::fixture::{Fixture, NODES, TIMEOUT, release};

const FIRST: &str = "registry.example.com/kairos:first";
const REBUILT: &str = "registry.example.com/kairos:rebuilt";
const COPY: &str = "registry.example.com/mirror/kairos:copy";
const UPGRADE: &str = "rebuilt";

/// The image is installed on existing nodes and on nodes that join later, and then on their
/// recovery systems.
#[tokio::test(flavor = "multi_thread")]
async fn rebuilt_image_reaches_all_nodes_and_recovery() {
    let _lock = e2e::nodes::lock_passive_image(e2e::nodes::PassiveImage::Absent).unwrap();
    let fixture = &Fixture::start().await;
    install_the_first_build(fixture).await;
    let [_, old, new] = NODES;
    let world = &fixture.world;
    let digest = fixture.image(REBUILT, "v3.6.0", Upgrade::Works, 1);
    assert_eq!(fixture.image(COPY, "v3.6.0", Upgrade::Works, 1), digest);
    let selector = json!({"matchLabels": {"pool": "rebuilt"}});
    select(fixture, old).await;
    let spec = json!({"image": REBUILT, "nodeSelector": selector, "upgradeRecovery": true});
    fixture.upgrade(UPGRADE, spec).await;
    let status = world.finished(UPGRADE).await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    assert_eq!(status.history[0].result, UpgradeResult::Installed);
    assert_eq!(status.history[0].digest.as_ref(), Some(&digest));
    has_both_systems(fixture, old, &digest);

    // The same digest under another name.
    let spec = json!({"image": COPY, "nodeSelector": selector});
    fixture.upgrade("copy", spec).await;
    let status = world.finished("copy").await;
    assert_eq!(status.history[0].result, UpgradeResult::NothingToDo);
    fixture.delete("copy").await;
    assert_eq!(fixture.boots(), [2, 3, 2]);

    // The tag moves, and a machine joins as a new Node.
    assert_ne!(fixture.image(REBUILT, "v3.6.0", Upgrade::Works, 2), digest);
    fixture.node(new).stop().await.unwrap();
    let params = DeleteParams::default();
    world.node_api().delete(new, &params).await.unwrap();
    fixture.node(new).power_on().await.unwrap();
    fixture.node(new).wait_ready().await.unwrap();
    select(fixture, new).await;
    let [shown, _] = kairos(&world.cluster, world.name(), TIMEOUT, &["status", UPGRADE]).await;
    let hint = format!("1 matching node joined later ({new}). To include new nodes, set");
    assert!(shown.contains(&hint), "{shown}");

    let edit = json!({"includeNewNodes": true});
    world.edit(UPGRADE, edit).await.unwrap();
    let status = world
        .until(UPGRADE, "the new node is done", |status| {
            status.node_statuses.contains_key(new) && status.phase == Some(UpgradePhase::Completed)
        })
        .await;
    assert!(status.node_statuses[new].joined_later);
    has_both_systems(fixture, new, &digest);
    assert_eq!(fixture.boots(), [2, 3, 4], "the old node is left alone");
    fixture.cordons([false; 3]).await;
}

/// Gives all nodes the version of the rebuilt image, with another digest.
async fn install_the_first_build(fixture: &Fixture) {
    fixture.image(FIRST, "v3.6.0", Upgrade::Works, 0);
    fixture
        .upgrade("first", json!({"image": FIRST, "concurrency": 2}))
        .await;
    let status = fixture.world.finished("first").await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    fixture.delete("first").await;
}

async fn select(fixture: &Fixture, node: &str) {
    let patch = Patch::Merge(json!({"metadata": {"labels": {"pool": "rebuilt"}}}));
    let nodes = fixture.world.node_api();
    let params = PatchParams::default();
    nodes.patch(node, &params, &patch).await.unwrap();
}

/// Checks that the node runs this digest, and that its recovery system got it last, and once.
fn has_both_systems(fixture: &Fixture, node: &str, digest: &str) {
    assert_eq!(fixture.digest(node).as_deref(), Some(digest));
    let state = |file| fixture.node(node).state_file(file).unwrap();
    assert_eq!(state("recovery"), release("v3.6.0"));
    assert_eq!(state("recovery.digest").trim(), digest);
    let calls = state("calls");
    assert_eq!(calls.matches("--recovery").count(), 1, "{calls}");
    assert!(calls.lines().last().unwrap().contains("--recovery"));
}
