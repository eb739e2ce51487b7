//! Runs the exporters of a finished build, each once. The status announces each run before its Job
//! is created, and keeps its result, because the Job may expire.

use api_types::conditions::reasons;
use api_types::names::ANNOTATION_EXPORT_HASH;
use api_types::osartifact::{ArtifactPhase, ExporterPhase, ExporterStatus};
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use operator_runtime::api::unless_changed;
use operator_runtime::reconcile::Next;
use serde_json::json;

use crate::build::exporter::{exporter_job, exporter_name, run_hash};
use crate::objects::{self, Wait, is_owned};
use crate::reconcile::{Look, Result, WHILE_RUNNING, WHILE_WAITING};
use crate::status::{self, pod};

/// Follows all exporters until they have ended.
pub(crate) async fn follow(look: &mut Look<'_>, pods: &[Pod]) -> Result<Next> {
    let (context, artifact) = (look.context, look.artifact);
    let mut jobs = objects::list::<Job>(context, artifact).await?;
    jobs.retain(|job| is_owned(job, &artifact.metadata));
    let before = std::mem::take(&mut look.status.exporters);
    let mut waits = Vec::new();
    for (index, exporter) in artifact.spec.exporters.iter().flatten().enumerate() {
        let known = before.get(index);
        let mut run = current_run(look, index, exporter, known);
        let name = exporter_name(&artifact.name_any(), index);
        let job = jobs.iter().position(|job| job.name_any() == name);
        let job = job.map(|place| jobs.swap_remove(place));
        if known == Some(&run) {
            let wait = advance(look, exporter, &mut run, job.as_ref(), pods).await?;
            waits.extend(wait.map(|message| format!("exporter {index}: {message}")));
        }
        look.status.exporters.push(run);
    }
    for job in &jobs {
        // The spec does not have its exporter any more.
        objects::delete(context, job, DeleteParams::foreground()).await?;
    }
    Ok(conclude(look, &waits))
}

/// Returns the entry of an exporter: the known one, or that of another run if the exporter, the
/// build or, after a failure, the annotation for a retry has changed.
fn current_run(
    look: &Look<'_>,
    index: usize,
    exporter: &JobSpec,
    known: Option<&ExporterStatus>,
) -> ExporterStatus {
    let build = look.status.builder_pod.as_deref().unwrap_or_default();
    let retry = look.retry();
    if let Some(known) = known
        && known.hash == run_hash(exporter, build, known.retry.as_deref())
        && (known.phase != ExporterPhase::Failed || retry.is_none() || retry == known.retry)
    {
        return known.clone();
    }
    ExporterStatus {
        index: i32::try_from(index).unwrap_or(i32::MAX),
        hash: run_hash(exporter, build, retry.as_deref()),
        retry,
        phase: ExporterPhase::Running,
        message: None,
    }
}

/// Creates the Job of a run, or records what came of it. Returns what it waits for.
async fn advance(
    look: &Look<'_>,
    exporter: &JobSpec,
    run: &mut ExporterStatus,
    job: Option<&Job>,
    pods: &[Pod],
) -> Result<Option<String>> {
    let (context, artifact) = (look.context, look.artifact);
    let is_running = run.phase == ExporterPhase::Running;
    let Some(job) = job else {
        if !is_running {
            return Ok(None);
        }
        let job = exporter_job(artifact, exporter, run, &context.settings);
        let Err(problem) = objects::create::<Job>(context, artifact, &job).await? else {
            return Ok(None);
        };
        if problem.is_final {
            run.phase = ExporterPhase::Failed;
            run.message = Some(problem.message);
            return Ok(None);
        }
        return Ok(Some(problem.message));
    };
    if job.annotations().get(ANNOTATION_EXPORT_HASH) != Some(&run.hash) {
        if !is_running {
            return Ok(None);
        }
        objects::delete(context, job, DeleteParams::foreground()).await?;
        return Ok(Some(format!(
            "waiting for the Job {} of an earlier run to end",
            job.name_any()
        )));
    }
    if !is_running {
        set_time_to_live(look, exporter, job).await?;
        return Ok(None);
    }
    let own = pods.iter().filter(|pod| is_owned(*pod, &job.metadata));
    let own: Vec<&Pod> = own.collect();
    match outcome(job) {
        Some(Ok(())) => run.phase = ExporterPhase::Succeeded,
        Some(Err(reason)) => {
            let failed = own.iter().rfind(|pod| pod::phase(pod) == "Failed");
            let why = failed.map_or(String::new(), |pod| pod::failure(pod) + " ");
            run.phase = ExporterPhase::Failed;
            run.message = Some(format!("{why}({reason})"));
        }
        None => match wait(look, job, &own).await? {
            Some(Wait {
                message,
                is_too_long: true,
            }) => {
                objects::delete(context, job, DeleteParams::foreground()).await?;
                run.phase = ExporterPhase::Failed;
                run.message = Some(message);
            }
            wait => return Ok(wait.map(|wait| wait.message)),
        },
    }
    Ok(None)
}

