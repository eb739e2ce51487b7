//! Interprets Nodes, Jobs and Pods. Pure functions of the objects as the API server has them.

use api_types::agent::node_config::ConfigCode;
use api_types::agent::{OverridableCheck, StepResult, UpgradeCode};
use api_types::identifier;
use api_types::names::{AGENT_CONTAINER, CONTAINER_NAME, COPY_AGENT_CONTAINER, WATCHDOG_CONTAINER};
use api_types::{NodeExt as _, PodExt as _};
use console::strip_ansi_codes;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateTerminated, ContainerStatus, Node, Pod,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use k8s_openapi::jiff::SignedDuration;
use kube::Resource;
use workload_rules::unready::IMAGE_REASONS;

use crate::state::explanation::Explanation;
use crate::state::image::Pull;

/// Age at which the status explains why a Pod has not started. A Pod that the kubelet has given up
/// on is replaced at the same age.
pub(crate) const MIN_AGE: SignedDuration = SignedDuration::from_secs(15);

/// Reasons of terminated containers whose command did not exit by itself: the node rebooted while
/// it ran, or the runtime failed to start it. Sources: the CRI plugin of containerd, and
/// `pkg/kubelet/kubelet_pods.go` in Kubernetes.
const INTERRUPTED_REASONS: [&str; 3] = [REBOOT_REASONS[0], REBOOT_REASONS[1], "StartError"];
const REBOOT_REASONS: [&str; 2] = ["Unknown", "ContainerStatusUnknown"];
/// Prefix of the names of containers that only pull and check an image.
pub(crate) const IMAGE_CONTAINER: &str = "image-";
/// The `activeDeadlineSeconds` by which the controller ends a Job.
pub(crate) const DEADLINE_IN_THE_PAST: i64 = 1;
/// Maximum bytes of the output of a command in a message. The cause of a failure is at its end.
const MAX_OUTPUT_BYTES: usize = 512;

/// Returns the name of an object. It is empty only if no API server sent the object.
pub(crate) fn name(object: &impl Resource) -> &str {
    object.meta().name.as_deref().unwrap_or_default()
}

/// Drops the field managers of a Node that have not cordoned it. This saves memory, because the
/// controller caches all Nodes.
pub(crate) fn trim_node(node: &mut Node) {
    if let Some(managers) = &mut node.metadata.managed_fields {
        managers.retain(manages_cordon);
    }
    let status = node.status.as_mut();
    if let Some(resources) = status.and_then(|status| status.allocatable.as_mut()) {
        *resources = std::mem::take(resources)
            .into_iter()
            .filter(|(name, _)| is_device(name))
            .collect();
    }
}

/// Returns `true` for an extended resource, which has a domain other than that of Kubernetes.
pub(crate) fn is_device(resource: &str) -> bool {
    resource.contains('/') && !resource.contains("kubernetes.io/")
}

/// Drops the parts of one of this controller's Pods that only a drain reads.
pub(crate) fn trim_pod(pod: &mut Pod) {
    if let Some(spec) = &mut pod.spec {
        spec.init_containers = None;
        spec.volumes = None;
        spec.tolerations = None;
        spec.containers.clear();
    }
}

/// Returns the field managers of `spec.unschedulable`: the clients that have set the current
/// cordon.
pub(crate) fn cordon_managers(node: &Node) -> impl Iterator<Item = &str> {
    node.metadata
        .managed_fields
        .iter()
        .flatten()
        .filter(|entry| manages_cordon(entry))
        .map(|entry| entry.manager.as_deref().unwrap_or_default())
}

fn manages_cordon(entry: &ManagedFieldsEntry) -> bool {
    let fields = entry.fields_v1.as_ref();
    fields.is_some_and(|fields| fields.0["f:spec"].get("f:unschedulable").is_some())
}

/// Returns the value of one of our annotations.
pub(crate) fn annotation<'a>(object: &'a impl Resource, key: &str) -> Option<&'a str> {
    let annotations = object.meta().annotations.as_ref()?;
    annotations.get(key).map(String::as_str)
}

/// Returns the value of one of our labels. A value that is too long for a label is in an annotation
/// with the same key.
pub(crate) fn label<'a>(object: &'a impl Resource, key: &str) -> Option<&'a str> {
    let labels = object.meta().labels.as_ref()?;
    annotation(object, key).or_else(|| labels.get(key).map(String::as_str))
}

/// Returns a message if the node cannot run commands, because it is not a Linux machine.
pub(crate) fn unsuitable(node: &Node) -> Option<String> {
    let system = match node
        .info()
        .map_or("", |info| info.operating_system.as_str())
    {
        _ if node.is_virtual() => "a virtual kubelet",
        "" | "linux" => return None,
        other => other,
    };
    Some(format!(
        "The node runs {system}, and the command needs Linux."
    ))
}

