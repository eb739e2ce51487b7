//! What the controller stores on Nodes, and what follows from that.
//!
//! - `writer`: the only code that patches a Node.
//! - `node_record`: the copy of a Node that a transition changes. The other modules add the
//!   transitions.
//! - `claims`: which operation may disrupt a node, and which operation has cordoned it.
//! - `marks`: what an unfinished or failed upgrade has left on a node.
//! - `commands`: the same for a user's NodeOp.
//! - `verified`: the upgrade that has just completed on a node, and fails if the node falls back.
//! - `repair`: which nodes need repair, according to their cordons and marks.
//! - `verification`: whether the rollback watchdog of a node may keep its new image.
//!
//! This module may depend on `context` and its dependencies.

pub(crate) mod claims;
pub(crate) mod commands;
pub(crate) mod marks;
pub(crate) mod node_record;
pub(crate) mod repair;
pub(crate) mod verification;
pub(crate) mod verified;
pub(crate) mod writer;
