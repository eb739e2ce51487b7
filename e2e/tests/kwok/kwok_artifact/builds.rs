//! Tests builds from creation to output files.

use api_types::osartifact::ArtifactPhase;
use e2e::gitops::{self, Table};
use e2e::objects;
use e2e::world::condition;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::json;

use super::{SHA256, World, build, cluster, message, phase, report, volume};

#[tokio::test(flavor = "multi_thread")]
async fn build_reports_files_and_restarts_on_edit() {
    let world = World::new(cluster().await, "build").await;
    volume(&world).await;
    build(&world, "{imageName: a, iso: true}").await;
    let first = report(&world, Some("build-iso")).await.name_any();
    let status = world
        .until("my", "the step is reported", |status| {
            status.step.as_deref() == Some("5/6 build-iso")
        })
        .await;
    assert_eq!(status.steps.len(), 5, "{status:#?}");
    world.wait_for_event("my", "BuildStarted", "builds").await;

    let edit = json!({"grubConfig": "set timeout=5"});
    world.edit("my", edit).await.unwrap();
    world
        .until("my", "another build", |status| {
            status.builder_pod.as_ref() != Some(&first)
        })
        .await;
    let second = report(&world, Some("build-iso")).await.name_any();
    world
        .eventually("only the second Pod is left", async || {
            let pods: Vec<Pod> = world.list().await;
            (pods.len() == 1 && pods[0].name_any() == second).then_some(())
        })
        .await;

    let ready = [
        "wait",
        "--for=condition=Ready",
        "osartifact/my",
        "--timeout=300s",
    ];
    let (waited, _) = tokio::join!(world.kubectl(&ready), report(&world, None));
    assert!(waited.contains("condition met"), "{waited}");
    let status = phase(&world, ArtifactPhase::Ready).await;
    for name in ["Built", "Exported", "Ready"] {
        assert_eq!(condition(&status, name).status, "True", "{name}");
    }
    let file = &status.artifacts[0];
    assert_eq!((&*file.file, &*file.kind), ("my.iso", "iso"));
    assert_eq!((file.bytes, &*file.sha256), (12, SHA256));
    world
        .wait_for_event("my", "BuildCompleted", "my.iso (12 bytes)")
        .await;

    let path = cluster().await.directory().join("artifact-controller.log");
    let log = std::fs::read_to_string(path).unwrap();
    let span = format!("OSArtifact namespace=\"{}\" name=\"my\"}}", world.name());
    assert_eq!(
        log.lines()
            .filter(|line| line.contains(&span))
            .filter(|line| line.contains("INFO") && line.contains("BuildCompleted"))
            .count(),
        1,
        "{log}"
    );
}

/// The PVC is replaced when its storage class is corrected.
#[tokio::test(flavor = "multi_thread")]
async fn unbound_pvc_is_explained_and_replaced() {
    let world = World::new(cluster().await, "unbound").await;
    build(&world, "{imageName: a, iso: true}").await;
    let edit = json!({"volume": {"storageClassName": "misspelled"}});
    world.edit("my", edit).await.unwrap();
    let status = message(&world, "\"misspelled\" not found (ProvisioningFailed)").await;
    assert_eq!(status.phase, Some(ArtifactPhase::Pending));

    volume(&world).await;
    let edit = json!({"volume": {"storageClassName": world.name()}});
    world.edit("my", edit).await.unwrap();
    let status = world
        .until("my", "the Pod is scheduled", |status| {
            status.builder_node.is_some()
        })
        .await;
    assert_eq!(status.interruptions, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_wait_returns_on_failure() {
    let world = World::new(cluster().await, "fails").await;
    build(&world, "{imageName: 'not a reference', iso: true}").await;
    let wait = [
        "wait",
        "--for=condition=Finished",
        "osartifact/my",
        "--timeout=300s",
    ];
    let waited = world.kubectl(&wait).await;
    assert!(waited.contains("condition met"), "{waited}");
    assert_eq!(world.status("my").await.phase, Some(ArtifactPhase::Error));
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_or_deleted_pod_is_recreated() {
    let world = World::new(cluster().await, "security").await;
    volume(&world).await;
    world.pod_security("baseline").await;
    build(&world, "{imageName: a, cloudImage: true}").await;
    let status = message(&world, "pod-security.kubernetes.io/enforce=privileged").await;
    assert_eq!(condition(&status, "Ready").reason, "PodRejected");

    let name = status.builder_pod.unwrap();
    let theirs = json!({
        "metadata": {"name": name}, "spec": {"containers": [{"name": "a", "image": "hangs"}]},
    });
    world.create::<Pod>(theirs).await;
    world.pod_security("privileged").await;
    message(&world, &format!("A Pod named {name} exists")).await;
    objects::delete(&world.api::<Pod>(), &name).await;
    world
        .until("my", "our own Pod exists", |status| {
            status.builder_pod_uid.is_some()
        })
        .await;
    let pod = report(&world, Some("prepare")).await.name_any();
    phase(&world, ArtifactPhase::Building).await;
    objects::delete(&world.api::<Pod>(), &pod).await;
    world.wait_for_event("my", "Interrupted", "restarts").await;
    let status = world
        .until("my", "the build restarts", |status| {
            status.interruptions == Some(1)
        })
        .await;
    assert_eq!(status.builder_pod, Some(pod));
}

#[tokio::test(flavor = "multi_thread")]
async fn gitops_tools_show_documented_build_states() {
    let mut table = Table::for_builds();
    let world = World::new(cluster().await, "gitops").await;
    volume(&world).await;
    world.pod_security("baseline").await;
    build(&world, "{imageName: 'not a reference', cloudImage: true}").await;
    table.check(&world, "my", "invalid").await;
    world.edit("my", json!({"imageName": "a"})).await.unwrap();
    table.check(&world, "my", "blocked").await;
    world.pod_security("privileged").await;
    let pod = report(&world, Some("prepare")).await;
    table.check(&world, "my", "running").await;

    let mut steps = json!(pod.status.as_ref().unwrap().init_container_statuses);
    steps[0]["state"] = json!({"terminated": {"exitCode": 1, "message": "no space left"}});
    let failed = json!({"phase": "Failed", "initContainerStatuses": steps});
    objects::patch_status(&world.api::<Pod>(), &pod.name_any(), failed).await;
    table.check(&world, "my", "failed").await;
    let patch = r#"{"spec": {"cloudImage": false, "iso": true}}"#;
    let edit = ["patch", "RESOURCE", "my", "--type=merge", "-p", patch];
    table
        .check_unseen(&world, &edit, "edited, but not yet observed")
        .await;

    world
        .edit("my", json!({"cloudImage": false, "iso": true}))
        .await
        .unwrap();
    world
        .until("my", "another build", |status| {
            status
                .builder_pod
                .as_ref()
                .is_some_and(|name| *name != pod.name_any())
        })
        .await;
    report(&world, None).await;
    table.check(&world, "my", "completed").await;
    table.assert_complete();

    // A new object needs a default status, because an object without any status would count as
    // done.
    let example = e2e::chart::root().join("deploy/examples/osartifact.yaml");
    let example = example.to_str().unwrap();
    let create = [
        "create",
        "--namespace=default",
        "--dry-run=server",
        "-o=json",
        "-f",
        example,
    ];
    assert_eq!(
        gitops::flux(&world.kubectl(&create).await).await,
        "InProgress"
    );
}
