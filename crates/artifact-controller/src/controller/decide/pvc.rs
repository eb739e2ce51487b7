//! Manages the PVC that the controller creates for the built files.

use api_types::names::{ANNOTATION_VOLUME_HASH, LABEL_ARTIFACT};
use api_types::osartifact::{OSArtifact, WarningReason};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use operator_runtime::owners::is_owned_by;
use serde_json::{Value, json};

use super::{Action, Activity, Decision};
use crate::controller::objects::metadata::label_value;
use crate::controller::objects::{self, is_retained};
use crate::controller::state::observed::Observed;
use crate::controller::state::status;
use crate::plan::Plan;

/// The state of the PVC, as far as it matters to a builder Pod that has not started.
pub(super) enum PvcState<'a> {
    /// The Pod can use the PVC, or the spec names another volume.
    Usable,
    Missing,
    Terminating(&'a PersistentVolumeClaim),
    /// The PVC was never bound, and `spec.volume` has changed since it was created.
    Outdated(&'a PersistentVolumeClaim),
    /// The PVC does not belong to this OSArtifact.
    Foreign(&'a PersistentVolumeClaim),
}

pub(super) fn state<'a>(observed: &'a Observed<'_>, plan: &Plan) -> PvcState<'a> {
    let artifact = observed.artifact;
    match &observed.pvc {
        _ if plan.files.volume.is_some() => PvcState::Usable,
        None => PvcState::Missing,
        Some(pvc) if observed.live_pvc().is_none() => PvcState::Terminating(pvc),
        Some(pvc) if !is_ours(pvc, artifact) => PvcState::Foreign(pvc),
        Some(pvc) if observed.is_pvc_never_bound() && is_outdated(pvc, artifact) => {
            PvcState::Outdated(pvc)
        }
        Some(_) => PvcState::Usable,
    }
}

/// Returns the name of the PVC with the files. `None` for another kind of volume.
pub(super) fn name(artifact: &OSArtifact) -> Option<String> {
    let source = artifact.files_volume().persistent_volume_claim;
    source.map(|source| source.claim_name)
}

/// Runs in every phase. Retains the PVC on request, warns about edits that cannot take effect, and
/// removes the files from the status if the PVC was deleted.
pub(super) fn maintain<'a>(decision: &mut Decision<'a>, observed: &'a Observed<'_>, plan: &Plan) {
    if let Some(pvc) = &observed.pvc
        && is_retained(observed.artifact)
        && is_owned_by(pvc, observed.artifact)
    {
        decision.actions.push(Action::RetainPvc(pvc));
    }
    warn_if_not_updated(decision, observed, plan);
    if matches!(
        state(observed, plan),
        PvcState::Missing | PvcState::Terminating(_)
    ) {
        decision.status.claim_name = None;
        decision.status.artifacts.clear();
    }
}

/// Deletes the Pods and Jobs of a finished build if its PVC is being deleted. Kubernetes keeps a
/// PVC for as long as any Pod refers to it, even a completed Pod.
pub(super) fn release<'a>(decision: &mut Decision<'a>, observed: &'a Observed<'_>, plan: &Plan) {
    match state(observed, plan) {
        PvcState::Terminating(_) => {
            let pods = observed.builder_pods().map(Action::DeletePod);
            let jobs = observed.jobs.iter().map(Action::DeleteJob);
            decision.actions.extend(pods.chain(jobs));
        }
        PvcState::Usable if plan.files.volume.is_none() => {
            decision.activity = Activity::HoldingPvc;
        }
        _ => {}
    }
}

/// Warns if `spec.volume` was edited after the PVC was bound, unless the same edit was made to the
/// PVC.
pub(super) fn warn_if_not_updated(
    decision: &mut Decision<'_>,
    observed: &Observed<'_>,
    plan: &Plan,
) {
    let artifact = observed.artifact;
    let stale = observed.live_pvc().filter(|pvc| {
        plan.files.volume.is_none()
            && !observed.is_pvc_never_bound()
            && is_outdated(pvc, artifact)
            && !contains(&json!(pvc.spec), &json!(objects::pvc(artifact).spec))
    });
    let warning = stale.map(|pvc| {
        format!(
            "The edit of spec.volume has no effect, because the claim {} is already bound. Edit \
             the claim too, or delete it with its files and retry.",
            pvc.name_any()
        )
    });
    status::set_warnings(
        &mut decision.status,
        WarningReason::ClaimNotUpdated,
        warning,
    );
}

/// Returns `true` if the PVC belongs to the OSArtifact. A retained PVC has no owner, so it is
/// recognized by its label.
fn is_ours(pvc: &PersistentVolumeClaim, artifact: &OSArtifact) -> bool {
    let label = label_value(&artifact.name_any());
    is_owned_by(pvc, artifact)
        || pvc.owner_references().is_empty() && pvc.labels().get(LABEL_ARTIFACT) == Some(&label)
}

/// Returns `true` if `spec.volume` has changed since the PVC was created. This compares hashes,
/// because the API server and webhooks modify the spec of a PVC. A PVC without a hash was not
/// created by this controller, and is never outdated.
fn is_outdated(pvc: &PersistentVolumeClaim, artifact: &OSArtifact) -> bool {
    let hash = pvc.annotations().get(ANNOTATION_VOLUME_HASH);
    hash.is_some_and(|hash| *hash != objects::volume_hash(artifact))
}

/// Returns `true` if every field of `part` has the same value in `whole`.
fn contains(whole: &Value, part: &Value) -> bool {
    match part.as_object() {
        Some(fields) => fields
            .iter()
            .all(|(name, value)| contains(&whole[name], value)),
        None => whole == part,
    }
}
