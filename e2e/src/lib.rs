//! Test clusters: a real Kubernetes control plane, simulated and real nodes, and helpers for tests.
//!
//! - [`assets`]: the binaries of a cluster, downloaded or built once and cached.
//! - [`chart`]: renders the Helm chart, and the kustomize components from it.
//! - [`client`]: a Kubernetes client that never repeats a create.
//! - [`cluster`]: the control plane, simulated nodes, namespaces of tests, the audit log.
//! - [`command`]: runs a command that must succeed.
//! - [`supervisor`]: starts processes, and stops everything that a run started, even after a panic
//!   or SIGKILL.
//! - [`gitops`]: asks Argo CD and the library of Flux what they make of an object.
//! - [`images`]: container images made on this machine, and the registry that serves them.
//! - [`machine`]: a cluster whose only node is a virtual machine that boots Kairos.
//! - [`nodes`]: real nodes that really reboot, each in namespaces of its own.
//! - [`objects`]: creates and changes objects from JSON.
//! - [`plugin`]: runs `kubectl kairos`.
//! - [`port`]: reserves ports for servers.
//! - [`printed`]: what kubectl and Helm print for their user.
//! - [`shared`]: a cluster with real nodes that the NodeOp tests of one file share.
//! - [`tasks`]: a task for each controller, on simulated nodes.
//! - [`wait`]: waits for an expected change.
//! - [`world`]: a namespace for one test, and what tests do in it.

#![allow(
    clippy::missing_errors_doc,
    reason = "only tests call this, and they print the error"
)]

mod binaries;
pub mod chart;
pub mod client;
pub mod cluster;
pub mod command;
mod dumps;
mod forwarder;
pub mod gitops;
pub mod images;
pub mod machine;
pub mod nodes;
pub mod objects;
pub mod operator;
pub mod plugin;
pub mod port;
pub mod printed;
pub mod proxy;
pub mod shared;
pub mod supervisor;
pub mod tasks;
pub mod wait;
pub mod world;

pub use ::assets::{self, progress};

/// The namespace that `deploy` installs into.
pub const NAMESPACE: &str = "kairos-operator";
