//! Takes back the files, time settings and SSH keys that an edit has dropped from a cloud config.
//!
//! Kairos only ever adds them, so on a persistent partition they would stay for ever. Before a
//! NodeConfig first declares such an *item*, its *original* is recorded: a copy of the file or the
//! line, or the fact that there was none. When no cloud config of the node declares the item any
//! more, the original comes back, unless something else has changed the item since.
//!
//! The originals belong to the node. If `a` replaces a file, `b` replaces it too, and both drop it,
//! the node gets the file from before `a`, and never the version of `a`.
//!
//! Through a symlink or a bind mount, two paths may lead to one file. Such *aliases* have the same
//! original, which comes back only when no cloud config declares either of them.
//!
//! An item without a record is from a file that was taken over, and is removed. If the image has
//! such a file, Kairos copies it back at the next boot.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, Metadata, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use kairos_host::cloud_config::{self, SshKey, Step};
use kairos_host::root::HostRoot;

use super::short_hash;
use crate::host::cloud_config::declared::{ORIGINALS, all_steps, authorized_keys, is_persistent};
use crate::host::files::{remove_file, replace_by, unless_missing};

/// The files to which yip writes time settings, in its present and in earlier versions.
const TIME_FILES: [&str; 2] = [
    "/etc/systemd/timesyncd.conf.d/10-yip.conf",
    "/etc/systemd/timesyncd.conf",
];
/// The extension of the empty record of an item that did not exist.
const ABSENT: &str = "absent";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    File(String),
    TimeSetting { file: &'static str, key: String },
    SshKey(SshKey),
}

/// What one step writes to an item.
struct Declaration {
    /// `None` unless it is literal.
    value: Option<Vec<u8>>,
    is_conditional: bool,
}

/// The device and the inode of a file.
type Inode = (u64, u64);
/// The last line with each item, for each [`Item::place`] that was read.
type KnownLines = BTreeMap<String, BTreeMap<Item, Vec<u8>>>;
type Declared = BTreeMap<Item, Vec<Declaration>>;

fn declared(steps: impl IntoIterator<Item = Step>) -> Declared {
    let mut items = Declared::new();
    for step in steps {
        // That stage runs in the initramfs, whose paths are not those of the node.
        if step.stage.starts_with("rootfs") {
            continue;
        }
        let files = step
            .files
            .into_iter()
            .map(|file| (Item::File(file.path), file.content));
        let settings = step.time_settings.into_iter().flat_map(|(key, value)| {
            TIME_FILES.map(|file| {
                let key = key.clone();
                (Item::TimeSetting { file, key }, Some(value.clone().into()))
            })
        });
        let keys = step
            .ssh_keys
            .into_iter()
            .map(|key| (Item::SshKey(key), None));
        for (item, value) in files.chain(settings).chain(keys) {
            items.entry(item).or_default().push(Declaration {
                value,
                is_conditional: step.is_conditional,
            });
        }
    }
    items
}

impl Item {
    /// Returns the name of the record of its original.
    fn record_name(&self) -> String {
        let (kind, id) = match self {
            Self::File(path) => ("file", path.clone()),
            Self::TimeSetting { file, key } => ("time", format!("{file} {key}")),
            Self::SshKey(SshKey { user, key }) => ("key", format!("{user} {key}")),
        };
        format!("{kind}-{}", short_hash(id.as_bytes()))
    }

    /// Returns what the items of one file have in common.
    fn place(&self) -> &str {
        match self {
            Self::File(path) => path,
            Self::TimeSetting { file, .. } => file,
            Self::SshKey(key) => &key.user,
        }
    }

    /// Returns the item that a line of this item's file has, and its value.
    fn parse_line<'a>(&self, line: &'a [u8]) -> Option<(Self, &'a str)> {
        let line = str::from_utf8(line).ok()?.trim();
        match self {
            Self::File(_) => None,
            Self::TimeSetting { file, .. } => {
                let (key, value) = line.split_once('=')?;
                let key = key.trim().to_owned();
                Some((
                    Self::TimeSetting { file, key },
                    value.trim().trim_matches(['`', '"']),
                ))
            }
            Self::SshKey(SshKey { user, .. }) => {
                let (user, key) = (user.clone(), line.to_owned());
                Some((Self::SshKey(SshKey { user, key }), line))
            }
        }
    }
}

/// The change of one cloud config on a node.
pub(super) struct Edit<'a> {
    host: &'a HostRoot,
    old: Declared,
    new: Declared,
    /// What the node's other cloud configs declare.
    others: BTreeSet<Item>,
    /// The `authorized_keys` of each user.
    key_files: BTreeMap<String, String>,
    /// The inode of each declared file that exists before the edit.
    inodes: BTreeMap<Item, Inode>,
}

