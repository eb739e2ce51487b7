//! Tests exporters, with a simulated API server.

use api_types::osartifact::{ArtifactPhase, OSArtifactStatus};
use serde_json::{Value, json};

use crate::testing::{World, at};

const JOB: &str = "/apis/batch/v1/namespaces/shop/jobs/my-export-0";
const POD: &str = "/api/v1/namespaces/shop/pods/upload";

/// Returns a cluster in which the files are built, and the exporter has these fields.
pub(super) async fn exporting(fields: &str) -> World {
    let exporter =
        format!("{{{fields} template: {{spec: {{containers: [{{name: a, image: b}}]}}}}}}");
    let world = World::new(&format!(
        "{{imageName: a, iso: true, exporters: [{exporter}]}}"
    ));
    world.settle().await;
    world.report("Succeeded", 6, &Value::Null);
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Exporting), "{status:#?}");
    world
}

pub(super) fn change_job(world: &World, change: impl FnOnce(&mut Value)) {
    change(world.objects.lock().unwrap().objects.get_mut(JOB).unwrap());
}

/// Gives the Job a Pod whose own container exited `seconds` ago. A running one has a sidecar.
pub(super) fn add_pod(world: &World, phase: &str, exit_code: i32, seconds: i64) {
    let uid = world.object(JOB).unwrap()["metadata"]["uid"].take();
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "my-export-0", "uid": uid});
    let status = |name: &str, state: Value| {
        json!({
            "name": name, "image": "i", "imageID": "", "ready": false, "restartCount": 0,
            "state": state,
        })
    };
    let exit =
        json!({"exitCode": exit_code, "message": "connection refused", "finishedAt": at(-seconds)});
    let mut statuses = vec![status("a", json!({"terminated": exit}))];
    statuses.extend((phase == "Running").then(|| status("proxy", json!({"running": {}}))));
    let pod = json!({
        "metadata": {"name": "upload", "namespace": "shop", "ownerReferences": [owner]},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "a"}, {"name": "proxy"}]},
        "status": {"phase": phase, "containerStatuses": statuses},
    });
    world.change(POD, |stored| *stored = pod);
}

pub(super) async fn end(world: &World, condition: &str) -> OSArtifactStatus {
    change_job(world, |job| {
        job["status"] = json!({"conditions": [{"type": condition, "status": "True",
            "reason": "BackoffLimitExceeded"}]});
    });
    world.settle().await
}

#[tokio::test]
async fn expired_job_is_not_recreated() {
    let world = exporting("ttlSecondsAfterFinished: 60,").await;
    change_job(&world, |job| {
        assert!(job["spec"]["ttlSecondsAfterFinished"].is_null());
    });
    assert_eq!(
        end(&world, "Complete").await.phase,
        Some(ArtifactPhase::Ready)
    );
    change_job(&world, |job| {
        assert_eq!(job["spec"]["ttlSecondsAfterFinished"], 60);
    });
    world.remove(JOB);
    world.settle().await;
    assert_eq!(world.object(JOB), None);
}

#[tokio::test]
async fn retry_reruns_failed_exporter_without_rebuild() {
    let world = exporting("").await;
    let pod = world.pods();
    let uid = world.object(JOB).unwrap()["metadata"]["uid"].take();
    add_pod(&world, "Failed", 22, 10);
    let status = end(&world, "Failed").await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    let message = status.message.unwrap();
    let expected = "Exporter 0: Container a failed with exit code 22: connection refused. For the \
        log, run `kubectl logs upload -c a -n shop`. To try again";
    assert!(message.starts_with(expected), "{message}");
    world.remove(POD);
    world.retry("1");
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Exporting));
    assert_ne!(world.object(JOB).unwrap()["metadata"]["uid"], uid);
    assert_eq!(world.pods(), pod);
    assert_eq!(
        end(&world, "Complete").await.phase,
        Some(ArtifactPhase::Ready)
    );
    assert_eq!(world.pods(), pod);

    // Now that nothing is missing, a retry builds and exports again.
    world.retry("2");
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Pending));
    assert_eq!(world.object(JOB), None);
    world.report("Succeeded", 99, &Value::Null);
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Exporting));
}

#[tokio::test]
async fn edit_reruns_exporter_and_removal_stops_it() {
    let world = exporting("").await;
    end(&world, "Complete").await;
    let first = world.object(JOB).unwrap()["metadata"]["uid"].take();
    world.edit(|artifact| artifact["spec"]["exporters"][0]["backoffLimit"] = json!(1));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Exporting));
    assert_ne!(world.object(JOB).unwrap()["metadata"]["uid"], first);
    world.edit(|artifact| artifact["spec"]["exporters"] = json!([]));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Ready));
    assert_eq!(world.object(JOB), None);
}

#[tokio::test]
async fn job_without_pod_fails_at_deadline() {
    let world = exporting("").await;
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-6), "type": "Warning", "reason": "FailedCreate",
        "note": "exceeded quota",
    })];
    let status = world.settle().await;
    assert_eq!(
        status.message.unwrap(),
        "Exporter 0: The Job my-export-0 has no Pod: exceeded quota (FailedCreate)."
    );
    change_job(&world, |job| {
        job["metadata"]["creationTimestamp"] = json!(at(-1801));
    });
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    assert!(
        status
            .message
            .unwrap()
            .contains("exceeded quota (FailedCreate). The controller gave up after 30 min")
    );
}

#[tokio::test]
async fn injected_sidecar_does_not_block_result() {
    for (exit_code, phase) in [(0, ArtifactPhase::Ready), (22, ArtifactPhase::Error)] {
        let world = exporting("").await;
        add_pod(&world, "Running", exit_code, 10);
        assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Exporting));
        add_pod(&world, "Running", exit_code, 61);
        assert_eq!(world.reconcile().await.0.phase, Some(phase));
        assert!(world.object(JOB).is_some(), "the result is stored first");
        assert_eq!(world.settle().await.phase, Some(phase));
        assert_eq!(world.object(JOB), None, "the sidecar is stopped");
    }
}

#[tokio::test]
async fn sidecar_blocking_completions_fails_at_deadline() {
    let world = exporting("completions: 2,").await;
    for (seconds, phase) in [(61, ArtifactPhase::Exporting), (1801, ArtifactPhase::Error)] {
        add_pod(&world, "Running", 0, seconds);
        let status = world.settle().await;
        assert_eq!(status.phase, Some(phase));
        let message = status.message.unwrap();
        assert!(
            message.contains("The injected container proxy"),
            "{message}"
        );
    }
}
