//! Opens host files below the host's root directory. The kernel resolves symlinks as if that
//! directory were `/` (`openat2`), so a symlink on the host cannot escape into this container.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat, openat2};
use rustix::io::Errno;

/// File with the boot ID. It is read through the `/proc` of the host, because the kubelet reports
/// that boot ID, and the `/proc` of a container may show another one.
const BOOT_ID: &str = "proc/sys/kernel/random/boot_id";
/// Maximum length of a boot ID, in bytes. A UUID has 36.
const MAX_BOOT_ID_BYTES: u64 = 128;
/// Maximum number of bytes read from a text file. Release files and command lines are far smaller.
const MAX_TEXT_BYTES: u64 = 65_536;
/// Maximum number of attempts to resolve a path. The kernel aborts an attempt if a rename or mount
/// happens concurrently anywhere on the machine.
const MAX_RESOLUTIONS: usize = 1000;

/// The root directory of the host.
#[derive(Debug)]
pub struct HostRoot {
    directory: OwnedFd,
    path: PathBuf,
}

impl HostRoot {
    /// Opens the host's root at `path`: its mount in this container, or `/proc/1/root`.
    ///
    /// # Errors
    ///
    /// Fails if `path` is not a directory that can be opened, or if the kernel is older than 5.6.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = openat(CWD, path, flags, Mode::empty())
            .with_context(|| format!("failed to open the host's root {}", path.display()))?;
        require_openat2(open_in_root(&directory, Path::new("."), flags, Mode::empty()).err())?;
        Ok(Self {
            directory,
            path: path.to_owned(),
        })
    }

    /// Returns a path of the host as this process sees it, for messages.
    pub fn display(&self, path: &str) -> String {
        self.path.join(path).display().to_string()
    }

    /// Returns the location of the host's `path` in this process, for writing it or passing it to a
    /// command. Unlike with the other methods, an absolute symlink in it escapes the host's root.
    pub fn join(&self, path: &str) -> PathBuf {
        self.path.join(path.trim_start_matches('/'))
    }

    /// Returns `true` if anything exists at `path`.
    pub fn exists(&self, path: &str) -> bool {
        self.open_file(path, OFlags::PATH).is_ok()
    }

    /// Reads the first 64 KiB of a text file, without NUL bytes. Returns `None` if `path` does not
    /// lead to a regular file.
    ///
    /// # Errors
    ///
    /// Fails if the file exists, but cannot be opened or read.
    pub fn read_text(&self, path: &str) -> anyhow::Result<Option<String>> {
        let failed = || format!("failed to read {}", self.display(path));
        // Opening a FIFO would block without NONBLOCK.
        let file = match self.open_file(path, OFlags::RDONLY | OFlags::NONBLOCK) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
            opened => File::from(opened.with_context(failed)?),
        };
        if !file.metadata().with_context(failed)?.is_file() {
            return Ok(None);
        }
        let mut content = Vec::new();
        file.take(MAX_TEXT_BYTES)
            .read_to_end(&mut content)
            .with_context(failed)?;
        content.retain(|byte| *byte != 0);
        Ok(Some(String::from_utf8_lossy(&content).into_owned()))
    }

    /// Returns `true` if a file system is known to be mounted read-write at `path`.
    pub fn is_mounted_writable(&self, path: &str) -> bool {
        let suffix = format!("/{path}");
        // Read bytes, because the path of another mount need not be UTF-8.
        let mounts = std::fs::read(self.join("proc/mounts")).unwrap_or_default();
        String::from_utf8_lossy(&mounts).lines().any(|mount| {
            let fields: Vec<&str> = mount.split(' ').collect();
            matches!(fields[..], [_, path, _, options, ..]
                if path.ends_with(&suffix) && options.starts_with("rw"))
        })
    }

    /// Reads the host's current boot ID.
    ///
    /// # Errors
    ///
    /// Fails if the host's `/proc` is not mounted, or if the ID is empty.
    pub fn boot_id(&self) -> anyhow::Result<String> {
        let failed = || format!("failed to read the boot ID from {}", self.display(BOOT_ID));
        let file = self
            .open_file(BOOT_ID, OFlags::RDONLY | OFlags::NONBLOCK)
            .with_context(failed)?;
        let mut text = String::new();
        File::from(file)
            .take(MAX_BOOT_ID_BYTES)
            .read_to_string(&mut text)
            .with_context(failed)?;
        let boot_id = text.trim();
        if boot_id.is_empty() {
            bail!(
                "failed to read the boot ID: {} is empty",
                self.display(BOOT_ID)
            );
        }
        Ok(boot_id.to_owned())
    }

    /// Opens `path`, which is relative to the host's root.
    ///
    /// # Errors
    ///
    /// Returns the error of [`open_in_root`].
    pub fn open_file(&self, path: &str, flags: OFlags) -> Result<OwnedFd, Errno> {
        open_in_root(&self.directory, Path::new(path), flags, Mode::empty())
    }
}

/// Fails if `error` shows that the kernel lacks `openat2`, because every file would then look
/// missing or unreadable. Other errors are reported later, when a file is opened.
fn require_openat2(error: Option<Errno>) -> anyhow::Result<()> {
    if error == Some(Errno::NOSYS) {
        bail!("the node needs Linux 5.6 or later, because its kernel has no openat2 system call");
    }
    Ok(())
}

/// Opens `path` as if the directory `root` were `/`, so that no symlink can escape it. A new file
/// gets the permissions in `mode`.
///
/// # Errors
///
/// Returns the error of openat2(2). That is `EAGAIN` if renames or mounts keep racing with it.
pub fn open_in_root(
    root: &OwnedFd,
    path: &Path,
    flags: OFlags,
    mode: Mode,
) -> Result<OwnedFd, Errno> {
    let flags = flags | OFlags::CLOEXEC;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    for _ in 0..MAX_RESOLUTIONS {
        match openat2(root, path, flags, mode, resolve) {
            Err(Errno::AGAIN) => {}
            result => return result,
        }
    }
    Err(Errno::AGAIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ubuntu 20.04 with FIPS has Linux 5.4 (kairos#1805).
    #[test]
    fn missing_openat2_names_minimum_kernel() {
        let error = require_openat2(Some(Errno::NOSYS)).unwrap_err();
        assert!(error.to_string().contains("Linux 5.6"), "{error}");
        require_openat2(Some(Errno::ACCESS)).unwrap();
    }
}
