//! G12 for the nodes that have completed: they are rolled back if there is evidence against the
//! image, and only then.
//!
//! The model collects that evidence from its own machines whenever a rollback ends on a node. It
//! also knows which Pods the image really harms, which the controllers can only infer.

use std::collections::BTreeSet;

use crate::apps::Member;
use crate::scenario::{MAIN, NEW_IMAGE};
use crate::state::app::Owner;
use crate::state::history::{Action, ImageEvidence};
use crate::state::machine::System;
use crate::store::text;
use crate::world::World;

/// Maximum number of completed nodes that are rolled back because a Pod is broken on them.
const MAX_ON_SUSPICION: usize = 3;

impl World {
    /// Returns the Pods whose state can say something about the image.
    fn witnesses(&self, app: usize) -> Vec<Member> {
        let has_broken_update = self.apps.all[app].has_broken_update();
        let mut members = self.members(app);
        let lacks_failed_pods = self.has_failing_pods(app) && self.has_missing_pods(app);
        members.retain(|member| {
            let has_crashed = lacks_failed_pods
                && member.pod["status"]["phase"] == "Failed"
                && self.runs_new_image(member.node());
            (member.is_active() || has_crashed)
                && !(has_broken_update && member.replica.revision > 0)
        });
        members
    }

    /// Returns `true` if a Pod serves, and not just until its next crash.
    pub(crate) fn works(&self, member: &Member) -> bool {
        self.is_serving(&member.pod) && self.harm_on(member.replica, member.node()).is_none()
    }

    fn runs_new_image(&self, node: &str) -> bool {
        self.machines
            .get(node)
            .is_some_and(|machine| machine.booted.image == NEW_IMAGE)
    }

    /// Records the applications for which a node of an upgrade has just failed.
    pub(super) fn note_broken_apps(&mut self, node: &str) {
        for app in 0..self.apps.all.len() {
            let owner = self.apps.all[app].owner;
            let is_addon = self.apps.all[app].namespace == "kube-system";
            let is_broken = |member: &Member| {
                (is_addon || [node, ""].contains(&member.node())) && !self.works(member)
            };
            if !matches!(owner, Owner::DaemonSet | Owner::Job)
                && self.members(app).iter().any(is_broken)
            {
                let machines = self.history.evidence.failed_on.entry(app).or_default();
                machines.insert(node.to_owned());
            }
        }
    }

    /// Records what those applications say about the image, now that a node is rolled back.
    pub(super) fn note_evidence(&mut self, operation: &str) {
        let mut evidence = self.history.evidence.clone();
        evidence.is_really_recovered = false;
        evidence.really_broken_on.clear();
        let request = self.history.request(operation);
        for (&app, failed_on) in &mut evidence.failed_on {
            let (on_new, others): (Vec<_>, Vec<_>) = self
                .witnesses(app)
                .into_iter()
                .partition(|member| self.runs_new_image(member.node()));
            if on_new.iter().any(|member| self.works(member))
                || !others.iter().all(|member| self.works(member))
            {
                continue;
            }
            let broken_on = |is_counted: &dyn Fn(&Member) -> bool| -> BTreeSet<String> {
                on_new
                    .iter()
                    .filter(|member| request.has_succeeded_on(member.node()) && is_counted(member))
                    .map(|member| member.node().to_owned())
                    .collect()
            };
            failed_on.extend(broken_on(&|_| true));
            evidence.broken_on.extend(broken_on(&|_| true));
            evidence.really_broken_on.extend(broken_on(&|member| {
                self.harm_on(member.replica, member.node()).is_some()
            }));
            if on_new.is_empty() && !others.is_empty() {
                let has_witness = others.iter().any(|pod| failed_on.contains(pod.node()));
                evidence.has_recovered = true;
                evidence.is_proven |= failed_on.len() >= 2 && has_witness;
                evidence.is_really_recovered |=
                    self.apps.all[app].harm.is_some() && !self.has_missing_pods(app);
            }
        }
        self.history.evidence = evidence;
    }

    /// Checks the moment at which a rollback claims a node that has completed.
    pub(super) fn check_completed_node_follows(
        &mut self,
        action: Action,
        operation: &str,
        node: &str,
    ) {
        if action != Action::Claim {
            return;
        }
        let request = self.history.request(operation);
        let has_next_image = request
            .specs_since(self.history.operations[operation].created_at)
            .any(|spec| text(&spec["image"]) != self.machines[node].active.image);
        // The only maintenance window in the model never opens, so any window means closed.
        let is_closed = request
            .specs_since(self.in_effect_until(request))
            .all(|spec| spec["maintenanceWindows"].is_array());
        let is_defective = self.apps.all.iter().any(|app| app.harm.is_some());
        let evidence = &mut self.history.evidence;
        evidence.followers.insert(node.to_owned());
        let is_due = evidence.is_proven || evidence.has_recovered && has_next_image;
        let (class, explanation) = if !is_due && !evidence.broken_on.contains(node) {
            ("G12 rollback-without-evidence", "nothing speaks against it")
        } else if !is_due && evidence.followers.len() > MAX_ON_SUSPICION {
            ("G12 too-many-rollbacks-on-suspicion", "three others were")
        } else if is_closed && evidence.broken_on.is_empty() {
            ("G5 rollback-outside-window", "no workload waits for that")
        } else if !is_defective && !has_next_image && !evidence.broken_on.contains(node) {
            ("G12 rollback-of-good-image", "its image is good")
        } else {
            return;
        };
        self.violate(class, format!("{node} is rolled back, and {explanation}"));
    }

    /// Returns `true` if the upgrade has rolled back every node that it has tried to.
    fn have_all_rollbacks_succeeded(&self) -> bool {
        self.history
            .operations
            .values()
            .filter(|record| record.is_rollback && record.is_upgrade())
            .all(|record| {
                let has_succeeded = |node: &String| {
                    record.entry(node)["phase"] == "Completed"
                        && record.entry(node)["reason"] != "Skipped"
                };
                record.spec.include_nodes.iter().all(has_succeeded)
            })
    }

    /// Checks that the next image has not replaced the `previous` image of a completed node by one
    /// that a rollback has shown to be defective.
    pub(crate) fn check_good_image_is_kept(&mut self, node: &str, previous: &System) {
        if self.history.evidence.is_really_recovered
            && self.machines[node].passive.image == NEW_IMAGE
            && previous.image != NEW_IMAGE
            && self.history.requests[MAIN].has_succeeded_on(node)
            && self.have_all_rollbacks_succeeded()
        {
            let explanation = format!("{node} has lost {}", previous.version());
            self.violate("G12 only-good-image-overwritten", explanation);
        }
    }

    /// Checks, when nothing happens any more, that no completed node keeps an application down
    /// which its rollback would have brought back.
    pub(crate) fn check_broken_nodes_have_followed(&mut self) {
        let ImageEvidence {
            really_broken_on,
            followers,
            ..
        } = &self.history.evidence;
        if let Some(node) = really_broken_on.first()
            && followers.len() < MAX_ON_SUSPICION
            && self.have_all_rollbacks_succeeded()
        {
            let explanation = format!("the image breaks a Pod on {node}, which keeps the image");
            self.violate("G12 broken-on-completed-node", explanation);
        }
    }
}
