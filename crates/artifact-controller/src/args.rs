//! The command line. Without a subcommand it runs the controller; `render` renders a template.

use std::net::SocketAddr;
use std::path::PathBuf;

use api_types::names::LEASES_OF_GO_OPERATOR;
use clap::builder::NonEmptyStringValueParser;
use clap::{Parser, Subcommand};
use k8s_openapi::api::core::v1::{Affinity, ResourceRequirements, Toleration};
use kairos_host::version::Version;
use operator_runtime::args::RuntimeArgs;
use operator_runtime::namespaces::Namespaces;
use serde::de::DeserializeOwned;

/// Builds OSArtifacts: bootable images from container images.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "artifact-controller",
    version = api_types::BUILD_VERSION,
    args_conflicts_with_subcommands = true
)]
#[command(mut_arg("yield_to_lease", |flag| flag.default_values(LEASES_OF_GO_OPERATOR)))]
pub struct Args {
    /// Flags of the controller.
    #[command(flatten)]
    pub controller: ControllerArgs,

    /// Subcommand to run instead of the controller.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// The subcommands.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Renders a Dockerfile template and prints the result, or explains the error.
    Render {
        /// YAML file with the values: a map of strings. Without it, the template has no values.
        #[arg(long, value_name = "FILE")]
        values: Option<PathBuf>,
        /// The Dockerfile template.
        dockerfile: PathBuf,
    },
}

/// Flags of the controller.
#[derive(Clone, Debug, clap::Args)]
pub struct ControllerArgs {
    /// Flags that all controllers share.
    #[command(flatten)]
    pub runtime: RuntimeArgs,

    /// Namespaces that the controller works in.
    #[command(flatten)]
    pub namespaces: Namespaces,

    /// Address on which the nginx file server asks whether a client is a running exporter. If not
    /// set: the file server accepts no upload.
    #[arg(long, value_name = "ADDRESS")]
    pub upload_check_address: Option<SocketAddr>,

    /// Flags that configure the Pods and Jobs of a build.
    #[command(flatten)]
    pub settings: Settings,
}

/// A type alias, because clap reads a `Vec` as several values.
type Tolerations = Vec<Toleration>;

/// The flags that configure the Pods and Jobs of a build.
#[derive(Clone, Debug, PartialEq, clap::Args)]
pub struct Settings {
    /// Image that contains artifact-worker: this controller's own image.
    #[arg(long, env = "WORKER_IMAGE", default_value = "artifact-controller")]
    pub worker_image: String,

    /// Image with AuroraBoot, v0.24.0 or newer.
    #[arg(
        long,
        env = "AURORABOOT_IMAGE",
        default_value = "quay.io/kairos/auroraboot:v4.9.3"
    )]
    pub auroraboot_image: String,

    /// Image with buildah.
    #[arg(
        long,
        env = "BUILDAH_IMAGE",
        default_value = "quay.io/containers/buildah:v1.43.1"
    )]
    pub buildah_image: String,

    /// Image with kairos-init, v0.17.3 or newer, which converts other images to Kairos images.
    #[arg(
        long,
        env = "KAIROS_INIT_IMAGE",
        default_value = "quay.io/kairos/kairos-init:v4.9.3"
    )]
    pub kairos_init_image: String,

    /// Version of converted images whose OSArtifact names no version; a semantic version.
    #[arg(
        long = "default-kairos-version",
        env = "DEFAULT_KAIROS_VERSION",
        default_value = "v4.9.3",
        value_parser = version
    )]
    pub default_version: String,

    /// Also pull from and push to registries without TLS or with certificates that cannot be
    /// verified.
    #[arg(long = "allow-insecure-registries", env = "ALLOW_INSECURE_REGISTRIES")]
    pub insecure_registries: bool,

    /// Name of a pull Secret for the images of the tools, in the namespace of the OSArtifact.
    /// Repeat the flag, or separate names with commas.
    #[arg(
        long = "image-pull-secret",
        env = "IMAGE_PULL_SECRETS",
        value_delimiter = ','
    )]
    pub image_pull_secrets: Vec<String>,

    /// Name of a Secret with the keys that sign images for Trusted Boot, in the namespace of the
    /// OSArtifact. Used by OSArtifacts that name no keys.
    #[arg(
        long = "signing-keys-secret",
        env = "SIGNING_KEYS_SECRET",
        value_parser = NonEmptyStringValueParser::new()
    )]
    pub keys_secret: Option<String>,

    /// Priority class of builder Pods. It must exist.
    #[arg(long, env = "PRIORITY_CLASS_NAME")]
    pub priority_class_name: Option<String>,

    /// Label that a node needs to run builds and exporters, as KEY=VALUE. Repeat the flag, or
    /// separate labels with commas.
    #[arg(
        long = "builder-node-selector",
        env = "BUILDER_NODE_SELECTOR",
        value_delimiter = ',',
        value_parser = label
    )]
    pub node_selector: Vec<(String, String)>,

    /// Tolerations of builder Pods and exporters: a JSON list as in spec.tolerations of a
    /// Pod.
    #[arg(
        long = "builder-tolerations",
        env = "BUILDER_TOLERATIONS",
        value_parser = json::<Tolerations>
    )]
    pub tolerations: Option<Tolerations>,

    /// Affinity of builder Pods: a JSON object as in spec.affinity of a Pod. It replaces that of an
    /// OSArtifact, and its node affinity replaces that of an exporter.
    #[arg(long = "builder-affinity", env = "BUILDER_AFFINITY", value_parser = json::<Affinity>)]
    pub affinity: Option<Affinity>,

    /// Requests and limits of each container that runs a tool: a JSON object as in resources of a
    /// container.
    #[arg(
        long = "builder-resources",
        env = "BUILDER_RESOURCES",
        value_parser = json::<ResourceRequirements>
    )]
    pub resources: Option<ResourceRequirements>,

    /// Seconds that a build or an exporter may wait for an image, a volume or a node before it
    /// fails. It does not fail while an image is being pulled.
    #[arg(
        long,
        env = "PROGRESS_DEADLINE_SECONDS",
        default_value_t = 1800,
        value_parser = clap::value_parser!(i64).range(1..=604_800)
    )]
    pub progress_deadline_seconds: i64,
}

impl Settings {
    /// Returns `true` if only some nodes may run the Pods of an OSArtifact.
    pub(crate) fn restricts_nodes(&self) -> bool {
        !self.node_selector.is_empty() || self.affinity.is_some()
    }
}

fn version(text: &str) -> Result<String, &'static str> {
    let version = Version(text).is_well_formed().then(|| text.to_owned());
    version.ok_or("write a semantic version such as v3.6.0")
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn json<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_str(text)
}
