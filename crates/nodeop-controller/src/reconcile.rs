//! Reconciles a NodeOp.
//!
//! Each pass acts on the steps that the status has recorded, decides on the next steps, and writes
//! them to the status. So every action is recorded before it is taken, and a crash repeats at most
//! one pass.

use std::collections::BTreeMap;
use std::mem;

use api_types::conditions::{Reason, types};
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodeOpStatus, NodePhase, NodeStatus, NodeStep};
use api_types::rollout::{Preview, RolloutStatus};
use futures::{StreamExt as _, stream};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::core::Selector;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{ApiError, Result};
use operator_runtime::reconcile::Next;
use operator_runtime::stored::{self, Stored};
use operator_runtime::text::as_stored;
use tokio::sync::{Mutex, OnceCell};
use tracing::Instrument as _;

use crate::annotations::claims::{self, Owner};
use crate::cleanup::{self, FailedPods};
use crate::context::{Context, WatchedNodeOp};
use crate::node::recheck;
use crate::node::steps::{reconcile_node, uncordon_last_nodes};
use crate::objects::role_of;
use crate::observe::admission::explain_error;
use crate::observe::other_operations::OtherOperations;
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::{EarlierNode, ReconcileContext};
use crate::rollout::selection::{self, Selection, View};
use crate::rollout::{
    after_last_node, audit, fallbacks, gates, new_nodes, preview, restore, status, validate,
};
use crate::state::blocker::Blocker;
use crate::state::entry::{StepOutcome, is_finished, is_in_progress, new_entry};
use crate::state::image;
use crate::state::observed::annotation;
use crate::state::requeue::{Outcome, after_pass, requeue};
use crate::state::timeouts::ObservedTime;
use crate::teardown::deletion;

/// Number of nodes that are reconciled concurrently.
const NODES_AT_ONCE: usize = 16;
/// Maximum number of passes in one reconcile. Several passes let a node go through consecutive
/// steps without a requeue.
const MAX_PASSES: usize = 12;
/// Maximum number of status entries that one pass prunes. Each takes a request.
const MAX_PRUNED: usize = 50;

type Entries = BTreeMap<String, NodeStatus>;
type Errors = BTreeMap<String, ApiError>;

/// What follows a pass.
enum AfterPass {
    /// Another pass, over the NodeOp as it was just written.
    Again(Box<NodeOp>),
    /// The reconcile ends.
    Done(Outcome),
}

/// Another client has changed the NodeOp since it was read.
const CONFLICT: AfterPass = AfterPass::Done(Outcome::Interrupted);

/// Reconciles a NodeOp, looping while its nodes keep advancing.
pub(crate) async fn reconcile(watched: &WatchedNodeOp, context: &Context) -> Result<Next> {
    if watched.metadata.deletion_timestamp.is_some() {
        return deletion::delete(context, watched).await.map(requeue);
    }
    let mut pass = load(context, watched).await?;
    for _ in 0..MAX_PASSES {
        pass = match pass {
            AfterPass::Again(node_op) => run_pass(context, &status::with_scope(*node_op)).await?,
            AfterPass::Done(outcome) => return Ok(requeue(outcome)),
        };
    }
    Ok(requeue(Outcome::Interrupted))
}

/// Runs the kind of pass that the operation needs.
async fn run_pass(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    if node_op.metadata.deletion_timestamp.is_some() {
        // The cache does not show the deletion yet.
        return Ok(CONFLICT);
    }
    let now = context.requests.now();
    let restored = restore::earlier_end(node_op, now).map(|end| {
        let owner = Owner::from_node_op(node_op);
        let mut cordoned = context.nodes();
        cordoned.retain(|_, node| selection::has_inherited_cordon(node, &owner));
        status::restored(node_op, end, &cordoned.into_keys().collect::<Vec<_>>(), now)
    });
    let corrected = match restored.or_else(|| status::adopted(node_op, now)) {
        Some(finished) => Some(finished),
        None => match follow_fallbacks(context, node_op).await? {
            Some(followed) => Some(followed),
            None => prune_deleted_nodes(context, node_op).await,
        },
    };
    if let Some(corrected) = corrected {
        let written = write_status(context, node_op, corrected).await?;
        return Ok(written.map_or(CONFLICT, AfterPass::Again));
    }
    if status::is_terminal(node_op) && !has_new_nodes(context, node_op) {
        return clean_up(context, node_op).await;
    }
    if let Some(inherited) = owning_upgrade::inherited_status(context, node_op).await? {
        // The previous NodeOp has published and counted these results.
        let written = context.requests.write_status(node_op, &inherited).await?;
        return Ok(written.map(Box::new).map_or(CONFLICT, AfterPass::Again));
    }
    let advanced = advance(context, node_op).await;
    report_rejection(context, node_op, advanced).await
}

