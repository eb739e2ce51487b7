//! G5 for a NodeOpUpgrade or NodeConfig: its limits hold as the user wrote them, across all of its
//! NodeOps.

use serde_json::Value;

use super::limits::{count, slots};
use crate::machines::{NEW_NODE, claimant};
use crate::state::history::Action;
use crate::state::machine::Role;
use crate::state::request::Request;
use crate::store::{Kind, text};
use crate::world::World;

impl World {
    /// Returns `true` if the failures of an upgrade forbid starting a further node under this spec.
    pub(super) fn exceeds_failure_limit(&self, request: &Request, spec: &Value) -> bool {
        let is_worker = |node: &&String| self.machines[*node].role == Role::Worker;
        let new_node = spec["includeNewNodes"] == true && self.machines.contains_key(NEW_NODE);
        let workers = request.selected.iter().filter(is_worker).count() + usize::from(new_node);
        let max = count(&spec["maxFailures"], workers);
        let max = max.or((spec["stopOnFailure"] != false).then_some(0));
        request.failed_nodes().any(|node| !is_worker(&node))
            || max.is_some_and(|max| request.failed_nodes().count() > max)
    }

    /// Checks the status write that gives a node of an upgrade its slot.
    pub(super) fn check_upgrade_start(&mut self, operation: &str, node: &str) {
        let request = self.history.request(operation);
        let has_stopped = request
            .specs_since(self.in_effect_until(request))
            .all(|spec| self.exceeds_failure_limit(request, spec));
        if request.is_relayed() && has_stopped {
            let failed = request.failed_nodes().cloned().collect::<Vec<_>>();
            let explanation =
                format!("{node} starts, and nobody has accepted that {failed:?} failed");
            self.violate("G5 upgrade-start-after-failures", explanation);
        }
    }

    pub(super) fn check_upgrade_limits(&mut self, action: Action, operation: &str, node: &str) {
        let request = self.history.request(operation).clone();
        if !request.is_relayed() {
            return;
        }
        // A pause holds while the upgrade-controller is down. Other edits need that controller.
        let is_paused = request
            .specs_since(self.known_until())
            .all(|spec| spec["paused"] == true);
        if is_paused && action != Action::Command {
            let class = format!("G11 {action}-while-upgrade-paused");
            self.violate(class, format!("{node} is disrupted"));
        }
        // A rollback heeds no other upgrade. `completed_nodes` checks when it heeds the window.
        if self.history.operations[operation].is_rollback {
            return;
        }
        // The only maintenance window in the model never opens, so any window means closed.
        let is_closed = request
            .specs_since(self.in_effect_until(&request))
            .all(|spec| spec["maintenanceWindows"].is_array());
        if is_closed && action == Action::Claim {
            self.violate("G5 upgrade-outside-window", format!("{node} starts"));
        }
        if action == Action::Claim {
            self.check_upgrade_concurrency(&request);
            self.check_precedence(&request, node);
        }
    }

    fn check_upgrade_concurrency(&mut self, request: &Request) {
        let max = request
            .specs_since(0)
            .filter_map(|spec| slots(spec, request.selected.len()))
            .max();
        let nodes = self.store.list(Kind::Node);
        let busy = nodes
            .iter()
            .filter_map(|node| self.history.operations.get(claimant(node)?))
            .filter(|record| record.exists && record.request == request.object().name())
            .count();
        if max.is_some_and(|max| busy > max) {
            let explanation = format!("it works on {busy} nodes");
            self.violate("G5 upgrade-concurrency-exceeded", explanation);
        }
    }

    /// Checks that an upgrade waits for an older one that has another image. All upgrades of the
    /// model may select the same nodes.
    fn check_precedence(&mut self, request: &Request, node: &str) {
        let age = |upgrade: &Request| {
            text(&upgrade.versions[0].1["metadata"]["resourceVersion"])
                .parse::<u64>()
                .unwrap()
        };
        let older = self.history.requests.iter().find(|(name, other)| {
            // An upgrade that only rolls back blocks no other one.
            let has_result = other.has_finished
                || self
                    .history
                    .operations
                    .values()
                    .any(|record| record.is_rollback && record.request == **name);
            // An edit makes an upgrade queue again.
            let is_running = other.versions.len() == 1 && !has_result && other.deleted_at.is_none();
            let has_other_image = request
                .specs_since(0)
                .all(|spec| spec["image"] != other.spec()["image"]);
            other.is_upgrade() && is_running && has_other_image && age(other) < age(request)
        });
        if let Some((older, _)) = older {
            let explanation = format!("{node} starts before the upgrade {older} has finished");
            self.violate("G5 upgrade-overtakes-older-one", explanation);
        }
    }
}
