//! Tests builds from their first reconcile to their files, with a simulated API server.

mod edits;
mod failures;
mod pvcs;
mod waits;

use fake_apiserver::Reply;
use serde_json::{Value, json};

use super::*;
use crate::controller::state::status;
use crate::testing::{World, at};
use api_types::names::{DOWNLOAD_POD, FINALIZER_GO_OPERATOR_OSARTIFACT};
use api_types::osartifact::{ArtifactPhase, BuildReason};

pub(super) const PVC: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/my-artifacts";
pub(super) const ISO: &str = "{imageName: a, iso: true}";
/// Number of containers of the builder Pod for [`ISO`].
const STEPS: usize = 6;

fn running() -> Value {
    json!({"running": {"startedAt": at(-5)}})
}

pub(super) fn failed(code: i32, reason: &str, message: &str) -> Value {
    json!({"terminated": {"exitCode": code, "reason": reason, "message": message,
        "startedAt": at(-9), "finishedAt": at(-8)}})
}

/// Returns a cluster in which the build has started, and the name of its Pod.
pub(super) async fn building(spec: &str) -> (World, String) {
    let world = World::new(spec);
    let status = world.settle().await;
    world.report("Pending", 1, &running());
    assert_eq!(
        world.reconcile().await.0.phase,
        Some(ArtifactPhase::Building)
    );
    (world, status.builder_pod.unwrap())
}

#[tokio::test]
async fn build_runs_from_status_to_files() {
    let world = World::new(ISO);
    let (announced, _) = world.reconcile().await;
    let name = announced.builder_pod.unwrap();
    assert_eq!(world.pods().len(), 0);
    world.reconcile().await;
    assert!(world.pods()[0].ends_with(&name));

    world.report("Pending", 3, &running());
    let (status, _) = world.reconcile().await;
    assert_eq!(status.step.as_deref(), Some("4/6 unpack-converted"));
    assert_eq!(status.steps.len(), 4);
    world.report("Succeeded", STEPS, &Value::Null);
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Ready), "{status:#?}");
    let file = &status.artifacts[0];
    assert_eq!(
        (&*file.file, &*file.kind, file.bytes),
        ("my.iso", "iso", 12)
    );
    assert_eq!(file.sha256, "ab".repeat(32));
}

#[tokio::test]
async fn failed_status_write_creates_nothing() {
    let world = World::intercepting(ISO, |call| {
        (call.method == "PATCH").then(|| Reply::rejection(409, "Conflict"))
    });
    for _ in 0..3 {
        assert_eq!(world.reconcile().await.1, Next::After(AFTER_CONFLICT));
    }
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn stray_builder_pod_is_deleted() {
    let (world, first) = building(ISO).await;
    let path = world.pods().remove(0);
    let late = path.replace(&first, "my-late");
    let mut pod = world.object(&path).unwrap();
    pod["metadata"]["name"] = json!("my-late");
    let mut download = pod.clone();
    download["metadata"]["generateName"] = json!(DOWNLOAD_POD);
    for (path, pod) in [(late, pod), (format!("{path}-download"), download)] {
        world.objects.lock().unwrap().objects.insert(path, pod);
    }
    world.reconcile().await;
    assert_eq!(world.pods(), [path.clone(), format!("{path}-download")]);
}

#[tokio::test]
async fn go_operator_result_is_adopted() {
    for (phase, reason) in [
        ("Ready", BuildReason::Adopted),
        ("Error", BuildReason::Adopted),
        ("Building", BuildReason::Pending),
    ] {
        let spec = "{imageName: a, iso: true, exporters: [{template: {spec: {containers: []}}}]}";
        let world = World::new(spec);
        world.edit(|artifact| artifact["status"] = json!({"phase": phase}));
        let status = world.settle().await;
        assert_eq!(status::reason(&status), reason, "{status:#?}");
        assert_eq!(world.pods().len(), usize::from(phase == "Building"));
    }
}

#[tokio::test]
async fn deletion_removes_only_go_operator_finalizer() {
    let world = World::new(ISO);
    let finalizers = [FINALIZER_GO_OPERATOR_OSARTIFACT, "example.com/other"];
    world.edit(|artifact| {
        artifact["metadata"]["finalizers"] = json!(finalizers);
        artifact["metadata"]["deletionTimestamp"] = json!(at(0));
    });
    world.reconcile().await;
    world.edit(|artifact| {
        assert_eq!(
            artifact["metadata"]["finalizers"],
            json!(["example.com/other"])
        );
    });
}

/// Returns a cluster in which the files are built and their PVC is bound, and the status.
pub(super) async fn ready(spec: &str) -> (World, OSArtifactStatus) {
    let (world, _) = building(spec).await;
    world.change(PVC, |pvc| pvc["status"] = json!({"phase": "Bound"}));
    world.report("Succeeded", 99, &Value::Null);
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Ready), "{status:#?}");
    (world, status)
}

