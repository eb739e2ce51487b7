//! The API types NodeOp, NodeOpUpgrade and OSArtifact, and all names that clients depend on:
//! labels, annotations, condition types and reasons. Contains no client and no controller logic.

#![allow(
    clippy::doc_markdown,
    clippy::doc_link_with_quotes,
    clippy::struct_excessive_bools,
    reason = "the comments are what kubectl explain shows, and the switches are the users' manifests"
)]
#![allow(
    unreachable_pub,
    reason = "KubeSchema copies each struct, with its pub, into a function of its own"
)]

pub mod agent;
pub mod concurrency;
pub mod conditions;
pub mod crds;
pub mod names;
mod node_reason;
pub mod nodeop;
pub mod nodeopupgrade;
pub mod osartifact;
pub mod resources;
pub mod rollout;
mod schema;

pub use nodeop::{NodeOp, NodeOpSpec, NodeOpStatus};
pub use nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeSpec, NodeOpUpgradeStatus};
pub use osartifact::{OSArtifact, OSArtifactSpec, OSArtifactStatus};
