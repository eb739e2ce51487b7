//! G9 for the applications of a generated cluster: what they lose, and whether their PDBs hold.

use super::REACTION_TIME;
use crate::apps::Member;
use crate::state::app::{Eviction, Owner, Replica, Startup};
use crate::state::history::track;
use crate::state::pod::Purpose;
use crate::store::Object;
use crate::time::{FIRST_OPERATION, seconds};
use crate::world::World;

impl World {
    /// Returns `true` if an application that should keep running has fewer serving Pods than
    /// replicas. A replica that its own update has broken before the upgrade is not missing.
    pub(crate) fn has_missing_pods(&self, index: usize) -> bool {
        let app = &self.apps.all[index];
        !app.owner.runs_to_completion()
            && app.startup != Startup::Never
            && self.serving_replicas(index) + usize::from(app.has_broken_update())
                < self.apps.scales[index].replicas
    }

    pub(crate) fn apps_with_missing_pods(&self) -> Vec<usize> {
        (0..self.apps.all.len())
            .filter(|&app| self.has_missing_pods(app))
            .collect()
    }

    pub(crate) fn observe_apps(&mut self) {
        if !self.scenario.is_generated() {
            return;
        }
        for app in 0..self.apps.all.len() {
            let serves = self.serving_replicas(app) > 0;
            track(&mut self.apps.scales[app].serving_since, serves, self.now);
            let first_serves = self.pods.iter().any(|(name, state)| {
                state
                    .replica
                    .is_some_and(|replica| replica.app == app && replica.ordinal == 0)
                    && self.pod(name).is_some_and(|pod| self.is_serving(&pod))
            });
            let since = &mut self.apps.scales[app].first_serving_since;
            track(since, first_serves, self.now);
            if !serves && self.now >= FIRST_OPERATION && self.has_missing_pods(app) {
                self.apps.outages.entry(app).or_insert(self.now);
            }
        }
    }

    /// Records that the operator evicts a Pod, if that is a serving Pod of an application.
    pub(super) fn note_eviction(&mut self, pod: &Object, node: &str) {
        if let Some(Replica { app, .. }) = self.pods[pod.name()].replica
            && self.is_serving(pod)
        {
            let members = self.members(app);
            let (serving_here, serving_elsewhere) = self.count_serving(&members, node);
            let unscheduled = members.iter().filter(|member| member.node().is_empty());
            self.apps.evictions.push(Eviction {
                app,
                node: node.to_owned(),
                serving_here,
                serving_elsewhere,
                unscheduled: unscheduled.count(),
            });
        }
    }

    /// Checks the moment at which the operator's reboot ends the Pods of a node.
    pub(super) fn check_apps_at_reboot(&mut self, node: &str) {
        for app in 0..self.apps.all.len() {
            let owner = self.apps.all[app].owner;
            let (here, elsewhere) = self.count_serving(&self.members(app), node);
            let is_exempt = owner == Owner::DaemonSet || owner.runs_to_completion();
            if here > 0 && elsewhere > 0 && !is_exempt && !self.has_missing_pods(app) {
                self.apps.cut_off.push(app);
            }
        }
        for pdb in self.apps.pdbs.clone() {
            let status = self.pdb_status(&pdb);
            let mut members = status.members;
            members.retain(|member| !self.is_ready_since_last_check(member, node));
            let (here, elsewhere) = self.count_serving(&members, node);
            let can_wait = members.iter().any(|member| {
                let state = &self.pods[member.pod.name()];
                let place = state.pin.unwrap_or(member.node());
                member.is_active() && !state.is_ready && !place.is_empty() && place != node
            });
            if here > 0 && elsewhere < status.desired && can_wait {
                let explanation =
                    format!("{node} reboots under {}, which is short already", pdb.name);
                self.violate("G9 reboot-breaks-budget", explanation);
            }
            // A Job ends by itself, so waiting always helps.
            let is_job = self.apps.all[pdb.apps[0]].owner == Owner::Job;
            if here > 0 && elsewhere < status.desired && is_job {
                let explanation = format!("{node} reboots under the Job of {}", pdb.name);
                self.violate("G9 reboot-ends-protected-job", explanation);
            }
        }
    }

    /// Returns `true` if a Pod on this node has become Ready only after the creation of the reboot
    /// Pod. No check follows that creation (G2).
    fn is_ready_since_last_check(&self, member: &Member, node: &str) -> bool {
        let checked_at = self
            .pods
            .values()
            .filter(|pod| pod.purpose == Purpose::Reboot && pod.node == node)
            .map(|pod| pod.created)
            .max();
        let ready_since = seconds(&member.pod["status"]["conditions"][0]["lastTransitionTime"])
            .map(|since| since.saturating_add_signed(-self.machines[node].clock_error));
        member.node() == node && member.is_available() && ready_since > checked_at
    }

    /// Checks the moment at which a rebooted node succeeds. No application that had a Pod there may
    /// have been crashing since, on this node or on one that counts as upgraded. A crash that comes
    /// after the success is a documented exception.
    pub(super) fn check_no_crash_loop(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let attempt = self.history.request(operation).nodes.get(node);
        let claimed_at = attempt.map_or(0, |attempt| attempt.claimed_at);
        let was_here = |app: usize| {
            self.apps.all[app].pin(0) == Some(node)
                || (self.apps.evictions.iter())
                    .any(|eviction| eviction.app == app && eviction.node == node)
        };
        let crashing = self.pods.iter().find(|(_, pod)| {
            pod.crash_loop
                .zip(pod.replica)
                .is_some_and(|(crash_loop, replica)| {
                    (claimed_at..self.now.saturating_sub(REACTION_TIME))
                        .contains(&crash_loop.first_crash)
                        && was_here(replica.app)
                        && record.entry(&pod.node)["phase"] == "Completed"
                })
        });
        if let Some((name, pod)) = crashing {
            let explanation = format!("{node} succeeds, and {name} crashes on {}", pod.node);
            self.violate("G9 bad-image-crash-loop-accepted", explanation);
        }
    }

    /// Counts the serving Pods on this node, and those on others.
    fn count_serving(&self, members: &[Member], node: &str) -> (usize, usize) {
        let (here, elsewhere): (Vec<_>, Vec<_>) = members
            .iter()
            .filter(|member| self.is_serving(&member.pod))
            .partition(|member| member.node() == node);
        (here.len(), elsewhere.len())
    }
}
