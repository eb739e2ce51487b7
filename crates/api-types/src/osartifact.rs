//! OSArtifact: builds bootable images from a container image.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::JobSpec;
use k8s_openapi::api::core::v1::{
    Affinity, Container, LocalObjectReference, PersistentVolumeClaimSpec,
    PersistentVolumeClaimVolumeSource, Toleration, Volume,
};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

mod artifacts;
mod image;
mod legacy;
mod pod;
mod schema;
mod source;
mod status;

pub use artifacts::{ArtifactsSpec, FORMATS, UKI_FORMATS, UkiSpec};
pub use image::{BuildImage, BuildOptions, BuildSecret, ImageSpec, OciSpec};
pub use legacy::LegacySpec;
pub use pod::{NameOverride, StepResources};
pub use schema::{NO_FORMAT, NO_SOURCE};
pub use source::{Architecture, SecretKeySelector, VolumeBindings};
pub use status::{
    ArtifactFile, ArtifactPhase, BuildWarning, ExporterPhase, ExporterStatus, OSArtifactStatus,
    StepStatus, WarningReason,
};

/// The image to build from, the files to build, and where to put them. Use the fields image and
/// artifacts. The legacy top-level fields still work, but cannot be combined with image or
/// artifacts.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "build.kairos.io",
    version = "v1alpha2",
    kind = "OSArtifact",
    namespaced,
    status = "OSArtifactStatus",
    derive = "PartialEq",
    doc = "An OSArtifact builds bootable images (ISO, disk images, network boot files) from a \
        container image, and hands them to exporters.",
    shortname = "osa",
    category = "kairos",
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "State of the build"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why it is in this phase; see docs/reasons.md"
    ),
    printcolumn(
        name = "Step",
        type_ = "string",
        json_path = ".status.step",
        description = "Current step"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        description = "The current state in a sentence",
        priority = 1
    ),
    validation = Rule {
        optional_old_self: Some(true),
        ..Rule::new("oldSelf.hasValue() || self.metadata.name.size() <= 200")
            .message("metadata.name is too long, because names of files start with it; use at most \
                200 characters")
    }
)]
#[x_kube(
    validation = Rule::new(
        "has(self.imageName) || has(self.baseImageName) || has(self.baseImageDockerfile) || \
         has(self.image) && (has(self.image.ref) || has(self.image.buildOptions) || \
         has(self.image.ociSpec))"
    ).message(NO_SOURCE),
    validation = Rule::new(schema::ONE_FORM).message(
        "older fields cannot be combined with image and artifacts; write imageName as image.ref, \
         baseImageName as image.buildOptions.baseImage, baseImageDockerfile as image.ociSpec.ref, \
         and the others below artifacts"
    ),
    validation = Rule::new(artifacts::format_rule()).message(NO_FORMAT),
    validation = Rule::new(
        "!has(self.volumeBindings) || [self.volumeBindings.?buildContext, \
         self.volumeBindings.?overlayISO, self.volumeBindings.?overlayRootfs].all(binding, \
         !binding.hasValue() || (has(self.volumes) && self.volumes.exists(volume, volume.name == \
         binding.value())))"
    ).message(
        "volumeBindings names a volume that is not in spec.volumes; add the volume there, or \
         correct the name"
    )
)]
pub struct OSArtifactSpec {
    /// The container image to build from: an existing image, or how to build it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageSpec>,

    /// The files to build from the image. Without a format, only the image is built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifacts: Option<ArtifactsSpec>,

    /// Image pull Secrets in the OSArtifact's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image_pull_secrets")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,

    /// Specs of Jobs that run once the files are built, for example to upload them. Each Job gets a
    /// read-only volume named "artifacts" with the files, which its containers can mount, and
    /// after a push the variable PUSHED_IMAGE with status.image. The default backoffLimit is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<JobSpec>>")]
    pub exporters: Option<Vec<JobSpec>>,

    /// Spec of the PersistentVolumeClaim NAME-artifacts, which holds the built files. If not set:
    /// 10Gi, ReadWriteOnce, of the default StorageClass. An edit replaces a claim that was never
    /// bound. A bound claim is left unchanged, and status.warnings says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<PersistentVolumeClaimSpec>")]
    pub volume: Option<PersistentVolumeClaimSpec>,

    /// Additional volumes for importers and the build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::volumes")]
    pub volumes: Option<Vec<Volume>>,

    /// Init containers that run before the build, to populate volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<Container>>")]
    pub importers: Option<Vec<Container>>,

    /// Labels of the nodes that may build, in addition to the labels that the controller is
    /// configured with, which take precedence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_selector: Option<BTreeMap<String, String>>,

    /// Taints that the builder Pod tolerates. They have no effect unless the controller is
    /// configured with the labels or affinity of the nodes that build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<Toleration>>")]
    pub tolerations: Option<Vec<Toleration>>,

    /// Nodes that may build or are preferred. It has no effect if the controller is configured with
    /// an affinity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<Affinity>")]
    pub affinity: Option<Affinity>,

    /// Labels of the builder Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_labels: Option<BTreeMap<String, String>>,

    /// Annotations of the builder Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_annotations: Option<BTreeMap<String, String>>,

    /// Resources of the build steps, by format. If not set: the controller's default for each step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<StepResources>,

    /// Seconds that the builder Pod may run before the build fails. If not set, a running step has
    /// no timeout; a Pod that cannot make progress fails at the controller's progress deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 2_147_483_647))]
    pub active_deadline_seconds: Option<i64>,

    /// Names of the built files without their extension, by format. If not set: the name of the
    /// OSArtifact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_override: Option<NameOverride>,

    /// The fields of the form before image and artifacts.
    #[serde(flatten)]
    pub legacy: LegacySpec,
}

impl OSArtifactSpec {
    /// Reports whether the spec has the nested form with spec.image and spec.artifacts.
    pub fn is_nested_form(&self) -> bool {
        self.image.is_some() || self.artifacts.is_some()
    }
}

/// Name of the volume with the built files, in each Pod that uses it.
const FILES_VOLUME: &str = "artifacts";

/// Returns the name of the PersistentVolumeClaim that is created for the files of an OSArtifact.
pub fn claim_name(artifact: &str) -> String {
    format!("{artifact}-artifacts")
}

impl OSArtifactSpec {
    /// Returns the volume that artifacts.volume names. `None` means the claim that the controller
    /// creates.
    pub fn own_volume(&self) -> Option<&Volume> {
        let name = self.artifacts.as_ref()?.volume.as_ref()?;
        self.volumes
            .iter()
            .flatten()
            .find(|volume| volume.name == *name)
    }
}

impl OSArtifact {
    /// Returns the volume with the built files.
    pub fn files_volume(&self) -> Volume {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        let own = self.spec.own_volume().cloned();
        let mut volume = own.unwrap_or_else(|| Volume {
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim_name(name),
                read_only: None,
            }),
            ..Volume::default()
        });
        FILES_VOLUME.clone_into(&mut volume.name);
        volume
    }

    /// Returns the volume with the built files, read-only if it is a PersistentVolumeClaim.
    pub fn read_only_files_volume(&self) -> Volume {
        let mut volume = self.files_volume();
        if let Some(claim) = &mut volume.persistent_volume_claim {
            claim.read_only = Some(true);
        }
        volume
    }
}
