//! The small files in which the rollback watchdog remembers a change across boots, and from which
//! the steps learn what it has seen and done.
//!
//! The notes are on the persistent partition, in a directory that arming creates. A bad image may
//! fill that partition, or not mount it. The watchdog then keeps a note in `/oem` instead, where it
//! hides the first one. Otherwise the node would not count its crashes, and the status would say
//! that the image has not booted. The timer runs before the persistent partition is mounted, so its
//! notes are always in `/oem`.

use std::fs;
use std::io;
use std::path::Path;

use api_types::agent::CONFIGURATION_DIRECTORY;
use kairos_host::root::HostRoot;
use rustix::fs::OFlags;
use rustix::io::Errno;
use strum::{Display, EnumIter, EnumString};

use crate::host::files::unless_missing;

/// The directory in `/oem` for the notes that the persistent partition has not taken.
pub(super) const SPARE_DIRECTORY: &str = ".rollback-watchdog";
/// The directory of the notes about an upgrade.
pub(super) const IMAGE_DIRECTORY: &str = "/usr/local/.kairos/rollback-watchdog";
/// Where the watchdog reports the [`Gateway`] in this boot, if its plan needs one.
pub(crate) const GATEWAY_REPORT: &str = "/run/rollback-watchdog/network";
/// Maximum number of characters from a note in a message.
const MAX_QUOTED_CHARACTERS: usize = 400;

/// A note. Its file has this name in kebab case.
#[derive(Clone, Copy, Debug, Display, EnumIter)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Note {
    /// The IDs of the boots that count against the change, one per line. For a NodeOp, the first is
    /// the boot of its command.
    Boots,
    /// The [`Verification`] of an image, once the node has joined with it.
    Verification,
    /// The UID of a Node that has replaced the one of the trial, and that the operator has claimed.
    NodeUid,
    /// The version of the previous image.
    PreviousVersion,
    /// The [`Probe`](super::plan::Probe) of a NodeOp, for further Pods of its Job.
    Probe,
    /// Why a configuration was restored with a reboot, as a clause about the node.
    Problem,
    /// Exists if the restore has failed for some files.
    Incomplete,
    /// The end of the kubelet's log at the time of the fallback, or that of the stages.
    Journal,
    /// The number of boots in which the timer has run. For a NodeOp, a boot that reaches systemd
    /// starts the count again.
    TimedBoots,
    /// Exists if the timer has reset the machine.
    Hung,
    /// The saved cloud configs of `/oem`, for a boot that does not get as far as the watchdog.
    RescueCopy,
    /// Exists if such a boot has put them back.
    Rescued,
    /// The [`Verification`] of a NodeOp's change by the watchdog, which a confirmation has to wait
    /// for. Watchdogs of earlier formats have none.
    Verdict,
    /// The ID of the boot that the watchdog has ended for the second boot of a cloud config.
    FirstBoot,
    /// The late stages that have hung, or were as slow as the timeout, before a NodeOp's change.
    SlowStages,
    /// What is wrong with a cloud config or with the kubelet, as a sentence.
    Finding,
}

/// Whether the operator has verified a node that has joined with a new image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Verification {
    /// The Node has the annotation `pending-verification`.
    Pending,
    /// The Node has been Ready without it.
    Done,
}

/// Whether a node that needs a gateway reaches one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Gateway {
    /// One of its default gateways answers. Format 1 has the second word of each variant.
    #[strum(to_string = "reachable", serialize = "joined")]
    Reachable,
    /// It has no default gateway, or none answers.
    #[strum(to_string = "lost", serialize = "unknown")]
    Lost,
}

impl Gateway {
    /// Returns `None` if no watchdog has reported in this boot. Fails for an unreadable report.
    pub(crate) fn reported(host: &HostRoot) -> anyhow::Result<Option<Self>> {
        let report = host.read_text(GATEWAY_REPORT)?.unwrap_or_default();
        let report = Some(report.trim()).filter(|report| !report.is_empty());
        Ok(report.map(str::parse).transpose()?)
    }
}

/// The notes about the last upgrade, or about the last NodeOp with a watchdog.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Notes<'a> {
    host: &'a HostRoot,
    directory: &'static str,
}

impl<'a> Notes<'a> {
    pub(crate) fn for_image(host: &'a HostRoot) -> Self {
        let directory = IMAGE_DIRECTORY;
        Self { host, directory }
    }

    pub(crate) fn for_configuration(host: &'a HostRoot) -> Self {
        let directory = CONFIGURATION_DIRECTORY;
        Self { host, directory }
    }

    /// Returns the directory on the persistent partition.
    pub(crate) fn directory(&self) -> &'static str {
        self.directory
    }

    /// Returns the directory in `/oem`, which exists only if a note has needed it.
    pub(crate) fn spare_directory(&self) -> String {
        spare_directory(self.directory)
    }

    /// Returns the path of a note on the node, unless it is known to be missing.
    pub(crate) fn find(&self, note: Note) -> Option<String> {
        let paths = [&self.spare_directory(), self.directory].map(|at| format!("{at}/{note}"));
        let may_exist = |path: &&String| {
            let error = self.host.open_file(path, OFlags::PATH).err();
            !matches!(error, Some(Errno::NOENT | Errno::NOTDIR))
        };
        let existing = paths.iter().find(|path| self.host.exists(path));
        existing.or_else(|| paths.iter().find(may_exist)).cloned()
    }

    /// Returns the text of a note, which is empty if the note is missing or cannot be read.
    pub(crate) fn read(&self, note: Note) -> String {
        self.find(note)
            .and_then(|path| self.host.read_text(&path).ok()?)
            .unwrap_or_default()
    }

    /// Returns `true` if a note exists, but cannot be read.
    pub(crate) fn is_unreadable(&self, note: Note) -> bool {
        self.find(note)
            .is_some_and(|path| !matches!(self.host.read_text(&path), Ok(Some(_))))
    }

    /// Like [`Self::read`], shortened and without characters that do not belong in a message.
    pub(crate) fn quote(&self, note: Note) -> String {
        self.read(note)
            .chars()
            .filter(|character| matches!(character, ' '..='~'))
            .take(MAX_QUOTED_CHARACTERS)
            .collect()
    }

    /// Returns `None` unless the node has joined its cluster with the new image.
    pub(crate) fn verification(&self) -> Option<Verification> {
        self.read(Note::Verification).trim().parse().ok()
    }

    /// Returns `true` if the watchdog has promised a verdict on a NodeOp's change, and is not known
    /// to have given it.
    pub(crate) fn awaits_verdict(&self) -> bool {
        self.find(Note::Verdict).is_some()
            && self.read(Note::Verdict).trim().parse() != Ok(Verification::Done)
    }

    /// Removes both directories, with everything in them.
    pub(crate) fn clear(&self) -> io::Result<()> {
        self.clear_spare()?;
        unless_missing(fs::remove_dir_all(self.host.join(self.directory)))
    }

    /// Removes the notes in `/oem`, so that they no longer hide those on the persistent partition.
    pub(crate) fn clear_spare(&self) -> io::Result<()> {
        let spare = self.host.join(&self.spare_directory());
        unless_missing(fs::remove_dir_all(&spare))?;
        // Fails while the other kind of change has notes there.
        drop(spare.parent().map(fs::remove_dir));
        Ok(())
    }
}

/// Returns the directory in `/oem` that stands in for one on the persistent partition.
pub(super) fn spare_directory(directory: &str) -> String {
    let name = Path::new(directory).file_name().unwrap_or_default();
    format!("/oem/{SPARE_DIRECTORY}/{}", name.display())
}
