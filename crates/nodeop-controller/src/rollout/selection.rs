//! Selects the next nodes, and says why none starts. Pure functions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use api_types::conditions::Reason;
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{
    NodeOp, NodePhase, NodeReason, NodeState, NodeStatus, NodeStep, OperationScope, lists_node,
};
use api_types::{NodeExt as _, Purpose};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::core::SelectorExt as _;

use crate::annotations::claims::{Owner, claimed_by, cordoned_by};
use crate::annotations::marks::is_unverified;
use crate::annotations::repair::{has_cordon_of_failure, needs_repair};
use crate::annotations::{commands, verification};
use crate::node::control_plane::is_serialized;
use crate::node::recheck;
use crate::rollout::first_nodes::FirstNodes;
use crate::rollout::unexamined;
use crate::rollout::view::View;
use crate::state::blocker::Blocker;
use crate::state::entry::{StepOutcome, has_preflight};
use crate::state::observed::{annotation, unsuitable};
use crate::state::reason::REPAIR_NODE;
use crate::state::stall::is_stalled;

/// Number of nodes that may run their preflight ahead of their slot, so that their images are
/// pulled by the time they start.
const MAX_AHEAD: usize = 10;
/// Maximum number of nodes in progress, whatever `concurrency` says: their entries must fit into
/// the status.
const MAX_IN_PROGRESS: usize = 2_000;
/// Time for which a node in its preflight keeps later nodes from starting before it.
const MAX_ORDER_WAIT: SignedDuration = SignedDuration::from_mins(5);

/// If the creation time of a Node is further in the future than this, it comes from a wrong clock
/// and is ignored.
const MAX_CLOCK_LAG: SignedDuration = SignedDuration::from_hours(24);

/// Why no further node will ever start.
#[derive(Clone, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub(crate) enum Stop {
    /// A node failed, and `stopOnFailure` is set or applies by default.
    Failure,
    /// More nodes failed than `maxFailures` allows.
    TooManyFailures,
    /// This control-plane node failed or is protected: a kubelet must not get newer than its API
    /// server, and nothing may be disrupted while another control-plane node is down.
    ControlPlane(String),
    /// The Node of this control-plane node was deleted, and no replacement has joined.
    ControlPlaneNodeLost(String),
    /// The pre-rollout Job has failed. Contains the message about it.
    BeforeFirstNode(String),
    /// The cluster has not recovered from the reboots. Contains the message about it.
    Degraded(String),
    /// A new NodeOp is replacing this operation.
    Replaced,
}

/// The next nodes, and why the others do not start.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Selection {
    /// Nodes whose preflight starts.
    pub preflight: Vec<String>,
    /// Nodes that get a slot.
    pub start: Vec<String>,
    /// Nodes that get a result although nothing was done there.
    pub results: Vec<(String, StepOutcome)>,
    /// Nodes that wait for a slot, without protected ones. Some are in their preflight.
    pub pending: Vec<String>,
    /// Nodes that the annotation `do-not-disrupt` protects.
    pub protected: Vec<String>,
    /// Nodes that are not selected, but might be if the node-labeller had examined them.
    pub unexamined: Vec<String>,
    /// Unfinished nodes that have the cordon of an earlier NodeOp of the same name.
    pub inherited_cordons: Vec<String>,
    /// Selected nodes that have fallen back in an earlier operation, and are not being repaired.
    pub fallen_back: Vec<String>,
    /// Why no further node will ever start.
    pub stop: Option<Stop>,
    /// Why the first pending node does not start now.
    pub blocker: Option<Blocker>,
    /// `true` if the operation must not finish yet, because the cluster has to recover.
    pub awaits_cluster: bool,
    /// The only node that may start, because stalled drains have given up their slots for it.
    pub awaited: Option<String>,
    /// The facts that later selections build on.
    pub scope: OperationScope,
}

impl Selection {
    /// Defers all nodes and preflights because of this blocker.
    pub(crate) fn defer_all(&mut self, blocker: Blocker) {
        self.preflight.clear();
        self.defer(|_| true, blocker);
    }

    /// Takes the slot from the nodes that match, because of this blocker.
    pub(crate) fn defer(&mut self, matches: impl Fn(&String) -> bool, blocker: Blocker) {
        let (deferred, start): (Vec<_>, _) =
            mem::take(&mut self.start).into_iter().partition(matches);
        self.start = start;
        self.pending.extend(deferred);
        self.blocker = Some(blocker);
    }