/// The result of a Job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobResult<'a> {
    /// The command has succeeded.
    Succeeded,
    /// The command has failed, and no Pod of the Job is left that could run it.
    Failed {
        /// The reason of the Job controller, such as `BackoffLimitExceeded`.
        reason: &'a str,
        /// The message of the Job controller.
        message: &'a str,
    },
}

/// Returns the result of a Job, if it has one. The `FailureTarget` condition does not count,
/// because it is set before `Failed`, while Pods are still terminating.
pub(crate) fn job_result(job: &Job) -> Option<JobResult<'_>> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    let holds = |name: &str| {
        conditions
            .iter()
            .find(|condition| condition.type_ == name && condition.status == "True")
    };
    if holds("Complete").is_some() {
        return Some(JobResult::Succeeded);
    }
    let failed = holds("Failed")?;
    Some(JobResult::Failed {
        reason: failed.reason.as_deref().unwrap_or("Failed"),
        message: failed.message.as_deref().unwrap_or_default(),
    })
}

/// Returns `true` if the controller has ended the Job. Its result follows when no Pod is left.
pub(crate) fn is_ended(job: &Job) -> bool {
    let deadline = job
        .spec
        .as_ref()
        .and_then(|spec| spec.active_deadline_seconds);
    deadline == Some(DEADLINE_IN_THE_PAST)
}

/// The progress of a Pod that this controller has created.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Progress {
    /// The container `nodeop` has not started. Contains what the Pod waits for, if a container
    /// reports a reason.
    Starting(Option<WaitingContainer>),
    /// The container `nodeop` runs.
    Running,
    /// The container `nodeop` has succeeded. Contains its termination message.
    Succeeded(String),
    /// A container or the whole Pod has failed. Contains the cause.
    Failed(String),
}

/// A container that does not start.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WaitingContainer {
    /// `true` if its image cannot be pulled.
    pub is_image: bool,
    /// The reason and the message of the kubelet.
    pub message: String,
}

/// Returns the progress of the Pod. Only our own containers count, because a service mesh may have
/// added a container that never exits.
pub(crate) fn progress(pod: &Pod) -> Progress {
    let command = state(pod, CONTAINER_NAME);
    let ended = command.and_then(|state| state.terminated.as_ref());
    if let Some(failure) = failure(pod) {
        return Progress::Failed(failure);
    }
    match ended {
        Some(ended) => Progress::Succeeded(match explanation(ended) {
            Some(explanation) => last_part(&explanation.cause, MAX_OUTPUT_BYTES),
            None => output(ended),
        }),
        None if pod.phase() == Some("Succeeded") => Progress::Succeeded(String::new()),
        None if command.is_some_and(|state| state.running.is_some()) => Progress::Running,
        None => Progress::Starting(waiting_container(pod)),
    }
}

/// Returns `true` if the Pod failed for an external reason: the kubelet has stopped it, for example
/// because the node had no memory left, or another client has deleted it.
pub(crate) fn is_lost(pod: &Pod) -> bool {
    let restarts = pod.restart_policy();
    let reason = failed_container(pod)
        .or_else(|| Some(failed_injected_container(pod)?.1))
        .and_then(|failed| failed.reason.as_deref());
    let is_interrupted = reason.is_some_and(|reason| INTERRUPTED_REASONS.contains(&reason));
    pod.status.as_ref().is_some_and(|status| {
        if status.phase.as_deref() == Some("Failed") {
            status.reason.is_some()
                || is_interrupted
                || restarts == Some("OnFailure")
                || pod.is_terminating()
        } else {
            // The kubelet may report the container before the phase.
            is_interrupted && restarts != Some("OnFailure")
        }
    })
}

/// Returns the name of a running container that an admission webhook has added to the Pod. A native
/// sidecar is an init container, and does not count: the kubelet stops it.
pub(crate) fn running_sidecar(pod: &Pod) -> Option<&str> {
    let sidecar = pod.app_statuses().find(|container| {
        let state = container.state.as_ref();
        container.name != CONTAINER_NAME && state.is_some_and(|state| state.running.is_some())
    })?;
    Some(&sidecar.name)
}

fn failed_container(pod: &Pod) -> Option<&ContainerStateTerminated> {
    containers(pod)
        .filter_map(|container| container.state.as_ref()?.terminated.as_ref())
        .find(|ended| ended.exit_code != 0)
}

