//! Detects which system a Kairos host has booted.

use strum::{AsRefStr, Display};

use crate::root::HostRoot;

/// The system that a host has booted. The names are the values of the label `kairos.io/boot-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, Display)]
#[strum(serialize_all = "lowercase")]
pub enum BootState {
    /// The active image, or a system that runs in memory.
    Active,
    /// The passive image, after a fallback or a rollback.
    Passive,
    /// The recovery image.
    Recovery,
    /// Live media or a network boot.
    LiveCd,
    /// There is no indication, or the marker files contradict each other.
    Unknown,
}

/// Substrings of the kernel command line and the boot state that each indicates. The first match
/// wins.
const COMMAND_LINE: [(&str, BootState); 10] = [
    ("COS_ACTIVE", BootState::Active),
    ("COS_PASSIVE", BootState::Passive),
    ("COS_RECOVERY", BootState::Recovery),
    ("COS_SYSTEM", BootState::Recovery),
    ("recovery-mode", BootState::Recovery),
    ("live:LABEL", BootState::LiveCd),
    ("live:CDLABEL", BootState::LiveCd),
    ("netboot", BootState::LiveCd),
    ("cOS/active.img", BootState::Active),
    ("cOS/passive.img", BootState::Passive),
];

/// Marker files that immucore writes. With Trusted Boot, all systems have the same command line.
const MARKERS: [(&str, BootState); 3] = [
    ("run/cos/active_mode", BootState::Active),
    ("run/cos/passive_mode", BootState::Passive),
    ("run/cos/recovery_mode", BootState::Recovery),
];

/// The current boot of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boot {
    /// The system that was booted.
    pub state: BootState,
    /// The kernel command line, without its final newline.
    pub command_line: String,
}

impl Boot {
    /// Reads the boot state and the kernel command line of `host`.
    ///
    /// # Errors
    ///
    /// Fails if `/proc/cmdline` exists, but cannot be read.
    pub fn read(host: &HostRoot) -> anyhow::Result<Self> {
        let command_line = host.read_text("proc/cmdline")?.unwrap_or_default();
        Ok(Self::new(&command_line, host))
    }

    /// Detects the boot state from this kernel command line, falling back to the marker files of
    /// `host`.
    pub fn new(command_line: &str, host: &HostRoot) -> Self {
        let state = match COMMAND_LINE
            .iter()
            .find(|(part, _)| command_line.contains(part))
        {
            // A system that runs in memory counts as active, wherever it was loaded from.
            _ if runs_in_memory(command_line) => BootState::Active,
            Some((_, state)) => *state,
            None => marked_state(host),
        };
        Self {
            state,
            command_line: command_line.trim_end().to_owned(),
        }
    }

    /// Returns `true` if the system was loaded into memory. Such a host may have no disk.
    pub fn runs_in_memory(&self) -> bool {
        runs_in_memory(&self.command_line)
    }

    /// Returns `true` if the host has booted a signed unified kernel image.
    pub fn is_trusted(&self) -> bool {
        self.command_line.contains("rd.immucore.uki")
    }
}

fn runs_in_memory(command_line: &str) -> bool {
    command_line
        .split_whitespace()
        .filter_map(|parameter| parameter.strip_prefix("kairos.ram"))
        .any(|suffix| suffix.is_empty() || suffix.starts_with(['=', '.']))
}

fn marked_state(host: &HostRoot) -> BootState {
    let mut marked = MARKERS.iter().filter(|(path, _)| host.exists(path));
    match (marked.next(), marked.next()) {
        (Some((_, state)), None) => *state,
        _ => BootState::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::root;

    #[test]
    fn command_line_overrides_marker_files() {
        let active = ("run/cos/active_mode", "");
        let passive = ("run/cos/passive_mode", "");
        for (command_line, markers, expected) in [
            ("rd.immucore.uki", &[passive][..], BootState::Passive),
            ("rd.immucore.uki", &[active, passive], BootState::Unknown),
            ("root=LABEL=COS_ACTIVE", &[passive], BootState::Active),
            ("cos-img/filename=/cOS/passive.img", &[], BootState::Passive),
            ("netboot kairos.ram\n", &[], BootState::Active),
            ("netboot kairos.ramnot=1", &[], BootState::LiveCd),
        ] {
            let (_directory, host) = root(markers);
            assert_eq!(
                Boot::new(command_line, &host).state,
                expected,
                "{command_line}"
            );
        }
    }
}
