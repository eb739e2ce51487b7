//! A boot entry: a file in `loader/entries` with one `KEY VALUE` pair per line.

use strum::Display;

use crate::boot_loader::Slot;

const EXTENSION: &str = ".conf";
/// Kairos appends this to the titles of the passive entries.
const PASSIVE_TITLE: &str = " (fallback)";

/// The key with which an entry names its UKI.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display)]
#[strum(serialize_all = "lowercase")]
pub(super) enum UkiKey {
    /// Every systemd-boot starts such an entry, but from version 258 without counting its boots.
    Efi,
    /// systemd-boot ignores such an entry before version 258.
    Uki,
}

impl UkiKey {
    /// Returns the key with which this major version of systemd-boot counts boots.
    pub(super) fn for_loader(version: u16) -> Self {
        if version >= 258 { Self::Uki } else { Self::Efi }
    }
}

/// A boot entry that starts a UKI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The name of its file, such as `active+2-1.conf`.
    pub(super) file_name: String,
    /// The file name without the boot counter and the extension, in lowercase.
    pub(super) id: String,
    /// `None` if boots are not counted, as after a successful one.
    pub(super) tries_left: Option<u32>,
    pub(super) key: UkiKey,
    /// The file name of its UKI, in lowercase.
    pub(super) uki: String,
    text: String,
}

impl Entry {
    /// Returns `None` if the file is not an entry, or starts no UKI of Kairos.
    pub(super) fn parse(file_name: &str, text: &str) -> Option<Self> {
        let name = file_name.to_ascii_lowercase();
        let (id, tries_left) = split_counter(name.strip_suffix(EXTENSION)?);
        let (key, path) = match value(text, "uki") {
            Some(path) => (UkiKey::Uki, path),
            None => (UkiKey::Efi, value(text, "efi")?),
        };
        let path = path.to_ascii_lowercase().replace('\\', "/");
        let uki = path.trim_start_matches('/').strip_prefix("efi/kairos/")?;
        Some(Self {
            file_name: file_name.to_owned(),
            id: id.to_owned(),
            tries_left,
            key,
            uki: uki.to_owned(),
            text: text.to_owned(),
        })
    }

    /// Returns the slot that the entry boots. Any other entry counts as a recovery system.
    pub(super) fn slot(&self) -> Slot {
        let slot = [Slot::Active, Slot::Passive]
            .into_iter()
            .find(|slot| self.id.starts_with(slot.as_ref()));
        slot.unwrap_or(Slot::Recovery)
    }

    /// Returns `true` if the entry has used up its tries, so that it sorts last.
    pub(super) fn has_failed(&self) -> bool {
        self.tries_left == Some(0)
    }

    pub(super) fn sort_key(&self) -> Option<&str> {
        value(&self.text, "sort-key")
    }

    /// Returns `true` if a `default` setting or an EFI variable names this entry.
    pub(super) fn matches(&self, pattern: &str) -> bool {
        let pattern = pattern.to_ascii_lowercase();
        match pattern.split_once('*') {
            Some((prefix, _)) => self.id.starts_with(prefix),
            None => split_counter(pattern.trim_end_matches(EXTENSION)).0 == self.id,
        }
    }

    /// Returns the file name and the text of a copy of this entry for `slot`. The slot's name
    /// replaces `prefix` in the names of the entry and its UKI.
    pub(super) fn for_slot(
        &self,
        prefix: &str,
        slot: Slot,
        key: UkiKey,
        tries: Option<u32>,
    ) -> (String, String) {
        let id = self.id.replacen(prefix, slot.as_ref(), 1);
        let uki = self.uki.replacen(prefix, slot.as_ref(), 1);
        // Entries with other kernel command lines are never part of a fallback.
        let sort_key = match slot {
            _ if id != slot.as_ref() => "0002-other",
            Slot::Active => "0001",
            Slot::Passive => "0002",
            Slot::Recovery => "0003",
        };
        let title = value(&self.text, "title").unwrap_or("Kairos");
        let title = title.trim_end_matches(PASSIVE_TITLE);
        let suffix = if slot == Slot::Passive {
            PASSIVE_TITLE
        } else {
            ""
        };
        let others = without(&self.text, &["title", "sort-key", "efi", "uki"]);
        let counter = tries.map_or_default(|tries| format!("+{tries}"));
        (
            format!("{id}{counter}{EXTENSION}"),
            format!(
                "title {title}{suffix}\nsort-key {sort_key}\n{key} /EFI/kairos/{uki}\n{others}"
            ),
        )
    }
}

/// Splits `NAME+LEFT-DONE` or `NAME+LEFT` into the name and the tries that are left.
fn split_counter(name: &str) -> (&str, Option<u32>) {
    let counted = name.rsplit_once('+').and_then(|(id, counter)| {
        let left = counter.split('-').next()?.parse().ok()?;
        Some((id, Some(left)))
    });
    counted.unwrap_or((name, None))
}

/// Returns the last value of a key in an entry or in loader.conf.
pub(super) fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().rev().find_map(|line| {
        let (found, value) = line.trim().split_once([' ', '\t'])?;
        (found == key).then(|| value.trim())
    })
}

/// Returns an entry or loader.conf without the lines that set these keys.
pub(super) fn without(text: &str, keys: &[&str]) -> String {
    let is_kept = |line: &&str| keys.iter().all(|key| value(line, key).is_none());
    text.lines()
        .filter(is_kept)
        .flat_map(|line| [line, "\n"])
        .collect()
}
