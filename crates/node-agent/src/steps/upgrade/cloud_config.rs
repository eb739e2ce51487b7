//! Reads the settings of the node that would redirect an upgrade: its cloud configs, which change
//! what `kairos-agent upgrade` writes, and the default entry of its GRUB.

use std::fs;
use std::path::Path;

use api_types::agent::UpgradeCode;
use api_types::text;
use kairos_host::boot_loader::grub;
use kairos_host::cloud_config::{MAX_BYTES, has_agent_header, parse};
use serde::Deserialize;
use serde_json::Value;
use walkdir::WalkDir;

use super::checks::{CheckResult, fatal};
use super::kairos_agent;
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
            return ask_agent(target, &name(file.path()));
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
        Some(file) if merged.selects_recovery() => redirected(&file),
        _ => Ok(()),
    }
}

/// Lets kairos-agent read the cloud configs, because it uses a part of some files with a mistake.
fn ask_agent(target: &Target<'_>, unreadable: &str) -> CheckResult {
    let printed = kairos_agent::upgrade_settings(target.commands);
    match printed.and_then(|text| settings(&parse(&text).ok()?)) {
        Some(settings) if settings.selects_recovery() => {
            redirected(&format!("{unreadable} or another cloud config"))
        }
        Some(_) => Ok(()),
        None => fatal(
            UpgradeCode::Redirected,
            format!(
                "{unreadable} of the node is not a valid cloud config, and kairos-agent does not \
                 tell which system it would write."
            ),
            "Correct or remove that file, and retry.",
        ),
    }
}

fn redirected(file: &str) -> CheckResult {
    fatal(
        UpgradeCode::Redirected,
        format!(
            "{file} of the node makes kairos-agent write the recovery system instead of the active \
             one."
        ),
        "Remove upgrade.recovery and upgrade.entry from that file, and retry.",
    )
}

/// Returns the settings that kairos-agent takes from a file, or `None` if they are unknown.
fn read(path: &Path) -> Option<Settings> {
    let is_yaml = path
        .extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml");
    if !is_yaml {
        return Some(Settings::default());
    }
    let file = path.metadata().ok()?;
    if !file.is_file() || file.len() > MAX_BYTES as u64 {
        return Some(Settings::default());
    }
    let bytes = fs::read(path).ok()?;
    // kairos-agent looks for the header in the bytes, so a byte order mark hides it.
    if !has_agent_header(&String::from_utf8_lossy(&bytes)) {
        return Some(Settings::default());
    }
    settings(&parse(&text::decode(&bytes).ok()?).ok()?["upgrade"])
}

fn settings(section: &Value) -> Option<Settings> {
    let settings = Option::<Settings>::deserialize(section).ok()?;
    Some(settings.unwrap_or_default())
}
