//! Counts the Pods of workloads by their state. Pure.
//!
//! Both waits and the drain ask whether a replacement is coming, and all take the answer from
//! [`PodCounts`].

use std::collections::BTreeMap;

use api_types::{PodExt as _, Purpose};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;

use crate::health::{Proof, SurveyedPod, is_late, restarts};
use crate::ids::{Revisions, Runs};
use crate::owner::{Desired, Wanted};
use crate::placement;
use crate::record::RecordedWorkloads;
use crate::unready::{Cause, UnreadyPod};
use crate::workload::Workload;

/// Maximum number of upgraded nodes that fail at once because of another node's workloads. Without
/// a limit, an outage of the application itself would fail every node that runs it.
pub const MAX_FAILED_UPGRADED_NODES: usize = 3;

/// The result of counting the Pods of a node's workloads.
#[derive(Debug, Default)]
pub struct WorkloadCounts {
    /// The DaemonSets come first.
    pub missing_replicas: Vec<MissingReplicas>,
    /// A workload that has fewer Pods than before, and whose owner cannot be read. Its operator may
    /// be about to create a Pod, or may have scaled down.
    pub may_grow: Option<Workload>,
    /// The recorded Pods of all counted workloads that are Ready, or no longer wanted. An
    /// autoscaler can therefore neither prolong a wait nor cancel its progress.
    pub ready: u32,
    /// The Ready Pods of all counted workloads that are on upgraded nodes.
    pub ready_on_upgraded_nodes: u32,
    /// The time since one of these Pods has last become Ready.
    pub newest_ready: Option<SignedDuration>,
    /// The runs of the workloads' Ready Pods on the node.
    pub runs: Runs,
}

impl WorkloadCounts {
    /// Adds a workload that the node does not wait for.
    pub fn add_excused(&mut self, counted: &MissingReplicas) {
        self.add_ready(counted, counted.expected.min(counted.pods.existing()));
    }

    /// Adds a workload that [may be short](MissingReplicas::may_be_short), now that its owner has
    /// been read. The workload is missing replicas only if it still `matters`.
    pub fn add(
        &mut self,
        mut counted: MissingReplicas,
        desired: &Desired,
        node: &Node,
        matters: impl Fn(&MissingReplicas) -> bool,
    ) {
        if desired.replicas().is_none() && counted.pods.existing() < counted.expected {
            self.may_grow = Some(counted.workload.clone());
        }
        // The Pod without a node may belong to a stuck rollout, so it blames no node.
        if desired.refusal().is_some() {
            counted.pods.unready.remove(&Location::NoNode);
        }
        let expected = counted.expected_now(desired, node);
        self.add_ready(&counted, expected);
        if matters(&counted) && counted.pods.ready < expected {
            self.missing_replicas.push(MissingReplicas {
                expected,
                ..counted
            });
        }
    }

    /// Counts the recorded Pods, except those that are missing of the number `expected_now`.
    fn add_ready(&mut self, counted: &MissingReplicas, expected_now: u32) {
        let missing = expected_now.saturating_sub(counted.pods.ready);
        let ready = counted.expected.saturating_sub(missing);
        self.ready = self.ready.saturating_add(ready);
        self.ready_on_upgraded_nodes += counted.pods.ready_on_upgraded_nodes;
        self.newest_ready = least(self.newest_ready, counted.pods.newest_ready);
    }
}

/// Where a Pod is, relative to the node whose workloads are counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// The node whose workloads are counted.
    ThisNode,
    /// Another node, with this name, that has completed the operation.
    UpgradedNode(String),
    /// Another node that has rebooted, and will finish its soak without waiting for this node.
    SoakingNode,
    /// Another node that works, as far as the operator knows.
    OtherNode,
    /// The Pod is not scheduled.
    NoNode,
    /// A node that an operation is draining or rebooting, which explains an unready Pod.
    DisruptedNode,
    /// A node that is down or needs repair, which explains an unready Pod too.
    UnavailableNode,
}

