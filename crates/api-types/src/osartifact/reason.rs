//! Machine-readable reasons for the state of a build.

use strum::{Display, EnumIter, EnumString, IntoStaticStr};

/// The reason in the conditions of an OSArtifact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString, IntoStaticStr)]
pub enum BuildReason {
    /// No step has started yet.
    Pending,
    /// A step or an exporter is running.
    Running,
    /// The files are built, and every exporter has succeeded.
    Completed,
    /// The Go operator has finished the build, with or without success.
    Adopted,
    /// The build or an exporter has waited unusually long for something that may still arrive.
    Waiting,
    /// The API server rejects an object of the build because of Pod Security, a quota or a policy.
    PodRejected,
    /// An object that does not belong to the OSArtifact has a name that the build needs.
    NameTaken,
    /// The build was interrupted, for example by a drain of its node, and restarts.
    Interrupted,
    /// The spec is invalid. The message says how to correct it.
    InvalidSpec,
    /// A step has failed. The message names the step and the cause.
    BuildFailed,
    /// The build has waited too long for an image, a volume or space on a node.
    Stuck,
    /// An exporter has failed. The message names the exporter and the cause.
    ExportFailed,
}

impl BuildReason {
    /// Returns `true` if the reason needs an administrator's attention.
    pub fn is_problem(self) -> bool {
        match self {
            Self::Pending | Self::Running | Self::Completed | Self::Adopted => false,
            Self::Waiting
            | Self::PodRejected
            | Self::NameTaken
            | Self::Interrupted
            | Self::InvalidSpec
            | Self::BuildFailed
            | Self::Stuck
            | Self::ExportFailed => true,
        }
    }
}
