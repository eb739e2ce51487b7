//! Copies the bundles, the overlay and the release file changes onto the root file system.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use kairos_host::release::{KAIROS_RELEASE, OS_RELEASE};

use crate::plan::{Plan, paths, release};
use crate::worker::fs::{Layout, volume_content, with_path, write};
use crate::worker::root::Root;

/// Copies the bundles, then the overlay, and then sets the keys of `osRelease` and `kairosRelease`.
/// Lists what has changed in [`paths::CHANGED_FILES`], so that the image can get the same files as
/// a layer.
pub(crate) fn customize(layout: &Layout, plan: &Plan) -> Result<()> {
    let path = layout.path(paths::ROOT);
    let root = with_path("open", &path, Root::open(&path))?;
    let mut written = Vec::new();
    for index in 0..plan.bundles().len() {
        let bundle = layout.path(&paths::bundle(index));
        written.extend(copy_tree(&bundle, &root, Path::new(""))?);
    }
    if plan.files.overlay_rootfs_volume.is_some() {
        let overlay = volume_content(&layout.path(paths::ROOT_OVERLAY_VOLUME));
        written.extend(copy_tree(&overlay, &root, Path::new(""))?);
    }
    for (name, changes) in [
        (OS_RELEASE, release::os_release(&plan.files)?),
        (KAIROS_RELEASE, release::kairos_release(&plan.files)?),
    ] {
        let Some(changes) = changes else {
            continue;
        };
        let before = with_path("read", &path.join(name), root.read(name))?.unwrap_or_default();
        let text = changes.apply(&String::from_utf8_lossy(&before));
        with_path("write", &path.join(name), root.write(name, &text))?;
        written.push(with_path(
            "find",
            &path.join(name),
            root.resolve(Path::new(name)),
        )?);
    }
    // A layer needs the directories of its files, or they would get default owners and modes.
    let listed: BTreeSet<&Path> = written.iter().flat_map(|path| path.ancestors()).collect();
    let list: Vec<u8> = listed
        .iter()
        .map(|path| path.as_os_str().as_bytes())
        .filter(|path| !path.is_empty())
        .flat_map(|path| [path, b"\0"].concat())
        .collect();
    write(&layout.path(paths::CHANGED_FILES), list)
}

/// Copies everything in `source` to `target`, a directory of `root`. Returns where the copies are
/// after symlinks to directories, such as `lib -> usr/lib`, were followed.
pub(crate) fn copy_tree(source: &Path, root: &Root, target: &Path) -> Result<Vec<PathBuf>> {
    let resolved = with_path("find", target, root.resolve(target))?;
    let mut copies = Vec::new();
    for entry in with_path("read", source, std::fs::read_dir(source))? {
        let entry = with_path("read", source, entry)?;
        let from = entry.path();
        let to = resolved.join(entry.file_name());
        // Every ext4 volume has this directory.
        if to == Path::new("lost+found") {
            continue;
        }
        let metadata = with_path("read", &from, from.symlink_metadata())?;
        with_path("copy", &from, root.copy(&from, &metadata, &to))?;
        if metadata.is_dir() {
            copies.extend(copy_tree(&from, root, &to)?);
        }
        copies.push(to);
    }
    Ok(copies)
}