impl Location {
    pub(crate) fn is_upgraded(&self) -> bool {
        matches!(self, Self::UpgradedNode(_))
    }
}

/// Some Pods, usually those of one workload, counted by state.
#[derive(Debug, Default)]
pub struct PodCounts {
    /// The Ready Pods. Where they test the image, they must not be between two crashes.
    pub ready: u32,
    /// How many of the Ready Pods are on this node.
    pub(crate) ready_here: u32,
    /// How many of them are on upgraded nodes.
    pub(crate) ready_on_upgraded_nodes: u32,
    /// The unready Pods that have a node, excluding the Pods that were unready before the drain.
    pub starting: u32,
    /// The unready Pods that were unready before the drain too, or have a broken template.
    pub already_unready: u32,
    /// The Ready Pods that were unready before the drain.
    pub(crate) recovered: u32,
    /// `true` if a starting Pod on this node or on an upgraded one does not run. A Pod that only
    /// fails its probe may have become the standby of a replica that has recovered.
    pub(crate) has_stopped_on_rebooted_node: bool,
    /// The Pods without a node.
    pub unscheduled: u32,
    /// The Pods that are shutting down, and are not late.
    pub terminating: u32,
    /// The time since a Pod has last become Ready.
    pub newest_ready: Option<SignedDuration>,
    /// The shortest time for which a Pod has been starting without an error.
    pub newest_starting: Option<SignedDuration>,
    /// The creation time of the oldest starting Pod on this node or on an upgraded one.
    pub(crate) first_unready_created: Option<Time>,
    /// The creation time of the newest Ready Pod.
    pub(crate) last_ready_created: Option<Time>,
    /// The Ready Pod on which the workload relies during drains.
    pub survivor: Option<ReadyPod>,
    /// `true` if a Pod on this node has restarted or stopped being Ready since the previous count.
    pub(crate) has_restarted: bool,
    /// `true` if the scheduler has tried a Pod and found no node for it.
    pub lacks_room: bool,
    /// The Pods without a node that need other labels than this node has.
    pub need_other_labels: u32,
    pub(crate) revisions: Revisions,
    /// One of the Pods that `already_unready` counts.
    pub(crate) first_already_unready: Option<UnreadyPod>,
    /// One unready Pod for each location that has any.
    pub unready: BTreeMap<Location, UnreadyPod>,
    /// The same for the locations whose unready Pods only wait for their registry. See
    /// [`MissingReplicas::excuse_pulls`].
    pub excused: BTreeMap<Location, UnreadyPod>,
}

/// Ranks the Ready Pods of a workload, and the highest one is its survivor: a Pod whose node is not
/// being drained, and otherwise the newest. All drains choose the same Pod, so two concurrent
/// drains never rely on each other's Pod.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadyPod {
    is_safe_from_drains: bool,
    created: Option<Time>,
    /// The name of the Pod.
    pub name: String,
    /// `true` if the Pod is on this node.
    pub is_here: bool,
}

