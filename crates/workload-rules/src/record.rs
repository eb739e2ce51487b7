//! What ran on a node before its disruption. Pure.
//!
//! [`RecordedWorkloads`] is stored in an annotation of the Node, not in the status, for four
//! reasons: it is written by the patch that claims the node, other operations read it, it outlives
//! a failed operation, and the records of thousands of nodes would not fit into one object.
//!
//! A record that outlasts its claim has two parts, which expire separately. The next claim of the
//! same node inherits `ready`, as long as the controller's `inventory` says so. The field `short`
//! concerns the drains of all nodes, until `shortfall` has seen its workloads whole.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use api_types::PodExt as _;
use api_types::baseline::TaintsAndDevices;
use api_types::names::ANNOTATION_WORKLOADS;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::ids::{pod_id, revision_id};
use crate::unready::Cause;
use crate::workload::{ReadyCounts, Workload};

/// Maximum total size of the workload names in a record, in bytes. Each of its lists has this
/// limit. It is enough for the default maximum of 110 Pods per node.
const MAX_NAMES_BYTES: usize = 8 << 10;
/// Maximum number of unready Pods in a record.
pub(crate) const MAX_UNREADY: usize = 100;

/// The workloads that an operation found on a node before it claimed the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecordedWorkloads {
    /// The workloads that had a Ready Pod on the node, with their Ready Pods in the whole cluster.
    /// For a DaemonSet, only the node counts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ready: ReadyCounts,
    /// The workloads whose Pods on the node had a PodDisruptionBudget (PDB) that requires Pods.
    /// Rook, for example, deletes that PDB after the eviction, so it cannot be looked up later.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub protected: BTreeSet<Workload>,
    /// The IDs of the workloads' Pods that had a node but were not Ready, such as standbys. No node
    /// fails because these Pods stay unready.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unready: BTreeSet<String>,
    /// The StatefulSets whose rollout was stuck: their Pods had different templates, and one was
    /// unready. The Pods cannot show that later, while the user replaces the broken ones.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub stuck: BTreeSet<Workload>,
    /// The IDs of the templates of these StatefulSets that had a failing Pod and no Ready one. A
    /// replacement with such a template does not test the image. A later claim removes an ID if
    /// it finds a Ready Pod with that template.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub broken_revisions: BTreeSet<String>,
    /// Like `broken_revisions`, for templates whose Pod had a pull or configuration error. A
    /// healthy rollout may show such an error for a moment, so it excuses only errors of its kind.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unstarted_revisions: BTreeSet<String>,
    /// The number of further workloads for which `ready` has no room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted: Option<NonZeroUsize>,
    /// The PDBs of Pods that cannot run until the node is back, as `namespace/name`.
    #[serde(rename = "budgets", skip_serializing_if = "BTreeSet::is_empty")]
    pub pdbs: BTreeSet<String>,
    /// `true` if the drain evicts Pods that fit no other node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub evicts_pinned: bool,
    /// `true` if `ready` includes what an earlier operation had found before it failed on the node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
    /// When the node was released, if this record remains from a drain that no command has
    /// followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interrupted_at: Option<Time>,
    /// The counts of the workloads that an earlier disruption of the node may have left short.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub short: ReadyCounts,
    /// Those of `short` that lack a Pod, or have got it only minutes ago.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unreplaced: BTreeSet<Workload>,
    /// The taints that the node has gained in an upgrade, and the devices that it has lost.
    #[serde(skip_serializing_if = "TaintsAndDevices::is_empty")]
    pub changes: TaintsAndDevices,
}

impl RecordedWorkloads {
    /// Returns the record of a node. It is empty if the annotation is missing or malformed.
    pub fn from_node(node: &Node) -> Self {
        node.annotations()
            .get(ANNOTATION_WORKLOADS)
            .and_then(|json| serde_json::from_str::<Self>(json).ok())
            .unwrap_or_default()
            .bounded()
    }

    /// Returns `true` if the node has a record that [`Self::from_node`] cannot read.
    pub fn is_unreadable(node: &Node) -> bool {
        node.annotations()
            .get(ANNOTATION_WORKLOADS)
            .is_some_and(|json| serde_json::from_str::<Self>(json).is_err())
    }

    /// Returns the value of the annotation. `None` if there is nothing to record.
    pub fn to_annotation(&self) -> Option<String> {
        let has_workloads = !(self.ready.is_empty() && self.short.is_empty());
        if !has_workloads && self.pdbs.is_empty() && self.changes.is_empty() {
            return None;
        }
        serde_json::to_string(self).ok()
    }

    /// Returns `true` if the Pod was not Ready before the drain either, or has a node and a
    /// template that did not work then.
    pub(crate) fn was_unready(&self, pod: &Pod) -> bool {
        let is_broken = revision_id(pod).is_some_and(|id| {
            self.broken_revisions.contains(&id)
                || (self.unstarted_revisions.contains(&id) && Cause::from_pod(pod).prevents_start())
        });
        self.unready.contains(&pod_id(pod)) || (is_broken && pod.node_name().is_some())
    }

