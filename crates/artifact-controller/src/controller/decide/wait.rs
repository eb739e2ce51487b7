//! Explains what a Pod or a Job is waiting for, and tells a normal wait from one that is too long.

use api_types::osartifact::{ArtifactPhase, BuildReason};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

use crate::args::Settings;
use crate::controller::state::observed::Observed;
use crate::controller::state::pod_status::{self, with_reason};

/// Provisioning a volume, mounting it or terminating a Pod can take this long in a healthy cluster.
const NORMAL_WAIT: SignedDuration = SignedDuration::from_secs(60);

/// What a Pod or a Job is waiting for.
pub(super) struct Wait {
    pub(super) message: String,
    pub(super) severity: Severity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Shown in the status only.
    Normal,
    /// Also published as a Warning Event.
    Blocked,
    /// The progress deadline has passed.
    TimedOut,
}

impl Wait {
    /// Returns a wait that started at `since`.
    pub(super) fn since(
        message: String,
        since: Timestamp,
        observed: &Observed<'_>,
        settings: &Settings,
    ) -> Self {
        let waited = observed.now.duration_since(since);
        let severity = if waited.as_secs() >= settings.progress_deadline_seconds {
            Severity::TimedOut
        } else if waited >= NORMAL_WAIT {
            Severity::Blocked
        } else {
            Severity::Normal
        };
        Self { message, severity }
    }

    /// Returns the wait for an object that is being deleted, or is about to be.
    pub(super) fn for_deletion(
        kind: &str,
        object: &ObjectMeta,
        observed: &Observed<'_>,
        settings: &Settings,
    ) -> Self {
        let name = object.name.as_deref().unwrap_or_default();
        let message = format!("Waiting for the {kind} {name} to be deleted.");
        let since = object.deletion_timestamp.as_ref();
        let since = since.map_or(observed.now, |time| time.0);
        Self::since(message, since, observed, settings)
    }

    /// Returns what a Pod is waiting for, as Kubernetes reports it. `None` while it is running,
    /// finished or starting normally.
    pub(super) fn for_pod(pod: &Pod, observed: &Observed<'_>, settings: &Settings) -> Option<Self> {
        let since = observed.stalled_since(pod)?;
        let events = observed.events_of(pod);
        if let Some(pull) = latest(events.iter()).filter(|event| has_reason(event, "Pulling")) {
            // No deadline: the container runtime cancels a pull that makes no progress.
            return Some(Self {
                message: describe(pull) + ".",
                severity: Severity::Normal,
            });
        }
        let from_events = if pod_status::unschedulable(pod).is_some() {
            observed.unbound_pvc().and_then(|pvc| {
                let problem = latest_problem(observed.events_of(pvc))?;
                let name = pvc.name_any();
                Some(format!("The claim {name} is not bound: {problem}."))
            })
        } else if pod_status::has_started(pod) {
            // The Pod has started, so its Events describe problems that are over. The same is true
            // of the scheduler's Events below, once the Pod is scheduled.
            None
        } else {
            let current = events
                .iter()
                .filter(|event| !has_reason(event, "FailedScheduling"));
            latest_problem(current)
                .map(|problem| format!("The Pod {} cannot start: {problem}.", pod.name_any()))
        };
        let causes: Vec<String> = from_events
            .into_iter()
            .chain(pod_status::blocker(pod))
            .collect();
        let mut wait = Self::since(causes.join(" "), since, observed, settings);
        if causes.is_empty() {
            wait.message = format!("The Pod {} makes no progress.", pod.name_any());
            return (wait.severity == Severity::TimedOut).then_some(wait);
        }
        Some(wait)
    }

    /// Returns the reason for the conditions in this phase.
    pub(super) fn reason(&self, phase: ArtifactPhase) -> BuildReason {
        match (self.severity, phase) {
            (Severity::Normal, ArtifactPhase::Pending) => BuildReason::Pending,
            (Severity::Normal, _) => BuildReason::Running,
            (Severity::Blocked | Severity::TimedOut, _) => BuildReason::Waiting,
        }
    }

    /// Returns the message for giving up, if the progress deadline has passed.
    pub(super) fn timeout(&self, settings: &Settings) -> Option<String> {
        let minutes = settings.progress_deadline_seconds / 60;
        (self.severity == Severity::TimedOut).then(|| {
            format!(
                "{} The controller gave up after {minutes} min.",
                self.message
            )
        })
    }
}

/// Returns the latest problem that these Events report.
pub(super) fn latest_problem<'a>(events: impl IntoIterator<Item = &'a Event>) -> Option<String> {
    // The Event about a PVC without a StorageClass is not a Warning.
    let is_problem = |event: &&Event| {
        event.type_.as_deref() == Some("Warning") || has_reason(event, "FailedBinding")
    };
    latest(events.into_iter().filter(is_problem)).map(describe)
}

fn latest<'a>(events: impl Iterator<Item = &'a Event>) -> Option<&'a Event> {
    events.max_by_key(|event| {
        let series = event.series.as_ref();
        let repeated = series.map(|series| series.last_observed_time.0);
        let legacy = event.deprecated_last_timestamp.as_ref().map(|time| time.0);
        let first = event.event_time.as_ref().map(|time| time.0);
        repeated.or(legacy).or(first)
    })
}

fn has_reason(event: &Event, reason: &str) -> bool {
    event.reason.as_deref() == Some(reason)
}

fn describe(event: &Event) -> String {
    let reason = event.reason.as_deref().unwrap_or_default();
    with_reason(event.note.as_deref(), reason)
}
