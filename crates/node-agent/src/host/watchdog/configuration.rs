//! Saves and restores the configuration of a node, for a NodeOp with `fallbackAfterSeconds`.
//!
//! The state of the NodeOp's change is the name of one file, the *marker*, which contains the
//! NodeOp. A Pod and the watchdog both rename it, so a change cannot be confirmed and restored too:
//!
//! ```text
//! armed --(confirm)--> confirmed
//!   |
//!   +--(cancel, or the end of the claim)--> cancelled --(watchdog)--> restored
//!   |                                           |
//!   +-------------------(timeout)---------------+--> restoring --(next boot)--> restored
//! ```

pub(crate) mod cloud_configs;
mod single_files;

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use api_types::agent::{CONFIGURATION_DIRECTORY, MARKER_DIRECTORY};
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use strum::{Display, EnumIter, IntoEnumIterator as _};

use crate::host::cloud_config::declared::ORIGINALS;
use crate::host::cloud_config::hooks;
use crate::host::files::{OEM, remove_file};
use crate::host::previous_image::image_files;
use crate::host::watchdog::{HOOK, notes};
pub(crate) use single_files::{save_declared, save_files_of};

/// The configuration from before the change, with the same paths as on the node.
pub(crate) const SAVED: &str = "/usr/local/.kairos/configuration/saved";
/// The files that a restore has replaced or deleted.
pub(crate) const REJECTED: &str = "/usr/local/.kairos/configuration/rejected";
/// What is neither saved nor restored. A used `next_entry` in `grubenv` must not come back.
const EXCLUDED: [&str; 5] = [
    "grubenv",
    "lost+found",
    HOOK,
    image_files::HOOK,
    notes::SPARE_DIRECTORY,
];
/// Their subdirectories have the links that enable extensions. The large images are left out.
const EXTENSIONS: [&str; 2] = ["var/lib/kairos/extensions", "var/lib/kairos/confexts"];
/// Where Kairos keeps `/etc/hostname`, `/etc/hosts` and `/etc/machine-id` between boots.
const PERSISTENT_ETC: &str = "usr/local/etc";

/// The state of a NodeOp's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Marker {
    Armed,
    Confirmed,
    /// The change has to be undone, without a reboot if the node stays in its cluster.
    Cancelled,
    /// The watchdog is undoing the change, and reboots the node.
    Restoring,
    Restored,
}

impl Marker {
    pub(crate) fn path(self) -> String {
        format!("{MARKER_DIRECTORY}/{self}")
    }

    /// Returns `true` if the change is confirmed or undone.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::Confirmed | Self::Restored)
    }

    /// Returns `None` if the node has no marker of this NodeOp. The states are tried in the order
    /// of the renames, so a rename in between cannot hide the marker.
    pub(crate) fn read(host: &HostRoot, owner: &str) -> anyhow::Result<Option<Self>> {
        for marker in Self::iter() {
            if host.read_text(&marker.path())?.as_deref() == Some(owner) {
                return Ok(Some(marker));
            }
        }
        Ok(None)
    }
}

/// Copies the configuration to [`SAVED`]. `commands` are those of the node.
pub(crate) fn save(host: &HostRoot, commands: &Commands) -> anyhow::Result<()> {
    // Without these directories, a restore would keep the files that the command adds there.
    fs::create_dir_all(host.join(hooks::SECOND_DIRECTORY))?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(host.join(ORIGINALS))?;
    for directory in EXTENSIONS {
        // Older versions of Kairos lack the parent.
        drop(fs::create_dir(host.join(directory)));
    }
    mirror(commands, &host.join("/"), &host.join(SAVED), None)?;
    save_declared(host, commands)
}

/// Returns the options with which rsync selects what a boot reads from `/oem`. That partition is
/// too small for a copy of everything.
pub(super) fn rescue_filter() -> impl Iterator<Item = String> {
    let included = ["*/", "*.yaml", "*.yml", "/grub*"];
    excludes()
        .chain(included.map(|pattern| format!("--include={pattern}")))
        .chain(["--exclude=*".to_owned()])
}

fn excludes() -> impl Iterator<Item = String> {
    EXCLUDED.iter().map(|name| format!("--exclude=/{name}"))
}