impl<'a> Edit<'a> {
    pub(super) fn new(
        host: &'a HostRoot,
        path: &str,
        old: Option<&str>,
        new: Option<&str>,
    ) -> anyhow::Result<Self> {
        let [old, new] =
            [old, new].map(|text| declared(cloud_config::steps(path, text.unwrap_or_default())));
        let others: BTreeSet<Item> = all_steps(host)?
            .into_iter()
            .filter(|(other, _)| other != path)
            .flat_map(|(_, steps)| declared(steps).into_keys())
            .collect();
        let inode = |item: &Item| {
            let Item::File(path) = item else { return None };
            let file = host.join(path).metadata().ok()?;
            Some((item.clone(), (file.dev(), file.ino())))
        };
        Ok(Self {
            inodes: old
                .keys()
                .chain(new.keys())
                .chain(&others)
                .filter_map(inode)
                .collect(),
            host,
            old,
            new,
            others,
            key_files: authorized_keys(host)?,
        })
    }

    /// Records the originals of the items that the edit adds.
    pub(super) fn keep_originals(&self) -> anyhow::Result<()> {
        let mut directory = DirBuilder::new();
        directory.recursive(true).mode(0o700);
        let added = self.new.keys().filter(|item| !self.old.contains_key(item));
        let recorded = self.others.iter().filter(|other| self.has_record(other));
        let aliases = self.by_inode(self.old.keys().chain(recorded));
        let mut known = KnownLines::new();
        for item in added {
            // If nothing declares the item, a record is left over, and may be out of date.
            if self.others.contains(item) && self.has_record(item) {
                continue;
            }
            let record = self.record(item);
            let absent = record.with_extension(ABSENT);
            // The file then already has the content of a cloud config.
            let alias = self.inodes.get(item).and_then(|inode| aliases.get(inode));
            let mut keep = || {
                directory.create(self.host.join(ORIGINALS))?;
                unless_missing(fs::remove_file(&record))?;
                unless_missing(fs::remove_file(&absent))?;
                let has_original = match alias {
                    Some(alias) => if_exists(fs::hard_link(self.record(alias), &record))?.is_some(),
                    None => self.copy(item, &record, &mut known)?,
                };
                if !has_original {
                    fs::write(&absent, "")?;
                }
                io::Result::Ok(())
            };
            keep().with_context(|| format!("failed to keep an original in {ORIGINALS}"))?;
        }
        Ok(())
    }

    /// Returns `false` if the node does not have the item.
    fn copy(&self, item: &Item, record: &Path, known: &mut KnownLines) -> io::Result<bool> {
        let Some((file, metadata)) = self.file_of(item)? else {
            return Ok(false);
        };
        if let Item::File(_) = item {
            return replace(record, fs::File::open(file)?, &metadata).map(|()| true);
        }
        if !known.contains_key(item.place()) {
            let with_item = |line: &[u8]| Some((item.parse_line(line)?.0, line.to_vec()));
            let items = lines(&fs::read(file)?).filter_map(with_item).collect();
            known.insert(item.place().to_owned(), items);
        }
        let line = known.get(item.place()).and_then(|lines| lines.get(item));
        line.map_or(Ok(false), |line| {
            replace(record, line.as_slice(), &metadata).map(|()| true)
        })
    }

    /// Puts the originals of the dropped items back. Returns warnings about those that stay.
    pub(super) fn take_back_dropped(&self) -> anyhow::Result<Vec<String>> {
        let mut changed = Vec::new();
        let mut has_remote_keys = false;
        let kept = self.by_inode(self.new.keys().chain(&self.others));
        let mut rewritten = BTreeSet::new();
        for (item, declarations) in self.dropped() {
            if self
                .inodes
                .get(item)
                .is_some_and(|inode| kept.contains_key(inode))
            {
                continue;
            }
            let path = self.path_of(item).unwrap_or_default();
            let failed = || format!("failed to take back what was dropped from {path}");
            match item {
                Item::SshKey(key) if key.is_remote() => has_remote_keys = true,
                Item::File(_) => {
                    let outcome = self.take_back_file(item, declarations);
                    if outcome.with_context(failed)? == Outcome::Changed {
                        changed.push(path);
                    }
                }
                Item::TimeSetting { .. } | Item::SshKey(_) => {
                    if rewritten.insert(item.place()) {
                        self.take_back_lines(item).with_context(failed)?;
                    }
                }
            }
        }
        let files = changed.first().map(|path| {
            let (count, path) = (changed.len(), path.escape_debug());
            format!("Dropped files stay if they may have changed since: {path} ({count} in all).")
        });
        let keys = has_remote_keys.then(|| {
            "SSH keys that Kairos has downloaded stay in authorized_keys until you remove them."
                .to_owned()
        });
        Ok(files.into_iter().chain(keys).collect())
    }

