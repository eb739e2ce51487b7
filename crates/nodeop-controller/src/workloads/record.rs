//! What ran on a node before its disruption. Pure.
//!
//! [`RecordedWorkloads`] is stored in an annotation of the Node, not in the status, for four
//! reasons: it is written by the patch that claims the node, other operations read it, it outlives
//! a failed operation, and the records of thousands of nodes would not fit into one object.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use api_types::names::ANNOTATION_WORKLOADS;
use k8s_openapi::api::core::v1::{Node, Pod};
use serde::{Deserialize, Serialize};

use super::pods::pod_id;
use super::workload::{ReadyCounts, Workload};
use crate::state::observed::annotation;

/// Maximum total size of the workload names in a record, in bytes. The PDB names have the same
/// limit. It is enough for the default maximum of 110 Pods per node.
const MAX_NAMES_BYTES: usize = 8 << 10;
/// Maximum number of unready Pods in a record.
pub(super) const MAX_UNREADY: usize = 100;

/// The workloads that an operation found on a node before it claimed the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct RecordedWorkloads {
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
    /// `true` if this record remains from a drain that no command has followed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
}

impl RecordedWorkloads {
    /// Returns the record of a node. It is empty if the annotation is missing or malformed.
    pub(crate) fn from_node(node: &Node) -> Self {
        annotation(node, ANNOTATION_WORKLOADS)
            .and_then(|json| serde_json::from_str::<Self>(json).ok())
            .unwrap_or_default()
            .bounded()
    }

    /// Returns the value of the annotation. `None` if there is nothing to record.
    pub(crate) fn to_annotation(&self) -> Option<String> {
        if self.ready.is_empty() && self.pdbs.is_empty() {
            return None;
        }
        serde_json::to_string(self).ok()
    }

    /// Returns `true` if the Pod was not Ready before the drain either.
    pub(crate) fn was_unready(&self, pod: &Pod) -> bool {
        self.unready.contains(&pod_id(pod))
    }

    /// Returns the part of the record that is about these workloads.
    pub(crate) fn only<'a>(&self, workloads: impl IntoIterator<Item = &'a Workload>) -> Self {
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
            ..Self::default()
        }
    }

    /// Returns the part about the workload that the status names, if it names one.
    pub(super) fn only_named(&self, name: Option<&str>) -> Self {
        self.only(
            self.ready
                .keys()
                .filter(|workload| Some(workload.to_string().as_str()) == name),
        )
    }

    /// Returns the part about the workloads whose Pods a drain may evict.
    pub(super) fn without_daemon_sets(&self) -> Self {
        self.only(
            self.ready
                .keys()
                .filter(|workload| !workload.is_daemon_set()),
        )
    }

    /// Returns the part of the record that the next drain needs after an interruption. The evicted
    /// Pods are gone, but their replacements still have to become Ready.
    pub(super) fn for_interrupted_drain(&self) -> Self {
        Self {
            interrupted: true,
            ..self.without_daemon_sets()
        }
    }

    /// Adds the workloads of a failed operation or an interrupted drain. The Pods that were
    /// disrupted then are not Ready now, so this operation would otherwise not wait for them.
    pub(crate) fn inherit(&mut self, earlier: Self) {
        self.evicts_pinned |= earlier.evicts_pinned;
        self.pdbs.extend(earlier.pdbs);
        self.protected.extend(earlier.protected);
        self.unready.extend(earlier.unready);
        self.inherited = !earlier.ready.is_empty() && !earlier.interrupted;
        for (workload, count) in earlier.ready {
            let known = self.ready.entry(workload).or_default();
            *known = count.max(*known);
        }
    }

    /// Raises each count to the count in the record of another node in progress. The Pods that the
    /// other drain has evicted are missing now, but will be back.
    pub(crate) fn align_with(&mut self, other: &Self) {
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
    pub(crate) fn bounded(self) -> Self {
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
        Self {
            omitted: NonZeroUsize::new(total - ready.len()),
            protected: self
                .protected
                .into_iter()
                .filter(|workload| ready.contains_key(workload))
                .collect(),
            unready: first_that_fit(self.unready, String::len)
                .take(MAX_UNREADY)
                .collect(),
            ready,
            pdbs: first_that_fit(self.pdbs, String::len).collect(),
            ..self
        }
    }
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
    use crate::testing::parse;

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
            (found.for_interrupted_drain(), 2, false),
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
