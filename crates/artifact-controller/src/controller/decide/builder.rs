//! Creates the builder Pod, and follows it until the files exist or the build has failed.

use std::str::FromStr as _;

use api_types::ImageReference;
use api_types::PodExt as _;
use api_types::osartifact::{
    ArtifactFile, ArtifactPhase, BuildReason, BuildWarning, WarningReason,
};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use super::pvc::{self, PvcState};
use super::wait::{Severity, Wait};
use super::{Action, Activity, Decision};
use crate::args::Settings;
use crate::controller::objects::{self, builder_pod};
use crate::controller::state::observed::{Observed, Rejection};
use crate::controller::state::{pod_status, status};
use crate::plan::Plan;
use crate::plan::step_name::StepName;
use crate::syntax::mebibytes;
use crate::worker::report::{BuildReport, parse_warnings};

/// Maximum number of restarts after an interruption. Without a limit, a build that is evicted
/// because it fills its node's disk would never end.
const MAX_INTERRUPTIONS: i64 = 3;
/// Appended to the cause of an interruption.
const RESTARTS: &str = " The build restarts.";

/// Decides the next step of the build whose Pod has this name.
pub(super) fn decide<'a>(
    decision: &mut Decision<'a>,
    observed: &'a Observed<'_>,
    settings: &Settings,
    plan: &Plan,
    name: &str,
) {
    let (current, stray): (Vec<_>, Vec<_>) = observed
        .builder_pods()
        .partition(|pod| pod.name_any() == name);
    // A previous leader that was frozen may have created the Pod of an older build late.
    decision
        .actions
        .extend(stray.into_iter().map(Action::DeletePod));
    let was_seen = decision.status.builder_pod_uid.is_some();
    match current.first() {
        None if was_seen => count_interruption(decision, name),
        None => create_pod(decision, observed, settings, plan, name),
        // The controller has deleted this Pod to replace it, which is not an interruption.
        Some(pod) if !was_seen && pod.is_terminating() => {
            let wait = Wait::for_deletion("Pod", &pod.metadata, observed, settings);
            report_wait(decision, settings, ArtifactPhase::Pending, &wait);
        }
        Some(pod) => follow_pod(decision, observed, settings, plan, pod),
    }
}

/// Creates the PVC, if it is missing, and the builder Pod.
fn create_pod<'a>(
    decision: &mut Decision<'a>,
    observed: &'a Observed<'_>,
    settings: &Settings,
    plan: &Plan,
    name: &str,
) {
    if let Some(rejection) = observed.rejections.values().next() {
        return report_rejection(decision, rejection);
    }
    let wait_for_deletion = |decision: &mut Decision<'_>, pvc| {
        let wait = Wait::for_deletion("claim", pvc, observed, settings);
        report_wait(decision, settings, ArtifactPhase::Pending, &wait);
    };
    match pvc::state(observed, plan) {
        PvcState::Usable => {}
        PvcState::Missing => {
            let pvc = objects::pvc(observed.artifact);
            decision.actions.push(Action::CreatePvc(pvc.into()));
        }
        PvcState::Terminating(pvc) => return wait_for_deletion(decision, &pvc.metadata),
        PvcState::Outdated(pvc) => {
            decision.actions.push(Action::DeleteUnboundPvc(pvc));
            return wait_for_deletion(decision, &pvc.metadata);
        }
        PvcState::Foreign(pvc) => {
            let taken = Rejection::name_taken("PersistentVolumeClaim", &pvc.name_any());
            return report_rejection(decision, &taken);
        }
    }
    let pod = builder_pod(observed.artifact, plan, name, settings);
    decision.actions.push(Action::CreatePod(pod.into()));
    decision.activity = Activity::Waiting;
}

