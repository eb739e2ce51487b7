//! Counts the Pods that each PodDisruptionBudget (PDB) loses in a reboot. The API server checks
//! only evictions, so the drain itself has to account for the Pods that go down with the node.
//! Pure.

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::pdb;

/// A PDB, with the number of its Pods that go down with the node.
pub struct Loss<'a> {
    pub(super) pdb: &'a PodDisruptionBudget,
    running: usize,
    ready: usize,
    /// The number of the PDB's Pods that are missing or not Ready, excluding the Pods on this node.
    unhealthy_elsewhere: usize,
    /// `true` if the PDB has a Ready Pod on another node.
    pub(super) is_served_elsewhere: bool,
}

impl<'a> Loss<'a> {
    /// Counts the loss of a PDB. `pods` are all Pods of the node, and `staying` are the Pods that
    /// cannot run elsewhere.
    pub fn new(pdb: &'a PodDisruptionBudget, pods: &[Pod], staying: &[&Pod]) -> Self {
        let (healthy_here, unhealthy_here): (Vec<&Pod>, Vec<&Pod>) = pods
            .iter()
            .filter(|pod| pdb::selects(pdb, pod))
            .partition(|pod| pod.is_available());
        let running: Vec<_> = staying
            .iter()
            .filter(|pod| pdb::selects(pdb, pod) && pod.phase() == Some("Running"))
            .collect();
        Self {
            pdb,
            running: running.len(),
            ready: running.iter().filter(|pod| pod.is_available()).count(),
            unhealthy_elsewhere: pdb::unhealthy(pdb).saturating_sub(unhealthy_here.len()),
            is_served_elsewhere: pdb::healthy(pdb) > healthy_here.len(),
        }
    }

    /// Returns `true` if waiting can help: the PDB allows the loss when all its Pods are healthy,
    /// an operator may lift the PDB, or the Pod will finish. The drain also waits for a PDB
    /// whose counters are unknown.
    pub(super) fn may_become_allowed(&self, pod: &Pod) -> bool {
        pdb::custom_resource(self.pdb, pod).is_some()
            || pod.runs_to_completion()
            || pdb::is_unknown(self.pdb)
            || pdb::tolerance(self.pdb) >= self.running
    }

    /// Returns `true` if the Pod has to wait before it restarts in place. If the PDB can never
    /// allow the loss, the Pod waits only until the PDB's Pods on other nodes are Ready.
    pub(super) fn delays_restart(&self, pod: &Pod) -> bool {
        if self.may_become_allowed(pod) {
            pdb::allowed_now(self.pdb) < self.ready
        } else {
            self.unhealthy_elsewhere > 0
        }
    }
}
