//! The steps in which nothing changes on the node: Preflight and Waiting.

use api_types::agent::node_config::{self, ConfigCode};
use api_types::agent::{OverridableCheck, UpgradeCode, code_of};
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep, Recheck, ResolvedImage};
use api_types::{NodeExt as _, PodExt as _, Purpose};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::names::short_hash;
use parking_lot::Mutex;
use serde_json::json;

use super::Resolved;
use super::pods::{self, Created};
use crate::annotations::commands::{self, Remainder};
use crate::annotations::{claims, marks};
use crate::cleanup;
use crate::node::control_plane::unconfirmed_role;
use crate::objects::{agent_image, image_name, image_request, preflight_pod};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, cause_of_wait, has_preflight, set_warning};
use crate::state::explanation::Explanation;
use crate::state::image::{self, Observation, Pull, Request, Verdict};
use crate::state::observed::{
    MIN_AGE, Progress, annotation, describe_failure, failed_result, is_lost, progress, pull,
};
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::timeouts::restart_preflight;

/// Annotation on a preflight Pod: a hash of what its result is based on. All preflight Pods of a
/// node have the same name, so only this hash distinguishes the Pod of an expired preflight from
/// the current Pod.
const ANNOTATION_BASIS: &str = "operator.kairos.io/preflight-basis";
/// Annotation on a preflight Pod: how it asks for the operation's image.
const ANNOTATION_IMAGE: &str = "operator.kairos.io/image-request";
/// Divisor of `--pod-start-seconds` that gives the time for which a pull may wait for the registry.
/// That is one minute by default, in which the kubelet tries three times.
const REGISTRY_SHARE: i64 = 10;

/// Pulls the images and runs the preflight command.
pub(super) async fn preflight(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    resolved: &Mutex<Resolved>,
) -> Result<StepOutcome> {
    let name = node.name_any();
    entry.internal.is_preflight_pending &= entry.is_in_progress();
    if let Some(outcome) = unavailable(reconcile, node) {
        return Ok(outcome);
    }
    if !has_preflight(&reconcile.node_op.spec) {
        return Ok(StepOutcome::Next(NodeStep::Waiting));
    }
    if let Some(why) = unconfirmed_role(&reconcile.node_op.spec, &name, node) {
        return Ok(StepOutcome::failed(FailureReason::PreflightFailed, why));
    }
    if entry.reason == Some(NodeReason::ControlPlaneBusy) && reconcile.is_control_plane_pending {
        return Ok(wait_for_control_plane());
    }
    let jobs = reconcile.others.jobs(&name);
    if jobs.has_preflight_expired(entry, node) {
        let timeouts = reconcile.timeouts(&name, entry.step);
        timeouts.record(entry, StepOutcome::InProgress, reconcile.now);
        restart_preflight(entry);
        entry.internal.preflight = Some(jobs.preflight_basis(node));
    }
    let basis = short_hash(&[&json!(entry.internal.preflight).to_string()]);
    let mut pod = build_pod(reconcile, &name).await?;
    let annotations = pod.annotations_mut();
    annotations.insert(ANNOTATION_BASIS.to_owned(), basis.clone());
    let request = image_request(reconcile.node_op, &reconcile.context.settings);
    annotations.insert(ANNOTATION_IMAGE.to_owned(), request.to_annotation());
    let pod = match pods::create_pod(reconcile, pod).await? {
        Created::Pod(pod) => pod,
        Created::Rejected(outcome) => return Ok(outcome),
    };
    if annotation(&*pod, ANNOTATION_BASIS) != Some(&basis) {
        cleanup::delete_pod(reconcile.context, &pod).await?;
        return Ok(StepOutcome::InProgress);
    }
    if needs_drain_first(reconcile, node, entry, &pod) {
        cleanup::delete_pod(reconcile.context, &pod).await?;
        entry.internal.is_preflight_pending = true;
        return Ok(StepOutcome::Next(NodeStep::Waiting));
    }
    if is_lost(&pod) {
        return match recorded_pull_error(entry) {
            Some(outcome) if pod.is_terminating() => Ok(outcome),
            _ => pods::replace_pod(reconcile, &pod).await,
        };
    }
    let verdict = judge_image(reconcile, node, &pod, &mut resolved.lock().image);
    match verdict {
        Verdict::Keep => {
            let outcome = judge_content(reconcile, entry, &pod, &mut resolved.lock().content_hash);
            match outcome {
                Some(outcome) => Ok(outcome),
                None => follow_pod(reconcile, node, entry, &pod).await,
            }
        }
        Verdict::Replace => {
            cleanup::delete_pod(reconcile.context, &pod).await?;
            Ok(match (pull(&pod), recorded_pull_error(entry)) {
                (Pull::Failing, Some(outcome)) => outcome,
                _ => StepOutcome::InProgress,
            })
        }
        Verdict::Mismatch(message) => Ok(StepOutcome::failed(
            FailureReason::Unresolved(WaitReason::ImagePullFailed),
            message,
        )),
    }
}

