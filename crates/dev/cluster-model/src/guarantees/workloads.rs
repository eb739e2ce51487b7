//! G9: a reboot respects PDBs, and after a reboot the operator waits for the node's workloads.
//!
//! These checks are for the table's fixed workloads, which nothing but the script changes.
//! Generated clusters have rollouts and full nodes, so `apps` and `comparison` judge them.

use std::collections::BTreeSet;
use std::ops::Range;

use super::REACTION_TIME;
use crate::machines::{claimant, is_ready};
use crate::state::app::{Feature, Function, Owner, Replica};
use crate::state::machine::Power;
use crate::store::Object;
use crate::time::{Seconds, seconds};
use crate::world::World;

/// The field that limits the waits for workloads, and its default.
const WORKLOAD_TIMEOUT: (&str, Seconds) = ("/workloadTimeoutSeconds", 600);

impl World {
    pub(super) fn fixed_workloads(&self) -> Range<usize> {
        if self.scenario.is_generated() {
            0..0
        } else {
            0..self.apps.all.len()
        }
    }

    fn workload_timeout(&self, operation: &str, node: &str) -> Seconds {
        let (field, default) = WORKLOAD_TIMEOUT;
        let request = self.history.request(operation);
        request.shortest(field, default, request.nodes[node].specs_since)
    }

    /// Checks that the reboot of a drained node leaves each PDB the Pods that it requires, unless
    /// no wait could achieve that.
    pub(super) fn check_pdbs(&mut self, node: &str) {
        for wanted in self.apps.pdbs.clone() {
            let app = &self.apps.all[wanted.apps[0]];
            let pdb = self.pdb_status(&wanted);
            let (here, elsewhere): (Vec<_>, Vec<_>) = pdb
                .pods()
                .partition(|pod| self.pods[pod.name()].node == node);
            let immovable = here
                .iter()
                .filter(|pod| !self.fits_elsewhere(pod, node))
                .count();
            // A volume engine's PDB must hold if there is another node, because only its operator
            // knows when the Pod can be spared.
            let can_hold = pdb.expected >= immovable + pdb.desired
                || app.function == Function::VolumeEngine && self.machines.len() > 1;
            let left = elsewhere
                .iter()
                .filter(|pod| pod.is_ready() && !self.is_lost_in_reboot(pod))
                .count();
            if can_hold && left < pdb.desired && here.iter().any(|pod| self.is_serving(pod)) {
                let explanation = format!(
                    "{node} reboots under {}, which then has {left} of {} required Pods",
                    app.name, pdb.desired
                );
                self.violate("G9 reboot-breaks-budget", explanation);
            }
        }
    }

    /// Returns `true` if an operation has permitted the reboot of this Pod's node, and the Pod has
    /// not recovered from it. The API may still show the Pod as Ready.
    fn is_lost_in_reboot(&self, pod: &Object) -> bool {
        let state = &self.pods[pod.name()];
        let node = self.node(&state.node);
        let work = node
            .as_ref()
            .and_then(claimant)
            .and_then(|operation| self.history.operations[operation].work.get(&state.node));
        work.is_some_and(|work| {
            work.reboot_permitted_at.is_some()
                && (work.boot == self.machines[&state.node].boot || !state.is_ready)
        })
    }

    /// Checks what an eviction does to the Pod's workload, and to the others on its node.
    pub(super) fn check_disruption(&mut self, operation: &str, pod: &Object) {
        let state = self.pods[pod.name()].clone();
        let node = &state.node;
        let Some(Replica { app, .. }) = state.replica else {
            return;
        };
        if self.scenario.is_generated() {
            return;
        }
        let workload = self.apps.all[app].clone();
        let is_overtaking = self.pods.iter().any(|(name, other)| {
            let is_ending = self.pod(name).is_some_and(|pod| pod.is_terminating());
            let is_ordinary = self.app_of(other).is_some_and(|theirs| {
                theirs.owner != Owner::DaemonSet && theirs.name != workload.name
            });
            other.node == *node
                && is_ordinary
                && other.was_evicted
                && is_ending
                && !other.has_finished()
        });
        if workload.feature == Some(Feature::Critical) && is_overtaking {
            let explanation = format!("{} goes while other Pods are shutting down", pod.name());
            self.violate("G9 critical-pod-evicted-early", explanation);
        }
        if !self.history.operations[operation].reboots() {
            return;
        }
        let has_no_other_node = self
            .machines
            .keys()
            .all(|other| other == node || !self.can_run_on(pod, other));
        let has_pdb = self.apps.pdbs.iter().any(|pdb| pdb.apps.contains(&app));
        // A Pod does not show that its template has a `nodeName`, so the controller may evict such
        // a Pod.
        if has_no_other_node && !has_pdb && !workload.bypasses_scheduler() {
            let explanation = format!("{} has no PDB, and is down until the uncordon", pod.name());
            self.violate("G9 eviction-with-nowhere-to-go", explanation);
        }
        if !self.is_serving(pod) {
            return;
        }
        let request = self.history.request(operation);
        let attempt = &request.nodes[node];
        let drain_timeout = request.shortest("/drainOptions/timeoutSeconds", 0, 0);
        // The rest of the drain's time is for the eviction itself.
        let timeout = self
            .workload_timeout(operation, node)
            .min(drain_timeout / 2);
        let is_last = self
            .pods_of(app)
            .iter()
            .all(|other| other.uid() == pod.uid() || !other.is_ready());
        let has_replicas = self.apps.scales[app].replicas > 1;
        if is_last
            && has_replicas
            && !attempt.degraded.contains(&app)
            && self.fits_elsewhere(pod, node)
            && self.now + REACTION_TIME < attempt.claimed_at + timeout
        {
            let explanation = format!("{} has no other Ready Pod", workload.name);
            self.violate("G9 last-ready-pod-evicted", explanation);
        }
        self.await_workload(operation, node, app);
    }

