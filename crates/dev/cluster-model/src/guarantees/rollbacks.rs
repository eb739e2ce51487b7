//! G12: a bad release undoes itself, and nothing else is undone.

use crate::machines::{claimant, is_cordoned};
use crate::scenario::MAIN;
use crate::state::history::{Action, Cordon, ImageRecord, entries};
use crate::state::machine::{Power, Subject, System};
use crate::state::request::NodeResult;
use crate::store::{Kind, text};
use crate::time::Seconds;
use crate::world::{Actor, World};

/// Time in which the controller has cancelled a fallback. It looks for that every ten seconds, and
/// may have to retry a request.
const CANCEL_TIME: Seconds = 80;

impl World {
    /// Checks the moment at which the watchdog reboots a node that has joined its cluster.
    pub(crate) fn check_fallback(&mut self, name: &str) {
        let leads_since = self.operator_works_since();
        let is_known = |since: Option<Seconds>| {
            since
                .zip(leads_since)
                .is_some_and(|(since, leads)| since.max(leads) + CANCEL_TIME < self.now)
        };
        let is_serving = self
            .node(name)
            .is_some_and(|node| !is_cordoned(&node) && claimant(&node).is_none());
        let has_upgrade = !self.store.list(Kind::NodeOpUpgrade).is_empty();
        let deleted_at = self.history.requests[MAIN].deleted_at;
        let is_announced = self.history.nodes[name].has_announced_fallback;
        // A deletion accepts no image.
        let is_verified = self.history.nodes[name].image.was_verified;
        // The cordon of a deleted upgrade stays for a minute, in case it is created again.
        if !has_upgrade && !is_announced && is_verified && is_known(deleted_at.map(|at| at + 60)) {
            let explanation = format!("{name} falls back, although its upgrade is gone");
            self.violate("G12 fallback-without-upgrade", explanation);
        } else if is_serving && is_known(self.history.nodes[name].uncordoned_by_hand_at) {
            let explanation = format!("{name} falls back, although it was uncordoned");
            self.violate("G12 fallback-of-serving-node", explanation);
        } else if !self.script.may_fail_a_node {
            let explanation = format!("{name} falls back from a good image");
            self.violate("G12 needless-fallback", explanation);
        }
    }

    /// Checks after a write to a Node that no deletion has cancelled an announced fallback. G4
    /// checks that the cordon stays too.
    pub(super) fn check_cancelled_fallback(&mut self, name: &str, actor: Actor<'_>) {
        let record = &self.history.nodes[name];
        if !record.has_announced_fallback || self.has_pending_verification(name) {
            return;
        }
        if matches!(actor, Actor::Operator(_))
            && self.history.has_user_deletion
            && record.cordon == Some(Cordon::MarksFailure)
        {
            let explanation = format!("{name} keeps the failed image, and nobody has accepted it");
            self.violate("G12 fallback-cancelled-by-deletion", explanation);
        }
        self.end_announced_fallback(name);
    }

    /// Records that the operator has removed `pending-verification` from a Node.
    pub(super) fn note_withdrawn_verification(&mut self, name: &str) {
        let record = &self.history.nodes[name];
        let machine = &self.machines[name];
        // A node that is down falls back too, if it comes up with the image.
        let has_tried_image = machine.watchdog.as_ref().is_some_and(|watchdog| {
            watchdog.subject == Subject::Image && machine.boot > watchdog.armed_in
        });
        let is_accepted = record.image.was_verified
            || record.image.was_released
            || record.uncordoned_by_hand_at.is_some();
        if has_tried_image && !machine.runs_passive && !is_accepted {
            self.history.node(name).image.has_cancelled_fallback = true;
            self.check_failed_node_falls_back(name);
        }
    }

    /// Checks that the operator does not make a node keep an image which it treats as failed. This
    /// may show at the failure or at the cancellation, whichever comes last.
    pub(super) fn check_failed_node_falls_back(&mut self, name: &str) {
        let record = &self.history.nodes[name];
        if record.image.has_cancelled_fallback
            && !record.image.was_verified
            && record.cordon == Some(Cordon::MarksFailure)
            && !self.machines[name].runs_passive
        {
            let explanation = format!("{name} is failed, unverified and cordoned, and stays so");
            self.violate("G12 fallback-of-failed-node-cancelled", explanation);
        }
    }

    /// Records that an upgrade has written an image, about which nothing is known yet.
    pub(crate) fn note_new_image(&mut self, name: &str) {
        self.history.node(name).image = ImageRecord::default();
    }

    /// Records that a node which runs its new image may keep it.
    pub(crate) fn note_release(&mut self, name: &str) {
        if self.is_watchdog_running(name)
            && self.has_joined(name)
            && !self.has_pending_verification(name)
        {
            self.history.node(name).image.was_released = true;
        }
    }

    /// Records that a node waits for no fallback, so that the cordon of a deleted upgrade may go.
    pub(crate) fn end_announced_fallback(&mut self, name: &str) {
        let was_announced = std::mem::take(&mut self.history.node(name).has_announced_fallback);
        if was_announced && self.history.has_user_deletion {
            self.permit_uncordon(name);
        }
    }

