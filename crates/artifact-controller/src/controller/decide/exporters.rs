//! Runs the exporters of a finished build, each once. The status announces each run before its Job
//! is created, and keeps its result, because the Job may expire.

use api_types::PodExt as _;
use api_types::names::ANNOTATION_EXPORT_HASH;
use api_types::osartifact::{ArtifactPhase, BuildReason, ExporterPhase, ExporterStatus};
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use kube::ResourceExt as _;

use super::wait::{Severity, Wait, latest_problem};
use super::{Action, Activity, Decision};
use crate::args::Settings;
use crate::controller::objects::exporter::{exporter_job, exporter_name, run_hash};
use crate::controller::state::observed::{JobResult, Observed, Rejection, job_result};
use crate::controller::state::{pod_status, status};

/// The progress of an exporter whose phase in the status is Running.
enum Progress {
    /// Its Job is about to be created, or to start a Pod.
    Starting,
    Running,
    Waiting(Wait),
    Rejected(String),
    Succeeded,
    Failed(String),
}

/// Decides the next step of each exporter, and sets the phase.
pub(super) fn decide<'a>(
    decision: &mut Decision<'a>,
    observed: &'a Observed<'_>,
    settings: &Settings,
) {
    let artifact = observed.artifact;
    let stored = std::mem::take(&mut decision.status.exporters);
    let mut jobs: Vec<&Job> = observed.jobs.iter().collect();
    let mut waits = Vec::new();
    for (index, exporter) in artifact.spec.exporters.iter().flatten().enumerate() {
        let name = exporter_name(&artifact.name_any(), index);
        let job = jobs.extract_if(.., |job| job.name_any() == name).next();
        let mut run = current_run(decision, observed, index, exporter, stored.get(index));
        let progress = if stored.get(index) != Some(&run) {
            Some(Progress::Starting)
        } else if run.phase == ExporterPhase::Running {
            Some(advance(decision, observed, settings, exporter, &run, job))
        } else {
            decision
                .actions
                .extend(job.and_then(|job| clean_up(exporter, &run, job)));
            None
        };
        waits.extend(
            progress.and_then(|progress| record_progress(decision, settings, &mut run, progress)),
        );
        decision.status.exporters.push(run);
    }
    // The remaining Jobs belong to exporters that were removed from the spec.
    decision
        .actions
        .extend(jobs.into_iter().map(Action::DeleteJob));
    set_phase(decision, observed, &waits);
}

/// Returns the stored run of an exporter, or a new one if the exporter or the build has changed, or
/// a retry was requested after a failure.
fn current_run(
    decision: &Decision<'_>,
    observed: &Observed<'_>,
    index: usize,
    exporter: &JobSpec,
    stored: Option<&ExporterStatus>,
) -> ExporterStatus {
    let build = decision.status.builder_pod.as_deref().unwrap_or_default();
    let retry = observed.retry().cloned();
    if let Some(stored) = stored
        && stored.hash == run_hash(exporter, build, stored.retry.as_deref())
        && (stored.phase != ExporterPhase::Failed || retry.is_none() || retry == stored.retry)
    {
        return stored.clone();
    }
    ExporterStatus {
        index: i32::try_from(index).unwrap_or(i32::MAX),
        hash: run_hash(exporter, build, retry.as_deref()),
        retry,
        phase: ExporterPhase::Running,
        message: None,
    }
}

/// Creates the Job of a run, or follows it.
fn advance<'a>(
    decision: &mut Decision<'a>,
    observed: &Observed<'_>,
    settings: &Settings,
    exporter: &JobSpec,
    run: &ExporterStatus,
    job: Option<&'a Job>,
) -> Progress {
    let Some(job) = job else {
        let job = exporter_job(observed.artifact, exporter, run, settings);
        return match observed.rejections.get(&job.name_any()).cloned() {
            Some(Rejection::Invalid(message)) => Progress::Failed(message),
            Some(Rejection::Temporary { message, .. }) => Progress::Rejected(message),
            None => {
                decision.actions.push(Action::CreateJob(job.into()));
                Progress::Starting
            }
        };
    };
    if !is_job_of(job, run) {
        decision.actions.push(Action::DeleteJob(job));
        return Progress::Waiting(Wait::for_deletion("Job", &job.metadata, observed, settings));
    }
    match job_result(job) {
        Some(JobResult::Complete) => Progress::Succeeded,
        Some(JobResult::Failed { reason }) => {
            let latest = observed
                .pods_of(job)
                .filter(|pod| pod.phase() == Some("Failed"))
                .max_by_key(|pod| pod.creation_timestamp());
            Progress::Failed(latest.map_or_else(
                || format!("The Job {} failed ({reason}).", job.name_any()),
                |pod| pod_status::failure(pod) + &pod_status::log_hint(pod),
            ))
        }
        None => held_by_sidecar(observed, settings, exporter, job)
            .unwrap_or_else(|| follow_pods(observed, settings, job)),
    }
}

