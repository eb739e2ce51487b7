//! The steps that run the command: Starting and Running.

use std::sync::Arc;

use api_types::agent::OTHER_BOOT;
use api_types::names::{AGENT_CONTAINER, CONTAINER_NAME, VALUE_TRUE};
use api_types::nodeop::{NodeReason, NodeState, NodeStatus, NodeStep, RebootStatus};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use operator_runtime::api::{Creation, Result, unless_changed};
use operator_runtime::owners::is_controlled_by;
use serde_json::json;

use super::disruption::{give_up_slot, replaced};
use super::fallback::await_fallback;
use super::pods;
use super::verify::after_verification;
use crate::annotations::verification::expected_watchdog;
use crate::annotations::{claims, writer};
use crate::cleanup;
use crate::node::preconditions::{self, Check, NodeAction};
use crate::objects::{self, job_name};
use crate::observe::admission::explain_rejection;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, cause_of_wait, role, set_warning};
use crate::state::explanation::Explanation;
use crate::state::observed::{
    DEADLINE_IN_THE_PAST, JobResult, MIN_AGE, Progress, annotation, describe_failure, is_ended,
    job_result, progress, result, running_sidecar, state,
};
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::timeouts::{JOB_CREATION_SECONDS, TERMINATION_SECONDS};

/// Time that the cache gets to show a new Job. After that, a missing Job is read from the API
/// server.
const CACHE_DELAY_SECONDS: i64 = 10;
/// Time after which a Job without a Pod is reported. The Job controller needs minutes for thousands
/// of Jobs.
const MAX_WITHOUT_POD: SignedDuration = SignedDuration::from_mins(5);
/// Time after the failure of a Pod by which its Job has created the next one. The Job controller
/// backs off for ten minutes at most.
const MAX_BACKOFF: SignedDuration = SignedDuration::from_mins(11);
/// Time after the end of its grace period at which a Pod that still exists is reported.
const MAX_TERMINATION_DELAY: SignedDuration = SignedDuration::from_mins(1);
/// The Job controller's reason for a Job that has reached `activeDeadlineSeconds`.
const DEADLINE_EXCEEDED: &str = "DeadlineExceeded";
/// Annotation on a Job whose command has succeeded, but which the controller had to end because a
/// sidecar kept its Pod running. Such a Job reports a failure.
const ANNOTATION_SUCCEEDED: &str = "operator.kairos.io/command-succeeded";

/// Creates the Job, if its preconditions still hold. Its name follows from the operation and the
/// node, so there is never a second one.
pub(super) async fn starting(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    let is_late = time_in_step(reconcile, entry).as_secs() >= JOB_CREATION_SECONDS;
    if !is_late && !reconcile.is_replaced && !reconcile.is_window_closed() {
        if reconcile.node_op.spec.disrupts() {
            let check = preconditions::check(reconcile, &name, entry, NodeAction::Command).await?;
            if let Check::Passed { node, .. } = check {
                return create_job(reconcile, &node, entry).await;
            }
        } else if !reconcile.others.busy_nodes.contains_key(&name) {
            return create_job(reconcile, node, entry).await;
        }
    }

    // The Job may have been created before a crash.
    if let Some(job) = read_job(reconcile, &name).await? {
        entry.job_name = Some(job.name_any());
        return Ok(StepOutcome::Next(NodeStep::Running));
    }
    if is_late && entry.reason == Some(NodeReason::PodRejected) {
        // The API server has rejected the last attempt and there is no Job, so the command counts
        // as not run.
        let message = cause_of_wait(entry);
        Ok(StepOutcome::wait(WaitReason::PodRejected, message))
    } else if is_late {
        entry.state = Some(NodeState::Changed);
        record_change(reconcile, entry);
        let message = "The Job of the command was not seen for ten minutes, and may have expired.";
        Ok(StepOutcome::failed(FailureReason::JobDeleted, message))
    } else if reconcile.is_replaced {
        Ok(replaced("before its command started"))
    } else if reconcile.node_op.spec.disrupts() {
        Ok(StepOutcome::Next(NodeStep::Draining))
    } else {
        give_up_slot(reconcile, &name, entry, NodeStep::Waiting).await
    }
}

