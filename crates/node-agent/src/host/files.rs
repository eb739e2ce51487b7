//! Writes and removes files on the node.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use anyhow::Context as _;

/// Replaces a file so that a power failure never leaves it incomplete.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    let unfinished = path.with_added_extension("new");
    fs::write(&unfinished, content)?;
    File::open(&unfinished)?.sync_all()?;
    fs::rename(&unfinished, path)
}

/// Removes a file, unless it is missing.
pub(crate) fn remove_file(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("failed to remove {}", path.display())),
    }
}
