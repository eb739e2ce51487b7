//! The options that a step passes to `artifact-worker run`. Pure.

use strum::IntoStaticStr;

use super::tools::command_line::Argv;

/// An option, with its path if it takes one. Each variant is named after the field of `Run` in
/// `worker/tools/run.rs` that receives and documents it. A test there parses every variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[cfg_attr(test, derive(strum::EnumCount))]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum RunOption {
    UnlessKairos,
    IfExists(&'static str),
    Clear(&'static str),
    Remove(&'static str),
    LoopDevices,
    IsoOverlay,
    Hide(&'static str),
    OmitInstruction,
    Reuse(&'static str),
    RecordOrigin,
    CheckBundles,
    CheckSystem,
    Discard(&'static str),
    FinishWith(&'static str),
}

impl RunOption {
    /// Returns the option as command-line arguments.
    pub(crate) fn into_args(self) -> Argv {
        let name: &'static str = self.into();
        let flag = format!("--{name}");
        match self {
            Self::IfExists(path)
            | Self::Clear(path)
            | Self::Remove(path)
            | Self::Hide(path)
            | Self::Reuse(path)
            | Self::Discard(path)
            | Self::FinishWith(path) => vec![flag, path.to_owned()],
            Self::UnlessKairos
            | Self::LoopDevices
            | Self::IsoOverlay
            | Self::OmitInstruction
            | Self::RecordOrigin
            | Self::CheckBundles
            | Self::CheckSystem => vec![flag],
        }
    }
}