/// Runs one pass over an unfinished operation: observe, act, decide, update the status.
async fn advance(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    let before = node_op.status.clone().unwrap_or_default();
    let mut rollout = before.rollout.clone().unwrap_or_default();
    let selector = match validate::selector(&node_op.spec) {
        Ok(selector) => selector,
        // A replaced NodeOp starts no node, so its selector does not matter.
        Err(_) if is_replaced(node_op) => Selector::default(),
        Err(error) => return block(context, node_op, Reason::InvalidSpec, error).await,
    };

    // Nodes can be in progress without the finalizer: `kubectl replace` drops it, and a node that
    // is only verified starts without it.
    let is_disrupting =
        node_op.spec.disrupts() && before.node_statuses.values().any(is_in_progress);
    if is_disrupting && !cleanup::has_finalizer(node_op) {
        cleanup::add_finalizer(context, node_op).await?;
        return read(context, node_op).await;
    }

    let (pass, entries) = observe(context, node_op, &selector, &before, &mut rollout).await?;
    let (mut entries, errors) = reconcile_nodes(&pass, &entries).await;
    uncordon_last_nodes(&pass, &mut entries).await?;
    let decision = decide(&pass, &selector, &entries, rollout).await?;
    let starts_disruption = node_op.spec.disrupts() && !decision.selection.start.is_empty();
    if starts_disruption && !cleanup::has_finalizer(node_op) {
        cleanup::add_finalizer(context, node_op).await?;
        return read(context, node_op).await;
    }
    apply_selection(&pass, &decision.selection, &mut entries).await?;
    update_status(&pass, &before, entries, decision, &errors).await
}

/// Which nodes are next, and what the status says about the others.
struct Decision {
    selection: Selection,
    rollout: RolloutStatus,
    preview: Option<Preview>,
}

async fn decide(
    pass: &ReconcileContext<'_>,
    selector: &Selector,
    entries: &Entries,
    mut rollout: RolloutStatus,
) -> Result<Decision> {
    let view = view(pass, selector, entries);
    let mut selection = selection::select(&view);
    gates::check_gates(pass, &view, &mut selection, &mut rollout).await?;
    rollout.new_nodes_excluded = new_nodes::exclusion(&view, &selection);
    let preview = preview::refresh(pass, &view).await?;
    Ok(Decision {
        selection,
        rollout,
        preview,
    })
}

/// Writes the result of a pass, and returns what follows it.
async fn update_status(
    pass: &ReconcileContext<'_>,
    before: &NodeOpStatus,
    entries: Entries,
    decision: Decision,
    errors: &Errors,
) -> Result<AfterPass> {
    let ReconcileContext {
        context,
        node_op,
        now,
        ..
    } = *pass;
    let selection = &decision.selection;
    let mut after = status::next(node_op, entries, selection, decision.rollout, now);
    after.preview = decision.preview;
    if before.start_time.is_none() && after.start_time.is_some() {
        after.start_time = Some(Time(selection::start_time(node_op, &pass.nodes, now)));
    }
    after_last_node::record_started_nodes(&node_op.spec, &mut after);
    after.image.clone_from(&*pass.image.lock().await);
    if let Some(blocker) = rejection_of_node(errors) {
        status::block(&mut after, node_op.metadata.generation, blocker, now);
    }
    let errors = context.pacing.back_off(&pass.owner.uid, errors);
    let blocker = selection.blocker.as_ref();
    let outcome = after_pass(&node_op.spec, before, &after, blocker, errors.as_ref(), now);
    let entries = after.node_statuses.len();

    let Some(written) = write_status(context, node_op, after).await? else {
        return Ok(CONFLICT);
    };
    delete_pods_of_completed_nodes(context, before, &written).await?;
    let Some(outcome) = outcome else {
        return Ok(AfterPass::Again(written));
    };
    context.pacing.pause(&pass.owner.uid, entries);
    context.recent_reads.keep(written);
    Ok(AfterPass::Done(outcome))
}

