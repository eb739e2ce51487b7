//! Looks at an operation. Each look does what the status already says, sees what came of it, and writes
//! the next steps. So every action follows its record, and a crash repeats at most one look.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::conditions::{reasons, types};
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodeOpStatus, NodePhase, NodeReason, NodeStatus, NodeStep, Phase};
use api_types::rollout::{FirstJobState, RolloutStatus};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp, Zoned};
use kube::api::PostParams;
use kube::core::Selector;
use kube::{Api, Resource as _, ResourceExt as _};
use operator_runtime::api::{ApiError, Result};
use operator_runtime::reconcile::{Next, RETRY};
use operator_runtime::stored;
use operator_runtime::untrusted;
use operator_runtime::webhook;
use tokio::time::timeout;

use crate::cluster::{JobResult, annotation, job_result};
use crate::context::{Context, WatchedNodeOp};
use crate::control_plane::{is_serialized, work_of_other};
use crate::health::INTERVAL;
use crate::node_steps::{ReconcileContext, look_at, refused};
use crate::nodes::{Owner, work_of_others};
use crate::objects::{dry_run_pod, first_job, first_job_name, job};
use crate::selection::{Blocker, Selection, Stop, View, choose};
use crate::timeouts::{StepOutcome, Timeouts, begin, has_preflight, is_finished, is_in_progress};
use crate::{deletion, preview, status, validate, windows};

/// Number of nodes that are looked at at the same time.
const NODES_AT_ONCE: usize = 16;
/// Number of Events that are written at the same time.
const EVENTS_AT_ONCE: usize = 4;
/// Maximum number of looks without a pause. The steps of a node follow each other at once.
const MAX_LOOKS: usize = 12;
/// Shortest pause after a look that an event may interrupt, and how much longer it is for each node of
/// the cluster, up to a limit. Events come in groups.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_FOR_EACH_NODE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(1500);
/// Delay after a conflict, and before a node that had to give up its turn gets another one.
const SOON: Duration = Duration::from_secs(1);
/// Delay while Pods are being evicted, or volumes detached.
const WHILE_DRAINING: Duration = Duration::from_secs(2);
/// Delay while nodes are at work. Most of what they do is an event.
const AT_WORK: Duration = Duration::from_secs(15);
/// Delay if nothing is known to happen.
const RESYNC: Duration = Duration::from_mins(5);
/// Time after which the preview of a paused operation is made again.
const PREVIEW_AGE: SignedDuration = SignedDuration::from_mins(1);

/// Looks at a NodeOp until nothing follows at once.
pub async fn reconcile(watched: &WatchedNodeOp, context: &Context) -> Result<Next> {
    if watched.metadata.deletion_timestamp.is_some() {
        return deletion::delete(context, watched).await;
    }
    let (uid, generation) = (
        watched.uid().unwrap_or_default(),
        watched.metadata.generation.unwrap_or_default(),
    );
    let operations = &context.metrics.operations;
    if operations.has_ended(&uid, generation) {
        return Ok(Next::OnChange);
    }
    let nodes = u32::try_from(context.caches.nodes.len()).unwrap_or(u32::MAX);
    let pause = MAX_PAUSE.min(PAUSE + PAUSE_FOR_EACH_NODE.saturating_mul(nodes));
    if let Some(left) = operations.pause_left(&uid, pause) {
        return Ok(Next::After(left));
    }
    let mut node_op = match stored::read_again::<NodeOp>(&context.requests, watched).await? {
        None => return Ok(Next::OnChange),
        Some(Err(unreadable)) => {
            let (condition, reason) = (types::PROGRESSING, reasons::INVALID_SPEC);
            unreadable
                .refuse::<NodeOp>(&context.requests, condition, reason)
                .await?;
            return Ok(Next::After(RESYNC));
        }
        Some(Ok(node_op)) => node_op,
    };
    for _ in 0..MAX_LOOKS {
        // The cache does not show the deletion yet. Another process may have ended the work already.
        if node_op.metadata.deletion_timestamp.is_some() {
            return Ok(Next::After(SOON));
        }
        let now = context.requests.now();
        if let Some(after) = status::adopted(&node_op, now) {
            let Some(written) = write(context, &node_op, after, now).await? else {
                return Ok(Next::After(SOON));
            };
            node_op = written;
        }
        if status::is_terminal(&node_op) {
            return end(context, &node_op).await;
        }
        let after = match look(context, &node_op).await {
            Ok(after) => after,
            Err(error) => {
                if let Some(why) = explain(&error) {
                    refuse(
                        context,
                        &node_op,
                        Blocker::new(reasons::RECONCILE_FAILED, why),
                    )
                    .await?;
                }
                return Err(error);
            }
        };
        match after {
            After::LookAgain(written) => node_op = *written,
            After::Wait(next) => {
                operations.looked(&uid, None);
                return Ok(next);
            }
        }
    }
    Ok(Next::After(SOON))
}