    /// Returns the workloads that show at most one Ready Pod while a node is deleted, or is down
    /// without being claimed.
    pub(super) fn degraded_by_lost_node(&self) -> BTreeSet<usize> {
        let is_any_lost = self.machines.keys().any(|name| {
            self.node(name)
                .is_none_or(|node| !is_ready(&node) && claimant(&node).is_none())
        });
        let ready = |app| {
            self.pods_of(app)
                .into_iter()
                .filter(Object::is_ready)
                .count()
        };
        self.fixed_workloads()
            .filter(|&app| is_any_lost && ready(app) <= 1)
            .collect()
    }

    /// Returns `true` if the Pod is on `node`, has just become Ready, and had only a short previous
    /// run. The controller cannot tell it from a Pod between two crashes.
    pub(super) fn may_be_crash_looping(&self, pod: &Object, node: &str) -> bool {
        let state = &self.pods[pod.name()];
        let ran_briefly = state.lost_run.is_some_and(|run| run.lasted < 600);
        let ready_since = seconds(&pod["status"]["conditions"][0]["lastTransitionTime"]);
        let is_just_ready = ready_since.is_some_and(|since| self.now.abs_diff(since) <= 10);
        state.node == node && ran_briefly && is_just_ready
    }

    /// Records the workloads that restart with a node.
    pub(super) fn note_restarts(&mut self, operation: &str, node: &str) {
        self.history.attempt(operation, node).rebooted_at = Some(self.now);
        for app in self.fixed_workloads() {
            let is_hit = self
                .pods_of(app)
                .iter()
                .any(|pod| self.pods[pod.name()].node == node && self.is_serving(pod));
            if is_hit {
                self.await_workload(operation, node, app);
            }
        }
    }

    fn await_workload(&mut self, operation: &str, node: &str, app: usize) {
        let serving = self.serving_replicas(app);
        let attempt = self.history.attempt(operation, node);
        if matches!(
            self.apps.all[app].owner,
            Owner::Deployment | Owner::StatefulSet | Owner::DaemonSet
        ) && let Some(&before) = attempt.serving_before.get(&app)
        {
            attempt.awaited.entry(app).or_insert(before.min(serving));
        }
    }

    /// Returns `true` if a Pod is serving. Also returns `true` if its machine has gone down by
    /// itself and the API still shows the Pod as Ready, because the controller cannot know better.
    fn appears_recovered(&self, pod: &Object) -> bool {
        let node = &self.pods[pod.name()].node;
        let is_down_by_itself = self.machines.get(node).is_some_and(|machine| {
            let is_rebooted = self
                .history
                .operations
                .values()
                .filter_map(|record| record.work.get(node))
                .any(|work| work.reboots > 0 && work.boot == machine.boot);
            machine.power != Power::On && !is_rebooted
        });
        self.is_serving(pod) || pod.is_ready() && is_down_by_itself
    }

    /// Forgets the workloads that are back, or that now want fewer Pods.
    pub(crate) fn observe_workloads(&mut self) {
        let mut requests = std::mem::take(&mut self.history.requests);
        for attempt in requests
            .values_mut()
            .flat_map(|request| request.nodes.values_mut())
        {
            attempt.awaited.retain(|&app, needed| {
                let wanted = self.apps.scales[app].replicas;
                let pods = self.pods_of(app);
                pods.iter()
                    .filter(|pod| self.appears_recovered(pod))
                    .count()
                    < wanted.min(*needed)
            });
        }
        self.history.requests = requests;
    }

    /// Checks the moment at which a rebooted node succeeds, and so gives up its slot.
    pub(super) fn check_workloads_are_back(&mut self, operation: &str, node: &str) {
        self.observe_workloads();
        let attempt = &self.history.request(operation).nodes[node];
        let timeout = self.workload_timeout(operation, node);
        let is_early = attempt
            .rebooted_at
            .is_some_and(|at| self.now < at + timeout);
        // Without a drain, no PDB keeps the next node from taking a replica down meanwhile.
        let request = self.history.request(operation);
        let is_overtaken = request.spec()["drainOptions"]["enabled"] == false
            && request
                .nodes
                .values()
                .any(|later| later.rebooted_at > attempt.rebooted_at);
        let is_back_here = |app| {
            self.pods_of(app)
                .iter()
                .any(|pod| self.pods[pod.name()].node == node && self.is_serving(pod))
        };
        if is_early
            && let Some(app) = attempt
                .awaited
                .keys()
                .find(|app| !(is_overtaken && is_back_here(**app)))
        {
            let explanation = format!(
                "{node} succeeds, and {} is not back",
                self.apps.all[*app].name
            );
            self.violate("G9 success-before-workloads", explanation);
        }
    }
}
