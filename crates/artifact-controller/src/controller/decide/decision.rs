//! The outcome of the `decide` stage: the API writes to make, and the status to store after them.
//! Pure.

use api_types::names::ANNOTATION_RETRY;
use api_types::osartifact::{ArtifactPhase, BuildReason, OSArtifact, OSArtifactStatus};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use crate::controller::state::observed::Observed;
use crate::controller::state::status;

/// What one reconcile does.
pub(crate) struct Decision<'a> {
    /// The status to write after the actions.
    pub(crate) status: OSArtifactStatus,
    pub(crate) actions: Vec<Action<'a>>,
    pub(crate) activity: Activity,
    artifact: &'a OSArtifact,
    now: Timestamp,
}

/// A write to the API server. Each is safe to repeat.
pub(crate) enum Action<'a> {
    CreatePvc(Box<PersistentVolumeClaim>),
    CreatePod(Box<Pod>),
    CreateJob(Box<Job>),
    DeletePod(&'a Pod),
    DeleteJob(&'a Job),
    /// Deletes a PVC that has never had a volume.
    DeleteUnboundPvc(&'a PersistentVolumeClaim),
    /// Lets the PVC outlive the OSArtifact.
    RetainPvc(&'a PersistentVolumeClaim),
    SetJobTtl {
        job: &'a Job,
        seconds: i32,
    },
}

/// What the OSArtifact is doing, ordered by how soon it must be reconciled again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// Nothing happens until the user changes something.
    Finished,
    /// The build is finished, but its Pods would block a deletion of the PVC.
    HoldingPvc,
    /// A container is running.
    Running,
    /// The API server has rejected an object, which is tried again.
    Rejected,
    /// The controller waits for an object to start or to be deleted.
    Waiting,
}

impl<'a> Decision<'a> {
    /// Returns the decision to do nothing, and to mark the current spec as observed.
    pub(crate) fn new(observed: &Observed<'a>) -> Self {
        let artifact = observed.artifact;
        let mut status = artifact.status.clone().unwrap_or_default();
        status.observed_generation = artifact.metadata.generation;
        Self {
            status,
            actions: Vec::new(),
            activity: Activity::Finished,
            artifact,
            now: observed.now,
        }
    }

    /// Sets the phase with its reason and message.
    pub(crate) fn set_phase(&mut self, phase: ArtifactPhase, reason: BuildReason, message: &str) {
        status::set_phase(&mut self.status, phase, reason, message, self.now);
    }

    /// Sets the `Error` phase. The controller does not retry by itself, so the message says how to.
    pub(crate) fn fail(&mut self, reason: BuildReason, cause: &str) {
        let retry = self.retry_command();
        let message = format!("{cause} To try again, edit the spec or run `{retry}`.");
        self.set_phase(ArtifactPhase::Error, reason, &message);
    }

    /// Returns the command that requests a retry.
    pub(crate) fn retry_command(&self) -> String {
        format!(
            "kubectl annotate osartifact {} -n {} --overwrite {ANNOTATION_RETRY}=$(date +%s)",
            self.artifact.name_any(),
            self.artifact.namespace().unwrap_or_default()
        )
    }
}
