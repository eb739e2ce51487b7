//! Writes the image to the node. If the node boots by GRUB, the image's own kairos-agent does that.
//!
//! This step is safe to retry, even after a reboot. That takes care, because kairos-agent moves the
//! active image to the passive slot each time it runs, unless the node has booted from the passive
//! slot. Suppose that a node runs v1. The first run leaves v2 in the active slot and v1 in the
//! passive slot. A second run would put v2 in both, and the node would have no working system to
//! fall back to.
//!
//! The passive slot must therefore hold the running system after any number of runs.
//! [`upgrade_active`] skips an image that it has already written successfully in this boot. If
//! kairos-agent does run again, after a failure or for another image, [`protect_running_system`]
//! keeps the passive slot. Finally, [`installed`] checks the slots before the node may reboot.
//!
//! Once the node has booted v2, the running system is no longer the one to keep. A retry normally
//! finds such a node up to date. It does not with `force`, with an image that has no version, or
//! after a rollback that did not get as far as its reboot. [`runs_earlier_attempt`] recognizes
//! these cases, and the node then only boots its active slot again.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use api_types::agent::{
    NodeRole, StepResult, UpgradeCode, UpgradeStage, WatchdogBlocker, watchdog_armed,
};
use api_types::names::{ENV_NODE_IS_UNVERIFIED, ENV_NODE_RUNS_FAILED_SYSTEM};
use kairos_host::boot::BootState;
use kairos_host::boot_loader::{ImageId, Slot, grub};
use kairos_host::digest;

use super::checks::CheckResult;
use super::installed::{self, SlotsBefore, Warnings, Written};
use super::kairos_agent::{self, Installer};
use super::preflight::{HAS_LEFT_IMAGE, require};
use super::signed_files::{self, SignedFiles};
use super::target::{Comparison, Target, WRITTEN_IMAGE_FILE};
use super::watchdog::{self, Arming};
use super::{cloud_config, previous_image, probes, space};
use crate::host::files::{remove_file, write_atomically};
use crate::host::previous_image::image_files::Source;
use crate::host::previous_image::last_upgrade::{LastUpgrade, PreviousImage};
use crate::host::previous_image::passive_boot;
use crate::host::watchdog::notes::{Notes, Verification};
use crate::host::watchdog::plan::Change;
use crate::steps::Failure;
use crate::steps::cause::disk_error_first;
use crate::steps::control_plane;

/// Node directories that kairos-agent needs at their usual paths: it finds the disks in /dev, their
/// mounts in /run, and the boot state in the EFI variables.
const NODE_DIRECTORIES: [&str; 3] = ["dev", "run", "sys/firmware/efi/efivars"];

const RESOLV_CONF: &str = "etc/resolv.conf";
/// Exists while the recovery system of a node that has fallen back is being upgraded.
const ROLLBACK_MARKER: &str = "run/kairos-upgrade-rolled-back";

pub(super) fn run(target: &Target<'_>) -> Result<StepResult, Failure> {
    let options = target.options;
    let mut warnings = Warnings::new();
    if options.stage.writes_active() {
        warnings.extend(record_interrupted_upgrade(target));
    }
    // A Pod may be retried after the node has booted the new system.
    if target.is_up_to_date()? {
        target
            .commands
            .log("the active system has this version already");
        return Ok(with_warnings(report_earlier_watchdog(target), &warnings));
    }
    if target.has_left_image()? {
        let result = StepResult::new(UpgradeCode::NotRunning, HAS_LEFT_IMAGE)
            .with_next_step("Upgrade its active system first.");
        return Err(result.into());
    }
    // Read before anything is written, so that a missing variable changes nothing.
    let role = target.role()?;
    warnings.extend(space::image_disk_warning(target));
    if options.stage.writes_active() {
        warnings.extend(passive_boot::arguments_warning(&target.node_root));
        if let Err(error) = record_components(target, role) {
            warnings.push(control_plane::unchecked_warning(&error));
        }
    }
    if target.boot.is_trusted() {
        return install_signed_files(target, warnings);
    }
    require(target, "prerequisites", prerequisites(target))?;

    let installer = prepare_container(target)?;
    if !options.stage.writes_active() {
        warnings.extend(upgrade_recovery(target, &installer)?);
        target.container.sync(&target.node_root);
        return Ok(with_warnings(StepResult::default(), &warnings));
    }
    remove_file(&target.node_root.join(ROLLBACK_MARKER))?;
    if runs_earlier_attempt(target)? {
        let passive = target.boot_loader().image_id(Slot::Passive);
        return with_watchdog(target, passive.as_ref(), warnings, || {
            boot_active_again(target)
        });
    }
    let before = SlotsBefore::read_grub(target);
    with_watchdog(target, before.running.as_ref(), warnings, || {
        upgrade_active(target, &installer, &before)
    })
}

