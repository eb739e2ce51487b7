//! Tests builds from their first reconcile to their files, with a simulated API server.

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
async fn a_build_is_announced_before_anything_is_created_and_followed_to_its_files() {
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
async fn nothing_is_created_if_the_status_cannot_announce_it() {
    let world = World::intercepting(ISO, |call| {
        (call.method == "PATCH").then(|| Reply::rejection(409, "Conflict"))
    });
    for _ in 0..3 {
        assert_eq!(world.reconcile().await.1, Next::After(AFTER_CONFLICT));
    }
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn an_edit_of_the_files_stops_the_previous_build_before_the_next_one_starts() {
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
async fn an_edit_that_changes_no_file_builds_nothing() {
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
async fn a_failed_step_is_named_with_its_last_error_and_retried_on_request() {
    let (world, first) = building(ISO).await;
    let output = format!("{} no space left", "x".repeat(3000));
    world.report("Failed", 2, &failed(1, "Error", &output));
    let status = world.settle().await;
    let message = status.message.unwrap();
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    assert!(
        message.starts_with("Container convert-image failed with exit code 1: xxx"),
        "{message}"
    );
    assert!(
        message.contains("no space left. For the log, run `kubectl logs"),
        "{message}"
    );
    assert!(message.len() < 1500);

    world.retry("1");
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Pending));
    let second = status.builder_pod.unwrap();
    assert_ne!(second, first);
    world.report("Failed", 2, &failed(137, "OOMKilled", ""));
    let message = world.settle().await.message.unwrap();
    assert!(
        message.contains("Container convert-image ran out of memory (OOMKilled)."),
        "{message}"
    );
    // More memory changes no file, but may be what the build lacked.
    world.edit(|artifact| artifact["spec"]["resources"] = json!({"iso": {}}));
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Pending));
    assert_eq!(status.builder_pod, Some(second), "with the same files");
}

#[tokio::test]
async fn an_interruption_counts_once_and_the_pod_keeps_its_name() {
    let (world, first) = building(ISO).await;
    for count in 1..=4 {
        world.change_pod(|pod| {
            pod["metadata"]["finalizers"] = json!(["kubelet"]);
            pod["status"]["conditions"] = json!([
                {"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
                    "message": "Eviction API: evicting"},
            ]);
        });
        let status = world.settle().await;
        assert_eq!(status.interruptions.unwrap_or_default(), count - 1);
        world.change_pod(|pod| assert!(pod["metadata"]["deletionTimestamp"].is_string()));
        let path = world.pods().remove(0);
        world.remove(&path);
        let (status, _) = world.reconcile().await;
        let message = status.message.unwrap();
        assert!(
            message.contains("evicting (EvictionByEvictionAPI)"),
            "{message}"
        );
        if count == 4 {
            assert_eq!(status.phase, Some(ArtifactPhase::Error), "{message}");
            return;
        }
        assert_eq!(status.interruptions, Some(count));
        assert_eq!(status.steps, []);
        world.reconcile().await;
        assert!(world.pods()[0].ends_with(&first));
        world.report("Pending", 1, &running());
        world.reconcile().await;
    }
}

#[tokio::test]
async fn a_pod_of_another_build_that_appears_late_is_deleted() {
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
async fn a_wait_is_explained_in_the_words_of_kubernetes_until_the_progress_deadline() {
    let world = World::new(ISO);
    world.settle().await;
    world.change_pod(|pod| {
        pod["status"] = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                "message": "0/1 nodes are available"},
        ]});
    });
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-6), "type": "Warning", "reason": "ProvisioningFailed",
        "note": "no class \"x\"",
    })];
    let message = world.settle().await.message.unwrap();
    assert!(
        message.contains("is not bound: no class \"x\" (ProvisioningFailed). ")
            && message.ends_with("0/1 nodes are available (Unschedulable)."),
        "{message}"
    );
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-1801)));
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    assert!(status.message.unwrap().contains("gave up after 30 min"));
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn an_image_pull_is_named_and_has_no_deadline() {
    let world = World::new(ISO);
    world.settle().await;
    world.report(
        "Pending",
        1,
        &json!({"waiting": {"reason": "PodInitializing"}}),
    );
    let event = |seconds, type_: &str, reason: &str, note: &str| {
        json!({
            "metadata": {}, "eventTime": at(seconds),
            "type": type_, "reason": reason, "note": note,
        })
    };
    let old = event(-3000, "Warning", "FailedMount", "secret \"x\" not found");
    *world.events.lock().unwrap() = vec![
        old.clone(),
        event(-2900, "Normal", "Pulling", "Pulling image \"tools\""),
    ];
    world.change_pod(|pod| {
        pod["metadata"]["creationTimestamp"] = json!(at(-4000));
        let ended = &mut pod["status"]["initContainerStatuses"][0]["state"]["terminated"];
        ended["finishedAt"] = json!(at(-2950));
    });
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Building));
    assert_eq!(
        status.message.unwrap(),
        "Pulling image \"tools\" (Pulling)."
    );

    *world.events.lock().unwrap() = vec![old];
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    let message = status.message.unwrap();
    assert!(
        !message.contains("not found"),
        "the cause is over: {message}"
    );
}

