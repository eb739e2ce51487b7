//! Decides the next status of an OSArtifact, and the writes that it needs. Pure.
//!
//! A Pod or Job is only created if the stored status already names it, so a status that cannot be
//! written creates nothing.

mod builder;
mod decision;
mod exporters;
mod pvc;
mod wait;

use api_types::conditions::types;
use api_types::osartifact::{
    ArtifactPhase, BuildReason, ExporterPhase, ExporterStatus, OSArtifactStatus,
};
use operator_runtime::conditions;

use super::objects::builder_name;
use super::objects::exporter::run_hash;
use super::state::observed::Observed;
use super::state::status;
use crate::args::Settings;
use crate::plan::{InvalidSpec, Plan, plan};
pub(crate) use decision::{Action, Activity, Decision};
use wait::Wait;

/// Where an OSArtifact with a valid spec stands.
enum Stage {
    /// The Go operator has finished it, in this phase.
    Adopt(ArtifactPhase),
    /// It needs a new build.
    Start,
    /// The builder Pod with this name must exist and finish.
    Build(String),
    /// The files are built.
    Export,
    /// The build has failed, and no retry was requested.
    Failed,
}

/// Returns what to do about an OSArtifact.
pub(crate) fn decide<'a>(observed: &'a Observed<'_>, settings: &Settings) -> Decision<'a> {
    let mut decision = Decision::new(observed);
    let plan = match plan(observed.artifact, settings) {
        Ok(plan) => plan,
        Err(InvalidSpec(message)) => {
            reject_spec(&mut decision, observed, &message);
            return decision;
        }
    };
    pvc::maintain(&mut decision, observed, &plan);
    match stage(observed, &plan, &decision.status) {
        Stage::Adopt(phase) => adopt(&mut decision, observed, &plan, phase),
        Stage::Start => start_build(&mut decision, observed, settings, &plan),
        Stage::Build(name) => builder::decide(&mut decision, observed, settings, &plan, &name),
        Stage::Export | Stage::Failed => {}
    }
    // This also runs in the reconcile that finishes the build, so that an OSArtifact without
    // exporters goes straight to Ready.
    if status::is_built(&decision.status) {
        exporters::decide(&mut decision, observed, settings);
    }
    // Releasing the PVC may delete the Pods and Jobs. Wait until the status has stored their
    // result, which would otherwise be lost.
    let is_stored = observed.artifact.status.as_ref() == Some(&decision.status);
    if is_stored && decision.activity == Activity::Finished {
        pvc::release(&mut decision, observed, &plan);
    }
    decision.status.rebuild = plan.rebuild;
    if let Some(retry) = observed.retry() {
        decision.status.last_handled_retry = Some(retry.clone());
    }
    decision
}

fn stage(observed: &Observed<'_>, plan: &Plan, status: &OSArtifactStatus) -> Stage {
    let Some(name) = &status.builder_pod else {
        // The Go operator writes a phase, but no conditions.
        let is_ours = conditions::find(&status.conditions, types::BUILT).is_some();
        return match status.phase {
            Some(phase @ (ArtifactPhase::Ready | ArtifactPhase::Error)) if !is_ours => {
                Stage::Adopt(phase)
            }
            _ => Stage::Start,
        };
    };
    let retry = observed.retry();
    let is_retry_since = |last: &Option<String>| retry.is_some() && retry != last.as_ref();
    if *name != builder_name(observed.artifact, plan, status.retry.as_deref()) {
        Stage::Start
    } else if status::is_built(status) {
        // While an exporter is running or has failed, a retry is meant for the exporters, unless
        // their files are gone.
        let needs_build = status.phase == Some(ArtifactPhase::Ready)
            || status::are_files_lost(observed.artifact, status);
        if needs_build && is_retry_since(&status.last_handled_retry) {
            return Stage::Start;
        }
        Stage::Export
    } else if status.phase != Some(ArtifactPhase::Error) {
        Stage::Build(name.clone())
    } else if observed.is_spec_edited() || is_retry_since(&status.retry) {
        Stage::Start
    } else {
        Stage::Failed
    }
}

/// Reports an invalid spec, and stops a build in progress. The files of a finished build are kept,
/// because they are valid again if the edit is undone.
fn reject_spec<'a>(decision: &mut Decision<'a>, observed: &'a Observed<'_>, message: &str) {
    if !status::is_built(&decision.status) {
        decision.status.builder_pod = None;
        delete_previous_build(decision, observed);
    }
    decision.set_phase(ArtifactPhase::Error, BuildReason::InvalidSpec, message);
}

/// Takes over the result of the Go operator without building again.
fn adopt(decision: &mut Decision<'_>, observed: &Observed<'_>, plan: &Plan, phase: ArtifactPhase) {
    let retry = observed.retry().cloned();
    let name = builder_name(observed.artifact, plan, retry.as_deref());
    if phase == ArtifactPhase::Ready {
        decision.status.exporters = (0..)
            .zip(observed.artifact.spec.exporters.iter().flatten())
            .map(|(index, exporter)| ExporterStatus {
                index,
                hash: run_hash(exporter, &name, retry.as_deref()),
                retry: retry.clone(),
                phase: ExporterPhase::Succeeded,
                message: None,
            })
            .collect();
        decision.status.claim_name = pvc::name(observed.artifact);
        decision.set_phase(ArtifactPhase::Ready, BuildReason::Adopted, "");
    } else {
        let message = match decision.status.message.as_deref() {
            None | Some("") => "The build failed under the Go operator.".to_owned(),
            Some(cause) => format!("The build failed under the Go operator: {cause}."),
        };
        decision.fail(BuildReason::Adopted, &message);
    }
    decision.status.builder_pod = Some(name);
    decision.status.retry = retry;
}

/// Resets the status, and names the next builder Pod once the previous build's objects are gone.
fn start_build<'a>(
    decision: &mut Decision<'a>,
    observed: &'a Observed<'_>,
    settings: &Settings,
    plan: &Plan,
) {
    let previous = std::mem::take(&mut decision.status);
    decision.status = OSArtifactStatus {
        observed_generation: previous.observed_generation,
        conditions: previous.conditions,
        last_handled_retry: previous.last_handled_retry,
        // The files stay in the volume until the new ones are complete.
        artifacts: previous.artifacts,
        claim_name: previous.claim_name,
        ..OSArtifactStatus::default()
    };
    pvc::warn_if_not_updated(decision, observed, plan);
    decision.activity = Activity::Waiting;

    delete_previous_build(decision, observed);
    let pod = observed.builder_pods().map(|pod| ("Pod", &pod.metadata));
    let job = observed.jobs.iter().map(|job| ("Job", &job.metadata));
    if let Some((kind, object)) = pod.chain(job).next() {
        // This wait has no timeout, because the new build must not write to the volume while the
        // previous one may still be running.
        let wait = Wait::for_deletion(kind, object, observed, settings);
        let phase = ArtifactPhase::Pending;
        return decision.set_phase(phase, wait.reason(phase), &wait.message);
    }
    let retry = observed.retry().cloned();
    let name = builder_name(observed.artifact, plan, retry.as_deref());
    let message = format!("Creating the builder Pod {name}.");
    decision.status.builder_pod = Some(name);
    decision.status.retry = retry;
    decision.set_phase(ArtifactPhase::Pending, BuildReason::Pending, &message);
}

fn delete_previous_build<'a>(decision: &mut Decision<'a>, observed: &'a Observed<'_>) {
    let pods = observed.builder_pods().map(Action::DeletePod);
    let jobs = observed.jobs.iter().map(Action::DeleteJob);
    decision.actions.extend(pods.chain(jobs));
}
