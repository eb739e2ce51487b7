//! Releases the nodes of operations that are being deleted, are gone or have finished.
//!
//! This module may depend on every other module.

pub(crate) mod deletion;
pub(crate) mod sweep;
