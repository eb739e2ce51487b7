//! Cancels an upgrade before its reboot: selects the running system for the next boot.
//!
//! The Job may have ended at any point, so this step finds the running system by itself. If the
//! upgrade has moved that system to the passive slot, the node boots from there until its next
//! upgrade, as after a rollback. Like a rollback, the step needs only the node agent and the node's
//! own commands, because the new image may be what has failed.

use std::fs;
use std::io::ErrorKind;

use api_types::agent::StepResult;
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::{self, BootLoader, ImageId, Slot, grub};
use kairos_host::root::HostRoot;

use super::installed::RUNNING_ID_FILE;
use super::target::{WRITTEN_IMAGE_FILE, was_moved_to_passive};
use crate::host::cloud_config::hooks;
use crate::host::files::remove_file;
use crate::host::previous_image::last_upgrade;
use crate::host::trusted_boot::RunningSystem;
use crate::host::watchdog::HOOK;
use crate::host::watchdog::notes::{Note, Notes, Verification};
use crate::host::watchdog::plan::{Change, Plan};
use crate::steps::Failure;
use crate::steps::container::Container;

/// Arguments of the `cancel` subcommand.
#[derive(Clone, Debug, clap::Args)]
pub struct CancelArgs {
    /// The request of the upgrade.
    #[arg(long, value_name = "ID")]
    pub installed_for: Option<String>,
}

/// Runs the step.
///
/// # Errors
///
/// Fails if the running system cannot be selected, or is itself an image that is not verified.
pub fn run(args: &CancelArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    let was_moved = was_moved_to_passive(&HostRoot::open(&container.root)?);
    let (host, commands) = container.enter_host()?;
    let boot = Boot::read(&host)?;
    let loader = boot_loader::detect(&host, &boot);
    let running = match boot.state {
        BootState::Recovery | BootState::LiveCd => {
            return Err(failure(&format!(
                "The node runs its {} system.",
                boot.state
            )));
        }
        state if boot.is_trusted() => RunningSystem::find(&host, state)?.slot,
        BootState::Passive => Slot::Passive,
        _ if was_moved || is_overwritten(&host, &*loader, Slot::Active) => Slot::Passive,
        _ => Slot::Active,
    };
    if is_overwritten(&host, &*loader, running) {
        return Err(failure("The running system is no longer on the disk."));
    }
    if running == Slot::Active && runs_unverified_image(args, &host, &*loader) {
        return Err(failure(
            "The node already runs an image that is not verified.",
        ));
    }
    if running == Slot::Passive
        && !(loader.has_fallen_back()? && loader.next_boot()? == Slot::Passive)
    {
        if !loader.can_fall_back() {
            return Err(failure("The boot loader cannot select the previous image."));
        }
        grub::Grub::new(&host).announce_rollback();
        if let Err(error) = loader.fall_back(&commands) {
            return Err(failure(&format!(
                "The boot entry could not be changed: {error:#}."
            )));
        }
    }
    // A retry has to select its image again.
    remove_file(&host.join(WRITTEN_IMAGE_FILE))?;
    // A NodeOp would wait for this watchdog, which never starts.
    if is_armed_in_this_boot(&host) {
        hooks::remove(&host, HOOK);
    }
    container.sync(&host);
    Ok(StepResult::plain("The node boots its running system next."))
}

/// The controller adds the next step, which depends on the node's watchdog.
fn failure(cause: &str) -> Failure {
    StepResult::plain(cause).into()
}

/// Returns `true` unless the slot still holds the system that the Job has found running.
fn is_overwritten(host: &HostRoot, loader: &dyn BootLoader, slot: Slot) -> bool {
    match fs::read(host.join(RUNNING_ID_FILE)) {
        Ok(id) => !id.is_empty() && loader.image_id(slot) != Some(ImageId(id)),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// Returns `true` if a power cut has booted the image of this upgrade, or if the watchdog of an
/// earlier one still waits for its verification. A note or a hook that cannot be read may say so.
fn runs_unverified_image(args: &CancelArgs, host: &HostRoot, loader: &dyn BootLoader) -> bool {
    let is_of_request = args.installed_for.as_ref().is_some_and(|request| {
        !matches!(
            last_upgrade::previous_image(host, loader, request),
            Ok(None)
        )
    });
    let notes = Notes::for_image(host);
    let has_counted_boot = host
        .boot_id()
        .is_ok_and(|boot| notes.read(Note::Boots).lines().any(|known| known == boot));
    let is_guarded = (has_counted_boot || notes.is_unreadable(Note::Boots))
        && !matches!(Plan::read(host), Ok(None));
    match notes.verification() {
        Some(Verification::Done) => false,
        Some(Verification::Pending) | None => is_of_request || is_guarded,
    }
}

fn is_armed_in_this_boot(host: &HostRoot) -> bool {
    let Ok(Some(Plan {
        change: Change::Image { boot, .. },
        ..
    })) = Plan::read(host)
    else {
        return false;
    };
    host.boot_id().is_ok_and(|current| current == boot)
}