async fn create_job(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let node_op = reconcile.node_op;
    let boot = node.boot_id();
    let job = objects::job(
        node_op,
        &node.name_any(),
        role(entry, Some(node)),
        &reconcile.context.settings,
        Some(node),
    );
    let name = job.name_any();
    let rejected = |why| Ok(StepOutcome::wait(WaitReason::PodRejected, why));
    match reconcile.context.requests.create::<Job>(&job).await? {
        Creation::New(_) => {
            reconcile.context.metrics.jobs_created.inc();
        }
        Creation::Exists(existing) if is_controlled_by(&existing, node_op) => {}
        Creation::Exists(_) => {
            return rejected(format!(
                "The Job {name} exists and has another owner. Delete it."
            ));
        }
        Creation::Failed(error) => return rejected(explain_rejection(reconcile, "Job", error)?),
    }
    entry.job_name = Some(name);
    entry.internal.boot_id = boot.map(str::to_owned);
    Ok(StepOutcome::Next(NodeStep::Running))
}

/// Follows the Job to its result.
pub(super) async fn running(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    record_change(reconcile, entry);
    let since = entry.since.as_ref().map_or(reconcile.now, |since| since.0);
    let job = match reconcile
        .context
        .job(reconcile.node_op, &job_name(reconcile.node_op, &name))
    {
        Some(job) => job,
        None if reconcile.observed.seconds(since, reconcile.now) < CACHE_DELAY_SECONDS => {
            return Ok(StepOutcome::InProgress);
        }
        None => {
            // The cache may lag, so only the API server can confirm that the Job is gone.
            let Some(job) = read_job(reconcile, &name).await? else {
                let message = "The Job was deleted before its result was seen.";
                return Ok(StepOutcome::failed(FailureReason::JobDeleted, message));
            };
            Arc::new(job)
        }
    };
    if preconditions::has_rebooted(node, entry)
        && let Some(live) = claims::read_node(reconcile.context, &name).await?
        && preconditions::has_rebooted(&live, entry)
    {
        let message = "The node rebooted while the command was running.";
        set_warning(entry, NodeReason::Rebooted, Some(message));
    }
    let pods = reconcile.context.pods_of(&*job);
    match job_result(&job) {
        Some(JobResult::Failed { reason, message })
            if annotation(&*job, ANNOTATION_SUCCEEDED).is_none() =>
        {
            Ok(failed(entry, &job, &pods, reason, message))
        }
        Some(_) => succeeded(reconcile, node, entry, &job, &pods).await,
        None => {
            // The Pod may be gone when the Job has its result, as always after a sidecar.
            if let Some(pod) = pods.first() {
                record_report(entry, Some(&**pod).filter(|pod| has_succeeded(pod)));
            }
            let outcome = unfinished(reconcile, node, entry, &job, pods.first()).await?;
            let outcome = if is_ended(&job) {
                outcome
            } else {
                await_fallback(node, outcome)
            };
            enforce_deadline(reconcile, &name, entry, &job, pods.first(), outcome).await
        }
    }
}

/// Records that the node may have a change which its watchdog guards.
fn record_change(reconcile: &ReconcileContext<'_>, entry: &mut NodeStatus) {
    if reconcile.node_op.spec.fallback_after_seconds.is_some() {
        entry.internal.unconfirmed.get_or_insert_default();
    }
}

/// Records the success at once, because Kubernetes deletes the Job after its TTL.
async fn succeeded(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    job: &Job,
    pods: &[Arc<Pod>],
) -> Result<StepOutcome> {
    let node_op = reconcile.node_op;
    let spec = &node_op.spec;
    if node_op.purpose().boots_new_image() {
        writer::update_from(reconcile.context, node, |record| {
            record.forget_fallback(&reconcile.owner);
        })
        .await?;
    }
    if let Some(pod) = pods.iter().find(|pod| has_succeeded(pod)) {
        record_report(entry, Some(pod));
    } else if entry.report.is_none() && node_op.purpose().boots_new_image() {
        // The cache may show the Job's result before that of its Pod, and only this report says
        // whether the node has a watchdog.
        let pods = cleanup::list::<Pod>(reconcile.context, &reconcile.owner).await?;
        let is_reporter = |pod: &&Pod| is_controlled_by(*pod, job) && has_succeeded(pod);
        record_report(entry, pods.iter().find(is_reporter));
    }
    entry.internal.watchdog = expected_watchdog(node_op, entry.report.as_deref());
    if spec.reboot_on_success {
        // The reboot has to end the boot in which the command succeeded. That is the boot in which
        // it started, unless the Job may have repeated it in another one.
        if entry.internal.boot_id.is_none() || reconcile.node_op.spec.idempotent {
            entry.internal.boot_id =
                claims::read_boot_id(reconcile.context, &node.name_any()).await?;
        }
        entry.reboot_status = Some(RebootStatus::Pending);
        Ok(StepOutcome::Next(NodeStep::AwaitingReboot))
    } else if spec.verify.is_some() {
        Ok(StepOutcome::Next(NodeStep::Verifying))
    } else {
        Ok(after_verification(spec, String::new()))
    }
}