fn follow_pod<'a>(
    decision: &mut Decision<'a>,
    observed: &Observed<'_>,
    settings: &Settings,
    plan: &Plan,
    pod: &'a Pod,
) {
    let phase = record_progress(decision, pod);
    let wait = Wait::for_pod(pod, observed, settings);
    let has_timed_out = wait
        .as_ref()
        .is_some_and(|wait| wait.severity == Severity::TimedOut);
    let collected = pod_status::success_message(pod, StepName::Collect.name());
    if let Some(report) = collected {
        let count = plan.output_files().len();
        let Some(report) = BuildReport::parse(report).filter(|report| report.files.len() == count)
        else {
            let cause = "The report of the built files was truncated. Use fewer importers.";
            return decision.fail(BuildReason::BuildFailed, cause);
        };
        record_files(decision, observed, plan, &report);
    }
    let last_step = plan.last_step().name();
    if let Some(message) = pod_status::success_message(pod, last_step) {
        decision.status.image = pushed_image(plan, message);
        decision.status.step = None;
        status::set_built(&mut decision.status, observed.now);
    } else if let Some(cause) = pod_status::interruption(pod, observed.now) {
        if has_timed_out {
            let message = format!("{cause} Its node has not confirmed that it has stopped.");
            return decision.fail(BuildReason::Stuck, &message);
        }
        decision.actions.push(Action::DeletePod(pod));
        decision.activity = Activity::Waiting;
        let message = format!("{cause}{RESTARTS}");
        decision.set_phase(phase, BuildReason::Interrupted, &message);
    } else if pod_status::has_failed(pod, last_step) {
        let cause = pod_status::failure(pod);
        let kept = collected.map_or("", |_| " The image and all other files are in the volume.");
        let log = pod_status::log_hint(pod);
        decision.fail(BuildReason::BuildFailed, &format!("{cause}{kept}{log}"));
    } else if needs_replacement(observed, plan, pod) {
        decision.actions.push(Action::DeletePod(pod));
        forget_pod(decision);
        let message = "Replacing the builder Pod, because the spec or the claim has changed.";
        decision.set_phase(ArtifactPhase::Pending, BuildReason::Pending, message);
    } else if let Some(wait) = wait {
        if has_timed_out {
            decision.actions.push(Action::DeletePod(pod));
        }
        report_wait(decision, settings, phase, &wait);
    } else if let Some(step) = decision.status.step.clone() {
        decision.activity = match pod_status::idle_since(pod) {
            Some(_) => Activity::Waiting,
            None => Activity::Running,
        };
        decision.set_phase(
            phase,
            BuildReason::Running,
            &format!("Running step {step}."),
        );
    } else {
        decision.activity = Activity::Waiting;
        let message = format!("Waiting for the Pod {} to start.", pod.name_any());
        decision.set_phase(phase, BuildReason::Pending, &message);
    }
}

/// Copies the Pod's progress to the status. Returns the phase, which is Pending until a step
/// starts.
fn record_progress(decision: &mut Decision<'_>, pod: &Pod) -> ArtifactPhase {
    let status = &mut decision.status;
    status.builder_pod_uid = pod.uid();
    status.builder_node = pod.node_name().map(str::to_owned);
    status.steps = pod_status::started_steps(pod);
    status.step = if status.steps.is_empty() {
        None
    } else {
        pod_status::current_step(pod)
    };
    let warnings: Vec<BuildWarning> = status
        .steps
        .iter()
        // Skip importers, whose termination messages are not written by the worker.
        .filter(|step| StepName::from_str(&step.name).is_ok())
        .filter_map(|step| pod_status::termination_message(pod, &step.name))
        .flat_map(parse_warnings)
        .collect();
    for reason in [WarningReason::SuspiciousInput, WarningReason::ImageReused] {
        let messages = warnings
            .iter()
            .filter(|warning| warning.reason == reason)
            .map(|warning| &warning.message);
        status::set_warnings(status, reason, messages);
    }
    if status.steps.is_empty() {
        ArtifactPhase::Pending
    } else {
        ArtifactPhase::Building
    }
}