pub(super) fn make_unschedulable(world: &World) {
    let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    world.change_pod(|pod| pod["status"] = json!({"phase": "Pending", "conditions": [condition]}));
}

fn warning_reasons(status: &OSArtifactStatus) -> Value {
    status
        .warnings
        .iter()
        .map(|warning| json!(warning.reason))
        .collect()
}

#[tokio::test]
async fn finished_condition_covers_success_and_failure() {
    let is_finished = |status: &OSArtifactStatus| {
        operator_runtime::conditions::is_true(&status.conditions, types::FINISHED)
    };
    assert!(is_finished(&ready(ISO).await.1));
    let (world, _) = building(ISO).await;
    assert!(!is_finished(&world.settle().await));
    world.report("Failed", 2, &failed(1, "Error", ""));
    assert!(is_finished(&world.settle().await));
    world.retry("1");
    assert!(!is_finished(&world.settle().await));
}

#[tokio::test]
async fn ready_status_names_files_and_pvc() {
    let (_, status) = ready(ISO).await;
    assert_eq!(status.claim_name.as_deref(), Some("my-artifacts"));
    assert_eq!(
        status.message.unwrap(),
        "Built my.iso (12 bytes) in claim my-artifacts."
    );
}

#[tokio::test]
async fn healthy_build_publishes_one_event_per_transition() {
    let (world, _) = building(ISO).await;
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-40), "type": "Normal", "reason": "Pulling", "note": "a",
    })];
    world.report(
        "Pending",
        2,
        &json!({"waiting": {"reason": "PodInitializing"}}),
    );
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-100)));
    assert_eq!(world.settle().await.message.unwrap(), "a (Pulling).");
    world.report("Succeeded", STEPS, &Value::Null);
    assert_eq!(world.reconcile().await.0.phase, Some(ArtifactPhase::Ready));
    world.settle().await;
    let expected = [
        "BuildPending",
        "BuildStarted",
        "StepStarted",
        "BuildCompleted",
    ];
    assert_eq!(
        world.published(),
        expected.map(|reason| format!("Normal {reason}"))
    );
}

#[tokio::test]
async fn disk_without_cloud_config_has_no_warning() {
    let (_, status) = ready("{imageName: a, cloudImage: true}").await;
    assert_eq!(status.warnings, []);
}

#[tokio::test]
async fn suspicious_input_is_published_once() {
    let (world, _) = building(ISO).await;
    for finished_steps in [1, 2] {
        world.report("Pending", finished_steps, &running());
        world.change_pod(|pod| {
            let step = &mut pod["status"]["initContainerStatuses"][0]["state"]["terminated"];
            step["message"] = json!("SuspiciousInput: It installs nothing.\n");
        });
        let status = world.settle().await;
        assert_eq!(warning_reasons(&status), json!(["SuspiciousInput"]));
    }
    let mut published = world.published();
    published.retain(|event| event.starts_with("Warning"));
    assert_eq!(published, ["Warning SuspiciousInput"]);
}

#[tokio::test]
async fn forged_owner_reference_is_ignored() {
    let (world, first) = building(ISO).await;
    let path = world.pods().remove(0);
    let mut forged = world.object(&path).unwrap();
    forged["metadata"]["name"] = json!("forged");
    forged["metadata"]["ownerReferences"][0]["name"] = json!("another");
    world.change(&path.replace(&first, "forged"), |pod| *pod = forged);
    world.settle().await;
    assert_eq!(world.pods().len(), 2);
}

#[tokio::test]
async fn push_finishes_build_and_its_failure_keeps_files() {
    let spec = "image: {ociSpec: {inline: FROM a}, push: true,
        buildImage: {registry: r.io, repository: a, tag: b}}";
    let (world, _) = building(spec).await;
    world.report("Running", 3, &running());
    let status = world.settle().await;
    assert_eq!(status.step.as_deref(), Some("4/4 push-image"));
    assert_eq!(status.phase, Some(ArtifactPhase::Building));

    world.report("Failed", 3, &failed(125, "Error", "denied"));
    let status = world.settle().await;
    assert_eq!(
        (status.phase, status.image),
        (Some(ArtifactPhase::Error), None)
    );
    assert_eq!(status.artifacts[0].file, "my.tar");

    world.retry("1");
    world.settle().await;
    world.report("Succeeded", 3, &failed(0, "Completed", "sha256:01"));
    world.change_pod(|pod| {
        let build = &mut pod["status"]["initContainerStatuses"][1]["state"]["terminated"];
        build["message"] = json!("ImageReused: same sources\n");
    });
    let status = world.settle().await;
    assert_eq!(status.image.as_deref(), Some("r.io/a@sha256:01"));
    assert_eq!(warning_reasons(&status), json!(["ImageReused"]));
}
