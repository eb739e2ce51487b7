//! The OSArtifact controller: builds bootable images from container images inside the cluster.
//!
//! An OSArtifact becomes a PVC, one builder Pod whose containers are the steps of the build, and
//! one Job per exporter. The crate has two binaries: the controller ([`controller::run`]), and the
//! [`worker`], which runs inside the builder Pod. They share the plan of a build and its paths.
//!
//! ```text
//!            spec ──► plan ──► steps ─► objects ─► builder Pod ──► worker ──► files in the PVC
//!                                          │            │
//!                                          ▼            ▼ termination messages
//! reconcile: observe ──────────────────► decide ──► act ──► update status ──► requeue
//! ```
//!
//! | directory | runs in | responsibility |
//! | --- | --- | --- |
//! | [`controller`] | the controller | creates the PVC, the Pod and the Jobs, and follows them |
//! | [`worker`] | the builder Pod | renders the Dockerfile, runs the tools, and stores the files |
//! | `plan` | both | pure: validates the spec, and turns it into steps and command lines |
//!
//! The worker has no access to the API server, and the controller never reads a Secret.
//!
//! `docs/decisions/builds.md` explains the rules, each with the failure that it prevents.

#![deny(clippy::disallowed_methods)]

pub mod args;
pub mod controller;
mod plan;
pub mod render;
mod syntax;
pub mod worker;

#[cfg(test)]
mod testing;
