//! Does on a node what the status says, and sees what came of it. There is one function for each
//! step, in the order of the steps. Every action can be repeated: its object has a name that follows
//! from the operation and the node, or its patch names the version that was read.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::conditions::reasons;
use api_types::names::{AGENT_CONTAINER, CONTAINER_NAME};
use api_types::nodeop::{NodeOp, NodeReason, NodeStatus, NodeStep, RebootStatus};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Resource as _, ResourceExt};
use node_agent::boot::OTHER_BOOT;
use node_agent::image::WRONG_ARCHITECTURE;
use operator_runtime::api::{ApiError, Result, unless_changed};
use operator_runtime::report::Report;
use operator_runtime::untrusted;
use operator_runtime::webhook;
use serde_json::json;

use crate::cluster::{
    JobResult, Progress, boot_id, controller, explained, failure, is_cordoned, is_lost, is_open,
    is_protected, job_result, progress, readiness, readiness_since, state,
};
use crate::context::Context;
use crate::control_plane::{self, IF_GONE, is_serialized, until_reported};
use crate::nodes::{self, Owner, claimed_by, cordoned_by};
use crate::objects::{self, is_upgrade, job_name, preflight_pod, reboot_pod, verify_pod};
use crate::selection::Blocker;
use crate::timeouts::{
    MAX_STARTING_SECONDS, StepOutcome, Timeouts, has_preflight, is_in_progress, keeps_cordon,
    reboot_after_failure,
};
use crate::{deletion, drain};

/// Time in which the cache shows an object that was created. Only later, its absence is looked into.
const CACHE_DELAY: SignedDuration = SignedDuration::from_secs(10);
/// Age at which a Pod that does not start is explained, or replaced if the kubelet has given it up.
const MIN_AGE: SignedDuration = SignedDuration::from_secs(15);
/// Time after which a Job without a Pod is explained.
const MAX_WITHOUT_POD: SignedDuration = SignedDuration::from_mins(5);
const DEADLINE_IN_THE_PAST: i64 = 1;
/// Advice for a refusal by a quota, a `LimitRange`, Pod Security or a policy. No field of the answer
/// tells them apart.
const QUOTA: &str = "; if this is about requests or limits, set spec.resources, spec.preflightResources or \
    spec.rebootResources";

/// One look at an operation.
pub struct ReconcileContext<'a> {
    /// What all looks share.
    pub context: &'a Context,
    /// The operation as the API server has it.
    pub node_op: &'a NodeOp,
    /// The operation as the owner of marks and cordons.
    pub me: Owner,
    /// All Nodes.
    pub nodes: BTreeMap<String, Arc<Node>>,
    /// Why no node may begin now: a pause, a closed window or both.
    pub closed: Vec<Blocker>,
    /// True if a new NodeOp takes the place of this one.
    pub is_replaced: bool,
    /// The limits of the steps.
    pub limits: Timeouts<'a>,
    /// The present time.
    pub now: Timestamp,
}

