//! Checks that the image fits on the node. kairos-agent would drop what does not fit, and report
//! success for a broken system. A size that cannot be measured is not a reason to reject an image.
//! All sizes are in KiB.

use std::fs;
use std::path::Path;

use api_types::agent::{OverridableCheck, UpgradeCode};
use api_types::names::ENV_NODE_IS_DRAINED;
use kairos_host::boot::BootState;
use kairos_host::boot_loader::{Slot, grub};
use kairos_host::version::Version;
use walkdir::WalkDir;

use super::checks::{CheckResult, fatal, overridable};
use super::target::Target;
use super::watchdog;
use crate::steps::container::FileSystemSize;

/// The remedy for an image that does not fit.
pub(super) const NO_SPACE_REMEDY: &str =
    "Use a smaller image, or reinstall the node with a larger partition.";

/// Just below v4.8.0, the first Kairos whose agent estimates the size of an image. The agent shows
/// that only in a real upgrade, so its version has to tell.
const BEFORE_SIZE_ESTIMATE: Version<'static> = Version("v4.8.0-0");

const RECOVERY_DEVICE: &str = "dev/disk/by-label/COS_RECOVERY";
/// Directories of the image that kairos-agent never copies.
const NEVER_COPIED: [&str; 3] = ["/mnt", "/run", "/tmp"];

/// The default of the kubelet's `imageGCHighThresholdPercent`.
const DEFAULT_IMAGE_GC_PERCENT: u64 = 85;
/// The setting's name in a kubelet configuration, and as a flag in the k3s configuration.
const IMAGE_GC_SETTINGS: [&str; 2] = ["imageGCHighThresholdPercent", "image-gc-high-threshold"];
/// The locations that may contain the setting. The last occurrence wins: k3s turns its
/// configuration into flags for the kubelet, and Kairos writes `k3s.args` to a drop-in of the unit.
const KUBELET_CONFIGS: [&str; 6] = [
    "etc/kubernetes",
    "var/lib/kubelet/config.yaml",
    "var/lib/rancher/k3s/agent/etc/kubelet.conf.d",
    "etc/rancher",
    "etc/systemd/system/k3s.service.d",
    "etc/systemd/system/k3s-agent.service.d",
];

/// Checks the partition of the active system.
pub(super) fn state_partition(target: &Target<'_>) -> CheckResult {
    let partition = target.node_root.join(grub::STATE);
    // A node that has booted its recovery system mounts the recovery partition there.
    if !partition.join("cOS").is_dir() || target.boot.state == BootState::Recovery {
        return Ok(());
    }
    if let Some(record) = target.written_record()
        && let Ok(identity) = target.image_identity()
        && record.starts_with(&identity)
    {
        // The image is on the partition already, and the node only has to boot it.
        return Ok(());
    }
    let for_watchdog = watchdog::space_needed(target);
    let room = room(target, &partition);
    let free = room.map(|room| room.free.saturating_sub(for_watchdog));
    fits(target, "COS_STATE", free, NO_SPACE_REMEDY)?;
    let available = room.map(|room| room.available.saturating_sub(for_watchdog));
    fits_estimate_of_agent(target, available)
}

/// Checks the state partition as kairos-agent will after the drain. Newer agents take the size of
/// the active image for that of the new one, and do not count the blocks reserved for root.
fn fits_estimate_of_agent(target: &Target<'_>, available: Option<u64>) -> CheckResult {
    let init = target.image.init_version();
    if !init.is_some_and(|init| init.is_newer_commit_than(BEFORE_SIZE_ESTIMATE)) {
        return Ok(());
    }
    let active = target.node_root.join(&grub::image_path(Slot::Active));
    match target.container.kernel.disk_usage(&active).zip(available) {
        Some((needed, available)) if needed > available => fatal(
            UpgradeCode::NoSpace,
            format!(
                "The image's kairos-agent needs {} MiB, the size of the node's active image, but \
                 the partition COS_STATE has {} MiB available.",
                needed / 1024,
                available / 1024
            ),
            "Free space there, or reinstall the node with a larger partition.",
        ),
        _ => Ok(()),
    }
}