fn has_succeeded(pod: &Pod) -> bool {
    matches!(progress(pod), Progress::Succeeded(_))
}

/// Records the report and the warning of the Pod whose command has succeeded. Without such a Pod,
/// removes those of an earlier one, whose work the Job repeats.
fn record_report(entry: &mut NodeStatus, pod: Option<&Pod>) {
    entry.report = pod.and_then(pods::report);
    let warning = pod.and_then(pods::warning);
    set_warning(entry, NodeReason::CommandWarning, warning.as_deref());
}

/// Explains why a Job has failed. Its newest Pod has the last output of the command.
fn failed(
    entry: &mut NodeStatus,
    job: &Job,
    pods: &[Arc<Pod>],
    reason: &str,
    message: &str,
) -> StepOutcome {
    let in_other_boot = pods.iter().find_map(|pod| {
        let terminated = state(pod, AGENT_CONTAINER)?.terminated.as_ref()?;
        (terminated.exit_code == i32::from(OTHER_BOOT)).then_some(terminated)
    });
    if let Some(terminated) = in_other_boot {
        let why = Explanation::from(result(terminated));
        set_warning(entry, NodeReason::Rebooted, None);
        return StepOutcome::failed(FailureReason::Rebooted, why);
    }
    let cause = termination_cause(entry, job);
    let was_ended = cause.is_some() || reason == DEADLINE_EXCEEDED;
    if (was_ended && pods.is_empty() && !has_had_pods(job)) || has_only_failed_in_init(job, pods) {
        entry.state = Some(NodeState::Unchanged);
    }
    if let Some((cause, message)) = cause {
        return StepOutcome::failed(FailureReason::Unresolved(cause), message);
    }
    let pod_failure = pods
        .iter()
        .find_map(|pod| Some((pod, describe_failure("command", pod)?)));
    let cause = if let Some((pod, cause)) = pod_failure {
        entry.report = pods::report(pod);
        Some(cause)
    } else {
        // After a deadline, Kubernetes deletes the Pod before the Job reports its failure.
        entry.reason.is_some().then(|| cause_of_wait(entry).into())
    };
    let deadline = job
        .spec
        .as_ref()
        .and_then(|spec| spec.active_deadline_seconds);
    let message = match deadline {
        Some(seconds) if reason == DEADLINE_EXCEEDED && !is_ended(job) => format!(
            "The command did not finish within {seconds} s (spec.activeDeadlineSeconds){}.",
            cause.map_or_default(|cause| format!(": {}", cause.as_clause()))
        )
        .into(),
        _ => cause.unwrap_or_else(|| format!("The Job failed with {reason}: {message}.").into()),
    };
    StepOutcome::failed(FailureReason::CommandFailed, message)
}

/// Returns `true` if the command is known not to have run: `pods` are all the Pods that the Job has
/// had, and each of them has failed in an init container.
fn has_only_failed_in_init(job: &Job, pods: &[Arc<Pod>]) -> bool {
    let failed_in_init = |pod: &Arc<Pod>| {
        state(pod, CONTAINER_NAME).is_some_and(|command| command.waiting.is_some())
            && pod
                .init_statuses()
                .filter_map(|init| init.state.as_ref()?.terminated.as_ref())
                .any(|exit| exit.exit_code != 0)
    };
    let failed = job.status.as_ref().and_then(|status| status.failed);
    !pods.is_empty() && failed == i32::try_from(pods.len()).ok() && pods.iter().all(failed_in_init)
}

fn has_had_pods(job: &Job) -> bool {
    job.status.as_ref().is_some_and(|status| {
        let counts = [
            status.active,
            status.terminating,
            status.succeeded,
            status.failed,
        ];
        counts.into_iter().flatten().any(|count| count > 0)
    })
}

/// Returns why the controller has ended the Job, if it has. The cause comes from the status entry,
/// because the Pods of the Job only show that they were deleted.
fn termination_cause(entry: &NodeStatus, job: &Job) -> Option<(WaitReason, String)> {
    let reason = WaitReason::recorded_in(entry).filter(|reason| {
        matches!(
            reason,
            WaitReason::ImagePullFailed
                | WaitReason::PodNotStarting
                | WaitReason::PodStarting
                | WaitReason::SidecarRunning
        )
    })?;
    is_ended(job).then(|| (reason, cause_of_wait(entry)))
}

