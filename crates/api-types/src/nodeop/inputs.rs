//! Environment variables and files for the commands of an operation, with the field names of a Pod.

use k8s_openapi::api::core::v1::{
    ConfigMapVolumeSource, EnvFromSource, EnvVar, SecretVolumeSource,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_with::skip_serializing_none;

use crate::schema::embedded;

/// What the command, the preflight and the verification get from ConfigMaps and Secrets.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Inputs {
    /// Environment variables of the command, the preflight and the verification, as in a container.
    /// If a ConfigMap or Secret is missing, no node is cordoned, and the status names it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "list::<EnvVar>")]
    pub env: Vec<EnvVar>,

    /// ConfigMaps and Secrets in the NodeOp's namespace whose keys become environment variables of
    /// the command, the preflight and the verification.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "list::<EnvFromSource>")]
    pub env_from: Vec<EnvFromSource>,

    /// ConfigMaps and Secrets in the NodeOp's namespace that volumeMounts can name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ITEMS))]
    pub volumes: Vec<InputVolume>,

    /// Where the command, the preflight and the verification find the volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ITEMS))]
    pub volume_mounts: Vec<InputMount>,
}

/// A ConfigMap or a Secret as a volume.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.configMap) != has(self.secret)",
    "message": "a volume needs either configMap or secret; the node's files are below \
        hostMountPath",
}]))]
pub struct InputVolume {
    /// The name by which volumeMounts refers to the volume.
    #[schemars(length(max = MAX_NAME_LENGTH))]
    pub name: String,

    /// The ConfigMap whose keys are the files, as in a Pod.
    #[serde(default)]
    #[schemars(schema_with = "embedded::<ConfigMapVolumeSource>")]
    pub config_map: Option<ConfigMapVolumeSource>,

    /// The Secret whose keys are the files, as in a Pod.
    #[serde(default)]
    #[schemars(schema_with = "embedded::<SecretVolumeSource>")]
    pub secret: Option<SecretVolumeSource>,
}

/// The place of a volume in the containers.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InputMount {
    /// The name of an entry in volumes.
    #[schemars(length(max = MAX_NAME_LENGTH))]
    pub name: String,

    /// Absolute path in the container at which the volume is mounted.
    #[schemars(length(max = 4096))]
    pub mount_path: String,

    /// Mount only this file of the volume.
    #[schemars(length(max = 4096))]
    pub sub_path: Option<String>,

    /// Accepted as in a Pod. ConfigMaps and Secrets are always mounted read-only.
    pub read_only: Option<bool>,
}

/// Maximum length of each list, which keeps the CEL rules within their cost limit.
const MAX_ITEMS: u32 = 64;
/// Leaves room for the controller's prefix within the 63 characters of a volume name.
const MAX_NAME_LENGTH: u32 = 58;

/// CEL rule on the spec.
pub(crate) const MOUNT_RULE: &str = "!has(self.volumeMounts) || self.volumeMounts.all(mount, \
    has(self.volumes) && self.volumes.exists(volume, volume.name == mount.name))";
pub(crate) const MOUNT_MESSAGE: &str =
    "volumeMounts names a volume that is not in volumes; add it there, or correct the name";

fn list<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = embedded::<Vec<T>>(generator);
    schema.insert("maxItems".into(), json!(MAX_ITEMS));
    schema
}
