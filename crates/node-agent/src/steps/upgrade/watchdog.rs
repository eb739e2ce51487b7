//! Arms [the rollback watchdog](crate::at_boot::watchdog) for an upgrade, or says why it cannot.
//!
//! The node boots the new image from the moment at which it is written, so the watchdog has to be
//! there earlier. [`arm`] installs it with an unfinished plan, which names only the previous image,
//! and [`finish`] adds the new one after the write.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use anyhow::Context as _;
use api_types::agent::{MOUNTED_AGENT_PATH, NodeRole, WatchdogBlocker};
use api_types::names::{ENV_NODE_NAME, ENV_VERIFY_TIMEOUT_SECONDS};
use kairos_host::boot_loader::grub::{self, FallbackOwner, Grub};
use kairos_host::boot_loader::{ImageId, Slot};
use kairos_host::root::HostRoot;

use super::target::{Comparison, Target};
use crate::host::cloud_config::hooks;
use crate::host::commands;
use crate::host::files::{OEM, write_executable};
use crate::host::previous_image::last_upgrade::LastUpgrade;
use crate::host::watchdog::HOOK;
use crate::host::watchdog::notes::{Note, Notes};
use crate::host::watchdog::plan::{Change, Loader, Plan, Timeouts, image_name};
use crate::steps::watchdog::{Trial, TrialError};

const INTERVAL: Duration = Duration::from_secs(2);
/// Together five minutes. A watchdog polls every ten seconds, and each of its commands may take two
/// minutes.
const STOP_ATTEMPTS: u32 = 150;

/// The result of [`arm`].
pub(super) enum Arming {
    NotRequested,
    Blocked(WatchdogBlocker),
    Armed(Plan),
}

/// Returns why the watchdog cannot be armed, as far as an unprivileged container can tell.
pub(super) fn blocker(target: &Target<'_>) -> anyhow::Result<Option<WatchdogBlocker>> {
    let commands = commands::of_system(target.commands, &target.image_root);
    let has = |binary| commands.find(binary).is_some();
    let is_grub = loader(target) == Loader::Grub;
    Ok(
        if target.role()? == NodeRole::ControlPlane && changes_kubernetes(target) {
            Some(WatchdogBlocker::KubernetesChange)
        } else if !target.node_root.exists("run/systemd/system") || !has("systemctl") {
            Some(WatchdogBlocker::NoSystemd)
        } else if is_grub && !target.boot_loader().can_fall_back() {
            Some(WatchdogBlocker::OldKairos)
        } else if !has("curl") {
            Some(WatchdogBlocker::NoCurl)
        } else if !has("nsenter") {
            Some(WatchdogBlocker::NoNsenter)
        } else if !has("mount") || is_grub && grub::editor(&commands).is_none() {
            Some(WatchdogBlocker::NoGrubTools)
        } else if !target.node_root.exists(OEM) {
            Some(WatchdogBlocker::OemReadOnly)
        } else {
            None
        },
    )
}

fn changes_kubernetes(target: &Target<'_>) -> bool {
    target.node.kubernetes_minor() != target.image.kubernetes_minor()
}

/// Returns `true` if the previous image has another minor version of Kubernetes, once the slots are
/// written. If they are still those of the last upgrade, the running system is not that image.
pub(super) fn has_changed_kubernetes(target: &Target<'_>) -> bool {
    changes_kubernetes(target)
        || match LastUpgrade::read(&target.node_root) {
            Ok(last) => last.is_some_and(|last| {
                last.changes_kubernetes && last.is_current(&*target.boot_loader())
            }),
            // Only a node that runs the image may have kept its slots.
            Err(_) => target.compare() != Comparison::Different,
        }
}

fn loader(target: &Target<'_>) -> Loader {
    if target.boot.is_trusted() {
        Loader::SystemdBoot
    } else {
        Loader::Grub
    }
}

/// Returns a sentence that says why a node gets no watchdog.
pub(super) fn describe(blocker: WatchdogBlocker) -> String {
    format!(
        "The node has no automatic fallback: {}.",
        blocker.explanation()
    )
}

/// Returns the timeouts of the watchdog, or `None` if the upgrade asks for none.
fn timeouts(target: &Target<'_>) -> Option<Timeouts> {
    let verification = target
        .commands
        .variable(ENV_VERIFY_TIMEOUT_SECONDS)
        .and_then(|seconds| seconds.parse().ok())
        .unwrap_or_default();
    Some(Timeouts {
        join: target.options.fallback_after_seconds?,
        verify: target.options.watchdog_seconds(verification)?,
    })
}

/// Returns the KiB that arming writes to the state partition.
pub(super) fn space_needed(target: &Target<'_>) -> u64 {
    if target.options.fallback_after_seconds.is_none() {
        return 0;
    }
    let agent = target.image_root.join(MOUNTED_AGENT_PATH).metadata();
    agent.map_or(0, |agent| agent.len().div_ceil(1024))
}

/// Replaces the watchdog of an earlier operation, before the image is written. `previous` is the
/// image that the passive slot is going to hold.
pub(super) fn arm(target: &Target<'_>, previous: Option<&ImageId>) -> anyhow::Result<Arming> {
    stop_running_watchdog(target);
    let arming = match timeouts(target) {
        None => Arming::NotRequested,
        Some(timeouts) => try_to_arm(target, timeouts, previous)?,
    };
    if !matches!(arming, Arming::Armed(_)) {
        disarm(target);
    }
    target.container.sync(&target.node_root);
    Ok(arming)
}

