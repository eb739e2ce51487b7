//! One change of the EFI partition or of an EFI variable. Each is on the disk before the next one
//! starts, and no file is ever visible under its name while it is incomplete.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rustix::fs::{Advice, IFlags, fadvise, ioctl_setflags, syncfs};

/// The name of a file while it is being written. The next attempt overwrites a leftover.
pub(super) const TEMPORARY_FILE: &str = "incomplete.tmp";
const BUFFER_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Creates or replaces a file with a copy, which is verified before it gets its name.
    Copy {
        from: PathBuf,
        to: PathBuf,
    },
    /// Creates or replaces a file.
    Write {
        path: PathBuf,
        text: String,
    },
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    /// Removes a file, if it exists.
    Remove(PathBuf),
    RemoveVariable(PathBuf),
}

impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy { from, to } => {
                write!(formatter, "copy {} to {}", from.display(), to.display())
            }
            Self::Write { path, .. } => write!(formatter, "write {}", path.display()),
            Self::Rename { from, to } => {
                write!(formatter, "rename {} to {}", from.display(), to.display())
            }
            Self::Remove(path) | Self::RemoveVariable(path) => {
                write!(formatter, "remove {}", path.display())
            }
        }
    }
}

impl Change {
    pub(super) fn apply(&self) -> anyhow::Result<()> {
        let result = match self {
            Self::Copy { from, to } => replace(to, |temporary| copy(from, temporary)),
            Self::Write { path, text }
                if fs::read(path).is_ok_and(|old| old == text.as_bytes()) =>
            {
                Ok(())
            }
            Self::Write { path, text } => replace(path, |temporary| fs::write(temporary, text)),
            Self::Rename { from, to } => fs::rename(from, to).and_then(|()| sync(to)),
            Self::Remove(path) => remove(path).and_then(|()| sync(path)),
            Self::RemoveVariable(path) => {
                // efivarfs makes most variables immutable, so clear that flag first. If this fails,
                // the removal reports the error.
                drop(File::open(path).map(|file| ioctl_setflags(file, IFlags::empty())));
                remove(path)
            }
        };
        result.with_context(|| format!("failed to {self}"))
    }
}

fn replace(path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let temporary = path.with_file_name(TEMPORARY_FILE);
    if let Err(error) = write(&temporary).and_then(|()| File::open(&temporary)?.sync_all()) {
        // Remove the incomplete file, because it may have filled the partition.
        drop(fs::remove_file(&temporary));
        return Err(error);
    }
    rename_over(&temporary, path, sync)
}

/// Renames a file, and keeps the replaced file open until the rename is on the disk. FAT would
/// otherwise free its clusters at once, and a power failure could leave the only boot loader
/// pointing at them.
fn rename_over(from: &Path, to: &Path, sync: fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let _replaced = File::open(to);
    fs::rename(from, to)?;
    sync(to)
}

/// Copies a file, and reads the copy back from the disk to verify it. The copy can become the
/// host's only good system.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    // Do not use `fs::copy`, because it also sets permissions, which FAT rejects.
    let mut target = File::create(to)?;
    io::copy(&mut File::open(from)?, &mut target)?;
    target.flush()?;
    target.sync_all()?;
    fadvise(&target, 0, None, Advice::DontNeed)?;
    let files = [File::open(from)?, File::open(to)?];
    let mut buffers = [Vec::new(), Vec::new()];
    loop {
        for (file, buffer) in files.iter().zip(&mut buffers) {
            buffer.clear();
            file.take(BUFFER_BYTES).read_to_end(buffer)?;
        }
        let [original, copy] = &buffers;
        if original != copy {
            return Err(io::Error::other(
                "the disk returns other data than was written",
            ));
        }
        if original.is_empty() {
            return Ok(());
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Writes the directory of `path` and the rest of its file system to the disk. On FAT, only `fsync`
/// flushes the cache of the disk.
fn sync(path: &Path) -> io::Result<()> {
    let directory = File::open(path.parent().unwrap_or(path))?;
    syncfs(&directory)?;
    directory.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_file_stays_open_until_sync() {
        let directory = tempfile::tempdir().unwrap();
        let [new, old] = ["new", "old"].map(|name| directory.path().join(name));
        fs::write(&new, "new").unwrap();
        fs::write(&old, "old").unwrap();
        let synced = rename_over(&new, &old, |path| {
            let replaced = PathBuf::from(format!("{} (deleted)", path.canonicalize()?.display()));
            let is_open = fs::read_dir("/proc/self/fd")?
                .flatten()
                .any(|file| fs::read_link(file.path()).is_ok_and(|target| target == replaced));
            assert!(is_open);
            Ok(())
        });
        synced.unwrap();
    }
}
