//! Copies the overlay and the release file changes onto the root file system.

use std::path::Path;

use anyhow::Result;

use super::fs::{Layout, file, volume_content};
use super::root::Root;
use crate::paths;
use crate::plan::Plan;

/// Copies the overlay first, so that `osRelease` and `kairosRelease` take precedence.
pub(super) fn customize(layout: &Layout, plan: &Plan) -> Result<()> {
    let path = layout.path(paths::ROOT);
    let root = file("open", &path, Root::open(&path))?;
    if plan.files.overlay_rootfs_volume.is_some() {
        let overlay = volume_content(&layout.path(paths::ROOT_OVERLAY_VOLUME));
        copy_overlay(&overlay, &root, Path::new(""))?;
    }
    let files = &plan.files;
    for (name, key, text) in [
        ("etc/os-release", "IMAGE_ID", &files.os_release),
        (
            "etc/kairos-release",
            "KAIROS_VERSION",
            &files.kairos_release,
        ),
    ] {
        let changes = match text {
            None => continue,
            Some(text) if text.contains('=') => text.clone(),
            // The plan allows only words without characters that a shell would interpret.
            Some(word) => format!("{key}=\"{}\"", word.trim()),
        };
        let before = file("read", &path.join(name), root.read(name))?.unwrap_or_default();
        let text = with_keys(&String::from_utf8_lossy(&before), &changes);
        file("write", &path.join(name), root.write(name, &text))?;
    }
    Ok(())
}

/// Copies everything in `source` to `target`, a directory of the root file system.
fn copy_overlay(source: &Path, root: &Root, target: &Path) -> Result<()> {
    for entry in file("read", source, std::fs::read_dir(source))? {
        let entry = file("read", source, entry)?;
        let from = entry.path();
        let to = target.join(entry.file_name());
        // Every ext4 volume has this directory.
        if to == Path::new("lost+found") {
            continue;
        }
        let metadata = file("read", &from, from.symlink_metadata())?;
        file("copy the overlay's", &to, root.copy(&from, &metadata, &to))?;
        if metadata.is_dir() {
            copy_overlay(&from, root, &to)?;
        }
    }
    Ok(())
}

/// Sets the keys of `changes` in `before`, and keeps the other keys: AuroraBoot needs some of them.
fn with_keys(before: &str, changes: &str) -> String {
    let keys: Vec<&str> = changes.lines().filter_map(key).collect();
    let is_kept = |line: &&str| key(line).is_none_or(|key| !keys.contains(&key));
    before
        .lines()
        .filter(is_kept)
        .chain(changes.lines())
        .flat_map(|line| [line, "\n"])
        .collect()
}

/// Returns the key that a line of a release file sets.
fn key(line: &str) -> Option<&str> {
    let (key, _) = line.trim_start().split_once('=')?;
    (!key.starts_with('#')).then_some(key)
}