/// Arms the watchdog, calls `write`, and returns the report. `previous` is the image that the
/// passive slot is going to hold.
fn with_watchdog(
    target: &Target<'_>,
    previous: Option<&ImageId>,
    mut warnings: Warnings,
    write: impl FnOnce() -> Result<Warnings, Failure>,
) -> Result<StepResult, Failure> {
    let arming = watchdog::arm(target, previous)?;
    let result = write().and_then(|found| {
        warnings.extend(found);
        previous_image::commit(target);
        warnings.extend(record_upgrade(target));
        Ok(with_warnings(report_watchdog(target, arming)?, &warnings))
    });
    // The plan would otherwise apply to whatever an administrator installs by hand.
    if result.is_err() && watchdog::guarding_plan(target).is_none() {
        watchdog::disarm(target);
    }
    target.container.sync(&target.node_root);
    result
}

/// Records the upgrade of an earlier Pod, if the power has failed just after its write. Without
/// that record, this Pod could write the image again, and there would be no automatic rollback.
fn record_interrupted_upgrade(target: &Target<'_>) -> Option<String> {
    let Change::Image {
        active: None, boot, ..
    } = watchdog::guarding_plan(target)?.change
    else {
        return None;
    };
    let has_booted_image = target.boot.state == BootState::Active
        && target.compare() == Comparison::Same
        && target.node_root.boot_id().ok()? != boot;
    if !has_booted_image {
        return None;
    }
    let warning = record_upgrade(target);
    target.container.sync(&target.node_root);
    warning
}

/// Returns the report about a watchdog that an earlier Pod has armed for the running image.
fn report_earlier_watchdog(target: &Target<'_>) -> StepResult {
    let verification = Notes::for_image(&target.node_root).verification();
    match watchdog::guarding_plan(target) {
        Some(plan) if verification != Some(Verification::Done) => {
            watchdog_armed(plan.timeouts.verify)
        }
        Some(_) | None => StepResult::default(),
    }
}

/// Records what the upgrade has installed, for `rollbackOnFailure`. Returns a warning if it cannot.
fn record_upgrade(target: &Target<'_>) -> Option<String> {
    let request = target.options.request_id.as_deref()?;
    let loader = target.boot_loader();
    // A node that has fallen back keeps its passive image, which is not the image that has failed.
    // So does a node that only boots its active slot again.
    let has_failed = target.boot.state == BootState::Active
        && target
            .commands
            .variable(ENV_NODE_RUNS_FAILED_SYSTEM)
            .is_some()
        && !LastUpgrade::read(&target.node_root)
            .is_ok_and(|last| last.is_some_and(|last| last.has_working_passive_image(&*loader)));
    let previous = if has_failed {
        PreviousImage::Failed
    } else {
        PreviousImage::Working
    };
    let changes_kubernetes = watchdog::has_changed_kubernetes(target);
    let error = target
        .build_id()
        .map(|build| LastUpgrade::new(request, build, previous, changes_kubernetes, &*loader))
        .and_then(|upgrade| upgrade.write(&target.node_root))
        .err()?;
    Some(format!(
        "The node cannot be rolled back automatically: {error:#}."
    ))
}

/// Records the control-plane components that the verification waits for.
fn record_components(target: &Target<'_>, role: NodeRole) -> anyhow::Result<()> {
    // After a failed upgrade, keep the list: the running system may lack a component that this
    // image has to bring back.
    if target.commands.variable(ENV_NODE_IS_UNVERIFIED).is_none() {
        control_plane::remove_lists(&target.node_root)?;
    }
    match role {
        NodeRole::ControlPlane => control_plane::record(&target.node_root),
        NodeRole::Worker => Ok(()),
    }
}

/// Completes the watchdog after the write, and returns the report about it.
fn report_watchdog(target: &Target<'_>, arming: Arming) -> anyhow::Result<StepResult> {
    // The node reports this even if no watchdog was requested, because it determines the advice
    // after a reboot timeout.
    if target.role()? == NodeRole::ControlPlane && watchdog::has_changed_kubernetes(target) {
        watchdog::disarm(target);
        return Ok(report_blocker(WatchdogBlocker::KubernetesChange));
    }
    Ok(match watchdog::finish(target, arming)? {
        Arming::NotRequested => StepResult::default(),
        Arming::Blocked(blocker) => report_blocker(blocker),
        Arming::Armed(plan) => watchdog_armed(plan.timeouts.verify),
    })
}

