//! The operator's API: its four custom resources, and every name that clients depend on. The
//! controllers, the node agent and the kubectl plugin share these types and coordinate through
//! nothing else. The crate contains no client and no controller logic.
//!
//! | module | contents |
//! | --- | --- |
//! | [`nodeop`] | [`NodeOp`], which runs a command on each selected node |
//! | [`nodeopupgrade`] | [`NodeOpUpgrade`], which upgrades nodes through a NodeOp |
//! | [`nodeconfig`] | [`NodeConfig`], which puts a cloud config on nodes through a NodeOp |
//! | [`osartifact`] | [`OSArtifact`], which builds bootable images |
//! | [`rollout`] | the fields that control when nodes start, shared by NodeOps and upgrades |
//! | [`baseline`] | what worked before the reboots, and is compared afterwards |
//! | [`rollback`] | the NodeOp that makes nodes boot their previous image |
//! | [`advice`] | what to do about a failed node, which depends on the [`Purpose`] of its NodeOp |
//! | [`conditions`], [`names`] | condition types and reasons; labels, annotations and finalizers |
//! | [`monitoring`] | what the metrics of NodeOps and upgrades say about a status |
//! | [`agent`] | the arguments and result codes of the node agent |
//! | [`finished`], [`next_boot`] | annotations that outlive a status |
//! | [`NodeExt`], [`PodExt`] | the questions that all programs ask about a Node or a Pod |
//! | [`crds`] | the CRDs, with their defaults and CEL validation rules |
//! | [`text`] | turns the bytes of a user's file into text |
//!
//! The CRDs and `docs/reference` are generated from these types by `cargo xtask generate`, so the
//! doc comment of a field is also what `kubectl explain` shows. Manifests written for the Go
//! operator must remain valid: its fields keep their names and meaning, and new ones are optional.
//!
//! The plugin may be older than the controllers, and so may a controller after a return to an older
//! version. Each enum of a status therefore reads an unknown value as its last variant, the one
//! with `#[serde(other)]`. That is `Unknown`, or else the variant with which a reader is most
//! careful.

#![allow(
    clippy::doc_markdown,
    clippy::doc_link_with_quotes,
    clippy::struct_excessive_bools,
    reason = "the comments are what kubectl explain shows, and the switches are the users' \
        manifests"
)]
#![allow(
    unreachable_pub,
    reason = "KubeSchema copies each struct, with its pub, into a function of its own"
)]

pub mod advice;
pub mod agent;
pub mod attention;
pub mod baseline;
mod concurrency;
pub mod conditions;
pub mod crds;
pub mod detection;
pub mod finished;
mod image_reference;
pub mod lenient;
pub mod monitoring;
pub mod names;
pub mod next_boot;
mod node;
mod node_reason;
pub mod nodeconfig;
pub mod nodeop;
pub mod nodeopupgrade;
mod operation_reason;
pub mod osartifact;
mod pod;
mod purpose;
mod resources;
pub mod rollback;
pub mod rollout;
mod schema;
pub mod text;

pub use concurrency::NodeCount;
pub use image_reference::ImageReference;
pub use node::{NodeExt, identifier};
pub use nodeconfig::{NodeConfig, NodeConfigSpec, NodeConfigStatus};
pub use nodeop::{NodeOp, NodeOpSpec, NodeOpStatus};
pub use nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeSpec, NodeOpUpgradeStatus};
pub use osartifact::{OSArtifact, OSArtifactSpec, OSArtifactStatus};
pub use pod::PodExt;
pub use purpose::{IMAGE_CHECK_COMMAND, Purpose};
pub use resources::PodResources;

/// The version that all binaries report: the tag of their images, or else the version of the
/// workspace. Only image builds set the variable, so a new commit does not invalidate the cache of
/// other builds.
pub const BUILD_VERSION: &str = match option_env!("KAIROS_OPERATOR_VERSION") {
    Some(version) if !version.is_empty() => version,
    _ => env!("CARGO_PKG_VERSION"),
};
