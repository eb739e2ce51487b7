//! Settings of an OSArtifact by format: resources of the build steps, and names of the files.

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::schema;

/// Resource requests and limits of the build steps.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StepResources {
    /// Resources of the step that builds the ISO.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub iso: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub cloud_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image, if cloudImage is not set.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub azure_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image, if cloudImage and azureImage are not set.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub gce_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the files for network boot.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub netboot: Option<ResourceRequirements>,

    /// Resources of the step that builds signed images.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub uki: Option<ResourceRequirements>,

    /// Resources of the steps that build, convert and push an image.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub buildah: Option<ResourceRequirements>,

    /// Resources of the steps that unpack an image to the root file system.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub image_extractor: Option<ResourceRequirements>,

    /// Resources of the whole Pod, in clusters that support Pod-level resources.
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub pod: Option<ResourceRequirements>,
}

/// Names of the built files without their extension.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NameOverride {
    /// Name of the ISO.
    #[schemars(schema_with = "schema::file_name")]
    pub iso: Option<String>,

    /// Name of the raw disk image.
    #[schemars(schema_with = "schema::file_name")]
    pub cloud_image: Option<String>,

    /// Name of the disk image for Azure.
    #[schemars(schema_with = "schema::file_name")]
    pub azure_image: Option<String>,

    /// Name of the disk image for Google Cloud.
    #[schemars(schema_with = "schema::file_name")]
    pub gce_image: Option<String>,

    /// Name of the files for network boot.
    #[schemars(schema_with = "schema::file_name")]
    pub netboot: Option<String>,

    /// Name of the signed images. If not set: the name of the OSArtifact, followed by -uki.
    #[schemars(schema_with = "schema::file_name")]
    pub uki: Option<String>,
}
