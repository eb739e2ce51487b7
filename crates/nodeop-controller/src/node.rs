//! One node of an operation: a function for each of its steps, the live check before the actions
//! that cannot be undone, and the rules of the control plane.
//!
//! May use `drain`, `workloads`, `observe` and what they use.

pub(crate) mod control_plane;
pub(crate) mod preconditions;
pub(crate) mod recheck;
pub(crate) mod steps;
