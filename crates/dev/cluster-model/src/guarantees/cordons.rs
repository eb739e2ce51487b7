//! G4: whose cordon is removed when, and which cordons are left behind.

use serde_json::Value;

use crate::machines::{claimant, is_cordoned, is_ready};
use crate::state::history::{Cordon, has_failed};
use crate::state::machine::Power;
use crate::state::pod::{Purpose, Run};
use crate::store::{Kind, Object, text};
use crate::world::{Actor, World};

impl World {
    pub(super) fn check_cordon_change(&mut self, node: &Object, actor: Actor<'_>) {
        let name = node.name();
        let is_operator = matches!(actor, Actor::Operator(_));
        let new = is_cordoned(node).then_some(if is_operator {
            Cordon::Operator
        } else {
            Cordon::Administrator
        });
        let old = std::mem::replace(&mut self.history.node(name).cordon, new);
        if !is_operator {
            if new.is_none() && claimant(node).is_none() {
                let record = self.history.nodes.get_mut(name).unwrap();
                record.uncordoned_by_hand_at = Some(self.now);
                record.failed_images.clear();
            }
            if new.is_none() {
                self.note_uncordon_by_hand(name);
            }
            return;
        }
        let verb = if new.is_some() {
            "cordons"
        } else {
            "uncordons"
        };
        self.log(format!("the operator {verb} {name}"));
        if new.is_none() && self.runs_disruptive_command(name) {
            let explanation = format!("{name} takes Pods while its command runs");
            self.violate("G2 uncordoned-during-command", explanation);
        }
        let is_requested = self
            .history
            .requests
            .values()
            .any(|request| request.spec()["uncordonOnFailure"] == true);
        match old {
            Some(Cordon::Administrator) => {
                self.violate("G4 foreign-cordon-removed", "an administrator had set it");
            }
            Some(Cordon::MarksFailure) if !is_requested && self.other_node_takes_pods(name) => {
                let explanation = format!("nothing has succeeded on {name} since it failed");
                self.violate("G4 failed-node-uncordoned", explanation);
            }
            _ => {}
        }
    }

    fn runs_disruptive_command(&self, node: &str) -> bool {
        self.pods.iter().any(|(name, pod)| {
            pod.purpose == Purpose::Command
                && pod.node == node
                && matches!(pod.run, Run::Running { .. })
                && self.history.operations[&pod.operation].disrupts
                && self
                    .pod(name)
                    .is_some_and(|object| !object.is_terminating())
        })
    }

    fn other_node_takes_pods(&self, name: &str) -> bool {
        self.store.list(Kind::Node).iter().any(|other| {
            other.name() != name
                && !self.machines[other.name()].is_tainted
                && is_ready(other)
                && !is_cordoned(other)
                && self.is_noticed(self.history.nodes[other.name()].schedulable_since)
        })
    }

    pub(super) fn note_failure(&mut self, name: &str) {
        let is_released = self
            .node(name)
            .is_some_and(|node| claimant(&node).is_none());
        let is_deleting = self.history.has_user_deletion;
        let cordon = &mut self.history.node(name).cordon;
        if is_released && !is_deleting && *cordon == Some(Cordon::Operator) {
            *cordon = Some(Cordon::MarksFailure);
        }
    }

    pub(crate) fn permit_uncordon(&mut self, name: &str) {
        let cordon = &mut self.history.node(name).cordon;
        if *cordon == Some(Cordon::MarksFailure) {
            *cordon = Some(Cordon::Operator);
        }
    }

    pub(crate) fn note_user_deletion(&mut self) {
        self.history.has_user_deletion = true;
        for name in &self.machine_names() {
            if !self.history.node(name).has_announced_fallback {
                self.permit_uncordon(name);
            }
        }
    }

    /// Returns `true` if a Node still has a claim or a cordon of the operator.
    pub(super) fn has_leftovers(&self, node: &Object) -> bool {
        let cordon = self.history.nodes[node.name()].cordon;
        claimant(node).is_some() || matches!(cordon, Some(Cordon::Operator | Cordon::MarksFailure))
    }

    /// Checks the Nodes after all operations have ended.
    pub(super) fn check_leftovers(&mut self) {
        for node in self.store.list(Kind::Node) {
            let name = node.name();
            if claimant(&node).is_some() {
                self.violate("G4 claim-left", format!("{name} is still claimed"));
            } else if self.has_leftovers(&node) {
                self.check_remaining_cordon(name);
            }
        }
    }

    fn check_remaining_cordon(&mut self, name: &str) {
        let records = || self.history.operations.values();
        let is_named = records().any(|record| {
            let in_summary = text(&record.object["status"]["message"])
                .split(';')
                .any(|part| part.contains("cordon") && part.contains(name));
            let in_entry = text(&record.entry(name)["message"]).contains("cordon");
            record.exists && (in_summary || in_entry)
        });
        let is_only_place = !self.machines[name].is_tainted
            && self
                .machines
                .iter()
                .filter(|(other, _)| *other != name)
                .all(|(_, machine)| machine.is_tainted);

        // A kubelet that went down may have run the command without reporting it.
        let is_unobservable =
            |entry: &Value| matches!(text(&entry["reason"]), "NodeNotReady" | "Rebooted");
        let may_have_run = records()
            .filter_map(|record| record.work.get(name))
            .any(|work| work.command_started || work.job_deleted)
            || self.machines[name].power == Power::Dead
            || records().any(|record| is_unobservable(record.entry(name)));
        let has_failure = records().any(|record| record.exists && has_failed(record.entry(name)));
        // The cordon of a deleted upgrade waits for the fallback, which a dead machine never makes.
        let awaits_dead_machine = self.history.has_user_deletion
            && self.history.nodes[name].has_announced_fallback
            && self.machines[name].power == Power::Dead;
        if !is_named && !awaits_dead_machine && !self.awaits_unresolved_image(name) {
            let explanation = format!("{name} stays cordoned, and no status says so");
            self.violate("G4 cordon-not-named", explanation);
        } else if is_only_place {
            let explanation = format!("{name} stays cordoned, and no other node takes its Pods");
            self.violate("G4 only-node-left-cordoned", explanation);
        } else if has_failure && !may_have_run {
            let explanation = format!("{name} stays cordoned, although nothing ran there");
            self.violate("G4 untouched-node-left-cordoned", explanation);
        }
    }
}
