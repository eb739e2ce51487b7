//! Decides what a node does about workloads that are missing Ready Pods, and which node fails
//! because of them. Pure.
//!
//! An *upgraded* node has completed this operation or an earlier attempt, and has not failed since.
//! `docs/behavior/rollouts.md` has the same rules for users.

use std::collections::BTreeSet;

use api_types::nodeop::WorkloadPhase;

use super::counts::{Location, MissingReplicas, WorkloadCounts};
use super::unready::UnreadyPod;
use super::workload::Workload;

/// Whether `workloadTimeoutSeconds` is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deadline {
    Ahead,
    Passed,
}

impl Deadline {
    pub(super) fn after(remaining_seconds: Option<i64>) -> Self {
        if remaining_seconds > Some(0) {
            Self::Ahead
        } else {
            Self::Passed
        }
    }
}

/// The situation of a node whose command has not started.
#[derive(Clone, Copy, Debug)]
pub(super) struct BeforeCommand<'a> {
    pub phase: WorkloadPhase,
    /// The workloads whose evictions a PodDisruptionBudget (PDB) had to allow.
    pub protected: &'a BTreeSet<Workload>,
    /// Another node that needs repair, and could start.
    pub next_repair: Option<&'a str>,
}

/// What a node does about the replacements of its evicted Pods.
#[derive(Debug)]
pub(super) enum DrainVerdict<'a> {
    /// The node does not have to wait for any replacement.
    Proceed,
    /// It is not known yet where a replacement for this workload will run.
    AwaitScheduling(&'a Workload),
    /// A replacement has to become Ready on an upgraded node.
    AwaitReady(&'a MissingReplicas),
    /// The replacements may need something that is broken on the named node, so that node is
    /// repaired first.
    RepairFirst(&'a str),
    /// The upgraded nodes on which these workloads do not start fail. This node is released.
    FailUpgradedNodes(Vec<&'a MissingReplicas>),
}

impl<'a> BeforeCommand<'a> {
    /// Returns `true` if the missing replicas can change the verdict. Only then is the workload's
    /// owner read.
    pub(super) fn matters(self, missing: &MissingReplicas) -> bool {
        missing.is_unready_on_upgraded_node()
            || missing.is_down_without_node()
            || (self.phase == WorkloadPhase::Scheduling && missing.lacks_scheduled_pod())
    }

    pub(super) fn evaluate(
        self,
        counts: &'a WorkloadCounts,
        deadline: Deadline,
    ) -> DrainVerdict<'a> {
        let missing_replicas = &counts.missing_replicas;
        let unscheduled = missing_replicas
            .iter()
            .find(|missing| missing.lacks_scheduled_pod())
            .map(|missing| &missing.workload)
            .or(counts.may_grow.as_ref());
        if self.phase == WorkloadPhase::Scheduling
            && let Some(workload) = unscheduled
        {
            return DrainVerdict::AwaitScheduling(workload);
        }

        // A pinned database that was evicted is down until this node is back. Its clients cannot
        // start either, so waiting for them would only prolong the outage. An evicted Ceph monitor
        // is also down without a node, but is no outage, because its PDB has confirmed that the
        // other monitors are serving.
        let has_outage = missing_replicas.iter().any(|missing| {
            missing.is_down_without_node() && !self.protected.contains(&missing.workload)
        });
        // Even during such an outage, the drain does not evict the Pods that keep a workload alive.
        let still_serves_here = |missing: &MissingReplicas| {
            self.phase == WorkloadPhase::Evicting && missing.pods.ready_here > 0
        };
        let failing: Vec<&MissingReplicas> = missing_replicas
            .iter()
            .filter(|missing| {
                missing.is_unready_on_upgraded_node() && (!has_outage || still_serves_here(missing))
            })
            .collect();

        match (failing.first(), deadline, self.next_repair) {
            (None, ..) => DrainVerdict::Proceed,
            (Some(first), Deadline::Ahead, _) => DrainVerdict::AwaitReady(first),
            (Some(_), Deadline::Passed, Some(node)) => DrainVerdict::RepairFirst(node),
            (Some(_), Deadline::Passed, None) => DrainVerdict::FailUpgradedNodes(failing),
        }
    }
}

/// Whether a Pod without a node may be waiting for a node that will come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capacity {
    /// No other node is expected back, so waiting brings no further capacity.
    Complete,
    /// This operation has cordoned another node.
    NodeInProgress,
    /// A node is missing for another reason, and waiting may not bring it back.
    Reduced,
}

/// The situation of a node that has rebooted.
#[derive(Clone, Copy, Debug)]
pub(super) struct AfterReboot<'a> {
    pub phase: WorkloadPhase,
    pub capacity: Capacity,
    /// `true` for a control-plane node in an upgrade, which may roll out new addons.
    pub waits_for_addons: bool,
    /// If this reboot was a repair: the node whose repair comes next.
    pub next_repair: Option<&'a str>,
}

