//! Arms [the rollback watchdog](crate::at_boot::watchdog) for an upgrade, or says why it cannot.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use anyhow::Context as _;
use api_types::agent::{MOUNTED_AGENT_PATH, NodeRole, WatchdogBlocker};
use api_types::names::{ENV_NODE_NAME, ENV_VERIFY_TIMEOUT_SECONDS};
use kairos_host::boot_loader::Slot;
use kairos_host::boot_loader::grub::{self, Grub};

use super::target::Target;
use crate::host::files::{OEM, write_executable};
use crate::host::last_upgrade::LastUpgrade;
use crate::host::notes::{Note, Notes};
use crate::host::plan::{Change, HOOK, Loader, Plan, Timeouts};
use crate::host::{commands, hooks};
use crate::steps::watchdog::{Trial, TrialError};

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
        || LastUpgrade::read(&target.node_root)
            .is_some_and(|last| last.changes_kubernetes && last.is_current(&*target.boot_loader()))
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
pub(super) fn timeouts(target: &Target<'_>) -> Option<Timeouts> {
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

/// Installs the watchdog, after the image is written. Returns the blocker if it cannot be armed.
pub(super) fn arm(
    target: &Target<'_>,
    timeouts: Timeouts,
) -> anyhow::Result<Option<WatchdogBlocker>> {
    if let Some(blocker) = blocker(target)? {
        return Ok(Some(blocker));
    }
    let host = &target.node_root;
    let blocked = |blocker, error: anyhow::Error| {
        let line = format!("failed to arm the watchdog: {error:#}");
        target.commands.log(&line);
        Ok(Some(blocker))
    };
    let change = match install(target) {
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
        Err(TrialError::NodeUnreadable) => return Ok(Some(WatchdogBlocker::NodeUnreadable)),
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
        Ok(()) => Ok(None),
        Err(error) => blocked(WatchdogBlocker::OemReadOnly, error.into()),
    }
}

/// Writes everything but the hook, and returns the change to guard.
fn install(target: &Target<'_>) -> anyhow::Result<Change> {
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
    let image = |slot| {
        let image = loader.image(host, slot);
        image.with_context(|| format!("failed to read the {slot} image"))
    };
    let change = Change::Image {
        loader,
        active: image(Slot::Active)?,
        passive: image(Slot::Passive)?,
        boot: host.boot_id()?,
    };
    let agent = fs::read(target.image_root.join(MOUNTED_AGENT_PATH))
        .with_context(|| format!("failed to read {MOUNTED_AGENT_PATH}"))?;
    let binary = change.binary();
    let copy = host.join(binary);
    // The earlier watchdog may still run, and replacing its binary keeps the partition writable.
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

/// Stops the watchdog of an earlier operation, if any, and removes the notes of the last upgrade.
pub(super) fn disarm(target: &Target<'_>) {
    hooks::remove(&target.node_root, HOOK);
    drop(Notes::for_image(&target.node_root).clear());
}
