//! What the statuses of operations and builds, and the Nodes, mean. Pure.
//!
//! This module may depend on `output::text`.

pub(crate) mod artifact;
pub(crate) mod controller;
pub(crate) mod drift;
pub(crate) mod gitops;
pub(crate) mod inventory;
pub(crate) mod object;
pub(crate) mod operation;
pub(crate) mod pace;
pub(crate) mod spec;
