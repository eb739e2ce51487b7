//! The OSArtifact controller: builds bootable images from container images inside the cluster.
//!
//! `plan` checks a spec, `steps` turns the plan into calls of tools, and `build` makes the
//! Pod whose containers are these steps. `reconcile` creates it and follows it, and then the
//! `exporters`. `worker` is the program in the builder Pod.

pub mod args;
mod build;
pub mod controller;
mod exporters;
mod formats;
mod generated;
mod last_error;
mod metrics;
mod objects;
mod paths;
mod plan;
mod reconcile;
pub mod render;
mod status;
mod step_name;
mod steps;
mod syntax;
mod template;
mod tools;
pub mod worker;

#[cfg(test)]
mod testing;