/// Checks the recovery partition without mounting it, because a mount could modify it. A running
/// node does not have it mounted. This needs debugfs and a privileged container.
pub(super) fn unmounted_recovery_partition(target: &Target<'_>) -> CheckResult {
    recovery_partition(target, |device| {
        let debugfs = |request: &str| {
            target
                .commands
                .probe("debugfs", &[&"-R", &request, &device])
        };
        let files = debugfs("ls /cOS").stdout;
        // Skip the check if the system is compressed or an interrupted upgrade has left a file,
        // because these sizes are unknown.
        if files.trim().is_empty()
            || files.contains("recovery.squashfs")
            || files.contains("transition.img")
        {
            return None;
        }
        free_space_in_superblock(&debugfs("stats -h").stdout)
    })
}

/// Checks the recovery partition by mounting it read-write, as kairos-agent will.
pub(super) fn mounted_recovery_partition(target: &Target<'_>) -> CheckResult {
    recovery_partition(target, |_| {
        with_recovery_mounted(target, |partition| {
            // If the system there is compressed, the new one is too, and its size is unknown.
            let systems = partition.join("cOS");
            let is_plain = systems.is_dir() && !systems.join("recovery.squashfs").exists();
            if is_plain {
                Some(room(target, partition)?.free)
            } else {
                None
            }
        })?
    })
}

/// Calls `read` with the directory of the recovery partition. Returns `None` if there is no such
/// partition, or if it cannot be mounted.
pub(super) fn with_recovery_mounted<T>(
    target: &Target<'_>,
    read: impl FnOnce(&Path) -> T,
) -> Option<T> {
    let device = target.node_root.join(RECOVERY_DEVICE);
    if !device.exists() {
        return None;
    }
    let partition = target.image_root.join("tmp/recovery");
    fs::create_dir_all(&partition).ok()?;
    target.commands.run("mount", &[&device, &partition]).ok()?;
    let result = read(&partition);
    // If this fails, the mount disappears with the container.
    drop(target.commands.probe("umount", &[&partition]));
    Some(result)
}

fn recovery_partition(target: &Target<'_>, free: impl Fn(&Path) -> Option<u64>) -> CheckResult {
    let device = target.node_root.join(RECOVERY_DEVICE);
    if !device.exists() {
        return Ok(());
    }
    let remedy = "Use a smaller image, or set spec.upgradeRecovery to false.";
    fits(target, "COS_RECOVERY", free(&device), remedy)
}

/// Returns the free space from the output of `debugfs -R 'stats -h'`. The numbers are stale while
/// the partition is mounted, or if it was not cleanly unmounted.
fn free_space_in_superblock(stats: &str) -> Option<u64> {
    if stats.contains("needs_recovery") || stats.contains("not clean") {
        return None;
    }
    let number = |name: &str| -> Option<u64> {
        let value = stats.lines().find_map(|line| line.strip_prefix(name))?;
        value.trim().parse().ok()
    };
    Some(number("Free blocks:")?.checked_mul(number("Block size:")?)? / 1024)
}

/// Returns the space available for a new system on a mounted partition. kairos-agent keeps the
/// existing images, but overwrites the leftovers of an interrupted upgrade.
fn room(target: &Target<'_>, partition: &Path) -> Option<FileSystemSize> {
    let kernel = target.container.kernel;
    let leftover = kernel.disk_usage(&partition.join("cOS/transition.img"));
    let mut size = kernel.file_system_size(partition)?;
    size.free += leftover.unwrap_or(0);
    size.available += leftover.unwrap_or(0);
    Some(size)
}

/// Returns the size of the image without the excluded paths. A pattern counts as the whole
/// directory that contains it, so the result is never too large.
fn image_size(target: &Target<'_>) -> Option<u64> {
    let usage = |path: &str| {
        target
            .container
            .kernel
            .disk_usage(&target.image_root.join(path))
    };
    let excluded = target.exclude_paths.iter().map(String::as_str);
    Some(
        usage("/")?.saturating_sub(
            NEVER_COPIED
                .into_iter()
                .chain(excluded)
                .filter_map(|path| match path.split_once(['*', '?', '[']) {
                    Some((literal, _)) => usage(literal.rsplit_once('/')?.0),
                    None => usage(path),
                })
                .sum(),
        ),
    )
}

