//! Counts the Pods of the workloads in a node's record. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use super::pods::{Runs, is_available, is_steady, restarts};
use super::record::RecordedWorkloads;
use super::unready::UnreadyPod;
use super::workload::Workload;

/// Maximum number of upgraded nodes that fail at once because of another node's workloads. Without
/// a limit, an outage of the application itself would fail every node that runs it.
pub(super) const MAX_FAILED_UPGRADED_NODES: usize = 3;

/// The result of counting the Pods of a node's workloads.
#[derive(Debug, Default)]
pub(super) struct WorkloadCounts {
    /// The DaemonSets come first.
    pub missing_replicas: Vec<MissingReplicas>,
    /// A workload that has fewer Pods than before, and whose owner cannot be read. Its operator may
    /// be about to create a Pod, or may have scaled down.
    pub may_grow: Option<Workload>,
    /// The runs of the workloads' Ready Pods on the node.
    pub runs: Runs,
}

/// Where a Pod is, relative to the node whose workloads are counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(
    clippy::enum_variant_names,
    reason = "`No` and `This` would not read as places"
)]
pub(super) enum Location {
    ThisNode,
    /// Another node, with this name, that has completed the operation.
    UpgradedNode(String),
    /// Another node that works, as far as the operator knows.
    OtherNode,
    NoNode,
    /// A node that is down, is being rebooted or needs repair, which explains an unready Pod.
    UnavailableNode,
}

/// The Pods of one workload, counted by state.
#[derive(Debug, Default)]
pub(super) struct PodCounts {
    pub ready: u32,
    /// How many of the Ready Pods are on this node.
    pub ready_here: u32,
    /// The unready Pods that have a node, excluding the Pods that were unready before the drain.
    pub starting: u32,
    /// The Pods without a node.
    pub unscheduled: u32,
    /// `true` if a Pod on this node has restarted or stopped being Ready since the previous check.
    pub has_restarted: bool,
    /// One unready Pod for each location that has any.
    pub unready: BTreeMap<Location, UnreadyPod>,
}

impl PodCounts {
    /// Counts a Pod. `runs` comes from the previous check.
    pub(super) fn add(
        &mut self,
        pod: &Pod,
        location: Location,
        record: &RecordedWorkloads,
        runs: &Runs,
        now: Timestamp,
    ) {
        if pod.metadata.deletion_timestamp.is_some() {
            return;
        }
        let has_restarted = location == Location::ThisNode && runs.is_interrupted(pod);
        self.has_restarted |= has_restarted;
        let is_ready = match location {
            Location::UpgradedNode(_) => is_steady(pod, now),
            _ => is_available(pod) && !has_restarted,
        };
        if is_ready {
            self.ready += 1;
            self.ready_here += u32::from(location == Location::ThisNode);
            return;
        }
        if record.was_unready(pod) && !has_restarted {
            return;
        }
        if location == Location::NoNode {
            self.unscheduled += 1;
        } else {
            self.starting += 1;
        }
        let is_upgraded = matches!(location, Location::UpgradedNode(_));
        if !is_upgraded || self.on_upgraded_nodes().count() < MAX_FAILED_UPGRADED_NODES {
            let describe = if is_available(pod) && (has_restarted || restarts(pod) > 0) {
                UnreadyPod::flapping
            } else {
                UnreadyPod::from_pod
            };
            self.unready
                .entry(location)
                .or_insert_with(|| describe(pod));
        }
    }

    /// Returns the upgraded nodes that have an unready Pod, each with such a Pod.
    pub(super) fn on_upgraded_nodes(&self) -> impl Iterator<Item = (&String, &UnreadyPod)> {
        self.unready
            .iter()
            .filter_map(|(location, pod)| match location {
                Location::UpgradedNode(node) => Some((node, pod)),
                _ => None,
            })
    }
}

/// A workload that has fewer Ready Pods than before the disruption, and fewer than its owner wants
/// now.
#[derive(Debug)]
pub(super) struct MissingReplicas {
    pub workload: Workload,
    pub expected: u32,
    pub pods: PodCounts,
}

/// A workload that fails a node, with an unready Pod as an example. A DaemonSet may have no Pod.
pub(super) type Evidence<'a> = (&'a MissingReplicas, Option<&'a UnreadyPod>);

impl MissingReplicas {
    pub(super) fn is_unready_on_upgraded_node(&self) -> bool {
        self.pods.on_upgraded_nodes().next().is_some()
    }

    /// Returns `true` if a replacement does not exist yet, or has no node.
    pub(super) fn lacks_scheduled_pod(&self) -> bool {
        self.pods.ready + self.pods.starting < self.expected
    }

    /// Returns `true` if the workload is completely down, because its Pods have no node.
    pub(super) fn is_down_without_node(&self) -> bool {
        self.pods.ready + self.pods.starting == 0 && self.pods.unscheduled > 0
    }

    /// Returns a text such as `Deployment shop/web (1 of 2 Ready, Pod web-1 on a: Error)`.
    pub(super) fn describe(&self) -> String {
        self.describe_with(self.pods.unready.values().next())
    }

    /// Like [`describe`](Self::describe), with this Pod as the example.
    pub(super) fn describe_with(&self, pod: Option<&UnreadyPod>) -> String {
        let counts = format!("{} of {} Ready", self.pods.ready, self.expected);
        let detail = match pod {
            Some(pod) if self.workload.is_daemon_set() => pod.to_string(),
            None if self.workload.is_daemon_set() => "no Pod on this node".to_owned(),
            Some(pod) => format!("{counts}, {pod}"),
            None => counts,
        };
        format!("{} ({detail})", self.workload)
    }
}
