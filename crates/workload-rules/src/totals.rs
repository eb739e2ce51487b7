//! Completes the record of a node at its claim: how many Pods of its workloads work in the whole
//! cluster, and which do not work already. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::jiff::SignedDuration;

use crate::health::{Proof, SurveyedPod, is_crash_looping};
use crate::ids::{Revisions, pod_id};
use crate::record::{MAX_UNREADY, RecordedWorkloads};
use crate::unready::Cause;
use crate::workload::{ReadyCounts, Workload};

/// Maximum number of addons that a control-plane node adds to its workload record.
const MAX_ADDONS: usize = 200;

/// What earlier disruptions still expect.
#[derive(Debug, Default)]
pub struct EarlierRecords {
    /// The part of the node's own record that its claim inherits.
    pub inherited: RecordedWorkloads,
    /// The records of the nodes that an operation is working on.
    pub in_progress: Vec<RecordedWorkloads>,
    /// The records of the replacements that Kubernetes has created late, which have yet to test
    /// the image.
    pub late: Vec<RecordedWorkloads>,
}

impl EarlierRecords {
    /// Returns `true` if an earlier drain is waiting for this unready Pod. If the Pod were recorded
    /// as already unready, this node would ignore it.
    fn await_pod(&self, workload: &Workload, pod: &SurveyedPod<'_>) -> bool {
        self.in_progress
            .iter()
            .chain(&self.late)
            .chain([&self.inherited])
            .any(|other| other.ready.contains_key(workload) && !other.was_unready(pod))
    }
}

/// Replaces the counts of a node's Pods with cluster-wide counts, and adds the addons and the Pods
/// that are already unready.
#[derive(Debug)]
pub struct Totals {
    record: RecordedWorkloads,
    earlier: EarlierRecords,
    addon_soak: Option<SignedDuration>,
    rollouts: BTreeMap<Workload, Rollout>,
    /// The addons that have no Pod on the node.
    addons: ReadyCounts,
}

impl Totals {
    /// Starts with the `record` of the Ready Pods on the node. `addon_soak` is the length of the
    /// node's soak, if the node waits for the addons wherever their Pods run.
    pub fn new(
        record: RecordedWorkloads,
        earlier: EarlierRecords,
        addon_soak: Option<SignedDuration>,
    ) -> Self {
        let workloads = record.without_daemon_sets().ready.into_keys();
        Self {
            rollouts: workloads
                .map(|workload| (workload, Rollout::default()))
                .collect(),
            record,
            earlier,
            addon_soak,
            addons: ReadyCounts::new(),
        }
    }

    /// Returns the workloads whose Pods have to be added, besides the awaited addons.
    pub fn workloads(&self) -> BTreeSet<Workload> {
        self.rollouts
            .keys()
            .filter(|workload| !(self.addon_soak.is_some() && workload.is_addon()))
            .cloned()
            .collect()
    }

    /// Counts a Pod.
    pub fn add(&mut self, workload: Workload, pod: &SurveyedPod<'_>) {
        if pod.has_ended() {
            return;
        }
        let works = match self.addon_soak {
            // A crash of an addon's Pod fails this node wherever the Pod runs, so an unstable Pod
            // is recorded as already unready.
            Some(soak) if workload.is_addon() => {
                pod.would_pass(soak) && !is_crash_looping(pod, pod.now)
            }
            // The waits would never accept a crash loop, so they must not expect its Pod either.
            _ => pod.works(Proof::SurvivedCrash),
        };
        let is_already_unready = !works
            && pod.node_name().is_some()
            && !self.earlier.await_pod(&workload, pod)
            && self.record.unready.len() < MAX_UNREADY;
        if is_already_unready {
            self.record.unready.insert(pod_id(pod));
        }
        if let Some(rollout) = self.rollouts.get_mut(&workload) {
            rollout.all.add(pod);
            if works {
                rollout.total += 1;
                rollout.ready.add(pod);
            } else if is_already_unready {
                rollout.add_already_unready(pod);
            }
        } else if works && self.addons.len() < MAX_ADDONS {
            *self.addons.entry(workload).or_default() += 1;
        }
    }

    /// Returns the record for the claim.
    pub fn into_record(self) -> RecordedWorkloads {
        let mut record = self.record;
        for (workload, rollout) in &self.rollouts {
            record.ready.insert(workload.clone(), rollout.total);
        }
        record.ready.extend(self.addons);
        for other in &self.earlier.in_progress {
            record.align_with(other);
        }
        for late in self.earlier.late {
            record.inherit(late);
        }
        record.inherit(self.earlier.inherited);
        update_stuck_rollouts(&mut record, &self.rollouts);
        record.bounded()
    }
}

/// The Pods of a workload at the claim, and their templates.
#[derive(Debug, Default)]
struct Rollout {
    /// The number of Pods that work.
    total: u32,
    all: Revisions,
    ready: Revisions,
    has_already_unready: bool,
    /// The templates of the Pods that were already unready, and are not just starting.
    failing: Revisions,
    /// The templates of the Pods that had a pull or configuration error instead.
    unstarted: Revisions,
}

impl Rollout {
    /// The first Pod of a healthy rollout is unready too. If that made its template count as
    /// broken, an image that breaks the workload would pass. So the Pod has to show an error, or to
    /// have used up the timeout that a replacement would get.
    fn add_already_unready(&mut self, pod: &SurveyedPod<'_>) {
        self.has_already_unready = true;
        let cause = Cause::from_pod(pod);
        let has_error = !cause.is_normal_start() || is_crash_looping(pod, pod.now);
        if cause.prevents_start() {
            self.unstarted.add(pod);
        } else if has_error || pod.readiness_age() >= Some(pod.timeout) {
            self.failing.add(pod);
        }
    }
}

/// Adds the rollouts that are stuck now, and removes what earlier records say about those that have
/// recovered.
fn update_stuck_rollouts(record: &mut RecordedWorkloads, rollouts: &BTreeMap<Workload, Rollout>) {
    let is_partial = |rollout: &Rollout| rollout.all.are_mixed();
    record
        .stuck
        .retain(|workload| rollouts.get(workload).is_some_and(is_partial));
    for (workload, rollout) in rollouts {
        if is_partial(rollout) && rollout.has_already_unready {
            record.stuck.insert(workload.clone());
            record
                .broken_revisions
                .extend(rollout.failing.ids().clone());
            record
                .unstarted_revisions
                .extend(rollout.unstarted.ids().clone());
        }
        record.broken_revisions = &record.broken_revisions - rollout.ready.ids();
        record.unstarted_revisions = &record.unstarted_revisions - rollout.ready.ids();
    }
}
