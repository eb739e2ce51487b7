//! Makes a Kairos node boot its passive image from the next boot until the next upgrade.
//!
//! The container holds only the node agent, because a broken network may be the reason for the
//! rollback. Each step therefore chroots into the node's root and runs the node's own commands.

use anyhow::Context as _;
use api_types::agent::{NodeRole, Step, StepResult, UpgradeCode};
use api_types::names::{ENV_NODE_IS_UNVERIFIED, ENV_NODE_ROLE};
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::{self, BootLoader, Slot, grub};
use kairos_host::commands::Commands;
use kairos_host::digest;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;

use crate::host::previous_image::datastore::{Downgrade, has_datastore, kubernetes_downgrade};
use crate::host::previous_image::image_files::ImageFiles;
use crate::host::previous_image::last_upgrade::{self, PreviousImage};
use crate::host::previous_image::passive_boot;
use crate::host::trusted_boot::RunningSystem;
use crate::host::trusted_boot::pe::PeFile;
use crate::steps::Failure;
use crate::steps::container::Container;
use crate::steps::control_plane::{self, ComponentList};

/// Length of `sha256:` and twelve digits.
const SHORT_DIGEST_LENGTH: usize = 19;

const USE_CONSOLE: &str = "Choose the entry Kairos (fallback) at the console of the node.";
const UPGRADE: &str = "Upgrade the node to a working image.";

/// Arguments of the `rollback` subcommand. [`api_types::rollback::RollbackScope`] builds them.
#[derive(Clone, Debug, clap::Args)]
pub struct RollbackArgs {
    /// The step to run: preflight, apply or verify.
    pub step: Step,

    /// Change the node only if its image was installed for this request of an upgrade. The
    /// preflight then skips a node that cannot be rolled back, so that the other nodes still are.
    #[arg(long, value_name = "ID")]
    pub installed_for: Option<String>,
}

/// Runs one step of a rollback.
///
/// # Errors
///
/// Fails if the node cannot or must not boot its previous image, or has not booted it.
pub fn run(args: &RollbackArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    let (host, commands) = container.enter_host()?;
    let boot = Boot::read(&host)?;
    let loader = boot_loader::detect(&host, &boot);
    let check_scope = || match &args.installed_for {
        Some(request) => check_last_upgrade(&host, &*loader, request),
        None => Ok(()),
    };
    match args.step {
        Step::Preflight => {
            let checked =
                check_scope().and_then(|()| preflight(container, &host, &boot, &commands));
            match checked {
                Err(rejection) if args.installed_for.is_some() => Ok(skip(rejection)),
                checked => checked,
            }
        }
        Step::Apply => {
            // The node may have been upgraded during the drain.
            check_scope()?;
            // Check the passive UKI again, because the EFI partition may have changed during the
            // drain.
            if boot.is_trusted() {
                passive_uki(&host, &boot)?;
            }
            // A rollback has no watchdog, so a node that needs an extension to join would be lost.
            passive_boot::add_extensions(&host, &boot)?;
            container.sync(&host);
            grub::Grub::new(&host).announce_rollback();
            if let Err(error) = loader.fall_back(&commands) {
                return Err(Failure::new(
                    format!("The boot entry could not be changed: {error:#}."),
                    USE_CONSOLE,
                ));
            }
            // After a failed upgrade, the rollback has to bring back the recorded components. Both
            // branches remove the upgrade's list, so the next upgrade expects only what the
            // previous image runs.
            let updated = match commands.variable(ENV_NODE_IS_UNVERIFIED) {
                Some(_) => control_plane::pass_to_rollback(&host),
                None => control_plane::remove_lists(&host),
            };
            if let Err(error) = updated {
                commands.log(&format!("{error:#}"));
            }
            Ok(StepResult::default())
        }
        Step::Verify => {
            if boot.state != BootState::Passive {
                return Err(Failure::new(
                    "The node did not boot its previous image.",
                    USE_CONSOLE,
                ));
            }
            // A warning also reaches the status of an upgrade that rolls back automatically.
            let files = ImageFiles::new(&host).describe_restored(&*loader);
            let warning = files
                .into_iter()
                .chain(verify_components(container, &host)?)
                .reduce(|first, second| format!("{first} {second}"));
            let text = "The node runs its previous image, and boots it until the next upgrade.";
            let version = describe_system(&host)?;
            Ok(StepResult {
                warning,
                ..StepResult::new(UpgradeCode::RolledBack, text).with_version(version.as_deref())
            })
        }
    }
}

/// Returns the version of the running system, with the start of its digest if that is recorded.
/// Rebuilds of an image share one version.
fn describe_system(host: &HostRoot) -> anyhow::Result<Option<String>> {
    let version = Release::read(host)?.full_version();
    let digest = digest::read(host).unwrap_or_default();
    Ok(version.map(|version| match digest {
        Some(digest) => format!("{version}@{digest:.SHORT_DIGEST_LENGTH$}"),
        None => version,
    }))
}

/// Fails unless the node still has the image that was installed for this request, and a previous
/// image that has not failed.
fn check_last_upgrade(
    host: &HostRoot,
    loader: &dyn BootLoader,
    request: &str,
) -> Result<(), Failure> {
    let previous = last_upgrade::previous_image(host, loader, request).map_err(|error| {
        Failure::new(
            format!("It is unknown whether the previous image works: {error:#}."),
            "If it does, run kubectl kairos rollback.",
        )
    })?;
    match previous {
        Some(PreviousImage::Working) => Ok(()),
        Some(PreviousImage::Failed) => Err(Failure::new(
            "The previous image has failed on this node too.",
            UPGRADE,
        )),
        None => Err(Failure::new(
            "The node's last upgrade was not this one, so its previous image is not the one that \
             this upgrade has replaced.",
            "If the node does not work, upgrade it to a working image.",
        )),
    }
}

