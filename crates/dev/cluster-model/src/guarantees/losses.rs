//! G9: an operation stops at the first replica that Kubernetes refuses to replace. G6: it does not
//! stop for an application that has broken by itself while no operation ran.

use crate::machines::claimant;
use crate::scenario::NEW_IMAGE;
use crate::state::app::{Loss, Owner, Replica};
use crate::state::history::{Cordon, track};
use crate::store::Object;
use crate::world::World;

impl World {
    /// Forgets the losses from which applications have recovered, and notes which of the others
    /// Kubernetes refuses to make up for.
    pub(crate) fn observe_losses(&mut self) {
        for app in 0..self.apps.all.len() {
            let scale = &self.apps.scales[app];
            let Some(loss) = &scale.loss else { continue };
            let wanted = scale.replicas.min(loss.serving_before);
            let is_whole = self.serving_replicas(app) >= wanted;
            let existing = self
                .members(app)
                .iter()
                .filter(|member| member.is_active() || member.pod.is_terminating())
                .count();
            let is_refused = existing < wanted && self.refusal(app).is_some();
            let loss = &mut self.apps.scales[app].loss;
            loss.take_if(|_| is_whole);
            if let Some(loss) = loss {
                track(&mut loss.refused_since, is_refused, self.now);
            }
        }
    }

    /// Checks the moment at which an operation claims a node.
    pub(super) fn check_no_refused_replacement(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        if record.spec.drains()
            && !self.is_exempt_from_losses(operation, node)
            && let Some(app) = (0..self.apps.all.len()).find(|&app| self.lacks_replacement(app))
        {
            let name = &self.apps.all[app].name;
            let explanation = format!("{node} is claimed, and {name} gets no new Pod");
            self.violate("G9 drain-despite-refused-pod", explanation);
        }
    }

    /// Checks and records the eviction of a Pod. Only the built-in owners say how many Pods they
    /// want.
    pub(super) fn check_loss(&mut self, operation: &str, pod: &Object) {
        let state = &self.pods[pod.name()];
        let node = state.node.clone();
        let Some(Replica { app, .. }) = state.replica else {
            return;
        };
        let owner = self.apps.all[app].owner;
        if !self.is_serving(pod) || !matches!(owner, Owner::Deployment | Owner::StatefulSet) {
            return;
        }
        let serving = self.serving_replicas(app);
        if serving == 1
            && self.lacks_replacement(app)
            && !self.is_exempt_from_losses(operation, &node)
        {
            let explanation = format!("{} was the last one, and gets no successor", pod.name());
            self.violate("G9 last-replica-given-up", explanation);
        }
        self.apps.scales[app].loss.get_or_insert(Loss {
            node,
            serving_before: serving,
            refused_since: None,
        });
    }

    /// Returns `true` if Kubernetes refuses to replace an evicted Pod. The operator's knowledge of
    /// an eviction is deleted with the Node.
    fn lacks_replacement(&self, app: usize) -> bool {
        self.apps.scales[app].loss.as_ref().is_some_and(|loss| {
            self.is_noticed(loss.refused_since) && self.node(&loss.node).is_some()
        })
    }

    /// Returns `true` for a rollback, a repair, and an operation that waits for no workloads.
    fn is_exempt_from_losses(&self, operation: &str, node: &str) -> bool {
        let record = &self.history.operations[operation];
        record.is_rollback
            || self.needs_repair(node)
            || self.history.request(operation).spec()["workloadTimeoutSeconds"] == 0
    }

    /// Returns `true` if a node has the cordon of a failure, or runs an image that failed on it.
    pub(super) fn needs_repair(&self, node: &str) -> bool {
        let record = &self.history.nodes[node];
        record.cordon == Some(Cordon::MarksFailure)
            || (record.failed_images).contains(&self.machines[node].booted.image)
    }

    /// Records that applications have just broken for reasons of their own.
    pub(crate) fn note_own_damage(&mut self) {
        for name in self.machine_names() {
            let is_idle = self
                .node(&name)
                .is_some_and(|node| claimant(&node).is_none());
            self.history.node(&name).has_earlier_damage = is_idle && !self.needs_repair(&name);
        }
    }

    /// Checks the moment at which a node fails for its workloads.
    pub(super) fn check_damage_is_new(&mut self, node: &str) {
        let has_bad_image =
            self.scenario.setting.is_bad_image() && self.machines[node].booted.image == NEW_IMAGE;
        if self.history.nodes[node].has_earlier_damage && !has_bad_image {
            let explanation = format!("{node} fails for an application that was broken before");
            self.violate("G6 failure-for-earlier-damage", explanation);
        }
    }
}