/// Returns `true` if the kubelet has rejected the Pod for lack of room, which only the node's drain
/// will make. The scheduler fills a node up to its limit with the Pods of earlier drains.
///
/// A worker waits for the control plane first, because its preflight may have to do so too.
fn needs_drain_first(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    pod: &Pod,
) -> bool {
    // The kubelet appends the resource, as in `OutOfpods`. Source: `pkg/kubelet/lifecycle`.
    let reason = pod
        .status
        .as_ref()
        .and_then(|status| status.reason.as_ref());
    reason.is_some_and(|reason| reason.starts_with("OutOf"))
        && reconcile.node_op.spec.drains()
        && !entry.is_in_progress()
        && (node.is_control_plane() || !reconcile.is_control_plane_pending)
}

/// Returns the wait for a failed pull, if the entry has one. The status keeps that wait while the
/// Pod is replaced, because only its message names the image and the cause.
fn recorded_pull_error(entry: &NodeStatus) -> Option<StepOutcome> {
    (entry.reason == Some(NodeReason::ImagePullFailed))
        .then(|| StepOutcome::wait(WaitReason::ImagePullFailed, cause_of_wait(entry)))
}

/// Compares the image of a preflight Pod with the operation's image, whose digest the first Pod
/// decides. That decision is written to the status together with the entries of this pass, and
/// therefore before any Job is created.
fn judge_image(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    pod: &Pod,
    image: &mut Option<ResolvedImage>,
) -> Verdict {
    let settings = &reconcile.context.settings;
    let name = image_name(reconcile.node_op, settings);
    // A rollback must work with whatever copy of the agent a node has.
    if Some(name) == agent_image(&reconcile.node_op.spec, settings) {
        return Verdict::Keep;
    }
    let Some(request) = annotation(pod, ANNOTATION_IMAGE).and_then(Request::from_annotation) else {
        return Verdict::Replace;
    };
    let observation = Observation {
        name,
        request: &request,
        pull: pull(pod),
        architecture: node.architecture(),
        waits_for_registry: waits_for_registry(reconcile, &node.name_any(), pod),
        needs_digest: reconcile.node_op.spec.advanced.preflight_needs_image_digest,
    };
    image::observe(image, &observation)
}

/// Compares the content that the preflight of a NodeConfig has read with that of the first node.
/// Returns `None` if the Pod's result means what it means in any other operation.
fn judge_content(
    reconcile: &ReconcileContext<'_>,
    entry: &mut NodeStatus,
    pod: &Pod,
    content_hash: &mut Option<String>,
) -> Option<StepOutcome> {
    if reconcile.node_op.purpose() != Purpose::NodeConfig {
        return None;
    }
    let report = pods::report(pod)?;
    let found = node_config::reported_hash(&report)?;
    let expected = content_hash.get_or_insert_with(|| found.to_owned());
    if found != expected.as_str() {
        let result = node_config::other_content(found, expected);
        entry.report = result.report;
        let explanation = Explanation {
            cause: result.text,
            next_step: result.next_step,
        };
        let reason = FailureReason::PreflightFailed;
        return Some(StepOutcome::failed(reason, explanation));
    }
    if code_of(&report) != Some(ConfigCode::ConfigChecked) {
        return None;
    }
    entry.internal.skips_command = false;
    Some(StepOutcome::Next(NodeStep::Waiting))
}

/// Returns `true` if the registry may still answer in time: the kubelet has had only a few
/// attempts, no node may start anyway, or another node is pulling without an error.
fn waits_for_registry(reconcile: &ReconcileContext<'_>, node: &str, pod: &Pod) -> bool {
    let is_another_node_pulling = reconcile
        .node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .any(|(name, entry)| {
            name != node && entry.step == Some(NodeStep::Preflight) && entry.reason.is_none()
        });
    pods::age(reconcile, pod).as_secs() < reconcile.context.pod_start_seconds / REGISTRY_SHARE
        || reconcile.holds_back(node)
        || is_another_node_pulling
}

