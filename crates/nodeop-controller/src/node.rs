//! One node of an operation: a function for each of its steps, the live check before the actions
//! that cannot be undone, and the rules of the control plane.
//!
//! This module may depend on `drain`, `workloads`, `observe` and their dependencies.

pub(crate) mod control_plane;
pub(crate) mod preconditions;
pub(crate) mod recheck;
pub(crate) mod steps;
pub(crate) mod unconfirmed;
