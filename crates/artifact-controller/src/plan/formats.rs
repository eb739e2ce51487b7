//! The table of output formats. A new format needs a field in the spec that is listed in `FORMATS`,
//! and a variant with its row here.

use std::collections::BTreeSet;

use api_types::osartifact::ArtifactsSpec;
use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoEnumIterator as _};

use super::paths;
use super::step_name::StepName;

/// The kind of the signed files.
pub(crate) const UKI: &str = "uki";

/// An output format, in the order in which the status lists the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumIter, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Format {
    /// The container image itself.
    Image,
    /// An ISO.
    Iso,
    /// Kernel, initrd and root file system for network boot.
    Netboot,
    /// The iPXE script for network boot.
    NetbootScript,
    /// A raw disk image.
    CloudImage,
    /// The disk image for QEMU.
    Qcow2,
    /// The disk image for Azure.
    AzureImage,
    /// The disk image for Google Cloud.
    GceImage,
    /// A signed ISO for Trusted Boot.
    UkiIso,
    /// The container image that upgrades systems with Trusted Boot.
    UkiContainer,
    /// A directory with the signed EFI files and the configuration of their boot loader.
    UkiEfi,
}

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    /// `kind` of the files in the status, and the field of `nameOverride` and `resources` that
    /// applies to the format. Formats can share it.
    pub(crate) kind: &'static str,
    /// The steps that create the format from a root file system.
    pub(crate) steps: &'static [StepName],
    /// The files of the format.
    pub(crate) files: &'static [OutputFile],
}

/// A file that a build produces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OutputFile {
    /// The suffix of the file name.
    pub(crate) suffix: &'static str,
    /// Paths where the steps may leave the file; the first that exists is used. `*` is a wildcard.
    pub(crate) from: &'static [&'static str],
    /// The conversion on the way to the volume.
    pub(crate) encoding: Encoding,
}

/// The conversion of a file on its way to the volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// No conversion.
    Plain,
    /// From a raw disk to a qcow2 image.
    Qcow2,
    /// From a raw disk to a fixed VHD.
    Vhd,
    /// From a raw disk to an archive with `disk.raw`.
    GoogleCloud,
    /// No conversion of the files in a directory.
    Directory,
}

const fn row(kind: &'static str, steps: &'static [StepName], files: &'static [OutputFile]) -> Row {
    Row { kind, steps, files }
}

const fn output(
    suffix: &'static str,
    from: &'static [&'static str],
    encoding: Encoding,
) -> OutputFile {
    OutputFile {
        suffix,
        from,
        encoding,
    }
}

const fn file(suffix: &'static str, from: &'static [&'static str]) -> OutputFile {
    output(suffix, from, Encoding::Plain)
}

const fn disk(suffix: &'static str, encoding: Encoding) -> OutputFile {
    output(suffix, &["/build/scratch/disk/kairos-*.raw"], encoding)
}

const IMAGES: &[&str] = &[
    paths::PACKED_ARCHIVE,
    paths::CONVERTED_ARCHIVE,
    paths::BUILT_ARCHIVE,
];
const IMAGE: &[OutputFile] = &[file(".tar", IMAGES)];
const ISO: &[OutputFile] = &[file(".iso", &[paths::ISO_FILE])];
const NETBOOT: &[OutputFile] = &[
    file(".squashfs", &["/build/scratch/netboot/net.squashfs"]),
    file("-kernel", &["/build/scratch/netboot/net-kernel"]),
    file("-initrd", &["/build/scratch/netboot/net-initrd"]),
];
const NETBOOT_SCRIPT: &[OutputFile] = &[file(".ipxe", &[paths::NETBOOT_SCRIPT])];
const CLOUD_IMAGE: &[OutputFile] = &[disk(".raw", Encoding::Plain)];
const QCOW2: &[OutputFile] = &[disk(".qcow2", Encoding::Qcow2)];
const AZURE_IMAGE: &[OutputFile] = &[disk(".vhd", Encoding::Vhd)];
const GCE_IMAGE: &[OutputFile] = &[disk(".gce.tar.gz", Encoding::GoogleCloud)];
const UKI_ISO: &[OutputFile] = &[file(".iso", &["/build/scratch/uki/signed.iso"])];
const UKI_CONTAINER: &[OutputFile] = &[file(".tar", &["/build/scratch/uki/kairos-*.tar"])];
const UKI_EFI: &[OutputFile] = &[output("", &[paths::UKI_EFI], Encoding::Directory)];

impl Format {
    /// Returns the format's row of the table.
    pub(crate) const fn row(self) -> Row {
        const DISK: &[StepName] = &[StepName::BuildCloudImage];
        const SIGNED: &[StepName] = &[StepName::BuildUki];
        match self {
            Self::Image => row("image", &[], IMAGE),
            Self::Iso => row("iso", &[StepName::BuildIso], ISO),
            Self::Netboot => row(
                "netboot",
                &[StepName::BuildIso, StepName::BuildNetboot],
                NETBOOT,
            ),
            Self::NetbootScript => row("netboot", &[], NETBOOT_SCRIPT),
            Self::CloudImage => row("cloudImage", DISK, CLOUD_IMAGE),
            Self::Qcow2 => row("cloudImage", DISK, QCOW2),
            Self::AzureImage => row("azureImage", DISK, AZURE_IMAGE),
            Self::GceImage => row("gceImage", DISK, GCE_IMAGE),
            Self::UkiIso => row(UKI, SIGNED, UKI_ISO),
            Self::UkiContainer => row(UKI, SIGNED, UKI_CONTAINER),
            Self::UkiEfi => row(UKI, SIGNED, UKI_EFI),
        }
    }

    /// Returns the formats that a spec requests. The plan adds the image, depending on its source.
    pub(crate) fn requested(files: &ArtifactsSpec) -> Vec<Self> {
        let uki = files.uki.clone().unwrap_or_default();
        let is_requested = |format: &Self| match format {
            Self::Image => false,
            Self::Iso => files.iso,
            Self::Netboot => files.netboot,
            Self::NetbootScript => files.netboot && files.netboot_url.is_some(),
            Self::CloudImage => files.cloud_image,
            Self::Qcow2 => files.qcow2,
            Self::AzureImage => files.azure_image,
            Self::GceImage => files.gce_image,
            Self::UkiIso => uki.iso,
            Self::UkiContainer => uki.container,
            Self::UkiEfi => uki.efi,
        };
        Self::iter().filter(is_requested).collect()
    }
}

/// Returns the steps that make the files of these formats from the root file system.
pub(crate) fn output_steps(formats: &[Format]) -> BTreeSet<StepName> {
    formats
        .iter()
        .flat_map(|format| format.row().steps)
        .copied()
        .collect()
}

/// A file that a plan produces.
#[derive(Debug, Clone)]
pub(crate) struct PlannedFile {
    /// Its name in the volume.
    pub(crate) name: String,
    /// Its kind, as in [`Row`].
    pub(crate) kind: &'static str,
    /// Whether it can contain nothing from a Secret or a volume.
    pub(crate) is_public: bool,
    /// Its entry in the table.
    pub(crate) output: &'static OutputFile,
}

impl PlannedFile {
    /// Returns the name in the status. A directory has a slash at the end.
    pub(crate) fn listed_name(&self) -> String {
        let is_directory = self.output.encoding == Encoding::Directory;
        format!("{}{}", self.name, if is_directory { "/" } else { "" })
    }
}