/// Parses the termination message of a container.
pub(crate) fn result(ended: &ContainerStateTerminated) -> StepResult {
    StepResult::from(&*strip_ansi_codes(
        ended.message.as_deref().unwrap_or_default(),
    ))
}

/// Returns the result of the container that has failed.
pub(crate) fn failed_result(pod: &Pod) -> Option<StepResult> {
    failed_container(pod).map(result)
}

/// Returns the text and the next step of a result that explains itself, as those of the node agent
/// do. The status has other fields for the report and the warning.
fn explanation(ended: &ContainerStateTerminated) -> Option<Explanation> {
    let result = result(ended);
    let is_complete = result.next_step.is_some()
        || result.code::<UpgradeCode>().is_some()
        || result.code::<ConfigCode>().is_some()
        || result.code::<OverridableCheck>().is_some();
    if !is_complete || result.text.is_empty() {
        return None;
    }
    Some(Explanation {
        cause: result.text,
        next_step: result.next_step,
    })
}

/// Returns the name and the terminated state of an injected init container that has kept our
/// containers from running.
fn failed_injected_container(pod: &Pod) -> Option<(&str, &ContainerStateTerminated)> {
    let has_run = state(pod, CONTAINER_NAME).is_some_and(|state| state.terminated.is_some());
    if pod.phase() != Some("Failed") || has_run || failed_container(pod).is_some() {
        return None;
    }
    pod.init_statuses()
        .filter_map(|container| {
            Some((
                container.name.as_str(),
                container.state.as_ref()?.terminated.as_ref()?,
            ))
        })
        .find(|(_, ended)| ended.exit_code != 0)
}

/// Like [`failure`], but as a sentence, or as the node agent has explained it.
/// `command` names the command, such as `preflight`.
pub(crate) fn describe_failure(command: &str, pod: &Pod) -> Option<Explanation> {
    let failure = failure(pod)?;
    Some(match failed_container(pod) {
        // The exit code is the runtime's, and the output is whatever was logged last.
        Some(ended) if REBOOT_REASONS.contains(&ended.reason.as_deref().unwrap_or_default()) => {
            format!("The {command} was interrupted, for example by a power cut").into()
        }
        Some(ended) => {
            explanation(ended).unwrap_or_else(|| format!("The {command} {failure}").into())
        }
        None => format!("The Pod of the {command} failed: {failure}").into(),
    })
}

/// Returns the containers that this controller has put into the Pod.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.statuses().filter(|found| {
        let name = found.name.as_str();
        [
            CONTAINER_NAME,
            AGENT_CONTAINER,
            COPY_AGENT_CONTAINER,
            WATCHDOG_CONTAINER,
        ]
        .contains(&name)
            || name.starts_with(IMAGE_CONTAINER)
    })
}

/// Returns the state of the container with this name.
pub(crate) fn state<'a>(pod: &'a Pod, container: &str) -> Option<&'a ContainerState> {
    let found = containers(pod).find(|found| found.name == container)?;
    found.state.as_ref()
}

/// Returns why the Pod has failed, if it has: the exit code and the last output of the container
/// that failed, or the reason of the kubelet.
pub(crate) fn failure(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    if let Some(reason) = &status.reason
        && status.phase.as_deref() == Some("Failed")
    {
        return Some(explained(reason, status.message.as_deref()));
    }
    if let Some((name, ended)) = failed_injected_container(pod) {
        let code = ended.exit_code;
        return Some(format!(
            "it did not start, because the injected init container {name} exited with {code}"
        ));
    }
    let failed = failed_container(pod)?;
    let reason = match failed.reason.as_deref() {
        None | Some("Error") => String::new(),
        Some(reason) => format!(" ({reason})"),
    };
    let exited = format!("exited with {}{reason}", failed.exit_code);
    let output = output(failed);
    Some(if output.is_empty() {
        exited
    } else {
        format!("{exited}: {output}")
    })
}

/// Returns the end of a container's output, without colors. A termination message has up to 4 KiB.
fn output(ended: &ContainerStateTerminated) -> String {
    let text = ended.message.as_deref().unwrap_or_default();
    last_part(strip_ansi_codes(text).trim(), MAX_OUTPUT_BYTES)
}

/// Returns the last `max` bytes of a text, marked with `…` if something is missing.
pub(crate) fn last_part(text: &str, max: usize) -> String {
    const MARK: &str = "…";
    if text.len() <= max {
        return text.to_owned();
    }
    let start = text.ceil_char_boundary(text.len() - max + MARK.len());
    format!("{MARK}{}", &text[start..])
}

