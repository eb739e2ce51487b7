//! The OSArtifact controller: builds bootable images from container images inside the cluster.
//!
//! An OSArtifact becomes a claim, one builder Pod whose containers are the steps of the build, and
//! one Job per exporter. The crate has two binaries: the controller ([`controller::run`]), and the
//! [`worker`], which runs inside the builder Pod. They share the plan of a build and its paths.
//!
//! ```text
//!            spec ──► plan ──► steps ──► build ──► builder Pod ──► worker ──► files in the claim
//!                                          │            │
//!                                          ▼            ▼ termination messages
//! reconcile: observe ──────────────────► decide ──► act ──► update status ──► requeue
//! ```
//!
//! **From a spec to a Pod** (pure). `plan` validates the spec in its nested or legacy form. `steps`
//! turns the plan into command lines of buildah, kairos-init and AuroraBoot (`tools`), using the
//! table of output `formats`. `build` makes the Kubernetes objects.
//!
//! **Reconciling.** `observe` reads the objects from the API server, `decide` computes the next
//! status and a list of actions without any I/O, and `act` carries them out. The status names each
//! Pod and Job before it is created, so a crash repeats at most one reconcile. `transitions` turns
//! a change of the status into log lines and Events.
//!
//! **In the Pod.** The [`worker`] renders the Dockerfile (`template`, also available as the
//! subcommand [`render`]), runs the tools with their output redacted, and moves complete files to
//! the volume. It has no access to the API server, and the controller never reads a Secret.
//!
//! `docs/decisions/builds.md` explains the rules, each with the failure that it prevents.

#![deny(clippy::disallowed_methods)]

mod act;
pub mod args;
mod build;
mod context;
pub mod controller;
mod decide;
mod decision;
mod formats;
mod generated;
mod last_error;
mod metrics;
mod observe;
mod observed;
mod paths;
mod plan;
mod pod_status;
mod reconcile;
pub mod render;
mod status;
mod step_name;
mod steps;
mod syntax;
mod template;
mod tools;
mod transitions;
pub mod worker;

#[cfg(test)]
mod testing;