/// What follows a look.
enum After {
    /// The next one, at this NodeOp.
    LookAgain(Box<NodeOp>),
    /// Events, or this time.
    Wait(Next),
}

/// Cleans up after an operation that has ended. It is not looked at again before an edit, which the
/// status only acknowledges.
async fn end(context: &Context, node_op: &NodeOp) -> Result<Next> {
    let (uid, generation) = (
        node_op.uid().unwrap_or_default(),
        node_op.metadata.generation,
    );
    let status = node_op.status.clone().unwrap_or_default();
    context
        .metrics
        .operations
        .record(&uid, &status, context.requests.now());
    if !deletion::clean_up(context, node_op).await? {
        return Ok(Next::After(SOON));
    }
    if status.observed_generation != generation {
        let acknowledged = NodeOpStatus {
            observed_generation: generation,
            ..status
        };
        let written = context
            .requests
            .write_status(node_op, &acknowledged)
            .await?;
        if written.is_none() {
            return Ok(Next::After(SOON));
        }
    }
    context
        .metrics
        .operations
        .looked(&uid, Some(generation.unwrap_or_default()));
    Ok(Next::OnChange)
}

/// Looks at the nodes of an operation, chooses the next ones, and writes the status.
async fn look(context: &Context, node_op: &NodeOp) -> Result<After> {
    let now = context.requests.now();
    let before = node_op.status.clone().unwrap_or_default();
    let spec = &node_op.spec;
    let is_replaced = annotation(node_op, ANNOTATION_REPLACED) == Some(VALUE_TRUE);
    let selector = match validate::selector(spec) {
        Ok(selector) => selector,
        // It ends without a node.
        Err(_) if is_replaced => Selector::default(),
        Err(mistake) => {
            refuse(
                context,
                node_op,
                Blocker::new(reasons::INVALID_SPEC, mistake),
            )
            .await?;
            return Ok(After::Wait(Next::After(RESYNC)));
        }
    };
    let mut rollout = RolloutStatus {
        next_opening: None,
        ..before.rollout.clone().unwrap_or_default()
    };
    let closed = closed(context, node_op, &mut rollout, now).await?;
    let me = Owner::of(node_op);
    let leads_for = SignedDuration::try_from(context.leads_since.elapsed()).unwrap_or_default();
    let look = ReconcileContext {
        context,
        node_op,
        nodes: context.nodes(),
        closed,
        is_replaced,
        limits: Timeouts {
            spec,
            pod_start_seconds: context.pod_start_seconds,
            leads_for,
        },
        now,
        me,
    };

    let (mut entries, errors) = look_at_all(&look, &before.node_statuses).await;
    let work_of_others = work_of_others(context, &look.me, spec.disrupts());
    let view = View {
        node_op,
        selector: &selector,
        nodes: &look.nodes,
        entries: &entries,
        work_of_others: &work_of_others,
        closed: look.closed.first(),
        own_node: context.own_node.as_deref(),
    };
    let mut choice = choose(&view);
    // Nothing is asked if no node would begin anyway.
    if !(choice.preflight.is_empty() && choice.start.is_empty()) {
        ask(&look, &entries, &mut choice, &mut rollout).await?;
    }
    let preview = if spec.paused && before.start_time.is_none() {
        let is_new = |time: &Time| now.duration_since(time.0) < PREVIEW_AGE;
        let known = before.preview.clone().filter(|known| {
            before.observed_generation == node_op.metadata.generation
                && known.time.as_ref().is_some_and(is_new)
        });
        match known {
            Some(known) => Some(known),
            None => Some(preview::preview(&look, &view).await?),
        }
    } else {
        None
    };

    let may_mark = spec.disrupts() && !choice.start.is_empty();
    if may_mark && !deletion::has_finalizer(node_op) {
        deletion::add_finalizer(context, node_op).await?;
        let found = stored::read_again::<NodeOp>(&context.requests, node_op).await?;
        return Ok(match found {
            Some(Ok(node_op)) => After::LookAgain(Box::new(node_op)),
            _ => After::Wait(Next::After(SOON)),
        });
    }
    let forgotten: Vec<String> = entries
        .iter()
        .filter(|(name, entry)| {
            !is_finished(entry) && !is_in_progress(entry) && !choice.keeps(name)
        })
        .map(|(name, _)| name.clone())
        .collect();
    for name in forgotten {
        deletion::delete_pods(context, node_op, &name, false).await?;
        entries.remove(&name);
    }
    begin_chosen(&look, &mut entries, &choice);

    let mut after = status::next(node_op, entries, &choice, rollout, now);
    after.preview = preview;
    let obstacle = errors.iter().find_map(|(name, error)| {
        Some(Blocker::new(
            reasons::RECONCILE_FAILED,
            format!("{name}: {}", explain(error)?),
        ))
    });
    if let Some(obstacle) = obstacle {
        status::block(&mut after, node_op.metadata.generation, obstacle, now);
    }
    let due = due(&after, choice.blocker.as_ref(), now);
    let is_finished = after.phase.is_some_and(Phase::is_terminal);
    let goes_on = if is_finished {
        Some(true)
    } else {
        goes_on(&before, &after)
    };
    let Some(written) = write(context, node_op, after, now).await? else {
        return Ok(After::Wait(Next::After(SOON)));
    };
    // Only now, because a conflict would have let them run again.
    for name in newly_completed(&before, &written) {
        deletion::delete_pods(context, node_op, name, false).await?;
    }
    if !errors.is_empty() {
        return Ok(After::Wait(Next::After(due.min(RETRY))));
    }
    Ok(match goes_on {
        Some(true) => After::LookAgain(Box::new(written)),
        Some(false) => After::Wait(Next::After(SOON)),
        None => After::Wait(Next::After(due)),
    })
}

