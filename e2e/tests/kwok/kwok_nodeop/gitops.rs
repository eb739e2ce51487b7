//! Tests operations with Argo CD, Flux and kustomize.

use std::fs;

use api_types::nodeop::{NodeOp, NodeStep};
use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::gitops::Table;
use e2e::objects;
use e2e::world::LABEL;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{World, cluster};

const NAME: &str = "to-v4.7.0";
const IMAGE: &str = "quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1";
/// Its Pods run until the test ends them.
const HANGS: &str = "hangs";

async fn create(world: &World, spec: Value) {
    let mut upgrade = json!({"metadata": {"name": NAME}, "spec": spec});
    upgrade["spec"]["nodeSelector"] = json!({"matchLabels": {LABEL: world.name()}});
    world.create::<NodeOpUpgrade>(upgrade).await;
}

async fn edit(world: &World, spec: Value) {
    objects::patch(&world.api::<NodeOpUpgrade>(), NAME, json!({"spec": spec})).await;
}

/// Checks an edit that no controller has seen, of objects that are finished.
async fn check_edit(table: &mut Table, world: &World) {
    let patch = r#"{"spec": {"concurrency": 7}}"#;
    let args = ["patch", "RESOURCE", NAME, "--type=merge", "-p", patch];
    table
        .check_unseen(world, &args, "edited, but not yet observed")
        .await;
}

#[tokio::test]
async fn tools_show_documented_operation_states() {
    let mut table = Table::for_operations();
    let world = World::new(cluster().await, "gitops").await;
    let nodes = world.nodes(1, &[]).await;
    world.pod_security("baseline").await;
    let invalid = json!([{"schedule": "at night", "duration": "1h"}]);
    create(
        &world,
        json!({"image": IMAGE, "maintenanceWindows": invalid}),
    )
    .await;
    table.check(&world, NAME, "invalid").await;
    let later = Timestamp::now() + SignedDuration::from_hours(12);
    let schedule = later.strftime("0 %-H * * *").to_string();
    let closed = json!([{"schedule": schedule, "duration": "1h"}]);
    edit(&world, json!({"maintenanceWindows": closed})).await;
    table.check(&world, NAME, "blocked").await;
    world.pod_security("privileged").await;
    table.check(&world, NAME, "window closed").await;
    edit(&world, json!({"maintenanceWindows": null})).await;
    world.step(NAME, &nodes[0], NodeStep::Rebooting).await;
    table.check(&world, NAME, "running").await;
    world.reboot_when_permitted(&nodes[0]).await;
    table.check(&world, NAME, "completed").await;
    check_edit(&mut table, &world).await;

    let world = World::new(cluster().await, "gitops-failure").await;
    let nodes = world.nodes(1, &[]).await;
    create(&world, json!({"image": HANGS, "rollbackOnFailure": false})).await;
    let job = world
        .eventually("the Job exists", async || {
            world
                .find(NAME)
                .await?
                .status?
                .node_statuses
                .remove(&nodes[0])?
                .job_name
        })
        .await;
    edit(&world, json!({"paused": true})).await;
    world
        .eventually("the NodeOp is paused", async || {
            world.get(NAME).await.spec.paused.then_some(())
        })
        .await;
    world.finish_job(&job).await;
    table.check(&world, NAME, "paused").await;
    edit(&world, json!({"paused": false})).await;
    world.reboot_when_permitted(&nodes[0]).await;
    fall_back(&world).await;
    table.check(&world, NAME, "failed").await;
    check_edit(&mut table, &world).await;
    table.assert_complete();
}

/// Ends the verification as the node agent does after a fallback.
async fn fall_back(world: &World) {
    let pod = world
        .eventually("the verification runs", async || {
            world.list::<Pod>().await.into_iter().find(|pod| {
                let phase = pod
                    .status
                    .as_ref()
                    .and_then(|status| status.phase.as_deref());
                pod.name_any().ends_with("-verify") && phase == Some("Running")
            })
        })
        .await;
    let ended = json!({"exitCode": 1, "message": "FellBack v4.6.0; the new system did not boot"});
    let container = json!({
        "name": "nodeop", "image": HANGS, "imageID": "", "ready": false, "restartCount": 0,
        "state": {"terminated": ended},
    });
    let status = json!({"phase": "Failed", "containerStatuses": [container]});
    objects::patch_status(&world.api::<Pod>(), &pod.name_any(), status).await;
}

#[test]
fn example_runs_script_from_windows() {
    let manifest = include_str!("../../../../deploy/examples/from-git/nodeop.yaml");
    let command = serde_saphyr::from_str::<NodeOp>(manifest)
        .unwrap()
        .spec
        .command;
    let directory = tempfile::tempdir().unwrap();
    let script = "\u{feff}#!/bin/sh\r\necho hello > motd\r\n";
    fs::write(directory.path().join("saved"), script).unwrap();
    let local = |word: &String| {
        word.replace("/scripts/tune.sh", "saved")
            .replace("/tmp/", "./")
    };
    let status = std::process::Command::new(&command[0])
        .args(command[1..].iter().map(local))
        .current_dir(&directory)
        .status();
    assert!(status.unwrap().success());
    let motd = fs::read_to_string(directory.path().join("motd"));
    assert_eq!(motd.unwrap(), "hello\n");
}

#[tokio::test]
async fn example_reruns_only_when_script_changes() {
    let world = World::new(cluster().await, "from-git").await;
    world.nodes(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(e2e::chart::root().join("deploy/examples/from-git")).unwrap() {
        let entry = entry.unwrap();
        let text = fs::read_to_string(entry.path()).unwrap().replace(
            "namespace: default",
            &format!("namespace: {}", world.name()),
        );
        fs::write(directory.path().join(entry.file_name()), text).unwrap();
    }
    let commit = async |file: &str, old: &str, new: &str| {
        let path = directory.path().join(file);
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(old), "{text}");
        fs::write(path, text.replace(old, new)).unwrap();
        let apply = ["apply", "-k", directory.path().to_str().unwrap()];
        let output = world.kubectl(&apply).await;
        for node_op in world.list::<NodeOp>().await {
            world.finished(&node_op.name_any()).await;
        }
        output
    };
    let own_nodes = format!("{LABEL}: {}", world.name());
    commit("nodeop.yaml", "kairos.io/managed: \"true\"", &own_nodes).await;
    let output = commit("nodeop.yaml", "concurrency: 1", "concurrency: 2").await;
    assert!(output.ends_with(" configured\n"), "{output}");
    assert_eq!(world.created("jobs"), 1);
    commit("tune.sh", "platform", "other").await;
    assert_eq!(world.created("jobs"), 2);

    let output = commit("nodeop.yaml", "exec sh -e", "exec sh -eu").await;
    assert!(
        output.contains("is invalid: spec.command: Forbidden"),
        "{output}"
    );
    commit("kustomization.yaml", "revision=1", "revision=2").await;
    assert_eq!(world.created("jobs"), 3);
}
