//! The volume with the built files.

use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, Volume};

use super::{OSArtifact, OSArtifactSpec};

/// Name of the volume in each Pod that uses it.
const VOLUME: &str = "artifacts";

/// Returns the name of the PersistentVolumeClaim that is created for the files of an OSArtifact.
pub fn claim_name(artifact: &str) -> String {
    format!("{artifact}-artifacts")
}

impl OSArtifactSpec {
    /// Returns the volume that artifacts.volume names. `None` means the claim that the controller
    /// creates.
    pub fn own_volume(&self) -> Option<&Volume> {
        let name = self.artifacts.as_ref()?.volume.as_ref()?;
        let mut volumes = self.volumes.iter().flatten();
        volumes.find(|volume| volume.name == *name)
    }
}

impl OSArtifact {
    /// Returns the volume with the built files. `read_only` applies to a PersistentVolumeClaim.
    pub fn files_volume(&self, read_only: Option<bool>) -> Volume {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        let own = self.spec.own_volume().cloned();
        let mut volume = own.unwrap_or_else(|| Volume {
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim_name(name),
                read_only: None,
            }),
            ..Volume::default()
        });
        VOLUME.clone_into(&mut volume.name);
        if let Some(claim) = &mut volume.persistent_volume_claim {
            claim.read_only = read_only.or(claim.read_only);
        }
        volume
    }
}