fn report_blocker(blocker: WatchdogBlocker) -> StepResult {
    StepResult::new(blocker, watchdog::describe(blocker))
}

fn with_warnings(mut result: StepResult, warnings: &[String]) -> StepResult {
    if !warnings.is_empty() {
        result.warning = Some(warnings.join(" "));
    }
    result
}

/// Installs the signed files. Checks them again first, because the node may have changed since the
/// preflight.
fn install_signed_files(target: &Target<'_>, warnings: Warnings) -> Result<StepResult, Failure> {
    if target.options.stage != UpgradeStage::Active {
        let result = StepResult::new(
            UpgradeCode::TrustedBootRecovery,
            "The node has booted with Trusted Boot since the preflight.",
        )
        .with_next_step("Set spec.upgradeRecovery to false.");
        return Err(result.into());
    }
    let files = SignedFiles::check(target).or_else(|rejection| {
        require(target, "signed files", Err(rejection))?;
        Err(Failure::from(anyhow!("the signed files were rejected")))
    })?;
    let arguments = signed_files::kernel_arguments(target);
    require(target, "kernel arguments", arguments)?;
    let previous = target.boot_loader().image_id(files.previous_slot(target)?);
    with_watchdog(target, previous.as_ref(), warnings, || {
        let mut warnings = Warnings::new();
        if !files.is_running() {
            let new = Source::Uki(&files.uki);
            warnings.extend(previous_image::prepare(target, previous.as_ref(), new)?);
        }
        let (before, findings) = files.install(target).map_err(|error| {
            let cause = format!("The installation stopped: {error:#}. The running system is kept.");
            let next_step = "Check the EFI partition of the node, and retry.";
            Failure::new(disk_error_first(cause), next_step)
        })?;
        warnings.extend(installed::conclude(target, &before, findings)?);
        Ok(warnings)
    })
}

fn prerequisites(target: &Target<'_>) -> CheckResult {
    probes::agent(target)?;
    if target.options.stage.writes_active() {
        cloud_config::writes_active(target)?;
    } else {
        // The preflight cannot always read this partition, so check its space again.
        space::mounted_recovery_partition(target)?;
    }
    probes::excluded_paths(target)
}

/// Exposes the node's devices in the container, and prepares the directory that kairos-agent
/// copies: the files of the image, and its digest.
fn prepare_container(target: &Target<'_>) -> anyhow::Result<Installer> {
    let commands = target.commands;
    let image = &target.image_root;
    digest::write(image, target.image_digest)?;
    let resolv_conf = fs::read(image.join(RESOLV_CONF));
    for directory in NODE_DIRECTORIES {
        let source = target.node_root.join(directory);
        if source.is_dir() {
            commands
                .run("mount", &[&"-o", &"rbind", &source, &image.join(directory)])
                .with_context(|| format!("failed to mount /{directory} of the node"))?;
        }
    }
    if let Ok(pod_resolv_conf) = resolv_conf
        && let Err(error) = restore_resolv_conf(target, &pod_resolv_conf)
    {
        // Continue, because most upgrades need no DNS.
        commands.log(&format!("failed to keep the DNS of the Pod: {error:#}"));
    }
    // The bind mount is not recursive, so it omits everything that Kubernetes has mounted into the
    // Pod. kairos-agent itself keeps the Pod's /etc/resolv.conf, which it needs for a `config_url`.
    let source = image.join(kairos_agent::SOURCE);
    fs::create_dir_all(&source)
        .with_context(|| format!("failed to create {}", source.display()))?;
    commands
        .run("mount", &[&"-o", &"bind", &target.container.root, &source])
        .context("failed to mount the files of the image")?;
    // If the image lacks a file, the container runtime has left an empty one as a mount point.
    let has_file = |path: &str| {
        source
            .join(path)
            .symlink_metadata()
            .is_ok_and(|file| file.len() > 0)
    };
    if !has_file("etc/hosts") {
        // Without this file, some versions of Kairos configure no DNS server.
        fs::write(
            source.join("etc/hosts"),
            "127.0.0.1 localhost\n::1 localhost\n",
        )
        .context("failed to write /etc/hosts")?;
    }
    let mut excluded = Vec::new();
    if kairos_agent::can_exclude(commands) {
        // This file is copied from the node, and is not part of the image.
        excluded.push(format!("/{}", grub::OEM_ENVIRONMENT));
        for file in ["etc/hostname", RESOLV_CONF] {
            if !has_file(file) {
                excluded.push(format!("/{file}"));
            }
        }
        excluded.extend_from_slice(target.exclude_paths);
    } else {
        commands.log("the kairos-agent of this image cannot exclude paths");
    }
    let wrappers = image.join("tmp/commands");
    Installer::new(commands, &wrappers, target.options, excluded)
}

