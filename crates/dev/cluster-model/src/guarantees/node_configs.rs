//! G6, G10 and G11 for a NodeConfig: the machines get the cloud config that the user has written,
//! whatever NodeOps that takes.

use super::requests::matches_selector;
use crate::machines::is_cordoned;
use crate::state::machine::Power;
use crate::store::{Kind, Object, text};
use crate::time::seconds;
use crate::world::World;

impl World {
    /// Checks the claim of a node: its NodeOp must not carry a cloud config that was replaced.
    pub(super) fn check_content_is_requested(&mut self, operation: &str, node: &str) {
        let Some(content) = self.history.operations[operation].cloud_config() else {
            return;
        };
        let request = self.history.request(operation);
        let is_requested = request
            .specs_since(self.in_effect_until(request))
            .any(|spec| spec["cloudConfig"] == content);
        if !is_requested {
            let explanation = format!("{node} starts for {content:?}");
            self.violate("G11 unrequested-content", explanation);
        }
    }

    /// Checks a status that says Completed about the current spec. Nodes that have joined after
    /// `joined_until` may still be on their way.
    pub(super) fn check_completed_config(&mut self, config: &Object, joined_until: u64) {
        let status = &config["status"];
        if status["phase"] != "Completed"
            || status["observedGeneration"] != config["metadata"]["generation"]
        {
            return;
        }
        let wanted = text(&config["spec"]["cloudConfig"]);
        let lacking = self.store.list(Kind::Node).into_iter().find(|node| {
            let configuration = &self.machines[node.name()].configuration;
            matches_selector(&config["spec"], node)
                && seconds(&node["metadata"]["creationTimestamp"]) <= Some(joined_until)
                && [&configuration.on_disk, &configuration.booted]
                    .iter()
                    .any(|changes| self.file_among(changes, config.name()) != wanted)
        });
        if let Some(node) = lacking {
            let explanation = format!("{} has not booted with {wanted:?}", node.name());
            self.violate("G10 completed-without-content", explanation);
        }
    }

    /// Checks at the end that edits alone have brought every machine to the last cloud config. The
    /// administrator of the model corrects a bad one, and does nothing else.
    pub(super) fn check_configs_have_converged(&mut self) {
        for config in self.store.list(Kind::NodeConfig) {
            self.check_completed_config(&config, self.now);
            if self.script.has_harmful_disturbance {
                continue;
            }
            let out_of_service =
                self.store.list(Kind::Node).into_iter().find(|node| {
                    is_cordoned(node) || self.machines[node.name()].power != Power::On
                });
            if config["status"]["phase"] != "Completed" {
                let explanation = text(&config["status"]["message"]);
                self.violate("G6 last-edit-not-completed", explanation);
            } else if let Some(node) = out_of_service {
                let explanation = format!("{} is cordoned or down", node.name());
                self.violate("G6 node-not-repaired", explanation);
            }
        }
    }
}
