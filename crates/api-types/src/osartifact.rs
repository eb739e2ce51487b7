//! OSArtifact: builds bootable images from a container image.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::JobSpec;
use k8s_openapi::api::core::v1::{
    Affinity, Container, LocalObjectReference, PersistentVolumeClaimSpec,
    PersistentVolumeClaimVolumeSource, Toleration, Volume,
};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

mod artifacts;
mod image;
mod pod;
mod reason;
mod schema;
mod source;
mod status;

pub use artifacts::{ArtifactsSpec, DiskOptions, FORMATS, UKI_FORMATS, UkiSpec};
pub use image::{BuildImage, BuildOptions, BuildSecret, ImageSpec, OciSpec};
pub use pod::{NameOverride, StepResources};
pub use reason::BuildReason;
pub use schema::{NO_FORMAT, NO_SOURCE};
pub use source::{Architecture, SecretKeySelector, VolumeBindings};
pub use status::{
    ArtifactFile, ArtifactPhase, BuildWarning, ExporterPhase, ExporterStatus, OSArtifactStatus,
    StepStatus, WarningReason,
};

/// The image to build from, the files to build, and where to put them. Use the fields image and
/// artifacts. The flat top-level fields work too, but cannot be combined with image or
/// artifacts.
#[skip_serializing_none]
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
    pub image: Option<ImageSpec>,

    /// The files to build from the image. Without a format, only the image is built.
    pub artifacts: Option<ArtifactsSpec>,

    /// Image pull Secrets in the OSArtifact's namespace.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::image_pull_secrets")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,

    /// Specs of Jobs that run once the files are built, for example to upload them. Each Job gets a
    /// read-only volume named "artifacts" with the files, which its containers can mount, and
    /// after a push the variable PUSHED_IMAGE with status.image. The default backoffLimit is 0.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<JobSpec>>")]
    pub exporters: Option<Vec<JobSpec>>,

    /// Spec of the PersistentVolumeClaim NAME-artifacts, which holds the built files. If not set:
    /// 10Gi, ReadWriteOnce, of the default StorageClass. An edit replaces a claim that was never
    /// bound. A bound claim is left unchanged, and status.warnings says so.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<PersistentVolumeClaimSpec>")]
    pub volume: Option<PersistentVolumeClaimSpec>,

    /// Additional volumes for importers and the build.
    #[serde(default)]
    #[schemars(schema_with = "schema::volumes")]
    pub volumes: Option<Vec<Volume>>,

    /// Init containers that run before the build, to populate volumes.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<Container>>")]
    pub importers: Option<Vec<Container>>,

    /// Labels of the nodes that may build, in addition to the labels that the controller is
    /// configured with, which take precedence.
    pub node_selector: Option<BTreeMap<String, String>>,

    /// Taints that the builder Pod tolerates. They have no effect unless the controller is
    /// configured with the labels or affinity of the nodes that build.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<Toleration>>")]
    pub tolerations: Option<Vec<Toleration>>,

    /// Nodes that may build or are preferred. It has no effect if the controller is configured with
    /// an affinity.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<Affinity>")]
    pub affinity: Option<Affinity>,

    /// Labels of the builder Pod.
    pub pod_labels: Option<BTreeMap<String, String>>,

    /// Annotations of the builder Pod.
    pub pod_annotations: Option<BTreeMap<String, String>>,

    /// Resources of the build steps, by format. If not set: the controller's default for each step.
    pub resources: Option<StepResources>,

    /// Seconds that the builder Pod may run before the build fails. If not set, a running step has
    /// no timeout; a Pod that cannot make progress fails at the controller's progress deadline.
    #[schemars(range(min = 1, max = 2_147_483_647))]
    pub active_deadline_seconds: Option<i64>,

    /// Names of the built files without their extension, by format. If not set: the name of the
    /// OSArtifact.
    pub name_override: Option<NameOverride>,

    /// The container image to build from or, together with baseImageName or baseImageDockerfile,
    /// the name of the image that is built from them. Flat form of image.ref.
    #[schemars(length(max = 1024))]
    pub image_name: Option<String>,

    /// An image to convert to a Kairos image. Ignored if baseImageDockerfile is set. Flat form of
    /// image.buildOptions.baseImage.
    #[schemars(length(max = 1024))]
    pub base_image_name: Option<String>,

    /// A Secret with the Dockerfile to build. The default key is "Dockerfile". Flat form of
    /// image.ociSpec.ref.
    pub base_image_dockerfile: Option<SecretKeySelector>,

    /// Values for the Dockerfile template, which take precedence over those in
    /// dockerfileTemplateValuesFrom. Flat form of image.ociSpec.templateValues.
    pub dockerfile_template_values: Option<BTreeMap<String, String>>,

    /// A Secret whose entries are values for the Dockerfile template. Flat form of
    /// image.ociSpec.templateValuesFrom.
    pub dockerfile_template_values_from: Option<SecretKeySelector>,

    /// The volumes in spec.volumes that hold the build context and the overlays. Flat form of
    /// image.ociSpec.buildContextVolume, artifacts.overlayISOVolume and
    /// artifacts.overlayRootfsVolume.
    pub volume_bindings: Option<VolumeBindings>,

    /// Build an ISO: NAME.iso. Flat form of artifacts.iso.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub iso: bool,

    /// Build a raw disk image: NAME.raw. Flat form of artifacts.cloudImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cloud_image: bool,

    /// Size of the disk images: a whole number of MiB, or a number with a unit such as "10Gi". If
    /// not set: status.minDiskSize. Flat form of artifacts.diskSize.
    #[serde(default)]
    #[schemars(schema_with = "schema::disk_size")]
    pub disk_size: Option<String>,

    /// Build a disk image for Azure: NAME.vhd. Flat form of artifacts.azureImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub azure_image: bool,

    /// Build a disk image for Google Cloud: NAME.gce.tar.gz. Flat form of artifacts.gceImage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gce_image: bool,

    /// Build the files for network boot: NAME-kernel, NAME-initrd and NAME.squashfs. Flat form of
    /// artifacts.netboot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub netboot: bool,

    /// URL from which machines download the files for network boot. If set, the iPXE script
    /// NAME.ipxe is built too. Flat form of artifacts.netbootURL.
    #[serde(rename = "netbootURL", default)]
    #[schemars(length(max = 2048))]
    pub netboot_url: Option<String>,

    /// CPU architecture of the images: amd64 or arm64. If not set: that of the node that builds.
    /// Flat form of artifacts.arch.
    #[serde(default)]
    #[schemars(with = "Architecture")]
    pub arch: Option<Architecture>,

    /// A Secret with the cloud config to include in the images. The default key is
    /// "cloud-config.yaml". Flat form of artifacts.cloudConfigRef.
    pub cloud_config_ref: Option<SecretKeySelector>,

    /// Settings for the boot menu of the ISO, or a complete grub.cfg. Flat form of
    /// artifacts.grubConfig.
    pub grub_config: Option<String>,

    /// Changes to /etc/os-release: lines of KEY=value, or one word, which becomes the IMAGE_ID.
    /// Flat form of artifacts.osRelease.
    pub os_release: Option<String>,

    /// Changes to /etc/kairos-release: lines of KEY=value, or one word, which becomes the
    /// KAIROS_VERSION and KAIROS_RELEASE. Flat form of artifacts.kairosRelease.
    pub kairos_release: Option<String>,

    /// Images of bundles whose files are copied over the root file system. Flat form of
    /// artifacts.bundles.
    pub bundles: Option<Vec<String>>,
}

impl OSArtifactSpec {
    /// Returns `true` if the spec has the nested form with spec.image and spec.artifacts.
    pub fn is_nested_form(&self) -> bool {
        self.image.is_some() || self.artifacts.is_some()
    }
}

/// Name of the volume with the built files, in each Pod that uses it.
const FILES_VOLUME: &str = "artifacts";

/// Returns the name of the PersistentVolumeClaim that is created for the files of an OSArtifact.
pub fn pvc_name(artifact: &str) -> String {
    format!("{artifact}-artifacts")
}

impl OSArtifactSpec {
    /// Returns the volume that artifacts.volume names. `None` means the PVC that the controller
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
                claim_name: pvc_name(name),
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
        if let Some(pvc) = &mut volume.persistent_volume_claim {
            pvc.read_only = Some(true);
        }
        volume
    }
}
