//! G11: nothing runs, and no image is installed, that the user has not asked for.

use crate::machines::NEW_NODE;
use crate::state::history::Action;
use crate::state::machine::{Power, version};
use crate::store::items;
use crate::world::World;

impl World {
    pub(super) fn check_requested(&mut self, action: Action, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let request = self.history.request(operation);
        let is_orphan = record.is_upgrade() && record.object.owner().is_null();
        // A node that has its slot may still run its command, as during a pause.
        let is_deleted = action != Action::Command && self.is_noticed(request.deleted_at);
        let runs_again = request.end.is_some_and(|end| {
            let is_untouched = request.edited_at < end.at && node != NEW_NODE;
            let was_done = end.is_success && request.has_succeeded_on(node);
            is_untouched || was_done && request.renewed_at < end.at
        });
        let since = self.in_effect_until(request);
        let unrequested = self
            .history
            .upgrade_image(operation)
            .filter(|system| action == Action::Claim && !request.names_image(&system.image, since));
        if is_orphan {
            let explanation = format!("a NodeOp that has lost its upgrade works on {node}");
            self.violate("G11 orphan-runs", explanation);
        }
        if is_deleted {
            let class = format!("G11 {action}-after-deletion");
            self.violate(class, format!("{node} is disrupted"));
        }
        if runs_again && action == Action::Command {
            let explanation = format!("{node} gets a command, and nobody has asked for a retry");
            self.violate("G11 finished-operation-runs-again", explanation);
        }
        if let Some(system) = unrequested {
            let explanation = format!("{node} starts for {}", system.image);
            self.violate("G11 unrequested-image", explanation);
        }
    }

    /// Checks the moment at which an image is written to the active system.
    pub(crate) fn check_image_write(&mut self, operation: &str, node: &str, image: &str) {
        self.end_announced_fallback(node);
        let boot = self.machines[node].boot;
        self.history.attempt(operation, node).written_in = Some(boot);
        let written_for = self.history.operations[operation].request.clone();
        self.history.node(node).written_for = Some(written_for);
        let request = self.history.request(operation);
        let is_allowed = request.specs_since(0).any(|spec| {
            spec["force"] == true
                || items(&spec["allow"])
                    .iter()
                    .any(|check| check == "Downgrade")
        });
        // The image was changed back to one that this upgrade ran before.
        let is_reverted = request
            .specs_since(0)
            .skip_while(|spec| spec["image"] != image)
            .skip_while(|spec| spec["image"] == image)
            .any(|spec| spec["image"] == image);
        let running = self.machines[node].booted.version();
        if version(image) < running && !is_allowed && !is_reverted {
            let explanation = format!("{node} runs {running}, and gets {}", version(image));
            self.violate("G11 downgrade", explanation);
        }
    }

    /// Checks at the end that, if a deleted upgrade has left a node set to boot a new image, an
    /// annotation on the Node says so.
    pub(super) fn check_pending_images(&mut self) {
        let hidden = self
            .history
            .requests
            .values()
            .filter(|request| request.deleted_at.is_some())
            .flat_map(|request| &request.nodes)
            .find_map(|(name, attempt)| {
                let machine = &self.machines[name];
                let next = machine.active.version();
                let is_pending = attempt.written_in == Some(machine.boot)
                    && machine.power == Power::On
                    && next != machine.booted.version();
                let annotations = self.node(name)?["metadata"]["annotations"].to_string();
                (is_pending && !annotations.contains(&format!(":{next}")))
                    .then(|| format!("{name} boots {next} next, and its Node does not say so"))
            });
        if let Some(explanation) = hidden {
            self.violate("G11 pending-image-not-shown", explanation);
        }
    }
}
