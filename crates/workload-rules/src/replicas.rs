//! Whether a workload has fewer Pods than before a disruption. Pure.

use std::collections::BTreeMap;

use api_types::PodExt as _;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;

use crate::health::{Health, Proof, SurveyedPod};
use crate::owner::Desired;
use crate::record::RecordedWorkloads;
use crate::workload::Workload;

/// Age up to which a Pod counts as new. This is the default of `workloadTimeoutSeconds`.
const NEW_POD: SignedDuration = SignedDuration::from_mins(10);

/// The Pods of a workload in the whole cluster.
#[derive(Debug, Default)]
pub struct Replicas {
    /// The Pods that are Ready, and not just between two crashes.
    ready: u32,
    /// The Pods in any state, except those that have ended and are only kept for their logs. A
    /// StatefulSet does not replace a terminating Pod, and that is no refusal.
    existing: u32,
    /// How many of these were not Ready before the drain either, and so replace nothing.
    already_unready: u32,
    has_new_pod: bool,
    /// `true` if a new Pod is starting without an error.
    pub is_starting: bool,
    /// What the owner asks for. It stays unknown if it does not matter.
    pub desired: Desired,
    /// The first Pod that is not Ready, for which an ordered StatefulSet waits.
    pub unready: Option<String>,
}

impl Replicas {
    /// Counts a Pod. `record` says which Pods were not Ready before the drain.
    pub fn add(&mut self, pod: &SurveyedPod<'_>, record: &RecordedWorkloads) {
        if pod.has_ended() && !pod.is_terminating() {
            return;
        }
        let created = pod.creation_timestamp();
        let is_new = created.is_some_and(|created| pod.now.duration_since(created.0) < NEW_POD);
        self.existing += 1;
        self.has_new_pod |= is_new;
        if pod.is_unready() {
            self.unready.get_or_insert_with(|| pod.name_any());
        }
        match pod.health {
            Health::Works(proof) => self.ready += u32::from(proof >= Proof::Steady),
            _ if record.was_unready(pod) => self.already_unready += 1,
            health => self.is_starting |= is_new && health == Health::Starting,
        }
    }

    /// Returns `true` if fewer than `count` Pods are Ready.
    pub fn may_lack_ready_pod(&self, count: u32) -> bool {
        self.ready < count
    }

    /// Returns `true` if only the owner can show that the workload [lacks no Pod](Self::lacks_pod).
    pub fn may_lack_pod(&self, count: u32) -> bool {
        self.usable() < count || (self.has_broken_pod() && self.ready < count)
    }

    fn has_broken_pod(&self) -> bool {
        self.unready.is_some() && !self.is_starting
    }

    /// Returns the number of Pods that are Ready, or may become so.
    pub fn usable(&self) -> u32 {
        if self.is_stuck() {
            self.ready
        } else {
            self.existing - self.already_unready
        }
    }

    /// Returns `true` if Kubernetes refuses new Pods, and an existing one does not start either.
    fn is_stuck(&self) -> bool {
        self.desired.refusal().is_some() && self.has_broken_pod()
    }

    /// Returns `true` if there are fewer Pods than both `count` and the owner want.
    pub fn lacks_pod(&self, count: u32) -> bool {
        let existing = if self.is_stuck() {
            self.ready
        } else {
            self.existing
        };
        self.usable() < count && Some(existing) < self.desired.replicas()
    }

    /// Returns `true` if as many Pods are Ready as `count` or the owner wants. An owner that cannot
    /// be read is assumed to want the Pods that it has.
    fn is_whole(&self, count: u32) -> bool {
        self.ready >= count.min(self.desired.replicas().unwrap_or(self.usable()))
    }
}

impl RecordedWorkloads {
    /// Returns the record without the counts in `short` that have been reached.
    #[must_use]
    pub fn reviewed(&self, counted: &BTreeMap<Workload, Replicas>) -> Self {
        let mut record = self.clone();
        record.short.clear();
        record.unreplaced.clear();
        for (workload, &count) in &self.short {
            if let Some(replicas) = counted.get(workload)
                && !replicas.is_whole(count)
            {
                record.short.insert(workload.clone(), count);
                let was_unreplaced = self.unreplaced.contains(workload);
                if replicas.lacks_pod(count) || (was_unreplaced && replicas.has_new_pod) {
                    record.unreplaced.insert(workload.clone());
                }
            }
        }
        record
    }
}
