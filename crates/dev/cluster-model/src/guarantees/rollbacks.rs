//! G12: a bad release undoes itself, and nothing else is undone.

use crate::machines::{claimant, is_cordoned};
use crate::scenario::MAIN;
use crate::state::history::{Action, entries};
use crate::state::machine::Power;
use crate::state::request::NodeResult;
use crate::store::{Kind, text};
use crate::time::Seconds;
use crate::world::World;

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
        // The cordon of a deleted upgrade stays for a minute, in case it is created again.
        if !has_upgrade && is_known(deleted_at.map(|at| at + 60)) {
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

    /// Checks that a rollback disrupts only a node that has failed, and only if the user asks.
    pub(super) fn check_rollback_action(&mut self, action: Action, operation: &str, node: &str) {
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
        let is_requested = request
            .specs_since(created_at.saturating_sub(60))
            .any(|spec| spec["rollbackOnFailure"] == true);
        if !is_requested {
            self.violate("G12 unrequested-rollback", format!("{node} is disrupted"));
        }
        if !has_failed_after_command {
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
                "Pending" if !self.awaits_verification(name) => "will not fall back",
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