    fn take_back_file(&self, item: &Item, declarations: &[Declaration]) -> io::Result<Outcome> {
        let Some((file, metadata)) = self.file_of(item)? else {
            return Ok(Outcome::Gone);
        };
        let mut is_as_declared = false;
        for declaration in declarations {
            is_as_declared |= match &declaration.value {
                Some(content) => {
                    metadata.len() == content.len() as u64 && fs::read(&file)? == *content
                }
                // The next boot would have overwritten any change.
                None => !declaration.is_conditional,
            };
        }
        match if_exists(fs::File::open(self.record(item)))? {
            Some(original) if is_as_declared => replace(&file, &original, &original.metadata()?)?,
            None if is_as_declared => fs::remove_file(file)?,
            // No step has run on this node, or an earlier attempt has put the original back.
            Some(original) if original.metadata()?.modified()? == metadata.modified()? => {}
            Some(_) | None => return Ok(Outcome::Changed),
        }
        Ok(Outcome::Gone)
    }

    /// Takes back all dropped lines in the file of this item.
    fn take_back_lines(&self, item: &Item) -> io::Result<()> {
        let Some((file, metadata)) = self.file_of(item)? else {
            return Ok(());
        };
        let before = fs::read(&file)?;
        let mut after = Vec::new();
        for line in lines(&before) {
            let parsed = item.parse_line(line);
            let Some((item, _)) = parsed.filter(|(item, value)| self.drops(item, value)) else {
                after.extend(line);
                continue;
            };
            if let Some(original) = if_exists(fs::read(self.record(&item)))? {
                after.extend([original.trim_ascii_end(), b"\n"].concat());
            }
        }
        if after != before {
            replace(&file, after.as_slice(), &metadata)?;
        }
        Ok(())
    }

    /// Returns `true` if the edit drops the item, and the old version has given it this value.
    fn drops(&self, item: &Item, value: &str) -> bool {
        let mut declarations = self.old.get(item).into_iter().flatten();
        !self.is_kept(item)
            && declarations.any(|declaration| {
                let declared = declaration.value.as_deref();
                declared.is_none_or(|declared| declared == value.as_bytes())
            })
    }

    /// Removes the records of the dropped items.
    pub(super) fn forget_originals(&self) -> anyhow::Result<()> {
        self.dropped().try_for_each(|(item, _)| {
            let record = self.record(item);
            remove_file(&record).and_then(|()| remove_file(&record.with_extension(ABSENT)))
        })
    }

    fn dropped(&self) -> impl Iterator<Item = (&Item, &Vec<Declaration>)> {
        self.old.iter().filter(|(item, _)| !self.is_kept(item))
    }

    fn is_kept(&self, item: &Item) -> bool {
        self.new.contains_key(item) || self.others.contains(item)
    }

    /// Returns the last of these items for each existing file.
    fn by_inode<'i>(&self, items: impl Iterator<Item = &'i Item>) -> BTreeMap<Inode, &'i Item> {
        items
            .filter_map(|item| Some((*self.inodes.get(item)?, item)))
            .collect()
    }

    fn has_record(&self, item: &Item) -> bool {
        let record = self.record(item);
        record.exists() || record.with_extension(ABSENT).exists()
    }

    fn record(&self, item: &Item) -> PathBuf {
        self.host.join(ORIGINALS).join(item.record_name())
    }

    /// Returns `None` for the key of a user who does not exist.
    fn path_of(&self, item: &Item) -> Option<String> {
        Some(match item {
            Item::File(path) => path.clone(),
            Item::TimeSetting { file, .. } => (*file).to_owned(),
            Item::SshKey(key) => self.key_files.get(&key.user)?.clone(),
        })
    }

    /// Returns the regular file that has the item. Like yip, this follows symlinks. A file that
    /// does not outlive the reboot is left alone, because the running system may still need it.
    fn file_of(&self, item: &Item) -> io::Result<Option<(PathBuf, Metadata)>> {
        let Some(path) = self.path_of(item) else {
            return Ok(None);
        };
        let Some(file) = if_exists(self.host.join(&path).canonicalize())? else {
            return Ok(None);
        };
        let metadata = file.metadata()?;
        let is_kept = metadata.is_file() && is_persistent(self.host, &metadata);
        Ok(is_kept.then_some((file, metadata)))
    }
}

/// What has become of the content that a dropped step has written to a file.
#[derive(PartialEq, Eq)]
enum Outcome {
    Gone,
    /// The file has other content, and stays.
    Changed,
}

fn lines(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    content.split_inclusive(|byte| *byte == b'\n')
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

/// Replaces a file atomically, with the owner, the mode and the time of `like`. The time decides
/// whether Kairos overwrites the file with that of a newer image.
fn replace(path: &Path, mut content: impl Read, like: &Metadata) -> io::Result<()> {
    let unfinished = path.with_added_extension("node-config");
    unless_missing(fs::remove_file(&unfinished))?;
    // A user may own the directory, so the new file must not be a symlink of theirs.
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    replace_by(path, &unfinished, &options, |file| {
        io::copy(&mut content, file)?;
        fchown(&file, Some(like.uid()), Some(like.gid()))?;
        file.set_permissions(like.permissions())?;
        file.set_modified(like.modified()?)
    })
}