/// Says what a Job without a result waits for. `pod` is its newest Pod.
async fn unfinished(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    job: &Job,
    pod: Option<&Arc<Pod>>,
) -> Result<StepOutcome> {
    let wait = |reason, message: String| Ok(StepOutcome::wait(reason, message));
    if let Err(cause) = node.readiness() {
        let message = format!("The node is not Ready, and the command may still run: {cause}.");
        return wait(WaitReason::NodeNotReady, message);
    }
    if let Some((reason, message)) = termination_cause(entry, job) {
        return wait(reason, message);
    }
    let Some(pod) = pod.filter(|pod| !is_overdue_for_retry(reconcile, pod)) else {
        if time_in_step(reconcile, entry) < MAX_WITHOUT_POD {
            return Ok(StepOutcome::InProgress);
        }
        let message = format!(
            "The Job has no Pod, perhaps because a policy or a quota rejects it (see `kubectl \
             describe job {} --namespace {}`).",
            job.name_any(),
            reconcile.owner.namespace
        );
        return wait(WaitReason::PodNotStarting, message);
    };
    let progress = progress(pod);
    let has_exited = matches!(progress, Progress::Succeeded(_) | Progress::Failed(_));
    if has_exited && let Some(sidecar) = running_sidecar(pod) {
        let failure = describe_failure("command", pod);
        let message = format!(
            "{}, but the injected container {sidecar} keeps its Pod running.",
            failure
                .as_ref()
                .map_or("The command succeeded", Explanation::as_clause)
        );
        return wait(WaitReason::SidecarRunning, message);
    }
    let gone_by = pod.metadata.deletion_timestamp.as_ref();
    if gone_by.is_some_and(|time| reconcile.now.duration_since(time.0) >= MAX_TERMINATION_DELAY) {
        let message = format!(
            "The Pod {} was deleted but does not terminate, so the command may still run.",
            pod.name_any()
        );
        return wait(WaitReason::PodNotTerminating, message);
    }
    match progress {
        Progress::Failed(why) => {
            let failure = describe_failure("command", pod).unwrap_or_else(|| why.into());
            let message = format!(
                "{}. The Job retries up to its backoffLimit.",
                failure.as_clause()
            );
            wait(WaitReason::Retrying, message)
        }
        Progress::Starting(_) => match pods::not_started(reconcile, node, pod).await? {
            StepOutcome::InProgress
                if pods::age(reconcile, &**pod) >= MIN_AGE
                    && pods::runs_watchdog_container(pod) =>
            {
                let message = "Arming the watchdog. That of a recent upgrade has to end first, \
                    which can take ten minutes.";
                wait(WaitReason::PodStarting, message.to_owned())
            }
            StepOutcome::InProgress if pods::age(reconcile, &**pod) >= MIN_AGE => wait(
                WaitReason::PodStarting,
                "Waiting for the Pod of the command to start.".to_owned(),
            ),
            outcome => Ok(outcome),
        },
        Progress::Succeeded(_) if time_since_exit(reconcile, pod) >= Some(MIN_AGE) => {
            match pods::last_warning(reconcile, pod).await? {
                Some(why) => wait(
                    WaitReason::PodNotStarting,
                    format!("The command succeeded, but its Pod does not end: {why}."),
                ),
                None => Ok(StepOutcome::InProgress),
            }
        }
        Progress::Running | Progress::Succeeded(_) => Ok(StepOutcome::InProgress),
    }
}

/// Returns `true` if the Job should have replaced this failed Pod by now. The exit has the node's
/// clock, so the Pod has to be that old too.
fn is_overdue_for_retry(reconcile: &ReconcileContext<'_>, pod: &Pod) -> bool {
    pod.phase() == Some("Failed")
        && pods::age(reconcile, pod) >= MAX_BACKOFF
        && time_since_exit(reconcile, pod).is_none_or(|time| time >= MAX_BACKOFF)
}

/// Returns `true` if the Job of a node should have a Pod by now, and has none.
pub(super) fn lacks_pod(reconcile: &ReconcileContext<'_>, node: &str, entry: &NodeStatus) -> bool {
    entry.step == Some(NodeStep::Running)
        && time_in_step(reconcile, entry) >= MIN_AGE
        && reconcile
            .context
            .job(reconcile.node_op, &job_name(reconcile.node_op, node))
            .is_some_and(|job| !has_had_pods(&job) && reconcile.context.pods_of(&*job).is_empty())
}