/// Checks that the node can boot its previous image, and may. A node that already does is reported
/// as up to date, so that the controller only verifies it.
fn preflight(
    container: &Container<'_>,
    host: &HostRoot,
    boot: &Boot,
    commands: &Commands,
) -> Result<StepResult, Failure> {
    let loader = boot_loader::detect(host, boot);
    if boot.state == BootState::Passive && loader.has_fallen_back()? {
        return Ok(StepResult::new(
            UpgradeCode::UpToDate,
            "The node runs its previous image already, and boots it until the next upgrade.",
        ));
    }
    check_passive_image(boot, &*loader)?;
    let uki = boot
        .is_trusted()
        .then(|| passive_uki(host, boot))
        .transpose()?;
    let role: NodeRole = container
        .variable(ENV_NODE_ROLE)?
        .parse()
        .context("failed to read the role of the node")?;
    if has_datastore(host, role) {
        let passive = match uki {
            Some(uki) => uki.release().ok_or_else(|| {
                Failure::new(
                    "The version of the previous image cannot be read.",
                    USE_CONSOLE,
                )
            })?,
            None => passive_release(host, commands)?,
        };
        check_kubernetes_minor(&Release::read(host)?, &passive)?;
    }
    Ok(StepResult::default())
}

/// Turns the rejection of a node into a skip with the same explanation.
fn skip(Failure { result, .. }: Failure) -> StepResult {
    // The status shows the next step only of a failure, so it becomes part of the text.
    let text = format!("{} {}", result.text, result.next_step.unwrap_or_default());
    StepResult::new(UpgradeCode::NotRolledBack, text.trim_end())
}

/// Fails unless the control-plane components from before a failed upgrade are back. After two bad
/// images in a row, the previous image is the first bad image, and may lack a component too.
/// Returns a warning if the components cannot be checked.
fn verify_components(
    container: &Container<'_>,
    host: &HostRoot,
) -> Result<Option<String>, Failure> {
    let seconds = control_plane::timeout_seconds(container)?;
    match control_plane::wait(container, host, ComponentList::Rollback, seconds) {
        Ok(missing) if missing.is_empty() => Ok(None),
        Ok(missing) => Err(Failure::new(
            control_plane::describe_missing("The previous image", &missing),
            "Find the cause in the node's logs, and repair the node before you upgrade it again.",
        )),
        Err(error) => Ok(Some(control_plane::unchecked_warning(&error))),
    }
}

fn check_passive_image(boot: &Boot, loader: &dyn BootLoader) -> Result<(), Failure> {
    match boot.state {
        // If the passive image was selected at the console, the active one would boot next.
        BootState::Passive | BootState::Active if !boot.runs_in_memory() => {}
        _ => {
            return Err(Failure::new(
                "The node runs neither its new nor its previous image.",
                USE_CONSOLE,
            ));
        }
    }
    // Installation copies the active image to the passive slot, so they differ only after an
    // upgrade.
    let passive = loader.image_id(Slot::Passive);
    if passive.is_none() || passive == loader.image_id(Slot::Active) {
        return Err(Failure::new(
            "There is no previous image, because the node was not upgraded since its installation.",
            UPGRADE,
        ));
    }
    if loader.can_fall_back() {
        Ok(())
    } else if boot.is_trusted() {
        Err(Failure::new(
            "The previous image has failed to boot before.",
            UPGRADE,
        ))
    } else {
        Err(Failure::new(
            "This version of Kairos can boot the previous image only once.",
            "Choose the entry Kairos (fallback) at the console, and upgrade the node from there.",
        ))
    }
}

/// Returns the passive UKI if the node can boot it. This has to be certain, because the node tries
/// no other entry after a rollback.
fn passive_uki(host: &HostRoot, boot: &Boot) -> Result<PeFile, Failure> {
    let running = RunningSystem::find(host, boot.state).map_err(|error| {
        Failure::new(
            format!("The running system is unknown: {error:#}."),
            USE_CONSOLE,
        )
    })?;
    let checked = running
        .check_passive()
        .ok_or_else(|| Failure::new("There is no previous image.", UPGRADE))?;
    checked.map_err(|defect| {
        Failure::new(
            format!("The previous image may not boot: {defect}."),
            "Choose the entry Kairos (fallback) at the console. If it boots, repeat the rollback.",
        )
    })
}

/// Reads the release of passive.img.
fn passive_release(host: &HostRoot, commands: &Commands) -> Result<Release, Failure> {
    // Only this container sees the mount.
    let mount_point = host.join("tmp");
    let image = host.join(&grub::image_path(Slot::Passive));
    if let Err(error) = commands.run("mount", &[&"-o", &"ro,loop", &image, &mount_point]) {
        return Err(Failure::new(
            format!("The previous image cannot be read: {error:#}."),
            USE_CONSOLE,
        ));
    }
    let passive = HostRoot::open(&mount_point).and_then(|root| Release::read(&root));
    commands.run("umount", &[&mount_point])?;
    Ok(passive?)
}

/// Fails if the passive image has an older minor version of Kubernetes than the running system.
fn check_kubernetes_minor(running: &Release, passive: &Release) -> Result<(), Failure> {
    if let Some(Downgrade { current, previous }) = kubernetes_downgrade(running, passive) {
        return Err(Failure::new(
            format!(
                "The previous image has Kubernetes {previous}, which may not read the {current} \
                 datastore of this control-plane node."
            ),
            "Roll back by hand, and restore a snapshot of the datastore from before the upgrade.",
        ));
    }
    Ok(())
}
