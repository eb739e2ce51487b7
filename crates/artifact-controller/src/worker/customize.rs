//! Copies the user's files and release texts over the root file system.

use std::io;
use std::path::Path;

use anyhow::Result;

use super::fs::{Layout, file};
use super::root::Root;
use super::run::{command, read_output};
use crate::paths;
use crate::plan::Plan;
use crate::tools::tar;

/// Copies the files first, so that the texts in the spec take precedence.
pub(super) fn customize(layout: &Layout, plan: &Plan) -> Result<()> {
    let path = layout.path(paths::ROOT);
    if plan.files.overlay_rootfs_volume.is_some() {
        copy_files(&layout.path(paths::ROOT_OVERLAY_VOLUME), &path)?;
    }
    let root = file("open", &path, Root::open(&path))?;
    let (os, kairos) = (&plan.files.os_release, &plan.files.kairos_release);
    for (name, key, text) in [
        ("etc/os-release", "IMAGE_ID", os),
        ("etc/kairos-release", "KAIROS_VERSION", kairos),
    ] {
        let wanted = match text {
            None => continue,
            Some(text) if text.contains('=') => text.clone(),
            // The plan allows only words without characters that a shell would interpret.
            Some(word) => format!("{key}=\"{}\"", word.trim()),
        };
        let before = file("read", &path.join(name), root.read(name))?.unwrap_or_default();
        let text = with_keys(&String::from_utf8_lossy(&before), &wanted);
        file("write", &path.join(name), root.write(name, &text))?;
    }
    Ok(())
}

/// Copies the files of a volume over the root file system, with owners and permissions.
fn copy_files(volume: &Path, root: &Path) -> Result<()> {
    // In a ConfigMap or Secret, the kubelet has the files here, and links to them above.
    let data = volume.join("..data");
    let source = if data.exists() { &data } else { volume };
    let pack = tar::pack(&source.to_string_lossy());
    let unpack = tar::unpack(&root.to_string_lossy());
    let unpacking = |files| {
        let status = command(&unpack).stdin(files).status()?;
        let failed = || io::Error::other(format!("tar ended with {status}"));
        status.success().then_some(()).ok_or_else(failed)
    };
    let (unpacked, packed) = read_output(&pack, unpacking)?;
    file("copy files to", root, unpacked)?;
    packed
}

/// Sets the keys of `wanted` in `before`, and keeps the other keys: AuroraBoot needs some of them.
fn with_keys(before: &str, wanted: &str) -> String {
    let keys: Vec<&str> = wanted.lines().filter_map(key).collect();
    let is_kept = |line: &&str| key(line).is_none_or(|key| !keys.contains(&key));
    let lines = before.lines().filter(is_kept).chain(wanted.lines());
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Returns the key that a line of a release file sets.
fn key(line: &str) -> Option<&str> {
    let (key, _) = line.trim_start().split_once('=')?;
    (!key.starts_with('#')).then_some(key)
}