/// Writes only why the controller cannot work on the operation.
async fn refuse(context: &Context, node_op: &NodeOp, obstacle: Blocker) -> Result<()> {
    let now = context.requests.now();
    let mut after = node_op.status.clone().unwrap_or_default();
    status::block(&mut after, node_op.metadata.generation, obstacle, now);
    write(context, node_op, after, now).await.map(|_| ())
}

/// Returns why no node may begin now, the first cause first. None hides a closed window. Records when
/// the next window opens.
async fn closed(
    context: &Context,
    node_op: &NodeOp,
    rollout: &mut RolloutStatus,
    now: Timestamp,
) -> Result<Vec<Blocker>> {
    let spec = &node_op.spec;
    let windows = match validate::windows(spec) {
        Ok(windows) => windows,
        Err(mistake) => return Ok(vec![Blocker::new(reasons::INVALID_SPEC, mistake)]),
    };
    let mut closed = Vec::new();
    if has_preflight(spec) && context.settings.agent_image.is_empty() {
        let message = "the nodeop-controller cannot check or reboot nodes, because it does not know the image of its \
                       node agent; set --agent-image in its Deployment";
        closed.push(Blocker::new(reasons::UNSUPPORTED, message));
    }
    if spec.paused {
        let message = "spec.paused is true, so no further node starts; set it to false to go on";
        closed.push(Blocker::new(reasons::PAUSED, message));
    }
    let is_spread = windows.iter().any(windows::Window::is_spread);
    let cluster = if is_spread {
        context.cluster_uid().await?
    } else {
        ""
    };
    let Some(next) = windows::next_opening(&windows, cluster, now) else {
        return Ok(closed);
    };
    let message = if next.timestamp() == Timestamp::MAX {
        "no maintenance window opens within four years; correct spec.maintenanceWindows".to_owned()
    } else {
        rollout.next_opening = Some(next.to_string());
        let start = next.strftime("%A, %Y-%m-%d at %H:%M %Q");
        format!("no maintenance window is open; the next one opens on {start}")
    };
    closed.push(Blocker::new(reasons::WINDOW_CLOSED, message));
    Ok(closed)
}