/// Restores the Pod's DNS settings after the node's /run was mounted. If /etc/resolv.conf of the
/// image is a link into /run, it now leads to the node's file, whose local resolver the Pod cannot
/// reach. Only this container sees the mount that covers that file.
fn restore_resolv_conf(target: &Target<'_>, pod_resolv_conf: &[u8]) -> anyhow::Result<()> {
    let file = target.image_root.join(RESOLV_CONF);
    if fs::read(&file)? == pod_resolv_conf {
        return Ok(());
    }
    let copy = target.image_root.join("tmp/resolv.conf");
    fs::write(&copy, pod_resolv_conf)?;
    target
        .commands
        .run("mount", &[&"-o", &"bind", &copy, &file])
}

fn upgrade_recovery(target: &Target<'_>, installer: &Installer) -> Result<Warnings, Failure> {
    let before = SlotsBefore::read_grub(target);
    let loader = target.boot_loader();
    // If this Pod is killed before it has restored the rollback, the marker tells the next Pod to
    // do so.
    let record = target.node_root.join(ROLLBACK_MARKER);
    if loader.has_fallen_back()? && loader.next_boot()? == Slot::Passive {
        fs::write(&record, "").with_context(|| format!("failed to write /{ROLLBACK_MARKER}"))?;
    }
    let upgraded = installer.upgrade(Slot::Recovery);
    // The stage `after-upgrade` clears the mark of a failed active system (kairos#4459), which
    // would undo the rollback.
    if record.exists() && !loader.has_fallen_back()? {
        loader
            .fall_back(target.commands)
            .context("failed to restore the rollback, so the node boots its active system next")?;
    }
    remove_file(&record)?;
    upgraded?;
    let findings = installed::recovery_system(target, &before);
    installed::conclude(target, &before, findings)
}

/// Returns `true` if the node has booted the very files that this upgrade would write, and they
/// come from an earlier attempt of this request, or from another upgrade that has not succeeded.
fn runs_earlier_attempt(target: &Target<'_>) -> Result<bool, Failure> {
    let may_run_image = target.boot.state == BootState::Active
        && !target.was_moved_to_passive()
        && target.compare() != Comparison::Different;
    if !may_run_image {
        return Ok(false);
    }
    let last = LastUpgrade::read(&target.node_root).map_err(|error| {
        Failure::new(
            format!(
                "Writing this image again could replace the node's only working one: {error:#}."
            ),
            "If the running system works, remove that file on the node, and retry.",
        )
    })?;
    let Some(last) = last else {
        return Ok(false);
    };
    let is_retry = target.options.request_id.as_ref() == Some(&last.request)
        || target.commands.variable(ENV_NODE_IS_UNVERIFIED).is_some();
    Ok(is_retry && last.is_current(&*target.boot_loader()) && last.build == target.build_id()?)
}

/// Selects the active slot for the next boot, and leaves both slots as they are.
fn boot_active_again(target: &Target<'_>) -> Result<Warnings, Failure> {
    target
        .commands
        .log("the active system has this image already; the passive image is kept");
    let before = SlotsBefore::read_grub(target);
    select_active(target, &target.node_root.join(grub::OEM_ENVIRONMENT));
    installed::conclude(target, &before, vec![installed::next_boot(target)])
}

/// Sets the active entry for the next boot in this environment block. [`installed`] checks that.
fn select_active(target: &Target<'_>, block: &Path) {
    let commands = target.commands;
    let entry = format!("next_entry={}", grub::ACTIVE_ENTRY);
    if let Err(error) = commands.run("grub2-editenv", &[&block, &"set", &entry]) {
        commands.log(&format!("failed to choose the active entry: {error:#}"));
    }
}