    /// Returns `true` if the operation keeps the status entry of a node that has no slot.
    pub(crate) fn keeps(&self, name: &String) -> bool {
        self.stop.is_none() && (self.pending.contains(name) || self.start.contains(name))
    }

    /// Sets the blocker, unless an earlier node has one.
    fn note(&mut self, reason: Reason, message: impl FnOnce() -> String) {
        self.blocker
            .get_or_insert_with(|| Blocker::new(reason, message()));
    }
}

/// Returns the selected nodes in starting order: by [`Group`], by [`Priority`], and then by name.
/// In a guarded operation, the [`FirstNodes`] precede them all.
///
/// Nodes that have joined later belong to the operation only with `includeNewNodes`, and only until
/// it loses a node, because a machine that was reset comes back as a new node.
pub(crate) fn selected<'a>(view: &View<'a>) -> Vec<(&'a String, &'a Node)> {
    let exclusion = exclusion(view);
    let mut nodes: Vec<_> = view
        .nodes
        .iter()
        .map(|(name, node)| (name, node.as_ref()))
        .filter(|(_, node)| exclusion(node).is_none())
        .collect();
    nodes.sort_by_cached_key(|(name, node)| {
        (Group::for_node(node), Priority::for_node(view, name, node))
    });
    nodes
}

/// Returns the number of control-plane nodes, with which the [`selected`] nodes begin.
fn count_control_plane(selected: &[(&String, &Node)]) -> usize {
    selected.partition_point(|(_, node)| node.is_control_plane())
}

/// Why a node without a slot or a result does or does not start in a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NodeVerdict {
    GetsSlot,
    StartsPreflight,
    /// The node waits behind other nodes, or for [`Selection::blocker`].
    Pending,
    DoNotDisrupt,
    /// The node gets a result although nothing is done there.
    Unsuitable,
    JoinedLater,
    BeingDeleted,
    InExcludeNodes,
    SelectorMismatch,
}

/// Returns the function that says why a node is not [`selected`].
fn exclusion(view: &View<'_>) -> impl Fn(&Node) -> Option<NodeVerdict> {
    let spec = &view.node_op.spec;
    let admits_new_nodes =
        spec.rollout.include_new_nodes && !view.entries.values().any(NodeStatus::is_lost);
    move |node| {
        if !view.selector.matches(node.labels()) && !lists_node(&spec.include_nodes, node) {
            Some(NodeVerdict::SelectorMismatch)
        } else if lists_node(&spec.exclude_nodes, node) {
            Some(NodeVerdict::InExcludeNodes)
        } else if node.metadata.deletion_timestamp.is_some() {
            Some(NodeVerdict::BeingDeleted)
        } else if !admits_new_nodes && has_joined_later(view.node_op, node) {
            Some(NodeVerdict::JoinedLater)
        } else {
            None
        }
    }
}

/// Groups the nodes that have neither a slot nor a result by what this selection means for them.
pub(crate) fn verdicts<'a>(
    view: &View<'a>,
    selection: &Selection,
) -> BTreeMap<NodeVerdict, Vec<&'a str>> {
    let exclusion = exclusion(view);
    let mut verdicts: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (name, node) in view.nodes {
        if view
            .entries
            .get(name)
            .is_some_and(|entry| entry.is_finished() || entry.is_in_progress())
        {
            continue;
        }
        let verdict = match exclusion(node) {
            Some(excluded) => excluded,
            None if selection.start.contains(name) => NodeVerdict::GetsSlot,
            None if selection.preflight.contains(name) => NodeVerdict::StartsPreflight,
            None if selection.protected.contains(name) => NodeVerdict::DoNotDisrupt,
            None if selection.results.iter().any(|(node, _)| node == name) => {
                NodeVerdict::Unsuitable
            }
            None => NodeVerdict::Pending,
        };
        verdicts.entry(verdict).or_default().push(name);
    }
    verdicts
}

/// The groups of nodes, in starting order. A kubelet must not get newer than its API server.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    ControlPlane,
    Workers,
}

impl Group {
    fn for_node(node: &Node) -> Self {
        if node.is_control_plane() {
            Self::ControlPlane
        } else {
            Self::Workers
        }
    }
}

