//! File operations whose errors name the path, and the location of the build's files.

use std::collections::BTreeMap;
use std::fs::{DirEntry, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use serde::de::DeserializeOwned;

use crate::plan::{Plan, paths};

/// The directory that contains the fixed paths of [`crate::plan::paths`]: `/`, or another one in
/// tests.
pub(super) struct Layout(PathBuf);

impl Layout {
    pub(super) fn under(directory: impl Into<PathBuf>) -> Self {
        Self(directory.into())
    }

    /// Returns the location of an absolute path of [`crate::plan::paths`].
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.0.join(path.trim_start_matches('/'))
    }

    /// Reads the plan, which the first step has saved.
    pub(super) fn plan(&self) -> Result<Plan> {
        self.read_json(paths::PLAN)
    }

    /// Reads the values from a Secret that the Dockerfile contains, by name.
    pub(super) fn secret_values(&self) -> Result<BTreeMap<String, String>> {
        self.read_json(paths::SECRET_VALUES)
    }

    /// Returns the archive that the last of buildah's steps has written, if one has run.
    pub(super) fn built_archive(&self) -> Option<PathBuf> {
        [paths::CONVERTED_ARCHIVE, paths::BUILT_ARCHIVE]
            .into_iter()
            .map(|archive| self.path(archive))
            .find(|archive| archive.exists())
    }

    pub(super) fn read_json<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let path = self.path(path);
        let text = with_path("read", &path, std::fs::read(&path))?;
        let parsed = serde_json::from_slice(&text).map_err(io::Error::from);
        with_path("read", &path, parsed)
    }
}

/// Returns the directory with the files of a mounted volume. In a ConfigMap, Secret or projected
/// volume, the kubelet keeps them behind the symlink `..data`, and only symlinks at the top. In
/// other volumes anyone may have created that symlink, so it must not lead out of the volume.
pub(super) fn volume_content(volume: &Path) -> PathBuf {
    let data = volume.join("..data").canonicalize().ok();
    let data = data.filter(|data| volume.canonicalize().is_ok_and(|top| data.starts_with(top)));
    data.unwrap_or_else(|| volume.to_owned())
}

/// Empties a directory, which may be a mount point, or creates it as the current user. The owner
/// matters, because the directory may become the root directory of an image, and systemd does not
/// work if that is not owned by root.
pub(super) fn clear_directory(directory: &Path) -> Result<()> {
    create_directory(directory)?;
    for (_, path) in entries(directory)? {
        remove(&path)?;
    }
    set_mode(directory, 0o755)
}

/// Adds the attempted action and the path to an I/O error.
pub(super) fn with_path<T>(action: &str, path: &Path, result: io::Result<T>) -> Result<T> {
    result.map_err(|error| anyhow!("failed to {action} {}: {error}", path.display()))
}

/// Returns the names and paths of everything in a directory.
pub(super) fn entries(directory: &Path) -> Result<Vec<(String, PathBuf)>> {
    let named = |entry: DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        (name, entry.path())
    };
    let entries = std::fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| entry.map(named)).collect());
    with_path("read", directory, entries)
}

/// Reads a text file of the user. `name` stands for the file in the error about its encoding.
pub(super) fn read_text(path: &Path, name: &str) -> Result<String> {
    let bytes = with_path("read", path, std::fs::read(path))?;
    api_types::text::decode(&bytes).map_err(|error| anyhow!("failed to read {name}: {error}"))
}

/// Returns the content of each file of a mounted Secret by its key, without the symlinks that the
/// kubelet adds.
pub(super) fn secret_files(directory: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut values = BTreeMap::new();
    for (key, path) in entries(directory)? {
        if !key.starts_with("..") {
            values.insert(key, with_path("read", &path, std::fs::read(&path))?);
        }
    }
    Ok(values)
}

pub(super) fn create_directory(directory: &Path) -> Result<()> {
    with_path("create", directory, std::fs::create_dir_all(directory))
}

/// Writes a file, and creates its directory.
pub(super) fn write(path: &Path, text: impl AsRef<[u8]>) -> Result<()> {
    create_directory(path.parent().unwrap_or(path))?;
    with_path("write", path, std::fs::write(path, text))
}

/// Removes a file, or a directory with everything in it, if it exists.
pub(super) fn remove(path: &Path) -> Result<()> {
    let removed = match path.symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => std::fs::remove_dir_all(path),
        Ok(_) => std::fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    };
    with_path("remove", path, removed)
}

pub(super) fn set_mode(path: &Path, mode: u32) -> Result<()> {
    let result = std::fs::set_permissions(path, Permissions::from_mode(mode));
    with_path("change the mode of", path, result)
}