    /// Returns the part of the record that is about these workloads.
    #[must_use]
    pub fn only<'a>(&self, workloads: impl IntoIterator<Item = &'a Workload>) -> Self {
        let ready: ReadyCounts = workloads
            .into_iter()
            .filter_map(|workload| Some((workload.clone(), *self.ready.get(workload)?)))
            .collect();
        Self {
            protected: self
                .protected
                .iter()
                .filter(|workload| ready.contains_key(workload))
                .cloned()
                .collect(),
            ready,
            unready: self.unready.clone(),
            stuck: self.stuck.clone(),
            broken_revisions: self.broken_revisions.clone(),
            unstarted_revisions: self.unstarted_revisions.clone(),
            ..Self::default()
        }
    }

    /// Returns the part about the workload that the status names, if it names one.
    #[must_use]
    pub fn only_named(&self, name: Option<&str>) -> Self {
        self.only(
            self.ready
                .keys()
                .filter(|workload| Some(workload.to_string().as_str()) == name),
        )
    }

    /// Returns the part about the workloads whose Pods a drain may evict.
    #[must_use]
    pub fn without_daemon_sets(&self) -> Self {
        self.only(
            self.ready
                .keys()
                .filter(|workload| !workload.is_daemon_set()),
        )
    }

    /// Returns the part of the record that the next drain needs after an interruption. The evicted
    /// Pods are gone, but their replacements still have to become Ready.
    #[must_use]
    pub fn for_interrupted_drain(&self, now: Timestamp) -> Self {
        Self {
            interrupted_at: Timestamp::from_second(now.as_second()).ok().map(Time),
            ..self.without_daemon_sets()
        }
        .with_short_of(self)
    }

    /// Returns the record with all its workloads in `short`, because nothing has shown that they
    /// are back.
    #[must_use]
    pub fn assume_short(mut self) -> Self {
        let counts = self.without_daemon_sets().ready;
        raise(&mut self.short, counts);
        self
    }

    /// Returns the part about the workloads that may be short.
    #[must_use]
    pub fn only_short(&self) -> Self {
        Self {
            unready: self.unready.clone(),
            stuck: self.stuck.clone(),
            broken_revisions: self.broken_revisions.clone(),
            unstarted_revisions: self.unstarted_revisions.clone(),
            ..Self::default()
        }
        .with_short_of(self)
    }

    /// Returns the record with the fields `short` and `unreplaced` of another one added.
    #[must_use]
    pub fn with_short_of(mut self, other: &Self) -> Self {
        raise(&mut self.short, other.short.clone());
        self.unreplaced.extend(other.unreplaced.iter().cloned());
        self
    }

    /// Returns a record that expects the `unreplaced` workloads to be Ready again.
    #[must_use]
    pub fn expecting_unreplaced(&self) -> Self {
        let short = Self {
            ready: self.short.clone(),
            ..self.only_short()
        };
        short.only(&self.unreplaced)
    }

    /// Adds the workloads of a failed operation or an interrupted drain. The Pods that were
    /// disrupted then are not Ready now, so this operation would otherwise not wait for them.
    pub fn inherit(&mut self, earlier: Self) {
        self.evicts_pinned |= earlier.evicts_pinned;
        self.pdbs.extend(earlier.pdbs);
        self.protected.extend(earlier.protected);
        self.unready.extend(earlier.unready);
        self.stuck.extend(earlier.stuck);
        self.broken_revisions.extend(earlier.broken_revisions);
        self.unstarted_revisions.extend(earlier.unstarted_revisions);
        self.inherited = !earlier.ready.is_empty() && earlier.interrupted_at.is_none();
        self.unreplaced.extend(earlier.unreplaced);
        if !earlier.changes.is_empty() {
            self.changes = earlier.changes;
        }
        raise(&mut self.ready, earlier.ready);
        raise(&mut self.short, earlier.short);
    }

    /// Raises each count to the count in the record of another node in progress. The Pods that the
    /// other drain has evicted are missing now, but will be back.
    pub(crate) fn align_with(&mut self, other: &Self) {
        self.stuck.extend(other.stuck.iter().cloned());
        self.broken_revisions
            .extend(other.broken_revisions.iter().cloned());
        self.unstarted_revisions
            .extend(other.unstarted_revisions.iter().cloned());
        for (workload, count) in &mut self.ready {
            *count = other
                .ready
                .get(workload)
                .map_or(0, |count| *count)
                .max(*count);
        }
    }

    /// Truncates the record to its size limits. DaemonSets and addons are kept first, because other
    /// workloads depend on them. Then short names precede long names, so that a tenant cannot fill
    /// the record with a few forged owners.
    #[must_use]
    pub fn bounded(self) -> Self {
        let bytes = |workload: &Workload| workload.to_string().len();
        let total = self
            .ready
            .len()
            .saturating_add(self.omitted.map_or(0, NonZeroUsize::get));
        let mut ready = Vec::from_iter(self.ready);
        ready.sort_by_cached_key(|(workload, _)| {
            (
                !workload.is_daemon_set(),
                !workload.is_addon(),
                bytes(workload),
            )
        });
        let ready: ReadyCounts = first_that_fit(ready, |(workload, _)| bytes(workload)).collect();
        let short: ReadyCounts =
            first_that_fit(self.short, |(workload, _)| bytes(workload)).collect();
        Self {
            unreplaced: self
                .unreplaced
                .into_iter()
                .filter(|workload| short.contains_key(workload))
                .collect(),
            short,
            omitted: NonZeroUsize::new(total - ready.len()),
            protected: self
                .protected
                .into_iter()
                .filter(|workload| ready.contains_key(workload))
                .collect(),
            stuck: self
                .stuck
                .into_iter()
                .filter(|workload| ready.contains_key(workload))
                .collect(),
            unready: first_ids(self.unready),
            broken_revisions: first_ids(self.broken_revisions),
            unstarted_revisions: first_ids(self.unstarted_revisions),
            ready,
            pdbs: first_that_fit(self.pdbs, String::len).collect(),
            ..self
        }
    }
}

