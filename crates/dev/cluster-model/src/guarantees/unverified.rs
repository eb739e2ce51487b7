//! G10 and G12: a changed node is released only when it is verified or undone, and a result stays
//! true. These checks read the machines, and no annotation but the one that the watchdog obeys.

use crate::machines::is_ready;
use crate::state::faults::Fault;
use crate::state::history::entries;
use crate::state::machine::{Health, Power, Subject};
use crate::state::request::NodeResult;
use crate::store::Kind;
use crate::time::Seconds;
use crate::world::World;

/// Time in which the operator has noticed what a node has booted, even if it needs a Pod for that.
const NOTICE_TIME: Seconds = 15;

impl World {
    /// Returns `true` if an upgrade has selected its image for the machine's next boot.
    fn has_unbooted_image(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        let last = machine.last_upgrade.as_ref();
        last.is_some_and(|last| last.boot == machine.boot) && !machine.stays_passive
    }

    /// Returns `true` if the watchdog is going to reject the image that the machine boots next.
    pub(super) fn guards_next_boot(&self, name: &str) -> bool {
        self.has_unbooted_image(name)
            && self.machines[name].watchdog.is_some()
            && self.has_pending_verification(name)
    }

    /// Returns `true` if nothing keeps a Pod of an operation from running on the node.
    fn can_run_pod(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        let obstructs = |fault: &Fault| {
            matches!(
                fault,
                Fault::QuotaExceeded | Fault::InjectedInitFails | Fault::UnreliableRequests
            )
        };
        machine.power == Power::On
            && machine.health != Health::Flapping
            && self.node(name).is_some_and(|node| is_ready(&node))
            && !self.faults.0.iter().any(|(fault, ..)| obstructs(fault))
    }

    /// Returns `true` if a deleted upgrade may leave its cordon on the node: no Pod could cancel or
    /// verify an image that the node may have, and the watchdog's annotation is still there.
    pub(super) fn awaits_unresolved_image(&self, name: &str) -> bool {
        self.history.has_user_deletion
            && self.has_pending_verification(name)
            && self.history.nodes[name].was_out_of_reach
    }

    /// Checks the moment at which the operator removes the claim of this NodeOp.
    pub(super) fn check_image_is_cancelled(&mut self, operation: &str, name: &str) {
        let record = &self.history.operations[operation];
        if !record.is_upgrade() || record.is_rollback {
            return;
        }
        let has_run = record.work.get(name).is_some_and(|work| work.jobs > 0);
        let is_out_of_reach = !self.can_run_pod(name);
        self.history.node(name).was_out_of_reach = has_run && is_out_of_reach;
        if has_run && !is_out_of_reach && self.has_unbooted_image(name) {
            let explanation = format!("{name} is released, and boots the image some day");
            self.violate("G12 released-with-unbooted-image", explanation);
        }
    }

    /// Records that an administrator lets the node keep its image, in one of the documented ways.
    pub(super) fn note_accepted_image(&mut self, name: &str) {
        self.history.node(name).image.is_accepted = true;
    }

    /// Like [`Self::note_accepted_image`], for an uncordon. That says nothing about an image which
    /// the running node has yet to boot.
    pub(super) fn note_uncordon_by_hand(&mut self, name: &str) {
        let is_up = self.node(name).is_some_and(|node| is_ready(&node));
        if !(is_up && self.has_unbooted_image(name)) {
            self.note_accepted_image(name);
        }
    }

    /// Checks the moment at which the watchdog of an image ends, and lets the machine keep it.
    pub(crate) fn check_kept_image(&mut self, name: &str) {
        let image = self.history.nodes[name].image;
        let mut requests = self.history.requests.values();
        let is_requested = requests.any(|request| request.spec()["uncordonOnFailure"] == true);
        if !image.was_verified && !image.is_accepted && !is_requested {
            let version = self.machines[name].booted.version();
            let explanation = format!("{name} keeps {version}, which nothing has verified");
            self.violate("G12 unverified-image-kept", explanation);
        }
    }

