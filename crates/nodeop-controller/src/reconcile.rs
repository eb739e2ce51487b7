//! Reconciles a NodeOp.
//!
//! Each pass acts on the steps that the status has recorded, decides on the next steps, and writes
//! them to the status. So every action is recorded before it is taken, and a crash repeats at most
//! one pass.
//!
//! [`advance`] is that normal pass, and its stages follow it in order. The exceptional cases are
//! listed in [`corrections::correct`].

mod cached_view;
mod corrections;
mod finished;
mod late_fallbacks;
mod nodes;
mod status_change;
mod store;

use api_types::conditions::Reason;
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodeOpStatus, NodeStatus};
use api_types::rollout::{Preview, RolloutStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::core::Selector;
use operator_runtime::api::Result;
use operator_runtime::reconcile::Next;
use tokio::sync::OnceCell;

use self::nodes::{Acted, Entries, Errors};
use self::store::{AfterPass, CONFLICT};
use crate::annotations::claims::Owner;
use crate::cleanup;
use crate::context::listings::Pass;
use crate::context::{Context, WatchedNodeOp};
use crate::node::recheck;
use crate::observe::admission::explain_error;
use crate::observe::other_operations::OtherOperations;
use crate::observe::reconcile_context::{EarlierNode, ReconcileContext};
use crate::rollout::degradation::damage;
use crate::rollout::selection::{self, Outlook, Selection};
use crate::rollout::view::View;
use crate::rollout::{
    after_last_node, audit, degradation, gates, new_nodes, preview, status, validate,
};
use crate::state::blocker::Blocker;
use crate::state::observed::annotation;
use crate::state::requeue::{Outcome, after_pass, requeue};
use crate::state::timeouts::ObservedTime;
use crate::teardown::deletion;

/// Maximum number of passes in one reconcile. Several passes let a node go through consecutive
/// steps without a requeue.
const MAX_PASSES: usize = 12;

/// Reconciles a NodeOp, looping while its nodes keep advancing.
pub(crate) async fn reconcile(watched: &WatchedNodeOp, context: &Context) -> Result<Next> {
    if watched.metadata.deletion_timestamp.is_some() {
        return deletion::delete(context, watched).await.map(requeue);
    }
    let mut next = store::load(context, watched).await?;
    for _ in 0..MAX_PASSES {
        next = match next {
            AfterPass::Again(node_op) => run_pass(context, &status::with_scope(*node_op)).await?,
            AfterPass::Done(outcome) => return Ok(requeue(outcome)),
        };
    }
    Ok(requeue(Outcome::Interrupted))
}

/// Runs the kind of pass that the operation needs.
async fn run_pass(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    if let Some(after_correction) = corrections::correct(context, node_op).await? {
        Ok(after_correction)
    } else if status::is_terminal(node_op) && !finished::has_new_nodes(context, node_op) {
        finished::clean_up(context, node_op).await
    } else {
        let advanced = Box::pin(advance(context, node_op)).await;
        store::report_rejection(context, node_op, advanced).await
    }
}

/// Runs one pass over an unfinished operation: observe, act, decide, update the status.
async fn advance(context: &Context, node_op: &NodeOp) -> Result<AfterPass> {
    let before = status::stored(node_op);
    let mut rollout = before.rollout.clone().unwrap_or_default();
    let selector = match validate::selector(&node_op.spec) {
        Ok(selector) => selector,
        // A replaced NodeOp starts no node, so its selector does not matter.
        Err(_) if is_replaced(node_op) => Selector::default(),
        Err(error) => return store::block(context, node_op, Reason::InvalidSpec, error).await,
    };
    // Nodes can be in progress without the finalizer: `kubectl replace` drops it, and a node that
    // is only verified starts without it.
    let lacks_finalizer = node_op.spec.disrupts() && !cleanup::has_finalizer(node_op);
    if lacks_finalizer
        && before
            .node_statuses
            .values()
            .any(NodeStatus::is_in_progress)
    {
        return store::add_finalizer(context, node_op).await;
    }

    let (reconcile, entries) = observe(context, node_op, &selector, &before, &mut rollout).await?;
    let mut acted = nodes::act(&reconcile, entries).await?;
    let mut decision = decide(&reconcile, &selector, &mut acted.entries, rollout).await?;
    if lacks_finalizer && !decision.selection.start.is_empty() {
        return store::add_finalizer(context, node_op).await;
    }
    // The count lists all Pods, so it waits for a pass that writes the status.
    Box::pin(degradation::count(
        &reconcile,
        &view(&reconcile, &selector, &acted.entries),
        &decision.selection,
        &mut decision.rollout,
    ))
    .await?;
    nodes::apply_selection(&reconcile, &decision.selection, &mut acted.entries).await?;
    update_status(&reconcile, &before, acted, decision).await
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
    let entries = recheck::reopen(
        &status.node_statuses,
        &nodes,
        &owner,
        node_op.purpose(),
        now,
    );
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
    let outlook = Outlook::new(&view);
    let reconcile = ReconcileContext {
        due_nodes: outlook.due_nodes,
        earlier_node: earlier_node(&view),
        has_stopped: outlook.has_stopped,
        repairs: outlook.repairs,
        next_repair: outlook.next_repair,
        stalled_for: outlook.stalled_for,
        is_control_plane_pending: outlook.is_control_plane_pending,
        is_replaced: is_replaced(node_op),
        observed: ObservedTime {
            leads_for: SignedDuration::try_from(context.leads_since.elapsed()).unwrap_or_default(),
            outages: context.outages.past(),
        },
        pass: Pass::start(),
        webhook_services: OnceCell::new(),
        pod_events: OnceCell::new(),
        missing_replicas: OnceCell::new(),
        context,
        node_op,
        owner,
        nodes,
        others,
        closed_gates,
        now,
    };
    Ok((reconcile, entries))
}

/// Which nodes are next, and what the status says about the others.
struct Decision {
    selection: Selection,
    rollout: RolloutStatus,
    preview: Option<Preview>,
}

async fn decide(
    reconcile: &ReconcileContext<'_>,
    selector: &Selector,
    entries: &mut Entries,
    mut rollout: RolloutStatus,
) -> Result<Decision> {
    let damage = Box::pin(damage::follow(reconcile, entries, &mut rollout)).await?;
    let view = view(reconcile, selector, entries);
    let mut selection = selection::select(&view);
    gates::check_gates(reconcile, &view, damage, &mut selection, &mut rollout).await?;
    audit::log_selection(&view, &selection);
    rollout.new_nodes_excluded = new_nodes::exclusion(&view, &selection);
    let preview = preview::refresh(reconcile, &view).await?;
    Ok(Decision {
        selection,
        rollout,
        preview,
    })
}

/// Writes the result of a pass, and returns what follows it.
async fn update_status(
    reconcile: &ReconcileContext<'_>,
    before: &NodeOpStatus,
    acted: Acted,
    decision: Decision,
) -> Result<AfterPass> {
    let ReconcileContext {
        context,
        node_op,
        now,
        ..
    } = *reconcile;
    let selection = &decision.selection;
    let mut after = status::next(node_op, acted.entries, selection, decision.rollout, now);
    after.preview = decision.preview;
    if before.start_time.is_none() && after.start_time.is_some() {
        after.start_time = Some(Time(selection::start_time(node_op, &reconcile.nodes, now)));
    }
    after_last_node::record_started_nodes(&node_op.spec, &mut after);
    after.image = acted.resolved.image;
    after.content_hash = acted.resolved.content_hash;
    if let Some(blocker) = rejection_of_node(&acted.errors) {
        status::block(&mut after, node_op.metadata.generation, blocker, now);
    }
    let errors = context.pacing.back_off(&reconcile.owner.uid, &acted.errors);
    let blocker = selection.blocker.as_ref();
    let outcome = after_pass(&node_op.spec, before, &after, blocker, errors.as_ref(), now);

    let Some(written) = store::write_status(context, node_op, after).await? else {
        return Ok(CONFLICT);
    };
    nodes::delete_pods_of_completed_nodes(context, before, &written).await?;
    cleanup::shorten_job_ttls(context, &written).await?;
    let Some(outcome) = outcome else {
        return Ok(AfterPass::Again(written));
    };
    context.pacing.pause(&written);
    context.recent_reads.keep(written);
    Ok(AfterPass::Done(outcome))
}

fn is_replaced(node_op: &NodeOp) -> bool {
    annotation(node_op, ANNOTATION_REPLACED) == Some(VALUE_TRUE)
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
    reconcile: &'a ReconcileContext<'_>,
    selector: &'a Selector,
    entries: &'a Entries,
) -> View<'a> {
    View {
        node_op: reconcile.node_op,
        selector,
        nodes: &reconcile.nodes,
        entries,
        busy_nodes: &reconcile.others.busy_nodes,
        closed_gate: reconcile.closed_gates.first(),
        own_node: reconcile.context.own_node.as_deref(),
        now: reconcile.now,
    }
}

fn rejection_of_node(errors: &Errors) -> Option<Blocker> {
    errors.iter().find_map(|(name, error)| {
        let message = format!("{name}: {}", explain_error(error)?);
        Some(Blocker::new(Reason::ReconcileFailed, message))
    })
}

#[cfg(test)]
mod tests;
