//! Decides which nodes of an operation start next and what blocks them, and reports this in the
//! status, the preview and Events.
//!
//! This module may depend on `node` and its dependencies.

pub(crate) mod after_last_node;
pub(crate) mod audit;
mod compaction;
pub(crate) mod degradation;
pub(crate) mod fallbacks;
mod first_nodes;
pub(crate) mod gates;
pub(crate) mod new_nodes;
pub(crate) mod preview;
pub(crate) mod restore;
pub(crate) mod selection;
pub(crate) mod status;
pub(crate) mod unexamined;
pub(crate) mod validate;
pub(crate) mod view;
pub(crate) mod windows;
