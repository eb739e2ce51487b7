//! The fields of a spec that the plugin reads. Pure.
//!
//! The types of the controllers reject a whole spec for one value, such as a code in `allow` that a
//! newer version has added. These views ignore what the plugin does not read, and a field of
//! another type affects only itself. Edits and copies start from `stored`, so they lose no field.

use api_types::lenient::readable_fields;
use api_types::osartifact::SecretKeySelector;
use kube::api::DynamicObject;
use serde::Deserialize;
use serde_json::{Value, json};

/// The spec of an operation of any kind.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch")]
pub(crate) struct OperationSpec {
    /// The whole spec, as the API server has it.
    #[serde(skip)]
    pub stored: Value,
    /// Empty if there is none.
    pub image: String,
    pub paused: bool,
    pub cloud_config_ref: Option<SecretKeySelector>,
    /// Untyped, because an invalid selector must not be mistaken for none, which selects all nodes.
    pub node_selector: Value,
    pub include_nodes: Vec<String>,
    pub exclude_nodes: Vec<String>,
    pub include_new_nodes: bool,
    pub force: bool,
    pub upgrade_active: Option<bool>,
    pub upgrade_recovery: bool,
    pub reboot_on_success: bool,
    pub drain_options: DrainOptions,
    pub backoff_limit: Option<i32>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct DrainOptions {
    pub enabled: Option<bool>,
}

impl OperationSpec {
    pub(crate) fn from_object(object: &DynamicObject) -> Self {
        object.data["spec"].clone().into()
    }

    pub(crate) fn upgrades_active(&self) -> bool {
        self.upgrade_active != Some(false)
    }
}

impl From<Value> for OperationSpec {
    fn from(stored: Value) -> Self {
        let view = readable_fields(&stored, json!({})).unwrap_or_default();
        Self { stored, ..view }
    }
}

/// The spec of an OSArtifact.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ArtifactSpec {
    /// The whole spec, as the API server has it.
    #[serde(skip)]
    pub stored: Value,
    pub image: Image,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Image {
    pub push: bool,
    pub build_image: BuildImage,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct BuildImage {
    pub tag: Option<String>,
}

impl From<Value> for ArtifactSpec {
    fn from(stored: Value) -> Self {
        let view = readable_fields(&stored, json!({})).unwrap_or_default();
        Self { stored, ..view }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_or_mistyped_field_affects_only_itself() {
        let stored = json!({"image": "os:1", "paused": true, "allow": ["OfALaterVersion"],
            "force": "yes", "includeNodes": 5, "nodeSelector": 5});
        let spec = OperationSpec::from(stored.clone());
        assert_eq!(
            (&*spec.image, spec.paused, spec.force),
            ("os:1", true, false)
        );
        assert_eq!((spec.node_selector, spec.stored), (json!(5), stored));
    }
}
