//! G12 for a NodeOp with `fallbackAfterSeconds`: a bad change undoes itself, and nothing else does.

use crate::machines::claimant;
use crate::state::history::entries;
use crate::state::machine::Power;
use crate::store::Kind;
use crate::world::World;

impl World {
    /// Checks the moment at which a machine restores its configuration.
    pub(crate) fn check_restore(&mut self, name: &str) {
        let configuration = &self.machines[name].configuration;
        let saved = &configuration.guard.as_ref().unwrap().saved;
        let undone: Vec<String> = configuration.on_disk.difference(saved).cloned().collect();
        let is_claimed = self
            .node(name)
            .is_some_and(|node| claimant(&node).is_some());
        let is_on = self.machines[name].power == Power::On;
        if is_on && self.has_joined(name) && !is_claimed {
            self.violate("G12 restore-of-unclaimed-node", format!("{name} is joined"));
        }
        if !self.script.may_fail_a_node {
            self.violate("G12 needless-restore", format!("{name} has a good change"));
        }
        for operation in undone {
            self.history.work(&operation, name).is_undone = true;
            if self.history.operations[&operation].entry(name)["phase"] == "Completed" {
                self.violate("G12 restore-after-success", format!("{name} is Completed"));
            }
        }
    }

    /// Checks the moment at which a node succeeds.
    pub(super) fn check_change_is_kept(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let configuration = &self.machines[node].configuration;
        let has_change = [&configuration.on_disk, &configuration.booted]
            .iter()
            .all(|changes| changes.contains(operation));
        if record.spec.fallback_after_seconds.is_some() && !has_change {
            let explanation = format!("{node} does not have the change");
            self.violate("G12 completed-without-change", explanation);
        }
    }

    /// Checks at the end that no node is out of reach, unless a status has said that its change is
    /// unguarded, or the user has deleted the NodeOp before it could tell.
    pub(super) fn check_bad_changes_are_undone(&mut self) {
        let operations = self.store.list(Kind::NodeOp);
        let is_announced = |name: &String| {
            operations.iter().flat_map(entries).any(|(node, entry)| {
                let message = entry["message"].as_str().unwrap_or_default();
                node == name && message.contains("untried")
            })
        };
        let lost = self.machine_names().into_iter().find(|name| {
            self.scenario.setting.is_bad_change()
                && self.machines[name].power == Power::On
                && (!self.has_kubelet(name) || self.starts_no_pod(name))
                && !is_announced(name)
        });
        if let Some(name) = lost
            && !self.history.has_user_deletion
        {
            self.violate("G12 bad-change-kept", format!("{name} is out of reach"));
        }
    }
}
