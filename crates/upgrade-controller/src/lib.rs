//! The controller for NodeOpUpgrades. It creates one NodeOp of the same name for each upgrade and
//! copies its progress to the upgrade's status. [`node_config`] does the same for NodeConfigs, and
//! shares the loop in `converge`.
//!
//! This controller never acts on a node. The nodeop-controller runs the NodeOp, whose preflight,
//! command and verification are steps of the node agent's `upgrade` subcommand.
//!
//! The [`controller`] watches the metadata of these kinds. `reconcile` reads the upgrade from the
//! API server, and then runs these stages, repeating them while there are requests to send:
//!
//! 1. `observe` reads the NodeOp, and the other upgrades if one of them may take precedence.
//! 2. `decide` computes a plan without I/O. It uses [`objects`] for the NodeOp and `status` for the
//!    new status.
//! 3. `act` creates, patches or deletes the NodeOp, if the plan is a request.
//! 4. Otherwise the status is written, and its transitions are logged, counted in `metrics` and
//!    published as Events.
//!
//! An edit is copied to the NodeOp, replaces the NodeOp, or waits for a retry. `decide/change.rs`
//! explains which, and why.
//!
//! If two upgrades have different images and may select the same node, one waits for the other to
//! finish, and only the later upgrade includes new nodes. If both systems are to be upgraded, a
//! second NodeOp writes the recovery system after the first NodeOp has completed.
//!
//! See `docs/decisions/upgrades.md` for the design.

#![deny(clippy::disallowed_methods)]

mod act;
pub mod args;
mod context;
pub mod controller;
mod converge;
mod decide;
mod metrics;
pub mod node_config;
mod node_result;
pub mod objects;
mod observe;
mod pacing;
mod plan;
mod reconcile;
mod status;
mod summaries;
mod version;

#[cfg(test)]
mod testing;