/// Looks at one node. Returns its next entry, or none if the operation forgets the node, because
/// nothing has changed there.
///
/// What is taken back, such as a cordon, is taken back before the result is written.
pub async fn look_at(
    look: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<Option<NodeStatus>> {
    let mut entry = entry.clone();
    let seen = match present(look, name, &entry).await? {
        // Nothing is expected of a node that is down while none may begin.
        Ok(node) if waits_in_vain(look, &node, &entry) => return Ok(None),
        Ok(node) => {
            let seen = match entry.step {
                None | Some(NodeStep::Preflight) => preflight(look, &node, &entry).await?,
                Some(NodeStep::Waiting) => StepOutcome::InProgress,
                Some(NodeStep::Draining) => draining(look, &node, &entry).await?,
                Some(NodeStep::Starting) => starting(look, &node, &mut entry).await?,
                Some(NodeStep::Running) => running(look, &node, &mut entry).await?,
                Some(NodeStep::AwaitingReboot) => awaiting_reboot(look, &node, &mut entry).await?,
                Some(NodeStep::Rebooting) => rebooting(look, &node, &mut entry).await?,
                Some(NodeStep::Verifying) => verifying(look, &node, &mut entry).await?,
                Some(NodeStep::Soaking) => soaking(look, &node, &entry).await?,
            };
            look.limits.apply(&entry, seen, look.now)
        }
        Err(_) if !is_in_progress(&entry) => return Ok(None),
        Err(why) => {
            // A machine that joins under the same name must not run the command.
            let job = look
                .context
                .job(look.node_op, &job_name(look.node_op, name));
            if let Some(job) = job.filter(|job| job_result(job).is_none()) {
                end_job(look, &job).await?;
            }
            StepOutcome::Failed(NodeReason::NodeReplaced, why)
        }
    };
    let seen = if seen.is_end() {
        release(look, name, &mut entry, seen).await?
    } else {
        seen
    };
    look.limits.record(&mut entry, seen, look.now);
    Ok(Some(entry))
}

fn waits_in_vain(look: &ReconcileContext<'_>, node: &Node, entry: &NodeStatus) -> bool {
    entry.step == Some(NodeStep::Preflight) && !look.closed.is_empty() && readiness(node).is_err()
}

/// Returns the Node, or why it is not the one with which the operation began. A cache proves no
/// absence, so the API server is asked.
async fn present(
    look: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
) -> Result<Result<Arc<Node>, String>> {
    let is_same = |node: &Node| entry.node_uid.is_none() || node.metadata.uid == entry.node_uid;
    if let Some(node) = look.nodes.get(name)
        && is_same(node)
    {
        return Ok(Ok(Arc::clone(node)));
    }
    Ok(match nodes::read(look.context, name).await? {
        Some(node) if is_same(&node) => Ok(Arc::new(node)),
        Some(_) => Err(format!(
            "the Node {name} was replaced while the operation worked on it; look whether the command has run there"
        )),
        None => Err(format!(
            "the Node {name} was deleted while the operation worked on it; look whether the command has run there"
        )),
    })
}

/// Pulls the images and runs the preflight command.
async fn preflight(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> Result<StepOutcome> {
    let (node_op, settings) = (look.node_op, &look.context.settings);
    if let Err(cause) = readiness(node) {
        return Ok(StepOutcome::Wait(NodeReason::NodeNotReady, down(&cause)));
    }
    if !has_preflight(&node_op.spec) {
        return Ok(StepOutcome::Next(NodeStep::Waiting));
    }
    let build = |version| preflight_pod(node_op, &node.name_any(), settings, &look.nodes, version);
    let mut pod = build(None);
    if node_op.spec.preflight.is_some() && known_pod(look, &pod).is_none() {
        let version = look.context.version_of_hosted_control_plane().await?;
        pod = build(version.as_deref());
    }
    let pod = match create_pod(look, pod).await? {
        Ok(pod) => pod,
        Err(why) => return Ok(StepOutcome::Wait(NodeReason::PodRefused, why)),
    };
    if is_lost(&pod) {
        return replace(look, &pod).await;
    }
    Ok(match progress(&pod) {
        Progress::Succeeded(words) if words.is_empty() || node_op.spec.preflight.is_none() => {
            StepOutcome::Next(NodeStep::Waiting)
        }
        Progress::Succeeded(words) => StepOutcome::Skipped(words),
        Progress::Failed(why) => match why.split_once(WRONG_ARCHITECTURE) {
            Some((_, words)) => {
                let words = words.trim_start_matches(": ");
                StepOutcome::Failed(NodeReason::WrongArchitecture, words.to_owned())
            }
            None => StepOutcome::Failed(NodeReason::PreflightFailed, format!("preflight {why}")),
        },
        Progress::Running => StepOutcome::Wait(NodeReason::Checking, String::new()),
        // The Pod takes the place of one that did not start, and has shown nothing yet.
        Progress::Starting(None)
            if entry.reason == Some(NodeReason::PodNotStarting) && age(look, &*pod) < MIN_AGE =>
        {
            let message = entry.message.clone().unwrap_or_default();
            StepOutcome::Wait(NodeReason::PodNotStarting, message)
        }
        Progress::Starting(_) => not_started(look, node, &pod).await?,
    })
}

/// Marks the node, cordons it, and evicts its Pods.
async fn draining(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> Result<StepOutcome> {
    let (context, spec) = (look.context, &look.node_op.spec);
    let name = node.name_any();
    if look.is_replaced {
        return Ok(replaced("before its command began"));
    }
    let is_ours = |node: &Node| claimed_by(node).as_ref() == Some(&look.me);
    // Somebody may have made the node schedulable, and its new Pods would never end.
    let needs_mark = |node: &Node| !is_ours(node) || (spec.cordons() && !is_cordoned(node));
    // The cache may still show the mark of an earlier turn.
    let drains = matches!(
        entry.reason,
        Some(NodeReason::Draining | NodeReason::DrainBlocked)
    );
    let fresh = if drains && !needs_mark(node) {
        None
    } else {
        nodes::read(context, &name).await?
    };
    let node = fresh.as_ref().unwrap_or(node);
    // The gate is asked again before the cordon. Later, only the end of a window takes the node back.
    let is_closed = !look.closed.is_empty() && !is_ours(node);
    if is_closed || look.is_window_closed() || (is_protected(node) && !is_ours(node)) {
        nodes::release(context, &name, &look.me, true, true).await?;
        return Ok(StepOutcome::Next(NodeStep::Waiting));
    }
    if needs_mark(node) {
        if !is_ours(node) {
            if claimed_by(node).is_some() {
                return Ok(StepOutcome::Next(NodeStep::Waiting));
            }
            if is_serialized(spec, node) {
                if let Some(waits) = for_other_servers(look, &name, "").await? {
                    return Ok(waits);
                }
                if !control_plane::take_turn(context, look.node_op).await? {
                    return Ok(StepOutcome::Next(NodeStep::Waiting));
                }
            }
            if let Some(failed) = hopeless(look, &name).await? {
                return Ok(failed);
            }
        }
        if !nodes::claim(context, node, &look.me, spec.cordons()).await? {
            return Ok(StepOutcome::InProgress);
        }
    }
    let since = entry.since.as_ref().map(|since| since.0);
    let rules = drain::rules(context, look.node_op, &look.nodes, &name, since).await?;
    let Some(rules) = rules else {
        return Ok(StepOutcome::Next(NodeStep::Starting));
    };
    let drain = drain::drain(context, &name, &rules).await?;
    if drain.left.is_empty() {
        if let Some(kept) = &drain.kept {
            look.report(&name, NodeReason::PodsKept, kept).await;
        }
        return Ok(StepOutcome::Next(NodeStep::Starting));
    }
    let (reason, message) = drain.waits();
    Ok(StepOutcome::Wait(reason, message))
}

/// Reports whether a control-plane node has to wait for another one. `done` says what has been done
/// already.
async fn for_other_servers(
    look: &ReconcileContext<'_>,
    name: &str,
    done: &str,
) -> Result<Option<StepOutcome>> {
    if let Some((other, cause)) =
        control_plane::missing_live(look.context, &look.nodes, name).await?
    {
        let message =
            format!("{done}waiting until control-plane node {other} is Ready: {cause}; {IF_GONE}");
        return Ok(Some(StepOutcome::Wait(
            NodeReason::ControlPlaneNotReady,
            message,
        )));
    }
    let leads_for = look.limits.leads_for;
    let left = until_reported(look.node_op, &look.nodes, leads_for, look.now);
    Ok(left.map(|_| {
        let message = format!(
            "{done}waiting for up to 90 s, until Kubernetes has reported which control-plane nodes are down"
        );
        StepOutcome::Wait(NodeReason::ControlPlaneBusy, message)
    }))
}

/// Returns the failure of a node that could never be drained. Nothing has changed there.
async fn hopeless(look: &ReconcileContext<'_>, name: &str) -> Result<Option<StepOutcome>> {
    let context = look.context;
    let rules = drain::rules(context, look.node_op, &look.nodes, name, None).await?;
    let Some(rules) = rules else {
        return Ok(None);
    };
    let choice = drain::choose(drain::pods(context, Some(name)).await?, &rules);
    let found = drain::hopeless(&choice, &rules);
    Ok(found.map(|(_, message)| {
        let message = format!("not cordoned, because the drain cannot end: {message}");
        StepOutcome::Failed(NodeReason::DrainForbidden, message)
    }))
}

/// Creates the Job. Its name follows from the operation and the node, so there is never a second one.
async fn starting(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = job_name(look.node_op, &node.name_any());
    let is_late = entry.since.as_ref().is_some_and(|since| {
        look.now.duration_since(since.0) >= SignedDuration::from_secs(MAX_STARTING_SECONDS)
    });
    if is_late || look.is_replaced || look.is_window_closed() {
        // The first Job may have run, and may be gone already.
        let found = read_job(look, &name).await?;
        return Ok(match found {
            Some(_) => StepOutcome::Next(NodeStep::Running),
            None if look.is_replaced => replaced("before its command began"),
            None if !is_late => {
                nodes::release(look.context, &node.name_any(), &look.me, true, true).await?;
                StepOutcome::Next(NodeStep::Waiting)
            }
            // The API server has refused it each time.
            None if entry.reason == Some(NodeReason::PodRefused) => {
                let message = entry.message.clone().unwrap_or_default();
                StepOutcome::Wait(NodeReason::PodRefused, message)
            }
            None => StepOutcome::Failed(
                NodeReason::JobDeleted,
                "the Job of the command was not seen for ten minutes; look whether the command has run".to_owned(),
            ),
        });
    }
    let boot = boot_id(node).map(str::to_owned);
    let job = objects::job(
        look.node_op,
        &node.name_any(),
        objects::role_of(node),
        &look.context.settings,
        boot.as_deref().filter(|_| !is_upgrade(look.node_op)),
    );
    let created = look.context.requests.create::<Job>(&job).await?;
    let (found, is_new) = match created {
        Ok(created) => created,
        Err(error) => {
            return Ok(StepOutcome::Wait(
                NodeReason::PodRefused,
                refused("Job", error)?,
            ));
        }
    };
    if !is_new && !is_owned(look, &found.metadata) {
        let message = format!("the Job {name} exists and belongs to somebody else; delete it");
        return Ok(StepOutcome::Wait(NodeReason::PodRefused, message));
    }
    if is_new {
        look.context.metrics.jobs_created.inc();
    }
    (entry.job_name, entry.boot_id) = (Some(name), boot);
    Ok(StepOutcome::Next(NodeStep::Running))
}

/// Follows the Job to its result.
async fn running(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let spec = &look.node_op.spec;
    let name = job_name(look.node_op, &node.name_any());
    let job = match look.context.job(look.node_op, &name) {
        Some(job) => job,
        None if look.limits.watched(entry, look.now) < CACHE_DELAY => {
            return Ok(StepOutcome::InProgress);
        }
        None => {
            // A cache proves no absence.
            let Some(job) = read_job(look, &name).await? else {
                let message = "the Job was deleted before its result was seen; look whether the command has run";
                return Ok(StepOutcome::Failed(
                    NodeReason::JobDeleted,
                    message.to_owned(),
                ));
            };
            Arc::new(job)
        }
    };
    let pods = look.context.pods_of(&job.metadata);
    match job_result(&job) {
        Some(JobResult::Succeeded) => {
            let words = pods.iter().find_map(|pod| match progress(pod) {
                Progress::Succeeded(words) => Some(words),
                _ => None,
            });
            entry.report = words.as_deref().and_then(NodeStatus::report_in);
            // The success is recorded at once, because Kubernetes deletes the Job after its TTL.
            Ok(if spec.reboot_on_success {
                // The reboot has to end the boot in which the command has succeeded. That is the one in which
                // it began, unless the Job may have repeated it in another one.
                if entry.boot_id.is_none() || is_upgrade(look.node_op) {
                    entry.boot_id = present_boot(look, &node.name_any()).await?;
                }
                entry.reboot_status = Some(RebootStatus::Pending);
                StepOutcome::Next(NodeStep::AwaitingReboot)
            } else if spec.verify.is_some() {
                StepOutcome::Next(NodeStep::Verifying)
            } else if soaks(look) {
                StepOutcome::Next(NodeStep::Soaking)
            } else {
                StepOutcome::Completed(String::new())
            })
        }
        Some(JobResult::Failed { reason, message }) => {
            Ok(why_failed(entry, &job, &pods, reason, message))
        }
        None => {
            let seen = unfinished(look, node, entry, &job, &pods).await?;
            give_up(look, node, &job, &pods, seen).await
        }
    }
}

/// Returns the ID of the present boot, not from a cache.
async fn present_boot(look: &ReconcileContext<'_>, node: &str) -> Result<Option<String>> {
    let fresh = nodes::read(look.context, node).await?;
    Ok(fresh.as_ref().and_then(boot_id).map(str::to_owned))
}

/// Says why a Job has failed: its newest Pod has the last output of the command.
fn why_failed(
    entry: &NodeStatus,
    job: &Job,
    pods: &[Arc<Pod>],
    reason: &str,
    message: &str,
) -> StepOutcome {
    let is_other_boot = |pod: &Arc<Pod>| {
        let agent = state(pod, AGENT_CONTAINER);
        let ended = agent.and_then(|state| state.terminated.as_ref());
        ended.is_some_and(|ended| ended.exit_code == i32::from(OTHER_BOOT))
    };
    if let Some(pod) = pods.iter().find(|pod| is_other_boot(pod)) {
        let why = failure(pod).unwrap_or_default();
        return StepOutcome::Failed(
            NodeReason::Rebooted,
            format!("the command was interrupted: {why}"),
        );
    }
    if let Some(StepOutcome::Wait(cause, message)) = known_cause(entry, job) {
        return StepOutcome::Failed(cause, message);
    }
    // After a deadline, Kubernetes deletes the Pod before the Job reports its failure. What the entry
    // says then is the cause.
    let last = || entry.message.clone().filter(|_| entry.reason.is_some());
    let failed = pods.iter().find_map(|pod| failure(pod));
    let cause = failed.map(|cause| format!("command {cause}")).or_else(last);
    let cause = cause.unwrap_or_else(|| message.to_owned());
    StepOutcome::Failed(
        NodeReason::CommandFailed,
        format!("{cause} (Job failed: {reason})"),
    )
}

/// Returns why the Job is being ended, if it is. Its Pods only say that somebody has deleted them.
fn known_cause(entry: &NodeStatus, job: &Job) -> Option<StepOutcome> {
    let reason @ (NodeReason::ImagePullFailed | NodeReason::PodNotStarting) = entry.reason? else {
        return None;
    };
    let message = entry.message.clone().unwrap_or_default();
    let is_ended = job.spec.as_ref()?.active_deadline_seconds == Some(DEADLINE_IN_THE_PAST);
    is_ended.then_some(StepOutcome::Wait(reason, message))
}

/// Says how far a Job without a result has come.
async fn unfinished(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    job: &Job,
    pods: &[Arc<Pod>],
) -> Result<StepOutcome> {
    if let Err(cause) = readiness(node) {
        let message = format!(
            "the node is not Ready, and the command may still run: {cause}; if its machine is gone, delete the Node"
        );
        return Ok(StepOutcome::Wait(NodeReason::NodeNotReady, message));
    }
    if let Some(cause) = known_cause(entry, job) {
        return Ok(cause);
    }
    let Some(pod) = pods.first() else {
        if age(look, job) < MAX_WITHOUT_POD {
            return Ok(StepOutcome::InProgress);
        }
        let message = format!(
            "the Job has no Pod, perhaps because a policy or a quota refuses it; to see why, run kubectl describe job \
             {} --namespace {}",
            job.name_any(),
            job.namespace().unwrap_or_default()
        );
        return Ok(StepOutcome::Wait(NodeReason::PodNotStarting, message));
    };
    Ok(match progress(pod) {
        Progress::Failed(why) => StepOutcome::Wait(
            NodeReason::Retrying,
            format!("the Job retries, because a Pod {why}"),
        ),
        Progress::Starting(_) => not_started(look, node, pod).await?,
        Progress::Succeeded(_) if ended_for(look, pod) >= Some(MIN_AGE) => {
            let message = "the command has succeeded, but its Pod does not end: ";
            last_warning(look, pod)
                .await?
                .map_or(StepOutcome::InProgress, |why| {
                    StepOutcome::Wait(NodeReason::PodNotStarting, message.to_owned() + &why)
                })
        }
        Progress::Running | Progress::Succeeded(_) => StepOutcome::InProgress,
    })
}

/// Returns how long ago the command in this Pod ended.
fn ended_for(look: &ReconcileContext<'_>, pod: &Pod) -> Option<SignedDuration> {
    let ended = state(pod, CONTAINER_NAME)?.terminated.as_ref()?;
    Some(look.now.duration_since(ended.finished_at.as_ref()?.0))
}

/// Ends a Job that cannot go on. The node gets its result when no Pod is left that could run the
/// command. Nobody can wait for that if the node is down, or if the Pod does not end.
async fn give_up(
    look: &ReconcileContext<'_>,
    node: &Node,
    job: &Job,
    pods: &[Arc<Pod>],
    seen: StepOutcome,
) -> Result<StepOutcome> {
    let StepOutcome::Wait(reason, message) = &seen else {
        return Ok(seen);
    };
    let ended_for = pods.first().and_then(|pod| ended_for(look, pod));
    let ends = *reason != NodeReason::NodeNotReady && ended_for.is_none();
    let (since, seconds) = match reason {
        NodeReason::NodeNotReady => {
            let seconds = look.node_op.spec.node_ready_timeout_seconds;
            (readiness_since(node), i64::from(seconds))
        }
        NodeReason::ImagePullFailed | NodeReason::PodNotStarting => {
            let newest = pods.first().and_then(|pod| pod.creation_timestamp());
            let created = newest
                .or_else(|| job.creation_timestamp())
                .map(|time| time.0);
            let ended = ended_for.map(|ended| look.now - ended);
            (ended.or(created), look.limits.pod_start_seconds)
        }
        _ => return Ok(seen),
    };
    let lasts = look.now.duration_since(since.unwrap_or(look.now));
    if seconds <= 0 || lasts.min(look.limits.leads_for) < SignedDuration::from_secs(seconds) {
        return Ok(seen);
    }
    end_job(look, job).await?;
    if ends {
        return Ok(seen);
    }
    let message = format!("for {seconds} s, {message}");
    Ok(StepOutcome::Failed(*reason, message))
}

/// Gives the Job a deadline in the past. Kubernetes then reports it as failed when no Pod is left. A
/// deleted Job would not report this.
async fn end_job(look: &ReconcileContext<'_>, job: &Job) -> Result<()> {
    let (namespace, name) = (job.namespace().unwrap_or_default(), job.name_any());
    let action = format!("end job {namespace}/{name}");
    let spec = json!({"activeDeadlineSeconds": DEADLINE_IN_THE_PAST});
    let patch = json!({"metadata": {"uid": job.metadata.uid}, "spec": spec});
    let requests = &look.context.requests;
    let request = requests.patch_metadata::<Job>(Some(&namespace), &name, &action, &patch);
    unless_changed(request.await).map(|_| ())
}

/// Waits until the node may reboot: a pause, the other control-plane nodes, and the volumes of the
/// evicted Pods are looked at last.
async fn awaiting_reboot(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let (context, spec) = (look.context, &look.node_op.spec);
    let name = node.name_any();
    if look.is_replaced {
        return Ok(replaced("after its command, so it was not rebooted"));
    }
    if let Some(waits) = reboot_waits(look, node).await? {
        return Ok(waits);
    }
    if entry.boot_id.is_none() {
        entry.boot_id = present_boot(look, &name).await?;
    }
    if entry.boot_id.is_none() {
        let message = "the command succeeded; the reboot waits until the node reports its boot ID";
        return Ok(StepOutcome::Wait(
            NodeReason::NodeNotReady,
            message.to_owned(),
        ));
    }
    if spec.drains() && drain::has_loose_volumes(context, &name).await? {
        let message = "the command succeeded; the reboot waits until the volumes of evicted Pods are detached, for two \
                       minutes at most";
        return Ok(StepOutcome::Wait(
            NodeReason::VolumesAttached,
            message.to_owned(),
        ));
    }
    Ok(StepOutcome::Next(NodeStep::Rebooting))
}

/// Returns why the reboot waits, if a pause or another control-plane node is in the way.
async fn reboot_waits(look: &ReconcileContext<'_>, node: &Node) -> Result<Option<StepOutcome>> {
    if look.node_op.spec.paused {
        let message = "the command succeeded; the reboot waits until spec.paused is false";
        return Ok(Some(StepOutcome::Wait(
            NodeReason::Paused,
            message.to_owned(),
        )));
    }
    if !is_serialized(&look.node_op.spec, node) {
        return Ok(None);
    }
    for_other_servers(look, &node.name_any(), "the command succeeded; ").await
}

/// Creates the Pod that reboots the node out of the recorded boot, and waits for another boot.
async fn rebooting(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    let Some(left) = entry.boot_id.clone() else {
        let message =
            "the node has no boot ID, so nothing could prove its reboot; reboot it yourself";
        return Ok(StepOutcome::Failed(
            NodeReason::RebootTimedOut,
            message.to_owned(),
        ));
    };
    let is_back =
        |node: &Node| readiness(node).is_ok() && boot_id(node).is_some_and(|boot| boot != left);
    if is_back(node) {
        // A cache may show an earlier boot, before the recorded one.
        let fresh = nodes::read(look.context, &name).await?;
        if fresh.as_ref().is_some_and(is_back) {
            entry.reboot_status = Some(RebootStatus::Completed);
            return Ok(StepOutcome::Next(NodeStep::Verifying));
        }
        return Ok(StepOutcome::InProgress);
    }
    let pod = reboot_pod(look.node_op, &name, &look.context.settings, &left);
    // A crash may have taken long since the permission was recorded.
    if known_pod(look, &pod).is_none() && reboot_waits(look, node).await?.is_some() {
        return Ok(StepOutcome::Next(NodeStep::AwaitingReboot));
    }
    Ok(match create_pod(look, pod).await? {
        Err(why) => StepOutcome::Wait(NodeReason::PodRefused, why),
        // The next one can only end the same boot.
        Ok(pod) if is_lost(&pod) => replace(look, &pod).await?,
        Ok(pod) if readiness(node).is_ok() => match progress(&pod) {
            Progress::Starting(Some(waiting)) => {
                StepOutcome::Wait(NodeReason::PodNotStarting, waiting.message)
            }
            _ => StepOutcome::InProgress,
        },
        Ok(_) => StepOutcome::InProgress,
    })
}

/// Proves that the node works: a new Pod has to start there, and its verify command has to succeed.
async fn verifying(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let pod = verify_pod(look.node_op, &node.name_any(), &look.context.settings);
    let pod = match create_pod(look, pod).await? {
        Ok(pod) => pod,
        Err(why) => return Ok(StepOutcome::Wait(NodeReason::PodRefused, why)),
    };
    if is_lost(&pod) {
        return replace(look, &pod).await;
    }
    Ok(match progress(&pod) {
        Progress::Succeeded(words) => {
            let is_verified = look.node_op.spec.verify.is_some();
            if let Some(report) = NodeStatus::report_in(&words).filter(|_| is_verified) {
                entry.report = Some(report);
            }
            if soaks(look) {
                StepOutcome::Next(NodeStep::Soaking)
            } else {
                StepOutcome::Completed(words)
            }
        }
        Progress::Failed(why) => {
            let words = pod_words(&pod);
            entry.report = words
                .and_then(|words| NodeStatus::report_in(&words))
                .or(entry.report.take());
            StepOutcome::Failed(NodeReason::VerifyFailed, format!("verify {why}"))
        }
        Progress::Running => StepOutcome::InProgress,
        Progress::Starting(_) => not_started(look, node, &pod).await?,
    })
}

/// Watches whether the node stays Ready. It is schedulable again.
async fn soaking(
    look: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    if nodes::cordoned_by(node).as_ref() == Some(&look.me) {
        nodes::release(look.context, &name, &look.me, false, true).await?;
    }
    if let Err(cause) = readiness(node) {
        let message = format!(
            "the command succeeded, but the node is not Ready any more: {cause}; if its machine is gone, delete the Node"
        );
        return Ok(StepOutcome::Wait(NodeReason::NodeNotReady, message));
    }
    let seconds = look
        .node_op
        .spec
        .rollout
        .min_ready_seconds
        .unwrap_or_default();
    // The node may have been not Ready for a moment that no look has seen.
    let since = entry.since.as_ref().map(|since| since.0);
    let since = since.max(readiness_since(node)).unwrap_or(look.now);
    let is_over = entry.reason.is_none()
        && look.now.duration_since(since) >= SignedDuration::from_secs(seconds.into());
    Ok(if is_over {
        StepOutcome::Completed(String::new())
    } else {
        StepOutcome::InProgress
    })
}

fn down(cause: &str) -> String {
    format!("the node is not Ready: {cause}; if its machine is gone, delete the Node")
}

fn soaks(look: &ReconcileContext<'_>) -> bool {
    look.node_op
        .spec
        .rollout
        .min_ready_seconds
        .unwrap_or_default()
        > 0
}

fn replaced(when: &str) -> StepOutcome {
    let message = format!("the operation was replaced by a new one {when}");
    StepOutcome::Failed(NodeReason::Replaced, message)
}

/// Removes what the operation has on a node that gets its result: the mark, and the cordon unless it has
/// to stay. Returns the result with a sentence about the cordon.
async fn release(
    look: &ReconcileContext<'_>,
    name: &str,
    entry: &mut NodeStatus,
    seen: StepOutcome,
) -> Result<StepOutcome> {
    let (context, spec) = (look.context, &look.node_op.spec);
    let has_mark = is_in_progress(entry) && spec.disrupts();
    let StepOutcome::Failed(reason, message) = seen else {
        if has_mark {
            nodes::release(context, name, &look.me, true, true).await?;
        }
        return Ok(seen);
    };
    // A reboot Pod must not outlive the operation on its node.
    deletion::delete_pods(context, look.node_op, name, true).await?;
    let mut others = look.nodes.iter();
    let is_only_place = !others.any(|(other, node)| other != name && is_open(node));
    // The next operation takes over the cordon.
    let keeps =
        reason == NodeReason::Replaced || keeps_cordon(spec, entry.step, reason, is_only_place);
    if has_mark {
        nodes::release(context, name, &look.me, true, !keeps).await?;
    }
    entry.reboot_status = reboot_after_failure(spec, entry);
    let node = look.nodes.get(name);
    let is_of_other =
        node.is_some_and(|node| is_cordoned(node) && cordoned_by(node).as_ref() != Some(&look.me));
    let is_gone = matches!(reason, NodeReason::Replaced | NodeReason::NodeReplaced);
    let hint = if !has_mark || !spec.cordons() || is_of_other || is_gone {
        String::new()
    } else if keeps {
        format!(
            "; the node stays cordoned until you run kubectl uncordon {name}, or until another operation succeeds there"
        )
    } else {
        "; the node is schedulable".to_owned()
    };
    Ok(StepOutcome::Failed(reason, message + &hint))
}

/// Deletes a Pod that the kubelet has given up, so that another one takes its place. Not at once: a node
/// that is full gives up each of them.
async fn replace(look: &ReconcileContext<'_>, pod: &Pod) -> Result<StepOutcome> {
    if age(look, pod) >= MIN_AGE && pod.metadata.deletion_timestamp.is_none() {
        deletion::delete_pod(look.context, pod).await?;
    }
    let why = failure(pod).unwrap_or_default();
    Ok(StepOutcome::Wait(NodeReason::PodNotStarting, why))
}

fn age(look: &ReconcileContext<'_>, object: &impl ResourceExt) -> SignedDuration {
    let created = object.creation_timestamp();
    look.now
        .duration_since(created.map_or(look.now, |created| created.0))
}

/// Says why a Pod has not started: its container, its node or its last Event knows.
async fn not_started(look: &ReconcileContext<'_>, node: &Node, pod: &Pod) -> Result<StepOutcome> {
    if let Progress::Starting(Some(waiting)) = progress(pod) {
        let reason = if waiting.is_image {
            NodeReason::ImagePullFailed
        } else {
            NodeReason::PodNotStarting
        };
        return Ok(StepOutcome::Wait(reason, waiting.message));
    }
    if let Err(cause) = readiness(node) {
        return Ok(StepOutcome::Wait(NodeReason::NodeNotReady, down(&cause)));
    }
    if age(look, pod) < MIN_AGE {
        return Ok(StepOutcome::InProgress);
    }
    let warning = last_warning(look, pod).await?;
    Ok(warning.map_or(StepOutcome::InProgress, |warning| {
        StepOutcome::Wait(NodeReason::PodNotStarting, warning)
    }))
}

/// Returns the last Event about a Pod if it is a warning.
async fn last_warning(look: &ReconcileContext<'_>, pod: &Pod) -> Result<Option<String>> {
    let requests = &look.context.requests;
    let namespace = pod.namespace().unwrap_or_default();
    let api: Api<Event> = Api::namespaced(requests.clients.api.clone(), &namespace);
    let fields = format!("involvedObject.uid={}", pod.uid().unwrap_or_default());
    let params = ListParams::default().fields(&fields);
    let action = format!("list the events of pod {namespace}/{}", pod.name_any());
    let events = requests
        .read(&action, untrusted::list(&api, &params))
        .await?;
    let time = |event: &Event| {
        let series = event
            .series
            .as_ref()
            .and_then(|series| series.last_observed_time.as_ref());
        let times = [
            event.last_timestamp.as_ref().map(|time| time.0),
            series.map(|time| time.0),
            event.event_time.as_ref().map(|time| time.0),
        ];
        times.into_iter().flatten().max()
    };
    // This one follows each failure to set up the network of the Pod.
    let is_news = |event: &Event| event.reason.as_deref() != Some("SandboxChanged");
    let last = events.into_iter().filter(is_news).max_by_key(time);
    let warning = last.filter(|event| event.type_.as_deref() == Some("Warning"));
    Ok(warning.map(|event| {
        let reason = event.reason.as_deref().unwrap_or("Warning");
        explained(reason, event.message.as_deref())
    }))
}

fn pod_words(pod: &Pod) -> Option<String> {
    let ended = state(pod, CONTAINER_NAME)?.terminated.as_ref()?;
    ended.message.clone()
}

async fn read_job(look: &ReconcileContext<'_>, name: &str) -> Result<Option<Job>> {
    let namespace = look.node_op.namespace().unwrap_or_default();
    let api: Api<Job> = Api::namespaced(look.context.requests.clients.api.clone(), &namespace);
    let action = format!("get job {namespace}/{name}");
    let found = look
        .context
        .requests
        .read(&action, untrusted::get(&api, name))
        .await?;
    Ok(found.filter(|job| is_owned(look, &job.metadata)))
}

fn is_owned(look: &ReconcileContext<'_>, metadata: &ObjectMeta) -> bool {
    controller(metadata).is_some_and(|owner| owner.uid == look.me.uid)
}

/// Returns the Pod of this name from the cache, if it belongs to the operation.
fn known_pod(look: &ReconcileContext<'_>, pod: &Pod) -> Option<Arc<Pod>> {
    let reference = ObjectRef::new(&pod.name_any()).within(&pod.namespace().unwrap_or_default());
    let known = look.context.caches.pods.get(&reference);
    known.filter(|known| is_owned(look, &known.metadata))
}

/// Creates a Pod if it does not exist, and returns it. The inner error says why the API server refuses
/// it.
async fn create_pod(look: &ReconcileContext<'_>, pod: Pod) -> Result<Result<Arc<Pod>, String>> {
    if let Some(known) = known_pod(look, &pod) {
        return Ok(Ok(known));
    }
    let created = look.context.requests.create::<Pod>(&pod).await?;
    Ok(match created {
        Ok((found, is_new)) if is_new || is_owned(look, &found.metadata) => Ok(Arc::new(found)),
        Ok((found, _)) => Err(format!(
            "the Pod {} exists and belongs to somebody else; delete it",
            found.name_any()
        )),
        Err(error) => Err(refused("Pod", error)?),
    })
}

/// Returns why the API server refuses to create an object of this kind. Returns other errors
/// unchanged.
pub fn refused(kind: &str, error: ApiError) -> Result<String> {
    let Some((code, message)) = error.refusal() else {
        return Err(error);
    };
    if let Some(advice) = webhook::explain(code, message) {
        return Ok(advice);
    }
    match code {
        400 | 422 => Ok(format!("the API server refuses the {kind}: {message}")),
        403 => Ok(format!(
            "the API server refuses the {kind}: {message}{QUOTA}"
        )),
        _ => Err(error),
    }
}

impl ReconcileContext<'_> {
    /// Reports whether the window has closed, or is invalid after an edit.
    fn is_window_closed(&self) -> bool {
        let mut closed = self.closed.iter();
        closed.any(|closed| {
            matches!(
                closed.reason,
                reasons::WINDOW_CLOSED | reasons::INVALID_SPEC
            )
        })
    }

    /// Publishes an Event about a node that the status does not show.
    async fn report(&self, node: &str, reason: NodeReason, message: &str) {
        let text = format!("{node}: {message}");
        let report = Report::<()>::of_node(node, &format!("{reason:?}"), false, text);
        let (requests, object) = (&self.context.requests, self.node_op.object_ref(&()));
        requests.publish(object, "Operate", report).await;
    }
}
