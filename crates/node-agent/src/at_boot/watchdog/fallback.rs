//! Selects the previous image for the next boot, with either boot loader.

use std::cell::Cell;

use anyhow::{Context as _, anyhow};
use kairos_host::boot::BootState;
use kairos_host::boot_loader::BootLoader as _;
use kairos_host::boot_loader::grub::Grub;
use kairos_host::boot_loader::systemd_boot::SystemdBoot;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;

use crate::host::trusted_boot::RunningSystem;
use crate::host::watchdog::plan::Loader;

/// Whether the node may be sent to its previous image.
#[derive(Debug)]
pub(super) enum PreviousImage {
    Bootable,
    /// It would not boot, for the reason in this clause about it.
    Defective(String),
}

/// The boot loader of a node with a guarded upgrade.
pub(super) struct Fallback<'a> {
    host: &'a HostRoot,
    loader: Loader,
    /// Whether the previous image has passed its check, which reads both images in full.
    is_checked: Cell<bool>,
}

impl<'a> Fallback<'a> {
    pub(super) fn new(host: &'a HostRoot, loader: Loader) -> Self {
        Self {
            host,
            loader,
            is_checked: Cell::new(false),
        }
    }

    /// Returns `true` while an administrator upgrades the node by hand.
    pub(super) fn is_being_upgraded(&self) -> bool {
        match self.loader {
            Loader::Grub => Grub::new(self.host).is_being_upgraded(),
            Loader::SystemdBoot => SystemdBoot::new(self.host).is_being_upgraded(),
        }
    }

    /// Makes the checks of a rollback. With Trusted Boot, the entries after the previous image are
    /// the recovery system and a reset of the node, so a doubtful image must not be selected.
    ///
    /// Fails if the EFI partition cannot be read. It looks empty while Kairos remounts it, so a
    /// defect counts only if the running system was found there.
    pub(super) fn check(&self) -> anyhow::Result<PreviousImage> {
        if self.loader == Loader::Grub || self.is_checked.get() {
            return Ok(PreviousImage::Bootable);
        }
        let running = RunningSystem::find(self.host, BootState::Active)?;
        let defect = match running.check_passive() {
            Some(Err(defect)) if defect.is_read_error() => {
                return Err(anyhow!("{defect}").context("failed to read the previous image"));
            }
            Some(Err(defect)) => defect.to_string(),
            None => "it is missing".to_owned(),
            Some(Ok(_)) if !running.layout.can_fall_back() => "it has failed before".to_owned(),
            Some(Ok(_)) => {
                self.is_checked.set(true);
                return Ok(PreviousImage::Bootable);
            }
        };
        Ok(PreviousImage::Defective(defect))
    }

    /// Makes the node boot its previous image from now on. This may be repeated.
    pub(super) fn select(&self, commands: &Commands) -> anyhow::Result<()> {
        match self.loader {
            Loader::Grub => {
                let grub = Grub::new(self.host);
                grub.fall_back(commands)
                    .inspect(|()| grub.forget_precaution())
                    // Some variables may be set, and have to be cleared if the node recovers.
                    .inspect_err(|_| drop(grub.note_precaution()))
            }
            Loader::SystemdBoot => {
                // On the image's last try, that unit would take the mark of the fallback for the
                // boot counter, and remove it. A system without the unit has nothing to stop.
                drop(commands.run("systemctl", &[&"stop", &"systemd-bless-boot.service"]));
                SystemdBoot::new(self.host).fall_back(commands)
            }
        }
        .context("failed to select the previous image")
    }
}
