//! The contents of an EFI partition, or of the signed files in an image, which have the same form.

use std::cmp::Reverse;
use std::fs::{self, DirEntry, File};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::entry::{self, Entry};
use crate::boot_loader::Slot;

pub(super) const UKIS: &str = "EFI/kairos";
pub(super) const ENTRIES: &str = "loader/entries";
pub(super) const CONFIG: &str = "loader/loader.conf";
/// The files that a firmware starts on amd64, arm64 and riscv64.
const LOADERS: [&str; 3] = [
    "EFI/BOOT/BOOTX64.EFI",
    "EFI/BOOT/BOOTAA64.EFI",
    "EFI/BOOT/BOOTRISCV64.EFI",
];
/// Maximum number of bytes read from an entry or loader.conf. Real files have only a few lines.
const MAX_TEXT_BYTES: u64 = 65_536;
/// The vendor GUID of systemd-boot's EFI variables: <https://systemd.io/BOOT_LOADER_INTERFACE/>
const VENDOR: &str = "4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";

/// A file in `EFI/kairos`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uki {
    /// Its name, in lowercase.
    pub name: String,
    /// Its location.
    pub path: PathBuf,
    /// Its size in bytes.
    pub size: u64,
}

/// An EFI variable that names a boot entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Variable {
    pub(super) path: PathBuf,
    value: String,
}

/// The UKIs, boot entries and settings in a directory. Missing files and directories are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    pub(super) directory: PathBuf,
    pub(super) ukis: Vec<Uki>,
    pub(super) entries: Vec<Entry>,
    /// The text of loader.conf.
    pub(super) config: String,
    /// `LoaderEntryOneShot`, which selects an entry for one boot.
    pub(super) one_shot: Option<Variable>,
    /// `LoaderEntryDefault`, which precedes `default` in loader.conf.
    pub(super) default: Option<Variable>,
    /// `LoaderEntryLastBooted`, which the default `@saved` selects.
    last_booted: Option<Variable>,
}

impl Layout {
    /// Reads the directory.
    ///
    /// # Errors
    ///
    /// Fails if a file or a directory exists, but cannot be read.
    pub fn read(directory: &Path) -> anyhow::Result<Self> {
        let read = || -> std::io::Result<Self> {
            let mut layout = Self {
                directory: directory.to_owned(),
                config: text(&directory.join(CONFIG))?,
                ..Self::default()
            };
            for file in files(&directory.join(UKIS))? {
                layout.ukis.push(Uki {
                    name: file.file_name().to_string_lossy().to_ascii_lowercase(),
                    path: file.path(),
                    size: file.path().metadata()?.len(),
                });
            }
            for file in files(&directory.join(ENTRIES))? {
                let name = file.file_name();
                let entry = Entry::parse(&name.to_string_lossy(), &text(&file.path())?);
                layout.entries.extend(entry);
            }
            Ok(layout)
        };
        read().with_context(|| format!("failed to read {}", directory.display()))
    }

