//! Which of its volumes may give a Pod the rule `NeedsNode`. `local_data` judges each one. Pure.

use std::collections::HashMap;

use k8s_openapi::api::core::v1::{HostPathVolumeSource, Pod, PodSpec, Volume};
use kube::ResourceExt as _;

use super::facts::{Constraints, Mobility, Need, PvcName, Target};
use super::local_data::{
    empty_dirs, is_device, is_place_for_data, is_writable, may_hold_data, possible_data_dirs,
    safe_to_evict,
};
use super::pod::volumes;

/// A Pod with the volumes that it may need, depending on how it mounts them.
pub struct Candidate<'a> {
    /// The Pod, without its mounts.
    pub pod: &'a Pod,
    /// `true` if the annotation `safe-to-evict` protects the Pod's emptyDirs, so that no guess
    /// applies.
    pub is_protected: bool,
    empty_dirs: Vec<&'a Volume>,
    host_paths: Vec<(&'a Volume, &'a HostPathVolumeSource)>,
}

impl<'a> Candidate<'a> {
    /// Returns `None` if the Pod has no such volume.
    pub fn new(pod: &'a Pod, target: &Target<'_>, constraints: &'a Constraints) -> Option<Self> {
        let (is_protected, empty_dirs) =
            match (target.options.delete_empty_dir_data, safe_to_evict(pod)) {
                (_, Some(true)) => return None,
                (Some(_), _) => (false, Vec::new()),
                (None, Some(false)) => {
                    (empty_dirs(pod).next().is_some(), empty_dirs(pod).collect())
                }
                (None, None) => (false, possible_data_dirs(pod).collect()),
            };
        // The replacement of a pinned Pod finds its hostPath again.
        let host_paths: Vec<_> = if constraints.mobility(pod, target) == Mobility::Movable {
            volumes(pod)
                .filter_map(|volume| {
                    Some((volume, host_path(pod, volume, &constraints.host_paths)?))
                })
                .filter(|(_, source)| is_device(source) || is_place_for_data(source))
                .collect()
        } else {
            Vec::new()
        };
        (!empty_dirs.is_empty() || !host_paths.is_empty()).then_some(Self {
            pod,
            is_protected,
            empty_dirs,
            host_paths,
        })
    }

    /// Returns the first device or writable hostPath. `mounts` has the containers of the Pod.
    pub fn host_path(&self, mounts: &PodSpec) -> Option<Need> {
        self.host_paths
            .iter()
            .find(|(volume, source)| is_device(source) || is_writable(volume, mounts))
            .map(|(_, source)| Need::HostPath(source.path.clone()))
    }

    /// Of several emptyDirs, returns the last one: charts add their data volume after the others.
    pub fn empty_dir(&self, mounts: &PodSpec) -> Option<Need> {
        let with_data = self
            .empty_dirs
            .iter()
            .rfind(|volume| may_hold_data(volume, mounts));
        let volume = if self.is_protected {
            with_data.or(self.empty_dirs.last())
        } else {
            with_data
        };
        volume.map(|volume| Need::EmptyDir(volume.name.clone()))
    }
}

/// Returns the hostPath of a volume, which may be that of its PersistentVolume.
fn host_path<'a>(
    pod: &Pod,
    volume: &'a Volume,
    of_pvcs: &'a HashMap<PvcName, HostPathVolumeSource>,
) -> Option<&'a HostPathVolumeSource> {
    match &volume.persistent_volume_claim {
        Some(pvc) => of_pvcs.get(&(pod.namespace()?, pvc.claim_name.clone())),
        None => volume.host_path.as_ref(),
    }
}
