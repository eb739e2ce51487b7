//! Reads the settings of the node that would redirect an upgrade: its cloud configs, which change
//! what `kairos-agent upgrade` writes, and the default entry of its GRUB.

use std::fs;
use std::path::Path;

use api_types::agent::UpgradeCode;
use kairos_host::boot_loader::grub;
use serde::Deserialize;
use walkdir::WalkDir;

use super::checks::{CheckResult, fatal};
use super::target::Target;

/// The directories that kairos-agent reads on an installed node. A later file overrides an earlier
/// one. This and the next constants follow `sdk/collector` of kairos-io/kairos.
const DIRECTORIES: [&str; 3] = ["etc/kairos", "usr/local/cloud-config", "oem"];
/// One of these must be among the first [`HEADER_LINES`] lines of a file.
const HEADERS: [&str; 3] = ["#cloud-config", "#kairos-config", "#node-config"];
const HEADER_LINES: usize = 10;
const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Deserialize)]
struct CloudConfig {
    upgrade: Settings,
}

#[derive(Deserialize)]
struct Settings {
    recovery: Option<bool>,
    /// The slot to write. It takes precedence over `recovery`.
    entry: Option<String>,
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
    // For each setting, the last file that has it, and whether it selects the recovery system.
    let mut by_flag = None;
    let mut by_entry = None;
    for file in files {
        let Some(settings) = read(file.path()) else {
            continue;
        };
        if let Some(recovery) = settings.recovery {
            by_flag = Some((file.path().to_owned(), recovery));
        }
        if let Some(entry) = settings.entry {
            by_entry = Some((file.into_path(), entry == "recovery"));
        }
    }
    let Some((path, true)) = by_entry.or(by_flag) else {
        return Ok(());
    };
    fatal(
        UpgradeCode::Redirected,
        format!(
            "/{} of the node makes kairos-agent write the recovery system instead of the active \
             one.",
            path.strip_prefix(&root).unwrap_or(&path).display()
        ),
        "Remove upgrade.recovery and upgrade.entry from that file, and retry.",
    )
}

/// Returns `None` if the file has no upgrade settings, or if kairos-agent ignores the file. Parse
/// errors are not logged, because they quote the file, which may contain passwords.
fn read(path: &Path) -> Option<Settings> {
    let is_yaml = matches!(path.extension()?.to_str()?, "yaml" | "yml");
    let file = path.metadata().ok()?;
    if !is_yaml || !file.is_file() || file.len() > MAX_FILE_BYTES {
        return None;
    }
    let text = fs::read_to_string(path).ok()?;
    text.lines()
        .take(HEADER_LINES)
        .find(|line| HEADERS.contains(&line.trim_end()))?;
    let config: CloudConfig = serde_saphyr::from_str(&text).ok()?;
    Some(config.upgrade)
}