/// Looks at all nodes without a result. An error on one node does not stop the others: its entry stays.
async fn look_at_all(
    look: &ReconcileContext<'_>,
    before: &BTreeMap<String, NodeStatus>,
) -> (BTreeMap<String, NodeStatus>, Vec<(String, ApiError)>) {
    let open = before.iter().filter(|(_, entry)| !is_finished(entry));
    let looks: Vec<_> = open
        .map(|(name, entry)| async move { (name.clone(), look_at(look, name, entry).await) })
        .collect();
    let mut looks = stream::iter(looks).buffer_unordered(NODES_AT_ONCE);
    let (mut entries, mut errors) = (before.clone(), Vec::new());
    while let Some((name, seen)) = looks.next().await {
        match seen {
            Ok(Some(entry)) => {
                entries.insert(name, entry);
            }
            Ok(None) => {
                entries.remove(&name);
            }
            Err(error) => {
                tracing::warn!(node = name, nodeop = look.me.display(), %error, "failed to work on a node; retrying");
                look.context.metrics.reconciles.count_error(&error);
                errors.push((name, error));
            }
        }
    }
    (entries, errors)
}

/// Asks what only matters because nodes would begin now, and lets those wait that may not.
async fn ask(
    look: &ReconcileContext<'_>,
    entries: &BTreeMap<String, NodeStatus>,
    choice: &mut Selection,
    rollout: &mut RolloutStatus,
) -> Result<()> {
    let (context, node_op, spec) = (look.context, look.node_op, &look.node_op.spec);
    if status::size(entries) > status::FULL_BYTES {
        let message =
            "the status of one NodeOp cannot hold more nodes; split the operation by nodeSelector";
        choice.let_all_wait(Blocker::new(reasons::TOO_MANY_NODES, message));
        return Ok(());
    }
    let status = node_op.status.as_ref();
    let is_first = status.is_none_or(|status| status.start_time.is_none());
    let first = choice.start.first().or(choice.preflight.first());
    if let Some(node) = first.filter(|_| is_first)
        && let Some(why) = dry_run(look, node).await?
    {
        choice.let_all_wait(Blocker::new(reasons::POD_REFUSED, why));
        return Ok(());
    }
    // The preflight waits for them too: another upgrade may have to be Completed first.
    let checks = &spec.rollout.health_checks;
    if let Err(problem) = context.health.result(&context.requests, checks).await {
        choice.let_all_wait(Blocker::new(reasons::HEALTH_CHECK, problem));
    }
    if choice.start.is_empty() {
        return Ok(());
    }
    let has_begun = |entry: &NodeStatus| is_in_progress(entry) || entry.job_name.is_some();
    if let Some(before) = &spec.rollout.before_first_node
        && rollout.before_first_node != Some(FirstJobState::Succeeded)
        && !entries.values().any(has_begun)
    {
        match follow_first_job(look, &before.cron_job, rollout).await? {
            Ok(()) => {}
            Err(obstacle) => choice.let_wait(|_| true, obstacle),
        }
        if rollout.before_first_node == Some(FirstJobState::Failed) {
            let why = choice
                .blocker
                .as_ref()
                .map(|obstacle| obstacle.message.clone());
            choice.preflight.clear();
            choice.stop = Some(Stop::BeforeFirstNode(why.unwrap_or_default()));
        }
    }
    let is_server = |name: &String| {
        look.nodes
            .get(name)
            .is_some_and(|node| is_serialized(spec, node))
    };
    if choice.start.iter().any(is_server)
        && let Some(other) = work_of_other(context, node_op).await?
    {
        let message = format!("waiting for NodeOp {other}, which works on a control-plane node");
        choice.let_wait(
            is_server,
            Blocker::new(reasons::CONTROL_PLANE_BUSY, message),
        );
    }
    Ok(())
}

/// Returns why the API server would refuse the Pod of the command, if it would. This is asked before
/// anything is done: the Job controller does not say it to anybody.
async fn dry_run(look: &ReconcileContext<'_>, node: &str) -> Result<Option<String>> {
    let (node_op, requests) = (look.node_op, &look.context.requests);
    // The role is only the value of a variable, so it does not affect admission.
    let role = api_types::agent::NodeRole::Worker;
    let pod = dry_run_pod(job(node_op, node, role, &look.context.settings, None));
    let namespace = node_op.namespace().unwrap_or_default();
    let api: Api<Pod> = Api::namespaced(requests.clients.api.clone(), &namespace);
    let params = PostParams {
        dry_run: true,
        ..requests.post_params()
    };
    let action = format!("dry-run the pod of nodeop {}", look.me.display());
    match requests.read(&action, api.create(&params, &pod)).await {
        Ok(_) => Ok(None),
        Err(error) => refused("Pod", error).map(Some),
    }
}

