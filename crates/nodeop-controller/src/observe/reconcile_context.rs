//! What one pass over an operation has observed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::conditions::Reason;
use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus, NodeStep, lists_node};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::Result;
use tokio::sync::OnceCell;

use crate::annotations::claims::{Owner, claimed_by, is_same_node};
use crate::context::Context;
use crate::context::listings::Pass;
use crate::observe::capacity;
use crate::observe::other_operations::OtherOperations;
use crate::observe::pod_events::PodEvents;
use crate::state::blocker::Blocker;
use crate::state::entry::StepOutcome;
use crate::state::timeouts::{ObservedTime, Position, Timeouts};

/// A rechecked node that holds back the commands and reboots of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EarlierNode {
    /// The recheck of this node has no result yet.
    Unverified(String),
    /// This node has failed its recheck, and the operation has stopped.
    Failed(String),
}

/// What one pass over an operation has observed. All of its nodes share it. It has only inputs,
/// of which those in a cell are read when a node first needs them.
pub(crate) struct ReconcileContext<'a> {
    /// What all reconciles share.
    pub context: &'a Context,
    /// The operation as the API server has it, except that `spec.cordon` is true if it has ever
    /// cordoned nodes.
    pub node_op: &'a NodeOp,
    /// The operation as the owner of claims and cordons.
    pub owner: Owner,
    /// All Nodes, from the cache.
    pub nodes: BTreeMap<String, Arc<Node>>,
    /// What other operations do on nodes, from the cache.
    pub others: OtherOperations,
    /// Why no node may start now, such as a pause or a closed window.
    pub closed_gates: Vec<Blocker>,
    /// The nodes that would get a slot now if they had passed their preflight.
    pub due_nodes: BTreeSet<String>,
    /// The node whose recheck holds back all commands and reboots.
    pub earlier_node: Option<EarlierNode>,
    /// `true` if failures forbid starting a further node.
    pub has_stopped: bool,
    /// The selected nodes that need repair, unless they are claimed or protected.
    pub repairs: BTreeSet<String>,
    /// The first node that needs repair and could start.
    pub next_repair: Option<String>,
    /// The node for which stalled drains give up their slots.
    pub stalled_for: Option<String>,
    /// `true` while the workers have to wait for the result of a control-plane node. In that time,
    /// a worker starts only if it needs repair.
    pub is_control_plane_pending: bool,
    /// `true` if a new NodeOp is replacing this operation.
    pub is_replaced: bool,
    /// The time that counts against timeouts.
    pub observed: ObservedTime,
    /// Lets the drains of this pass share their lists of PDBs and VolumeAttachments.
    pub pass: Pass,
    /// The namespace and name of each admission webhook's Service, with whether the webhook fails
    /// open, once a drain has needed them.
    pub webhook_services: OnceCell<BTreeMap<(String, String), bool>>,
    /// The Events about Pods, read when the first Pod is late. An error is stored too, because
    /// otherwise each late Pod would repeat the request and wait for its timeout.
    pub pod_events: OnceCell<Result<PodEvents>>,
    /// The wait of the nodes whose drains cannot start, if a workload lacks Pods.
    pub missing_replicas: OnceCell<Option<StepOutcome>>,
    /// The time at the start of the pass.
    pub now: Timestamp,
}

impl ReconcileContext<'_> {
    /// Returns `true` if no maintenance window is open, or if that is unknown after an invalid
    /// edit.
    pub(crate) fn is_window_closed(&self) -> bool {
        self.closed_gates
            .iter()
            .any(|gate| matches!(gate.reason, Reason::WindowClosed | Reason::InvalidSpec))
    }

    /// Returns `true` if this node may not start now, for a cause that can last for hours.
    pub(crate) fn holds_back(&self, node: &str) -> bool {
        let rollout = self
            .node_op
            .status
            .as_ref()
            .and_then(|status| status.rollout.as_ref());
        let awaits_damage = rollout.and_then(|rollout| rollout.damage.as_ref()?.wait.as_ref());
        !self.closed_gates.is_empty() || (awaits_damage.is_some() && !self.repairs.contains(node))
    }

    /// Returns the status entry that a node had at the start of the pass.
    pub(crate) fn recorded_entry(&self, node: &str) -> Option<&NodeStatus> {
        self.node_op.status.as_ref()?.node_statuses.get(node)
    }

    /// Returns `true` if the node runs what the operation installs, so that its Pods test the
    /// change: the node has completed, is Ready, and no other operation has claimed it.
    pub(crate) fn is_upgraded(&self, name: &str) -> bool {
        let Some(node) = self.nodes.get(name) else {
            return false;
        };
        let spec = &self.node_op.spec;
        let has_completed = match self.recorded_entry(name) {
            Some(entry) => {
                entry.phase == NodePhase::Completed
                    && (entry.reason != Some(NodeReason::Skipped) || entry.is_up_to_date())
                    && is_same_node(node, entry)
            }
            // The NodeOp of an upgrade excludes the nodes that an earlier attempt has completed.
            None => {
                self.node_op.purpose().is_part_of_upgrade() && lists_node(&spec.exclude_nodes, node)
            }
        };
        // A node that joins after the end must not change the results of the others.
        let scope = self.node_op.status.as_ref().and_then(|status| status.scope);
        let has_finished_before = scope.is_some_and(|scope| scope.resumed);
        has_completed
            && spec.reboot_on_success
            && !has_finished_before
            && node.is_ready()
            && claimed_by(node).is_none_or(|claimant| claimant == self.owner)
    }

    /// Returns the Node to which a Pod is bound.
    pub(crate) fn host_of(&self, pod: &Pod) -> Option<&Node> {
        self.nodes.get(pod.node_name()?).map(AsRef::as_ref)
    }

    /// Returns the status entries that all nodes had at the start of the pass.
    pub(crate) fn recorded_entries(&self) -> impl Iterator<Item = &NodeStatus> {
        self.node_op
            .status
            .iter()
            .flat_map(|status| status.node_statuses.values())
    }

    /// Returns `true` if an operation is draining the node, or is about to.
    pub(crate) fn is_losing_pods(&self, node: &str) -> bool {
        capacity::is_losing_pods(
            self.recorded_entry(node),
            self.nodes.get(node).map(AsRef::as_ref),
        )
    }

    /// Returns the timeouts of a node in this step.
    pub(crate) fn timeouts(&self, node: &str, step: Option<NodeStep>) -> Timeouts<'_> {
        let is_due = step.is_some_and(NodeStep::has_slot)
            || (self.due_nodes.contains(node) && !self.holds_back(node));
        Timeouts {
            spec: &self.node_op.spec,
            purpose: self.node_op.purpose(),
            pod_start_seconds: self.context.pod_start_seconds,
            observed: &self.observed,
            position: if is_due {
                Position::Due
            } else {
                Position::Ahead
            },
        }
    }
}
