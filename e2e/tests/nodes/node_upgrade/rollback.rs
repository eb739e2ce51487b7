//! The default rollback (G12), as the client of a Deployment sees it. Continues on the cluster of
//! `requests`, whose workers run v3.6.0.

use api_types::nodeopupgrade::UpgradePhase;
use e2e::images::Upgrade;
use e2e::plugin::kairos_until_failed;
use e2e::world::condition;
use k8s_openapi::api::core::v1::Service;
use serde_json::json;

use super::fixture::{Fixture, NODES, TIMEOUT, release};
use super::requests::{FAILED, answers};

const WORKLOADS: &str = include_str!("rollback.yaml");
const IMAGE: &str = "registry.example.com/kairos:without-module";

/// The first worker passes its upgrade, because it is empty. The drain of the second one then moves
/// the only replica there, where it crashes. `name` is the finished upgrade of both workers.
pub(crate) async fn broken_deployment_is_rolled_back(fixture: &Fixture, name: &str) {
    let world = &fixture.world;
    let [_, failed, _] = NODES;
    fixture.image(IMAGE, "v3.7.0", Upgrade::Works, 0);
    deploy(fixture).await;
    let before = next_answer(fixture).await;
    let edited = world.edit(name, json!({"workloadTimeoutSeconds": 30}));
    edited.await.unwrap();

    let args = ["upgrade", IMAGE, "--name", name];
    let output = kairos_until_failed(&world.cluster, world.name(), TIMEOUT, &args).await;
    // The plugin has waited for the rollback.
    assert_eq!(fixture.boots(), [1, 4, 2]);
    assert_eq!(fixture.release(failed), release("v3.6.0"));
    fixture.cordons([false; 3]).await;
    let shop = format!("Deployment {}/shop", world.name());
    let (_, summary) = output.split_once("\n1 node Failed").unwrap();
    assert!(summary.contains(&shop) && summary.contains("was rolled back"));
    for taken in ["kairos rollback", "kairos retry"] {
        assert!(!output.contains(taken), "{taken}");
    }
    let status = world.status(name).await;
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    // Flux and Argo CD read these two conditions.
    let health = ["Ready", "Stalled"].map(|name| &*condition(&status, name).status);
    assert_eq!(health, ["False", "True"]);
    world.wait_for_event(name, "NodeRolledBack", failed).await;
    let row = world.kubectl(&["get", "nodeopupgrade", name]).await;
    println!("{row}");
    assert!(row.contains(failed) && row.contains("WorkloadsNotReady"));

    next_answer(fixture).await;
    let answers = answers(fixture, "shop").split_off(before);
    let lost = answers.iter().filter(|answer| *answer == FAILED).count();
    println!("{lost} of {} requests to shop have failed", answers.len());
    assert!(lost > 0, "the image has broken nothing");
}

async fn deploy(fixture: &Fixture) {
    let world = &fixture.world;
    let spec = json!({"selector": {"app": "shop"}, "ports": [{"port": 80}]});
    let service: Service = world
        .create(json!({"metadata": {"name": "shop"}, "spec": spec}))
        .await;
    let address = service.spec.unwrap().cluster_ip.unwrap();
    let manifest = WORKLOADS.replace("SHOP_IP", &address);
    let applied = world.cluster.apply_yaml_in(world.name(), &manifest).await;
    applied.unwrap();
}

/// Waits until a further request succeeds, and returns the number of requests by then.
async fn next_answer(fixture: &Fixture) -> usize {
    let before = answers(fixture, "shop").len();
    let has_succeeded = async || {
        let answers = answers(fixture, "shop");
        (answers.len() > before && answers.last()? != FAILED).then_some(answers.len())
    };
    fixture
        .world
        .eventually("the shop answers", has_succeeded)
        .await
}
