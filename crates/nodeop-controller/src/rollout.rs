//! The operation as a whole: which nodes are next, what holds them back, and the status, preview
//! and Events that say so.
//!
//! May use `node` and what it uses.

pub(crate) mod after_last_node;
pub(crate) mod audit;
pub(crate) mod fallbacks;
pub(crate) mod gates;
pub(crate) mod new_nodes;
pub(crate) mod preview;
pub(crate) mod restore;
pub(crate) mod selection;
pub(crate) mod status;
pub(crate) mod unexamined;
pub(crate) mod validate;
pub(crate) mod windows;
