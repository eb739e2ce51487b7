//! What an upgrade does to workloads (G9), as their clients see it. A Pod on a node that is off is
//! still Ready for almost a minute, so only requests show an outage.

use std::collections::BTreeSet;

use api_types::nodeop::NodeStep;
use api_types::nodeopupgrade::UpgradePhase;
use e2e::images::Upgrade;
use k8s_openapi::api::core::v1::Service;
use serde_json::json;

use super::fixture::{Fixture, NODES};
use super::rollback;
use super::workloads::create_local_volumes;

const WORKLOADS: &str = include_str!("requests.yaml");
const IMAGE: &str = "registry.example.com/kairos:good";
const SERVERS: [&str; 2] = ["web", "db"];
/// What the client logs instead of the name of a Pod.
pub(crate) const FAILED: &str = "failed";
/// Number of requests to each Service for which a node stays off. Each has an even chance of going
/// to a Pod that is left there.
const WHILE_OFF: usize = 50;

/// No request is lost even if the replicas have local volumes, or no PDB. That also holds while a
/// second image, which breaks another workload, is installed and rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_lose_no_request() {
    let fixture = Fixture::start().await;
    // The client runs on the first node.
    let workers = &NODES[1..];
    fixture.image(IMAGE, "v3.6.0", Upgrade::Works, 0);
    create_local_volumes(&fixture, workers).await;
    deploy(&fixture).await;
    let before = SERVERS.map(|app| answers(&fixture, app).len());

    for worker in workers {
        fixture.node(worker).stay_off_at_reboots().unwrap();
    }
    let selected = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": workers});
    let spec = json!({"image": IMAGE, "nodeSelector": {"matchExpressions": [selected]}});
    fixture.upgrade("good", spec).await;
    for worker in workers {
        power_on_once_missed(&fixture, worker).await;
    }
    let status = fixture.world.finished("good").await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    assert_none_lost(&fixture, before);

    for worker in workers {
        fixture.node(worker).come_back_at_reboots().unwrap();
    }
    rollback::broken_deployment_is_rolled_back(&fixture, "good").await;
    assert_none_lost(&fixture, before);
}

/// Checks the requests to each server, except the first ones.
fn assert_none_lost(fixture: &Fixture, before: [usize; 2]) {
    for (app, before) in SERVERS.into_iter().zip(before) {
        let answers = answers(fixture, app).split_off(before);
        let failed = answers.iter().filter(|answer| *answer == FAILED).count();
        assert_eq!(failed, 0, "of {} requests to {app}", answers.len());
    }
}

/// Starts the servers and the client, and waits until both replicas of each server answer.
async fn deploy(fixture: &Fixture) {
    let world = &fixture.world;
    let mut manifest = WORKLOADS.to_owned();
    for app in ["client", "web", "db"] {
        let spec = json!({"selector": {"app": app}, "ports": [{"port": 80}]});
        let service: Service = world
            .create(json!({"metadata": {"name": app}, "spec": spec}))
            .await;
        let address = json!(service.spec)["clusterIP"].take();
        manifest = manifest.replace(
            &format!("{}_IP", app.to_uppercase()),
            address.as_str().unwrap(),
        );
    }
    let applied = world.cluster.apply_yaml_in(world.name(), &manifest).await;
    applied.unwrap();
    for app in SERVERS {
        let both_answer = async || {
            let mut pods = BTreeSet::from_iter(answers(fixture, app));
            pods.remove(FAILED);
            (pods.len() == 2).then_some(())
        };
        world
            .eventually(&format!("both Pods of {app} answer"), both_answer)
            .await;
    }
}

async fn power_on_once_missed(fixture: &Fixture, name: &str) {
    let world = &fixture.world;
    let node = fixture.node(name);
    world
        .until("good", &format!("{name} reboots"), |status| {
            status
                .node_statuses
                .get(name)
                .is_some_and(|entry| entry.step == Some(NodeStep::Rebooting))
        })
        .await;
    let is_off = async || node.boots().unwrap().pop()?.end;
    world.eventually(&format!("{name} is off"), is_off).await;
    for app in SERVERS {
        let enough = answers(fixture, app).len() + WHILE_OFF;
        let has_called = async || (answers(fixture, app).len() >= enough).then_some(());
        world
            .eventually(&format!("the client has called {app}"), has_called)
            .await;
    }
    node.power_on().await.unwrap();
}

/// Returns the result of each request to a Service so far.
pub(crate) fn answers(fixture: &Fixture, app: &str) -> Vec<String> {
    let log = fixture
        .node(NODES[0])
        .written_file(&format!("/answers/{app}"));
    log.unwrap_or_default().lines().map(str::to_owned).collect()
}
