//! Builds the detection Pod and interprets its status. Pure functions.

use anyhow::{Context as _, anyhow};
use api_types::PodExt as _;
use k8s_openapi::api::core::v1::{ContainerState, Node, Pod};
use kube::{Resource as _, ResourceExt as _};
use serde_json::{Value, json};

use crate::args::Args;
use crate::values::Values;

/// Label selector that matches all detection Pods.
pub(crate) const SELECTOR: &str = "app.kubernetes.io/name=node-labeller-detect";

/// Name of the container that reads the files.
const CONTAINER: &str = "detect";

/// Name, path and type of the hostPath volumes. /usr is mounted because files in /etc may link to
/// /usr/lib. /proc/cmdline is mounted because a container that runs in a virtual machine sees a
/// different kernel command line.
const VOLUMES: [(&str, &str, &str); 3] = [
    ("etc", "/etc", "Directory"),
    ("usr", "/usr", "Directory"),
    ("cmdline", "/proc/cmdline", "File"),
];
/// The directory that reveals the boot state with trusted boot. The kubelet creates it if it is
/// missing, so only Pods on Kairos nodes mount it.
const MARKERS: (&str, &str, &str) = ("run-cos", "/run/cos", "DirectoryOrCreate");

/// The host paths that a detection Pod mounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mounts {
    /// The release files and the kernel command line.
    Basic,
    /// Also the marker files of the boot state.
    WithMarkers,
}

/// Returns the name of a node's detection Pod. It is derived from the Node's UID, so two processes
/// never run two Pods on one node.
pub(crate) fn name(node_uid: &str) -> String {
    format!("detect-{node_uid}")
}

