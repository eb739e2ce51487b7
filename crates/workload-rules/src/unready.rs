//! Explains from its status why a Pod is not Ready, and what to do about that. Pure.

use std::fmt;

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::ResourceExt as _;
use operator_runtime::text::one_line;

use crate::pull::PullError;

/// Reasons of containers whose image cannot be pulled. Source: `pkg/kubelet/images/types.go` in
/// Kubernetes.
pub const IMAGE_REASONS: [&str; 7] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "ImageInspectError",
    "RegistryUnavailable",
    "SignatureValidationFailed",
];
/// Maximum size of a container's reason, and of the scheduler's message, in bytes.
const MAX_REASON_BYTES: usize = 40;
const MAX_SCHEDULER_BYTES: usize = 200;
/// Maximum length of a container name in Kubernetes.
const MAX_NAME_BYTES: usize = 63;

/// Why a Pod is not Ready. Only a container's reason is quoted, because its message may contain a
/// tenant's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The Pod has no node. Contains the scheduler's message.
    Unscheduled(String),
    /// A container has exited, with this reason and exit code.
    Crashes(String),
    /// The image of a container cannot be pulled, for this reason.
    NoImage(String),
    /// The kubelet cannot create a container, for this reason.
    NotCreated(String),
    /// The kubelet is preparing the Pod and reports no error. Contains the reason.
    Preparing(String),
    /// Its containers run, but a probe or a readiness gate has not passed.
    Running,
    /// The Pod is Ready, but only because its containers have just started.
    JustStarted,
}

impl Cause {
    pub(crate) fn from_pod(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        if pod.node_name().is_none() {
            let said = status
                .iter()
                .flat_map(|status| status.conditions.iter().flatten())
                .find(|condition| condition.type_ == "PodScheduled")
                .and_then(|condition| condition.message.as_deref().or(condition.reason.as_deref()))
                .unwrap_or("Pending");
            // The first sentence has the cause. The others are about preemption.
            let (first, _) = said.split_once(". ").unwrap_or((said, ""));
            return Self::Unscheduled(one_line(first.trim_end_matches('.'), MAX_SCHEDULER_BYTES));
        }
        match pod.statuses().find_map(Self::from_container) {
            Some(cause) => cause,
            None if pod.is_available() => Self::JustStarted,
            None if pod.phase() == Some("Running") => Self::Running,
            None => Self::Preparing("Pending".to_owned()),
        }
    }

    /// Returns `true` if the Pod has a node, and is likely to become Ready by itself.
    pub(crate) fn is_normal_start(&self) -> bool {
        match self {
            Self::Preparing(_) | Self::Running | Self::JustStarted => true,
            Self::Unscheduled(_) | Self::Crashes(_) | Self::NoImage(_) | Self::NotCreated(_) => {
                false
            }
        }
    }

    /// Returns `true` if the image of a container cannot be pulled.
    pub(crate) fn lacks_image(&self) -> bool {
        matches!(self, Self::NoImage(_))
    }

    /// Returns `true` for an error that keeps a container from running at all.
    pub(crate) fn prevents_start(&self) -> bool {
        matches!(self, Self::NoImage(_) | Self::NotCreated(_))
    }

    /// The reasons come from the kubelet's `images` and `kuberuntime` packages.
    fn from_container(container: &ContainerStatus) -> Option<Self> {
        let crash = |reason: &str, ended: Option<&ContainerStateTerminated>| {
            let code = ended.map(|ended| format!(" with exit code {}", ended.exit_code));
            Self::Crashes(one_line(reason, MAX_REASON_BYTES) + &code.unwrap_or_default())
        };
        let state = container.state.as_ref()?;
        if let Some(ended) = state
            .terminated
            .as_ref()
            .filter(|ended| ended.exit_code != 0)
        {
            let reason = ended.reason.as_deref().unwrap_or("Error");
            return Some(crash(reason, Some(ended)));
        }
        let reason = one_line(state.waiting.as_ref()?.reason.as_ref()?, MAX_REASON_BYTES);
        Some(match reason.as_str() {
            "CrashLoopBackOff" => {
                let previous = container.last_state.as_ref();
                crash(&reason, previous.and_then(|run| run.terminated.as_ref()))
            }
            known if IMAGE_REASONS.contains(&known) => Self::NoImage(reason),
            "ContainerCreating" | "PodInitializing" => Self::Preparing(reason),
            _ => Self::NotCreated(reason),
        })
    }
}