/// Completes the plan after the image is written.
pub(super) fn finish(target: &Target<'_>, arming: Arming) -> anyhow::Result<Arming> {
    let host = &target.node_root;
    let mut arming = match arming {
        // kairos-agent has just installed the boot assessment, if the image has one.
        Arming::Blocked(WatchdogBlocker::OldKairos) => {
            let passive = target.boot_loader().image_id(Slot::Passive);
            arm(target, passive.as_ref())?
        }
        arming => arming,
    };
    if let Arming::Armed(plan) = &mut arming {
        let image = plan.change.new_image(host);
        if let Change::Image { active, .. } = &mut plan.change {
            *active = image;
        }
        // The unfinished plan guards the image too.
        if let Err(error) = hooks::install(host, HOOK, &plan.to_hook()) {
            let line = format!("failed to complete the plan of the watchdog: {error}");
            target.commands.log(&line);
        }
    }
    Ok(arming)
}

/// Returns the plan of the node's watchdog, if it guards a new image.
pub(super) fn guarding_plan(target: &Target<'_>) -> Option<Plan> {
    let host = &target.node_root;
    let plan = Plan::read(host).ok()??;
    plan.change.new_image(host).and(Some(plan))
}

/// Removes the hook, and the notes of the last upgrade.
pub(super) fn disarm(target: &Target<'_>) {
    hooks::remove(&target.node_root, HOOK);
    drop(Notes::for_image(&target.node_root).clear());
}

/// Stops a watchdog that runs in this boot, and waits for its end. Until then, it may write notes,
/// and remount the partition that the upgrade is about to write.
fn stop_running_watchdog(target: &Target<'_>) {
    let host = &target.node_root;
    for _ in 0..STOP_ATTEMPTS {
        if !is_running(host) {
            return;
        }
        hooks::remove(host, HOOK);
        target.container.kernel.sleep(INTERVAL);
    }
    let line = "the watchdog of an earlier operation has not ended; continuing";
    target.commands.log(line);
}

/// A watchdog that systemd is about to restart has no process, but may have its precaution.
fn is_running(host: &HostRoot) -> bool {
    Grub::new(host).fallback_owner() == Some(FallbackOwner::Watchdog)
        || fs::read_dir(host.join("proc"))
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|process| fs::read(process.path().join("cmdline")).ok())
            .any(|command| command.ends_with(b"/node-agent\0watchdog\0watch\0"))
}

fn try_to_arm(
    target: &Target<'_>,
    timeouts: Timeouts,
    previous: Option<&ImageId>,
) -> anyhow::Result<Arming> {
    if let Some(blocker) = blocker(target)? {
        return Ok(Arming::Blocked(blocker));
    }
    let host = &target.node_root;
    let blocked = |blocker, error: anyhow::Error| {
        let line = format!("failed to arm the watchdog: {error:#}");
        target.commands.log(&line);
        Ok(Arming::Blocked(blocker))
    };
    let change = match install(target, previous) {
        Ok(change) => change,
        Err(error) => return blocked(WatchdogBlocker::WatchdogUnusable, error),
    };
    // The trial proves that the new image's commands can detect whether the node has joined.
    let trial = Trial {
        container: target.container,
        commands: &commands::of_system(target.commands, &target.image_root),
        host,
        binary: change.binary(),
        node: target.container.variable(ENV_NODE_NAME)?,
    };
    let network = format!("--net={}", host.display("proc/1/ns/net"));
    let probe = match trial.run(&["nsenter", &network]) {
        Ok(probe) => probe,
        Err(TrialError::NodeUnreadable) => {
            return Ok(Arming::Blocked(WatchdogBlocker::NodeUnreadable));
        }
        Err(TrialError::Unusable(error)) => {
            return blocked(WatchdogBlocker::WatchdogUnusable, error);
        }
    };
    let plan = Plan {
        change,
        timeouts,
        probe,
    };
    target.container.sync(host);
    match hooks::install(host, HOOK, &plan.to_hook()) {
        Ok(()) => Ok(Arming::Armed(plan)),
        Err(error) => blocked(WatchdogBlocker::OemReadOnly, error.into()),
    }
}

/// Writes everything but the hook, and returns the change to guard.
fn install(target: &Target<'_>, previous: Option<&ImageId>) -> anyhow::Result<Change> {
    let host = &target.node_root;
    let notes = Notes::for_image(host);
    // The notes of an earlier upgrade may say that the node is verified.
    notes
        .clear()
        .context("failed to remove the earlier notes")?;
    let directory = host.join(notes.directory());
    let version = target.node.full_version().unwrap_or_default();
    // The watchdog does without this directory, and the version is only for a message.
    drop(fs::create_dir_all(&directory).and_then(|()| {
        fs::write(
            directory.join(Note::PreviousVersion.to_string()),
            version + "\n",
        )
    }));

    let loader = loader(target);
    let change = Change::Image {
        loader,
        active: None,
        passive: image_name(previous.context("failed to read the previous image")?),
        boot: host.boot_id()?,
    };
    let agent = fs::read(target.image_root.join(MOUNTED_AGENT_PATH))
        .with_context(|| format!("failed to read {MOUNTED_AGENT_PATH}"))?;
    let binary = change.binary();
    let copy = host.join(binary);
    // If the earlier watchdog hangs, replacing its binary keeps the partition writable.
    let is_current = fs::read(&copy).is_ok_and(|content| content == agent)
        && copy.metadata().is_ok_and(|file| file.mode() & 0o100 != 0);
    let write =
        || write_executable(&copy, &agent).with_context(|| format!("failed to write {binary}"));
    match loader {
        _ if is_current => {}
        Loader::Grub => Grub::new(host).with_writable_state(target.commands, write)?,
        Loader::SystemdBoot => write()?,
    }
    Ok(change)
}