/// Returns `true` if a new builder Pod might get further than this one. An edit of `nodeSelector`
/// or `imagePullSecrets` changes no file, so it does not interrupt a running build. If the Pod is
/// stuck, however, such an edit may be the fix.
fn needs_replacement(observed: &Observed<'_>, plan: &Plan, pod: &Pod) -> bool {
    if pod_status::has_started(pod) {
        return observed.is_spec_edited() && pod_status::blocker(pod).is_some();
    }
    observed.is_spec_edited() || !matches!(pvc::state(observed, plan), PvcState::Usable)
}

/// Counts the loss of the builder Pod. The build restarts under the same name.
fn count_interruption(decision: &mut Decision<'_>, name: &str) {
    let status = &decision.status;
    let cause = match &status.message {
        Some(message) if status::reason(status) == BuildReason::Interrupted => message.clone(),
        _ => format!("The Pod {name} was deleted.{RESTARTS}"),
    };
    let count = status.interruptions.unwrap_or_default() + 1;
    if count > MAX_INTERRUPTIONS {
        let cause = cause.trim_end_matches(RESTARTS);
        let message = format!("{cause} The build was interrupted {count} times, and has stopped.");
        return decision.fail(BuildReason::BuildFailed, &message);
    }
    decision.status.interruptions = Some(count);
    forget_pod(decision);
    decision.set_phase(ArtifactPhase::Pending, BuildReason::Interrupted, &cause);
}

fn forget_pod(decision: &mut Decision<'_>) {
    decision.status.builder_pod_uid = None;
    decision.status.steps.clear();
    decision.status.step = None;
    decision.activity = Activity::Waiting;
}

fn report_wait(
    decision: &mut Decision<'_>,
    settings: &Settings,
    phase: ArtifactPhase,
    wait: &Wait,
) {
    if let Some(message) = wait.timeout(settings) {
        return decision.fail(BuildReason::Stuck, &message);
    }
    decision.activity = Activity::Waiting;
    decision.set_phase(phase, wait.reason(phase), &wait.message);
}

fn report_rejection(decision: &mut Decision<'_>, rejection: &Rejection) {
    match rejection {
        Rejection::Invalid(message) => {
            decision.set_phase(ArtifactPhase::Error, BuildReason::InvalidSpec, message);
        }
        Rejection::Temporary { reason, message } => {
            decision.activity = Activity::Rejected;
            decision.set_phase(ArtifactPhase::Pending, *reason, message);
        }
    }
}

/// Returns the name of the pushed image with the digest that the step `push-image` has reported.
fn pushed_image(plan: &Plan, digest: &str) -> Option<String> {
    let name = ImageReference::new(plan.archive.as_ref()?).repository();
    plan.image.push.then(|| format!("{name}@{digest}"))
}

/// Records the report of the step `collect`. The files are in the volume even if the push fails.
fn record_files(
    decision: &mut Decision<'_>,
    observed: &Observed<'_>,
    plan: &Plan,
    report: &BuildReport,
) {
    let status = &mut decision.status;
    status.artifacts = plan
        .output_files()
        .into_iter()
        .zip(&report.files)
        .map(|(file, digest)| ArtifactFile {
            file: file.listed_name(),
            kind: file.kind.to_owned(),
            bytes: digest.0,
            sha256: digest.sha256(),
        })
        .collect();
    status.claim_name = pvc::name(observed.artifact);
    status.min_disk_size = report.min_disk.map(|size| format!("{size}Gi"));
    let disk_size = plan.files.disk_size.as_deref().and_then(mebibytes);
    let needed = report
        .min_disk
        .filter(|gibibytes| disk_size.is_some_and(|size| size >> 10 < *gibibytes));
    let warning = needed.map(|size| {
        format!(
            "The first boot of the disk images needs a disk of {size}Gi. Give the machine such a \
             disk, or set diskSize to {size}Gi."
        )
    });
    status::set_warnings(status, WarningReason::DiskTooSmall, warning);
}
