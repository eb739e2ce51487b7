//! Assembles the files that AuroraBoot adds to an ISO. They may be large, so they go to the scratch
//! directory. The first step cannot do this, because it is unprivileged and may be unable to write
//! to the user's scratch volume.

use std::path::Path;

use anyhow::Result;

use super::fs::{Layout, create_directory, remove, with_path, write};
use super::report::suspicious;
use super::root::Root;
use crate::plan::{Plan, paths};

/// The file that replaces AuroraBoot's boot menu.
const GRUB_CONFIG: &str = "boot/grub2/grub.cfg";
/// GRUB's commands that load a system. The variable is a common way to choose among them.
const LOADERS: &str = "linux linuxefi linux16 $linux ${linux} chainloader multiboot multiboot2";
/// GRUB's commands that read other configs, which may be on the machine.
const INCLUDES: &str = "configfile source . blscfg";

/// Writes [`paths::ISO_OVERLAY`]. The GRUB config of the spec replaces one on the volume. A config
/// that boots nothing is left out, because GRUB would stop at its prompt. Returns the warnings.
pub(super) fn iso(layout: &Layout, plan: &Plan) -> Result<String> {
    let overlay = layout.path(paths::ISO_OVERLAY);
    copy_volume(layout, plan, &overlay)?;
    let path = overlay.join(GRUB_CONFIG);
    let may_boot = |config: &str| runs_any(config, LOADERS) || runs_any(config, INCLUDES);
    let mut ignored = Vec::new();
    match &plan.files.grub_config {
        Some(config) if may_boot(config) => write(&path, config)?,
        Some(_) => ignored.push("grubConfig"),
        None => {}
    }
    let mut warnings = String::new();
    if let Ok(config) = std::fs::read(&path) {
        let config = String::from_utf8_lossy(&config);
        if !may_boot(&config) {
            remove(&path)?;
            ignored.push("The grub.cfg of the ISO overlay");
        } else if !runs_any(&config, LOADERS) {
            warnings += &suspicious(
                "The GRUB config replaces the whole menu of the ISO, but has no boot entry of its \
                 own. Check that a config that it loads has one.",
            );
        }
    }
    let menu = if path.exists() {
        "the menu of its overlay"
    } else {
        "the default menu"
    };
    for config in ignored {
        warnings += &suspicious(&format!(
            "{config} has no boot entry, so its settings have no effect. The ISO keeps {menu}. \
             Write a complete grub.cfg, or remove it."
        ));
    }
    Ok(warnings)
}

/// Returns `true` if a GRUB config has one of these commands, which spaces separate.
fn runs_any(config: &str, commands: &str) -> bool {
    config
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .flat_map(|line| line.split(';'))
        .flat_map(|part| part.split(" {"))
        .filter_map(|command| {
            command
                .split_whitespace()
                .find(|word| !matches!(*word, "if" | "then" | "else" | "do"))
        })
        .any(|command| commands.split(' ').any(|known| known == command))
}

/// Writes [`paths::UKI_OVERLAY`].
pub(super) fn signed_iso(layout: &Layout, plan: &Plan) -> Result<()> {
    let overlay = layout.path(paths::UKI_OVERLAY);
    copy_volume(layout, plan, &overlay)?;
    // Older versions of `build-uki` have no flag for the cloud config.
    if plan.files.cloud_config_ref.is_some() {
        let config = std::fs::read(layout.path(paths::CLOUD_CONFIG))?;
        write(&overlay.join("config.yaml"), config)?;
    }
    Ok(())
}

/// Copies the user's ISO overlay to this directory. Symlinks are followed, because a ConfigMap
/// volume contains only symlinks. They are resolved within the volume, so that they cannot reach
/// the Secrets that this container mounts.
fn copy_volume(layout: &Layout, plan: &Plan, directory: &Path) -> Result<()> {
    create_directory(directory)?;
    if plan.files.overlay_iso_volume.is_some() {
        let path = layout.path(paths::ISO_OVERLAY_VOLUME);
        let volume = with_path("open", &path, Root::open(&path))?;
        copy_files(&volume, Path::new("."), directory)?;
    }
    Ok(())
}

fn copy_files(volume: &Root, source: &Path, target: &Path) -> Result<()> {
    for name in with_path("read the ISO overlay's", source, volume.names(source))? {
        // Skip the kubelet's own directories, and the directory that every ext4 volume has.
        if name.as_encoded_bytes().starts_with(b"..") || name == "lost+found" {
            continue;
        }
        let from = source.join(&name);
        let to = target.join(&name);
        if volume.is_directory(&from) {
            create_directory(&to)?;
            copy_files(volume, &from, &to)?;
        } else {
            with_path("copy the ISO overlay's", &from, volume.extract(&from, &to))?;
        }
    }
    Ok(())
}
