//! Runs the command of a `NodeOp` on each selected node through a Job.
//! ARCHITECTURE.md describes the modules.

pub mod args;
pub mod cluster;
pub mod context;
pub mod control_plane;
pub mod controller;
pub mod deletion;
pub mod drain;
pub mod health;
pub mod metrics;
pub mod node_steps;
pub mod nodes;
pub mod objects;
pub mod preview;
pub mod reconcile;
pub mod selection;
pub mod status;
pub mod timeouts;
pub mod validate;
pub mod windows;

#[cfg(test)]
mod isolation_tests;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod testing;