/// Returns the NodeOp for the first pass, unless this reconcile is not needed.
async fn load(context: &Context, watched: &WatchedNodeOp) -> Result<AfterPass> {
    let uid = watched.uid().unwrap_or_default();
    let generation = watched.metadata.generation;
    if context.pacing.is_finished(&uid, generation) && !restore::lacks_record(watched) {
        return Ok(AfterPass::Done(Outcome::Finished));
    }
    if let Some(pause) = context.pacing.remaining_pause(&uid) {
        return Ok(AfterPass::Done(Outcome::Waiting(pause)));
    }
    match context.recent_reads.take(watched) {
        Some(node_op) => Ok(AfterPass::Again(node_op)),
        None => read(context, watched).await,
    }
}

/// Reads the NodeOp from the API server, because the watch has only its metadata.
///
/// Reconciles start with this request, so its failures are also how an outage of the API server is
/// noticed.
async fn read(context: &Context, node_op: &impl kube::Resource) -> Result<AfterPass> {
    let requests = &context.requests;
    let started = requests.now();
    let found = stored::read_again::<NodeOp>(requests, node_op).await;
    match &found {
        Ok(_) => context.outages.answered(requests.now()),
        Err(_) => context.outages.failed(started),
    }
    Ok(match found? {
        Some(Stored::Readable(node_op)) => {
            context
                .recent_reads
                .record_read(node_op.uid().unwrap_or_default());
            AfterPass::Again(Box::new(node_op))
        }
        Some(Stored::Unreadable(unreadable)) => {
            let reason = Reason::InvalidSpec.as_str();
            unreadable
                .reject::<NodeOp>(requests, types::PROGRESSING, reason)
                .await?;
            AfterPass::Done(Outcome::Idle)
        }
        None => AfterPass::Done(Outcome::Finished),
    })
}

fn is_replaced(node_op: &NodeOp) -> bool {
    annotation(node_op, ANNOTATION_REPLACED) == Some(VALUE_TRUE)
}

/// Returns what the pass works with: its context, and the entries of the status, in which the nodes
/// that need a recheck are in progress again.
async fn observe<'a>(
    context: &'a Context,
    node_op: &'a NodeOp,
    selector: &Selector,
    status: &NodeOpStatus,
    rollout: &mut RolloutStatus,
) -> Result<(ReconcileContext<'a>, Entries)> {
    let now = context.requests.now();
    let owner = Owner::from_node_op(node_op);
    let nodes = context.nodes();
    let others = OtherOperations::from_cache(context, &owner, &node_op.spec, &nodes);
    let closed_gates = gates::closed_gates(context, node_op, rollout, now).await?;
    let entries = recheck::reopen(&status.node_statuses, &nodes, &owner, now);
    let view = View {
        node_op,
        selector,
        nodes: &nodes,
        entries: &entries,
        busy_nodes: &others.busy_nodes,
        closed_gate: closed_gates.first(),
        own_node: context.own_node.as_deref(),
        now,
    };
    let pass = ReconcileContext {
        due_nodes: selection::due_nodes(&view),
        earlier_node: earlier_node(&view),
        has_stopped: selection::has_stopped(&view),
        repairs: selection::repairs(&view),
        next_repair: selection::next_repair(&view),
        stalled_for: selection::stalled_for(&view),
        is_control_plane_pending: selection::is_control_plane_pending(&view),
        is_replaced: is_replaced(node_op),
        observed: ObservedTime {
            leads_for: SignedDuration::try_from(context.leads_since.elapsed()).unwrap_or_default(),
            outages: context.outages.past(),
        },
        image: Mutex::new(image::recorded(node_op).cloned()),
        failed_upgraded_nodes: Mutex::default(),
        pdbs: Mutex::default(),
        volumes: OnceCell::new(),
        pod_events: OnceCell::new(),
        context,
        node_op,
        owner,
        nodes,
        others,
        closed_gates,
        now,
    };
    Ok((pass, entries))
}