/// The starting order within a group.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// The node needs repair and is cordoned. Its repair brings back capacity, which the drains of
    /// other repairs may need.
    CordonedRepair,
    /// The node needs repair and is schedulable, so Pods that other drains evict could land on it
    /// and fail. Or it has an unverified change of this operation, which must not spread.
    Repair,
    Normal,
    /// The node runs this controller. Its reboot interrupts the work on all other nodes.
    RunsController,
}

impl Priority {
    fn for_node(view: &View<'_>, name: &str, node: &Node) -> Self {
        let is_repair = needs_repair(&view.node_op.spec, node);
        if is_repair && has_cordon_of_failure(node) {
            Self::CordonedRepair
        } else if is_repair || commands::remainder(view.node_op, node).is_some() {
            Self::Repair
        } else if view.own_node == Some(name) {
            Self::RunsController
        } else {
            Self::Normal
        }
    }
}

/// Returns the start time of an operation that starts now.
///
/// Nodes that are created after this time count as new. Their creation times come from the API
/// server's clock, so the result is never before the creation of an existing Node, even if the
/// controller's clock is behind.
pub(crate) fn start_time(
    node_op: &NodeOp,
    nodes: &BTreeMap<String, Arc<Node>>,
    now: Timestamp,
) -> Timestamp {
    let earliest = node_op
        .creation_timestamp()
        .map_or(now, |created| created.0.max(now));
    nodes
        .values()
        .filter_map(|node| Some(node.creation_timestamp()?.0))
        .filter(|created| created.duration_since(earliest) < MAX_CLOCK_LAG)
        .fold(now, Timestamp::max)
}

/// Returns `true` if the Node was created after the operation had started.
pub(crate) fn has_joined_later(node_op: &NodeOp, node: &Node) -> bool {
    let status = node_op.status.as_ref();
    let start = status.and_then(|status| status.start_time.as_ref());
    let created = node.metadata.creation_timestamp.as_ref();
    created
        .zip(start)
        .is_some_and(|(created, start)| created > start)
}

/// Returns `true` if the node has the cordon of an earlier NodeOp with the same name as `owner`.
pub(crate) fn has_inherited_cordon(node: &Node, owner: &Owner) -> bool {
    cordoned_by(node).is_some_and(|other| other != *owner && other.has_same_name(owner))
}

/// Returns the node counts to which percentages refer. The counts never shrink, because the command
/// itself may change the labels by which its nodes were selected.
fn scope(view: &View<'_>, selected: &[(&String, &Node)]) -> OperationScope {
    let status = view.node_op.status.as_ref();
    let recorded = status.and_then(|status| status.scope).unwrap_or_default();
    let workers = selected.len() - count_control_plane(selected);
    let signed = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    OperationScope {
        cordons: view.node_op.spec.cordons(),
        nodes: recorded.nodes.max(signed(selected.len())),
        workers: recorded.workers.max(signed(workers)),
        resumed: recorded.resumed || status.is_some_and(|status| status.completion_time.is_some()),
        pruned_failures: recorded.pruned_failures,
    }
}

fn free_slots(view: &View<'_>, scope: OperationScope, first: Option<FirstNodes>) -> usize {
    if recheck::in_progress(view.entries).is_some() {
        return 0;
    }
    let nodes = usize::try_from(scope.nodes).unwrap_or_default();
    let in_progress = view
        .entries
        .values()
        .filter(|entry| entry.is_in_progress())
        .count();
    let limit = if first.is_some() { 1 } else { MAX_IN_PROGRESS };
    let slots = view.node_op.spec.slots(nodes).min(limit);
    slots.saturating_sub(in_progress)
}

/// Returns `true` if a node without a slot is not down, and waits for no other operation or node.
fn is_preparing(entry: &NodeStatus) -> bool {
    let is_unavailable = matches!(
        entry.reason,
        Some(NodeReason::NodeNotReady | NodeReason::NodeClaimed | NodeReason::ControlPlaneBusy)
    );
    !entry.is_finished() && !entry.is_in_progress() && !is_unavailable
}

/// What the steps of single nodes need to know about the order of all nodes. `ReconcileContext`
/// describes the fields.
pub(crate) struct Outlook {
    pub due_nodes: BTreeSet<String>,
    pub has_stopped: bool,
    pub repairs: BTreeSet<String>,
    pub next_repair: Option<String>,
    pub stalled_for: Option<String>,
    pub is_control_plane_pending: bool,
}

