//! Tests exporters, and what remains after an artifact is deleted.

use api_types::osartifact::{ArtifactPhase, OSArtifact};
use e2e::objects;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use serde_json::json;

use super::{World, build, cluster, message, phase, report, volume};

#[tokio::test(flavor = "multi_thread")]
async fn ready_awaits_exporters_and_kept_pvc_survives() {
    let world = World::new(cluster().await, "export").await;
    volume(&world).await;
    let spec = "{imageName: a, iso: true, exporters: [
        {completions: 3, parallelism: 2, \
         template: {spec: {containers: [{name: a, image: copies}]}}},
        {ttlSecondsAfterFinished: 1, \
         template: {spec: {containers: [{name: b, image: uploads}]}}}]}";
    build(&world, spec).await;
    report(&world, None).await;
    phase(&world, ArtifactPhase::Ready).await;
    world
        .wait_for_event("my", "ExportCompleted", "Every exporter")
        .await;
    let job = world.api::<Job>().get("my-export-0").await.unwrap();
    assert_eq!(job.status.unwrap().succeeded, Some(3));
    // Its TTL has expired.
    world.is_gone::<Job>("my-export-1").await;

    let retain = json!({"metadata": {"annotations": {"build.kairos.io/retain": "true"}}});
    world.patch("my", retain).await;
    let pvcs = world.api::<PersistentVolumeClaim>();
    world
        .eventually("the claim has no owner any more", async || {
            let pvc = pvcs.get("my-artifacts").await.unwrap();
            pvc.owner_references().is_empty().then_some(())
        })
        .await;
    world.delete("my").await;
    world.is_gone::<OSArtifact>("my").await;
    world
        .eventually("its Pods and Jobs are gone", async || {
            let pods = world.list::<Pod>().await;
            let jobs = world.list::<Job>().await;
            (pods.is_empty() && jobs.is_empty()).then_some(())
        })
        .await;
    let kept = pvcs.get("my-artifacts").await.unwrap();
    assert_eq!(kept.metadata.deletion_timestamp, None);
}

/// The Job is left alone and reported. The exporter runs when the Job is gone.
#[tokio::test(flavor = "multi_thread")]
async fn foreign_job_delays_exporter() {
    let world = World::new(cluster().await, "taken").await;
    volume(&world).await;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "hangs"}]});
    let job = json!({"metadata": {"name": "my-export-0"}, "spec": {"template": {"spec": pod}}});
    let theirs = world.create::<Job>(job).await;
    let spec = "{imageName: a, iso: true, \
                exporters: [{template: {spec: {containers: [{name: a, image: b}]}}}]}";
    build(&world, spec).await;
    report(&world, None).await;
    let status = message(&world, "A Job named my-export-0 exists").await;
    assert_eq!(status.phase, Some(ArtifactPhase::Exporting));
    let jobs = world.api::<Job>();
    let found = jobs.get("my-export-0").await.unwrap();
    assert_eq!(found.uid(), theirs.uid());
    assert_eq!(found.spec, theirs.spec, "nothing of it is changed");
    assert_eq!(found.metadata.deletion_timestamp, None);
    objects::delete(&jobs, "my-export-0").await;
    phase(&world, ArtifactPhase::Ready).await;
    let first = jobs.get("my-export-0").await.unwrap().uid();
    assert_ne!(first, theirs.uid());

    let template = json!({"spec": {"containers": [{"name": "a", "image": "another"}]}});
    let edit = json!({"exporters": [{"template": template}]});
    world.edit("my", edit).await.unwrap();
    world
        .eventually("the edited exporter runs again", async || {
            let job = jobs.get_opt("my-export-0").await.unwrap()?;
            (job.uid() != first).then_some(())
        })
        .await;
    phase(&world, ArtifactPhase::Ready).await;
    assert_eq!(world.created("pods"), 1, "nothing is built again");

    world.delete("my").await;
    let pvcs = world.api::<PersistentVolumeClaim>();
    world
        .eventually("the claim goes too", async || {
            // Nothing here removes the finalizer that protects a PVC in use.
            let pvc = pvcs.get_opt("my-artifacts").await.unwrap();
            let going = pvc.is_none_or(|pvc| pvc.metadata.deletion_timestamp.is_some());
            going.then_some(())
        })
        .await;
}
