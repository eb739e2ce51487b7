//! The files that an OSArtifact builds, in the nested form.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::schema;
use super::source::{Architecture, SecretKeySelector};

/// The files to build, and their contents.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = schema::disk_format_rules()))]
pub struct ArtifactsSpec {
    /// Build an ISO: NAME.iso.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub iso: bool,

    /// Build a raw disk image: NAME.raw.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub cloud_image: bool,

    /// Build a disk image for QEMU: NAME.qcow2. It is the raw disk image without its empty blocks.
    /// nameOverride.cloudImage and resources.cloudImage apply to it too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub qcow2: bool,

    /// Build a disk image for Azure: NAME.vhd.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub azure_image: bool,

    /// Build a disk image for Google Cloud: NAME.gce.tar.gz.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gce_image: bool,

    /// Build the files for network boot: NAME-kernel, NAME-initrd and NAME.squashfs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub netboot: bool,

    /// URL from which machines download the files for network boot. If set, the iPXE script
    /// NAME.ipxe is built too.
    #[serde(rename = "netbootURL")]
    #[schemars(length(max = 2048))]
    pub netboot_url: Option<String>,

    /// Build signed images for Trusted Boot. With image.push, the pushed image also has the signed
    /// files in /trusted-boot, so that a NodeOpUpgrade can install it.
    pub uki: Option<UkiSpec>,

    /// Size of the disk images: a whole number of MiB, or a number with a unit such as "10G" or
    /// "10Gi". If not set: status.minDiskSize, the smallest size that the first boot needs.
    #[schemars(schema_with = "schema::disk_size")]
    pub disk_size: Option<String>,

    /// The firmware and the partitions of the disk images.
    pub disk: Option<DiskOptions>,

    /// CPU architecture of the images: amd64 or arm64. If not set: the architecture of the node
    /// that builds.
    #[schemars(with = "Architecture")]
    pub arch: Option<Architecture>,

    /// A cloud config in a Secret that becomes part of the images. The default key is
    /// "cloud-config.yaml".
    pub cloud_config_ref: Option<SecretKeySelector>,

    /// Settings that are appended to the boot menu of the ISO, or a grub.cfg with a boot entry,
    /// which replaces that menu.
    pub grub_config: Option<String>,

    /// Changes to /etc/os-release of the images: lines of KEY=value, which leave other keys
    /// unchanged, or one word, which becomes the IMAGE_ID.
    pub os_release: Option<String>,

    /// Changes to /etc/kairos-release of the images: lines of KEY=value, which leave other keys
    /// unchanged, or one word, which becomes the KAIROS_VERSION and KAIROS_RELEASE.
    pub kairos_release: Option<String>,

    /// Images of bundles whose files are copied over the root file system.
    pub bundles: Option<Vec<String>>,

    /// Name of a volume in spec.volumes whose files are copied over the ISO.
    #[serde(rename = "overlayISOVolume")]
    #[schemars(length(max = 63))]
    pub overlay_iso_volume: Option<String>,

    /// Name of a volume in spec.volumes whose files are copied over the root file system.
    #[schemars(length(max = 63))]
    pub overlay_rootfs_volume: Option<String>,

    /// Name of a volume in spec.volumes that holds the unpacked root file system and the build's
    /// temporary files, instead of the node's disk. Builds can share it: each uses a directory of
    /// its own, and removes it at its end.
    #[schemars(length(max = 63))]
    pub rootfs_volume: Option<String>,

    /// Name of a volume in spec.volumes for the built files. If not set: the PersistentVolumeClaim
    /// NAME-artifacts, which is created for them.
    #[schemars(length(max = 63))]
    pub volume: Option<String>,
}

/// The firmware and the partitions of disk images.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = schema::disk_option_rules()))]
pub struct DiskOptions {
    /// Boot with a BIOS instead of UEFI. Only for cloudImage and qcow2 on amd64, and not together
    /// with bootActive.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub bios: bool,

    /// Start the installed system at the first boot. If false, the first boot starts the recovery
    /// system, which installs the system and reboots.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub boot_active: bool,

    /// Number of systems for which the state partition has room. With 1, the machine cannot be
    /// upgraded. Requires bootActive. If not set: 3.
    #[schemars(range(min = 1, max = 3))]
    pub state_slots: Option<i32>,

    /// Omit the recovery system, for machines that are replaced instead of upgraded or reset.
    /// Requires bootActive and stateSlots: 1.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_recovery: bool,
}

/// The fields of [`ArtifactsSpec`] that request a format.
pub const FORMATS: [&str; 6] = [
    "iso",
    "cloudImage",
    "qcow2",
    "azureImage",
    "gceImage",
    "netboot",
];

/// The fields of [`UkiSpec`] that request a format.
pub const UKI_FORMATS: [&str; 3] = ["iso", "container", "efi"];

/// Returns the validation rule that rejects `image.ref` without an output format. A spec with only
/// `arch` passes, because the official web UI sends such specs, and shows only the errors that the
/// controller reports.
pub(super) fn format_rule() -> String {
    let any = |parent: &str, fields: &[&str]| {
        fields
            .iter()
            .map(|field| format!("has({parent}.{field}) && {parent}.{field}"))
            .collect::<Vec<_>>()
            .join(" || ")
    };
    let formats = any("self.artifacts", &FORMATS);
    let signed = any("self.artifacts.uki", &UKI_FORMATS);
    format!(
        "!(has(self.image) && has(self.image.ref) && self.image.ref != '') || \
         has(self.artifacts) && (has(self.artifacts.arch) || {formats} || \
         has(self.artifacts.uki) && ({signed}))"
    )
}

/// Unified kernel images, signed with your keys.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UkiSpec {
    /// Build an ISO: NAME-uki.iso.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub iso: bool,

    /// Build a container image for kairos-agent upgrade, not for a NodeOpUpgrade: NAME-uki.tar.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub container: bool,

    /// Build a directory with the EFI files: NAME-uki.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub efi: bool,

    /// Name of a volume in spec.volumes with the keys: PK.auth, KEK.auth, db.auth, db.key, db.pem
    /// and tpm2-pcr-private.pem. If not set: the keys that the controller is configured with.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub keys_volume: Option<String>,
}
