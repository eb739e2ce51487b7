//! Reads how far a Pod is, what it waits for, and why it has ended. Pure.

use api_types::osartifact::StepStatus;
use console::strip_ansi_codes;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::names::cut_text;

/// Limit in bytes for a message of Kubernetes or of a tool. A whole template error fits.
const MAX_MESSAGE_BYTES: usize = 1024;
/// Waiting reasons of a container that is about to be created.
const EXPECTED: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// The reason of containerd for a container that a reboot has ended.
const LOST: &str = "Unknown";
/// Time after which a Pod without a sandbox counts as ended. After a reboot, the kubelet leaves it
/// as it is.
const MAX_STANDSTILL: SignedDuration = SignedDuration::from_secs(60);

/// Returns the phase of the Pod, or an empty text if it has none yet.
pub(crate) fn phase(pod: &Pod) -> &str {
    let status = pod.status.as_ref();
    status
        .and_then(|status| status.phase.as_deref())
        .unwrap_or_default()
}

/// Returns the statuses of the init containers, then of the main containers.
fn statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| {
        let first = status.init_container_statuses.iter().flatten();
        first.chain(status.container_statuses.iter().flatten())
    })
}

fn terminated(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.as_ref()?.terminated.as_ref()
}

fn runs(status: &ContainerStatus) -> bool {
    let state = status.state.as_ref();
    state.is_some_and(|state| state.running.is_some())
}

/// Reports whether a container of the Pod runs or has run.
fn has_begun(pod: &Pod) -> bool {
    statuses(pod).any(|status| runs(status) || terminated(status).is_some())
}

/// Returns the termination message of a container that has succeeded.
pub(crate) fn message_of<'a>(pod: &'a Pod, container: &str) -> Option<&'a str> {
    let status = statuses(pod).find(|status| status.name == container)?;
    let ended = terminated(status).filter(|ended| ended.exit_code == 0)?;
    Some(ended.message.as_deref().unwrap_or_default().trim())
}

/// Returns the steps that have started, and the current one, such as `3/6 build-iso`. Leaves out
/// importers that run as sidecars, because they end after the steps.
pub(crate) fn steps(pod: &Pod) -> (Vec<StepStatus>, Option<String>) {
    let spec = pod.spec.iter();
    let all = spec.flat_map(|spec| {
        let first = spec.init_containers.iter().flatten();
        first.chain(&spec.containers)
    });
    let all = all.filter(|container| container.restart_policy.as_deref() != Some("Always"));
    let names: Vec<&str> = all.map(|container| &*container.name).collect();
    let mut steps = Vec::new();
    let mut succeeded = 0;
    for name in &names {
        let Some(status) = statuses(pod).find(|status| status.name == *name) else {
            break;
        };
        let state = status.state.as_ref();
        let running = state.and_then(|state| state.running.as_ref());
        let ended = terminated(status);
        let started = running.map(|running| &running.started_at);
        let Some(started) = started.or(ended.map(|ended| &ended.started_at)) else {
            break;
        };
        steps.push(StepStatus {
            name: (*name).to_owned(),
            started_at: started.clone(),
            finished_at: ended.and_then(|ended| ended.finished_at.clone()),
        });
        succeeded += usize::from(ended.is_some_and(|ended| ended.exit_code == 0));
    }
    let current = names.get(succeeded);
    let current = current.map(|name| format!("{}/{} {name}", succeeded + 1, names.len()));
    (steps, current)
}

/// Returns what has ended the Pod from outside, if anything did: a drain, an eviction, a deletion,
/// a reboot, or a node that did not take it.
pub(crate) fn interruption(pod: &Pod, now: Timestamp) -> Option<String> {
    let name = pod.name_any();
    let condition = |wanted: &str, is: &str| {
        let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == wanted && condition.status == is)
    };
    if let Some(evicted) = condition("DisruptionTarget", "True") {
        let reason = evicted.reason.as_deref().unwrap_or("Evicted");
        let why = with_reason(evicted.message.as_deref(), reason);
        return Some(format!("the Pod {name} was evicted: {why}"));
    }
    if pod.metadata.deletion_timestamp.is_some() {
        return Some(format!("the Pod {name} was deleted"));
    }
    if phase(pod) == "Failed" && statuses(pod).next().is_none() {
        return Some(format!("the node refused the Pod {name}: {}", failure(pod)));
    }
    let is_lost = |status: &ContainerStatus| {
        terminated(status).is_some_and(|ended| ended.reason.as_deref() == Some(LOST))
    };
    let sandbox = condition("PodReadyToStartContainers", "False");
    let lost = sandbox.and_then(|condition| condition.last_transition_time.as_ref());
    let stands_still = lost.is_some_and(|since| now.duration_since(since.0) >= MAX_STANDSTILL)
        && has_begun(pod)
        && !has_ended(pod);
    (stands_still || statuses(pod).any(is_lost))
        .then(|| format!("the node of the Pod {name} was restarted"))
}

