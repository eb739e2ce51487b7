//! Tests the artifact-controller as a process, with a real API server, scheduler and controller
//! manager. The tests write the status of builder Pods, as a kubelet would.

mod builds;
mod exporters;

use std::sync::Arc;

use api_types::osartifact::{ArtifactPhase, OSArtifact, OSArtifactStatus};
use e2e::cluster::{Cluster, ControlPlane};
use e2e::objects;
use e2e::operator::Spec;
use k8s_openapi::api::core::v1::{PersistentVolume, Pod};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

/// A namespace for one test.
type World = e2e::world::World<OSArtifact>;

/// A SHA-256 checksum as the worker reports it. [`SHA256`] is the same checksum as the status shows
/// it.
const DIGEST: &str = "q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s";
const SHA256: &str = "abababababababababababababababababababababababababababababababab";

/// Returns the cluster that the tests share, on which a controller runs.
async fn cluster() -> &'static Arc<Cluster> {
    static CLUSTER: OnceCell<Arc<Cluster>> = OnceCell::const_new();
    CLUSTER
        .get_or_init(async || {
            let (cluster, _) = Cluster::builder()
                .control_plane(ControlPlane::Full)
                .simulated_nodes(1)
                .stages(include_str!("stages.yaml"))
                .controllers(
                    [Spec::new("artifact-controller").arguments(["--worker-image=worker"])],
                )
                .start()
                .await
                .unwrap();
            cluster
        })
        .await
}

/// Creates an artifact. Its PVC can get only a volume that [`volume`] has created.
async fn build(world: &World, spec: &str) {
    let mut spec: Value = serde_saphyr::from_str(spec).unwrap();
    spec["volume"] = json!({"storageClassName": world.name()});
    let artifact = json!({"metadata": {"name": "my"}, "spec": spec});
    world.create::<OSArtifact>(artifact).await;
}

/// Creates a volume for the PVC of this namespace.
async fn volume(world: &World) {
    let volume = json!({
        "metadata": {"name": world.name()},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
            "storageClassName": world.name(),
            "hostPath": {"path": "/nowhere"}, "persistentVolumeReclaimPolicy": "Retain",
        },
    });
    objects::create(&Api::<PersistentVolume>::all(world.client.clone()), volume).await;
}

async fn phase(world: &World, phase: ArtifactPhase) -> OSArtifactStatus {
    world
        .until("my", &format!("{phase:?}"), |status| {
            status.phase == Some(phase)
        })
        .await
}

async fn message(world: &World, expected: &str) -> OSArtifactStatus {
    world
        .until("my", expected, |status| {
            let message = status.message.as_ref();
            message.is_some_and(|message| message.contains(expected))
        })
        .await
}

/// Waits for the builder Pod, and reports that this step runs. Without a step, reports that the Pod
/// has succeeded, and built an ISO image of twelve bytes.
async fn report(world: &World, step: Option<&str>) -> Pod {
    let pod = world
        .eventually("there is a builder Pod", async || {
            let pod = world.status("my").await.builder_pod?;
            world.api::<Pod>().get_opt(&pod).await.unwrap()
        })
        .await;
    let spec = pod.spec.as_ref().unwrap();
    let steps: Vec<&str> = spec
        .init_containers
        .iter()
        .flatten()
        .chain(&spec.containers)
        .map(|container| container.name.as_str())
        .collect();
    let now = step.map_or(steps.len(), |step| {
        steps.iter().position(|name| *name == step).unwrap()
    });
    let files = json!({"files": [[12, DIGEST]]}).to_string();
    let container = |(index, name): (usize, &&str)| {
        let message = if index + 1 == steps.len() {
            &*files
        } else {
            ""
        };
        let state = match index.cmp(&now) {
            std::cmp::Ordering::Less => json!({"terminated": {
                "exitCode": 0, "reason": "Completed", "message": message,
                "startedAt": "2026-01-01T00:00:00Z", "finishedAt": "2026-01-01T00:00:02Z",
            }}),
            std::cmp::Ordering::Equal => json!({"running": {"startedAt": "2026-01-01T00:00:02Z"}}),
            std::cmp::Ordering::Greater => json!({"waiting": {"reason": "PodInitializing"}}),
        };
        json!({
            "name": name, "image": "image", "imageID": "", "ready": false, "restartCount": 0,
            "state": state,
        })
    };
    let mut all: Vec<Value> = steps.iter().enumerate().map(container).collect();
    let main = all.pop();
    let phase = if step.is_some() {
        "Pending"
    } else {
        "Succeeded"
    };
    let status = json!({"phase": phase, "initContainerStatuses": all, "containerStatuses": [main]});
    objects::patch_status(&world.api::<Pod>(), &pod.name_any(), status).await
}