/// Creates the Job that comes before the first node, and records its state. Returns why nodes have to
/// wait. Its name follows from the operation, so there is never a second one.
async fn follow_first_job(
    look: &ReconcileContext<'_>,
    cron_job: &str,
    rollout: &mut RolloutStatus,
) -> Result<Result<(), Blocker>> {
    let (node_op, requests) = (look.node_op, &look.context.requests);
    let namespace = node_op.namespace().unwrap_or_default();
    let name = first_job_name(node_op);
    let api: Api<Job> = Api::namespaced(requests.clients.api.clone(), &namespace);
    let action = format!("get job {namespace}/{name}");
    let found = match look.context.job(node_op, &name) {
        Some(known) => Some((*known).clone()),
        // A cache proves no absence.
        None => requests.read(&action, untrusted::get(&api, &name)).await?,
    };
    let job = format!("Job {name} of CronJob {cron_job}");
    let waits = Blocker::new(
        reasons::BEFORE_FIRST_NODE,
        format!("the first node starts when {job} has succeeded"),
    );
    let (state, why) = match found.as_ref().map(job_result) {
        Some(Some(JobResult::Succeeded)) => {
            rollout.before_first_node = Some(FirstJobState::Succeeded);
            return Ok(Ok(()));
        }
        Some(None) => (FirstJobState::Running, None),
        Some(Some(JobResult::Failed { reason, .. })) => {
            let logs = format!("kubectl logs --namespace {namespace} job/{name}");
            let why = format!("failed with {reason}; to see its output, run {logs}");
            (FirstJobState::Failed, Some(why))
        }
        None if rollout.before_first_node.is_some() => {
            let why = "was deleted before its result was seen".to_owned();
            (FirstJobState::Failed, Some(why))
        }
        None => match create_first_job(look, cron_job).await? {
            Ok(()) => (FirstJobState::Running, None),
            Err(why) => return Ok(Err(Blocker::new(reasons::BEFORE_FIRST_NODE_FAILED, why))),
        },
    };
    rollout.before_first_node = Some(state);
    Ok(Err(match why {
        None => waits,
        Some(why) => {
            let message = format!("{job}, which comes before the first node, {why}");
            Blocker::new(reasons::BEFORE_FIRST_NODE_FAILED, message)
        }
    }))
}

async fn create_first_job(
    look: &ReconcileContext<'_>,
    cron_job: &str,
) -> Result<Result<(), String>> {
    let (node_op, requests) = (look.node_op, &look.context.requests);
    let namespace = node_op.namespace().unwrap_or_default();
    let api: Api<CronJob> = Api::namespaced(requests.clients.api.clone(), &namespace);
    let action = format!("get cronjob {namespace}/{cron_job}");
    let Some(template) = requests
        .read(&action, untrusted::get(&api, cron_job))
        .await?
    else {
        return Ok(Err(format!(
            "there is no CronJob {cron_job} in namespace {namespace}; create it, or correct spec.beforeFirstNode"
        )));
    };
    let job = first_job(node_op, template);
    Ok(match requests.create::<Job>(&job).await? {
        Ok(_) => Ok(()),
        Err(error) => {
            let why = refused("Job", error)?;
            Err(format!(
                "CronJob {cron_job} comes before the first node, but {why}"
            ))
        }
    })
}

/// Writes the choice into the entries.
fn begin_chosen(
    look: &ReconcileContext<'_>,
    entries: &mut BTreeMap<String, NodeStatus>,
    choice: &Selection,
) {
    let uid = |name: &String| {
        look.nodes
            .get(name)
            .and_then(|node| node.metadata.uid.clone())
    };
    for name in &choice.preflight {
        entries.insert(
            name.clone(),
            begin(NodeStep::Preflight, uid(name), look.now),
        );
    }
    let first = if look.node_op.spec.disrupts() {
        NodeStep::Draining
    } else {
        NodeStep::Starting
    };
    for name in &choice.start {
        let entry = entries.entry(name.clone());
        let entry = entry.or_insert_with(|| begin(NodeStep::Waiting, uid(name), look.now));
        look.limits
            .record(entry, StepOutcome::Next(first), look.now);
    }
    for (name, seen) in &choice.results {
        let entry = entries.entry(name.clone()).or_default();
        look.limits.record(entry, seen.clone(), look.now);
    }
}

