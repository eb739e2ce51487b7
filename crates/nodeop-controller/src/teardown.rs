//! Releases the nodes of operations that are being deleted, are gone or have finished.
//!
//! This module may depend on every other module.

mod change;
pub(crate) mod deletion;
pub(crate) mod sweep;