impl Outlook {
    /// Answers all questions with one list of the selected nodes, which is expensive to make in a
    /// large cluster.
    pub(crate) fn new(view: &View<'_>) -> Self {
        let selected = selected(view);
        let scope = scope(view, &selected);
        let has_stopped = stop(view, scope).is_some();
        let repairs = repairs(view, &selected);
        let next_repair = selected
            .iter()
            .find(|(name, node)| repairs.contains(*name) && awaits_repair(view, name, node));
        let workers = workers(view, &selected, |_, _| true);
        Self {
            due_nodes: due_nodes(view, &selected, scope),
            next_repair: next_repair.and_then(|(name, _)| (!has_stopped).then(|| (*name).clone())),
            stalled_for: stalled_for(view, &selected),
            is_control_plane_pending: matches!(workers, Workers::WaitFor(_)),
            has_stopped,
            repairs,
        }
    }
}

/// Returns the nodes that would get a slot now if they had passed their preflight.
fn due_nodes(
    view: &View<'_>,
    selected: &[(&String, &Node)],
    scope: OperationScope,
) -> BTreeSet<String> {
    if view.closed_gate.is_some() || !view.entries.values().any(is_preparing) {
        return BTreeSet::new();
    }
    let first = FirstNodes::find(view, selected);
    let slots = free_slots(view, scope, first);
    let awaited = awaited(view, selected);
    selected
        .iter()
        .copied()
        .filter(|(_, node)| first.is_none_or(|first| first.include(view, node)))
        .map(|(name, _)| name)
        .filter(|name| awaited.as_ref().is_none_or(|awaited| awaited == *name))
        .filter(|name| view.entries.get(*name).is_some_and(is_preparing))
        .take(slots)
        .cloned()
        .collect()
}

/// Returns the node for which stalled drains give up their slots, if all cordoned nodes have
/// stalled.
///
/// The drains may be waiting for each other, so the earliest node continues alone. If that is a
/// control-plane node and a worker needs repair, the worker goes first instead: the drain may need
/// the broken worker, which would otherwise wait for the control plane.
fn stalled_for(view: &View<'_>, selected: &[(&String, &Node)]) -> Option<String> {
    let cordoned = view
        .entries
        .iter()
        .filter(|(_, entry)| entry.is_disrupted() && entry.step != Some(NodeStep::Soaking));
    if !cordoned
        .clone()
        .all(|(_, entry)| is_stalled(entry, view.now))
    {
        return None;
    }
    // Prefer a node that is past its drain, because it cannot give up its slot. Then prefer a node
    // with the cordon of a failure, because it would stay cordoned and make no room.
    let (earliest, entry) = cordoned.min_by_key(|(name, entry)| {
        let keeps_cordon = view
            .nodes
            .get(*name)
            .is_some_and(|node| has_cordon_of_failure(node));
        (
            entry.step == Some(NodeStep::Draining),
            !keeps_cordon,
            &entry.internal.claim_time,
        )
    })?;
    let broken_worker = selected
        .iter()
        .copied()
        .find(|(name, node)| !node.is_control_plane() && awaits_repair(view, name, node));
    match broken_worker {
        Some((worker, _)) if view.is_control_plane(earliest, entry) => Some(worker.clone()),
        _ => Some(earliest.clone()),
    }
}

/// Returns the selected nodes that need repair, unless they are claimed or protected.
fn repairs(view: &View<'_>, selected: &[(&String, &Node)]) -> BTreeSet<String> {
    selected
        .iter()
        .copied()
        .filter(|(_, node)| needs_repair(&view.node_op.spec, node))
        .filter(|(_, node)| claimed_by(node).is_none() && !node.is_protected())
        .map(|(name, _)| name.clone())
        .collect()
}

/// Returns `true` if the node needs repair, and could start.
fn awaits_repair(view: &View<'_>, name: &str, node: &Node) -> bool {
    needs_repair(&view.node_op.spec, node)
        && claimed_by(node).is_none()
        && node.is_ready()
        && !node.is_protected()
        && view.entries.get(name).is_none_or(is_preparing)
}

/// Returns the node for which others have given up their slots, until it is uncordoned.
fn awaited(view: &View<'_>, selected: &[(&String, &Node)]) -> Option<String> {
    let is_awaited = |name: &&String| match view.entries.get(*name) {
        Some(entry) if entry.is_in_progress() => entry.step != Some(NodeStep::Soaking),
        _ => selected
            .iter()
            .any(|(other, node)| other == name && awaits_repair(view, name, node)),
    };
    view.entries
        .values()
        .filter_map(|entry| entry.internal.yielded_to.as_ref())
        .find(is_awaited)
        .cloned()
}