/// Returns what a preflight Pod shows about the operation's image. Its first image container has
/// that image, and is the main container if there is no other.
pub(crate) fn pull(pod: &Pod) -> Pull<'_> {
    let named = |name: &str| containers(pod).find(|found| found.name == name);
    let Some(container) = named(&format!("{IMAGE_CONTAINER}0")).or_else(|| named(CONTAINER_NAME))
    else {
        return Pull::Pending;
    };
    let state = container.state.as_ref();
    let reason = state.and_then(|state| state.waiting.as_ref()?.reason.as_deref());
    if !container.image_id.is_empty() {
        Pull::Done(identifier(&container.image_id))
    } else if reason.is_some_and(|reason| IMAGE_REASONS.contains(&reason)) {
        Pull::Failing
    } else if state.is_some_and(|state| state.terminated.is_some()) {
        Pull::Unnamed
    } else {
        Pull::Pending
    }
}

/// Returns why the Pod does not start, if a container says so. `PodInitializing` and
/// `ContainerCreating` do not count, because they are part of a normal start.
fn waiting_container(pod: &Pod) -> Option<WaitingContainer> {
    let (reason, waiting) = containers(pod)
        .filter_map(|container| container.state.as_ref()?.waiting.as_ref())
        .filter_map(|waiting| Some((waiting.reason.as_deref()?, waiting)))
        .find(|(reason, _)| !matches!(*reason, "PodInitializing" | "ContainerCreating"))?;
    Some(WaitingContainer {
        is_image: IMAGE_REASONS.contains(&reason),
        message: explained(reason, waiting.message.as_deref()),
    })
}