/// Reports whether the Pod has ended, so that none of its containers will run again.
pub(crate) fn has_ended(pod: &Pod) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// Returns why a Pod failed: the words of Kubernetes, or the end of the output of its container.
pub(crate) fn failure(pod: &Pod) -> String {
    let container = statuses(pod).find_map(|status| {
        let ended = terminated(status).filter(|ended| ended.exit_code != 0)?;
        Some(exit(&status.name, ended))
    });
    let whole = pod.status.as_ref().and_then(|status| {
        let reason = status.reason.as_deref()?;
        Some(with_reason(status.message.as_deref(), reason))
    });
    let causes: Vec<String> = whole.into_iter().chain(container).collect();
    if causes.is_empty() {
        return "the Pod failed without a reason; its node may be gone".to_owned();
    }
    causes.join("; ")
}

/// Returns how a container ended, and the last words of its program.
fn exit(container: &str, ended: &ContainerStateTerminated) -> String {
    let reason = ended.reason.as_deref().filter(|reason| *reason != "Error");
    let reason = reason
        .map(|reason| format!(" ({reason})"))
        .unwrap_or_default();
    let message = strip_ansi_codes(ended.message.as_deref().unwrap_or_default());
    let output = message.trim();
    let start = output.len().saturating_sub(MAX_MESSAGE_BYTES);
    let last = &output[output.ceil_char_boundary(start)..];
    // Kubernetes does not report output that may quote values of a Secret.
    let last = if last.is_empty() { "see its log" } else { last };
    format!(
        "{container} exited with {}{reason}: {last}",
        ended.exit_code
    )
}

/// Returns what keeps the containers of a Pod from starting, as its status says it.
pub(crate) fn obstacle(pod: &Pod) -> Option<String> {
    if let Some(why) = unscheduled(pod) {
        return Some(format!("no node takes the Pod {}: {why}", pod.name_any()));
    }
    statuses(pod).find_map(|status| {
        let waiting = status.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        if EXPECTED.contains(&reason) {
            return None;
        }
        // The end of the last run explains why the container waits for another one.
        let last = status.last_state.as_ref();
        if let Some(ended) = last.and_then(|state| state.terminated.as_ref()) {
            return Some(format!("{} ({reason})", exit(&status.name, ended)));
        }
        let why = with_reason(waiting.message.as_deref(), reason);
        Some(format!("{} cannot start: {why}", status.name))
    })
}

/// Returns why no node takes the Pod, if that is so.
pub(crate) fn unscheduled(pod: &Pod) -> Option<String> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let condition = conditions
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")?;
    let reason = condition.reason.as_deref().unwrap_or("Unschedulable");
    Some(with_reason(condition.message.as_deref(), reason))
}

/// Returns since when nothing of the Pod has run, or `None` while a container runs.
pub(crate) fn idle_since(pod: &Pod) -> Option<Timestamp> {
    if statuses(pod).any(runs) && pod.metadata.deletion_timestamp.is_none() {
        return None;
    }
    let ended = statuses(pod).filter_map(|status| {
        let mut states = status.last_state.iter().chain(&status.state);
        let ended = states.find_map(|state| state.terminated.as_ref()?.finished_at.as_ref());
        Some(ended?.0)
    });
    let created = pod.metadata.creation_timestamp.iter();
    let times = created.chain(&pod.metadata.deletion_timestamp);
    ended.chain(times.map(|time| time.0)).max()
}

/// The cause that Events give for a wait.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Explanation {
    /// An image is being downloaded. The container runtime ends a download that makes no progress.
    Download(String),
    /// A problem that persists.
    Problem(String),
}

/// Returns the explanation of the latest Event about an object. Once the first container of a Pod
/// has run, only a download explains the wait, because older Events name causes that are over.
pub(crate) fn explanation(events: &[Event], pod: Option<&Pod>) -> Option<Explanation> {
    let last = |event: &&Event| {
        let series = event
            .series
            .as_ref()
            .map(|series| &series.last_observed_time.0);
        let single = event.deprecated_last_timestamp.as_ref().map(|time| &time.0);
        let times = series
            .or(single)
            .or(event.event_time.as_ref().map(|time| &time.0));
        times.copied()
    };
    let is_reason = |event: &Event, reason: &str| event.reason.as_deref() == Some(reason);
    let text = |event: &Event| {
        let reason = event.reason.as_deref().unwrap_or_default();
        with_reason(event.note.as_deref(), reason)
    };
    let latest = events.iter().max_by_key(last)?;
    if is_reason(latest, "Pulling") {
        return Some(Explanation::Download(text(latest)));
    }
    // The Event of a claim without a storage class is not a warning.
    let is_problem = |event: &&Event| {
        event.type_.as_deref() == Some("Warning") || is_reason(event, "FailedBinding")
    };
    let problem = events.iter().filter(is_problem).max_by_key(last)?;
    (!pod.is_some_and(has_begun)).then(|| Explanation::Problem(text(problem)))
}

/// Returns a message of Kubernetes, followed by its reason.
fn with_reason(message: Option<&str>, reason: &str) -> String {
    let message = message.unwrap_or_default().trim().trim_end_matches('.');
    if message.is_empty() {
        return reason.to_owned();
    }
    format!("{} ({reason})", cut_text(message, MAX_MESSAGE_BYTES))
}
