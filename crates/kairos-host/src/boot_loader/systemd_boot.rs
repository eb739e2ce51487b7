//! systemd-boot as Kairos configures it for Trusted Boot. See docs/decisions/trusted-boot.md.
//!
//! Each slot is a set of unified kernel images (UKIs) and boot entries on the EFI partition, whose
//! names start with the name of the slot: `EFI/kairos/active.efi` and `loader/entries/active.conf`.
//! A fallback relies on the order of the entries and on boot counting:
//! <https://uapi-group.org/specifications/specs/boot_loader_specification/>
//!
//! | module | purpose |
//! | --- | --- |
//! | `entry` | parses and rewrites a boot entry |
//! | `layout` | reads the partition, and predicts which entry boots next |
//! | `plan` | decides which changes an upgrade or a rollback makes, and in which order |
//! | `change` | makes one change durably |

mod change;
mod entry;
mod layout;
mod plan;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::ensure;

use super::interface::{BootLoader, ImageId, Slot};
use crate::commands::Commands;
use crate::root::HostRoot;
use change::Change;
pub use layout::{Layout, Uki};
pub use plan::{NewSystem, required_space};

/// Where a host mounts its EFI partition, read-only.
pub const PARTITION: &str = "efi";
/// Where a host mounts the variables of its firmware.
pub const VARIABLES: &str = "sys/firmware/efi/efivars";
/// The name that files have in place of a slot until they are installed.
pub const UNASSIGNED: &str = "norole";

/// A UKI is identified by this many bytes at its end, which contain its signature and thus its
/// hash.
const ID_BYTES: u64 = 8192;

/// The systemd-boot installation of a host.
#[derive(Debug)]
pub struct SystemdBoot<'a> {
    host: &'a HostRoot,
}

impl<'a> SystemdBoot<'a> {
    /// Returns the installation on the EFI partition of `host`.
    pub fn new(host: &'a HostRoot) -> Self {
        Self { host }
    }

    /// Reads the EFI partition and the variables of the boot loader.
    ///
    /// # Errors
    ///
    /// Fails if a file or a variable exists, but cannot be read.
    pub fn layout(&self) -> anyhow::Result<Layout> {
        Layout::read(&self.host.join(PARTITION))?.with_variables(&self.host.join(VARIABLES))
    }

    /// Returns `true` if kairos-agent is writing a system at this moment.
    pub fn is_being_upgraded(&self) -> bool {
        let has_new_files = |layout: Layout| layout.ukis(UNASSIGNED).next().is_some();
        self.host.is_mounted_writable(PARTITION) && self.layout().is_ok_and(has_new_files)
    }

    /// Keeps the system in the slot `running` as the passive one, and installs `new` as the active
    /// one. If this fails or is killed, the host boots either the running system or the new one.
    ///
    /// # Errors
    ///
    /// Fails if the partition cannot be read, remounted or written, if a copy differs from its
    /// original, or if another entry would precede the new one.
    pub fn upgrade(
        &self,
        commands: &Commands,
        running: Slot,
        new: &NewSystem,
    ) -> anyhow::Result<()> {
        let changes = plan::upgrade(&self.layout()?, running, new);
        self.apply(commands, &changes, Slot::Active)
    }

    /// Makes the changes in order, and checks that `expected` boots next.
    fn apply(&self, commands: &Commands, changes: &[Change], expected: Slot) -> anyhow::Result<()> {
        let partition = self.host.join(PARTITION);
        commands.run("mount", &[&"-o", &"remount,rw", &partition])?;
        let applied = changes.iter().try_for_each(|change| {
            commands.log(&change.to_string());
            change.apply()
        });
        if let Err(error) = commands.run("mount", &[&"-o", &"remount,ro", &partition]) {
            commands.log(&format!(
                "failed to make the EFI partition read-only again: {error:#}"
            ));
        }
        applied?;
        ensure!(
            self.next_boot()? == expected,
            "another entry in /{PARTITION}/loader/entries precedes the {expected} one, and needs \
             a higher sort-key"
        );
        Ok(())
    }
}

impl BootLoader for SystemdBoot<'_> {
    fn next_boot(&self) -> anyhow::Result<Slot> {
        Ok(self.layout()?.next_boot())
    }

    fn image_id(&self, slot: Slot) -> Option<ImageId> {
        let layout = self.layout().ok()?;
        let uki = layout.main_uki(slot.as_ref())?;
        let length = uki.size.min(ID_BYTES);
        let mut end = vec![0; usize::try_from(length).ok()?];
        let file = File::open(&uki.path).ok()?;
        file.read_exact_at(&mut end, uki.size - length).ok()?;
        Some(ImageId(end))
    }

    fn can_fall_back(&self) -> bool {
        self.layout().is_ok_and(|layout| layout.can_fall_back())
    }

    fn is_fallback_armed(&self) -> anyhow::Result<bool> {
        let layout = self.layout()?;
        let is_counted = layout
            .main_entry(Slot::Active.as_ref())
            .is_some_and(|entry| entry.tries_left.is_some());
        // systemd-boot starts a default entry even after it has failed, so a default prevents the
        // fallback.
        let has_default =
            layout.default.is_some() || entry::value(&layout.config, "default").is_some();
        Ok(self.can_fall_back() && is_counted && !has_default)
    }

    fn has_fallen_back(&self) -> anyhow::Result<bool> {
        Ok(self.layout()?.default_boot() == Slot::Passive)
    }

    fn fall_back(&self, commands: &Commands) -> anyhow::Result<()> {
        // If the passive entry is missing or has failed, the recovery entries would boot instead,
        // and the last of them resets the host.
        ensure!(self.can_fall_back(), "the passive entry does not boot");
        self.apply(commands, &plan::fall_back(&self.layout()?), Slot::Passive)
    }
}