#[tokio::test]
async fn a_rejection_by_the_api_server_is_reported_and_only_an_invalid_pod_is_final() {
    let denial = "pods \"my\" is forbidden: violates PodSecurity \"baseline\"";
    let hook = "Internal error occurred: failed calling webhook \"policy.example.com\": rejected";
    for (code, name, message, reason, is_final) in [
        (403, "Forbidden", denial, BuildReason::PodRejected, false),
        (
            400,
            "",
            "admission webhook \"a\" denied the request",
            BuildReason::PodRejected,
            false,
        ),
        (500, "InternalError", hook, BuildReason::PodRejected, false),
        (
            422,
            "Invalid",
            "Not found: \"keys\"",
            BuildReason::InvalidSpec,
            true,
        ),
    ] {
        let body = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code,
            "reason": name,
            "message": message, "details": {"causes": []}});
        let world = World::intercepting(ISO, move |call| {
            let is_pod = call.method == "POST" && call.path.ends_with("/pods");
            is_pod.then(|| Reply::Json(code, body.clone()))
        });
        let status = world.settle().await;
        assert_eq!(status::reason(&status), reason, "{status:#?}");
        assert_eq!(status.phase == Some(ArtifactPhase::Error), is_final);
    }
}

#[tokio::test]
async fn a_foreign_object_with_a_name_that_the_build_needs_is_left_alone() {
    let world = World::new(ISO);
    let path = PVC;
    let owner = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "theirs"}]);
    let theirs =
        json!({"metadata": {"name": "my-artifacts", "uid": "u", "ownerReferences": owner}});
    world
        .objects
        .lock()
        .unwrap()
        .objects
        .insert(path.to_owned(), theirs.clone());
    let status = world.settle().await;
    assert_eq!(status::reason(&status), BuildReason::NameTaken);
    assert_eq!(world.object(path), Some(theirs));
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn a_retained_claim_loses_its_owner_and_can_be_used_again() {
    let (world, _) = building(ISO).await;
    let path = PVC;
    world.edit(|artifact| {
        artifact["metadata"]["annotations"] = json!({"build.kairos.io/retain": "true"});
    });
    world.reconcile().await;
    let pvc = world.object(path).unwrap();
    assert_eq!(pvc["metadata"]["ownerReferences"], json!([]));
    world.edit(|artifact| artifact["spec"]["grubConfig"] = json!("x"));
    world.settle().await;
    assert_eq!(world.pods().len(), 1, "the next build uses it");
}

#[tokio::test]
async fn what_the_go_operator_has_built_is_not_built_again() {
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
async fn an_invalid_spec_stops_a_build_and_keeps_finished_files() {
    let (world, _) = building(ISO).await;
    let edit = |size: &str| {
        world.edit(|artifact| {
            artifact["spec"]["cloudImage"] = json!(true);
            artifact["spec"]["diskSize"] = json!(size);
        });
    };
    edit("16g");
    let status = world.settle().await;
    assert_eq!(status::reason(&status), BuildReason::InvalidSpec);
    assert_eq!(world.pods().len(), 0);
    world.edit(|artifact| artifact["spec"] = json!({"imageName": "a", "iso": true}));
    world.settle().await;
    world.report("Succeeded", STEPS, &Value::Null);
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Ready));
    edit("16g");
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Error));
    world.edit(|artifact| artifact["spec"] = json!({"imageName": "a", "iso": true}));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Ready));
}

