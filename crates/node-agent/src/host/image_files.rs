//! Gives the previous image its files back after a fallback or a rollback.
//!
//! At each boot, Kairos copies directories such as `/etc/systemd` from the image to
//! `/usr/local/.state`, with `rsync --update`, and mounts the copies in their place. Suppose that
//! v2 has a bad drop-in for the kubelet. The node falls back to v1, but the drop-in stays, and so
//! the node is still lost.
//!
//! When an upgrade writes v2, [`ImageFiles::save`] therefore lists the files that Kairos is going
//! to add or replace, and saves the node's versions. In each boot of v1, a hook runs a copy of the
//! node agent, and [`ImageFiles::restore`] undoes that list.
//!
//! What must stay true:
//!
//! - A file is touched only while it has the content and the modification time of v2's file. A
//!   restored file no longer has them, so a restore can be interrupted and repeated.
//! - A file is deleted only if the list says that the node had none.
//! - No path on the node is resolved through a symlink.
//!
//! A saved file is a hard link. rsync replaces a file instead of writing into it, so the link keeps
//! the old content, owner, mode, extended attributes and time, and needs no further space.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use api_types::agent::IMAGE_FILES_DIRECTORY as DIRECTORY;
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::{BootLoader, ImageId, Slot, grub};
use kairos_host::root::HostRoot;
use ring::digest::{Context, SHA256};
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Stat, linkat, openat, openat2, readlinkat,
    renameat, statat, unlinkat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

use crate::host::files::{unless_missing, write_atomically};
use crate::host::hooks;
use crate::host::log::log;

/// Where Kairos keeps the persistent directories, such as `etc-systemd.bind`.
pub(super) const STATE: &str = "usr/local/.state";
const LIST: &str = "list.json";
/// The node's versions, with the same paths as in [`STATE`].
const SAVED: &str = "saved";
/// The files that were taken back, with the same paths as in [`STATE`].
const REJECTED: &str = "rejected";
const AGENT: &str = "node-agent";
pub(super) const HOOK: &str = "95_image_files.yaml";
/// Maximum size of the files that are kept for one persistent directory.
const MAX_BYTES: u64 = 64_000_000;
/// The size with which a smaller file counts, so that the number of files is bounded too.
const MIN_FILE_BYTES: u64 = 4096;

#[derive(Debug, Serialize, Deserialize)]
struct List {
    /// The ID of the previous image.
    passive: Vec<u8>,
    files: Vec<ImageFile>,
}

/// A file or a symlink that Kairos is going to copy from the image.
#[derive(Debug, Serialize, Deserialize)]
struct ImageFile {
    /// Relative to [`STATE`]. It need not be UTF-8.
    path: OsString,
    content: Content,
    /// Seconds since 1970. The file system of a slot may store no fractions.
    modified: i64,
    before: Before,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    Sha256(Vec<u8>),
    Symlink(Vec<u8>),
    Other,
}

/// What the node had in the place of an image's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Before {
    Nothing,
    Saved,
}

/// The files that a node keeps for its previous image.
pub(crate) struct ImageFiles<'a> {
    host: &'a HostRoot,
    /// Tests cut the power or fill the disk here.
    before_write: &'a dyn Fn() -> io::Result<()>,
}

