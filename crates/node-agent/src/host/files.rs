//! Reads, writes, removes and syncs files on the node.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use kairos_host::timeout::{SYNC_TIMEOUT, within};
use serde::de::DeserializeOwned;

/// The partition with the cloud configs, relative to the node's root.
pub(crate) const OEM: &str = "oem";
/// The persistent partition.
pub(crate) const PERSISTENT: &str = "usr/local";

/// Replaces a file so that a power failure never leaves it incomplete.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    write_with_mode(path, content, 0o666)
}

/// Like [`write_atomically`], for a binary that only root may run.
pub(crate) fn write_executable(path: &Path, content: &[u8]) -> io::Result<()> {
    write_with_mode(path, content, 0o700)
}

/// Like [`write_atomically`], for a file that only root may read.
pub(crate) fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    write_with_mode(path, content, 0o600)
}

fn write_with_mode(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let unfinished = path.with_added_extension("new");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(mode);
    replace_by(path, &unfinished, &options, |file| file.write_all(content))
}

/// Opens the file `unfinished`, lets `write_content` complete it, and renames it to `path`.
pub(crate) fn replace_by(
    path: &Path,
    unfinished: &Path,
    options: &OpenOptions,
    write_content: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let write = || {
        let mut file = options.open(unfinished)?;
        write_content(&mut file)?;
        file.sync_all()?;
        fs::rename(unfinished, path)
    };
    // Otherwise, the part that has fitted would keep the partition full.
    write().inspect_err(|_| drop(fs::remove_file(unfinished)))
}

/// Returns `None` if the file is missing. Fails if it exists, but cannot be read or parsed.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        json => Ok(Some(serde_json::from_slice(&json?)?)),
    }
}

/// Removes a file, unless it is missing.
pub(crate) fn remove_file(path: &Path) -> anyhow::Result<()> {
    unless_missing(fs::remove_file(path))
        .with_context(|| format!("failed to remove {}", path.display()))
}

/// Turns the removal of something that does not exist into a success.
pub(crate) fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Writes the cached data of the file system at `directory` to its disk, as far as that is possible
/// in time. Syncing all file systems would hang on an NFS volume whose server is out of reach,
/// which is just what a bad change of the network causes.
pub(crate) fn sync_file_system(directory: &Path) {
    let directory = directory.to_owned();
    let sync = move || Ok(rustix::fs::syncfs(File::open(directory)?)?);
    drop(within(SYNC_TIMEOUT, sync));
}
