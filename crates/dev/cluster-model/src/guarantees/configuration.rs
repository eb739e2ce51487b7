//! G12 for a NodeOp with `fallbackAfterSeconds`: its claim lasts until the change is confirmed or
//! undone, a bad change undoes itself, and nothing else does. No check reads a message.

use crate::machines::claimant;
use crate::state::faults::Fault;
use crate::state::machine::{Marker, Power, Role};
use crate::time::Seconds;
use crate::world::World;

/// Time in which a Pod reports that a change is confirmed or undone, even if it has to be replaced.
/// It is shorter than what a wait has left after the latest restore.
const MAX_REPORT_DELAY: Seconds = 120;

impl World {
    /// Returns `true` if the user has deleted the NodeOp, or an edit of its NodeConfig has.
    fn is_deleted(&self, operation: &str) -> bool {
        self.history.request(operation).deleted_at.is_some()
            || self.history.operations[operation].object.is_terminating()
    }

    /// Checks the moment at which a machine restores its configuration.
    pub(crate) fn check_restore(&mut self, name: &str) {
        let configuration = &self.machines[name].configuration;
        let saved = &configuration.guard.as_ref().unwrap().saved;
        let undone: Vec<String> = configuration.on_disk.difference(saved).cloned().collect();
        let booted = configuration.booted.clone();
        for operation in undone {
            self.history.work(&operation, name).is_undone = true;
            let is_cancelled = self.is_deleted(&operation) && !booted.contains(&operation);
            if !is_cancelled && !self.script.may_fail_a_node {
                self.violate("G12 needless-restore", format!("{name} has a good change"));
            }
            if self.history.operations[&operation].entry(name)["phase"] == "Completed" {
                self.violate("G12 restore-after-success", format!("{name} is Completed"));
            }
        }
    }

    /// Checks the moment at which the watchdog of a change reboots its machine.
    pub(crate) fn check_reboot_by_watchdog(&mut self, name: &str) {
        let is_claimed = self
            .node(name)
            .is_some_and(|node| claimant(&node).is_some());
        if self.has_joined(name) && !is_claimed {
            self.violate("G12 reboot-of-unclaimed-node", format!("{name} is joined"));
        }
        self.check_only_member_down(name);
    }

    /// Checks that a reboot by the operator or a watchdog does not overlap with another one.
    pub(super) fn check_only_member_down(&mut self, name: &str) {
        let boot = self.machines[name].boot;
        self.history.node(name).last_ended_boot = Some(boot);
        let is_member = |name: &str| self.machines[name].role == Role::ControlPlane;
        let other = self.machines.iter().find(|(other, machine)| {
            *other != name
                && is_member(other)
                && matches!(machine.power, Power::Rebooting { .. })
                && self.history.nodes[*other].last_ended_boot == Some(machine.boot)
        });
        if is_member(name)
            && let Some((other, _)) = other
        {
            let explanation = format!("{name} reboots while {other} does");
            self.violate("G3 members-reboot-together", explanation);
        }
    }

    /// Checks the moment at which the operator removes the claim of this NodeOp.
    pub(super) fn check_release(&mut self, operation: &str, name: &str) {
        let machine = &self.machines[name];
        let guard = machine.configuration.guard.as_ref();
        let Some(guard) = guard.filter(|guard| guard.owner.ends_with(&format!("@{operation}")))
        else {
            return;
        };
        let may_time_out = machine.power == Power::Dead
            || self.has_fault(Fault::QuotaExceeded)
            || self.has_fault(Fault::InjectedInitFails);
        if may_time_out {
            return;
        }
        let Some(ended_at) = guard.ended_at else {
            if self.history.work(operation, name).command_started {
                let explanation = format!("{name} may still undo its change");
                self.violate("G12 released-while-unconfirmed", explanation);
            }
            return;
        };
        // After a confirmation, a NodeOp that still exists also waits for the node's workloads.
        let awaits_only_report = guard.marker != Marker::Confirmed || self.is_deleted(operation);
        let since = ended_at
            .max(machine.booted_at)
            .max(self.script.last_disturbance)
            .max(self.faults.last_end(self.now))
            .max(self.operator_works_since().unwrap_or(self.now));
        // The Job waits for a Pod that is rejected.
        let is_rejected = self.has_fault(Fault::HostPidDenied);
        if awaits_only_report && !is_rejected && self.now > since + MAX_REPORT_DELAY {
            let explanation = format!("the change on {name} has ended at {ended_at} s");
            self.violate("G12 wait-timed-out", explanation);
        }
    }

    /// Checks the moment at which a node succeeds.
    pub(super) fn check_change_is_kept(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let configuration = &self.machines[node].configuration;
        let has_change = [&configuration.on_disk, &configuration.booted]
            .iter()
            .all(|changes| match record.cloud_config() {
                Some(content) => self.file_among(changes, &record.request) == content,
                None => changes.contains(operation),
            });
        if record.spec.fallback_after_seconds.is_some() && !has_change {
            let explanation = format!("{node} does not have the change");
            self.violate("G12 completed-without-change", explanation);
        }
    }

    /// Checks at the end that no running machine has the bad change, now or in its next boot.
    pub(super) fn check_bad_changes_are_undone(&mut self) {
        let lost = self.machines.iter().find(|(name, machine)| {
            let mut on_disk = machine.configuration.on_disk.iter();
            let mut defects = machine
                .configuration
                .booted
                .iter()
                .filter_map(|change| self.defect_of(change));
            machine.power == Power::On
                && (on_disk.any(|change| self.defect_of(change).is_some())
                    || defects.any(|defect| self.has_bad_change(name, defect)))
        });
        if let Some((name, _)) = lost {
            let explanation = format!("{name} is out of reach, or will be after its next boot");
            self.violate("G12 bad-change-kept", explanation);
        }
    }
}
