//! Decides what happens to the Pods that cannot run elsewhere while their node reboots. Their
//! PodDisruptionBudgets (PDBs) hold unless waiting cannot help. Pure.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use operator_runtime::untrusted;

use super::pod::{Cause, PodAction, RemainingPod, Rules};
use super::{budgets, placement};
use crate::state::observed::phase;
use crate::state::workloads::is_available;

/// A PDB, with those of its Pods that go down with the node.
pub(super) struct Loss<'a> {
    budget: &'a PodDisruptionBudget,
    running: usize,
    ready: usize,
}

impl<'a> Loss<'a> {
    /// Returns what the reboot means for each PDB of the node.
    pub(super) fn of_all(budgets: &'a [PodDisruptionBudget], pods: &[(Pod, Cause)]) -> Vec<Self> {
        let of = |budget| {
            let running = pods
                .iter()
                .map(|(pod, _)| pod)
                .filter(|pod| phase(pod) == Some("Running") && budgets::selects(budget, pod));
            Self {
                budget,
                running: running.clone().count(),
                ready: running.filter(|pod| is_available(pod)).count(),
            }
        };
        budgets.iter().map(of).collect()
    }

    /// Reports whether the PDB allows the loss when all its Pods are healthy, or whether its
    /// operator may lift it. What cannot be read is assumed to.
    fn may_become_allowed(&self, pod: &Pod) -> bool {
        budgets::custom_resource(self.budget, pod).is_some()
            || untrusted::unreadable_reason(self.budget).is_some()
            || budgets::tolerance(self.budget) >= self.running
    }
}

/// Returns the PDBs for which it matters that the Pod goes down.
///
/// A PDB that requires no Pod is left out, so that DNS and admission webhooks are not evicted in
/// vain. So are all PDBs if no other node can ever have a replica, because no wait would end.
pub(super) fn relevant<'a, 'b>(
    losses: &'a [Loss<'b>],
    pod: &Pod,
    rules: &Rules<'_>,
) -> Vec<&'a Loss<'b>> {
    if phase(pod) != Some("Running") || rules.nodes.len() <= 1 {
        return Vec::new();
    }
    let has_peers = pod.spec.as_ref().is_none_or(|spec| {
        rules
            .other_nodes()
            .any(|node| placement::tolerates_taints(node, spec))
    });
    losses
        .iter()
        .filter(|loss| budgets::selects(loss.budget, pod))
        .filter(|loss| {
            budgets::custom_resource(loss.budget, pod).is_some()
                || (has_peers && budgets::requires_pods(loss.budget))
        })
        .collect()
}

/// Returns the PDBs of these losses, as `namespace/name`.
pub(super) fn names<'a>(losses: &'a [&Loss<'_>]) -> impl Iterator<Item = String> + 'a {
    losses.iter().map(|loss| budgets::full_name(loss.budget))
}

/// Returns what happens to the Pod, given its [`relevant`] PDBs.
pub(super) fn action_for(
    pod: &Pod,
    cause: Cause,
    losses: &[&Loss<'_>],
    rules: &Rules<'_>,
) -> PodAction {
    let why = cause.describe();
    // Storage systems such as Rook and Longhorn pin their Pods to nodes, and lift their PDBs once
    // another node has the data.
    let is_storage = losses
        .iter()
        .any(|loss| budgets::custom_resource(loss.budget, pod).is_some());
    if cause == Cause::Pinned && is_storage {
        return PodAction::Evict;
    }
    if !is_available(pod) {
        return PodAction::Keep(RemainingPod::new(pod, why));
    }
    let (holding, never): (Vec<&Loss<'_>>, Vec<_>) =
        losses.iter().partition(|loss| loss.may_become_allowed(pod));
    if let (Cause::Option(_), Some(loss)) = (cause, never.first()) {
        let budget = budgets::display(loss.budget);
        let why = format!("{why}, and {budget} can never allow it to restart in place");
        return PodAction::Forbid(RemainingPod::blocked(pod, why));
    }
    // The API server then does the accounting. It rejects the eviction of a Pod with several PDBs.
    let is_evictable = cause == Cause::Pinned
        && !rules.stays_cordoned
        && budgets::covering(&rules.budgets, pod).len() == 1;
    if is_evictable && !holding.is_empty() {
        return PodAction::Evict;
    }
    let short = holding
        .iter()
        .find(|loss| budgets::allowed_now(loss.budget) < loss.ready);
    match short {
        Some(loss) => {
            let budget = budgets::display(loss.budget);
            let why = format!("{why}; {budget} does not allow it to restart in place yet");
            PodAction::Hold(RemainingPod::blocked(pod, why))
        }
        None => PodAction::Keep(RemainingPod::new(pod, why)),
    }
}