/// What a rebooted node does about its workloads.
#[derive(Debug)]
pub(super) enum SoakVerdict<'a> {
    /// No workload that the node waits for is missing replicas.
    Back,
    Wait(&'a MissingReplicas),
    /// The timeout starts again. A Pod has no node, and only the return of the other cordoned node
    /// shows whether the Pod needs that node, or needs a device that the new image no longer
    /// supports.
    WaitForOtherNode(&'a MissingReplicas),
    /// The workloads may need something that is broken on the named node, so they are evaluated
    /// after its repair.
    RepairFirst(&'a str),
    /// This node fails because of these workloads, and so do upgraded nodes with unready Pods.
    FailThisNode(Vec<Evidence<'a>>),
    /// Only the upgraded nodes with unready Pods fail.
    FailUpgradedNodes,
    /// Nothing points to the operation as the cause.
    Warn,
}

/// A workload that fails a node, with an unready Pod as an example. A DaemonSet may have no Pod.
pub(super) type Evidence<'a> = (&'a MissingReplicas, Option<&'a UnreadyPod>);

impl<'a> AfterReboot<'a> {
    /// Returns `true` if the node waits for these missing replicas. While its workloads return, the
    /// node waits for all of them. Later, the drains of other nodes also remove replicas, so the
    /// node waits only for missing replicas that would fail a node.
    pub(super) fn matters(self, missing: &MissingReplicas) -> bool {
        self.phase == WorkloadPhase::Returning
            || self.against_this_node(missing).is_some()
            || (self.phase == WorkloadPhase::Watching && missing.is_unready_on_upgraded_node())
    }

    fn against_this_node(self, missing: &MissingReplicas) -> Option<Evidence<'_>> {
        let pod = missing
            .pods
            .unready
            .iter()
            .find(|(location, _)| match location {
                Location::ThisNode => true,
                Location::UpgradedNode(_) | Location::OtherNode => {
                    self.waits_for_addons && missing.workload.is_addon()
                }
                Location::NoNode => self.capacity == Capacity::Complete,
                Location::UnavailableNode => false,
            })
            .map(|(_, pod)| pod);
        (pod.is_some() || missing.workload.is_daemon_set()).then_some((missing, pod))
    }

    pub(super) fn evaluate(
        self,
        missing_replicas: &'a [MissingReplicas],
        deadline: Deadline,
    ) -> SoakVerdict<'a> {
        let Some(first) = missing_replicas.first() else {
            return SoakVerdict::Back;
        };
        if deadline == Deadline::Ahead {
            return SoakVerdict::Wait(first);
        }
        let (daemon_sets, others): (Vec<_>, Vec<_>) = missing_replicas
            .iter()
            .filter_map(|missing| self.against_this_node(missing))
            .partition(|(missing, _)| missing.workload.is_daemon_set());
        if !daemon_sets.is_empty() {
            SoakVerdict::FailThisNode(daemon_sets)
        } else if let Some(node) = self.next_repair {
            SoakVerdict::RepairFirst(node)
        } else if !others.is_empty() {
            SoakVerdict::FailThisNode(others)
        } else if missing_replicas
            .iter()
            .any(MissingReplicas::is_unready_on_upgraded_node)
        {
            SoakVerdict::FailUpgradedNodes
        } else if self.capacity == Capacity::NodeInProgress
            && let Some(missing) = missing_replicas
                .iter()
                .find(|missing| missing.pods.unscheduled > 0)
        {
            SoakVerdict::WaitForOtherNode(missing)
        } else {
            SoakVerdict::Warn
        }
    }
}

#[cfg(test)]
mod tests;