/// Sends a waiting node back to its preflight if the result has expired or the node is unavailable.
/// Otherwise the node waits until the selection gives it a slot.
pub(super) fn waiting(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> StepOutcome {
    let jobs = reconcile.others.jobs(&node.name_any());
    let has_expired =
        has_preflight(&reconcile.node_op.spec) && jobs.has_preflight_expired(entry, node);
    if has_expired || unavailable(reconcile, node).is_some() {
        StepOutcome::Next(NodeStep::Preflight)
    } else {
        StepOutcome::InProgress
    }
}

/// Returns why the preflight cannot run on the node now. Another operation is reported before the
/// node's readiness, because that operation may be rebooting the node.
fn unavailable(reconcile: &ReconcileContext<'_>, node: &Node) -> Option<StepOutcome> {
    if let Some(other) = reconcile.others.busy_nodes.get(&node.name_any()) {
        let message = format!("Waiting for NodeOp {other}, which works on the node.");
        return Some(StepOutcome::wait(WaitReason::NodeClaimed, message));
    }
    Some(pods::node_not_ready(&node.readiness().err()?))
}

async fn build_pod(reconcile: &ReconcileContext<'_>, node: &str) -> Result<Pod> {
    let settings = &reconcile.context.settings;
    let build =
        |version| preflight_pod(reconcile.node_op, node, settings, &reconcile.nodes, version);
    let pod = build(None);
    if reconcile.node_op.spec.preflight.is_none()
        || pods::cached_pod(reconcile, &pod.name_any()).is_some()
    {
        return Ok(pod);
    }
    let version = reconcile.context.version_of_hosted_control_plane().await?;
    Ok(build(version.as_deref()))
}

/// Returns `true` if a worker has failed the version skew check only because its repair started
/// before the control plane was upgraded.
fn is_ahead_of_control_plane(reconcile: &ReconcileContext<'_>, node: &Node, pod: &Pod) -> bool {
    reconcile.is_control_plane_pending
        && !node.is_control_plane()
        && failed_result(pod).and_then(|result| result.code())
            == Some(OverridableCheck::KubernetesSkew)
}

fn wait_for_control_plane() -> StepOutcome {
    let message = "The Kubernetes version of the image does not fit the control plane yet. The \
                   repair of this node waits until the control plane is upgraded.";
    StepOutcome::wait(WaitReason::ControlPlaneBusy, message)
}

/// Returns what an earlier operation has left to do on a node that the preflight skips. Reads the
/// Node from the API server, because the cache may not show the marks of a failure yet.
async fn remainder(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &NodeStatus,
) -> Result<Option<Remainder>> {
    let node_op = reconcile.node_op;
    let is_up_to_date = entry.is_up_to_date() && node_op.spec.disrupts();
    if !is_up_to_date && !commands::leaves_marks(node_op) {
        return Ok(None);
    }
    let live = claims::read_node(reconcile.context, &cached.name_any()).await?;
    Ok(live.and_then(|live| {
        let has_failed = is_up_to_date && marks::needs_verification(node_op, &live);
        commands::remainder(node_op, &live).or(has_failed.then_some(Remainder::Verification))
    }))
}

async fn follow_pod(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    pod: &Pod,
) -> Result<StepOutcome> {
    entry.internal.skips_command = false;
    Ok(match progress(pod) {
        Progress::Succeeded(output)
            if output.is_empty() || reconcile.node_op.spec.preflight.is_none() =>
        {
            StepOutcome::Next(NodeStep::Waiting)
        }
        Progress::Succeeded(output) => {
            entry.report = pods::report(pod);
            match remainder(reconcile, node, entry).await? {
                Some(Remainder::Verification) => {
                    entry.internal.recheck = Some(Recheck::AfterFailure);
                    StepOutcome::Next(NodeStep::Verifying)
                }
                Some(Remainder::Reboot) => {
                    entry.internal.skips_command = true;
                    StepOutcome::Next(NodeStep::Waiting)
                }
                None => {
                    let warning = pods::warning(pod);
                    set_warning(entry, NodeReason::CommandWarning, warning.as_deref());
                    StepOutcome::Skipped(output)
                }
            }
        }
        Progress::Failed(_) if is_ahead_of_control_plane(reconcile, node, pod) => {
            cleanup::delete_pod(reconcile.context, pod).await?;
            wait_for_control_plane()
        }
        Progress::Failed(why) => {
            let message = describe_failure("preflight", pod).unwrap_or_else(|| why.into());
            let code = failed_result(pod).and_then(|result| result.code());
            if code == Some(UpgradeCode::WrongArchitecture) {
                StepOutcome::failed(FailureReason::WrongArchitecture, message)
            } else {
                entry.report = pods::report(pod);
                StepOutcome::failed(FailureReason::PreflightFailed, message)
            }
        }
        Progress::Running => StepOutcome::wait(WaitReason::Checking, "The preflight is running."),
        // This Pod replaces a Pod that did not start, and has no status yet. Keep the previous
        // cause.
        Progress::Starting(None)
            if entry.reason == Some(NodeReason::PodNotStarting)
                && pods::age(reconcile, pod) < MIN_AGE =>
        {
            let message = cause_of_wait(entry);
            StepOutcome::wait(WaitReason::PodNotStarting, message)
        }
        Progress::Starting(None)
            if pull(pod) == Pull::Pending && pods::age(reconcile, pod) < MIN_AGE =>
        {
            recorded_pull_error(entry).unwrap_or(StepOutcome::InProgress)
        }
        Progress::Starting(_)
            if pods::runs_watchdog_container(pod) && pods::age(reconcile, pod) >= MIN_AGE =>
        {
            let message = "Waiting until the watchdog of a recent upgrade or NodeOp has ended, \
                which can take ten minutes.";
            StepOutcome::wait(WaitReason::PodStarting, message)
        }
        Progress::Starting(_) => pods::not_started(reconcile, node, pod).await?,
    })
}
