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
pub mod nodes;
pub mod objects;
pub mod pick;
pub mod preview;
pub mod reconcile;
pub mod status;
pub mod steps;
pub mod validate;
pub mod windows;
pub mod work;

#[cfg(test)]
mod isolation_tests;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod testing;