fn fits(target: &Target<'_>, label: &str, free: Option<u64>, remedy: &str) -> CheckResult {
    match free.and_then(|free| Some((image_size(target)?, free))) {
        Some((needed, free)) if needed >= free => fatal(
            UpgradeCode::NoSpace,
            format!(
                "The image needs {} MiB, but the partition {label} has {} MiB free.",
                needed / 1024,
                free / 1024
            ),
            remedy,
        ),
        _ => Ok(()),
    }
}

/// A disk for images that is so full that the kubelet deletes unused images.
struct FullImageDisk {
    used_percent: u64,
    threshold_percent: u64,
    /// The space to free in order to get below the threshold.
    excess: u64,
}

/// Measures the disk for images, on which the upgrade image is already. Returns `None` if its usage
/// is below the kubelet's threshold, or is unknown.
fn full_image_disk(target: &Target<'_>) -> Option<FullImageDisk> {
    let threshold_percent = image_gc_percent(target);
    let kernel = target.container.kernel;
    let disk = kernel.file_system_size(&target.container.root)?;
    // A threshold of 100 disables image garbage collection.
    if disk.total == 0 || threshold_percent >= 100 {
        return None;
    }
    let excess = (disk.total * (101 - threshold_percent) / 100).saturating_sub(disk.available);
    (excess > 0).then(|| FullImageDisk {
        used_percent: 100 - disk.available * 100 / disk.total,
        threshold_percent,
        excess,
    })
}

/// Checks that the kubelet will not delete images that the node cannot pull again. After the drain,
/// few images are in use, and the kubelet deletes the others while the disk is full.
///
/// With a registry, a full disk is normal, and gets only [a warning](image_disk_warning): the
/// images of earlier upgrades stay until the disk reaches the threshold, and the kubelet then frees
/// only 5 %. A rejection would stop a weekly update again and again. The digest is unknown only if
/// no registry has responded, so that the nodes use their own copies of the image.
pub(super) fn image_disk(target: &Target<'_>) -> CheckResult {
    let is_drained = target.commands.variable(ENV_NODE_IS_DRAINED) == Some("yes");
    if !is_drained || target.image_digest.is_some() {
        return Ok(());
    }
    let Some(disk) = full_image_disk(target) else {
        return Ok(());
    };
    overridable(
        OverridableCheck::ImageDiskFull,
        format!(
            "The node's disk for images is {} % full. From {} %, the kubelet deletes drained Pods' \
             images, and no registry responds.",
            disk.used_percent, disk.threshold_percent
        ),
        format!("Free {} MiB, and retry.", disk.excess / 1024 + 1),
    )
}

/// Returns a warning if the kubelet may delete images while the node's Pods are stopped.
pub(super) fn image_disk_warning(target: &Target<'_>) -> Option<String> {
    if !target.options.stage.writes_active() {
        return None;
    }
    let disk = full_image_disk(target)?;
    Some(format!(
        "The node's disk for images is {} % full. From {} %, the kubelet deletes unused images, so \
         Pods may have to pull theirs again.",
        disk.used_percent, disk.threshold_percent
    ))
}

fn image_gc_percent(target: &Target<'_>) -> u64 {
    let last = KUBELET_CONFIGS
        .map(|path| target.node_root.join(path))
        .iter()
        .flat_map(|root| WalkDir::new(root).sort_by_file_name())
        .flatten()
        .filter(|entry| entry.file_type().is_file())
        .filter_map(|file| fs::read_to_string(file.path()).ok())
        .filter_map(|text| image_gc_percent_in(&text))
        .last();
    last.unwrap_or(DEFAULT_IMAGE_GC_PERCENT)
}

/// Finds the setting in YAML, in JSON and in a list of flags.
fn image_gc_percent_in(config: &str) -> Option<u64> {
    config.lines().rev().find_map(|line| {
        let (_, rest) = IMAGE_GC_SETTINGS
            .iter()
            .find_map(|name| line.rsplit_once(name))?;
        let value = rest.trim_start_matches(['"', ':', '=', ' ']);
        value
            .split(|character: char| !character.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    })
}
