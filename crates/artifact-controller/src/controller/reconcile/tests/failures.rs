//! Tests builds that fail, are interrupted, or whose Pod is rejected.

use super::*;

#[tokio::test]
async fn failed_step_is_reported_and_can_be_retried() {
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
async fn interruption_counts_once_and_keeps_pod_name() {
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
async fn only_invalid_pod_rejection_is_final() {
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
async fn message_has_last_error_and_log_command() {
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
async fn pod_security_rejection_names_namespace_label() {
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
async fn sidecar_hides_no_failed_or_stuck_step() {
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