/// Returns the detection Pod for a node. It also starts on cordoned, tainted and full nodes. The
/// Node is its controller, so it is deleted with the Node, and a drain needs no `force` for it.
pub(crate) fn pod(node: &Node, mounts: Mounts, args: &Args) -> serde_json::Result<Pod> {
    let markers = (mounts == Mounts::WithMarkers).then_some(MARKERS);
    let volumes = VOLUMES.into_iter().chain(markers);
    let mounts = volumes.clone().map(|(name, path, _)| {
        json!({"name": name, "mountPath": format!("/host{path}"), "readOnly": true,
            "recursiveReadOnly": "IfPossible"})
    });
    let volumes = volumes.map(
        |(name, path, type_)| json!({"name": name, "hostPath": {"path": path, "type": type_}}),
    );
    serde_json::from_value(json!({
        "metadata": {
            "name": name(&node.uid().unwrap_or_default()),
            "namespace": args.detect_namespace,
            "labels": {
                "app.kubernetes.io/name": "node-labeller-detect",
                "app.kubernetes.io/managed-by": "node-labeller",
            },
            "ownerReferences": [node.controller_owner_ref(&())],
        },
        "spec": {
            "nodeName": node.name_any(),
            // A NoExecute taint also evicts Pods that are bound by `nodeName`.
            "tolerations": [{"operator": "Exists"}],
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "priorityClassName": args.priority_class_name,
            "imagePullSecrets": args.image_pull_secrets
                .iter()
                .map(|name| json!({"name": name}))
                .collect::<Value>(),
            "securityContext": {
                "runAsUser": 65_532,
                "runAsGroup": 65_532,
                "runAsNonRoot": true,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [{
                "name": CONTAINER,
                "image": args.detect_image,
                "imagePullPolicy": "IfNotPresent",
                "command": ["/node-labeller-detect"],
                // If the binary fails, the end of its log becomes the termination message.
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "securityContext": {
                    "allowPrivilegeEscalation": false,
                    "readOnlyRootFilesystem": true,
                    "capabilities": {"drop": ["ALL"]},
                },
                // Without explicit requests, the limit is the request, and a full node rejects
                // the Pod.
                "resources": {
                    "requests": {"cpu": "0", "memory": "0"},
                    "limits": {"memory": "64Mi"},
                },
                "volumeMounts": mounts.collect::<Value>(),
            }],
            "volumes": volumes.collect::<Value>(),
        },
    }))
}

/// Returns what the Pod has reported, or why it has failed. `None` if it has not finished.
pub(crate) fn report(pod: &Pod) -> Option<anyhow::Result<Values>> {
    let status = pod.status.as_ref()?;
    let end = container(pod).and_then(|state| state.terminated.as_ref());
    let (cause, message) = match end {
        Some(end) if end.exit_code == 0 => {
            let message = end.message.as_deref().unwrap_or_default();
            let report = serde_json::from_str(message);
            return Some(report.context("the Pod has reported an invalid result"));
        }
        Some(end) => (end.reason.as_ref(), end.message.as_ref()),
        None if status.phase.as_deref() == Some("Failed") => {
            (status.reason.as_ref(), status.message.as_ref())
        }
        None => return None,
    };
    Some(Err(anyhow!("the Pod failed: {}", text(cause, message))))
}

/// Returns why the Pod has not finished, as reported by the kubelet.
pub(crate) fn wait_reason(pod: &Pod) -> String {
    let waiting = container(pod).and_then(|state| state.waiting.as_ref());
    waiting.map_or_else(
        || "check the node's kubelet".to_owned(),
        |waiting| text(waiting.reason.as_ref(), waiting.message.as_ref()),
    )
}

/// Returns the state of our container. A service mesh, for example, may have injected others.
fn container(pod: &Pod) -> Option<&ContainerState> {
    let ours = pod.app_statuses().find(|status| status.name == CONTAINER)?;
    ours.state.as_ref()
}

/// Joins a reason and its message to one line.
fn text(reason: Option<&String>, message: Option<&String>) -> String {
    let texts: Vec<&str> = [reason, message]
        .into_iter()
        .flatten()
        .map(|text| text.trim())
        .collect();
    texts.join(": ").replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn pod_only_reads_host_files() {
        let metadata = json!({"name": "worker.example", "uid": "uid"});
        let node = serde_json::from_value(json!({"metadata": metadata})).unwrap();
        let args = [
            "node-labeller",
            "--detect-image=x:v1",
            "--image-pull-secret=secret",
        ];
        let built = pod(&node, Mounts::WithMarkers, &Args::parse_from(args)).unwrap();
        insta::assert_yaml_snapshot!(built);
        let volumes = pod(&node, Mounts::Basic, &Args::parse_from(args))
            .unwrap()
            .spec
            .unwrap()
            .volumes;
        assert_eq!(volumes.unwrap().len(), VOLUMES.len());
    }

    #[test]
    fn pod_reports_values_or_failure() {
        let status = |name: &str, state: &Value| {
            json!({"name": name, "image": "", "imageID": "", "ready": false,
            "restartCount": 0, "state": state})
        };
        let pod = |phase: &str, state: Value| -> Pod {
            let containers = [
                status("mesh", &json!({"running": {}})),
                status(CONTAINER, &state),
            ];
            serde_json::from_value(
                json!({"status": {"phase": phase, "containerStatuses": containers}}),
            )
            .unwrap()
        };
        let error = |pod: &Pod| format!("{:#}", report(pod).unwrap().unwrap_err());
        let terminated = |code: u8, message: &str| {
            pod(
                "Running",
                json!({"terminated":
            {"exitCode": code, "reason": "Error", "message": message}}),
            )
        };
        assert_eq!(
            report(&terminated(0, r#"{"id": "x"}"#)).unwrap().unwrap()["id"],
            "x"
        );
        assert!(error(&terminated(0, "x")).contains("invalid result"));
        assert_eq!(
            error(&terminated(1, "no space\nleft\n")),
            "the Pod failed: Error: no space left"
        );
        let mut rejected = pod("Failed", json!({}));
        rejected.status.as_mut().unwrap().reason = Some("OutOfpods".to_owned());
        assert_eq!(error(&rejected), "the Pod failed: OutOfpods");

        let waiting = pod(
            "Pending",
            json!({"waiting": {"reason": "ErrImagePull", "message": "no such host"}}),
        );
        assert!(report(&waiting).is_none());
        assert_eq!(wait_reason(&waiting), "ErrImagePull: no such host");
    }
}