    /// Checks that a write has not replaced the `previous` image of a failed node by a second copy
    /// of the image with which it has failed.
    pub(crate) fn check_previous_image_is_kept(&mut self, name: &str, previous: &System) {
        let machine = &self.machines[name];
        let has_failed = self.history.requests.values().any(|request| {
            request.names_image(&machine.active.image, 0)
                && request
                    .nodes
                    .get(name)
                    .is_some_and(|attempt| attempt.needs_verification)
        });
        if has_failed
            && machine.passive.is_same(&machine.active)
            && !machine.passive.is_same(previous)
        {
            let explanation = format!("{name} has lost {}", previous.version());
            self.violate("G12 failed-image-in-both-slots", explanation);
        }
    }

    /// Checks that a rollback disrupts only a node that has failed or has to follow, and only if
    /// the spec allows that.
    pub(super) fn check_rollback_action(&mut self, action: Action, operation: &str, node: &str) {
        // An administrator may roll back any node.
        if !self.history.operations[operation].is_upgrade() {
            return;
        }
        let request = self.history.request(operation);
        let runs_failed_image = self.history.nodes[node]
            .failed_images
            .contains(&self.machines[node].booted.image);
        let attempt = request.nodes.get(node);
        let has_failed_after_command = match attempt.and_then(|attempt| attempt.result) {
            Some(NodeResult::FailedAfterCommand { .. }) => true,
            // A retry runs no command on a node that has the image, and only verifies it again.
            Some(NodeResult::FailedBeforeCommand { .. }) => {
                runs_failed_image || attempt.is_some_and(|attempt| attempt.needs_verification)
            }
            Some(NodeResult::Succeeded { .. }) | None => false,
        };
        let created_at = self.history.operations[operation].created_at;
        // The default does not apply to an upgrade that has failed already.
        let had_failed = request.end.is_some_and(|end| {
            !end.is_success && (request.renewed_at..created_at).contains(&end.at)
        });
        let is_requested = request
            .specs_since(created_at.saturating_sub(60))
            .any(|spec| {
                let stops_at_once = spec["stopOnFailure"] != false
                    && (spec["maxFailures"].is_null() || spec["maxFailures"] == 0);
                let default = stops_at_once && !had_failed;
                spec["rollbackOnFailure"].as_bool().unwrap_or(default)
            });
        let has_completed = request.has_succeeded_on(node);
        if !is_requested {
            self.violate("G12 unrequested-rollback", format!("{node} is disrupted"));
        }
        if has_completed {
            self.check_completed_node_follows(action, operation, node);
        } else if !has_failed_after_command {
            let explanation = format!("{node} has not failed after its command");
            self.violate("G12 rollback-of-other-node", explanation);
        }
        if action == Action::Command {
            let attempt = self.history.attempt(operation, node);
            attempt.rollbacks += 1;
            if attempt.rollbacks > 1 {
                let explanation = format!("{node} is rolled back twice for one failure");
                self.violate("G12 second-rollback", explanation);
            }
        }
    }

    /// Checks the moment at which a rollback makes a machine boot its previous image.
    pub(crate) fn check_rollback_write(&mut self, operation: &str, node: &str) {
        let machine = &self.machines[node];
        let request = &self.history.operations[operation].request;
        if self.history.nodes[node].written_for.as_ref() != Some(request) {
            let explanation = format!("the image of {node} is not from this upgrade");
            self.violate("G12 rollback-of-other-image", explanation);
        } else if self.history.nodes[node]
            .failed_images
            .contains(&machine.passive.image)
        {
            let explanation = format!("{} has failed on {node}", machine.passive.version());
            self.violate("G12 rollback-to-failed-image", explanation);
        }
    }

    /// Checks the moment at which a rollback reports success for a node.
    pub(super) fn check_rollback_success(&mut self, operation: &str, node: &str) {
        let work = &self.history.operations[operation].work[node];
        if !work.is_verified || !self.machines[node].stays_passive {
            let explanation = format!("{node} was not verified with its previous image");
            self.violate("G12 false-rollback", explanation);
        }
        if self.history.operations[operation].is_upgrade() {
            self.note_evidence(operation);
        }
    }

    /// Checks at the end that the upgrade's status says which nodes have gone back.
    pub(super) fn check_returns_are_shown(&mut self) {
        let Some(upgrade) = self.store.get(Kind::NodeOpUpgrade, MAIN) else {
            return;
        };
        let wrong = entries(&upgrade).find_map(|(name, entry)| {
            let machine = self.machines.get(name)?;
            let problem = match text(&entry["fallback"]["phase"]) {
                _ if machine.power != Power::On || self.node(name).is_none() => return None,
                "Pending" if !self.awaits_verification(name) && !self.guards_next_boot(name) => {
                    "will not fall back"
                }
                "Completed" if self.history.nodes[name].boots_of_passive == 0 => {
                    "has not fallen back"
                }
                _ => return None,
            };
            Some(format!("{name} {problem}, and the status says otherwise"))
        });
        if let Some(explanation) = wrong {
            self.violate("G12 wrong-fallback-shown", explanation);
        }
    }
}
