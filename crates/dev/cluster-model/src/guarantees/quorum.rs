//! G3: no control-plane node is disrupted while another one is down or being disrupted.

use crate::machines::{MONITOR_GRACE, is_ready};
use crate::state::history::{Action, has_failed};
use crate::state::machine::Role;
use crate::world::World;

impl World {
    pub(super) fn check_quorum(&mut self, action: Action, operation: &str, node: &str) {
        let is_member = self.machines[node].role == Role::ControlPlane;
        if !is_member || !self.history.operations[operation].disrupts {
            return;
        }
        for (other, role) in self.scenario.shape.nodes() {
            if other != node
                && role == Role::ControlPlane
                && let Some(state) = self.unavailability(other)
            {
                let explanation = format!("{node} is disrupted while {other} is {state}");
                self.violate(format!("G3 {action}-while-peer-{state}"), explanation);
            }
        }
    }

    /// Returns the state of this control-plane node, if it is known to be unavailable.
    fn unavailability(&self, member: &str) -> Option<&'static str> {
        let Some(node) = self.node(member) else {
            let lost = &self.history.nodes[member];
            let record = &self.history.operations[lost.lost_by.as_ref()?];
            let since = record.work[member]
                .reboot_permitted_at
                .or(lost.deleted_at)?;
            let timeout = u64::try_from(record.spec.reboot_timeout_seconds).unwrap();
            return (self.now + 1 < since + timeout).then_some("deleted");
        };
        if !is_ready(&node) {
            Some("not-ready")
        } else if self.now > self.machines[member].last_heartbeat(self.now) + MONITOR_GRACE {
            // Its Node still shows Ready after an outage of the API server.
            Some("silent")
        } else if self
            .history
            .operations
            .iter()
            .any(|(uid, record)| record.disrupts && self.is_working_on(uid, member))
        {
            Some("disrupted")
        } else if self.awaits_verification(member) {
            Some("awaiting-fallback")
        } else {
            None
        }
    }

    pub(super) fn check_start_after_lost_member(&mut self, operation: &str, node: &str) {
        let lost = self.history.nodes.iter().find(|(name, record)| {
            let has_failed = has_failed(self.history.operations[operation].entry(name));
            self.machines[*name].role == Role::ControlPlane
                && record.lost_by.as_deref() == Some(operation)
                && (has_failed || self.is_noticed(record.deleted_at))
        });
        if let Some((lost, _)) = lost {
            let explanation = format!("{node} starts although the operation has lost {lost}");
            self.violate("G3 start-after-lost-member", explanation);
        }
    }
}
