//! What a bad image has really broken, whatever the API shows.

use crate::apps::Member;
use crate::scenario::NEW_IMAGE;
use crate::state::app::Harm;
use crate::world::World;

impl World {
    /// Returns the Pods that the bad image has broken, unless their application has all its
    /// replicas anyway.
    pub(super) fn broken_members(&self, app: usize) -> Vec<Member> {
        // A Pod that crashes late works at times. `check_no_crash_loop` covers it.
        let is_harmless = self.apps.all[app].harm.is_none_or(Harm::is_late_crash);
        if is_harmless || !self.has_missing_pods(app) {
            return Vec::new();
        }
        let mut members = self.members(app);
        members.retain(|member| {
            (member.is_active() || self.crashed_at(member).is_some()) && self.is_harmed(member)
        });
        members
    }

    pub(super) fn is_harmed(&self, member: &Member) -> bool {
        match member.node() {
            "" => self.machines.keys().any(|node| {
                self.harm_on(member.replica, node) == Some(Harm::NoDevice)
                    && self.can_run_on(&member.pod, node)
            }),
            node => self.harm_on(member.replica, node).is_some(),
        }
    }

    /// Returns `true` if a rollout during the upgrade has created this Pod.
    fn is_rolled(&self, member: &Member) -> bool {
        member.replica.revision > 0 && self.apps.all[member.replica.app].update.is_none()
    }

    pub(super) fn runs_bad_image(&self, node: &str) -> bool {
        self.machines
            .get(node)
            .is_some_and(|machine| machine.booted.image == NEW_IMAGE)
    }

    /// Returns `true` if none of an application's Pods is serving and at least one is unscheduled.
    pub(super) fn is_down_without_node(&self, app: usize) -> bool {
        self.apps.scales[app].serving_since.is_none()
            && self.has_missing_pods(app)
            && self
                .members(app)
                .iter()
                .any(|member| member.node().is_empty())
    }

    /// Returns `true` if the user's rollout has left the application without a serving Pod, one of
    /// the new Pods is on `node`, and the image has not broken any Pod.
    pub(super) fn is_down_for_rollout(&self, app: usize, node: &str) -> bool {
        let members = self.members(app);
        self.serving_replicas(app) == 0
            && !members.iter().any(|member| self.is_harmed(member))
            && members
                .iter()
                .any(|member| self.is_rolled(member) && member.node() == node)
    }

    /// Returns `true` if the application's broken Pods are on upgraded nodes only because its user
    /// rolled it out. In the API, such a Pod looks like one with a bad template.
    pub(super) fn is_only_rolled_onto_bad_nodes(&self, app: usize) -> bool {
        !self.apps.all[app]
            .nodes
            .iter()
            .any(|node| self.runs_bad_image(node))
            && self
                .members(app)
                .iter()
                .filter(|member| self.is_harmed(member))
                .all(|member| self.is_rolled(member))
    }
}