/// Returns why no further node will ever start, if that is so.
fn stop(view: &View<'_>, scope: OperationScope) -> Option<Stop> {
    let spec = &view.node_op.spec;
    let status = view.node_op.status.as_ref();
    if let Some(cause) = status.and_then(|status| status.rollout.as_ref()?.degradation.clone()) {
        return Some(Stop::Degraded(cause));
    }
    if annotation(view.node_op, ANNOTATION_REPLACED) == Some(VALUE_TRUE) {
        return Some(Stop::Replaced);
    }
    let pruned_failures = scope.pruned_failures.unwrap_or_default();
    let mut failed_workers = usize::try_from(pruned_failures).unwrap_or(usize::MAX);
    let mut has_failed_control_plane = false;
    let failed = view.entries.iter().filter(|(_, entry)| entry.is_failing());
    for (name, entry) in failed {
        match entry.reason {
            Some(NodeReason::ControlPlaneNotReady) => {
                return Some(Stop::ControlPlane(name.clone()));
            }
            Some(NodeReason::ControlPlaneNodeLost) => {
                return Some(Stop::ControlPlaneNodeLost(name.clone()));
            }
            _ if is_isolated_failure(view, entry) => {}
            _ if view.is_control_plane(name, entry) => has_failed_control_plane = true,
            _ => failed_workers += usize::from(entry.is_failed_worker()),
        }
    }
    if spec.stops_on_failure() && (has_failed_control_plane || failed_workers > 0) {
        return Some(Stop::Failure);
    }
    let workers = usize::try_from(scope.workers).unwrap_or_default();
    let max = spec.rollout.max_failures.as_ref()?.rounded_down(workers);
    (has_failed_control_plane || failed_workers > max).then_some(Stop::TooManyFailures)
}

/// Returns `true` if a failed node does not stop the others. An automatic rollback that has left
/// one node unchanged, for example because of a PDB, has done no harm. If it stopped, the other
/// failed nodes would keep the bad image, and nobody may be there to notice.
fn is_isolated_failure(view: &View<'_>, entry: &NodeStatus) -> bool {
    view.node_op.purpose().is_automatic_rollback()
        && entry.state.is_some_and(|state| !state.is_changed())
}

