//! Reads from a Pod's status how far it is, what blocks it, and why it has failed. Pure.

use api_types::PodExt as _;
use api_types::osartifact::StepStatus;
use k8s_openapi::api::core::v1::{
    Container, ContainerStateTerminated, ContainerStatus, Pod, PodCondition,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::names::truncate;

use crate::worker::tools::last_error::last_error;

/// Maximum length of a message from Kubernetes.
const MAX_MESSAGE_BYTES: usize = 1024;
/// Waiting reasons of a container that is starting normally.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// containerd's reason for a container that was killed by a reboot.
const LOST: &str = "Unknown";
/// A Pod that has had no sandbox for this long counts as lost. After a node reboots, the kubelet
/// leaves the Pod in that state.
const MAX_WITHOUT_SANDBOX: SignedDuration = SignedDuration::from_secs(60);

/// A Pod whose own containers have exited, while a container that a webhook has injected runs on.
pub(crate) struct HeldBySidecar<'a> {
    /// The name of the injected container.
    pub(crate) sidecar: &'a str,
    /// When the last of the Pod's own containers exited.
    pub(crate) since: Timestamp,
    /// Whether all of them exited with 0.
    pub(crate) has_succeeded: bool,
}

/// Returns `true` if a container of the Pod is running or has run.
pub(crate) fn has_started(pod: &Pod) -> bool {
    pod.statuses()
        .any(|status| is_running(status) || terminated(status).is_some())
}

/// Returns `true` if the Pod or its main container has failed. The phase alone is not enough,
/// because an injected sidecar keeps the Pod in phase Running.
pub(crate) fn has_failed(pod: &Pod, main_container: &str) -> bool {
    let exit = status_of(pod, main_container).and_then(terminated);
    pod.phase() == Some("Failed") || exit.is_some_and(|exit| exit.exit_code != 0)
}

/// Returns the termination message of a container that has succeeded.
pub(crate) fn success_message<'a>(pod: &'a Pod, container: &str) -> Option<&'a str> {
    let exit = terminated(status_of(pod, container)?).filter(|exit| exit.exit_code == 0)?;
    Some(exit.message.as_deref().unwrap_or_default().trim())
}

/// Returns the termination message of a container, whatever its exit code.
pub(crate) fn termination_message<'a>(pod: &'a Pod, container: &str) -> Option<&'a str> {
    terminated(status_of(pod, container)?)?.message.as_deref()
}

/// Returns the steps that have started, in order.
pub(crate) fn started_steps(pod: &Pod) -> Vec<StepStatus> {
    let started = |name: &str| {
        let status = status_of(pod, name)?;
        let running = status.state.as_ref()?.running.as_ref();
        let exit = terminated(status);
        let started_at = running.map(|running| &running.started_at);
        Some(StepStatus {
            name: name.to_owned(),
            started_at: started_at.or(exit.map(|exit| &exit.started_at))?.clone(),
            finished_at: exit.and_then(|exit| exit.finished_at.clone()),
        })
    };
    step_names(pod).into_iter().map_while(started).collect()
}

/// Returns the first step that has not succeeded, such as `3/6 build-iso`.
pub(crate) fn current_step(pod: &Pod) -> Option<String> {
    let names = step_names(pod);
    let index = names
        .iter()
        .position(|name| success_message(pod, name).is_none())?;
    Some(format!("{}/{} {}", index + 1, names.len(), names[index]))
}

/// Returns what has stopped the Pod from outside, if anything has: an eviction, a deletion, a
/// reboot, or a kubelet that did not admit it.
pub(crate) fn interruption(pod: &Pod, now: Timestamp) -> Option<String> {
    let name = pod.name_any();
    if let Some(disruption) = condition(pod, "DisruptionTarget", "True") {
        let reason = disruption.reason.as_deref().unwrap_or("Evicted");
        let cause = with_reason(disruption.message.as_deref(), reason);
        return Some(format!("The Pod {name} was evicted: {cause}."));
    }
    if pod.is_terminating() {
        return Some(format!("The Pod {name} was deleted."));
    }
    if pod.phase() == Some("Failed") && pod.statuses().next().is_none() {
        return Some(format!(
            "The node rejected the Pod {name}. {}",
            failure(pod)
        ));
    }
    let is_lost = |status: &ContainerStatus| {
        terminated(status).is_some_and(|exit| exit.reason.as_deref() == Some(LOST))
    };
    let no_sandbox = condition(pod, "PodReadyToStartContainers", "False");
    let since = no_sandbox.and_then(|condition| condition.last_transition_time.as_ref());
    let has_lost_sandbox = since
        .is_some_and(|since| now.duration_since(since.0) >= MAX_WITHOUT_SANDBOX)
        && has_started(pod)
        && !pod.is_terminal();
    (has_lost_sandbox || pod.statuses().any(is_lost))
        .then(|| format!("The node of the Pod {name} was restarted."))
}

/// Returns why a Pod has failed: the reason from Kubernetes, and its container's last error.
pub(crate) fn failure(pod: &Pod) -> String {
    let from_kubernetes = pod.status.as_ref().and_then(|status| {
        let reason = status.reason.as_deref()?;
        let cause = with_reason(status.message.as_deref(), reason);
        Some(format!("The Pod failed: {cause}."))
    });
    let from_container = failed_container(pod).map(|(name, exit)| describe_exit(name, exit));
    let causes: Vec<String> = from_kubernetes.into_iter().chain(from_container).collect();
    if causes.is_empty() {
        return "The Pod failed without a reason. Its node may be gone.".to_owned();
    }
    causes.join(" ")
}

