//! Releases the nodes of operations that are being deleted, are gone or have finished.
//!
//! May use every other directory.

pub(crate) mod deletion;
pub(crate) mod sweep;
