//! Saves and restores files outside the saved directories, such as those in `/var/lib/rancher`.
//!
//! The persistent partition is too large to save, so this covers the files that the cloud configs
//! declare, and the SSH keys. Nobody knows a new cloud config until the command has written it, so
//! they are saved again as soon as the watchdog finds it, and before the stages of each boot. Only
//! the first state of a file counts.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use kairos_host::cloud_config::Step;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use walkdir::WalkDir;

use super::SAVED;
use crate::host::cloud_config::declared;
use crate::host::files::{OEM, remove_file};

/// The directory in [`SAVED`] for the copies, with their paths on the node.
const PRESENT: &str = "files";
/// Like [`PRESENT`], with an empty file for each one that the node has not had.
const ABSENT: &str = "absent";

/// Saves these files, or that they are missing. A file that fails does not stop the others.
pub(crate) fn save_declared(host: &HostRoot, commands: &Commands) -> anyhow::Result<()> {
    let steps = declared::all_steps(host)?
        .into_iter()
        .flat_map(|(_, steps)| steps);
    save_files_of(host, commands, steps)
}

/// Like [`save_declared`], for these steps, which need not be in a cloud config yet.
pub(crate) fn save_files_of(
    host: &HostRoot,
    commands: &Commands,
    steps: impl IntoIterator<Item = Step>,
) -> anyhow::Result<()> {
    let paths = steps
        .into_iter()
        .flat_map(|step| step.files)
        .map(|file| file.path)
        .chain(declared::authorized_keys(host)?.into_values());
    let save = |path: &Path| {
        let [present, absent] =
            [PRESENT, ABSENT].map(|tree| host.join(SAVED).join(tree).join(path));
        if present.exists() || absent.exists() {
            return Ok(());
        }
        let file = host.join("/").join(path);
        match file.symlink_metadata() {
            Ok(found) if found.is_file() => copy(commands, &file, &present),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_parent(&absent)?;
                Ok(fs::write(absent, "")?)
            }
            // yip cannot write such a file either.
            Ok(_) | Err(_) => Ok(()),
        }
    };
    let mut result = Ok(());
    for path in paths.filter_map(|path| persistent_path(host, &path)) {
        result =
            result.and(save(&path).with_context(|| format!("failed to save {}", path.display())));
    }
    result
}

/// Returns where the node keeps a file, relative to its root and without symlinks. Returns `None`
/// unless that outlasts a reboot, and is outside `/etc` and `/oem`, which are saved whole.
fn persistent_path(host: &HostRoot, path: &str) -> Option<PathBuf> {
    let file = host.join(path);
    let (existing, resolved) = file
        .ancestors()
        .find_map(|ancestor| Some((ancestor, ancestor.canonicalize().ok()?)))?;
    let mut relative = resolved
        .strip_prefix(host.join("/").canonicalize().ok()?)
        .ok()?
        .to_owned();
    relative.extend(file.strip_prefix(existing).ok()?);
    let is_plain = relative.iter().all(|part| part != "..");
    let is_persistent = declared::is_persistent(host, &resolved.metadata().ok()?);
    // Our hooks declare files in /run.
    let is_excluded = ["etc", OEM, "run"]
        .iter()
        .any(|top| relative.starts_with(top));
    (is_plain && is_persistent && !is_excluded).then_some(relative)
}

/// Puts the saved files back, and removes those that the node has not had.
pub(super) fn restore(host: &HostRoot, commands: &Commands) -> anyhow::Result<()> {
    let restore = |tree: &str, saved: &Path| {
        let path = saved.strip_prefix(host.join(SAVED).join(tree))?;
        let file = host.join("/").join(path);
        if tree == PRESENT {
            copy(commands, saved, &file)
        } else if file.is_file() {
            remove_file(&file)
        } else {
            Ok(())
        }
    };
    let mut result = Ok(());
    for tree in [ABSENT, PRESENT] {
        let directory = host.join(SAVED).join(tree);
        if !directory.exists() {
            continue;
        }
        for entry in WalkDir::new(directory) {
            result = result.and(match entry {
                Ok(entry) if entry.file_type().is_dir() => Ok(()),
                Ok(entry) => restore(tree, entry.path()),
                Err(error) => Err(error.into()),
            });
        }
    }
    result.context("failed to restore the files of a cloud config")
}

fn copy(commands: &Commands, from: &Path, to: &Path) -> anyhow::Result<()> {
    create_parent(to)?;
    super::copy(commands, Vec::new(), from, to)
}

fn create_parent(file: &Path) -> io::Result<()> {
    fs::create_dir_all(file.parent().unwrap_or(file))
}