/// Returns the result of a Job that has ended. `FailureTarget` already counts as failed.
fn outcome(job: &Job) -> Option<std::result::Result<(), String>> {
    let conditions = job.status.as_ref()?.conditions.iter().flatten();
    let mut holding = conditions.filter(|condition| condition.status == "True");
    holding.find_map(|condition| match condition.type_.as_str() {
        "Complete" => Some(Ok(())),
        "Failed" | "FailureTarget" => Some(Err(condition.reason.clone().unwrap_or_default())),
        _ => None,
    })
}

/// Returns what an unfinished Job waits for: what its Pod waits for, or why it has none.
async fn wait(look: &Look<'_>, job: &Job, pods: &[&Pod]) -> Result<Option<Wait>> {
    let (context, now) = (look.context, look.now);
    let mut alive = pods.iter().filter(|pod| !pod::has_ended(pod));
    if let Some(pod) = alive.next() {
        return objects::wait(context, look.artifact, pod, now).await;
    }
    let events = objects::events(context, &job.metadata).await?;
    let Some(pod::Explanation::Problem(why)) = pod::explanation(&events, None) else {
        return Ok(None);
    };
    let created = job.metadata.creation_timestamp.as_ref();
    let waited = now.duration_since(created.map_or(now, |created| created.0));
    Ok(objects::limited(context, &job.name_any(), &[why], waited))
}

/// Gives a Job the time to live that its exporter asks for, now that its result is recorded.
async fn set_time_to_live(look: &Look<'_>, exporter: &JobSpec, job: &Job) -> Result<()> {
    let has_one = |spec: &JobSpec| spec.ttl_seconds_after_finished.is_some();
    let Some(seconds) = exporter.ttl_seconds_after_finished else {
        return Ok(());
    };
    if job.spec.as_ref().is_some_and(has_one) {
        return Ok(());
    }
    let (namespace, name) = (job.namespace().unwrap_or_default(), job.name_any());
    let action = format!("set the time to live of job {namespace}/{name}");
    let patch =
        json!({"metadata": {"uid": job.uid()}, "spec": {"ttlSecondsAfterFinished": seconds}});
    let requests = &look.context.requests;
    let patched = requests.patch_metadata::<Job>(Some(&namespace), &name, &action, &patch);
    unless_changed(patched.await).map(|_| ())
}

/// Sets the phase.
fn conclude(look: &mut Look<'_>, waits: &[String]) -> Next {
    let runs = &look.status.exporters;
    let count = |phase| runs.iter().filter(|run| run.phase == phase).count();
    let (total, done) = (runs.len(), count(ExporterPhase::Succeeded));
    let is_running = count(ExporterPhase::Running) > 0;
    let failure = |run: &ExporterStatus| {
        let why = run.message.as_deref().unwrap_or_default();
        format!("exporter {} failed: {why}", run.index)
    };
    let failed = runs.iter().filter(|run| run.phase == ExporterPhase::Failed);
    let failures: Vec<String> = failed.map(failure).collect();
    if !failures.is_empty() {
        look.fail(reasons::EXPORT_FAILED, &failures.join("; "));
    } else if done == total {
        let notes = status::notes(&look.status);
        let reason = match status::reason(&look.status) {
            reasons::ADOPTED => reasons::ADOPTED,
            _ => reasons::COMPLETED,
        };
        look.set(ArtifactPhase::Ready, reason, &notes);
    } else if waits.is_empty() {
        let message = format!("{done} of {total} exporters are done");
        look.set(ArtifactPhase::Exporting, reasons::RUNNING, &message);
    } else {
        let message = waits.join("; ");
        look.set(ArtifactPhase::Exporting, reasons::WAITING, &message);
    }
    match is_running {
        false => Next::OnChange,
        true if waits.is_empty() => Next::After(WHILE_RUNNING),
        true => Next::After(WHILE_WAITING),
    }
}

#[cfg(test)]
mod tests;