/// What the control plane means for the workers of an operation.
enum Workers<'a> {
    MayStart,
    /// This control-plane node has no result yet.
    WaitFor(&'a String),
    /// This control-plane node keeps its old system.
    NeverStart(&'a String),
}

/// Decides whether the workers have to wait for the control plane.
///
/// They wait whenever its result can matter to them. In a plain command without a failure limit it
/// cannot matter, so a dead control-plane node does not delay the workers for an hour. They also do
/// not wait for a control-plane node that `may_start` holds back, because that node may be waiting
/// for the repair of a worker.
fn workers<'a>(
    view: &'a View<'_>,
    selected: &[(&'a String, &Node)],
    may_start: impl Fn(&String, &Node) -> bool,
) -> Workers<'a> {
    let spec = &view.node_op.spec;
    let has_failure_limit = spec.stops_on_failure() || spec.rollout.max_failures.is_some();
    if !(spec.disrupts() || has_failure_limit || spec.advanced.require_control_plane) {
        return Workers::MayStart;
    }
    let mut unfinished = selected
        .iter()
        .take(count_control_plane(selected))
        .filter(|(name, _)| !view.entries.get(*name).is_some_and(NodeStatus::is_finished));
    let is_left_out = |node: &Node| spec.disrupts() && node.is_protected();
    let pending = unfinished
        .clone()
        .find(|(name, node)| !is_left_out(node) && may_start(name, node));
    let in_progress = view.find_control_plane(NodeStatus::is_in_progress);
    if let Some(name) = in_progress.or(pending.map(|(name, _)| *name)) {
        return Workers::WaitFor(name);
    }
    // A kubelet must not get newer than its API server.
    if let Some(name) = view.find_control_plane(|entry| {
        entry.phase == NodePhase::Failed && !is_isolated_failure(view, entry)
    }) && (spec.reboot_on_success || spec.advanced.require_control_plane)
    {
        return Workers::NeverStart(name);
    }
    match unfinished.find(|(_, node)| is_left_out(node)) {
        Some((protected, _)) if spec.advanced.require_control_plane => {
            Workers::NeverStart(protected)
        }
        _ => Workers::MayStart,
    }
}

/// The capacity that remains while nodes are selected in starting order.
struct FreeSlots {
    slots: usize,
    /// Number of further preflights that may run ahead of their slot.
    preflights: usize,
    /// `true` once a node waits for its preflight, so that no later node starts before it.
    is_order_held: bool,
    /// `true` if a control-plane node is being disrupted.
    is_control_plane_busy: bool,
}

/// Selects the nodes that start next, and records why the others wait.
pub(crate) fn select(view: &View<'_>) -> Selection {
    select_among(view, |_| true)
}

/// Selects the next of the nodes that need repair, while health checks or damage hold back all
/// others and the `recovered` nodes, whose workloads are back.
pub(crate) fn select_repairs(view: &View<'_>, recovered: &BTreeSet<String>) -> Selection {
    select_among(view, |node| {
        needs_repair(&view.node_op.spec, node) && !recovered.contains(&node.name_any())
    })
}

fn select_among(view: &View<'_>, is_eligible: impl Fn(&Node) -> bool) -> Selection {
    let spec = &view.node_op.spec;
    let selected = selected(view);
    let scope = scope(view, &selected);
    let awaited = awaited(view, &selected);
    let first = FirstNodes::find(view, &selected);
    let is_next = |node: &Node| first.is_none_or(|first| first.include(view, node));
    let may_start = |name: &String, node: &Node| {
        is_eligible(node) && is_next(node) && awaited.as_ref().is_none_or(|awaited| awaited == name)
    };
    let workers = workers(view, &selected, may_start);
    let slots = free_slots(view, scope, first);
    // Nodes that wait for others must not use up the preflights that those others need.
    let are_workers_held = matches!(workers, Workers::WaitFor(_));
    let preparing = selected
        .iter()
        .filter(|(name, _)| view.entries.get(*name).is_some_and(is_preparing))
        .filter(|(_, node)| is_next(node) && (node.is_control_plane() || !are_workers_held))
        .count();
    let mut capacity = FreeSlots {
        slots,
        preflights: MAX_AHEAD.max(slots).saturating_sub(preparing),
        is_order_held: false,
        is_control_plane_busy: view
            .find_control_plane(NodeStatus::is_in_progress)
            .is_some(),
    };
    let mut selection = Selection {
        stop: stop(view, scope),
        awaited: awaited.clone(),
        inherited_cordons: inherited_cordons(view),
        fallen_back: fallen_back(view, &selected),
        unexamined: unexamined::names(spec, view.selector, view.nodes),
        scope,
        ..Selection::default()
    };
    // While a repair drains, only other repairs start. Another drain could take the capacity or the
    // PDB that the repair needs, and then wait for that repair. The same holds while a repair
    // awaits its fallback, because a retry would otherwise take the image that has failed to the
    // next node.
    let mut is_repair_draining = selected.iter().any(|(name, node)| {
        view.entries.get(*name).is_some_and(|entry| {
            entry.step == Some(NodeStep::Draining)
                || !entry.is_finished() && verification::fallback(node).is_some()
        }) && needs_repair(spec, node)
            || is_held_unverified(view, name, node)
    });
    for (name, node) in selected.iter().copied() {
        let entry = view.entries.get(name);
        if entry.is_some_and(|entry| entry.is_finished() || entry.is_in_progress()) {
            continue;
        }
        if let Some(why) = unsuitable(node) {
            selection
                .results
                .push((name.clone(), StepOutcome::Skipped(why)));
            continue;
        }
        if spec.disrupts() && node.is_protected() {
            selection.protected.push(name.clone());
            continue;
        }
        selection.pending.push(name.clone());
        if selection.stop.is_some() || !may_start(name, node) {
            continue;
        }
        if let Some(gate) = view.closed_gate {
            selection.note(gate.reason, || gate.message.clone());
        }
        match workers {
            Workers::WaitFor(other) if !node.is_control_plane() => {
                selection.note(Reason::ControlPlaneBusy, || {
                    format!("The workers wait for control-plane node {other}.")
                });
            }
            Workers::NeverStart(other) if !node.is_control_plane() => {
                selection.stop = Some(Stop::ControlPlane(other.clone()));
            }
            _ => {
                capacity.is_order_held |=
                    is_repair_draining && !needs_repair(&view.node_op.spec, node);
                advance(view, name, node, &mut capacity, &mut selection);
                is_repair_draining |=
                    needs_repair(spec, node) && selection.start.last() == Some(name);
            }
        }
    }
    selection
}

/// Returns `true` if another operation still verifies or undoes an image on a node of this upgrade.
/// After a renaming, that is the same image, which must not reach the next node meanwhile.
fn is_held_unverified(view: &View<'_>, name: &str, node: &Node) -> bool {
    view.busy_nodes.contains_key(name)
        && is_unverified(node)
        && view.node_op.purpose() == Purpose::Install
        && !node.is_protected()
        && !view.entries.get(name).is_some_and(NodeStatus::is_finished)
}

/// Starts the preflight of a node or gives it a slot, if possible. The node must be the last one in
/// `selection.pending`.
fn advance(
    view: &View<'_>,
    name: &String,
    node: &Node,
    capacity: &mut FreeSlots,
    selection: &mut Selection,
) {
    let spec = &view.node_op.spec;
    let entry = view.entries.get(name);
    if let Some(other) = view.busy_nodes.get(name) {
        selection.note(Reason::NodeClaimed, || {
            format!("{name}: Waiting for NodeOp {other}, which works on the node.")
        });
        return;
    }
    if let Err(cause) = node.readiness() {
        // Give the node a status entry, so that the time until `nodeReadyTimeoutSeconds` is
        // counted.
        if entry.is_none() && view.closed_gate.is_none() {
            selection.preflight.push(name.clone());
        }
        selection.note(Reason::NodeNotReady, || {
            format!("Node {name} is not Ready: {cause}. {REPAIR_NODE}")
        });
        return;
    }
    if has_preflight(spec) && entry.and_then(|entry| entry.step) != Some(NodeStep::Waiting) {
        // Images are pulled before a window opens, but not during a pause.
        let may_prepare = view
            .closed_gate
            .is_none_or(|gate| gate.reason == Reason::WindowClosed);
        let starts_preflight = entry.is_none() && may_prepare && capacity.preflights > 0;
        if starts_preflight {
            selection.preflight.push(name.clone());
            capacity.preflights -= 1;
        }
        let since = entry.and_then(|entry| entry.since.as_ref());
        let is_recent =
            since.is_some_and(|since| view.now.duration_since(since.0) < MAX_ORDER_WAIT);
        capacity.is_order_held |= starts_preflight || is_recent;
        return;
    }
    let is_serialized = is_serialized(spec, node.role());
    let must_wait = view.closed_gate.is_some()
        || capacity.is_order_held
        || capacity.slots == 0
        || may_be_a_rebooting_machine(view, node)
        || (is_serialized && capacity.is_control_plane_busy);
    if must_wait {
        return;
    }
    capacity.is_control_plane_busy |= is_serialized;
    capacity.slots -= 1;
    selection.start.extend(selection.pending.pop());
}

/// Returns `true` if a new Node has appeared during a reboot that has not ended yet. It may be the
/// same machine after a reset.
fn may_be_a_rebooting_machine(view: &View<'_>, node: &Node) -> bool {
    let created = node.metadata.creation_timestamp.as_ref();
    has_joined_later(view.node_op, node)
        && view
            .entries
            .values()
            .any(|entry| entry.step == Some(NodeStep::Rebooting) && entry.since.as_ref() <= created)
}

fn fallen_back(view: &View<'_>, selected: &[(&String, &Node)]) -> Vec<String> {
    if !view.node_op.spec.reboot_on_success {
        return Vec::new();
    }
    selected
        .iter()
        .filter(|(_, node)| {
            NextBoot::from_node(node)
                .is_some_and(|mark| mark.installation == Installation::FellBack)
        })
        .filter(|(name, _)| {
            view.entries.get(*name).is_none_or(|entry| {
                !entry.has_started() || entry.state == Some(NodeState::Unchanged)
            })
        })
        .map(|(name, _)| (*name).clone())
        .collect()
}

fn inherited_cordons(view: &View<'_>) -> Vec<String> {
    let owner = Owner::from_node_op(view.node_op);
    view.nodes
        .iter()
        .filter(|(name, node)| {
            has_inherited_cordon(node, &owner)
                && !view.entries.get(*name).is_some_and(NodeStatus::is_finished)
        })
        .map(|(name, _)| name.clone())
        .collect()
}

#[cfg(test)]
mod tests;
