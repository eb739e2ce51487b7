//! Chooses the next nodes, and says why none begins. Pure functions.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use api_types::conditions::reasons;
use api_types::names::{ANNOTATION_REPLACED, VALUE_TRUE};
use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Node;
use kube::core::{Selector, SelectorExt as _};

use crate::cluster::{annotation, is_control_plane, is_protected, readiness, unsuitable};
use crate::control_plane::is_serialized;
use crate::nodes::{Owner, cordoned_by};
use crate::objects::is_upgrade;
use crate::timeouts::{StepOutcome, has_preflight, is_finished, is_in_progress};

/// Number of nodes that may be in their preflight ahead of their turn, so that their images are there
/// when it comes.
const MAX_AHEAD: usize = 10;

/// Maximum number of nodes at work, whatever `concurrency` says: their entries must fit into the status.
const MAX_AT_WORK: usize = 2_000;

/// Why no further node begins, for the condition Progressing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// Reason of the condition.
    pub reason: &'static str,
    /// The cause and what to do.
    pub message: String,
}

impl Blocker {
    /// Returns an obstacle with this reason and message.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { reason, message }
    }
}

/// Why no further node will ever begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// A node failed, and `stopOnFailure` is set.
    Failure,
    /// More nodes failed than `maxFailures` allows.
    TooManyFailures,
    /// This control-plane node failed or is protected: a kubelet must not get newer than its API server,
    /// and nothing may be disturbed while another one is down.
    ControlPlane(String),
    /// The Job before the first node has failed. Contains the sentence about it.
    BeforeFirstNode(String),
    /// A new NodeOp takes the place of this one.
    Replaced,
}

/// What the choice depends on.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The operation.
    pub node_op: &'a NodeOp,
    /// Selects its nodes.
    pub selector: &'a Selector,
    /// All Nodes of the cluster.
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    /// The nodes that have begun, as this look has left them.
    pub entries: &'a BTreeMap<String, NodeStatus>,
    /// Nodes on which another operation works.
    pub work_of_others: &'a BTreeMap<String, String>,
    /// Why no node may leave its preflight now: a pause or a closed window.
    pub closed: Option<&'a Blocker>,
    /// Node that this controller runs on.
    pub own_node: Option<&'a str>,
}

/// The next nodes, and why the others do not begin.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Selection {
    /// Nodes whose preflight begins.
    pub preflight: Vec<String>,
    /// Nodes whose turn it is.
    pub start: Vec<String>,
    /// Nodes that get a result although nothing was done there.
    pub results: Vec<(String, StepOutcome)>,
    /// Nodes whose turn has not come, without protected ones. Some are in their preflight.
    pub pending: Vec<String>,
    /// Nodes that the annotation do-not-disrupt protects.
    pub protected: Vec<String>,
    /// Why no further node will ever begin.
    pub stop: Option<Stop>,
    /// Why the first of the others does not begin now.
    pub blocker: Option<Blocker>,
}

impl Selection {
    /// Lets all nodes wait, because of this obstacle.
    pub fn let_all_wait(&mut self, obstacle: Blocker) {
        self.preflight.clear();
        self.pending.append(&mut self.start);
        self.blocker = Some(obstacle);
    }

    /// Lets these nodes wait for their turn, because of this obstacle.
    pub fn let_wait(&mut self, has_to: impl Fn(&String) -> bool, obstacle: Blocker) {
        let (waiting, turn): (Vec<_>, _) = mem::take(&mut self.start).into_iter().partition(has_to);
        self.start = turn;
        self.pending.extend(waiting);
        self.blocker = Some(obstacle);
    }

    /// Reports whether the operation keeps the entry of a node on which it does not work yet.
    pub fn keeps(&self, name: &String) -> bool {
        self.stop.is_none() && (self.pending.contains(name) || self.start.contains(name))
    }

    fn note(&mut self, reason: &'static str, message: impl FnOnce() -> String) {
        self.blocker
            .get_or_insert_with(|| Blocker::new(reason, message()));
    }
}

/// Returns the selected nodes in starting order: control plane first, in each group first the nodes
/// whose cordon a replaced operation has left, then by name. The node of this controller is last.
///
/// Nodes that are newer than the start of the operation do not belong to it, because a machine that
/// was reset comes back under another name. A node that has begun stays, whatever its labels are.
pub fn selected<'a>(view: &View<'a>) -> Vec<(&'a String, &'a Node)> {
    let spec = &view.node_op.spec;
    let status = view.node_op.status.as_ref();
    let start = status.and_then(|status| status.start_time.as_ref());
    let me = Owner::of(view.node_op);
    let is_selected = |name: &String, node: &Node| {
        let is_new = start.is_some_and(|start| {
            let created = node.metadata.creation_timestamp.as_ref();
            created.is_some_and(|created| created.0 > start.0)
        });
        let no_labels = BTreeMap::new();
        let labels = node.metadata.labels.as_ref().unwrap_or(&no_labels);
        !is_new
            && node.metadata.deletion_timestamp.is_none()
            && !spec.exclude_nodes.contains(name)
            && (view.selector.matches(labels) || spec.include_nodes.contains(name))
    };
    let nodes = view.nodes.iter().map(|(name, node)| (name, node.as_ref()));
    let mut nodes: Vec<(&String, &Node)> = nodes
        .filter(|(name, node)| is_selected(name, node))
        .collect();
    nodes.sort_by_cached_key(|(name, node)| {
        let is_handed_over = cordoned_by(node).is_some_and(|other| other.is_namesake(&me));
        let is_own = view.own_node == Some(name.as_str());
        (!is_control_plane(node), !is_handed_over, is_own)
    });
    nodes
}

