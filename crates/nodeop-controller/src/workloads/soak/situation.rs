//! What the other nodes mean for the wait of a rebooted node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::nodeop::{NodeOp, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use workload_rules::record::RecordedWorkloads;
use workload_rules::wait::after_reboot::{Capacity, Situation};
use workload_rules::workload::Workload;

use crate::annotations::claims::claimed_by;
use crate::annotations::repair::needs_repair;
use crate::observe::capacity::takes_pods;
use crate::state::observed::name;
use crate::state::timeouts::{ObservedTime, min_ready};
use crate::workloads::inventory::waits_for_addons;

/// The operation and the Nodes at the start of the pass. `ReconcileContext` documents the fields.
pub(crate) struct Cluster<'a> {
    pub node_op: &'a NodeOp,
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    pub repairs: &'a BTreeSet<String>,
    pub next_repair: Option<&'a str>,
    pub observed: &'a ObservedTime,
    pub now: Timestamp,
}

impl<'a> Cluster<'a> {
    /// Returns the situation of a rebooted node.
    pub(crate) fn situation(
        &self,
        node: &Node,
        entry: &NodeStatus,
        record: &RecordedWorkloads,
    ) -> Situation<'a> {
        let step_start = entry.since.as_ref().map_or(self.now, |since| since.0);
        let soak = entry.internal.soak.as_ref();
        Situation {
            capacity: self.capacity(node, entry, record),
            is_slower_node_away: self
                .entries()
                .any(|other| is_away(other) && other.internal.claim_time <= entry.since),
            has_addons: waits_for_addons(self.node_op, node)
                && record.ready.keys().any(Workload::is_addon),
            // That takes a request, and matters only at the timeout.
            has_kept_resources: false,
            next_repair: self.next_repair_after(node, entry, record),
            min_ready: min_ready(&self.node_op.spec),
            time_in_step: self.now.duration_since(step_start),
            observed_soak_seconds: soak
                .map_or(0, |soak| self.observed.seconds(soak.since.0, self.now)),
            now: self.now,
        }
    }

    fn entries(&self) -> impl Iterator<Item = &NodeStatus> {
        self.node_op
            .status
            .iter()
            .flat_map(|status| status.node_statuses.values())
    }

    fn has_finished(&self, node: &Node) -> bool {
        let status = self.node_op.status.as_ref();
        status
            .and_then(|status| status.node_statuses.get(name(node)))
            .is_some_and(NodeStatus::is_finished)
    }

    fn next_repair_after(
        &self,
        node: &Node,
        entry: &NodeStatus,
        record: &RecordedWorkloads,
    ) -> Option<&'a str> {
        let next = self.next_repair?;
        // Defer only to a repair of the same role. Otherwise, healthy control-plane nodes would get
        // the image before the broken worker.
        let has_same_role = self.nodes.get(next)?.role() == node.role();
        (is_repair(entry, record) && has_same_role).then_some(next)
    }

    fn capacity(&self, node: &Node, entry: &NodeStatus, record: &RecordedWorkloads) -> Capacity {
        // While this node is only verified again, no other node is reinstalled or rebooted.
        let do_others_advance = entry.internal.recheck.is_none();
        let is_expected_back = |other: &Node| {
            // An inherited record may count Pods on any failed node, even one that this operation
            // does not select.
            let is_broken = self.repairs.contains(name(other))
                || (is_repair(entry, record)
                    && claimed_by(other).is_none()
                    && needs_repair(&self.node_op.spec, other));
            if other.is_schedulable() {
                is_broken && do_others_advance && !self.has_finished(other)
            } else {
                is_broken || takes_pods(other, self.now)
            }
        };
        let is_cordoned_by_operation =
            |other: &NodeStatus| other.is_disrupted() && other.step != Some(NodeStep::Soaking);
        if node.is_schedulable() && !self.nodes.values().any(|other| is_expected_back(other)) {
            Capacity::Complete
        } else if do_others_advance && self.entries().any(is_cordoned_by_operation) {
            Capacity::NodeInProgress
        } else {
            Capacity::Reduced
        }
    }
}

/// Returns `true` if the reboot has followed a failure on this node. A retry reinstalls no node, so
/// it is no repair, and does not wait for the other failed nodes to recover.
fn is_repair(entry: &NodeStatus, record: &RecordedWorkloads) -> bool {
    record.inherited && entry.internal.recheck.is_none()
}

/// Returns `true` if a node is running its command, rebooting or being verified. A node that waits
/// for its reboot counts only if it is paused or protected, because otherwise it may be waiting for
/// the rebooted node.
fn is_away(entry: &NodeStatus) -> bool {
    match entry.step {
        Some(NodeStep::Running | NodeStep::Rebooting | NodeStep::Verifying) => true,
        Some(NodeStep::AwaitingReboot) => {
            matches!(
                entry.reason,
                Some(NodeReason::Paused | NodeReason::Protected)
            )
        }
        _ => false,
    }
}