#[tokio::test]
async fn a_deleted_artifact_loses_only_the_finalizer_of_the_go_operator() {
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
async fn a_corrected_storage_class_replaces_a_claim_that_was_never_bound() {
    // While the build waits, and after it has given up.
    for age in [10, 1801] {
        let world = World::new("{imageName: a, iso: true, volume: {storageClassName: fats}}");
        world.settle().await;
        make_unschedulable(&world);
        world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-age)));
        world.settle().await;
        world.edit(|artifact| artifact["spec"]["volume"]["storageClassName"] = json!("fast"));
        for _ in 0..3 {
            world.settle().await;
        }
        let pvc = world.object(PVC).unwrap();
        assert_eq!(pvc["spec"]["storageClassName"], "fast");
        let status = world.settle().await;
        assert_eq!(status.phase, Some(ArtifactPhase::Pending));
        assert_eq!((status.interruptions, world.pods().len()), (None, 1));
    }
}

#[tokio::test]
async fn an_edit_never_replaces_a_pending_claim_that_has_had_a_volume() {
    let bindings: [fn(&mut Value); 2] = [
        |pvc| pvc["spec"]["volumeName"] = json!("pv-1"),
        |pvc| pvc["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = json!("yes"),
    ];
    for bind in bindings {
        let world = World::new("{imageName: a, iso: true, volume: {storageClassName: slow}}");
        world.settle().await;
        world.change(PVC, bind);
        world.change(PVC, |pvc| pvc["status"] = json!({"phase": "Pending"}));
        let pvc = world.object(PVC);
        world.edit(|artifact| artifact["spec"]["volume"]["storageClassName"] = json!("fast"));
        for _ in 0..3 {
            world.settle().await;
        }
        assert_eq!(world.object(PVC), pvc);
    }
}

#[tokio::test]
async fn an_edit_never_replaces_a_bound_claim_and_the_status_says_so() {
    let (world, _) = ready(ISO).await;
    let pvc = world.object(PVC);
    let larger = json!({"requests": {"storage": "50Gi"}});
    world.edit(|artifact| artifact["spec"]["volume"] = json!({"resources": larger}));
    assert_eq!(
        warning_reasons(&world.settle().await),
        json!(["ClaimNotUpdated"])
    );
    assert_eq!(world.published().last().unwrap(), "Warning ClaimNotUpdated");
    world.annotate("build.kairos.io/rebuild", Some("1"));
    world.settle().await;
    assert_eq!(
        warning_reasons(&world.settle().await),
        json!(["ClaimNotUpdated"])
    );
    assert_eq!(world.object(PVC), pvc);

    world.change(PVC, |pvc| pvc["spec"]["resources"] = larger);
    assert_eq!(world.settle().await.warnings, []);
}

#[tokio::test]
async fn an_edit_that_changes_no_file_reaches_a_pod_that_cannot_start() {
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
async fn a_failed_build_shows_the_last_error_then_the_log_command_and_does_so_once() {
    let error = "Error: building at STEP \"RUN false\": while running runtime: exit status 1";
    let log = format!("building the image: no previous image\nSTEP 2/2: RUN false\n{error}\n");
    for (output, cause) in [(&*log, format!(": {error}")), ("", String::new())] {
        let (world, pod) = building(ISO).await;
        world.report("Failed", 2, &failed(1, "Error", output));
        let status = world.settle().await;
        let expected = format!(
            "Container convert-image failed with exit code 1{cause}. For the log, run `kubectl \
             logs {pod} -c convert-image -n shop`. To try again, "
        );
        let whole = json!(status).to_string();
        assert_eq!(whole.matches("kubectl annotate").count(), 1, "{whole}");
        let message = status.message.unwrap();
        assert!(message.starts_with(&expected), "{message}");
    }
}

#[tokio::test]
async fn the_condition_finished_is_true_after_success_and_after_failure() {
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
async fn a_ready_build_names_its_files_and_its_claim() {
    let (_, status) = ready(ISO).await;
    assert_eq!(status.claim_name.as_deref(), Some("my-artifacts"));
    assert_eq!(
        status.message.unwrap(),
        "Built my.iso (12 bytes) in claim my-artifacts."
    );
}

#[tokio::test]
async fn a_build_that_cannot_start_is_pending_and_warns_after_a_minute() {
    let world = World::new(ISO);
    world.settle().await;
    make_unschedulable(&world);
    let status = world.settle().await;
    assert_eq!(
        (status.phase, status.step),
        (Some(ArtifactPhase::Pending), None)
    );
    assert!(status.message.unwrap().contains("cannot be scheduled"));
    assert_eq!(world.published(), ["Normal BuildPending"]);
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-61)));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Pending));
    assert_eq!(world.published()[1..], ["Warning Waiting"]);
}