    /// Checks at the end that no watchdog would let its machine keep an image at some later boot.
    pub(super) fn check_next_boots_are_guarded(&mut self) {
        let unguarded = self.machines.iter().find(|(name, machine)| {
            let subject = machine.watchdog.as_ref().map(|watchdog| watchdog.subject);
            subject == Some(Subject::Image)
                && self.has_unbooted_image(name)
                && self.node(name).is_some()
                && !self.has_pending_verification(name)
                && !self.history.nodes[*name].image.is_accepted
        });
        if let Some((name, _)) = unguarded {
            let explanation = format!("{name} boots the image some day, and would keep it");
            self.violate("G12 unverified-image-boots-next", explanation);
        }
    }

    /// Checks at the end that no upgrade shows a node as Completed which has fallen back soon after
    /// its success, without another operation.
    pub(super) fn check_late_fallbacks_are_shown(&mut self) {
        let works_since = self.operator_works_since().unwrap_or(self.now);
        for upgrade in self.store.list(Kind::NodeOpUpgrade) {
            let request = &self.history.requests[upgrade.name()];
            let seconds = |field: &str| upgrade["spec"][field].as_u64().unwrap_or_default();
            let watch = seconds("rebootTimeoutSeconds") + 2 * seconds("fallbackAfterSeconds");
            let hidden = entries(&upgrade).find(|(name, entry)| {
                let result = request.nodes.get(*name).and_then(|attempt| attempt.result);
                let Some(NodeResult::Succeeded { at }) = result else {
                    return false;
                };
                let machine = &self.machines[*name];
                let noticed_at = machine.booted_at.max(works_since) + NOTICE_TIME;
                entry["phase"] == "Completed"
                    && entry["reason"] != "Skipped"
                    && machine.runs_passive
                    && machine.booted.image != upgrade["spec"]["image"]
                    && self.history.nodes[*name].claimed_at <= at
                    && request.renewed_at <= at
                    && noticed_at <= self.now.min(at + watch)
                    && self.can_run_pod(name)
            });
            if let Some((name, _)) = hidden {
                let explanation = format!("{name} has fallen back, and is shown as Completed");
                self.violate("G10 completed-after-fallback", explanation);
            }
        }
    }

    /// Returns the changes that earlier NodeOps of this name have made to the machine.
    fn earlier_changes<'a>(
        &'a self,
        operation: &'a str,
        name: &str,
    ) -> impl Iterator<Item = &'a String> {
        let operations = &self.history.operations;
        let changes = &self.machines[name].configuration.on_disk;
        changes.iter().filter(move |earlier| {
            *earlier != operation
                && !operations[*earlier].is_upgrade()
                && operations[*earlier].request == operations[operation].request
        })
    }

    /// Returns `true` if the preflight of this NodeOp skips the machine, which has its change.
    pub(crate) fn has_earlier_change(&self, operation: &str, name: &str) -> bool {
        let record = &self.history.operations[operation];
        if let Some(content) = record.cloud_config() {
            let on_disk = &self.machines[name].configuration.on_disk;
            return self.file_among(on_disk, &record.request) == content;
        }
        let preflight = record.spec.preflight.as_ref();
        preflight.is_some_and(|check| check.command == ["has-change"])
            && self.earlier_changes(operation, name).next().is_some()
    }

    /// Checks the moment at which a NodeOp completes or skips a node without running its command.
    pub(super) fn check_earlier_change_is_verified(&mut self, operation: &str, name: &str) {
        let verified = &self.history.nodes[name].verified_changes;
        if self.history.operations[operation].reboots()
            && self
                .earlier_changes(operation, name)
                .any(|change| !verified.contains(change))
        {
            let explanation = format!("{name} has a change that no boot has been verified with");
            self.violate("G10 unverified-change-skipped", explanation);
        }
    }
}
