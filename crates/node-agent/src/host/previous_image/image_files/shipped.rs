//! Reads the files that a new system has in the persistent directories.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::{Content, hash, read_content};
use crate::host::trusted_boot::pe::PeFile;

/// Where the files of a new system are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source<'a> {
    /// The root file system that kairos-agent copies.
    Directory(&'a Path),
    /// A verified UKI. Its files and their times may differ from those of the image around it.
    Uki(&'a PeFile),
}

/// A regular file or a symlink of a new system.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ShippedFile {
    pub(super) content: Content,
    pub(super) size: u64,
    /// The mode, the owner and the group.
    pub(super) access: (u32, u32, u32),
    pub(super) modified: i64,
}

impl ShippedFile {
    pub(super) fn is_symlink(&self) -> bool {
        matches!(self.content, Content::Symlink(_))
    }
}

/// Files by their paths, relative to the root of the system.
type Files = BTreeMap<PathBuf, ShippedFile>;

impl Source<'_> {
    /// Returns the files below these directories, which are relative to the root of the system.
    pub(super) fn read(self, directories: &[&Path]) -> anyhow::Result<Files> {
        match self {
            Self::Directory(root) => read_directories(root, directories),
            Self::Uki(uki) => Ok(read_archive(uki.system()?, directories)?),
        }
    }
}

fn read_directories(root: &Path, directories: &[&Path]) -> anyhow::Result<Files> {
    let entries = directories
        .iter()
        .map(|directory| root.join(directory))
        .filter(|directory| directory.is_dir())
        .flat_map(|directory| WalkDir::new(directory).min_depth(1));
    let mut files = Files::new();
    for entry in entries {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_file() || metadata.is_symlink() {
            let file = ShippedFile {
                content: read_content(CWD, entry.path().as_os_str())?,
                size: metadata.len(),
                access: (metadata.mode(), metadata.uid(), metadata.gid()),
                modified: metadata.mtime(),
            };
            files.insert(entry.path().strip_prefix(root)?.to_owned(), file);
        }
    }
    Ok(files)
}

fn read_archive(mut archive: impl Read, directories: &[&Path]) -> io::Result<Files> {
    let mut files = Files::new();
    // Of the hard links to a file, only one has the content, and that one may be anywhere.
    let mut links = Vec::new();
    let mut linked_contents = BTreeMap::new();
    loop {
        let mut reader = cpio::NewcReader::new(&mut archive)?;
        let entry = reader.entry().clone();
        if entry.is_trailer() {
            break;
        }
        let path = Path::new(
            entry
                .name()
                .trim_start_matches("./")
                .trim_start_matches('/'),
        );
        let is_wanted = directories
            .iter()
            .any(|directory| path.starts_with(directory) && path != *directory);
        let size = u64::from(entry.file_size());
        let content = match FileType::from_raw_mode(entry.mode()) {
            FileType::RegularFile if entry.nlink() > 1 => {
                let content = hash(&mut reader)?;
                if size > 0 {
                    linked_contents.insert(entry.ino(), (size, content.clone()));
                }
                links.push((path.to_owned(), entry.ino()));
                Some(content)
            }
            FileType::RegularFile if is_wanted => Some(hash(&mut reader)?),
            FileType::Symlink if is_wanted => {
                let mut target = Vec::new();
                reader.read_to_end(&mut target)?;
                // The kernel's own tool ends the target with a NUL byte.
                target.retain(|byte| *byte != 0);
                Some(Content::Symlink(target))
            }
            _ => None,
        };
        reader.finish()?;
        if is_wanted && let Some(content) = content {
            let file = ShippedFile {
                content,
                size,
                access: (entry.mode(), entry.uid(), entry.gid()),
                modified: entry.mtime().into(),
            };
            files.insert(path.to_owned(), file);
        }
    }
    for (path, inode) in links {
        if let Some((file, linked)) = files.get_mut(&path).zip(linked_contents.get(&inode)) {
            (file.size, file.content) = linked.clone();
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn archive_has_files_symlinks_and_hard_links() {
        let mut archive = Vec::new();
        for (name, mode, inode, count, content) in [
            ("etc/systemd", 0o040_755, 1, 2, ""),
            ("./etc/systemd/file", 0o100_640, 2, 1, "one"),
            ("etc/systemd/hard", 0o100_644, 3, 2, ""),
            ("etc/systemd/soft", 0o120_777, 4, 1, "file"),
            ("etc/systemd-other", 0o100_644, 5, 1, "other"),
            ("usr/hard", 0o100_644, 3, 2, "shared"),
        ] {
            let header = cpio::NewcBuilder::new(name)
                .mode(mode)
                .ino(inode)
                .nlink(count)
                .mtime(7);
            let mut writer = header.write(&mut archive, content.len().try_into().unwrap());
            writer.write_all(content.as_bytes()).unwrap();
            writer.finish().unwrap();
        }
        cpio::newc::trailer(&mut archive).unwrap();

        let file = |name: &str, content, size, mode| {
            let file = ShippedFile {
                content,
                size,
                access: (mode, 0, 0),
                modified: 7,
            };
            (Path::new("etc/systemd").join(name), file)
        };
        let expected = Files::from([
            file("file", hash(&b"one"[..]).unwrap(), 3, 0o100_640),
            file("hard", hash(&b"shared"[..]).unwrap(), 6, 0o100_644),
            file("soft", Content::Symlink(b"file".into()), 4, 0o120_777),
        ]);
        let found = read_archive(&archive[..], &[Path::new("etc/systemd")]);
        assert_eq!(found.unwrap(), expected);
    }
}
