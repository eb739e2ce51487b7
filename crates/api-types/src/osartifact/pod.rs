//! Settings of an OSArtifact by format: resources of the build steps, and names of the files.

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema;

/// Resource requests and limits of the build steps.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StepResources {
    /// Resources of the step that builds the ISO.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub iso: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub cloud_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image, if cloudImage is not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub azure_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the disk image, if cloudImage and azureImage are not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub gce_image: Option<ResourceRequirements>,

    /// Resources of the step that builds the files for network boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub netboot: Option<ResourceRequirements>,

    /// Resources of the step that builds signed images.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub uki: Option<ResourceRequirements>,

    /// Resources of the steps that build, convert and push an image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub buildah: Option<ResourceRequirements>,

    /// Resources of the steps that unpack an image to the root file system.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub image_extractor: Option<ResourceRequirements>,

    /// Resources of the whole Pod, in clusters that support Pod-level resources.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub pod: Option<ResourceRequirements>,
}

/// Names of the built files without their extension.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NameOverride {
    /// Name of the ISO.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub iso: Option<String>,

    /// Name of the raw disk image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub cloud_image: Option<String>,

    /// Name of the disk image for Azure.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub azure_image: Option<String>,

    /// Name of the disk image for Google Cloud.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub gce_image: Option<String>,

    /// Name of the files for network boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub netboot: Option<String>,

    /// Name of the signed images, to which -uki is added.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::file_name")]
    pub uki: Option<String>,
}
