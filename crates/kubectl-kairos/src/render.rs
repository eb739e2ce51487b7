//! Turns operations, builds and Nodes into lines of text. Pure.
//!
//! This module may depend on `state`, `manifest` and `output::text`.

pub(crate) mod overview;
pub(crate) mod preview;
pub(crate) mod progress;
pub(crate) mod summary;
pub(crate) mod view;
