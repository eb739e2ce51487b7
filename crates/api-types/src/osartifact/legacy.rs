//! The fields that were directly below `spec` before v0.1 of the Go operator.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema;
use super::source::{Architecture, SecretKeySelector, VolumeBindings};

/// The legacy form of image and artifacts.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LegacySpec {
    /// The container image to build from or, together with baseImageName or baseImageDockerfile,
    /// the name of the image that is built from them. Legacy form of image.ref.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image_name: Option<String>,

    /// An image to convert to a Kairos image. Ignored if baseImageDockerfile is set. Legacy form of
    /// image.buildOptions.baseImage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub base_image_name: Option<String>,

    /// A Secret with the Dockerfile to build. The default key is "Dockerfile". Legacy form of
    /// image.ociSpec.ref.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_image_dockerfile: Option<SecretKeySelector>,

    /// Values for the Dockerfile template, which take precedence over those in
    /// dockerfileTemplateValuesFrom. Legacy form of image.ociSpec.templateValues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dockerfile_template_values: Option<BTreeMap<String, String>>,

    /// A Secret whose entries are values for the Dockerfile template. Legacy form of
    /// image.ociSpec.templateValuesFrom.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dockerfile_template_values_from: Option<SecretKeySelector>,

    /// The volumes in spec.volumes that hold the build context and the overlays. Legacy form of
    /// image.ociSpec.buildContextVolume, artifacts.overlayISOVolume and
    /// artifacts.overlayRootfsVolume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_bindings: Option<VolumeBindings>,

    /// Build an ISO: NAME.iso. Legacy form of artifacts.iso.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub iso: bool,

    /// Build a raw disk image: NAME.raw. Legacy form of artifacts.cloudImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cloud_image: bool,

    /// Size of the disk images: a whole number of MiB, or a number with a unit such as "10Gi". If
    /// not set: as small as possible. Legacy form of artifacts.diskSize.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::disk_size")]
    pub disk_size: Option<String>,

    /// Build a disk image for Azure: NAME.vhd. Legacy form of artifacts.azureImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub azure_image: bool,

    /// Build a disk image for Google Cloud: NAME.gce.tar.gz. Legacy form of artifacts.gceImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gce_image: bool,

    /// Build the files for network boot: NAME-kernel, NAME-initrd and NAME.squashfs. Legacy form of
    /// artifacts.netboot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub netboot: bool,

    /// URL from which machines download the files for network boot. If set, the iPXE script
    /// NAME.ipxe is built too. Legacy form of artifacts.netbootURL.
    #[serde(
        rename = "netbootURL",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 2048))]
    pub netboot_url: Option<String>,

    /// CPU architecture of the images: amd64 or arm64. If not set: that of the node that builds.
    /// Legacy form of artifacts.arch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Architecture")]
    pub arch: Option<Architecture>,

    /// A Secret with the cloud config to include in the images. The default key is
    /// "cloud-config.yaml". Legacy form of artifacts.cloudConfigRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_config_ref: Option<SecretKeySelector>,

    /// A grub.cfg that replaces the ISO's default. Legacy form of artifacts.grubConfig.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grub_config: Option<String>,

    /// Changes to /etc/os-release: lines of KEY=value, or one word, which becomes the IMAGE_ID.
    /// Legacy form of artifacts.osRelease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_release: Option<String>,

    /// Changes to /etc/kairos-release: lines of KEY=value, or one word, which becomes the
    /// KAIROS_VERSION. Legacy form of artifacts.kairosRelease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kairos_release: Option<String>,

    /// Images of bundles whose files are copied over the root file system. Legacy form of
    /// artifacts.bundles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundles: Option<Vec<String>>,
}
