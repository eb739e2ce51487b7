//! What the controller stores in the annotations of Nodes, and what follows from them.
//!
//! - `claims`: which operation may disrupt a node, and which operation has cordoned it.
//! - `marks`: what an unfinished or failed upgrade has left on a node.
//! - `repair`: which nodes need repair, according to their cordons and marks.
//! - `verification`: whether the rollback watchdog of a node may keep its new image.
//!
//! This module may depend on `context` and its dependencies.

pub(crate) mod claims;
pub(crate) mod marks;
pub(crate) mod repair;
pub(crate) mod verification;