impl PodCounts {
    /// Counts a Pod. `record` has the workloads before the drain, and `runs` the runs at the
    /// previous count.
    pub fn add(
        &mut self,
        pod: &SurveyedPod<'_>,
        location: Location,
        record: &RecordedWorkloads,
        runs: &Runs,
    ) {
        if pod.is_terminating() {
            self.terminating += u32::from(!is_late(pod, pod.now));
            return;
        }
        self.revisions.add(pod);
        let has_restarted = location == Location::ThisNode && runs.is_interrupted(pod);
        self.has_restarted |= has_restarted;
        let needed = match location {
            // The soak watches the Pods on this node, so they need not be steady yet.
            Location::ThisNode => Proof::SurvivedCrash,
            Location::UpgradedNode(_) => Proof::Steady,
            _ => Proof::Ready,
        };
        if pod.works(needed) && !has_restarted {
            self.recovered += u32::from(record.was_unready(pod));
            self.add_ready(pod, &location);
            return;
        }
        let cause = Cause::from_pod(pod);
        if cause.is_normal_start() {
            self.newest_starting = least(self.newest_starting, pod.readiness_age());
        }
        if record.was_unready(pod) && !has_restarted {
            self.already_unready += 1;
            self.first_already_unready
                .get_or_insert_with(|| UnreadyPod::from_pod(pod));
            return;
        }
        if location == Location::NoNode {
            self.unscheduled += 1;
            self.lacks_room |= pod.condition("PodScheduled").is_some();
        } else {
            self.starting += 1;
        }
        let is_upgraded = location.is_upgraded();
        if is_upgraded || location == Location::ThisNode {
            self.has_stopped_on_rebooted_node |= cause != Cause::Running;
            self.first_unready_created =
                least(self.first_unready_created.take(), pod.creation_timestamp());
        }
        if !is_upgraded || self.on_upgraded_nodes().count() < MAX_FAILED_UPGRADED_NODES {
            let describe = if pod.works(Proof::Ready) && (has_restarted || restarts(pod) > 0) {
                UnreadyPod::flapping
            } else {
                UnreadyPod::from_pod
            };
            // An excuse for the example has to hold for all Pods at its location.
            if self
                .unready
                .get(&location)
                .is_none_or(UnreadyPod::may_be_excused)
            {
                self.unready.insert(location, describe(pod));
            }
        }
    }

    fn add_ready(&mut self, pod: &SurveyedPod<'_>, location: &Location) {
        let is_here = *location == Location::ThisNode;
        self.ready += 1;
        self.ready_here += u32::from(is_here);
        self.ready_on_upgraded_nodes += u32::from(location.is_upgraded());
        self.newest_ready = least(self.newest_ready, pod.readiness_age());
        self.last_ready_created = self.last_ready_created.take().max(pod.creation_timestamp());
        let ready = ReadyPod {
            is_safe_from_drains: !is_here && *location != Location::DisruptedNode,
            created: pod.creation_timestamp(),
            name: pod.name_any(),
            is_here,
        };
        self.survivor = self.survivor.take().max(Some(ready));
    }

    /// Returns the number of Pods that are Ready, or are expected to become Ready.
    fn existing(&self) -> u32 {
        self.ready + self.starting + self.unscheduled
    }

    /// Returns `true` if a Pod on the new image is not Ready, although a newer Pod is.
    fn has_overtaken_pod(&self) -> bool {
        self.first_unready_created.is_some() && self.first_unready_created < self.last_ready_created
    }

    /// Returns `true` if these are the Pods of a StatefulSet whose update has reached only some.
    pub fn has_mixed_revisions(&self) -> bool {
        self.revisions.are_mixed()
    }

    /// Describes a Pod that is not Ready.
    pub fn describe_unready(&self) -> Option<String> {
        self.first_unready().map(UnreadyPod::to_string)
    }

    /// Returns the Pod that messages name.
    pub fn first_unready(&self) -> Option<&UnreadyPod> {
        self.unready
            .values()
            .chain(self.excused.values())
            .chain(&self.first_already_unready)
            .next()
    }

    /// Returns `true` if a Pod does not work on a node that has completed the operation.
    pub fn is_unready_on_upgraded_node(&self) -> bool {
        self.on_upgraded_nodes().next().is_some()
    }

    /// Returns the upgraded nodes that have an unready Pod, each with such a Pod.
    pub fn on_upgraded_nodes(&self) -> impl Iterator<Item = (&String, &UnreadyPod)> {
        self.unready
            .iter()
            .filter_map(|(location, pod)| match location {
                Location::UpgradedNode(node) => Some((node, pod)),
                _ => None,
            })
    }
}

pub(crate) fn least<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}

