//! References to Secrets and volumes, and the architectures of images.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// An entry of a Secret in the same namespace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretKeySelector {
    /// The name of the Secret.
    #[schemars(length(max = 253))]
    pub name: String,

    /// The key in the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub key: Option<String>,
}

/// The volumes that the build uses, by their names in spec.volumes.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeBindings {
    /// Volume with the build context, from which COPY and ADD read.
    #[schemars(length(max = 63))]
    pub build_context: Option<String>,

    /// Volume whose files are copied over the ISO.
    #[serde(rename = "overlayISO")]
    #[schemars(length(max = 63))]
    pub overlay_iso: Option<String>,

    /// Volume whose files are copied over the root file system.
    #[schemars(length(max = 63))]
    pub overlay_rootfs: Option<String>,
}

/// The CPU architecture of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Architecture {
    /// x86-64.
    Amd64,
    /// 64-bit ARM.
    Arm64,
}

impl Architecture {
    /// Returns the name that containers and node labels use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }
}