/// Upgrades the active system, at most once per boot and image. On a second run, kairos-agent would
/// keep the new image, which has never booted, as the passive one and delete the running one.
fn upgrade_active(
    target: &Target<'_>,
    installer: &Installer,
    before: &SlotsBefore,
) -> Result<Warnings, Failure> {
    let commands = target.commands;
    let mut warnings = Warnings::new();
    let record = target.image_identity()? + &installer.exclusions.join(" ");
    let record_path = target.node_root.join(WRITTEN_IMAGE_FILE);
    let written = if target.written_record().as_deref() == Some(record.trim_end_matches('\n')) {
        commands.log("the active system is upgraded already; the node has to boot it");
        Written::Earlier
    } else {
        remove_file(&record_path)?;
        let new = Source::Directory(&target.image_root.join(kairos_agent::SOURCE));
        warnings.extend(previous_image::prepare(
            target,
            before.running.as_ref(),
            new,
        )?);
        write_active(target, installer, before)?;
        Written::Now
    };
    let findings = installed::active_system(target, before, written);
    let concluded = installed::conclude(target, before, findings);
    if concluded.is_err() {
        // Remove the record, so that a retry runs kairos-agent again.
        remove_file(&record_path)?;
    }
    warnings.extend(concluded?);
    if let Err(error) = fs::write(&record_path, format!("{record}\n")) {
        commands.log(&format!(
            "failed to record the upgrade in /{WRITTEN_IMAGE_FILE}: {error}"
        ));
    }
    Ok(warnings)
}

/// Runs kairos-agent for the active system.
fn write_active(
    target: &Target<'_>,
    installer: &Installer,
    before: &SlotsBefore,
) -> Result<(), Failure> {
    let commands = target.commands;
    // Expose only this file of /oem, because kairos-agent would otherwise run the node's hooks and
    // copy them into the new system. It writes the next boot entry to the file and keeps the other
    // lines.
    let node_grubenv = target.node_root.join(grub::OEM_ENVIRONMENT);
    let agent_grubenv = target.image_root.join(grub::OEM_ENVIRONMENT);
    fs::create_dir_all(target.image_root.join("oem")).context("failed to create /oem")?;
    remove_file(&agent_grubenv)?;
    copy_file(&node_grubenv, &agent_grubenv).context("failed to copy /oem/grubenv of the node")?;
    // After a fallback, GRUB in Kairos up to v4.1 does not try the new system unless its entry is
    // selected (kairos#4303). The variables of a fallback can be left over even while the active
    // system runs, so always select the entry.
    select_active(target, &agent_grubenv);
    // With a saved entry for another system, the node would boot the new system only once.
    if grub::block_with_other_default(&target.node_root)? == Some(grub::OEM_ENVIRONMENT)
        && let Err(error) =
            commands.run("grub2-editenv", &[&agent_grubenv, &"unset", &"saved_entry"])
    {
        commands.log(&format!("failed to remove the saved entry: {error:#}"));
    }
    if let Err(error) = protect_running_system(target) {
        commands.log(&format!(
            "failed to protect the running system from the agent: {error:#}"
        ));
    }

    let rollback_advice = target.rollback_advice();
    if let Err(mut failure) = installer.upgrade(Slot::Active) {
        // Either this Pod or an earlier Pod of the Job may have replaced the active image.
        let is_replaced = has_replaced_active(target)
            || target.boot_loader().image_id(Slot::Active) != before.active;
        if !is_replaced && let Some(advice) = rollback_advice {
            // kairos-agent may have rejected the image as too old, and a rollback avoids that.
            failure.result.next_step = Some(advice);
        }
        return Err(failure);
    }
    if let Err(error) = copy_file(&agent_grubenv, &node_grubenv) {
        commands.log(&format!(
            "failed to write the next boot entry to the node's /oem/grubenv: {error}; the node \
             boots its usual entry"
        ));
    }
    Ok(())
}

/// Returns `true` if an upgrade in this boot has replaced the active system that the node runs.
fn has_replaced_active(target: &Target<'_>) -> bool {
    target.boot.state == BootState::Active && target.was_moved_to_passive()
}

/// Keeps kairos-agent from overwriting the running system, which is passive.img after an earlier
/// upgrade in this boot. kairos-agent keeps that file only if the node has booted from it, so show
/// it the kernel command line of a passive boot.
fn protect_running_system(target: &Target<'_>) -> anyhow::Result<()> {
    if !target.was_moved_to_passive() {
        return Ok(());
    }
    let command_line = target
        .boot
        .command_line
        .replace("COS_ACTIVE", "COS_PASSIVE");
    let substitute = target.image_root.join("tmp/cmdline");
    fs::write(&substitute, format!("{command_line}\n"))?;
    let original = target.image_root.join("proc/cmdline");
    target
        .commands
        .run("mount", &[&"-o", &"bind", &substitute, &original])
}

/// Copies a regular file, unless it or the target directory is missing.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let is_file = from.symlink_metadata().is_ok_and(|file| file.is_file());
    if !is_file || !to.parent().is_some_and(Path::is_dir) {
        return Ok(());
    }
    write_atomically(to, &fs::read(from)?)
}