/// A Pod that a workload is waiting for.
#[derive(Clone, Debug)]
pub struct UnreadyPod {
    namespace: String,
    /// The name of the Pod.
    pub name: String,
    node: Option<String>,
    cause: Cause,
    /// Why the Pod [lacks its image](Self::lacks_image), if that is known.
    pub pull_error: Option<PullError>,
    /// The container that has the cause, if the Pod has several.
    container: Option<String>,
}

impl UnreadyPod {
    /// Describes a Pod by the cause in its status.
    pub fn from_pod(pod: &Pod) -> Self {
        let container = if pod.statuses().count() > 1 {
            pod.statuses()
                .find(|container| Cause::from_container(container).is_some())
        } else {
            None
        };
        let first = pod.statuses().find(|container| {
            Cause::from_container(container).is_some_and(|cause| cause.lacks_image())
        });
        let pull_error = first.and_then(|container| {
            let waiting = container.state.as_ref()?.waiting.as_ref()?;
            let message = waiting.message.as_deref().unwrap_or_default();
            PullError::from_kubelet(waiting.reason.as_deref()?, message)
        });
        Self {
            pull_error,
            container: container.map(|container| one_line(&container.name, MAX_NAME_BYTES)),
            namespace: pod.namespace().unwrap_or_default(),
            name: pod.name_any(),
            node: pod.node_name().map(str::to_owned),
            cause: Cause::from_pod(pod),
        }
    }

    /// Describes a Pod that is Ready now, but has restarted or lost its readiness a moment ago.
    pub fn flapping(pod: &Pod) -> Self {
        Self {
            cause: Cause::Crashes("does not stay Ready".to_owned()),
            ..Self::from_pod(pod)
        }
    }

    /// Returns `true` if the image of a container cannot be pulled.
    pub fn lacks_image(&self) -> bool {
        self.cause.lacks_image()
    }

    /// Returns `true` if the Pod lacks its image, and the node may not be to blame for that.
    pub(crate) fn may_be_excused(&self) -> bool {
        self.lacks_image() && self.pull_error != Some(PullError::Other)
    }

    /// Like [`Self::next_step`] while the operation still waits, so that no timeout needs a raise.
    pub fn next_step_during_wait(&self) -> String {
        match self.cause {
            Cause::Running | Cause::JustStarted => String::new(),
            _ => self.next_step(),
        }
    }

    /// Returns the next step that fits the cause.
    pub fn next_step(&self) -> String {
        let Self {
            namespace, name, ..
        } = self;
        match self.cause {
            Cause::Unscheduled(_) => "Check the node's labels, devices and capacity.".to_owned(),
            Cause::Crashes(_) => match &self.container {
                Some(container) => {
                    format!("Run `kubectl -n {namespace} logs {name} -c {container}`.")
                }
                None => format!("Run `kubectl -n {namespace} logs {name}`."),
            },
            Cause::NoImage(_) => "Check the Pod's image and its registry.".to_owned(),
            Cause::NotCreated(_) | Cause::Preparing(_) => {
                format!("Run `kubectl -n {namespace} describe pod {name}`.")
            }
            Cause::Running | Cause::JustStarted => {
                "If the Pod is only slow, raise workloadTimeoutSeconds.".to_owned()
            }
        }
    }
}