/// Writes the status if it says something new, and publishes what has changed. Returns none after a
/// conflict.
async fn write(
    context: &Context,
    node_op: &NodeOp,
    mut after: NodeOpStatus,
    now: Timestamp,
) -> Result<Option<NodeOp>> {
    let before = node_op.status.clone().unwrap_or_default();
    let metrics = &context.metrics;
    metrics
        .operations
        .record(&node_op.uid().unwrap_or_default(), &after, now);
    if status::is_same(&before, &after) {
        return Ok(Some(node_op.clone()));
    }
    after.last_updated = Some(Time(now));
    let written = context.requests.write_status(node_op, &after).await;
    if matches!(written, Ok(None)) {
        metrics.reconciles.status_conflicts.inc();
        return Ok(None);
    }
    // Also after an error: the write may have taken effect, and then nobody else would report it.
    let reports = stream::iter(status::reports(&before, &after));
    let published = reports.for_each_concurrent(EVENTS_AT_ONCE, |report| {
        let object = node_op.object_ref(&());
        context.requests.publish(object, "Operate", report)
    });
    // The nodes must not wait for long if Events get no answer, for example from a webhook.
    if timeout(context.requests.timeout, published).await.is_err() {
        tracing::warn!("events are lost, because they got no answer in time");
    }
    let written = written?;
    metrics.reconciles.status_writes.inc();
    metrics.changed(&before, &after, now);
    Ok(written)
}

/// Returns the nodes that have succeeded since `before`.
fn newly_completed<'a>(
    before: &NodeOpStatus,
    written: &'a NodeOp,
) -> impl Iterator<Item = &'a String> {
    let entries = written
        .status
        .iter()
        .flat_map(|status| &status.node_statuses);
    let completed = entries.filter(|(_, entry)| entry.phase == NodePhase::Completed);
    completed.map(|(name, _)| name).filter(|name| {
        let then = before.node_statuses.get(*name);
        then.is_some_and(|then| !is_finished(then))
    })
}

/// Reports whether another look follows at once, because a node has begun a step. False if a node had
/// to give up its turn, and must not try again at once. None if nothing of this has happened.
fn goes_on(before: &NodeOpStatus, after: &NodeOpStatus) -> Option<bool> {
    let mut goes_on = None;
    for (name, entry) in &after.node_statuses {
        let then = before.node_statuses.get(name);
        let step_before = then.and_then(|then| then.step);
        if entry.step == step_before && then.is_some() {
            continue;
        }
        if entry.step == Some(NodeStep::Waiting) && then.is_some_and(is_in_progress) {
            return Some(false);
        }
        goes_on = Some(true);
    }
    goes_on
}

/// Returns the time of the next look, if no event comes first.
fn due(status: &NodeOpStatus, obstacle: Option<&Blocker>, now: Timestamp) -> Duration {
    let opening = status
        .rollout
        .as_ref()
        .and_then(|rollout| rollout.next_opening.as_ref());
    let opening = opening.and_then(|text| text.parse::<Zoned>().ok());
    let until_opening = opening.and_then(|opening| {
        let left = Duration::try_from(opening.timestamp().duration_since(now)).ok()?;
        Some(left.max(SOON))
    });
    let open = status
        .node_statuses
        .values()
        .filter(|entry| !is_finished(entry));
    let of_nodes = open.map(|entry| match (entry.step, entry.reason) {
        (Some(NodeStep::Draining | NodeStep::Soaking), _)
        | (_, Some(NodeReason::VolumesAttached)) => WHILE_DRAINING,

        (Some(NodeStep::Waiting), _) => RESYNC,
        _ => AT_WORK,
    });
    let of_obstacle = obstacle.map(|obstacle| match obstacle.reason {
        reasons::HEALTH_CHECK => INTERVAL,
        reasons::PAUSED => Duration::from_mins(1),
        reasons::WINDOW_CLOSED | reasons::INVALID_SPEC => RESYNC,
        _ => AT_WORK,
    });
    let all = of_nodes.chain(of_obstacle).chain(until_opening);
    all.min().map_or(RESYNC, |due| due.min(RESYNC))
}

/// Returns why the API server refuses a request, and what to do, if it does.
fn explain(error: &ApiError) -> Option<String> {
    let (code, message) = error.refusal()?;
    let is_refused = matches!(code, 400 | 403 | 422);
    let refused = || format!("{error}; allow it to the nodeop-controller, which retries");
    webhook::explain(code, message).or_else(|| is_refused.then(refused))
}

#[cfg(test)]
mod tests;