/// Returns the state of a Job whose own containers have exited in a Pod that an injected sidecar
/// keeps running. Such a Job never finishes, so the exit codes decide.
fn held_by_sidecar(
    observed: &Observed<'_>,
    settings: &Settings,
    exporter: &JobSpec,
    job: &Job,
) -> Option<Progress> {
    let containers = &exporter.template.spec.as_ref()?.containers;
    let held: Vec<_> = observed
        .pods_of(job)
        .filter_map(|pod| Some((pod, pod_status::held_by_sidecar(pod, containers)?)))
        .collect();
    let (pod, latest) = held.iter().max_by_key(|(_, held)| held.since)?;
    let message = format!(
        "The injected container {} keeps the Pod {} running. Disable sidecar injection in the \
         exporter's template.",
        latest.sidecar,
        pod.name_any()
    );
    let wait = Wait::since(message, latest.since, observed, settings);
    // Many sidecars exit by themselves shortly after the other containers.
    if wait.severity == Severity::Normal {
        return Some(Progress::Waiting(wait));
    }
    if let Some((failed, _)) = held.iter().find(|(_, held)| !held.has_succeeded) {
        let cause = pod_status::failure(failed);
        return Some(Progress::Failed(format!("{cause} {}", wait.message)));
    }
    let succeeded = job.status.as_ref().and_then(|status| status.succeeded);
    let missing = exporter.completions.unwrap_or(1) - succeeded.unwrap_or(0);
    let is_complete = usize::try_from(missing).unwrap_or(0) <= held.len();
    let has_others = observed
        .pods_of(job)
        .filter(|pod| !pod.is_terminal())
        .count()
        > held.len();
    if has_others {
        return None;
    }
    Some(if is_complete {
        Progress::Succeeded
    } else {
        Progress::Waiting(wait)
    })
}

/// Returns the state of an unfinished Job: that of its Pods, or why it has none.
fn follow_pods(observed: &Observed<'_>, settings: &Settings, job: &Job) -> Progress {
    let Some(pod) = observed.pods_of(job).find(|pod| !pod.is_terminal()) else {
        let Some(problem) = latest_problem(observed.events_of(job)) else {
            return Progress::Starting;
        };
        let since = job.creation_timestamp().map_or(observed.now, |time| time.0);
        let message = format!("The Job {} has no Pod: {problem}.", job.name_any());
        return Progress::Waiting(Wait::since(message, since, observed, settings));
    };
    match Wait::for_pod(pod, observed, settings) {
        Some(wait) => Progress::Waiting(wait),
        None if pod_status::idle_since(pod).is_some() => Progress::Starting,
        None => Progress::Running,
    }
}

/// Records the progress in the run and in the activity. Returns what the run is waiting for.
fn record_progress(
    decision: &mut Decision<'_>,
    settings: &Settings,
    run: &mut ExporterStatus,
    progress: Progress,
) -> Option<Wait> {
    let (activity, wait) = match progress {
        Progress::Starting => (Activity::Waiting, None),
        Progress::Running => (Activity::Running, None),
        Progress::Waiting(wait) => match wait.timeout(settings) {
            Some(message) => {
                return record_progress(decision, settings, run, Progress::Failed(message));
            }
            None => (Activity::Waiting, Some(wait)),
        },
        Progress::Rejected(message) => {
            let severity = Severity::Blocked;
            (Activity::Rejected, Some(Wait { message, severity }))
        }
        Progress::Succeeded => {
            run.phase = ExporterPhase::Succeeded;
            return None;
        }
        Progress::Failed(message) => {
            run.phase = ExporterPhase::Failed;
            run.message = Some(message);
            return None;
        }
    };
    decision.activity = decision.activity.max(activity);
    wait.map(|wait| Wait {
        message: format!("Exporter {}: {}", run.index, wait.message),
        ..wait
    })
}

/// Returns the cleanup for the Job of a run whose result is stored in the status. Cleaning up
/// before that could lose the result, and the exporter would run twice.
fn clean_up<'a>(exporter: &JobSpec, run: &ExporterStatus, job: &'a Job) -> Option<Action<'a>> {
    if !is_job_of(job, run) {
        return None;
    }
    if job_result(job).is_none() {
        // The Job is still active although the run has a result. Either the run has timed out, or
        // only a sidecar is still running.
        return Some(Action::DeleteJob(job));
    }
    let seconds = exporter.ttl_seconds_after_finished?;
    let is_unset = job.spec.as_ref()?.ttl_seconds_after_finished.is_none();
    is_unset.then_some(Action::SetJobTtl { job, seconds })
}

fn is_job_of(job: &Job, run: &ExporterStatus) -> bool {
    job.annotations().get(ANNOTATION_EXPORT_HASH) == Some(&run.hash)
}

fn set_phase(decision: &mut Decision<'_>, observed: &Observed<'_>, waits: &[Wait]) {
    let runs = &decision.status.exporters;
    let in_phase = |phase| runs.iter().filter(move |run| run.phase == phase);
    let failures: Vec<String> = in_phase(ExporterPhase::Failed)
        .map(|run| {
            let cause = run.message.as_deref().unwrap_or_default();
            format!("Exporter {}: {cause}", run.index)
        })
        .collect();
    let succeeded = in_phase(ExporterPhase::Succeeded).count();
    let exporting = ArtifactPhase::Exporting;
    if !failures.is_empty() {
        decision.fail(BuildReason::ExportFailed, &failures.join(" "));
    } else if succeeded == runs.len() {
        set_ready(decision, observed);
    } else if let Some(worst) = waits.iter().max_by_key(|wait| wait.severity) {
        let messages: Vec<&str> = waits.iter().map(|wait| &*wait.message).collect();
        decision.set_phase(exporting, worst.reason(exporting), &messages.join(" "));
    } else {
        let message = format!("{succeeded} of {} exporters have succeeded.", runs.len());
        decision.set_phase(exporting, BuildReason::Running, &message);
    }
}

fn set_ready(decision: &mut Decision<'_>, observed: &Observed<'_>) {
    let status = &decision.status;
    let reason = match status::reason(status) {
        BuildReason::Adopted => BuildReason::Adopted,
        _ => BuildReason::Completed,
    };
    let message = if status::are_files_lost(observed.artifact, status) {
        let retry = decision.retry_command();
        format!("The claim with the files was deleted. To build them again, run `{retry}`.")
    } else {
        status::ready_message(observed.artifact, status)
    };
    decision.set_phase(ArtifactPhase::Ready, reason, &message);
}