#[tokio::test]
async fn a_scheduling_failure_is_over_once_the_pod_is_scheduled() {
    let world = World::new(ISO);
    world.settle().await;
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-90), "type": "Warning", "reason": "FailedScheduling",
        "note": "pod has unbound immediate PersistentVolumeClaims",
    })];
    world.report(
        "Pending",
        0,
        &json!({"waiting": {"reason": "PodInitializing"}}),
    );
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-100)));
    let message = world.settle().await.message.unwrap();
    assert!(message.starts_with("Waiting for the Pod"), "{message}");
    assert_eq!(world.published(), ["Normal BuildPending"]);
}

#[tokio::test]
async fn a_healthy_build_has_one_normal_event_for_each_transition() {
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
async fn a_disk_annotation_builds_disks_again_and_nothing_else() {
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
async fn removing_the_rebuild_annotation_builds_nothing() {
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
async fn after_the_claim_was_deleted_a_new_retry_builds_again() {
    let (world, first) = ready(ISO).await;
    world.retry("before the deletion");
    world.settle().await;
    world.remove(PVC);
    let status = world.settle().await;
    assert_eq!(status.builder_pod, first.builder_pod);
    assert_eq!((status.claim_name, status.artifacts), (None, vec![]));
    assert!(
        status
            .message
            .unwrap()
            .contains("was deleted. To build them again")
    );

    world.retry("after the deletion");
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Pending));
    assert!(world.pods()[0].ends_with(&status.builder_pod.unwrap()));
    assert!(world.object(PVC).is_some());
}

#[tokio::test]
async fn a_disk_image_without_a_cloud_config_warns_of_its_default_password() {
    let (_, status) = ready("{imageName: a, cloudImage: true}").await;
    assert_eq!(warning_reasons(&status), json!(["DefaultPassword"]));
    assert!(
        status
            .message
            .unwrap()
            .contains("1 warning in status.warnings")
    );
    for spec in [
        ISO,
        "{imageName: a, cloudImage: true, cloudConfigRef: {name: c}}",
    ] {
        assert_eq!(ready(spec).await.1.warnings, []);
    }
}

#[tokio::test]
async fn a_pod_security_rejection_names_the_namespace_label() {
    let denial = "pods \"my\" is forbidden: violates PodSecurity \"baseline:latest\": privileged";
    let body = json!({"kind": "Status", "code": 403, "reason": "Forbidden", "message": denial});
    let world = World::intercepting(ISO, move |call| {
        let is_pod = call.method == "POST" && call.path.ends_with("/pods");
        is_pod.then(|| Reply::Json(403, body.clone()))
    });
    world.reconcile().await;
    let message = world.settle().await.message.unwrap();
    let command =
        "kubectl label namespace shop --overwrite pod-security.kubernetes.io/enforce=privileged";
    assert!(message.ends_with(&format!("`{command}`.")), "{message}");
}

#[tokio::test]
async fn a_sidecar_hides_neither_a_failure_of_the_last_step_nor_a_stuck_step() {
    let (world, _) = building(ISO).await;
    world.report("Running", STEPS - 1, &failed(1, "Error", "no space left"));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Error));

    let sidecar = "importers: [{name: s, image: s, restartPolicy: Always}]";
    let (world, _) = building(&format!("{{imageName: a, iso: true, {sidecar}}}")).await;
    world.report(
        "Pending",
        1,
        &json!({"waiting": {"reason": "ImagePullBackOff"}}),
    );
    world.change_pod(|pod| {
        pod["status"]["initContainerStatuses"][0]["state"] = running();
        pod["metadata"]["creationTimestamp"] = json!(at(-1801));
    });
    assert_eq!(status::reason(&world.settle().await), BuildReason::Stuck);
}

#[tokio::test]
async fn an_owner_reference_with_only_the_right_uid_proves_nothing() {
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
async fn the_finished_builder_pod_does_not_keep_a_deleted_claim() {
    let (world, first) = ready(ISO).await;
    assert_ne!(
        world.reconcile().await.1,
        Next::OnChange,
        "claims are not watched"
    );
    world.change(PVC, |pvc| {
        pvc["metadata"]["deletionTimestamp"] = json!(at(0));
    });
    let status = world.settle().await;
    assert_eq!(world.pods(), [""; 0]);
    assert_eq!(
        (status.phase, status.builder_pod),
        (first.phase, first.builder_pod)
    );
}

#[tokio::test]
async fn a_build_is_finished_by_its_push_and_keeps_its_files_if_that_fails() {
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