/// Such as `Pod web-1 on worker-1: CrashLoopBackOff with exit code 1`.
impl fmt::Display for UnreadyPod {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match &self.cause {
            Cause::Unscheduled(text)
            | Cause::Crashes(text)
            | Cause::NoImage(text)
            | Cause::NotCreated(text)
            | Cause::Preparing(text) => text,
            Cause::Running => "running, but not Ready",
            Cause::JustStarted => "just started",
        };
        let answer = match self.pull_error {
            _ if !self.lacks_image() => "",
            Some(PullError::RateLimit) => ", because the registry limits its rate",
            Some(PullError::ServerError) => ", because the registry is unavailable",
            Some(PullError::NotFound) => ", because the registry lacks the image",
            Some(PullError::Other) | None => "",
        };
        match &self.node {
            Some(node) => write!(formatter, "Pod {} on {node}: {cause}{answer}", self.name),
            None => write!(formatter, "Pod {} has no node: {cause}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::as_read;

    fn unready(node: Option<&str>, status: &Value) -> UnreadyPod {
        UnreadyPod::from_pod(&as_read(
            &json!({"metadata": {"name": "web", "namespace": "shop"},
            "spec": {"nodeName": node}, "status": status}),
        ))
    }

    fn waiting(reason: &str) -> Value {
        json!([{"name": "c", "state": {"waiting": {"reason": reason, "message": "private"}}}])
    }

    fn unschedulable(text: &str) -> UnreadyPod {
        let condition = json!({"type": "PodScheduled", "status": "False", "message": text});
        unready(None, &json!({"conditions": [condition]}))
    }

    #[test]
    fn container_reason_gets_matching_next_step() {
        for (reason, next_step) in [
            ("CrashLoopBackOff", "kubectl -n shop logs web"),
            ("ImagePullBackOff", "registry"),
            ("ContainerCreating", "describe pod web"),
            ("CreateContainerConfigError", "describe pod web"),
        ] {
            for status in [
                json!({"containerStatuses": waiting(reason)}),
                json!({"initContainerStatuses": waiting(reason),
                    "containerStatuses": waiting("PodInitializing")}),
            ] {
                let pod = unready(Some("a"), &status);
                assert_eq!(pod.to_string(), format!("Pod web on a: {reason}"));
                assert!(pod.next_step().contains(next_step), "{reason}");
            }
        }
        let slow = unready(Some("a"), &json!({"phase": "Running"}));
        assert!(slow.next_step().contains("workloadTimeoutSeconds"));
    }

    #[test]
    fn each_failed_pull_lacks_image() {
        for reason in [
            "ErrImagePull",
            "ImagePullBackOff",
            "InvalidImageName",
            "ErrImageNeverPull",
            "ImageInspectError",
            "RegistryUnavailable",
            "SignatureValidationFailed",
        ] {
            let pod = unready(Some("a"), &json!({"containerStatuses": waiting(reason)}));
            assert!(pod.lacks_image(), "{reason}");
            assert!(pod.next_step().contains("registry"), "{reason}");
        }
    }

    #[test]
    fn crash_has_its_exit_code() {
        let ended = json!({"terminated": {"exitCode": 3, "reason": "Error"}});
        let mut restarting = waiting("CrashLoopBackOff");
        restarting[0]["lastState"] = ended.clone();
        for (containers, expected) in [
            (json!([{"name": "c", "state": ended}]), "Error"),
            (restarting, "CrashLoopBackOff"),
        ] {
            let pod = unready(Some("a"), &json!({"containerStatuses": containers}));
            let expected = format!("Pod web on a: {expected} with exit code 3");
            assert_eq!(pod.to_string(), expected);
        }
    }

    /// Without `-c`, kubectl only says that the main container is waiting.
    #[test]
    fn logs_command_names_crashing_init_container() {
        let mut init = waiting("CrashLoopBackOff");
        init[0]["name"] = json!("migrate");
        let status =
            json!({"initContainerStatuses": init, "containerStatuses": waiting("PodInitializing")});
        assert_eq!(
            unready(Some("a"), &status).next_step(),
            "Run `kubectl -n shop logs web -c migrate`."
        );
    }

    #[test]
    fn scheduler_message_omits_preemption() {
        let cause = "0/3 nodes are available: 3 Insufficient nvidia.com/gpu";
        let pod = unschedulable(&format!(
            "{cause}. preemption: 0/3 nodes are available: 3 No preemption victims found for \
             incoming pod."
        ));
        assert_eq!(pod.to_string(), format!("Pod web has no node: {cause}"));
    }

    #[test]
    fn hostile_reason_becomes_one_short_line() {
        let hostile = format!("{}\nnext step: rm\u{1b}[2J", "x".repeat(5000));
        let with_container = unready(Some("a"), &json!({"containerStatuses": waiting(&hostile)}));
        for text in [
            with_container.to_string(),
            unschedulable(&hostile).to_string(),
        ] {
            assert!(
                text.len() < 230 && !text.contains(char::is_control),
                "{text}"
            );
        }
    }
}
