//! What a reboot costs each PodDisruptionBudget (PDB). The API server counts only evictions, so
//! the drain itself has to count the Pods that go down with the node. Pure.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use operator_runtime::untrusted;

use super::pdb;
use crate::state::observed::phase;
use crate::workloads::pods::is_available;

/// A PDB, with those of its Pods that go down with the node.
pub(super) struct Loss<'a> {
    pub pdb: &'a PodDisruptionBudget,
    running: usize,
    ready: usize,
    /// The number of its Pods that are missing or not Ready, apart from those on this node.
    unhealthy_elsewhere: usize,
}

impl<'a> Loss<'a> {
    /// Counts the loss of a PDB. `pods` are all Pods of the node, and `staying` are those that
    /// cannot run elsewhere.
    pub(super) fn new(pdb: &'a PodDisruptionBudget, pods: &[Pod], staying: &[&Pod]) -> Self {
        let unhealthy_here = pods
            .iter()
            .filter(|pod| pdb::selects(pdb, pod) && !is_available(pod))
            .count();
        let running: Vec<_> = staying
            .iter()
            .filter(|pod| pdb::selects(pdb, pod) && phase(pod) == Some("Running"))
            .collect();
        Self {
            pdb,
            running: running.len(),
            ready: running.iter().filter(|pod| is_available(pod)).count(),
            unhealthy_elsewhere: pdb::unhealthy(pdb).saturating_sub(unhealthy_here),
        }
    }

    /// Returns `true` if waiting can help: the PDB allows the loss when all its Pods are healthy,
    /// or an operator may lift the PDB. An unreadable PDB is waited for too.
    pub(super) fn may_become_allowed(&self, pod: &Pod) -> bool {
        pdb::custom_resource(self.pdb, pod).is_some()
            || untrusted::unreadable_reason(self.pdb).is_some()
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