/// Returns `REASON: MESSAGE`, or only the reason if there is no message.
pub(crate) fn explained(reason: &str, message: Option<&str>) -> String {
    match message.filter(|message| !message.is_empty()) {
        Some(message) => format!("{reason}: {}", last_part(message, MAX_OUTPUT_BYTES)),
        None => reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::slice;

    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{as_read, node};

    /// Returns a Pod whose containers have these names and states.
    fn pod(phase: &str, containers: &[(&str, Value)]) -> Pod {
        let containers: Vec<Value> = containers
            .iter()
            .map(|(name, state)| {
                json!({"name": name, "state": state, "image": "", "imageID": "", "ready": false,
                "restartCount": 0})
            })
            .collect();
        as_read(&json!({"status": {"phase": phase, "containerStatuses": containers}}))
    }

    fn ended(code: i32, reason: &str, message: &str) -> Value {
        json!({"terminated": {"exitCode": code, "reason": reason, "message": message}})
    }

    fn waiting(reason: &str) -> Value {
        json!({"waiting": {"reason": reason, "message": "why"}})
    }

    #[test]
    fn progress_ignores_injected_containers() {
        let seen = |phase: &str, containers: &[(&str, Value)]| {
            let progress = progress(&pod(phase, containers));
            format!("{progress:?}")
        };
        let creating = ("nodeop", waiting("ContainerCreating"));
        assert_eq!(seen("Pending", &[]), "Starting(None)");
        assert_eq!(
            seen("Pending", slice::from_ref(&creating)),
            "Starting(None)"
        );
        for (reason, is_image) in [("ErrImagePull", true), ("CreateContainerError", false)] {
            let waits = seen("Pending", &[creating.clone(), ("image-1", waiting(reason))]);
            let message = format!("{reason}: why");
            let expected = Progress::Starting(Some(WaitingContainer { is_image, message }));
            assert_eq!(waits, format!("{expected:?}"));
        }
        let running = json!({"running": {}});
        let mesh = ("mesh", running.clone());
        let broken_mesh = ("mesh", ended(1, "Error", "x"));
        assert_eq!(
            seen("Running", &[("nodeop", running), broken_mesh]),
            "Running"
        );
        let done = ("nodeop", ended(0, "Completed", "\u{1b}[1mdone\u{1b}[0m\n"));
        assert_eq!(seen("Running", &[done, mesh]), "Succeeded(\"done\")");
        let failed = seen("Failed", &[("nodeop", ended(3, "Error", "no space"))]);
        assert_eq!(failed, "Failed(\"exited with 3: no space\")");
        let killed = seen("Failed", &[("agent", ended(137, "OOMKilled", ""))]);
        assert_eq!(killed, "Failed(\"exited with 137 (OOMKilled)\")");
    }

    #[test]
    fn pod_is_lost_only_for_external_causes() {
        let failed = pod("Failed", &[("nodeop", ended(1, "Error", "broken"))]);
        assert!(!is_lost(&failed));
        for changes in [
            json!({"status": {"reason": "Evicted"}}),
            json!({"spec": {"containers": [], "restartPolicy": "OnFailure"}}),
            json!({"metadata": {"deletionTimestamp": "2027-01-15T08:00:00Z"}}),
        ] {
            let mut lost = serde_json::to_value(&failed).unwrap();
            fake_apiserver::merge(&mut lost, &changes);
            assert!(is_lost(&as_read(&lost)), "{changes}");
        }
        let evicted: Pod = as_read(
            &json!({"status": {"phase": "Failed", "reason": "Evicted", "message": "disk full"}}),
        );
        assert_eq!(failure(&evicted).as_deref(), Some("Evicted: disk full"));
    }

    #[test]
    fn job_result_requires_terminal_condition() {
        let job = |condition: &str, status: &str| -> Job {
            let condition =
                json!({"type": condition, "status": status, "reason": "R", "message": "m"});
            as_read(&json!({"status": {"conditions": [condition]}}))
        };
        let failed = JobResult::Failed {
            reason: "R",
            message: "m",
        };
        assert_eq!(
            job_result(&job("Complete", "True")),
            Some(JobResult::Succeeded)
        );
        assert_eq!(job_result(&job("Failed", "True")), Some(failed));
        assert_eq!(job_result(&job("Failed", "False")), None);
        assert_eq!(job_result(&job("FailureTarget", "True")), None);
        assert_eq!(job_result(&Job::default()), None);
    }

    #[test]
    fn control_plane_role_ignores_kubelet_labels() {
        for (labels, expected) in [
            (json!({"node-role.kubernetes.io/control-plane": ""}), true),
            (json!({"node-role.kubernetes.io/master": "true"}), true),
            (json!({"node-role.kubernetes.io/etcd": "true"}), true),
            (json!({"node.k0sproject.io/role": "control-plane"}), false),
            (json!({"node.k0sproject.io/role": "worker"}), false),
            (json!({}), false),
        ] {
            assert_eq!(node("a", &labels).is_control_plane(), expected, "{labels}");
        }
    }

    fn with_role(role: &str, conditions: &serde_json::Value) -> Node {
        let labels = json!({format!("node-role.kubernetes.io/{role}"): "true"});
        as_read(&json!({"metadata": {"labels": labels}, "status": {"conditions": conditions}}))
    }

    /// With `--disable-etcd`, k3s removes the label of a former member, but not its condition.
    #[test]
    fn etcd_condition_of_former_member_is_ignored() {
        let conditions = json!([
            {"type": "Ready", "status": "True"},
            {"type": "EtcdIsVoter", "status": "False", "reason": "NotAMember"},
        ]);
        let node = with_role("control-plane", &conditions);
        assert_eq!(node.serves_control_plane(), Ok(()));
    }

    #[test]
    fn etcd_non_voter_does_not_serve_control_plane() {
        let server = |ready: &str, voter: Option<&str>| -> Result<(), String> {
            let mut conditions =
                vec![json!({"type": "Ready", "status": ready, "message": "It stopped."})];
            conditions.extend(voter.map(|voter| json!({"type": "EtcdIsVoter", "status": voter})));
            with_role("etcd", &json!(conditions)).serves_control_plane()
        };
        assert_eq!(server("True", None), Ok(()));
        assert_eq!(server("True", Some("True")), Ok(()));
        assert!(
            server("True", Some("False"))
                .unwrap_err()
                .contains("EtcdIsVoter is False")
        );
        assert_eq!(
            server("Unknown", Some("True")),
            Err("It stopped".to_owned())
        );
        assert!(Node::default().serves_control_plane().is_err());
    }

    /// k3s writes these conditions in `pkg/etcd/etcd.go`.
    #[test]
    fn etcd_condition_is_quoted() {
        for (reason, message) in [
            (
                "Unhealthy",
                "etcd member has status errors: memberID:7 alarm:NOSPACE ",
            ),
            ("NotAMember", "Node is not a member of the etcd cluster"),
        ] {
            let conditions = json!([
                {"type": "Ready", "status": "True"},
                {"type": "EtcdIsVoter", "status": "False", "reason": reason, "message": message},
            ]);
            let node = with_role("etcd", &conditions);
            let cause = node.serves_control_plane().unwrap_err();
            let quote = format!("EtcdIsVoter is False: {}", message.trim_end());
            assert!(cause.ends_with(&quote), "{cause}");
        }
    }

    #[test]
    fn long_output_keeps_its_end() {
        assert_eq!(last_part("short", 5), "short");
        assert_eq!(last_part("0123456789", 7), "…6789");
        assert_eq!(last_part("ääääää", 8), "…ää");
    }
}
