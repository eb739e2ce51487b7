//! The names of the build steps, with the image and the privileges of each.

use strum::{EnumString, IntoStaticStr};

/// The name of a step, in the order in which the steps run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, EnumString, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum StepName {
    /// Writes the files that later steps read.
    Prepare,
    /// Pulls and unpacks the bundles, early, so that a wrong name costs no time.
    UnpackBundles,
    /// Builds the user's Dockerfile.
    BuildImage,
    /// Unpacks the image to the root file system.
    UnpackImage,
    /// Converts an image to a Kairos image.
    ConvertImage,
    /// Unpacks the converted image.
    UnpackConverted,
    /// Copies the bundles, the overlay and the release file changes onto the root file system.
    Customize,
    /// Builds an ISO.
    BuildIso,
    /// Extracts the files for network boot from the ISO.
    BuildNetboot,
    /// Builds the raw disk, from which all disk formats are made.
    BuildCloudImage,
    /// Builds signed images.
    BuildUki,
    /// Creates the container image from the customized root file system.
    PackImage,
    /// Moves the finished files to the volume, and reports them in its termination message.
    Collect,
    /// Pushes the image from the volume, and reports its digest in its termination message.
    PushImage,
}

/// The tool whose image a step runs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tool {
    /// Our own worker.
    Worker,
    /// AuroraBoot.
    AuroraBoot,
    /// buildah.
    Buildah,
}

/// The privileges of a step, as listed in docs/decisions/builds.md.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privileges {
    /// A non-root user without capabilities.
    None,
    /// Root that may write files of any owner.
    WriteFiles,
    /// Root that may create a root file system: owners, modes, devices, file capabilities.
    CreateRootfs,
    /// Root that may also mount and chroot, which a Dockerfile build needs.
    Chroot,
    /// A privileged container, because disk images are built on loop devices.
    Privileged,
}

impl StepName {
    /// Returns the name of the step's container.
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the tool whose image the step runs in.
    pub(crate) fn tool(self) -> Tool {
        match self {
            Self::Prepare | Self::Collect => Tool::Worker,
            Self::BuildImage | Self::ConvertImage | Self::PushImage => Tool::Buildah,
            _ => Tool::AuroraBoot,
        }
    }

    /// Returns the privileges of the step's container.
    pub(crate) fn privileges(self) -> Privileges {
        match self {
            Self::Prepare => Privileges::None,
            Self::Collect => Privileges::WriteFiles,
            Self::BuildImage | Self::ConvertImage | Self::PushImage => Privileges::Chroot,
            Self::BuildCloudImage => Privileges::Privileged,
            _ => Privileges::CreateRootfs,
        }
    }

    /// Returns `true` if the step accesses registries.
    pub(crate) fn accesses_registries(self) -> bool {
        matches!(
            self,
            Self::BuildImage
                | Self::UnpackImage
                | Self::ConvertImage
                | Self::PushImage
                | Self::UnpackBundles
        )
    }
}
