//! The controller for NodeOpUpgrades. It creates one NodeOp of the same name for each upgrade and
//! copies its progress to the upgrade's status.
//!
//! This controller never acts on a node. The nodeop-controller runs the NodeOp, whose preflight,
//! command and verification are steps of the node agent's `upgrade` subcommand.
//!
//! A reconcile in [`controller`] reads the upgrade and its NodeOp from the API server, and then
//! runs these stages, repeating them while there are requests to send:
//!
//! 1. [`decide`] computes a plan without I/O. It uses [`build`] for the NodeOp and [`status`] for
//!    the new status.
//! 2. [`apply`] creates, patches or deletes the NodeOp, if the plan has a request.
//! 3. Otherwise the status is written, and its changes are reported as Events and [`metrics`].
//!
//! Fields such as `paused` and `concurrency` are updated in place on the running NodeOp. Any other
//! edit, or a retry, stops the NodeOp and replaces it with a new one. If two upgrades have
//! different images and may select the same node, one waits for the other to finish.
//!
//! See `docs/decisions/upgrades.md` for the design.

pub mod apply;
pub mod args;
pub mod build;
pub mod controller;
pub mod decide;
pub mod metrics;
pub mod status;

#[cfg(test)]
mod testing;
