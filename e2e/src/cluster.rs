//! Starts a real Kubernetes control plane for a test binary or demo, and stops it when that process
//! exits.
//!
//! ```text
//! let builder = Cluster::builder().control_plane(ControlPlane::Full);
//! let cluster = builder.simulated_nodes(3).start().await?;
//! let namespace = cluster.temp_namespace("example").await?;
//! let client = cluster.client()?;
//! ```
//!
//! Tests of one binary can share a cluster in a `static tokio::sync::OnceCell<Cluster>`. Each test
//! needs a [`kube::Client`] of its own, because a client is tied to a tokio runtime.

mod apply;
mod audit;
mod builder;
mod control_plane;
mod dns;
mod http_proxy;
mod identities;
mod members;
mod network;
mod running;
mod simulated;
mod temp_namespace;

pub use audit::{Audit, AuditEvent};
pub use builder::Builder;
pub use control_plane::{ControlPlane, SIMULATED_ANNOTATION};
pub use http_proxy::serve as serve_http_proxy;
pub use members::{Member, Members};
pub use running::Cluster;
pub use simulated::simulated_node;
pub use temp_namespace::TempNamespace;

pub use crate::dumps::dump_directory;
pub use crate::forwarder::{enter_network_namespace, serve_forwarder};
