//! What one reconcile knows about an OSArtifact and its objects. Pure.

use std::collections::BTreeMap;

use api_types::PodExt as _;
use api_types::names::{ANNOTATION_RETRY, DOWNLOAD_POD};
use api_types::osartifact::{BuildReason, OSArtifact};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt as _};
use operator_runtime::owners::is_owned_by;
use operator_runtime::untrusted::unreadable_reason;

use super::pod_status;

/// A Pod that has been idle for less than this is starting normally.
const NORMAL_START: SignedDuration = SignedDuration::from_secs(5);
/// Set by Kubernetes on a PVC once it has been bound.
const ANNOTATION_BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

/// An OSArtifact and its objects, as the API server had them at `now`.
pub(crate) struct Observed<'a> {
    pub(crate) artifact: &'a OSArtifact,
    pub(crate) now: Timestamp,
    /// The Pods with the OSArtifact's label, with any owner, sorted by name.
    pub(crate) pods: Vec<Pod>,
    /// The Jobs that the OSArtifact owns.
    pub(crate) jobs: Vec<Job>,
    /// The PVC with the name that the controller uses, with any owner.
    pub(crate) pvc: Option<PersistentVolumeClaim>,
    /// The Events about the [`Self::stalled_objects`], by UID.
    pub(crate) events: BTreeMap<String, Vec<Event>>,
    /// The objects that this reconcile failed to create, by name.
    pub(crate) rejections: BTreeMap<String, Rejection>,
}

/// Why an object cannot be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The object is invalid, so only an edit of the spec can help.
    Invalid(String),
    /// A later attempt may succeed.
    Temporary {
        /// The reason for the conditions.
        reason: BuildReason,
        message: String,
    },
}

impl Rejection {
    /// Returns the rejection for a name that someone else's object has.
    pub(crate) fn name_taken(kind: &str, name: &str) -> Self {
        Self::Temporary {
            reason: BuildReason::NameTaken,
            message: format!(
                "A {kind} named {name} exists, but does not belong to this OSArtifact. Delete it, \
                 or create the OSArtifact under another name."
            ),
        }
    }
}

/// The result of a Job.
pub(crate) enum JobResult {
    Complete,
    Failed { reason: String },
}

impl Observed<'_> {
    /// Returns the value of the retry annotation.
    pub(crate) fn retry(&self) -> Option<&String> {
        self.artifact.annotations().get(ANNOTATION_RETRY)
    }

    /// Returns `true` if the spec has changed since the status was written.
    pub(crate) fn is_spec_edited(&self) -> bool {
        let status = self.artifact.status.as_ref();
        status.and_then(|status| status.observed_generation) != self.artifact.metadata.generation
    }

    /// Returns the builder Pods of this and earlier builds, without the download Pods, which have
    /// the same owner. Any owner reference counts, because the Go operator does not mark the
    /// OSArtifact as the controller of its objects.
    pub(crate) fn builder_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods
            .iter()
            .filter(|pod| is_owned_by(*pod, self.artifact))
            .filter(|pod| pod.metadata.generate_name.as_deref() != Some(DOWNLOAD_POD))
    }

    /// Returns the Pods of a Job.
    pub(crate) fn pods_of<'b>(&'b self, job: &'b Job) -> impl Iterator<Item = &'b Pod> {
        self.pods.iter().filter(move |pod| is_owned_by(*pod, job))
    }

    /// Returns the PVC, unless it is missing or being deleted.
    pub(crate) fn live_pvc(&self) -> Option<&PersistentVolumeClaim> {
        let pvc = self.pvc.as_ref();
        pvc.filter(|pvc| pvc.metadata.deletion_timestamp.is_none())
    }

    /// Returns the PVC, if it is waiting for a volume. A PVC that has lost its volume is in phase
    /// `Lost`, and is not returned.
    pub(crate) fn unbound_pvc(&self) -> Option<&PersistentVolumeClaim> {
        self.live_pvc().filter(|pvc| {
            let phase = pvc
                .status
                .as_ref()
                .and_then(|status| status.phase.as_deref());
            // The placeholder for an unreadable PVC has no phase either, but that PVC may be bound.
            matches!(phase, None | Some("Pending")) && unreadable_reason(*pvc).is_none()
        })
    }

    /// Returns `true` if the PVC is known to hold no data. The phase alone does not show that,
    /// because the phase is written after the binding, and a PVC restored from a backup starts as
    /// `Pending`.
    pub(crate) fn is_pvc_never_bound(&self) -> bool {
        self.unbound_pvc().is_some_and(|pvc| {
            let volume = pvc
                .spec
                .as_ref()
                .and_then(|spec| spec.volume_name.as_deref());
            volume.is_none_or(str::is_empty)
                && !pvc.annotations().contains_key(ANNOTATION_BIND_COMPLETED)
        })
    }

    /// Returns the time since which an unfinished Pod has had no running container, or `None` if
    /// the Pod may still be starting normally.
    pub(crate) fn stalled_since(&self, pod: &Pod) -> Option<Timestamp> {
        if pod.is_terminal() {
            return None;
        }
        let since = pod_status::idle_since(pod)?;
        (self.now.duration_since(since) >= NORMAL_START).then_some(since)
    }

    /// Returns the objects that make no progress, and whose Events may say why.
    pub(crate) fn stalled_objects(&self) -> Vec<&ObjectMeta> {
        let mut stalled = Vec::new();
        let mut pods: Vec<&Pod> = self.builder_pods().collect();
        for job in self.jobs.iter().filter(|job| job_result(job).is_none()) {
            if self.pods_of(job).all(Pod::is_terminal) {
                stalled.push(&job.metadata);
            }
            pods.extend(self.pods_of(job));
        }
        pods.retain(|pod| self.stalled_since(pod).is_some());
        for pod in pods {
            match pod_status::unschedulable(pod) {
                Some(_) => stalled.extend(self.unbound_pvc().map(Resource::meta)),
                None => stalled.push(&pod.metadata),
            }
        }
        stalled
    }

    /// Returns the Events about one of the [`Self::stalled_objects`].
    pub(crate) fn events_of(&self, object: &impl Resource) -> &[Event] {
        let events = object
            .meta()
            .uid
            .as_ref()
            .and_then(|uid| self.events.get(uid));
        events.map_or(&[], Vec::as_slice)
    }
}

/// Returns the result of a Job, once it is certain. `FailureTarget` already counts as failed.
pub(crate) fn job_result(job: &Job) -> Option<JobResult> {
    job.status
        .as_ref()?
        .conditions
        .iter()
        .flatten()
        .filter(|condition| condition.status == "True")
        .find_map(|condition| match condition.type_.as_str() {
            "Complete" => Some(JobResult::Complete),
            "Failed" | "FailureTarget" => Some(JobResult::Failed {
                reason: condition.reason.clone().unwrap_or_default(),
            }),
            _ => None,
        })
}
