//! Short IDs of a Pod, of its template and of its current run, which fit into a status or an
//! annotation. Pure.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use operator_runtime::names::short_hash;

use crate::health::{readiness_changed_at, restarts};

/// Maximum number of Pods whose restarts are noticed, which is the default limit of a node.
const MAX_RUNS: usize = 110;

/// Identifies the current run of each of some Pods, compactly enough for the status. A run is one
/// word: a hash of the Pod's UID, followed by a hash of its restart count and its last change of
/// readiness.
#[derive(Debug, Default)]
pub struct Runs(BTreeSet<String>);

impl Runs {
    /// Parses the runs in a node's entry.
    pub fn from_status(text: &str) -> Self {
        Self(text.split_whitespace().map(str::to_owned).collect())
    }

    pub(crate) fn to_status(&self) -> String {
        self.0
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(" ")
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the Pod's current run, if there is room.
    pub fn add(&mut self, pod: &Pod) {
        if self.0.len() < MAX_RUNS {
            self.0.insert(run_id(pod));
        }
    }

    /// Returns `true` if the Pod has restarted or changed its readiness since its run was added. A
    /// replacement Pod has another UID, so it does not count as interrupted.
    pub(crate) fn is_interrupted(&self, pod: &Pod) -> bool {
        let id = pod_id(pod);
        self.0.iter().any(|run| run.starts_with(&id)) && !self.0.contains(&run_id(pod))
    }
}

/// The IDs of the templates that some Pods of a StatefulSet have. Keeps at most two.
#[derive(Debug, Default)]
pub(crate) struct Revisions(BTreeSet<String>);

impl Revisions {
    pub(crate) fn add(&mut self, pod: &Pod) {
        if !self.are_mixed() {
            self.0.extend(revision_id(pod));
        }
    }

    /// Returns `true` if an update has reached only some of the Pods.
    pub(crate) fn are_mixed(&self) -> bool {
        self.0.len() > 1
    }

    pub(crate) fn ids(&self) -> &BTreeSet<String> {
        &self.0
    }
}

/// Returns a short hash that identifies the template of a StatefulSet's Pod in the whole cluster.
pub fn revision_id(pod: &Pod) -> Option<String> {
    let revision = pod.labels().get("controller-revision-hash")?;
    Some(short_hash(&[&pod.namespace()?, revision]))
}

/// Returns a short hash of the Pod's UID.
pub(crate) fn pod_id(pod: &Pod) -> String {
    format!("{:.5}", short_hash(&[&pod.uid().unwrap_or_default()]))
}

/// Returns the word for the Pod's current run. The node's clock may be wrong, so its timestamp is
/// only compared with its own earlier value.
fn run_id(pod: &Pod) -> String {
    let since = readiness_changed_at(pod).map_or_default(|time| time.to_string());
    let run = short_hash(&[&since, &restarts(pod).to_string()]);
    format!("{}{run:.4}", pod_id(pod))
}
