//! Locates and locks the cache, which all checkouts of a user share.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::progress::with_progress;

/// Environment variable that changes the cache directory.
pub const CACHE_VARIABLE: &str = "KAIROS_E2E_CACHE";
/// Environment variable with a second cache, which is only read. Under sudo it is the cache of the
/// invoking user, so that root neither downloads its binaries again nor leaves files in it.
pub const READ_ONLY_CACHE_VARIABLE: &str = "KAIROS_E2E_READ_ONLY_CACHE";

/// Returns the directory of the cache, with binaries and the root file systems of nodes.
pub fn cache_directory() -> anyhow::Result<PathBuf> {
    let given = std::env::var_os(CACHE_VARIABLE)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from);
    let user = || {
        let absolute = |name: &str| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let base =
            absolute("XDG_CACHE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".cache")));
        base.map(|base| base.join("kairos-operator-e2e"))
    };
    let directory = given
        .or_else(user)
        .with_context(|| format!("no home directory to cache binaries in: set {CACHE_VARIABLE}"))?;
    fs::create_dir_all(&directory).with_context(|| {
        format!(
            "failed to create the cache directory {}",
            directory.display()
        )
    })?;
    // Commands such as apt do not resolve a relative path from the current directory.
    std::path::absolute(directory).context("failed to read the current directory")
}

/// Returns the absolute path of `entry` in the first cache that has it.
pub(super) fn find_cached(entry: &Path) -> anyhow::Result<Option<PathBuf>> {
    Ok(std::env::var_os(READ_ONLY_CACHE_VARIABLE)
        .map(PathBuf::from)
        .into_iter()
        .chain([cache_directory()?])
        .map(|cache| cache.join(entry))
        .find(|path| path.exists()))
}

/// Takes a lock in the cache directory. Dropping the file or exiting releases the lock.
pub(super) fn lock(path: &Path, name: &str) -> anyhow::Result<File> {
    let failed = || format!("failed to lock {}", path.display());
    let file = File::create(path).with_context(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
            let what = format!("waiting for another process that works on {name}");
            with_progress(&what, || file.lock()).with_context(failed)?;
            Ok(file)
        }
        Err(fs::TryLockError::Error(error)) => Err(error).with_context(failed),
    }
}