/// Adds `others` to `counts`, keeping the higher count of each workload.
pub fn raise(counts: &mut ReadyCounts, others: ReadyCounts) {
    for (workload, count) in others {
        let known = counts.entry(workload).or_default();
        *known = count.max(*known);
    }
}

fn first_ids(ids: BTreeSet<String>) -> BTreeSet<String> {
    first_that_fit(ids, String::len).take(MAX_UNREADY).collect()
}

fn first_that_fit<T>(
    items: impl IntoIterator<Item = T>,
    bytes: impl Fn(&T) -> usize,
) -> impl Iterator<Item = T> {
    let mut total = 0;
    items.into_iter().take_while(move |item| {
        total += bytes(item);
        total <= MAX_NAMES_BYTES
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{at, parse};

    fn workload(text: &str) -> Workload {
        text.to_owned().try_into().unwrap()
    }

    fn node_with(annotation: &str) -> Node {
        parse(&json!({"metadata": {"annotations": {ANNOTATION_WORKLOADS: annotation}}}))
    }

    #[test]
    fn path_traversal_in_workload_name_is_rejected() {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "../secrets/a",
            "uid": "u", "controller": true});
        let pod = json!({"metadata": {"namespace": "shop", "ownerReferences": [owner]},
            "spec": {}});
        assert_eq!(Workload::for_pod(&parse(&pod)), None);
        let forged = node_with(r#"{"ready": {"ReplicaSet shop/../secrets/a": 1}}"#);
        assert_eq!(
            RecordedWorkloads::from_node(&forged),
            RecordedWorkloads::default()
        );
    }

    #[test]
    fn bounded_record_keeps_daemon_sets() {
        let daemon_set = workload("DaemonSet zoo/agent");
        let ready = (0..5000)
            .map(|index| workload(&format!("ReplicaSet shop/web-{index}")))
            .chain([daemon_set.clone()])
            .map(|workload| (workload, 1))
            .collect();
        let record = RecordedWorkloads {
            ready,
            pdbs: (0..5000).map(|index| format!("shop/{index}")).collect(),
            ..RecordedWorkloads::default()
        };
        let record = record.bounded();
        let annotation = record.to_annotation().unwrap();
        assert!(annotation.len() < 24 << 10, "{}", annotation.len());
        assert!(record.ready.contains_key(&daemon_set));
        assert_eq!(
            RecordedWorkloads::from_node(&node_with(&annotation)),
            record
        );
    }

    #[test]
    fn align_counts_pods_evicted_by_other_node() {
        let record = |counts: &[(&str, u32)]| RecordedWorkloads {
            ready: counts
                .iter()
                .map(|(name, n)| (workload(name), *n))
                .collect(),
            ..RecordedWorkloads::default()
        };
        let mut own = record(&[("ReplicaSet a/web", 1), ("ReplicaSet a/api", 3)]);
        own.align_with(&record(&[("ReplicaSet a/web", 2), ("ReplicaSet a/db", 2)]));
        let expected = record(&[("ReplicaSet a/web", 2), ("ReplicaSet a/api", 3)]);
        assert_eq!(own, expected);
    }

    #[test]
    fn interrupted_drain_keeps_workloads_without_inherited_flag() {
        let ready = [
            ("ReplicaSet a/web", 2),
            ("ReplicaSet a/db", 1),
            ("DaemonSet a/agent", 2),
        ];
        let found = RecordedWorkloads {
            ready: ready.map(|(name, n)| (workload(name), n)).into(),
            ..RecordedWorkloads::default()
        };
        for (earlier, workloads, inherited) in [
            (found.for_interrupted_drain(at(0)), 2, false),
            (found, 3, true),
            (RecordedWorkloads::default(), 0, false),
        ] {
            let mut record = RecordedWorkloads::default();
            record.inherit(earlier);
            assert_eq!(
                (record.ready.len(), record.inherited),
                (workloads, inherited)
            );
        }
    }
}
