//! G2: drained means drained.

use crate::disturbance::SHORT_OUTAGE;
use crate::machines::{claimant, is_cordoned, is_ready};
use crate::state::history::{Action, track};
use crate::state::machine::Power;
use crate::state::pod::Purpose;
use crate::store::{Kind, Object, text};
use crate::time::seconds;
use crate::workloads::tolerates_cordon;
use crate::world::World;

impl World {
    /// Tracks which nodes take Pods.
    pub(crate) fn observe_machines(&mut self) {
        for name in &self.machine_names() {
            let node = self.node(name);
            let is_schedulable = node
                .as_ref()
                .is_some_and(|it| is_ready(it) && !is_cordoned(it));
            let takes_pods = node.is_some_and(|node| self.takes_pods(&node));
            let now = self.now;
            let record = self.history.node(name);
            track(&mut record.schedulable_since, is_schedulable, now);
            track(&mut record.takes_pods_since, takes_pods, now);
        }
    }

    /// Reports whether a node takes Pods now, or will after an operation or a short outage.
    fn takes_pods(&self, node: &Object) -> bool {
        let since = seconds(&node["status"]["conditions"][0]["lastTransitionTime"]).unwrap();
        let is_up = is_ready(node) || !self.is_due(since + SHORT_OUTAGE);
        let is_dead = self.machines[node.name()].power == Power::Dead;
        is_up && !is_dead && (!is_cordoned(node) || claimant(node).is_some())
    }

    fn fits_elsewhere(&self, pod: &Object, node: &str) -> bool {
        self.store.list(Kind::Node).iter().any(|other| {
            other.name() != node
                && self.takes_pods(other)
                && self.is_noticed(self.history.nodes[other.name()].takes_pods_since)
                && self.tolerates_taints(pod, other.name())
        })
    }

    pub(super) fn check_drained(&mut self, action: Action, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let options = record.spec.drain_options.clone();
        let Some(options) = options.filter(|options| options.enabled) else {
            // After an edit has switched the drain off, all Pods stay at the user's request.
            self.history.work(operation, node).kept_pods.clear();
            return;
        };
        let reboots = record.spec.reboot_on_success;
        let started_at = record.work[node].started_at;
        if self.node(node).is_some_and(|node| !is_cordoned(&node)) {
            self.violate(
                format!("G2 not-cordoned-at-{action}"),
                format!("{node} is schedulable"),
            );
        }
        let mut kept = Vec::new();
        for pod in self.store.list(Kind::Pod) {
            let state = &self.pods[pod.name()];
            let is_finished = state.has_finished() && !pod.is_terminating();
            let has_returned = tolerates_cordon(&pod) && Some(state.created) >= started_at;
            let is_exempt = state.node != node
                || state.purpose != Purpose::Workload
                || is_finished
                || has_returned
                || pod.owner()["kind"] == "DaemonSet" && options.ignore_daemon_sets;
            let is_stuck = state.has_finished() && pod.is_terminating();
            let is_forbidden = pod.owner().is_null() && !options.force;
            if is_exempt || reboots && (is_stuck || is_forbidden) {
                continue;
            }
            if reboots && !self.fits_elsewhere(&pod, node) {
                kept.push(pod.name().to_owned());
                continue;
            }
            let class = if Some(state.created) < started_at {
                "G2 pod-never-evicted".to_owned()
            } else {
                format!("G2 new-pod-at-{action}")
            };
            self.violate(class, format!("{} is still on {node}", pod.name()));
        }
        self.history.work(operation, node).kept_pods = kept;
    }

    pub(super) fn check_kept_pods_are_named(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let status = record.object["status"].to_string();
        let is_running = |pod: &str| {
            self.store
                .get(Kind::Pod, pod)
                .is_some_and(|it| !it.is_terminating())
        };
        if let Some(pod) = record.work[node]
            .kept_pods
            .iter()
            .find(|pod| is_running(pod) && !status.contains(*pod))
        {
            let explanation = format!("{pod} restarts in place, and the status does not say so");
            self.violate("G2 kept-pod-not-named", explanation);
        }
    }

    /// Checks that an eviction is one that the drain options of the model allow.
    pub(super) fn check_evictable(&mut self, pod: &Object) {
        let is_protected = pod.owner().is_null() || pod.owner()["kind"] == "DaemonSet";
        if is_protected || self.pods[pod.name()].purpose != Purpose::Workload {
            self.violate("G2 forbidden-eviction", format!("{} must stay", pod.name()));
        }
    }

    pub(crate) fn check_pod_deletion(&mut self, pod: &Object) {
        if self.pods[pod.name()].purpose == Purpose::Workload {
            let node = text(&pod["spec"]["nodeName"]);
            let explanation = format!("{} on {node} is deleted, not evicted", pod.name());
            self.violate("G2 eviction-api-bypassed", explanation);
        }
    }
}
