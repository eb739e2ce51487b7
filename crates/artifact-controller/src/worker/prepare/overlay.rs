//! Assembles the files that AuroraBoot adds to an ISO. They may be large, so they go to the scratch
//! directory. The first step cannot do this, because it is unprivileged and may be unable to write
//! to the user's scratch volume.

use std::path::Path;

use anyhow::Result;
use api_types::text::decode;

use super::live_system;
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, create_directory, remove, with_path, write};
use crate::worker::report::suspicious;
use crate::worker::root::Root;

/// The file that replaces AuroraBoot's boot menu.
const GRUB_CONFIG: &str = "boot/grub2/grub.cfg";
/// GRUB's commands that load a system. The variable is a common way to choose among them.
const LOADERS: &str = "linux linuxefi linux16 $linux ${linux} chainloader multiboot multiboot2";
/// GRUB's commands that read other configs, which may be on the machine.
const INCLUDES: &str = "configfile source . blscfg";

/// Writes [`paths::ISO_OVERLAY`] and the live system's overlay. A GRUB config with a boot entry
/// replaces the menu, and that of the spec replaces one on the volume. Without an entry, GRUB would
/// stop at its prompt, so such a config goes to [`paths::GRUB_SETTINGS`]. Returns the warnings.
pub(crate) fn iso(layout: &Layout, plan: &Plan) -> Result<String> {
    live_system::write_overlay(layout, plan)?;
    let overlay = layout.path(paths::ISO_OVERLAY);
    copy_volume(layout, plan, &overlay)?;
    let path = overlay.join(GRUB_CONFIG);
    let on_volume = std::fs::read(&path).ok();
    remove(&path)?;
    let in_spec = plan.files.grub_config.as_ref();
    let in_spec = in_spec.map(|text| decode(text.as_bytes())).transpose()?;
    let mut settings = Vec::new();
    let mut has_entry = true;
    for config in on_volume.into_iter().chain(in_spec.map(String::into_bytes)) {
        let text = String::from_utf8_lossy(&config);
        if runs_any(&text, LOADERS) || runs_any(&text, INCLUDES) {
            has_entry = runs_any(&text, LOADERS);
            settings.clear();
            write(&path, &config)?;
        } else {
            settings.extend([&b"\n"[..], &config, b"\n"].concat());
        }
    }
    if !settings.is_empty() {
        write(&layout.path(paths::GRUB_SETTINGS), settings)?;
    }
    if has_entry {
        return Ok(String::new());
    }
    Ok(suspicious(
        "The GRUB config replaces the whole menu of the ISO, but has no boot entry of its own. \
         Check that a config that it loads has one.",
    ))
}

/// Returns a warning if the ISO is built, but our wrapper of xorriso has not found its menu.
pub(crate) fn unused_grub_settings(layout: &Layout) -> String {
    if !layout.path(paths::GRUB_SETTINGS).exists() {
        return String::new();
    }
    suspicious(
        "With this version of AuroraBoot, the GRUB settings could not be added to the default \
         menu. Write a complete grub.cfg.",
    )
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

/// Writes [`paths::UKI_OVERLAY`] and the live system's overlay.
pub(crate) fn signed_iso(layout: &Layout, plan: &Plan) -> Result<()> {
    live_system::write_overlay(layout, plan)?;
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
