//! Reads the settings of the node that would redirect an upgrade: its cloud configs, which change
//! what `kairos-agent upgrade` writes, and the default entry of its GRUB.

use std::fs;
use std::path::Path;

use api_types::agent::UpgradeCode;
use kairos_host::boot_loader::grub;
use kairos_host::cloud_config::{MAX_BYTES, has_agent_header, parse};
use serde::Deserialize;
use walkdir::WalkDir;

use super::checks::{CheckResult, fatal};
use super::target::Target;

/// The directories that kairos-agent reads on an installed node. A later file overrides an earlier
/// one. This follows `sdk/collector` of kairos-io/kairos.
const DIRECTORIES: [&str; 3] = ["etc/kairos", "usr/local/cloud-config", "oem"];

/// The section `upgrade` of a cloud config.
#[derive(Default, Deserialize)]
struct Settings {
    recovery: Option<bool>,
    /// The slot to write. It takes precedence over `recovery`.
    entry: Option<String>,
}

impl Settings {
    fn selects_recovery(&self) -> bool {
        match &self.entry {
            Some(entry) => entry == "recovery",
            None => self.recovery == Some(true),
        }
    }
}

/// Checks that GRUB would keep booting the new system. An upgrade changes only `/oem/grubenv`,
/// which another environment block can hide.
pub(super) fn boots_active(target: &Target<'_>) -> CheckResult {
    match grub::block_with_other_default(&target.node_root) {
        Ok(Some(block)) if block != grub::OEM_ENVIRONMENT => fatal(
            UpgradeCode::Redirected,
            format!("/{block} of the node makes GRUB boot a system other than the active one."),
            "Remove saved_entry from that file with grub2-editenv, and retry.",
        ),
        _ => Ok(()),
    }
}

/// Checks that kairos-agent would write the active system. Otherwise an image that has never booted
/// would replace the recovery system. Settings from a `config_url` are not seen.
pub(super) fn writes_active(target: &Target<'_>) -> CheckResult {
    let root = target.node_root.join("");
    let files = DIRECTORIES
        .iter()
        .flat_map(|directory| WalkDir::new(root.join(directory)).sort_by_file_name())
        .flatten();
    let name = |path: &Path| format!("/{}", path.strip_prefix(&root).unwrap_or(path).display());
    let mut merged = Settings::default();
    // For each setting, the last file that has it.
    let mut with_flag = None;
    let mut with_entry = None;
    for file in files {
        let Some(settings) = read(file.path()) else {
            return fatal(
                UpgradeCode::Redirected,
                format!(
                    "{} of the node is not a valid cloud config, and may make kairos-agent write \
                     the recovery system.",
                    name(file.path())
                ),
                "Correct or remove that file, and retry.",
            );
        };
        if settings.recovery.is_some() {
            merged.recovery = settings.recovery;
            with_flag = Some(name(file.path()));
        }
        if settings.entry.is_some() {
            merged.entry = settings.entry;
            with_entry = Some(name(file.path()));
        }
    }
    match with_entry.or(with_flag) {
        Some(file) if merged.selects_recovery() => fatal(
            UpgradeCode::Redirected,
            format!(
                "{file} of the node makes kairos-agent write the recovery system instead of the \
                 active one."
            ),
            "Remove upgrade.recovery and upgrade.entry from that file, and retry.",
        ),
        _ => Ok(()),
    }
}

/// Returns the settings that kairos-agent takes from a file, or `None` if they are unknown.
fn read(path: &Path) -> Option<Settings> {
    let Some(text) = read_text(path) else {
        return Some(Settings::default());
    };
    let parsed = parse(&text)
        .ok()
        .and_then(|config| Option::<Settings>::deserialize(&config["upgrade"]).ok());
    if let Some(settings) = parsed {
        return Some(settings.unwrap_or_default());
    }
    // kairos-agent uses a part of some invalid files, and no command of it shows which: in a Pod,
    // `config get` reads the Pod's own files. Both settings need these two words.
    let is_separator = |character: char| !character.is_alphanumeric() && !"-_".contains(character);
    let has_word = |wanted| text.split(is_separator).any(|word| word == wanted);
    (!has_word("upgrade") || !has_word("recovery")).then(Settings::default)
}

/// Returns `None` for a file that kairos-agent skips before it parses the text.
fn read_text(path: &Path) -> Option<String> {
    let is_yaml = path
        .extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml");
    let file = path.metadata().ok()?;
    if !is_yaml || !file.is_file() || file.len() > MAX_BYTES as u64 {
        return None;
    }
    // kairos-agent looks for the header in the bytes, so a byte order mark hides it.
    let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
    has_agent_header(&text).then_some(text)
}