    /// Adds the variables of the boot loader from the mounted efivarfs.
    pub(super) fn with_variables(self, directory: &Path) -> anyhow::Result<Self> {
        let read = |name: &str| -> anyhow::Result<Option<Variable>> {
            let path = directory.join(format!("{name}-{VENDOR}"));
            let content = match fs::read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                read => read.with_context(|| format!("failed to read {}", path.display()))?,
            };
            // Four bytes of attributes precede the value, which is ASCII text in UTF-16.
            let value = content
                .iter()
                .skip(4)
                .filter(|byte| **byte != 0)
                .copied()
                .map(char::from)
                .collect();
            Ok(Some(Variable { path, value }))
        };
        Ok(Self {
            one_shot: read("LoaderEntryOneShot")?,
            default: read("LoaderEntryDefault")?,
            last_booted: read("LoaderEntryLastBooted")?,
            ..self
        })
    }

    /// Returns the boot loader's file, if there is one.
    pub fn loader(&self) -> Option<PathBuf> {
        LOADERS
            .iter()
            .map(|path| self.directory.join(path))
            .find(|path| path.is_file())
    }

    /// Returns the UKIs whose names start with `prefix`: a slot, or [`super::UNASSIGNED`].
    pub fn ukis<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Uki> {
        self.ukis
            .iter()
            .filter(move |uki| uki.name.starts_with(prefix))
    }

    /// Returns the UKI with the default kernel command line, if it exists and has an entry.
    pub fn main_uki(&self, prefix: &str) -> Option<&Uki> {
        let entry = self.main_entry(prefix)?;
        self.ukis.iter().find(|uki| uki.name == entry.uki)
    }

    /// Returns `true` if the passive slot has a UKI, and an entry that has not used up its tries.
    pub fn can_fall_back(&self) -> bool {
        self.main_entry(Slot::Passive.as_ref())
            .is_some_and(|entry| !entry.has_failed())
    }

    /// Returns the entry with the default kernel command line. An interrupted change of its boot
    /// counter leaves two such entries. In that case, returns the entry that has not failed.
    pub(super) fn main_entry(&self, prefix: &str) -> Option<&Entry> {
        self.entries
            .iter()
            .filter(|entry| self.is_usable(entry, prefix))
            .filter(|entry| entry.id == prefix)
            .min_by_key(|entry| entry.has_failed())
    }

    /// Returns `true` if the entry and its UKI belong to `prefix`, and the UKI exists.
    pub(super) fn is_usable(&self, entry: &Entry, prefix: &str) -> bool {
        entry.id.starts_with(prefix) && self.ukis(prefix).any(|uki| uki.name == entry.uki)
    }

    /// Returns the slot that boots next.
    pub(super) fn next_boot(&self) -> Slot {
        self.next_entry().map_or(Slot::Recovery, Entry::slot)
    }

    /// Returns the slot that boots when no entry is selected for one boot.
    pub(super) fn default_boot(&self) -> Slot {
        self.default_entry().map_or(Slot::Recovery, Entry::slot)
    }

    pub(super) fn next_entry(&self) -> Option<&Entry> {
        let one_shot = self.one_shot.as_ref();
        let selected = one_shot.and_then(|variable| self.find(&variable.value));
        selected.or_else(|| self.default_entry())
    }

    fn default_entry(&self) -> Option<&Entry> {
        let efi_variable = self.default.as_ref().map(|variable| &*variable.value);
        let defaults = [
            efi_variable,
            entry::value(&self.config, "default"),
            Some("*"),
        ];
        defaults
            .into_iter()
            .flatten()
            .find_map(|pattern| match pattern {
                "@saved" => self.find(&self.last_booted.as_ref()?.value),
                _ => self.find(pattern),
            })
    }

    /// Returns the first entry that matches, in the order of the Boot Loader Specification.
    fn find(&self, pattern: &str) -> Option<&Entry> {
        self.entries
            .iter()
            .filter(|entry| self.is_usable(entry, ""))
            .filter(|entry| entry.matches(pattern))
            .min_by_key(|entry| {
                let key = entry.sort_key();
                (entry.has_failed(), key.is_none(), key, Reverse(&entry.id))
            })
    }
}

/// Lists the regular files of a directory by name.
fn files(directory: &Path) -> std::io::Result<Vec<DirEntry>> {
    let mut files: Vec<DirEntry> = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries?.collect::<Result<_, _>>()?,
    };
    files.retain(|file| file.path().is_file());
    files.sort_by_key(DirEntry::file_name);
    Ok(files)
}

fn text(path: &Path) -> std::io::Result<String> {
    let mut content = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        file => drop(file?.take(MAX_TEXT_BYTES).read_to_end(&mut content)?),
    }
    Ok(String::from_utf8_lossy(&content).into_owned())
}
