//! Reads and writes the root file system of an untrusted image, and reads overlay volumes. The
//! kernel resolves every path as if that root were `/`, so its symlinks never lead out of it.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kairos_host::root::open_in_root;
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Gid, Mode, OFlags, Uid, XattrFlags, chmodat, chownat, lgetxattr,
    mkdirat, mknodat, openat, setxattr, symlinkat, unlinkat,
};
use rustix::io::Errno;

/// Maximum number of bytes to read: release files and ELF headers are small.
const MAX_BYTES: u64 = 1 << 20;
/// The extended attribute with the capabilities of a file, which has at most 24 bytes.
const CAPABILITIES: &str = "security.capability";

/// An open root directory.
pub(super) struct Root(OwnedFd);

impl Root {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(openat(CWD, path, flags, Mode::empty())?))
    }

    /// Returns the beginning of a file, or `None` if it does not exist.
    pub(super) fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let file = match self.open_file(Path::new(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut bytes = Vec::new();
        file.take(MAX_BYTES).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    /// Returns the names of everything in a directory.
    pub(super) fn names(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY;
        let mut names = Vec::new();
        for entry in Dir::new(open_in_root(&self.0, directory, flags, Mode::empty())?)? {
            names.push(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned());
        }
        names.retain(|name| name != "." && name != "..");
        Ok(names)
    }

    pub(super) fn is_directory(&self, path: &Path) -> bool {
        self.open_directory(path).is_ok()
    }

    /// Copies a regular file with its permissions to `target`, which is outside the root.
    pub(super) fn extract(&self, path: &Path, target: &Path) -> io::Result<()> {
        let mut source = self.open_file(path)?;
        let mut copy = File::create(target)?;
        io::copy(&mut source, &mut copy)?;
        copy.set_permissions(source.metadata()?.permissions())
    }

    /// Writes a file. Follows symlinks inside the root.
    pub(super) fn write(&self, path: &str, text: &str) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NONBLOCK;
        let mode = Mode::from_raw_mode(0o644);
        let opened = open_in_root(&self.0, Path::new(path), flags, mode)?;
        File::from(opened).write_all(text.as_bytes())
    }

    /// Copies `source` to `target` with its owner, mode and capabilities; a directory without its
    /// content. An existing directory is kept as it is, also one behind a symlink. Anything else is
    /// replaced.
    pub(super) fn copy(&self, source: &Path, metadata: &Metadata, target: &Path) -> io::Result<()> {
        if metadata.is_dir() && self.is_directory(target) {
            return Ok(());
        }
        let parent = self.open_directory(target.parent().unwrap_or(Path::new("")))?;
        let name = target.file_name().unwrap_or_default();
        unlink(&parent, name)?;
        let private = Mode::from_raw_mode(0o700);
        let kind = FileType::from_raw_mode(metadata.mode());
        match kind {
            FileType::Directory => mkdirat(&parent, name, private)?,
            FileType::Symlink => symlinkat(source.read_link()?, &parent, name)?,
            FileType::RegularFile => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mut file = File::from(openat(&parent, name, flags, private)?);
                io::copy(&mut File::open(source)?, &mut file)?;
                file.set_modified(metadata.modified()?)?;
            }
            _ => mknodat(&parent, name, kind, private, metadata.rdev())?,
        }
        let user = Some(Uid::from_raw(metadata.uid()));
        let group = Some(Gid::from_raw(metadata.gid()));
        chownat(&parent, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?;
        if kind != FileType::Symlink {
            // Set the mode after the owner, because `chown` clears the setuid and setgid bits.
            let mode = Mode::from_raw_mode(metadata.mode());
            chmodat(&parent, name, mode, AtFlags::empty())?;
        }
        if kind == FileType::RegularFile
            && let Some(capabilities) = capabilities(source)
        {
            let copy = proc_path(&parent).join(name);
            setxattr(copy, CAPABILITIES, &capabilities, XattrFlags::empty())?;
        }
        Ok(())
    }

    /// Returns the path without symlinks, relative to the root, of an existing file or directory.
    pub(super) fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let path = Path::new(".").join(path);
        let opened = open_in_root(&self.0, &path, OFlags::PATH, Mode::empty())?;
        let resolved = proc_path(&opened).read_link()?;
        let relative = resolved.strip_prefix(proc_path(&self.0).read_link()?);
        relative.map(Path::to_owned).map_err(io::Error::other)
    }

    fn open_file(&self, path: &Path) -> io::Result<File> {
        // Opening a FIFO would block without NONBLOCK.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK;
        let file = File::from(open_in_root(&self.0, path, flags, Mode::empty())?);
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        Ok(file)
    }

    fn open_directory(&self, path: &Path) -> Result<OwnedFd, Errno> {
        let flags = OFlags::PATH | OFlags::DIRECTORY;
        open_in_root(&self.0, &Path::new(".").join(path), flags, Mode::empty())
    }
}

/// Returns the capabilities of a file, if it has any.
pub(super) fn capabilities(path: &Path) -> Option<Vec<u8>> {
    let mut value = [0; 24];
    let length = lgetxattr(path, CAPABILITIES, &mut value).ok()?;
    Some(value[..length].to_vec())
}

/// Returns the symlink through which the kernel shows an open file.
fn proc_path(file: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Removes a file, a symlink or an empty directory, if it exists.
fn unlink(parent: &OwnedFd, name: &OsStr) -> Result<(), Errno> {
    match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR) => unlinkat(parent, name, AtFlags::REMOVEDIR),
        result => result,
    }
}
