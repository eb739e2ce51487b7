//! What every boot loader offers.

use std::fmt;

use strum::{AsRefStr, Display};

use crate::commands::Commands;

/// One of the system images of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, Display)]
#[strum(serialize_all = "lowercase")]
pub enum Slot {
    /// The image that an upgrade writes.
    Active,
    /// The image from before the last upgrade.
    Passive,
    /// The image that repairs or resets the host.
    Recovery,
}

/// Identifies what a slot contains. Every upgrade writes an image with a new ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageId(pub Vec<u8>);

/// Formats the ID in hexadecimal.
impl fmt::Display for ImageId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&hex::encode(&self.0))
    }
}

/// What upgrades and rollbacks need from a boot loader.
pub trait BootLoader {
    /// Returns the slot that boots next, unless an administrator selects another at the console,
    /// or the rollback watchdog gives up on the running image.
    ///
    /// # Errors
    ///
    /// Fails if the boot loader's variables or entries cannot be read.
    fn next_boot(&self) -> anyhow::Result<Slot>;

    /// Returns the ID of the image in a slot, or `None` if there is none or it cannot be read.
    fn image_id(&self, slot: Slot) -> Option<ImageId>;

    /// Returns `true` if [`Self::fall_back`] has an effect on this host.
    fn can_fall_back(&self) -> bool;

    /// Returns `true` if the host would boot its passive image by itself when the active image
    /// fails to boot. This must be the case after an upgrade.
    ///
    /// # Errors
    ///
    /// Fails if the boot loader's variables or entries cannot be read.
    fn is_fallback_armed(&self) -> anyhow::Result<bool>;

    /// Returns `true` if the active image is marked as failed, after a fallback or a rollback.
    ///
    /// # Errors
    ///
    /// Fails if the boot loader's variables or entries cannot be read.
    fn has_fallen_back(&self) -> anyhow::Result<bool>;

    /// Makes the host boot its passive image from now on, until the next upgrade. `commands` must
    /// run the binaries of the host or of a Kairos image.
    ///
    /// # Errors
    ///
    /// Fails if a command is missing, or if the partition cannot be remounted or written.
    /// systemd-boot also fails if the passive entry is unusable, or if another entry would precede
    /// it.
    fn fall_back(&self, commands: &Commands) -> anyhow::Result<()>;
}