/// Writes the saved files of `/oem` back to that partition, for `rescue.sh`. The copy is a batch
/// file of rsync, because Kairos would run plain copies, whatever their directory is.
pub(crate) fn save_rescue_copy(host: &HostRoot, commands: &Commands) -> anyhow::Result<()> {
    let directory = host.join(&notes::spare_directory(CONFIGURATION_DIRECTORY));
    fs::create_dir_all(&directory)?;
    let copy = directory.join(notes::Note::RescueCopy.to_string());
    let saved = host.join(SAVED);
    let mut arguments: Vec<OsString> = rescue_filter().map(OsString::from).collect();
    arguments.extend([
        "--archive".into(),
        "--only-write-batch".into(),
        copy.clone().into(),
        saved.join("oem/").into(),
        // rsync only compares with this destination, so the batch has all files.
        saved.join("nothing/").into(),
    ]);
    rsync(commands, &arguments)?;
    remove_file(&copy.with_added_extension("sh"))
}

/// Copies what differs in its content, with all attributes. `arguments` are further ones for rsync.
fn copy(
    commands: &Commands,
    mut arguments: Vec<OsString>,
    from: &Path,
    to: &Path,
) -> anyhow::Result<()> {
    arguments.extend(["--archive", "--acls", "--xattrs", "--checksum"].map(OsString::from));
    arguments.extend([from.into(), to.into()]);
    rsync(commands, &arguments)
}

fn rsync(commands: &Commands, arguments: &[OsString]) -> anyhow::Result<()> {
    let arguments: Vec<&dyn AsRef<OsStr>> = arguments.iter().map(|word| word as _).collect();
    commands.run("rsync", &arguments)
}

/// Makes the configuration equal to [`SAVED`]. This may be interrupted and repeated. On a full
/// disk, it gives up the rejected files.
pub(crate) fn restore(host: &HostRoot, commands: &Commands) -> anyhow::Result<()> {
    let [root, saved, rejected] = ["/", SAVED, REJECTED].map(|path| host.join(path));
    ensure!(saved.is_dir(), "{SAVED} is missing");
    // The directories were saved earlier, so they have the last word.
    let files = single_files::restore(host, commands);
    mirror(commands, &saved, &root, Some(&rejected))
        .or_else(|_| mirror(commands, &saved, &root, None))
        .and(files)
}

/// Makes the configuration below the root `to` equal to that below the root `from`. Keeps what it
/// replaces or deletes below `backup`. A directory that fails does not stop the others.
fn mirror(
    commands: &Commands,
    from: &Path,
    to: &Path,
    backup: Option<&Path>,
) -> anyhow::Result<()> {
    let mirror_directory = |directory: &str| {
        // With the slash, rsync copies what is in the directory.
        let [source, target] = [from, to].map(|root| root.join(format!("{directory}/")));
        fs::create_dir_all(&target)?;
        let mut arguments = vec!["--delete".into()];
        arguments.extend(excludes().map(OsString::from));
        if EXTENSIONS.contains(&directory) {
            arguments.push("--exclude=/*.raw".into());
        }
        if let Some(backup) = backup.map(|root| root.join(directory)) {
            fs::create_dir_all(&backup)?;
            arguments.extend(["--backup".into(), "--backup-dir".into(), backup.into()]);
        }
        copy(commands, arguments, &source, &target)
    };
    let mut result = Ok(());
    for directory in directories(from) {
        let mirrored = mirror_directory(&directory);
        result = result.and(mirrored.with_context(|| format!("failed to copy /{directory}")));
    }
    result
}

/// Returns the directories of the configuration that exist below `root`, relative to it.
fn directories(root: &Path) -> Vec<String> {
    let mut in_etc: Vec<String> = fs::read_dir(root.join(image_files::STATE))
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| name.starts_with("etc-") && name.strip_suffix(".bind").is_some())
        .map(|name| format!("{}/{name}", image_files::STATE))
        .collect();
    in_etc.sort_unstable();
    [
        OEM,
        hooks::SECOND_DIRECTORY,
        PERSISTENT_ETC,
        ORIGINALS.trim_start_matches('/'),
    ]
    .into_iter()
    .chain(EXTENSIONS)
    .map(str::to_owned)
    .chain(in_etc)
    .filter(|directory| root.join(directory).is_dir())
    .collect()
}
