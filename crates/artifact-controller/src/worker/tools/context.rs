//! Hashes a build context, so that a build can tell whether it has changed.
//!
//! An importer rewrites the context for each build. The hash therefore ignores file timestamps, as
//! Docker's build cache does. It also leaves out what `.dockerignore` excludes by name, because
//! `.git` differs after each clone of the same commit. Files that only a wildcard excludes are
//! hashed: that may cause an unnecessary build, but never hides a change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use sha2::{Digest as _, Sha256};

use crate::worker::fs::{entries, with_path};
use crate::worker::output::checksum::Checksum;
use crate::worker::root::capabilities;

/// buildah reads the first of these files that the context has.
const IGNORE_FILES: [&str; 2] = [".containerignore", ".dockerignore"];

/// Returns a hash of the names, types, owners, permissions and contents of the files in a context.
/// Symlinks are not followed.
pub(crate) fn hash(context: &Path) -> Result<String> {
    let ignored = ignored_paths(context);
    let mut hasher = Sha256::new();
    let mut pending = sorted_paths(context)?;
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(context)?;
        // Always hash the ignore file itself, because it determines which files COPY sees.
        let is_ignore_file = IGNORE_FILES.iter().any(|known| name == Path::new(known));
        if !is_ignore_file && ignored.contains(name) {
            continue;
        }
        let metadata = with_path("read", &path, path.symlink_metadata())?;
        let mut data = Checksum::new();
        if metadata.is_dir() {
            pending.extend(sorted_paths(&path)?);
        } else if metadata.is_symlink() {
            data.update(
                with_path("read", &path, path.read_link())?
                    .as_os_str()
                    .as_bytes(),
            );
        } else if metadata.is_file() {
            let copied = File::open(&path).and_then(|mut open| io::copy(&mut open, &mut data));
            with_path("read", &path, copied)?;
        }
        // Each part has a fixed length, so that two contexts cannot give the same bytes.
        hasher.update(Sha256::digest(name.as_os_str().as_bytes()));
        for number in [metadata.mode(), metadata.uid(), metadata.gid()] {
            hasher.update(number.to_be_bytes());
        }
        hasher.update(Sha256::digest(capabilities(&path).unwrap_or_default()));
        hasher.update(data.finalize());
    }
    Ok(hex::encode(hasher.finalize()))
}

fn sorted_paths(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = entries(directory)?
        .into_iter()
        .map(|(_, path)| path)
        .collect();
    paths.sort();
    Ok(paths)
}

/// Returns the paths that the ignore file excludes by name. Returns none if the file contains a `!`
/// pattern, because that may re-include a file below any of them.
fn ignored_paths(context: &Path) -> BTreeSet<PathBuf> {
    let text = IGNORE_FILES
        .iter()
        .map(|name| context.join(name))
        .find(|path| path.is_file())
        .and_then(|path| fs::read_to_string(path).ok())
        .unwrap_or_default();
    if text.contains('!') {
        return BTreeSet::new();
    }
    text.lines()
        .filter(|line| !line.starts_with('#') && !line.contains(['*', '?', '[', '\\']))
        .map(|line| PathBuf::from(line.trim_matches('/')))
        .collect()
}
