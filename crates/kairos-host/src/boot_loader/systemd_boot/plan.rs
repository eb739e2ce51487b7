//! Decides which changes an upgrade or a rollback makes on the EFI partition. They are ordered so
//! that the host boots a good system after any prefix of them.

use std::path::PathBuf;

use super::UNASSIGNED;
use super::change::{Change, TEMPORARY_FILE};
use super::entry::{self, UkiKey};
use super::layout::{CONFIG, ENTRIES, Layout, UKIS};
use crate::boot_loader::Slot;

/// How often systemd-boot tries a new system before it falls back. Kairos uses the same number.
const TRIES: u32 = 3;
/// Bytes for the boot loader, the entries, and the unused ends of clusters.
const MARGIN: u64 = 4 << 20;

/// The signed files of an image, which the caller has verified.
#[derive(Clone, Debug)]
pub struct NewSystem {
    /// The UKIs and entries whose names start with [`UNASSIGNED`].
    pub files: Layout,
    /// The boot loader that replaces the host's, or `None` if the host keeps its boot loader.
    pub loader: Option<PathBuf>,
    /// The major version of the boot loader that the host has after the upgrade.
    pub loader_version: u16,
}

/// Returns the free bytes that `upgrade` needs on the partition. It deletes the systems that it
/// replaces first, so only their growth counts.
pub fn required_space(layout: &Layout, running: Slot, new: &Layout) -> u64 {
    let size = |layout: &Layout, prefix| layout.ukis(prefix).map(|uki| uki.size).sum::<u64>();
    let kept = size(layout, running.as_ref());
    // The running system is in both slots for a moment.
    let copy = if running == Slot::Active { kept } else { 0 };
    let replaced = [
        Slot::Active.as_ref(),
        Slot::Passive.as_ref(),
        TEMPORARY_FILE,
    ];
    let freed = replaced.map(|prefix| size(layout, prefix)).iter().sum();
    (kept + size(new, UNASSIGNED).max(copy) + MARGIN).saturating_sub(freed)
}

/// Returns the changes that keep the system in the slot `running` as the passive one, and install
/// `new` as the active one.
pub(super) fn upgrade(layout: &Layout, running: Slot, new: &NewSystem) -> Vec<Change> {
    let mut changes = Vec::new();
    // Until the last change, the running system is what boots.
    changes.extend(mark_as_good(layout, running));
    if running == Slot::Active {
        changes.extend(remove(layout, Slot::Passive));
        changes.extend(copy_ukis(layout, running.as_ref(), layout, Slot::Passive));
        changes.extend(good_entries(layout, running, Slot::Passive));
    }
    changes.extend(remove(layout, Slot::Active));
    changes.extend(remove_defaults(layout));
    changes.extend(copy_ukis(&new.files, UNASSIGNED, layout, Slot::Active));
    if let Some((from, to)) = new.loader.clone().zip(layout.loader()) {
        changes.push(Change::Copy { from, to });
    }
    let key = UkiKey::for_loader(new.loader_version);
    changes.extend(
        new.files
            .entries
            .iter()
            .filter(|entry| new.files.is_usable(entry, UNASSIGNED))
            .map(|entry| {
                write_entry(
                    layout,
                    entry.for_slot(UNASSIGNED, Slot::Active, key, Some(TRIES)),
                )
            }),
    );
    changes
}

/// Returns the changes that leave the partition as if the active system had failed to boot.
pub(super) fn fall_back(layout: &Layout) -> Vec<Change> {
    let mut changes = mark_as_good(layout, Slot::Passive);
    changes.extend(
        layout
            .entries
            .iter()
            .filter(|entry| entry.slot() == Slot::Active && !entry.has_failed())
            .map(|entry| Change::Rename {
                from: entry_path(layout, &entry.file_name),
                to: entry_path(layout, &format!("{}+0-{TRIES}.conf", entry.id)),
            }),
    );
    changes.extend(remove_defaults(layout));
    changes
}

/// Gives the entries of a slot their sort keys, and removes their boot counters. systemd-boot then
/// never goes on to the recovery entries, the last of which resets the host.
fn mark_as_good(layout: &Layout, slot: Slot) -> Vec<Change> {
    let removals = layout
        .entries
        .iter()
        .filter(|entry| entry.slot() == slot && entry.tries_left.is_some())
        .map(|entry| Change::Remove(entry_path(layout, &entry.file_name)));
    good_entries(layout, slot, slot).chain(removals).collect()
}

/// Writes the entries of the slot `from` as those of the slot `to`, without boot counters.
fn good_entries(layout: &Layout, from: Slot, to: Slot) -> impl Iterator<Item = Change> {
    layout
        .entries
        .iter()
        .filter(move |entry| layout.is_usable(entry, from.as_ref()))
        .map(move |entry| write_entry(layout, entry.for_slot(from.as_ref(), to, entry.key, None)))
}

/// Removes the entries of a slot, and then its UKIs.
fn remove(layout: &Layout, slot: Slot) -> Vec<Change> {
    // `mark_as_good` may have renamed an entry since the layout was read.
    let mut paths: Vec<PathBuf> = layout
        .entries
        .iter()
        .filter(|entry| entry.slot() == slot)
        .flat_map(|entry| [entry.file_name.clone(), format!("{}.conf", entry.id)])
        .map(|name| entry_path(layout, &name))
        .collect();
    paths.dedup();
    paths.extend(layout.ukis(slot.as_ref()).map(|uki| uki.path.clone()));
    paths.into_iter().map(Change::Remove).collect()
}

fn copy_ukis(source: &Layout, prefix: &str, target: &Layout, slot: Slot) -> Vec<Change> {
    let directory = target.directory.join(UKIS);
    source
        .ukis(prefix)
        .map(|uki| Change::Copy {
            from: uki.path.clone(),
            to: directory.join(uki.name.replacen(prefix, slot.as_ref(), 1)),
        })
        .collect()
}

/// Removes every setting that selects an entry, because it would override a fallback.
fn remove_defaults(layout: &Layout) -> Vec<Change> {
    let mut changes: Vec<Change> = [&layout.one_shot, &layout.default]
        .into_iter()
        .flatten()
        .map(|variable| Change::RemoveVariable(variable.path.clone()))
        .collect();
    if entry::value(&layout.config, "default").is_some() {
        changes.push(Change::Write {
            path: layout.directory.join(CONFIG),
            text: entry::without(&layout.config, &["default"]),
        });
    }
    changes
}

fn write_entry(layout: &Layout, (file_name, text): (String, String)) -> Change {
    let path = entry_path(layout, &file_name);
    Change::Write { path, text }
}

fn entry_path(layout: &Layout, file_name: &str) -> PathBuf {
    layout.directory.join(ENTRIES).join(file_name)
}
