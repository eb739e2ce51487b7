//! Looks at the files of a built system, whether it is unpacked or not. A build that only produces
//! an image never unpacks it, so a [`Listing`] of its layers stands in for its root file system.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use kairos_host::release::{KAIROS_RELEASE, OS_RELEASE, Release};

use crate::worker::output::archive::read_layers;
use crate::worker::root::Root;

/// In a layer, the prefix of a name that deletes a file of the layers below.
const WHITEOUT: &str = ".wh.";
/// In a layer, the name that hides everything that the layers below have in its directory.
const OPAQUE: &str = ".wh..wh..opq";
/// The file name suffix of release files. A listing keeps the content of these files.
const RELEASE_SUFFIX: &str = "-release";
const MAX_RELEASE_BYTES: u64 = 64 << 10;
/// How many symlinks Linux follows in one path.
const MAX_SYMLINKS: usize = 40;

/// The files of a system. Paths are relative to its root, and symlinks are followed within it.
pub(crate) trait System {
    /// Returns `true` if the path exists, and is not a dangling symlink.
    fn exists(&self, path: &str) -> bool;

    /// Returns the names in a directory, or nothing if it cannot be read.
    fn file_names(&self, directory: &str) -> BTreeSet<String>;

    /// Returns the text of a release file, which is empty if it cannot be read.
    fn release_file(&self, path: &str) -> String;

    /// Returns `true` if this is a Kairos system.
    fn is_kairos(&self) -> bool {
        let [kairos, os] = [KAIROS_RELEASE, OS_RELEASE].map(|path| self.release_file(path));
        // kairos-init writes a release file. Older images have their version in os-release.
        Release::parse(&kairos).is_kairos() || Release::parse(&os).version().is_some()
    }
}

/// Returns `true` if a root file system is a Kairos system. A release file that cannot be read is
/// an error, because the image would otherwise be converted again.
pub(crate) fn is_kairos(path: &Path) -> io::Result<bool> {
    let root = Root::open(path)?;
    root.read(KAIROS_RELEASE)?;
    Ok(root.is_kairos() || root.read(OS_RELEASE).map(|_| false)?)
}

impl System for Root {
    fn exists(&self, path: &str) -> bool {
        self.resolve(Path::new(path)).is_ok()
    }

    fn file_names(&self, directory: &str) -> BTreeSet<String> {
        self.names(Path::new(directory))
            .unwrap_or_default()
            .iter()
            .map(|name| name.to_string_lossy().into_owned())
            .collect()
    }

    fn release_file(&self, path: &str) -> String {
        let content = self.read(path).ok().flatten().unwrap_or_default();
        String::from_utf8_lossy(&content).into_owned()
    }
}

/// The paths in an image, after all of its layers are applied. Paths compare by their components,
/// so the content of a directory directly follows the directory.
#[derive(Default)]
pub(crate) struct Listing(BTreeMap<PathBuf, Entry>);

enum Entry {
    Directory,
    Symlink(PathBuf),
    ReleaseFile(String),
    Other,
}

impl Listing {
    /// Lists the image that buildah has built, without the layers that the worker has added.
    pub(crate) fn from_archive(archive: &Path) -> io::Result<Self> {
        let mut listing = Self::default();
        read_layers(archive, |layer| listing.apply(layer))?;
        Ok(listing)
    }

    /// Applies a layer by the rules of the OCI image specification.
    fn apply(&mut self, layer: &mut dyn Read) -> io::Result<()> {
        // A whiteout does not affect its own layer, so the layer's files are added last.
        let mut added = Vec::new();
        for file in tar::Archive::new(layer).entries()? {
            let file = file?;
            let path: PathBuf = file
                .path()?
                .components()
                .filter(|part| matches!(part, Component::Normal(_)))
                .collect();
            let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
                continue;
            };
            let name = name.to_string_lossy().into_owned();
            if name == OPAQUE {
                self.remove(directory);
            } else if let Some(deleted) = name.strip_prefix(WHITEOUT) {
                self.remove(&directory.join(deleted));
            } else {
                let entry = Entry::read(file, &name)?;
                if !matches!(entry, Entry::Directory) {
                    self.remove(&path);
                }
                added.push((path, entry));
            }
        }
        self.0.extend(added);
        Ok(())
    }

    /// Returns the path itself and everything below it. A layer need not list its directories.
    fn tree<'a>(&'a self, top: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
        self.0
            .range(top.to_owned()..)
            .map(|(path, _)| path)
            .take_while(move |path| path.starts_with(top))
    }

    fn remove(&mut self, top: &Path) {
        let paths: Vec<PathBuf> = self.tree(top).cloned().collect();
        for path in paths {
            self.0.remove(&path);
        }
    }

    /// Returns the path without symlinks, or `None` if they form a loop.
    fn resolve(&self, path: &str) -> Option<PathBuf> {
        let mut resolved = PathBuf::new();
        let mut remaining = PathBuf::from(path);
        let mut followed = 0;
        loop {
            let mut parts = remaining.components();
            match parts.next() {
                None => return Some(resolved),
                Some(Component::Normal(name)) => resolved.push(name),
                Some(Component::ParentDir) => _ = resolved.pop(),
                Some(Component::RootDir) => resolved.clear(),
                Some(Component::CurDir | Component::Prefix(_)) => {}
            }
            let rest = parts.as_path();
            remaining = if let Some(Entry::Symlink(target)) = self.0.get(&resolved) {
                followed += 1;
                if followed > MAX_SYMLINKS {
                    return None;
                }
                resolved.pop();
                target.join(rest)
            } else {
                rest.to_owned()
            };
        }
    }
}

impl Entry {
    fn read(file: tar::Entry<'_, impl Read>, name: &str) -> io::Result<Self> {
        let kind = file.header().entry_type();
        Ok(if kind.is_dir() {
            Self::Directory
        } else if kind.is_symlink() {
            Self::Symlink(file.link_name()?.unwrap_or_default().into_owned())
        } else if name.ends_with(RELEASE_SUFFIX) {
            let mut content = Vec::new();
            file.take(MAX_RELEASE_BYTES).read_to_end(&mut content)?;
            Self::ReleaseFile(String::from_utf8_lossy(&content).into_owned())
        } else {
            Self::Other
        })
    }
}

impl System for Listing {
    fn exists(&self, path: &str) -> bool {
        self.resolve(path)
            .is_some_and(|path| self.tree(&path).next().is_some())
    }

    fn file_names(&self, directory: &str) -> BTreeSet<String> {
        let Some(directory) = self.resolve(directory) else {
            return BTreeSet::new();
        };
        self.tree(&directory)
            .filter_map(|path| path.strip_prefix(&directory).ok()?.iter().next())
            .map(|name| name.to_string_lossy().into_owned())
            .collect()
    }

    fn release_file(&self, path: &str) -> String {
        match self.resolve(path).and_then(|path| self.0.get(&path)) {
            Some(Entry::ReleaseFile(text)) => text.clone(),
            _ => String::new(),
        }
    }
}
