//! Gives the previous image its files back after a fallback or a rollback.
//!
//! At each boot, Kairos copies directories such as `/etc/systemd` from the image to
//! `/usr/local/.state`, with `rsync --update`, and mounts the copies in their place. Suppose that
//! v2 has a bad drop-in for the kubelet. The node falls back to v1, but the drop-in stays, and so
//! the node is still lost.
//!
//! Before an upgrade writes v2, [`ImageFiles::save`] therefore lists the files that Kairos is going
//! to add or replace, and saves the node's versions. In each boot of v1, a hook runs a copy of the
//! node agent, and [`ImageFiles::restore`] undoes that list.
//!
//! The write may fail, and the power may fail just after it. So the new list stays beside that of
//! the last upgrade until [`ImageFiles::commit`], and each applies only to its own previous image.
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

mod shipped;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use api_types::agent::IMAGE_FILES_DIRECTORY as DIRECTORY;
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::systemd_boot::SystemdBoot;
use kairos_host::boot_loader::{BootLoader, ImageId, Slot, grub};
use kairos_host::root::HostRoot;
use ring::digest::{Context, SHA256};
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Stat, linkat, openat, openat2, readlinkat,
    renameat, statat, unlinkat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::host::cloud_config::hooks;
use crate::host::files::{read_json, unless_missing, write_atomically};
use crate::host::log::log;
use shipped::ShippedFile;
pub(crate) use shipped::Source;

/// Where Kairos keeps the persistent directories, such as `etc-systemd.bind`.
pub(in crate::host) const STATE: &str = "usr/local/.state";
/// Takes the place of [`DIRECTORY`] once the image is written.
const NEXT_DIRECTORY: &str = "/usr/local/.kairos/image-files.next";
const LIST: &str = "list.json";
/// The node's versions, with the same paths as in [`STATE`].
const SAVED: &str = "saved";
/// The files that were taken back, with the same paths as in [`STATE`].
const REJECTED: &str = "rejected";
const AGENT: &str = "node-agent";
pub(in crate::host) const HOOK: &str = "95_image_files.yaml";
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Copy)]
pub(crate) struct ImageFiles<'a> {
    host: &'a HostRoot,
    directory: &'static str,
    /// Tests cut the power or fill the disk here.
    before_write: &'a dyn Fn() -> io::Result<()>,
}

impl<'a> ImageFiles<'a> {
    pub(crate) fn new(host: &'a HostRoot) -> Self {
        Self {
            host,
            directory: DIRECTORY,
            before_write: &|| Ok(()),
        }
    }

