//! The image from which an OSArtifact builds, in the nested form.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::EnvVar;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::source::SecretKeySelector;

/// An existing container image, or how to build one.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImageSpec {
    /// An existing image. If it is not a Kairos image, it is converted to one first.
    #[serde(rename = "ref")]
    #[schemars(length(max = 1024))]
    pub reference: Option<String>,

    /// Options for converting another image to a Kairos image.
    pub build_options: Option<BuildOptions>,

    /// Your own Dockerfile. Together with buildOptions it has no FROM: its instructions run on the
    /// base image, before the base image is converted to a Kairos image.
    pub oci_spec: Option<OciSpec>,

    /// Name of the image that is built, and the registry to which it is pushed.
    pub build_image: Option<BuildImage>,

    /// Push the built image to the registry in buildImage. This is the last step of a build, and
    /// replaces an image with the same tag. status.image shows the digest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub push: bool,

    /// A Secret with registry credentials, for pulling and pushing. It takes precedence over
    /// imagePullSecrets. The default key is ".dockerconfigjson".
    pub image_credentials_secret_ref: Option<SecretKeySelector>,

    /// Environment variables of every step that connects to registries, such as HTTPS_PROXY and
    /// NO_PROXY.
    #[schemars(schema_with = "crate::schema::embedded::<Vec<EnvVar>>")]
    pub build_env: Option<Vec<EnvVar>>,

    /// Name of a volume in spec.volumes with additional CA certificates to trust for registries.
    #[schemars(length(max = 63))]
    pub ca_certificates_volume: Option<String>,

    /// Name of a volume in spec.volumes for buildah's image storage, instead of the node's disk.
    /// Unless artifacts.rootfsVolume is set, it also holds the build's temporary files. Builds can
    /// share it: each uses a directory of its own, and removes it at its end.
    #[schemars(length(max = 63))]
    pub storage_volume: Option<String>,

    /// Also pull from registries without TLS or with certificates that cannot be verified.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pull_insecure_registry: bool,

    /// Also push to a registry without TLS or with a certificate that cannot be verified.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub push_insecure_registry: bool,
}

/// Options for converting an image to a Kairos image.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildOptions {
    /// The version that the new system reports, such as "v3.6.0". It is only a label:
    /// kairosInitImage decides which Kairos is installed. "latest" means the controller's default.
    #[schemars(length(max = 128))]
    pub version: String,

    /// The image to convert, such as "debian:13".
    #[schemars(length(max = 1024))]
    pub base_image: Option<String>,

    /// The model of the machine, as kairos-init names it, such as rpi4 or nvidia-jetson-agx-orin.
    /// With a model, the default of artifacts.arch is arm64. If not set: generic.
    #[schemars(length(max = 128))]
    pub model: Option<String>,

    /// Build a system for Trusted Boot. It boots only from the signed images in artifacts.uki.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trusted_boot: bool,

    /// Use FIPS 140 approved cryptography.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fips: bool,

    /// The Kubernetes distribution to install in the system: k3s or k0s. If not set: none.
    #[schemars(length(max = 128))]
    pub kubernetes_distro: Option<String>,

    /// The version of the Kubernetes distribution, such as "v1.35.2+k3s1". If not set: the latest.
    #[schemars(length(max = 128))]
    pub kubernetes_version: Option<String>,

    /// The image with kairos-init. If not set: the controller's default.
    #[schemars(length(max = 1024))]
    pub kairos_init_image: Option<String>,
}

/// A Dockerfile, in the spec or in a Secret. It may be a Go template.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OciSpec {
    /// The Dockerfile itself, instead of ref. An edit of it starts a build. It is a template only
    /// if templateValues or templateValuesFrom is set.
    #[schemars(length(max = 32_768))]
    pub inline: Option<String>,

    /// The Secret with the Dockerfile. The default key is "ociSpec". An edit of the Secret starts
    /// no build.
    #[serde(rename = "ref")]
    pub reference: Option<SecretKeySelector>,

    /// Values for the ARG instructions of the Dockerfile, as with docker build --build-arg. The
    /// history of the image shows them, so pass passwords in secrets instead.
    pub build_args: Option<BTreeMap<String, String>>,

    /// A Secret whose entries are values for the template. With a key, only that entry is a value,
    /// and it must exist.
    pub template_values_from: Option<SecretKeySelector>,

    /// Values for the template: {{ .Name }} becomes the value of Name. They take precedence over
    /// templateValuesFrom.
    pub template_values: Option<BTreeMap<String, String>>,

    /// Name of a volume in spec.volumes with the build context, from which COPY and ADD read.
    #[schemars(length(max = 63))]
    pub build_context_volume: Option<String>,

    /// Entries of Secrets that instructions can read with RUN --mount=type=secret,id=ID. Their
    /// values are not part of the image or its history, and are replaced in the log.
    #[schemars(length(max = 32))]
    pub secrets: Option<Vec<BuildSecret>>,
}

/// An entry of a Secret in the OSArtifact's namespace that a Dockerfile can mount.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildSecret {
    /// The ID in the Dockerfile. By default, the instruction finds the value in /run/secrets/ID.
    #[schemars(length(max = 128))]
    pub id: String,

    /// The name of the Secret.
    #[schemars(length(max = 253))]
    pub name: String,

    /// The key in the Secret. If not set: the ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub key: Option<String>,
}

/// The name of an image: REGISTRY/REPOSITORY:TAG.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildImage {
    /// The registry, such as "registry.example.com:5000".
    #[schemars(length(max = 253))]
    pub registry: String,

    /// The repository in the registry, such as "edge/debian".
    #[schemars(length(max = 255))]
    pub repository: String,

    /// The tag, such as "v3.6.0".
    #[schemars(length(max = 128))]
    pub tag: String,
}