/// A workload that has fewer Ready Pods than its owner wants now, and fewer than before the
/// disruption, not counting those that a scale-up has added since.
#[derive(Debug)]
pub struct MissingReplicas {
    /// The workload that is short.
    pub workload: Workload,
    /// How many of its Pods have to be Ready.
    pub expected: u32,
    /// The Pods that it has.
    pub pods: PodCounts,
}

/// A workload that fails a node, with an unready Pod as an example. A DaemonSet may have no Pod.
pub type Evidence<'a> = (&'a MissingReplicas, Option<&'a UnreadyPod>);

impl MissingReplicas {
    /// Compares the Pods of a workload with its count in `record`, without asking its owner.
    pub fn new(workload: Workload, pods: PodCounts, record: &RecordedWorkloads) -> Self {
        let mut expected = record.ready.get(&workload).copied().unwrap_or_default();
        // A replica that has recovered since the claim must not hide one that the image has broken.
        if pods.has_stopped_on_rebooted_node {
            expected = expected.saturating_add(pods.recovered);
        }
        Self {
            workload,
            expected,
            pods,
        }
    }

    /// Returns `true` if only the owner can show that no replica is missing.
    pub fn may_be_short(&self, record: &RecordedWorkloads) -> bool {
        // An autoscaler may answer a crashing replacement with a further Pod on the old image, and
        // so restore the count. A stuck rollout looks the same, but had unready Pods at the claim.
        let may_hide_failure = record.unready.is_empty() && self.pods.has_overtaken_pod();
        self.pods.ready < self.expected || may_hide_failure
    }

    /// Returns how many Ready Pods the workload needs, given what its owner wants now.
    fn expected_now(&self, desired: &Desired, node: &Node) -> u32 {
        match desired {
            Desired::Pods(Wanted {
                daemon: Some(spec), ..
            }) => u32::from(placement::admits_spec(node, spec, &[])).min(self.expected),
            // The owner cannot be read, so assume that it wants as many Pods as it has.
            Desired::Unknown => self.pods.existing().min(self.expected),
            // If the recorded number is Ready, a Pod of a scale-up may hide one that is not.
            _ => desired.expected(self.expected.max(self.pods.ready + 1)),
        }
    }

    /// Takes the Pods out of `unready` whose registry has refused their pull, so that no node fails
    /// for them. `node` is the node whose workloads were counted.
    ///
    /// The only Pod of a workload stays if the drain of `node` has moved it to an upgraded node,
    /// because a rollback of that node returns the Pod to the one that has its image.
    pub fn excuse_pulls(&mut self, purpose: Purpose, node: &str) {
        let is_excused = |location: &Location, pod: &mut UnreadyPod| {
            let has_moved = matches!(location, Location::UpgradedNode(host) if host != node);
            pod.lacks_image()
                && pod
                    .pull_error
                    .is_some_and(|error| error.is_excused(purpose))
                && !(has_moved && self.expected == 1)
        };
        self.pods.excused = self.pods.unready.extract_if(.., is_excused).collect();
    }

    pub(crate) fn is_unready_on_upgraded_node(&self) -> bool {
        self.pods.is_unready_on_upgraded_node()
    }

    /// Returns `true` if a replacement does not exist yet, or has no node.
    pub(crate) fn lacks_scheduled_pod(&self) -> bool {
        self.pods.ready + self.pods.starting < self.expected
    }

    /// Returns `true` if the workload is completely down, because its Pods have no node.
    pub(crate) fn is_down_without_node(&self) -> bool {
        self.pods.ready + self.pods.starting == 0 && self.pods.unscheduled > 0
    }

    /// Returns a text such as `Deployment shop/web (1 of 2 Ready, Pod web-1 on a: Error)`.
    pub fn describe(&self) -> String {
        self.describe_with(self.pods.first_unready())
    }

    /// Like [`describe`](Self::describe), with this Pod as the example.
    pub fn describe_with(&self, pod: Option<&UnreadyPod>) -> String {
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
