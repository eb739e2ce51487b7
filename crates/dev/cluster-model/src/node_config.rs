//! The cloud configs that an administrator writes into a NodeConfig, and what the node agent's
//! step does with them. `configuration` has the guard around that step.

use std::collections::BTreeSet;

use api_types::agent::node_config::ConfigCode;
use serde_json::{Value, json};
use strum::VariantArray as _;

use crate::scenario::{MAIN, seeded_by};
use crate::setting::{Setting, cloud_config};
use crate::state::pod::Exit;
use crate::store::{Kind, Object, text};
use crate::time::Seconds;
use crate::world::World;

/// Time from a failure until the administrator corrects a bad cloud config.
const CORRECTION_DELAY: Seconds = 5;

pub(crate) fn defect(cloud_config: &str) -> Option<Setting> {
    let name = cloud_config.split(' ').nth(1)?;
    let mut settings = Setting::VARIANTS.iter().copied();
    settings.find(|setting| setting.is_bad_change() && format!("{setting:?}") == name)
}

pub(crate) fn with_cloud_config(cloud_config: &str) -> Value {
    json!({"cloudConfig": cloud_config})
}

impl World {
    /// Returns the file of the NodeConfig `name` among these changes, or "" if there is none.
    pub(crate) fn file_among(&self, changes: &BTreeSet<String>, name: &str) -> &str {
        changes
            .iter()
            .map(|operation| &self.history.operations[operation])
            .filter(|record| record.request == name)
            .find_map(|record| record.cloud_config())
            .unwrap_or_default()
    }

    /// Simulates `node-agent node-config preflight`.
    pub(crate) fn run_config_preflight(&self, operation: &str, node: &str) -> Exit {
        let code = if self.has_earlier_change(operation, node) {
            ConfigCode::AlreadyConfigured
        } else {
            ConfigCode::ConfigChecked
        };
        let content = self.history.operations[operation].cloud_config().unwrap();
        Exit::new(0, format!("{code} {:016x}", seeded_by(content).u64(..)))
    }

    /// Writes the change of a command to the machine. A NodeConfig's file replaces its last one.
    pub(crate) fn write_change(&mut self, operation: &str, node: &str) {
        let operations = &self.history.operations;
        let record = &operations[operation];
        let changes = &mut self.machines.get_mut(node).unwrap().configuration.on_disk;
        if record.cloud_config().is_some() {
            changes.retain(|earlier| operations[earlier].request != record.request);
        }
        changes.insert(operation.to_owned());
        self.wake();
    }

    /// Lets the administrator answer the failure of a bad cloud config with one edit: back to the
    /// last good one, if there was one.
    pub(crate) fn plan_correction(&mut self, config: &Object) {
        let status = &config["status"];
        let has_failed = status["phase"] == "Failed"
            && status["observedGeneration"] == config["metadata"]["generation"];
        if !has_failed || defect(text(&config["spec"]["cloudConfig"])).is_none() {
            return;
        }
        let last_good = self.history.requests[MAIN]
            .specs_since(0)
            .map(|spec| text(&spec["cloudConfig"]))
            .filter(|content| defect(content).is_none())
            .last();
        let content = last_good.map_or_else(|| cloud_config(Setting::Basic, 0), str::to_owned);
        let patch = json!({"spec": with_cloud_config(&content)});
        if self.script.undo.iter().all(|undo| undo.3 != patch) {
            let at = self.now + CORRECTION_DELAY;
            self.script.undo.push((at, Kind::NodeConfig, MAIN, patch));
        }
    }
}