/// Returns how long ago the command exited, by the node's clock.
fn time_since_exit(reconcile: &ReconcileContext<'_>, pod: &Pod) -> Option<SignedDuration> {
    let terminated = state(pod, CONTAINER_NAME)?.terminated.as_ref()?;
    Some(
        reconcile
            .now
            .duration_since(terminated.finished_at.as_ref()?.0),
    )
}

/// Ends a Job whose wait has timed out. The node then waits for the result of the Job, which proves
/// that no Pod is left that could run the command. If no result can be expected, for example
/// because the node is down, the node fails at once.
async fn enforce_deadline(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    entry: &NodeStatus,
    job: &Job,
    pod: Option<&Arc<Pod>>,
    outcome: StepOutcome,
) -> Result<StepOutcome> {
    let StepOutcome::Wait(reason, why) = &outcome else {
        return Ok(outcome);
    };
    let timeouts = reconcile.timeouts(node, entry.step);
    let Some(remaining @ ..=0) = timeouts.remaining(entry, Some(*reason), reconcile.now) else {
        return Ok(outcome);
    };
    let exit = pod.and_then(|pod| state(pod, CONTAINER_NAME)?.terminated.as_ref());
    let is_ended = termination_cause(entry, job).is_some();
    if !is_ended {
        let has_succeeded =
            *reason == WaitReason::SidecarRunning && exit.is_some_and(|exit| exit.exit_code == 0);
        let ending = if has_succeeded {
            JobEnding::Succeeded
        } else {
            JobEnding::Failed
        };
        end_job(reconcile, job, ending).await?;
    }
    let expects_result = match reason {
        WaitReason::NodeNotReady | WaitReason::PodNotTerminating => false,
        WaitReason::PodNotStarting if exit.is_some() && !is_ended => false,
        _ => !is_ended || remaining > -TERMINATION_SECONDS,
    };
    Ok(if expects_result {
        outcome
    } else {
        StepOutcome::failed(
            FailureReason::Unresolved(*reason),
            why.clone().after("Timed out."),
        )
    })
}

/// Ends the Job on a node unless it has a result.
pub(super) async fn end_unfinished_job(reconcile: &ReconcileContext<'_>, node: &str) -> Result<()> {
    let job = match reconcile
        .context
        .job(reconcile.node_op, &job_name(reconcile.node_op, node))
    {
        Some(job) => Some(job),
        None => read_job(reconcile, node).await?.map(Arc::new),
    };
    match job.filter(|job| job_result(job).is_none()) {
        Some(job) => end_job(reconcile, &job, JobEnding::Failed).await,
        None => Ok(()),
    }
}

/// What became of the command of a Job that is ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JobEnding {
    Succeeded,
    Failed,
}

/// Ends a Job by giving it a deadline in the past. Kubernetes then reports the Job as failed once
/// no Pod is left. Deleting the Job would give no such confirmation.
async fn end_job(reconcile: &ReconcileContext<'_>, job: &Job, ending: JobEnding) -> Result<()> {
    let namespace = &reconcile.owner.namespace;
    let name = job.name_any();
    let action = format!("end job {namespace}/{name}");
    let mut patch = json!({
        "metadata": {"uid": job.metadata.uid},
        "spec": {"activeDeadlineSeconds": DEADLINE_IN_THE_PAST},
    });
    if ending == JobEnding::Succeeded {
        patch["metadata"]["annotations"] = json!({ANNOTATION_SUCCEEDED: VALUE_TRUE});
    }
    let requests = &reconcile.context.requests;
    let request = requests.merge_patch::<Job>(Some(namespace), &name, &action, &patch);
    unless_changed(request.await).map(drop)
}

/// Reads the operation's Job on a node from the API server.
async fn read_job(reconcile: &ReconcileContext<'_>, node: &str) -> Result<Option<Job>> {
    let requests = &reconcile.context.requests;
    let namespace = &reconcile.owner.namespace;
    let name = job_name(reconcile.node_op, node);
    let job = requests.get_in::<Job>(namespace, &name).await?;
    Ok(job.filter(|job| is_controlled_by(job, reconcile.node_op)))
}

fn time_in_step(reconcile: &ReconcileContext<'_>, entry: &NodeStatus) -> SignedDuration {
    let since = entry.since.as_ref().map_or(reconcile.now, |since| since.0);
    reconcile.now.duration_since(since)
}