/// Returns why no further node will ever begin, if that is so. Workers that were never Ready do not
/// count: they say nothing about the operation.
fn stop(view: &View<'_>, workers: usize) -> Option<Stop> {
    let spec = &view.node_op.spec;
    if annotation(view.node_op, ANNOTATION_REPLACED) == Some(VALUE_TRUE) {
        return Some(Stop::Replaced);
    }
    let mut failed_workers = 0;
    let mut failed_server = None;
    for (name, entry) in view.entries {
        let is_server = view
            .nodes
            .get(name)
            .is_some_and(|node| is_control_plane(node));
        let never_ready =
            entry.reason == Some(NodeReason::NodeNotReady) && entry.job_name.is_none();
        if entry.phase != NodePhase::Failed {
            continue;
        }
        if entry.reason == Some(NodeReason::ControlPlaneNotReady) {
            return Some(Stop::ControlPlane(name.clone()));
        }
        if is_server {
            failed_server = Some(name);
        } else if !never_ready {
            failed_workers += 1;
        }
    }
    if spec.stop_on_failure && (failed_server.is_some() || failed_workers > 0) {
        return Some(Stop::Failure);
    }
    let max = spec.rollout.max_failures.as_ref()?;
    let too_many = failed_server.is_some() || failed_workers > max.rounded_down(workers);
    too_many.then_some(Stop::TooManyFailures)
}

/// Chooses the next nodes.
pub fn choose(view: &View<'_>) -> Selection {
    let spec = &view.node_op.spec;
    let selected = selected(view);
    let workers = selected
        .iter()
        .filter(|(_, node)| !is_control_plane(node))
        .count();
    let mut choice = Selection {
        stop: stop(view, workers),
        ..Selection::default()
    };
    let is_serialized = |node: &Node| is_serialized(spec, node);
    let at_work = view
        .entries
        .iter()
        .filter(|(_, entry)| is_in_progress(entry));
    let mut slots = spec
        .slots(selected.len())
        .min(MAX_AT_WORK)
        .saturating_sub(at_work.clone().count());
    // A Node that is gone for a moment may belong to the control plane.
    let mut server_is_at_work = at_work
        .clone()
        .any(|(name, _)| view.nodes.get(name).is_none_or(|node| is_serialized(node)));
    let is_ahead = |entry: &&NodeStatus| {
        let is_down = entry.reason == Some(NodeReason::NodeNotReady);
        !is_finished(entry) && !is_in_progress(entry) && !is_down
    };
    let ahead = view.entries.values().filter(is_ahead).count();
    let mut ahead = MAX_AHEAD.max(slots).saturating_sub(ahead);
    // Images are pulled before a window opens.
    let may_prepare = view
        .closed
        .is_none_or(|closed| closed.reason == reasons::WINDOW_CLOSED);

    // An upgrade compares the versions of workers with those of the control plane.
    let open_server = selected.iter().find(|(name, node)| {
        let has_result = view.entries.get(*name).is_some_and(is_finished);
        spec.disrupts() && is_control_plane(node) && !has_result && !is_protected(node)
    });
    let lost_server = selected.iter().find(|(name, node)| {
        let failed = view
            .entries
            .get(*name)
            .is_some_and(|entry| entry.phase == NodePhase::Failed);
        let stays_old = is_upgrade(view.node_op) && is_protected(node);
        is_control_plane(node) && spec.reboot_on_success && (failed || stays_old)
    });

    for (name, node) in selected.iter().copied() {
        let step = match view.entries.get(name) {
            None => None,
            Some(entry) if is_finished(entry) || is_in_progress(entry) => continue,
            Some(entry) => entry.step,
        };
        if let Some(why) = unsuitable(node) {
            choice
                .results
                .push((name.clone(), StepOutcome::Skipped(why)));
            continue;
        }
        if spec.disrupts() && is_protected(node) {
            choice.protected.push(name.clone());
            continue;
        }
        choice.pending.push(name.clone());
        if choice.stop.is_some() {
            continue;
        }
        if !is_control_plane(node) {
            if let Some((server, _)) = open_server {
                choice.note(reasons::CONTROL_PLANE_BUSY, || {
                    format!("workers wait for control-plane node {server}")
                });
                continue;
            }
            if let Some((server, _)) = lost_server {
                choice.stop = Some(Stop::ControlPlane((*server).clone()));
                continue;
            }
        }
        if let Err(cause) = readiness(node) {
            // Its preflight waits until the node is Ready, for a limited time.
            if step.is_none() && view.closed.is_none() {
                choice.preflight.push(name.clone());
            }
            choice.note(reasons::NODES_NOT_READY, || {
                format!("waiting until {name} is Ready: {cause}; if its machine is gone, delete the Node")
            });
            continue;
        }
        if has_preflight(spec) && step != Some(NodeStep::Waiting) {
            if step.is_none() && ahead > 0 && may_prepare {
                choice.preflight.push(name.clone());
                ahead -= 1;
            }
            if let Some(closed) = view.closed {
                choice.note(closed.reason, || closed.message.clone());
            }
            continue;
        }
        if let Some(closed) = view.closed {
            choice.note(closed.reason, || closed.message.clone());
            continue;
        }
        if slots == 0 {
            continue;
        }
        if let Some(other) = view.work_of_others.get(name) {
            choice.note(reasons::NODES_CLAIMED, || {
                format!("{name}: waiting for NodeOp {other}, which works on the node; to go on sooner, end it")
            });
            continue;
        }
        if is_serialized(node) {
            if server_is_at_work {
                continue;
            }
            server_is_at_work = true;
        }
        choice.start.extend(choice.pending.pop());
        slots -= 1;
    }
    choice
}

#[cfg(test)]
mod tests;
