//! What a drain needs to know about a single Pod. Pure.

use api_types::PodExt as _;
use api_types::nodeop::DrainOptions;
use k8s_openapi::api::core::v1::{Pod, Volume};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::untrusted;

use crate::health::{is_late, overdue};
use crate::owner::controller;

/// Maximum time after its eviction for which a Pod whose containers have exited delays a reboot.
/// The Pod may be stuck on a volume that cannot be unmounted, which only the reboot frees.
const MAX_AFTER_END: SignedDuration = SignedDuration::from_mins(3);
/// Annotation of a mirror Pod, which is the API server's copy of a static Pod.
pub(super) const ANNOTATION_MIRROR: &str = "kubernetes.io/config.mirror";
/// The cluster autoscaler's annotation that says whether a Pod can do without its local volumes.
pub(super) const ANNOTATION_SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// A Pod with the reason why it is still on the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemainingPod {
    /// `true` if the Pod may not leave now, or should be gone already.
    pub is_blocked: bool,
    /// The Pod, as `namespace/name`.
    pub pod: String,
    /// Why the Pod is still there, as the status shows it.
    pub why: String,
}

impl RemainingPod {
    /// For a Pod that may not leave now, or should be gone already.
    pub fn blocked(pod: &Pod, why: impl Into<String>) -> Self {
        Self {
            is_blocked: true,
            ..Self::new(pod, why)
        }
    }

    /// For a Pod that needs no attention.
    pub fn new(pod: &Pod, why: impl Into<String>) -> Self {
        Self {
            is_blocked: false,
            pod: full_name(pod),
            why: why.into(),
        }
    }
}

/// Drops the fields that a drain does not read. Returns `None` for a finished Pod, because the
/// kubelet limits the number of running Pods, but finished Pods can pile up.
pub fn trim_unless_finished(mut pod: Pod) -> Option<Pod> {
    if may_stay(&pod) {
        return None;
    }
    let read = [
        ANNOTATION_MIRROR,
        ANNOTATION_SAFE_TO_EVICT,
        untrusted::ANNOTATION_UNREADABLE,
    ];
    pod.annotations_mut()
        .retain(|key, _| read.contains(&key.as_str()));
    if let Some(spec) = &mut pod.spec {
        spec.containers = Vec::new();
        spec.init_containers = None;
    }
    if let Some(status) = &mut pod.status {
        status.message = None;
        status.init_container_statuses = None;
        for container in status.container_statuses.iter_mut().flatten() {
            container.last_state = None;
        }
    }
    Some(pod)
}

/// Returns `namespace/name`.
pub fn full_name(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any())
}

pub(super) fn is_daemon(pod: &Pod) -> bool {
    controller(&pod.metadata).is_some_and(|owner| owner.kind == "DaemonSet")
}

/// Returns the volumes in the Pod's spec.
pub fn volumes(pod: &Pod) -> impl Iterator<Item = &Volume> {
    pod.spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten())
}

/// Returns the namespace and name of each PVC of a Pod.
pub fn pvc_names(pod: &Pod) -> impl Iterator<Item = (String, String)> {
    let namespace = pod.namespace().unwrap_or_default();
    volumes(pod).filter_map(move |volume| {
        let pvc = volume.persistent_volume_claim.as_ref()?;
        Some((namespace.clone(), pvc.claim_name.clone()))
    })
}

/// Returns `true` if the Pod is in a terminal phase. None of its containers runs, so it may stay.
pub fn may_stay(pod: &Pod) -> bool {
    pod.is_terminal() && !pod.is_terminating()
}

/// Returns `true` if the Pod was deleted minutes ago, and still exists although all its containers
/// have exited.
pub(super) fn is_stuck_terminating(pod: &Pod, now: Timestamp) -> bool {
    let grace = SignedDuration::from_secs(grace_seconds(pod));
    all_containers_exited(pod)
        && overdue(pod, now).is_some_and(|overdue| overdue.saturating_add(grace) >= MAX_AFTER_END)
}

fn grace_seconds(pod: &Pod) -> i64 {
    pod.metadata
        .deletion_grace_period_seconds
        .unwrap_or_default()
}

/// Returns `true` if all containers of the Pod have terminated.
fn all_containers_exited(pod: &Pod) -> bool {
    let containers = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    containers.is_some_and(|containers| {
        containers
            .iter()
            .map(|container| container.state.as_ref())
            .all(|state| state.is_some_and(|state| state.terminated.is_some()))
    })
}

/// Returns what a terminating Pod is waiting for.
pub(super) fn explain_termination(pod: &Pod, options: &DrainOptions, now: Timestamp) -> String {
    let is_late = is_late(pod, now);
    let grace = grace_seconds(pod);
    let timeout = i64::from(options.timeout_seconds);
    let finalizers = pod.finalizers().join(", ");
    if is_late && finalizers.is_empty() {
        "it should have terminated: once nothing of it runs on the node, delete the Pod with \
         --force"
            .to_owned()
    } else if is_late {
        format!("it should have terminated, but still has finalizers: {finalizers}")
    } else if timeout > 0 && grace >= timeout {
        format!(
            "it may take {grace} s to end, so set spec.drainOptions.timeoutSeconds to a higher value"
        )
    } else {
        "terminating".to_owned()
    }
}