impl<'a> ImageFiles<'a> {
    pub(crate) fn new(host: &'a HostRoot) -> Self {
        Self {
            host,
            before_write: &|| Ok(()),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.host.join(DIRECTORY).join(name)
    }

    fn write<T, E>(&self, write: impl FnOnce() -> Result<T, E>) -> io::Result<T>
    where
        io::Error: From<E>,
    {
        (self.before_write)()?;
        Ok(write()?)
    }

    /// Replaces the list with one for the image at `image`, and installs the hook with a copy of
    /// the binary `agent`. Returns each directory that is left out, with the cause.
    pub(crate) fn save(
        &self,
        image: &Path,
        agent: &Path,
        passive: ImageId,
    ) -> anyhow::Result<Vec<String>> {
        let directory = self.host.join(DIRECTORY);
        hooks::remove(self.host, HOOK);
        // The list goes first and comes last, so that it never names a missing copy.
        self.write(|| unless_missing(fs::remove_file(self.path(LIST))))?;
        self.write(|| unless_missing(fs::remove_dir_all(&directory)))?;
        let persistent = persistent_directories(self.host);
        if persistent.is_empty() {
            return Ok(Vec::new());
        }
        self.write(|| fs::create_dir_all(directory.parent().unwrap_or(&directory)))?;
        self.write(|| DirBuilder::new().mode(0o700).create(&directory))?;
        let mut files = Vec::new();
        let mut left_out = Vec::new();
        for (name, mount_point) in persistent {
            let source = image.join(mount_point.trim_start_matches('/'));
            match self.save_directory(&source, &name) {
                Ok(found) => files.extend(found),
                Err(error) => {
                    left_out.push(format!("{mount_point} ({error:#})"));
                    drop(fs::remove_dir_all(self.path(SAVED).join(&name)));
                    drop(fs::remove_dir_all(self.path(REJECTED).join(&name)));
                }
            }
        }
        if !files.is_empty() {
            let passive = passive.0;
            let list = serde_json::to_vec(&List { passive, files })?;
            self.write(|| fs::copy(agent, self.path(AGENT)))?;
            self.write(|| write_atomically(&self.path(LIST), &list))?;
            self.write(|| hooks::install(self.host, HOOK, &hook()))?;
        }
        Ok(left_out)
    }

    /// Lists and saves what Kairos changes when it copies `source` to the directory `name`.
    fn save_directory(&self, source: &Path, name: &str) -> anyhow::Result<Vec<ImageFile>> {
        let mut files = Vec::new();
        if !source.is_dir() {
            return Ok(files);
        }
        let mut bytes = 0;
        for entry in WalkDir::new(source).min_depth(1) {
            let entry = entry?;
            let new = entry.metadata()?;
            if !new.is_file() && !new.is_symlink() {
                continue;
            }
            let path = Path::new(name).join(entry.path().strip_prefix(source)?);
            let old = NodeFile::find(self.host, &path)?;
            if old.as_ref().is_some_and(|old| old.survives(&new)) {
                continue;
            }
            let content = read_content(CWD, entry.path().as_os_str())?;
            if let Some(old) = &old
                && old.size() == new.len()
                && (new.is_symlink() || old.access() == (new.mode(), new.uid(), new.gid()))
                && old.content()? == content
            {
                continue;
            }
            // The node keeps its own version until a restore, and the image's version after it.
            let old_bytes = old.as_ref().map_or(0, NodeFile::size);
            bytes += new.len().max(old_bytes).max(MIN_FILE_BYTES);
            ensure!(bytes <= MAX_BYTES, "more than 64 MB");

            // The disk may be full by the time of the restore.
            self.create_parent(&self.path(REJECTED).join(&path))?;
            if let Some(old) = &old {
                let saved = self.path(SAVED).join(&path);
                self.create_parent(&saved)?;
                self.write(|| old.link_to(&saved))?;
            }
            files.push(ImageFile {
                path: path.into(),
                content,
                modified: new.mtime(),
                before: old.map_or(Before::Nothing, |_| Before::Saved),
            });
        }
        Ok(files)
    }

    fn create_parent(&self, file: &Path) -> io::Result<()> {
        self.write(|| fs::create_dir_all(file.parent().unwrap_or(file)))
    }

    /// Returns the list, if it was made for this previous image.
    fn list_for(&self, passive: Option<ImageId>) -> Option<List> {
        let list: List = serde_json::from_slice(&fs::read(self.path(LIST)).ok()?).ok()?;
        (list.passive == passive?.0).then_some(list)
    }

    /// Takes the listed files back, if the node has booted the image that the list was made for.
    /// A file that cannot be restored does not stop the others.
    pub(crate) fn restore(&self) -> anyhow::Result<()> {
        if Boot::read(self.host)?.state != BootState::Passive {
            return Ok(());
        }
        let list = self.list_for(grub::booted_passive_id(self.host));
        let mut result = Ok(());
        for file in list.iter().flat_map(|list| &list.files) {
            let restored = self.restore_file(file);
            let restored =
                restored.with_context(|| format!("failed to restore {}", file.path.display()));
            result = result.and(restored);
        }
        result
    }

    fn restore_file(&self, file: &ImageFile) -> io::Result<()> {
        let Some(current) = NodeFile::find(self.host, Path::new(&file.path))? else {
            return Ok(());
        };
        if current.stat.st_mtime != file.modified || current.content()? != file.content {
            return Ok(());
        }
        // The saved file stays, because the node may boot the newer image and fall back again.
        let replacement = self.path("replacement");
        if file.before == Before::Saved {
            self.write(|| unless_missing(fs::remove_file(&replacement)))?;
            self.write(|| fs::hard_link(self.path(SAVED).join(&file.path), &replacement))?;
        }
        // Bringing the node back matters more than this copy, because the slot has the file too.
        let rejected = self.path(REJECTED).join(&file.path);
        drop(self.write(|| current.link_to(&rejected)));
        let NodeFile { parent, name, .. } = &current;
        self.write(|| match file.before {
            Before::Saved => renameat(CWD, &replacement, parent, name),
            Before::Nothing => unlinkat(parent, name, AtFlags::empty()),
        })?;
        log(&format!("took back {}", file.path.display()));
        Ok(())
    }

    /// Returns a sentence about the files that the previous image has taken back, if there are any.
    pub(crate) fn describe_restored(&self, loader: &dyn BootLoader) -> Option<String> {
        let list = self.list_for(loader.image_id(Slot::Passive))?;
        let rejected = self.path(REJECTED);
        let count = list
            .files
            .iter()
            .filter(|file| rejected.join(&file.path).symlink_metadata().is_ok())
            .count();
        let files = match count {
            0 => return None,
            1 => "1 file of the newer image was".to_owned(),
            _ => format!("{count} files of the newer image were"),
        };
        Some(format!("{files} moved to {DIRECTORY}/{REJECTED}."))
    }
}

/// An entry below [`STATE`], with its open directory.
struct NodeFile {
    parent: OwnedFd,
    name: OsString,
    stat: Stat,
}

impl NodeFile {
    /// Returns `None` if nothing is at `path`, or if a symlink or a file is in the way.
    fn find(host: &HostRoot, path: &Path) -> io::Result<Option<Self>> {
        let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
            return Ok(None);
        };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let state = host.open_file(STATE, flags)?;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        let found = openat2(state, directory, flags, Mode::empty(), resolve).and_then(|parent| {
            let stat = statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
            let name = name.to_owned();
            Ok(Self { parent, name, stat })
        });
        match found {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    fn size(&self) -> u64 {
        self.stat.st_size.cast_unsigned()
    }

    fn access(&self) -> (u32, u32, u32) {
        (self.stat.st_mode, self.stat.st_uid, self.stat.st_gid)
    }

    /// Returns `true` if `rsync --update` keeps this entry, although the image has `new` there.
    fn survives(&self, new: &fs::Metadata) -> bool {
        let modified = self.stat.st_mtime;
        match FileType::from_raw_mode(self.stat.st_mode) {
            FileType::Directory => true,
            FileType::RegularFile if new.is_file() => {
                modified > new.mtime() || (modified == new.mtime() && self.size() == new.len())
            }
            _ => false,
        }
    }

    fn content(&self) -> io::Result<Content> {
        read_content(&self.parent, &self.name)
    }

    fn link_to(&self, link: &Path) -> Result<(), Errno> {
        linkat(&self.parent, &self.name, CWD, link, AtFlags::empty())
    }
}

fn read_content(parent: impl AsFd, name: &OsStr) -> io::Result<Content> {
    let stat = statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(match FileType::from_raw_mode(stat.st_mode) {
        FileType::Symlink => Content::Symlink(readlinkat(parent, name, [])?.into_bytes()),
        FileType::RegularFile => {
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let mut file = File::from(openat(parent, name, flags, Mode::empty())?);
            let mut hash = Context::new(&SHA256);
            let mut buffer = vec![0; 1 << 16];
            while let length @ 1.. = file.read(&mut buffer)? {
                hash.update(&buffer[..length]);
            }
            Content::Sha256(hash.finish().as_ref().to_vec())
        }
        _ => Content::Other,
    })
}

/// Returns the mount point of each directory in [`STATE`], by its name. Leaves out `/var`, where an
/// older manifest of k3s would downgrade an addon for the whole cluster.
fn persistent_directories(host: &HostRoot) -> BTreeMap<String, String> {
    let mounts = fs::read(host.join("proc/1/mountinfo")).unwrap_or_default();
    // Kairos mounts each directory before a Pod or a service can mount it again, so the first line
    // has to win.
    let mut directories: BTreeMap<String, String> = String::from_utf8_lossy(&mounts)
        .lines()
        .rev()
        .filter_map(|line| {
            let mut fields = line.split(' ').skip(3);
            let (_, name) = fields.next()?.split_once("/.state/")?;
            let is_whole = name.strip_suffix(".bind").is_some() && !name.contains('/');
            is_whole.then_some((name.to_owned(), fields.next()?.to_owned()))
        })
        .collect();
    directories.retain(|_, mount_point| !Path::new(mount_point).starts_with("/var"));
    directories
}

/// Returns the cloud config that runs the restore. `initramfs.before` is the first stage with the
/// persistent directories, and runs before systemd or another cloud config reads them.
fn hook() -> String {
    format!(
        "#cloud-config
name: Files of the previous image
stages:
  initramfs.before:
    - name: Take back the files of the newer image
      if: test -e /run/cos/passive_mode && test -e {DIRECTORY}/{LIST}
      commands:
        - {DIRECTORY}/{AGENT} restore-files
"
    )
}

#[cfg(test)]
mod tests;
