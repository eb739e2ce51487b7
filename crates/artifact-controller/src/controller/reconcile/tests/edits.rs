//! Tests which edits of an OSArtifact start a new build or replace its Pod.

use super::*;

#[tokio::test]
async fn previous_build_stops_before_next_starts() {
    let (world, first) = building(ISO).await;
    world.change_pod(|pod| pod["metadata"]["finalizers"] = json!(["kubelet"]));
    world.edit(|artifact| artifact["spec"]["grubConfig"] = json!("x"));
    let status = world.settle().await;
    let message = status.message.unwrap();
    assert!(
        message.contains(&format!("Waiting for the Pod {first}")),
        "{message}"
    );
    assert_eq!(world.pods().len(), 1);
    let path = world.pods().remove(0);
    world.remove(&path);
    let status = world.settle().await;
    assert_ne!(status.builder_pod, Some(first));
    assert_eq!(world.pods().len(), 1);
}

#[tokio::test]
async fn edit_without_file_changes_keeps_build() {
    let (world, first) = building(ISO).await;
    for (field, value) in [
        ("imagePullSecrets", json!([{"name": "s"}])),
        ("nodeSelector", json!({"a": "b"})),
        ("cloudImage", json!(false)),
        (
            "exporters",
            json!([{"template": {"spec": {"containers": []}}}]),
        ),
    ] {
        world.edit(|artifact| artifact["spec"][field] = value);
        assert_eq!(
            world.reconcile().await.0.builder_pod.as_ref(),
            Some(&first),
            "{field}"
        );
    }
}

#[tokio::test]
async fn invalid_spec_stops_build_but_keeps_files() {
    let (world, _) = building(ISO).await;
    let edit = |size: &str| {
        world.edit(|artifact| {
            artifact["spec"]["cloudImage"] = json!(true);
            artifact["spec"]["diskSize"] = json!(size);
        });
    };
    edit("16k");
    let status = world.settle().await;
    assert_eq!(status::reason(&status), BuildReason::InvalidSpec);
    assert_eq!(world.pods().len(), 0);
    world.edit(|artifact| artifact["spec"] = json!({"imageName": "a", "iso": true}));
    world.settle().await;
    world.report("Succeeded", STEPS, &Value::Null);
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Ready));
    edit("16k");
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Error));
    world.edit(|artifact| artifact["spec"] = json!({"imageName": "a", "iso": true}));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Ready));
}

#[tokio::test]
async fn edit_replaces_stuck_pod() {
    let world = World::new("{imageName: a, iso: true, nodeSelector: {disk: fats}}");
    world.settle().await;
    make_unschedulable(&world);
    world.settle().await;
    world.edit(|artifact| artifact["spec"]["nodeSelector"]["disk"] = json!("fast"));
    world.settle().await;
    world.change_pod(|pod| assert_eq!(pod["spec"]["nodeSelector"]["disk"], "fast"));

    world.report(
        "Pending",
        1,
        &json!({"waiting": {"reason": "ImagePullBackOff"}}),
    );
    world.settle().await;
    world.edit(|artifact| artifact["spec"]["imagePullSecrets"] = json!([{"name": "s"}]));
    assert_eq!(world.settle().await.interruptions, None);
    world.change_pod(|pod| assert_eq!(pod["spec"]["imagePullSecrets"][0]["name"], "s"));
}

#[tokio::test]
async fn disk_annotation_rebuilds_only_disk_images() {
    for (spec, builds_again) in [("{imageName: a, cloudImage: true}", true), (ISO, false)] {
        let (world, first) = ready(spec).await;
        world.annotate("build.kairos.io/disk.boot_active", Some("true"));
        let second = world.settle().await;
        assert_eq!(
            second.builder_pod != first.builder_pod,
            builds_again,
            "{spec}"
        );
    }
}

#[tokio::test]
async fn disk_annotation_moves_to_spec_without_build() {
    let annotation = "build.kairos.io/disk.boot_active";
    let (world, _) = building("{image: {ref: a}, artifacts: {cloudImage: true}}").await;
    world.annotate(annotation, Some("true"));
    let annotated = world.settle().await.builder_pod;
    assert!(annotated.is_some());
    world.edit(|artifact| artifact["spec"]["artifacts"]["disk"] = json!({"bootActive": true}));
    assert_eq!(world.settle().await.builder_pod, annotated);
    world.annotate(annotation, None);
    assert_eq!(world.settle().await.builder_pod, annotated);
    world.edit(|artifact| artifact["spec"]["artifacts"]["disk"]["stateSlots"] = json!(2));
    assert_ne!(world.settle().await.builder_pod, annotated);
}

#[tokio::test]
async fn removing_rebuild_annotation_builds_nothing() {
    let (world, first) = ready(ISO).await;
    world.annotate("build.kairos.io/rebuild", Some("1"));
    let second = world.settle().await.builder_pod;
    assert_ne!(second, first.builder_pod);
    world.annotate("build.kairos.io/rebuild", None);
    assert_eq!(world.settle().await.builder_pod, second);

    // The image of the second build can still be reused.
    world.edit(|artifact| artifact["spec"]["grubConfig"] = json!("x"));
    world.settle().await;
    world.change_pod(|pod| {
        let plan = pod["spec"]["initContainers"][0]["env"][0]["value"].as_str();
        assert!(plan.unwrap().contains(r#""rebuild":"1""#));
    });
}

#[tokio::test]
async fn each_retry_of_ready_artifact_builds_once() {
    let (world, mut previous) = ready(ISO).await;
    for value in ["week 1", "week 2"] {
        world.retry(value);
        let started = world.settle().await;
        assert_eq!(started.phase, Some(ArtifactPhase::Pending));
        assert_ne!(started.builder_pod, previous.builder_pod);
        assert_eq!(started.artifacts, previous.artifacts);
        // Another value here would prevent the reuse of the image.
        assert_eq!(started.rebuild, None);
        world.report("Succeeded", STEPS, &Value::Null);
        previous = world.settle().await;
        assert_eq!(previous.phase, Some(ArtifactPhase::Ready));
        assert_eq!(previous.builder_pod, started.builder_pod);
    }
    world.annotate("build.kairos.io/retry", None);
    assert_eq!(world.settle().await, previous);
}

#[tokio::test]
async fn retry_during_build_starts_no_second_build() {
    let (world, first) = building(ISO).await;
    world.retry("1");
    world.settle().await;
    world.report("Succeeded", STEPS, &Value::Null);
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Ready));
    assert_eq!(status.builder_pod, Some(first));
}
