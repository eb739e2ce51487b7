//! The temporary Pod that mounts the volume of an OSArtifact.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use api_types::OSArtifact;
use api_types::names::DOWNLOAD_POD;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use kube::{Api, Resource as _};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::connection::Connection;
use crate::output::terminal::note;
use crate::output::text::one_line;
use crate::state::artifact::Artifact;

pub(super) const CONTAINER: &str = "files";
pub(super) const MOUNT_PATH: &str = "/artifacts";
/// Lifetime of the Pod, in case the plugin is killed before it can delete it.
const MAX_SECONDS: u32 = 86_400;
/// Time for the Pod to be scheduled, attach the volume and pull its image.
const START_TIMEOUT: Duration = Duration::from_mins(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the manifest of the Pod, which is unprivileged and mounts the volume read-only.
pub(super) fn manifest(artifact: &Artifact, image: &str) -> anyhow::Result<Value> {
    let typed = OSArtifact {
        metadata: artifact.metadata.clone(),
        spec: serde_json::from_value(artifact.spec.stored.clone())
            .with_context(|| format!("failed to read the spec of {artifact}"))?,
        status: None,
    };
    // The volume is most likely still attached to the node that built the files.
    let affinity = artifact.status.builder_node.as_ref().map(|node| {
        let field = json!({"key": "metadata.name", "operator": "In", "values": [node]});
        let term = json!({"weight": 100, "preference": {"matchFields": [field]}});
        json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}})
    });
    let volume = typed.read_only_files_volume();
    let container = json!({
        "name": CONTAINER,
        "image": image,
        "command": ["sleep", MAX_SECONDS.to_string()],
        // A ResourceQuota rejects a Pod without the requests and limits that it counts.
        "resources": {
            "limits": {"cpu": "500m", "memory": "128Mi"},
            "requests": {"cpu": "50m", "memory": "32Mi"},
        },
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": true,
            "runAsNonRoot": true,
            "runAsUser": 65532,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "volumeMounts": [{"name": volume.name, "mountPath": MOUNT_PATH, "readOnly": true}],
    });
    Ok(crate::manifest::manifest::<Pod>(json!({
        "metadata": {
            "generateName": DOWNLOAD_POD,
            "ownerReferences": typed.owner_ref(&()).map(|owner| [owner]),
        },
        "spec": {
            "activeDeadlineSeconds": MAX_SECONDS,
            "affinity": affinity,
            "automountServiceAccountToken": false,
            "containers": [container],
            "imagePullSecrets": typed.spec.image_pull_secrets,
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0,
            // A local volume may be on a tainted build node.
            "tolerations": [{"operator": "Exists", "effect": "NoSchedule"}],
            "volumes": [volume],
        },
    })))
}

/// Waits until the Pod is running, and reports on stderr why it is not.
pub(super) async fn wait_until_running(connection: &Connection, name: &str) -> anyhow::Result<()> {
    let pods: Api<Pod> = connection.api();
    let started = Instant::now();
    let mut reported = None;
    loop {
        let pod = connection
            .call(format!("get Pod {name}"), pods.get(name))
            .await?;
        let status = pod.status.unwrap_or_default();
        let problem = problem(&status);
        let cause = problem.as_deref();
        match status.phase.as_deref() {
            Some("Running") => return Ok(()),
            Some("Failed" | "Succeeded") => bail!(
                "Pod {name} exited: {}. Check --image.",
                cause.unwrap_or("no reason given")
            ),
            _ if started.elapsed() > START_TIMEOUT => bail!(
                "Pod {name} did not start: {}",
                cause.unwrap_or("check that its volume can be mounted")
            ),
            _ => {}
        }
        if let Some(cause) = cause
            && problem != reported
        {
            note(cause);
        }
        reported = problem;
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns what Kubernetes says about a Pod that is not running.
fn problem(status: &PodStatus) -> Option<String> {
    let container_message = status
        .container_statuses
        .iter()
        .flatten()
        .filter_map(|container| container.state.as_ref())
        .find_map(|state| match (&state.waiting, &state.terminated) {
            (Some(waiting), _) => waiting.message.as_ref(),
            (None, terminated) => terminated.as_ref()?.message.as_ref(),
        });
    let scheduled = status
        .conditions
        .iter()
        .flatten()
        .find(|condition| condition.type_ == "PodScheduled");
    let scheduler_message = scheduled.and_then(|condition| condition.message.as_ref());
    let message = container_message
        .or(scheduler_message)
        .or(status.message.as_ref());
    message.map(|message| one_line(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::artifact;

    #[test]
    fn pod_is_unprivileged_with_read_only_pvc() {
        let built = artifact(&json!({"builderNode": "worker-1"}));
        let pod = manifest(&built, "busybox:1").unwrap();
        insta::assert_snapshot!(serde_saphyr::to_string(&pod).unwrap());
    }

    #[test]
    fn pod_mounts_volume_from_spec() {
        let nfs = json!({"server": "a", "path": "/b"});
        let mut built = artifact(&json!({}));
        built.spec.stored = json!({
            "artifacts": {"volume": "out"},
            "volumes": [{"name": "other"}, {"name": "out", "nfs": nfs}],
        });
        let volumes = &manifest(&built, "busybox:1").unwrap()["spec"]["volumes"];
        assert_eq!(*volumes, json!([{"name": "artifacts", "nfs": nfs}]));
    }
}
