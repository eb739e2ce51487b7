//! G1: at most one Job and one reboot per node, and none that is not needed or not expected.

use crate::machines::claimant;
use crate::state::history::is_terminal;
use crate::state::machine::Marker;
use crate::store::{Object, text};
use crate::world::World;

impl World {
    pub(super) fn check_single_job(&mut self, operation: &str, node: &str) {
        let work = self.history.work(operation, node);
        work.jobs += 1;
        if work.jobs > 1 && !work.job_deleted_unseen {
            self.violate("G1 second-job", format!("{node} gets a second Job"));
        }
    }

    /// Checks the moment at which a reboot Pod takes its machine down.
    pub(crate) fn check_reboot(&mut self, operation: &str, node: &str) {
        self.log(format!("{node} reboots"));
        let work = self.history.work(operation, node);
        work.reboots += 1;
        let work = work.clone();
        if work.reboots > 1 {
            self.violate("G1 second-reboot", format!("{node} is rebooted again"));
        }
        let boots_earlier_change = work.jobs == 0
            && self.has_earlier_change(operation, node)
            && self.has_command_in_this_boot(operation, node);
        if !work.command_succeeded && !boots_earlier_change {
            self.violate("G1 reboot-without-success", "its command has not succeeded");
        }
        self.check_still_claimed(operation, node);
        self.check_only_member_down(node);
        self.check_needed(operation, node, "rebooted");
        self.check_kept_pods_are_named(operation, node);
        if self.scenario.is_generated() {
            self.check_apps_at_reboot(node);
        }
        self.note_restarts(operation, node);
    }

    /// Returns `true` if a NodeOp of the same name may have run its command in the machine's boot.
    /// Nothing shows whether a Job that was deleted at once has started.
    fn has_command_in_this_boot(&self, operation: &str, node: &str) -> bool {
        let (operations, machine) = (&self.history.operations, &self.machines[node]);
        operations
            .values()
            .filter(|record| record.request == operations[operation].request)
            .filter_map(|record| record.work.get(node))
            .filter(|work| work.jobs > 0)
            .any(|work| work.boot == machine.boot || work.started_at >= Some(machine.booted_at))
    }

    /// Checks the moment at which a watchdog gives a change its second boot. G1 allows that once,
    /// for a cloud config with which the machine has booted, and only while it is claimed.
    pub(crate) fn check_second_boot(&mut self, node: &str) {
        self.log(format!("{node} reboots for the second boot"));
        let configuration = &self.machines[node].configuration;
        let guard = configuration.guard.as_ref().unwrap();
        let operation = guard.owner.rsplit_once('@').unwrap().1.to_owned();
        let is_needed = guard.marker == Marker::Armed
            && configuration.booted.contains(&operation)
            && self.has_changed_cloud_config(node);
        let work = self.history.work(&operation, node);
        work.second_boots += 1;
        if work.second_boots > 1 || !is_needed {
            self.violate(
                "G1 second-reboot",
                format!("{node} reboots itself without need"),
            );
        }
        self.check_still_claimed(&operation, node);
        self.check_only_member_down(node);
    }

    fn check_still_claimed(&mut self, operation: &str, node: &str) {
        let is_claimed = self
            .node(node)
            .is_some_and(|node| claimant(&node) == Some(operation));
        if !is_claimed || is_terminal(self.history.operations[operation].entry(node)) {
            self.violate(
                "G1 reboot-after-release",
                format!("{node} had been released"),
            );
        }
    }

    pub(crate) fn check_eviction(&mut self, pod: &Object) {
        let node = text(&pod["spec"]["nodeName"]);
        self.log(format!("{} is evicted from {node}", pod.name()));
        if let Some(operation) = self.node(node).as_ref().and_then(claimant) {
            self.check_needed(operation, node, "drained");
            self.check_disruption(operation, pod);
            self.check_loss(operation, pod);
        }
        self.note_eviction(pod, node);
        self.check_evictable(pod);
    }

    /// Returns `true` if this is an upgrade, and the machine runs its image and will boot it next.
    pub(super) fn is_up_to_date(&self, operation: &str, node: &str) -> bool {
        let image = self.history.upgrade_image(operation);
        image.is_some_and(|image| self.machines[node].is_up_to_date(&image))
    }

    fn check_needed(&mut self, operation: &str, node: &str, verb: &str) {
        let work = &self.history.operations[operation].work[node];
        // If a reverted upgrade has written the running image over a newer one, the node looks up
        // to date but still needs its reboot.
        let is_restored = !work.was_up_to_date && work.boot == self.machines[node].boot;
        if self.is_up_to_date(operation, node) && !is_restored {
            let explanation = format!("{node} is {verb}, although it runs the target image");
            self.violate("G1 up-to-date-node-disrupted", explanation);
        }
    }
}
