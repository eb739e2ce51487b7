//! Accesses files of a root file system from somebody else's image. Links are followed below that
//! root, so they never lead outside.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::path::Path;

use node_agent::host::open_in_root;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;

/// Limit of bytes to read: release files, and headers of programs.
const MAX_BYTES: u64 = 1 << 20;

/// An open root directory.
pub(super) struct Root(OwnedFd);

impl Root {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(openat(CWD, path, flags, Mode::empty())?))
    }

    /// Returns the beginning of a file, or `None` if it does not exist.
    pub(super) fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK;
        let opened = match open_in_root(&self.0, Path::new(path), flags, Mode::empty()) {
            Err(Errno::NOENT) => return Ok(None),
            opened => opened?,
        };
        let file = File::from(opened);
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("not an ordinary file"));
        }
        let mut bytes = Vec::new();
        file.take(MAX_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    /// Writes a file. Follows links inside the root.
    pub(super) fn write(&self, path: &str, text: &str) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NONBLOCK;
        let mode = Mode::from_raw_mode(0o644);
        let opened = open_in_root(&self.0, Path::new(path), flags, mode)?;
        File::from(opened).write_all(text.as_bytes())
    }
}

/// Reports whether a root file system is a Kairos system. kairos-init writes a release file; older
/// images only have a key in os-release.
pub(super) fn is_kairos(path: &Path) -> io::Result<bool> {
    let root = Root::open(path)?;
    let has = |file: &str, key: &str| -> io::Result<bool> {
        let text = root.read(file)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        Ok(text.lines().any(|line| line.trim_start().starts_with(key)))
    };
    Ok(has("etc/kairos-release", "KAIROS_")? || has("etc/os-release", "KAIROS_VERSION=")?)
}