/// Returns a space and a sentence with the command that prints the failed container's log, or
/// nothing if no container has failed.
pub(crate) fn log_hint(pod: &Pod) -> String {
    let name = pod.name_any();
    let namespace = pod.namespace().unwrap_or_default();
    failed_container(pod).map_or_else(String::new, |(container, _)| {
        format!(" For the log, run `kubectl logs {name} -c {container} -n {namespace}`.")
    })
}

/// Returns what keeps the containers of a Pod from starting, according to its status.
pub(crate) fn blocker(pod: &Pod) -> Option<String> {
    if let Some(cause) = unschedulable(pod) {
        return Some(format!(
            "The Pod {} cannot be scheduled: {cause}.",
            pod.name_any()
        ));
    }
    pod.statuses().find_map(|status| {
        let waiting = status.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        if STARTING.contains(&reason) {
            return None;
        }
        // The previous exit explains a crash loop.
        let previous = status.last_state.as_ref();
        if let Some(exit) = previous.and_then(|state| state.terminated.as_ref()) {
            return Some(format!(
                "{} It restarts ({reason}).",
                describe_exit(&status.name, exit)
            ));
        }
        let cause = with_reason(waiting.message.as_deref(), reason);
        Some(format!("Container {} cannot start: {cause}.", status.name))
    })
}

/// Returns why the Pod cannot be scheduled, if that is so.
pub(crate) fn unschedulable(pod: &Pod) -> Option<String> {
    let condition = condition(pod, "PodScheduled", "False")?;
    let reason = condition.reason.as_deref().unwrap_or("Unschedulable");
    Some(with_reason(condition.message.as_deref(), reason))
}

/// Returns the time since which the Pod has had no running container, or `None` while one is
/// running. Native sidecars do not count, because they also run while everything else is stuck.
pub(crate) fn idle_since(pod: &Pod) -> Option<Timestamp> {
    let is_working = step_names(pod)
        .into_iter()
        .filter_map(|name| status_of(pod, name))
        .any(is_running);
    if is_working && !pod.is_terminating() {
        return None;
    }
    let exits = pod.statuses().filter_map(|status| {
        status
            .last_state
            .iter()
            .chain(&status.state)
            .find_map(|state| state.terminated.as_ref()?.finished_at.as_ref())
    });
    pod.metadata
        .creation_timestamp
        .iter()
        .chain(&pod.metadata.deletion_timestamp)
        .chain(exits)
        .map(|time| time.0)
        .max()
}

/// Returns the sidecar that keeps the Pod running although all of `own` have exited for good.
pub(crate) fn held_by_sidecar<'a>(pod: &'a Pod, own: &[Container]) -> Option<HeldBySidecar<'a>> {
    let exits: Vec<_> = own
        .iter()
        .map(|container| terminated(status_of(pod, &container.name)?))
        .collect::<Option<_>>()?;
    let has_succeeded = exits.iter().all(|exit| exit.exit_code == 0);
    let restart_policy = pod.restart_policy();
    if pod.is_terminal() || !has_succeeded && restart_policy != Some("Never") {
        return None;
    }
    let last_exit = exits
        .iter()
        .filter_map(|exit| exit.finished_at.as_ref())
        .max()?;
    Some(HeldBySidecar {
        sidecar: &pod.app_statuses().find(|status| is_running(status))?.name,
        since: last_exit.0,
        has_succeeded,
    })
}

/// Returns a message from Kubernetes, followed by its reason.
pub(crate) fn with_reason(message: Option<&str>, reason: &str) -> String {
    let message = message.unwrap_or_default().trim().trim_end_matches('.');
    if message.is_empty() {
        return reason.to_owned();
    }
    format!("{} ({reason})", truncate(message, MAX_MESSAGE_BYTES))
}

/// Returns a sentence with how the container exited, and its last error.
fn describe_exit(container: &str, exit: &ContainerStateTerminated) -> String {
    let code = exit.exit_code;
    let how = match exit.reason.as_deref() {
        None | Some("Error") => format!("failed with exit code {code}"),
        Some("OOMKilled") => "ran out of memory (OOMKilled)".to_owned(),
        Some(reason) => format!("failed with exit code {code} ({reason})"),
    };
    match exit.message.as_deref().and_then(last_error) {
        Some(error) => format!(
            "Container {container} {how}: {}.",
            error.trim_end_matches('.')
        ),
        None => format!("Container {container} {how}."),
    }
}

/// Returns the first container that has failed. Native sidecars come last, because they are killed
/// when another container fails.
fn failed_container(pod: &Pod) -> Option<(&str, &ContainerStateTerminated)> {
    step_names(pod)
        .into_iter()
        .filter_map(|name| status_of(pod, name))
        .chain(pod.statuses())
        .find_map(|status| {
            let exit = terminated(status).filter(|exit| exit.exit_code != 0)?;
            Some((&*status.name, exit))
        })
}

/// Returns the names of the containers in the order in which they start, without native sidecars.
fn step_names(pod: &Pod) -> Vec<&str> {
    pod.spec
        .iter()
        .flat_map(|spec| {
            spec.init_containers
                .iter()
                .flatten()
                .chain(&spec.containers)
        })
        .filter(|container| container.restart_policy.as_deref() != Some("Always"))
        .map(|container| &*container.name)
        .collect()
}

fn status_of<'a>(pod: &'a Pod, container: &str) -> Option<&'a ContainerStatus> {
    pod.statuses().find(|status| status.name == container)
}

fn terminated(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.as_ref()?.terminated.as_ref()
}

fn is_running(status: &ContainerStatus) -> bool {
    let state = status.state.as_ref();
    state.is_some_and(|state| state.running.is_some())
}

fn condition<'a>(pod: &'a Pod, type_: &str, status: &str) -> Option<&'a PodCondition> {
    pod.condition(type_)
        .filter(|condition| condition.status == status)
}