/// Returns the node whose recheck holds back all commands and reboots. A failed recheck does so
/// only if it has stopped the operation.
fn earlier_node(view: &View<'_>) -> Option<EarlierNode> {
    if let Some(name) = recheck::in_progress(view.entries) {
        return Some(EarlierNode::Unverified(name.clone()));
    }
    let name = recheck::failed(view.entries)?;
    let has_stopped = selection::select(view).stop.is_some();
    has_stopped.then(|| EarlierNode::Failed(name.clone()))
}

fn view<'a>(
    pass: &'a ReconcileContext<'_>,
    selector: &'a Selector,
    entries: &'a Entries,
) -> View<'a> {
    View {
        node_op: pass.node_op,
        selector,
        nodes: &pass.nodes,
        entries,
        busy_nodes: &pass.others.busy_nodes,
        closed_gate: pass.closed_gates.first(),
        own_node: pass.context.own_node.as_deref(),
        now: pass.now,
    }
}

/// Calls `decide` with the cached Nodes, if the operation includes new nodes.
fn with_new_nodes<T>(
    context: &Context,
    node_op: &NodeOp,
    decide: impl FnOnce(&View<'_>) -> T,
) -> Option<T> {
    let status = node_op.status.as_ref()?;
    if !node_op.spec.rollout.include_new_nodes {
        return None;
    }
    Some(decide(&View {
        node_op,
        selector: &validate::selector(&node_op.spec).ok()?,
        nodes: &context.nodes(),
        entries: &status.node_statuses,
        busy_nodes: &BTreeMap::new(),
        closed_gate: None,
        own_node: None,
        now: context.requests.now(),
    }))
}

/// Returns `true` if a finished operation has to continue because of `includeNewNodes`.
fn has_new_nodes(context: &Context, node_op: &NodeOp) -> bool {
    let has_work = with_new_nodes(context, node_op, |view| {
        let selection = selection::select(view);
        new_nodes::exclusion(view, &selection).is_none() && new_nodes::has_work(view, &selection)
    });
    has_work.unwrap_or_default()
}

/// Returns the next status if a failed node has fallen back, or no longer will.
async fn follow_fallbacks(context: &Context, node_op: &NodeOp) -> Result<Option<NodeOpStatus>> {
    let Some(before) = node_op
        .status
        .as_ref()
        .filter(|status| fallbacks::are_pending(status))
    else {
        return Ok(None);
    };
    let owner = Owner::from_node_op(node_op);
    let cached = context.nodes();
    let mut live = BTreeMap::new();
    for name in fallbacks::possibly_outdated(before, &owner, &cached) {
        live.insert(name.clone(), claims::read_node(context, name).await?);
    }
    let mut after = before.clone();
    fallbacks::follow(&mut after, &owner, &live);
    Ok((after != *before).then_some(after))
}

/// Returns the status without the entries of deleted Nodes, if the operation includes new nodes and
/// has such entries. An operation that has stopped keeps the entries, because they explain why it
/// has stopped.
async fn prune_deleted_nodes(context: &Context, node_op: &NodeOp) -> Option<NodeOpStatus> {
    let candidates = with_new_nodes(context, node_op, |view| {
        let mut deleted = new_nodes::deleted_nodes(view);
        if !deleted.is_empty() && new_nodes::exclusion(view, &selection::select(view)).is_some() {
            deleted.clear();
        }
        deleted
            .into_iter()
            .map(|(name, _)| name.clone())
            .take(MAX_PRUNED)
            .collect::<Vec<_>>()
    })?;
    let before = node_op.status.as_ref()?;
    let mut after = None;
    for name in candidates {
        // Confirm the deletion with the API server. A Node that still exists would get the command
        // again if it lost its status entry.
        let entry = before.node_statuses.get(&name)?;
        match claims::read_node(context, &name).await {
            Ok(Some(node)) if claims::is_same_node(&node, entry) => {}
            Ok(_) => new_nodes::prune(after.get_or_insert_with(|| before.clone()), &name),
            Err(error) => tracing::warn!(node = name, %error, "failed to read a node; retrying"),
        }
    }
    after
}

/// Reconciles all unfinished nodes. An error on one node leaves its status entry as it was, and
/// does not stop the others.
async fn reconcile_nodes(pass: &ReconcileContext<'_>, before: &Entries) -> (Entries, Errors) {
    let reconciles: Vec<_> = before
        .iter()
        .filter(|(_, entry)| !is_finished(entry))
        .map(|(name, entry)| async move {
            let span = tracing::info_span!("node", node = name);
            let result = reconcile_node(pass, name, entry).instrument(span).await;
            (name.clone(), result)
        })
        .collect();
    let mut results = stream::iter(reconciles).buffer_unordered(NODES_AT_ONCE);
    let mut entries = before.clone();
    let mut errors = BTreeMap::new();
    while let Some((name, result)) = results.next().await {
        match result {
            Ok(Some(entry)) => {
                entries.insert(name, entry);
            }
            Ok(None) => {
                entries.remove(&name);
            }
            Err(error) => {
                tracing::warn!(node = name, %error, "failed to reconcile a node; retrying");
                pass.context.metrics.reconciles.count_error(&error);
                errors.insert(name, error);
            }
        }
    }
    for (name, failed) in mem::take(&mut *pass.failed_upgraded_nodes.lock().await) {
        // A node that has just rebooted is verified again, and gets its result from that.
        if entries.get(&name).is_none_or(is_finished) {
            entries.insert(name, failed);
        }
    }
    (entries, errors)
}

/// Records the selection in the status entries, and forgets nodes that will no longer start.
async fn apply_selection(
    pass: &ReconcileContext<'_>,
    selection: &Selection,
    entries: &mut Entries,
) -> Result<()> {
    let forgotten: Vec<String> = entries
        .extract_if(.., |name, entry| {
            !is_finished(entry) && !is_in_progress(entry) && !selection.keeps(name)
        })
        .map(|(name, _)| name)
        .collect();
    for name in forgotten {
        cleanup::delete_node_pods(pass.context, pass.node_op, &name, FailedPods::Delete).await?;
    }
    let first_step = if pass.node_op.spec.disrupts() {
        NodeStep::Draining
    } else {
        NodeStep::Starting
    };
    let preflights = selection
        .preflight
        .iter()
        .map(|name| (name, NodeStep::Preflight));
    let starts = selection.start.iter().map(|name| (name, first_step));
    for (name, step) in preflights.chain(starts) {
        let node = pass.nodes.get(name);
        let entry = entries.entry(name.clone()).or_insert_with(|| NodeStatus {
            role: node.map(|node| role_of(node)),
            joined_later: node.is_some_and(|node| selection::has_joined_later(pass.node_op, node)),
            ..new_entry(step, node.and_then(|node| node.uid()), pass.now)
        });
        let timeouts = pass.timeouts(name, Some(step));
        timeouts.record(entry, StepOutcome::Next(step), pass.now);
    }
    for (name, outcome) in &selection.results {
        let entry = entries.entry(name.clone()).or_default();
        pass.timeouts(name, None)
            .record(entry, outcome.clone(), pass.now);
    }
    Ok(())
}

/// Call this only after the status is written. If the Pods were deleted first and the write hit a
/// conflict, the next pass would run them again.
async fn delete_pods_of_completed_nodes(
    context: &Context,
    before: &NodeOpStatus,
    written: &NodeOp,
) -> Result<()> {
    for (name, entry) in written
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
    {
        let was_unfinished = before
            .node_statuses
            .get(name)
            .is_some_and(|previous| !is_finished(previous));
        if was_unfinished && entry.phase == NodePhase::Completed {
            cleanup::delete_node_pods(context, written, name, FailedPods::Delete).await?;
        }
    }
    Ok(())
}

/// Cleans up after a finished operation. Unless the operation includes new nodes, or waits for its
/// post-rollout Job or for a fallback, it is reconciled again only after an edit, and that only
/// updates `observedGeneration`.
async fn clean_up(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    let uid = node_op.uid().unwrap_or_default();
    let generation = node_op.metadata.generation;
    let status = node_op.status.clone().unwrap_or_default();
    let requests = &context.requests;
    context.metrics.operations.record(node_op, &status);
    if !cleanup::clean_up(context, node_op).await? {
        return Ok(CONFLICT);
    }
    let exclusion = with_new_nodes(context, node_op, |view| {
        new_nodes::exclusion(view, &selection::select(view))
    });
    let post_rollout = after_last_node::advance(context, node_op).await?;
    let rollout = RolloutStatus {
        new_nodes_excluded: exclusion.flatten(),
        after_last_node: post_rollout.state,
        ..status.rollout.clone().unwrap_or_default()
    };
    let acknowledged = NodeOpStatus {
        observed_generation: generation,
        rollout: Some(rollout).filter(|rollout| *rollout != RolloutStatus::default()),
        ..status.clone()
    };
    if acknowledged != status
        && requests
            .write_status(node_op, &acknowledged)
            .await?
            .is_none()
    {
        return Ok(CONFLICT);
    }
    restore::record_end(context, node_op).await?;
    if let Some(delay) = post_rollout.recheck {
        return Ok(AfterPass::Done(Outcome::Waiting(delay)));
    }
    if node_op.spec.rollout.include_new_nodes || fallbacks::are_pending(&status) {
        context.pacing.pause(&uid, status.node_statuses.len());
        return Ok(AfterPass::Done(Outcome::Idle));
    }
    context.pacing.finish(&uid, generation);
    Ok(AfterPass::Done(Outcome::Finished))
}

/// Writes to the status why the controller cannot reconcile the operation, and leaves the node
/// entries unchanged.
async fn block(
    context: &Context,
    node_op: &NodeOp,
    reason: Reason,
    message: String,
) -> Result<AfterPass> {
    let mut after = node_op.status.clone().unwrap_or_default();
    let blocker = Blocker::new(reason, message);
    status::block(
        &mut after,
        node_op.metadata.generation,
        blocker,
        context.requests.now(),
    );
    write_status(context, node_op, after).await?;
    Ok(AfterPass::Done(Outcome::Idle))
}

/// Shows in the status that the API server has rejected a request of this pass.
async fn report_rejection(
    context: &Context,
    node_op: &NodeOp,
    pass: Result<AfterPass>,
) -> Result<AfterPass> {
    if let Some(why) = pass.as_ref().err().and_then(explain_error) {
        block(context, node_op, Reason::ReconcileFailed, why).await?;
    }
    pass
}

fn rejection_of_node(errors: &Errors) -> Option<Blocker> {
    errors.iter().find_map(|(name, error)| {
        let message = format!("{name}: {}", explain_error(error)?);
        Some(Blocker::new(Reason::ReconcileFailed, message))
    })
}

/// Writes the status if it has changed, and logs and publishes the changes. Returns `None` after a
/// conflict.
async fn write_status(
    context: &Context,
    node_op: &NodeOp,
    after: NodeOpStatus,
) -> Result<Option<Box<NodeOp>>> {
    let mut after = as_stored(after);
    let requests = &context.requests;
    let metrics = &context.metrics;
    let now = requests.now();
    let before = node_op.status.clone().unwrap_or_default();
    metrics.operations.record(node_op, &after);
    if status::is_same(&before, &after) {
        return Ok(Some(Box::new(node_op.clone())));
    }
    after.last_updated = Some(Time(now));
    let written = requests.write_status(node_op, &after).await;
    if matches!(written, Ok(None)) {
        metrics.reconciles.status_conflicts.inc();
        return Ok(None);
    }
    // Report the changes even after an error. The write may have taken effect, and then no later
    // pass would report them.
    audit::log_transitions(&before, &after);
    for report in audit::events(&node_op.spec, &before, &after) {
        let regarding = node_op.object_ref(&());
        requests.publish(regarding, "Operate", report).await;
    }
    let written = written?;
    metrics.reconciles.status_writes.inc();
    metrics.changed(&before, &after, now);
    Ok(written.map(Box::new))
}

#[cfg(test)]
mod tests;
