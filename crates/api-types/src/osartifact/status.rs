//! The status of an OSArtifact.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// The state of the build.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OSArtifactStatus {
    /// The state of the build: Pending, Building, Exporting, Ready or Error.
    #[schemars(with = "ArtifactPhase")]
    pub phase: Option<ArtifactPhase>,

    /// The current step within the phase, such as "3/6 build-iso".
    pub step: Option<String>,

    /// The current state, or the cause of a failure followed by what to do.
    pub message: Option<String>,

    /// Problems that do not fail the build, such as a disk that is too small.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<BuildWarning>,

    /// The generation of the spec that this status describes.
    pub observed_generation: Option<i64>,

    /// How many times this build was restarted because it was interrupted, for example by a drain
    /// of its node.
    pub interruptions: Option<i64>,

    /// The value of the annotation build.kairos.io/retry with which this build started.
    pub retry: Option<String>,

    /// The last value of the annotation build.kairos.io/retry that the controller has seen.
    pub last_handled_retry: Option<String>,

    /// The last value of the annotation build.kairos.io/rebuild. It is kept when the annotation is
    /// removed, so that the removal does not start a build.
    pub rebuild: Option<String>,

    /// The name of the builder Pod. It changes with every edit that changes the built files.
    pub builder_pod: Option<String>,

    /// The UID of the builder Pod, once the controller has seen it. If this Pod disappears before
    /// the build is finished, that counts as an interruption.
    #[serde(rename = "builderPodUID")]
    pub builder_pod_uid: Option<String>,

    /// The node of the builder Pod. Exporters prefer it, because the volume is there.
    pub builder_node: Option<String>,

    /// The steps of the build that have started, in order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,

    /// The image that was pushed, with its digest: REGISTRY/REPOSITORY@DIGEST.
    pub image: Option<String>,

    /// The PersistentVolumeClaim that holds the built files. Not set if artifacts.volume names
    /// another kind of volume.
    pub claim_name: Option<String>,

    /// The files in the volume, with their sizes and checksums at the end of their build. They stay
    /// until those of the next build are complete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub artifacts: Vec<ArtifactFile>,

    /// The smallest disk on which the built disk images finish their first boot, such as "13Gi".
    pub min_disk_size: Option<String>,

    /// The state of each exporter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exporters: Vec<ExporterStatus>,

    /// Built, Exported, Ready and Finished. Finished is True in the phases Ready and Error, so that
    /// kubectl wait --for=condition=Finished also returns when the build fails. Stalled is present
    /// in the phase Error, for tools such as Flux.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// The state of a build.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ArtifactPhase {
    /// No step has started yet.
    #[default]
    Pending,
    /// The builder Pod is running.
    Building,
    /// The files are built, and exporters are running.
    Exporting,
    /// The files are built, and every exporter has succeeded.
    Ready,
    /// The build or an exporter failed.
    Error,
    /// A value from a newer version of this operator.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// A problem that does not fail the build.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildWarning {
    /// The kind of problem: DefaultPassword, DiskTooSmall, SuspiciousInput, ClaimNotUpdated or
    /// ImageReused.
    pub reason: WarningReason,

    /// The problem, followed by what to do.
    pub message: String,
}

/// The kind of a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WarningReason {
    /// An earlier version has built disk images with a well-known password. No build sets this now.
    DefaultPassword,
    /// The disk images must be enlarged before their first boot.
    DiskTooSmall,
    /// spec.volume was edited after the claim was bound.
    ClaimNotUpdated,
    /// The image of the previous build was used again, so it has no newer packages.
    ImageReused,
    /// An input, such as a build argument or the cloud config, is probably not as intended.
    #[serde(other)]
    SuspiciousInput,
}

/// One step of a build.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StepStatus {
    /// The name of the step and of its container in the builder Pod.
    pub name: String,

    /// Time at which the step started.
    pub started_at: Option<Time>,

    /// Time at which the step finished.
    pub finished_at: Option<Time>,
}

/// A file that was built.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArtifactFile {
    /// The name of the file in the volume. A directory has a slash at the end.
    pub file: String,

    /// The output to which the file belongs: image, or a field of spec.nameOverride such as iso.
    pub kind: String,

    /// The size of the file, or of all files in the directory, in bytes.
    pub bytes: i64,

    /// The SHA-256 checksum of the file in hexadecimal. For a directory: of what sha256sum prints
    /// for its files, sorted by their paths.
    pub sha256: String,
}

/// The state of one exporter.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExporterStatus {
    /// The index of the exporter in spec.exporters, from 0.
    pub index: i32,

    /// Hash of the exporter, the build and the retry. The Job has it as an annotation.
    pub hash: String,

    /// The value of the annotation build.kairos.io/retry with which the exporter was started.
    /// Another value starts it again if it has failed.
    pub retry: Option<String>,

    /// The state of the exporter: Running, Succeeded or Failed.
    pub phase: ExporterPhase,

    /// The reason why the exporter failed.
    pub message: Option<String>,
}

/// The state of an exporter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExporterPhase {
    /// The Job is complete.
    Succeeded,
    /// The Job has failed.
    Failed,
    /// The Job is running, or is about to be created.
    #[default]
    #[serde(other)]
    Running,
}
