//! Guesses from the volumes of a Pod whether it has data or a device on its node. Pure.
//!
//! Nothing in the API says whether an emptyDir holds a database or a cache. Charts without
//! persistence put an emptyDir where the PVC would be, as at `/data`, and charts with a read-only
//! root file system put one at `/tmp`. So the mount path decides, and any doubt counts as data: a
//! wrong guess then costs the downtime of a reboot, instead of a database.

use std::path::Path;

use k8s_openapi::api::core::v1::{HostPathVolumeSource, Pod, PodSpec, Volume};
use kube::ResourceExt as _;

use super::pod::{ANNOTATION_SAFE_TO_EVICT, pvc_names, volumes};
use crate::workload::ADDON_NAMESPACE;

/// Directories whose contents nobody misses, in a container or on a host.
const SCRATCH_DIRECTORIES: [&str; 7] = [
    "/tmp",
    "/var/tmp",
    "/run",
    "/var/run",
    "/var/cache",
    "/var/log",
    "/dev/shm",
];
/// Directories that each node has for itself. `/usr/local` is not among them, because it is Kairos'
/// persistent partition.
const SYSTEM_DIRECTORIES: [&str; 12] = [
    "/boot",
    "/etc",
    "/lib",
    "/proc",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/share",
    "/usr/src",
    "/opt/cni",
    "/var/lib/containerd",
    "/var/lib/kubelet",
];

/// Returns what the Pod's annotation `safe-to-evict` says, if it has one.
pub(super) fn safe_to_evict(pod: &Pod) -> Option<bool> {
    let value = pod.annotations().get(ANNOTATION_SAFE_TO_EVICT)?;
    value.parse().ok()
}

pub(super) fn empty_dirs(pod: &Pod) -> impl Iterator<Item = &Volume> {
    volumes(pod).filter(|volume| volume.empty_dir.is_some())
}

/// Returns the emptyDirs on disk, unless the Pod has a better place for its data or is an addon.
pub(super) fn possible_data_dirs(pod: &Pod) -> impl Iterator<Item = &Volume> {
    let is_addon = pod.metadata.namespace.as_deref() == Some(ADDON_NAMESPACE);
    let may_have_data = !is_addon && pvc_names(pod).next().is_none();
    empty_dirs(pod).filter(move |volume| {
        let medium = volume.empty_dir.iter().find_map(|dir| dir.medium.as_ref());
        may_have_data && medium.is_none_or(String::is_empty)
    })
}

/// Returns `true` if the Pod can write to an emptyDir outside the scratch directories. `mounts` has
/// the Pod's containers with their mounts.
pub(super) fn may_hold_data(volume: &Volume, mounts: &PodSpec) -> bool {
    is_written_at(volume, mounts, |path| !is_in(path, &SCRATCH_DIRECTORIES))
}

/// Returns `true` if a hostPath is a device.
pub(super) fn is_device(source: &HostPathVolumeSource) -> bool {
    matches!(source.type_.as_deref(), Some("CharDevice" | "BlockDevice"))
        || (is_in(&source.path, &["/dev"]) && !is_in(&source.path, &SCRATCH_DIRECTORIES))
}

/// Returns `true` if a hostPath is neither a socket, nor a part of the system.
pub(super) fn is_place_for_data(source: &HostPathVolumeSource) -> bool {
    source.type_.as_deref() != Some("Socket")
        && Path::new(&source.path) != Path::new("/")
        && !is_in(&source.path, &SCRATCH_DIRECTORIES)
        && !is_in(&source.path, &SYSTEM_DIRECTORIES)
}

pub(super) fn is_writable(volume: &Volume, mounts: &PodSpec) -> bool {
    is_written_at(volume, mounts, |_| true)
}

/// Returns `true` if a running container can write to the volume at a path that `matches`, or if no
/// mount of the volume is known. What only an init container writes is there again in a new Pod.
fn is_written_at(volume: &Volume, mounts: &PodSpec, matches: impl Fn(&str) -> bool) -> bool {
    let init_containers = mounts.init_containers.iter().flatten();
    let mut found = mounts
        .containers
        .iter()
        .map(|container| (container, true))
        .chain(init_containers.map(|init| (init, init.restart_policy.as_deref() == Some("Always"))))
        .flat_map(|(container, keeps_running)| {
            container
                .volume_mounts
                .iter()
                .flatten()
                .filter(|mount| mount.name == volume.name)
                .map(move |mount| (mount, keeps_running))
        })
        .peekable();
    found.peek().is_none()
        || found.any(|(mount, keeps_running)| {
            keeps_running && mount.read_only != Some(true) && matches(&mount.mount_path)
        })
}

fn is_in(path: &str, directories: &[&str]) -> bool {
    directories
        .iter()
        .any(|directory| Path::new(path).starts_with(directory))
}