    /// Returns the files for an image that may not be written yet.
    fn next(&self) -> Self {
        Self {
            directory: NEXT_DIRECTORY,
            ..*self
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.host.join(self.directory).join(name)
    }

    fn write<T, E>(&self, write: impl FnOnce() -> Result<T, E>) -> io::Result<T>
    where
        io::Error: From<E>,
    {
        (self.before_write)()?;
        Ok(write()?)
    }

    /// Makes a list for the new system, and installs the hook with a copy of the binary `agent`.
    /// `passive` is the image that the passive slot is going to hold. Returns each directory that
    /// is left out, with the cause.
    pub(crate) fn save(
        &self,
        source: Source<'_>,
        agent: &Path,
        passive: ImageId,
    ) -> anyhow::Result<Vec<String>> {
        let next = self.next();
        next.remove()?;
        let persistent = persistent_directories(self.host);
        if persistent.is_empty() {
            return Ok(Vec::new());
        }
        let roots: Vec<&Path> = persistent
            .values()
            .map(|mount_point| Path::new(mount_point.trim_start_matches('/')))
            .collect();
        let shipped = source.read(&roots)?;
        let directory = self.host.join(NEXT_DIRECTORY);
        self.write(|| fs::create_dir_all(directory.parent().unwrap_or(&directory)))?;
        self.write(|| DirBuilder::new().mode(0o700).create(&directory))?;
        let mut files = Vec::new();
        let mut left_out = Vec::new();
        for ((name, mount_point), root) in persistent.iter().zip(roots) {
            let in_directory = shipped.range(root.to_owned()..).map_while(|(path, file)| {
                Some((Path::new(name).join(path.strip_prefix(root).ok()?), file))
            });
            match next.save_directory(in_directory) {
                Ok(found) => files.extend(found),
                Err(error) => {
                    left_out.push(format!("{mount_point} ({error:#})"));
                    drop(fs::remove_dir_all(next.path(SAVED).join(name)));
                    drop(fs::remove_dir_all(next.path(REJECTED).join(name)));
                }
            }
        }
        let needs_hook = !files.is_empty();
        let passive = passive.0;
        let list = serde_json::to_vec(&List { passive, files })?;
        if needs_hook {
            self.write(|| fs::copy(agent, next.path(AGENT)))?;
        }
        self.write(|| write_atomically(&next.path(LIST), &list))?;
        if needs_hook {
            self.write(|| hooks::install(self.host, HOOK, &hook()))?;
        }
        Ok(left_out)
    }

    /// Lets the list of [`Self::save`] replace the earlier one, if it was made for `passive`, the
    /// image that the passive slot holds now.
    pub(crate) fn commit(&self, passive: Option<ImageId>) -> anyhow::Result<()> {
        let Some(list) = self.next().list_for(passive)? else {
            return Ok(());
        };
        self.remove()?;
        if list.files.is_empty() {
            hooks::remove(self.host, HOOK);
            return Ok(self.next().remove()?);
        }
        let [next, directory] = [NEXT_DIRECTORY, DIRECTORY].map(|path| self.host.join(path));
        Ok(self.write(|| fs::rename(next, directory))?)
    }

    /// The list goes first, so that it never names a missing copy.
    fn remove(&self) -> io::Result<()> {
        self.write(|| unless_missing(fs::remove_file(self.path(LIST))))?;
        self.write(|| unless_missing(fs::remove_dir_all(self.host.join(self.directory))))
    }

    /// Lists and saves what Kairos changes when it copies these files to their paths in [`STATE`].
    fn save_directory<'f>(
        &self,
        shipped: impl Iterator<Item = (PathBuf, &'f ShippedFile)>,
    ) -> anyhow::Result<Vec<ImageFile>> {
        let mut files = Vec::new();
        let mut bytes = 0;
        for (path, new) in shipped {
            let old = NodeFile::find(self.host, &path)?;
            if old.as_ref().is_some_and(|old| old.survives(new)) {
                continue;
            }
            if let Some(old) = &old
                && old.size() == new.size
                && (new.is_symlink() || old.access() == new.access)
                && old.content()? == new.content
            {
                continue;
            }
            // The node keeps its own version until a restore, and the image's version after it.
            let old_bytes = old.as_ref().map_or(0, NodeFile::size);
            bytes += new.size.max(old_bytes).max(MIN_FILE_BYTES);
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
                content: new.content.clone(),
                modified: new.modified,
                before: old.map_or(Before::Nothing, |_| Before::Saved),
            });
        }
        Ok(files)
    }

    fn create_parent(&self, file: &Path) -> io::Result<()> {
        self.write(|| fs::create_dir_all(file.parent().unwrap_or(file)))
    }

    /// Returns the list, if it was made for this previous image. Fails if it cannot be read.
    fn list_for(&self, passive: Option<ImageId>) -> anyhow::Result<Option<List>> {
        let list: Option<List> = read_json(&self.path(LIST))
            .with_context(|| format!("failed to read {}/{LIST}", self.directory))?;
        Ok(list.filter(|list| passive.is_some_and(|passive| list.passive == passive.0)))
    }

    /// Takes the listed files back, if the node has booted the image that the list was made for.
    /// A file that cannot be restored does not stop the others.
    pub(crate) fn restore(&self) -> anyhow::Result<()> {
        let boot = Boot::read(self.host)?;
        if boot.state != BootState::Passive {
            return Ok(());
        }
        let passive = if boot.is_trusted() {
            SystemdBoot::new(self.host).image_id(Slot::Passive)
        } else {
            grub::booted_passive_id(self.host)
        };
        let mut result = Ok(());
        for kept in [self.next(), *self] {
            let list = kept.list_for(passive.clone())?;
            for file in list.iter().flat_map(|list| &list.files) {
                let restored = kept
                    .restore_file(file)
                    .with_context(|| format!("failed to restore {}", file.path.display()));
                result = result.and(restored);
            }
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
        let passive = loader.image_id(Slot::Passive);
        [self.next(), *self]
            .iter()
            .find_map(|kept| match kept.list_for(passive.clone()) {
                Ok(list) => kept.describe(&list?),
                Err(error) => Some(format!("Files of the newer image may remain: {error:#}.")),
            })
    }

    fn describe(&self, list: &List) -> Option<String> {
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
        Some(format!("{files} moved to {}/{REJECTED}.", self.directory))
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
    fn survives(&self, new: &ShippedFile) -> bool {
        let modified = self.stat.st_mtime;
        match FileType::from_raw_mode(self.stat.st_mode) {
            FileType::Directory => true,
            FileType::RegularFile if !new.is_symlink() => {
                modified > new.modified || (modified == new.modified && self.size() == new.size)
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
            hash(File::from(openat(parent, name, flags, Mode::empty())?))?
        }
        _ => Content::Other,
    })
}

fn hash(mut file: impl Read) -> io::Result<Content> {
    let mut hash = Context::new(&SHA256);
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = file.read(&mut buffer)? {
        hash.update(&buffer[..length]);
    }
    Ok(Content::Sha256(hash.finish().as_ref().to_vec()))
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
      if: test -e /run/cos/passive_mode
      commands:
        - test ! -e {NEXT_DIRECTORY}/{AGENT} || {NEXT_DIRECTORY}/{AGENT} restore-files
        - test ! -e {DIRECTORY}/{AGENT} || {DIRECTORY}/{AGENT} restore-files
"
    )
}

#[cfg(test)]
mod tests;
