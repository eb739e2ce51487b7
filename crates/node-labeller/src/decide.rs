//! Chooses the next step of a node's detection. Pure functions.

use std::time::Duration;

use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kairos_host::boot::BootState;
use tokio::time::Instant;

use crate::detections::{Detected, Detection};
use crate::node::{self, Due};
use crate::pod::{self, Mounts};
use crate::values::{BOOT_STATE, Values};

/// Timeout for a detection Pod. On a slow link, pulling its image takes minutes.
pub(crate) const POD_TIMEOUT: Duration = Duration::from_mins(10);

/// The state that a decision is based on.
#[derive(Debug)]
pub(crate) struct Observed {
    pub(crate) node: Node,
    pub(crate) detection: Option<Detection>,
    /// The Pod of a running detection. It is read from the API server, so `None` during a running
    /// detection means that the Pod is gone.
    pub(crate) pod: Option<Pod>,
    /// The wall-clock time, to compare with the record on the Node.
    pub(crate) now: Timestamp,
    /// The monotonic time, for the Pod's timeout.
    pub(crate) instant: Instant,
}

/// The next step of a detection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// No detection is needed now, so leave the queue or release the slot. Contains the time until
    /// the next detection, or `None` if only a change of the Node can make one necessary.
    Idle(Option<Duration>),
    /// Wait for a slot.
    Enqueue,
    /// Create the Pod, replacing any previous one.
    StartPod(Mounts),
    /// Wait for the Pod, at most for this time.
    AwaitPod(Duration),
    /// Delete the Pod, and keep this result.
    Finish(Detected),
    /// Write this result to the Node.
    Label(Detected),
    /// Delete the Pod, and discard the detection.
    Cancel,
}

/// Returns the next step.
pub(crate) fn decide(observed: &Observed) -> Action {
    let node = &observed.node;
    match &observed.detection {
        // A result from before a reboot may describe another system.
        Some(Detection::Running { boot_id, .. } | Detection::Finished { boot_id, .. })
            if boot_id != node.boot_id().unwrap_or_default() || node::is_disabled(node) =>
        {
            Action::Cancel
        }
        Some(Detection::Running { mounts, since, .. }) => {
            let age = observed.instant.saturating_duration_since(*since);
            check_pod(observed.pod.as_ref(), *mounts, age)
        }
        Some(Detection::Finished { detected, .. }) => Action::Label(detected.clone()),
        Some(Detection::Admitted) => if_due(observed, Action::StartPod(Mounts::Basic)),
        Some(Detection::Queued) | None => if_due(observed, Action::Enqueue),
    }
}

fn if_due(observed: &Observed, action: Action) -> Action {
    match node::next_detection(&observed.node, observed.now) {
        Due::Now => action,
        Due::After(delay) => Action::Idle(Some(delay)),
        Due::Never => Action::Idle(None),
    }
}

fn check_pod(pod: Option<&Pod>, mounts: Mounts, age: Duration) -> Action {
    let Some(pod) = pod else {
        return Action::Finish(Err("another client deleted the Pod".to_owned()));
    };
    match pod::report(pod) {
        // With Trusted Boot, the kernel command line does not reveal the boot state, so a second
        // Pod reads the marker files.
        Some(Ok(values)) if mounts == Mounts::Basic && has_unknown_boot_state(&values) => {
            Action::StartPod(Mounts::WithMarkers)
        }
        Some(report) => Action::Finish(report.map_err(|error| format!("{error:#}"))),
        None if age < POD_TIMEOUT => Action::AwaitPod(POD_TIMEOUT.saturating_sub(age)),
        None => Action::Finish(Err(format!(
            "the Pod has not finished within {} minutes: {}",
            POD_TIMEOUT.as_secs() / 60,
            pod::wait_reason(pod)
        ))),
    }
}

fn has_unknown_boot_state(values: &Values) -> bool {
    let state = values.get(BOOT_STATE);
    state.is_some_and(|state| state == BootState::Unknown.as_ref())
}
