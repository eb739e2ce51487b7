//! The nodeop-controller: runs the command of a `NodeOp` on each selected node through a Job, with
//! preflight, cordon, drain, reboot and verification where the spec asks for them.
//!
//! [`controller::run`] watches NodeOps, Nodes, Jobs and Pods, and calls `reconcile`. One pass of a
//! reconcile has four stages:
//!
//! 1. **Observe** the NodeOp live, and the rest from caches (`context`, `observe`).
//! 2. **Act** on the step that the status records for each node (`node::steps`). The two actions
//!    that cannot be undone come right after one live check (`node::preconditions`). Every wait is
//!    bounded by one table (`state::timeouts`).
//! 3. **Decide** which nodes are next (`rollout`).
//! 4. **Update the status** (`rollout::status`), log and publish its changes, and requeue.
//!
//! All state is in the status, in the annotations of Nodes and in one Lease, so the process may be
//! killed at any time. `docs/guarantees.md` says what this guarantees, and
//! `docs/decisions/nodeop.md` has the state diagram of a node.
//!
//! The modules are layers, which ARCHITECTURE.md lists in order. Below them are two libraries:
//! [`workload_rules`] and [`health_checks`].

#![deny(clippy::disallowed_methods)]

mod annotations;
pub mod args;
mod cleanup;
mod context;
pub mod controller;
mod drain;
mod metrics;
mod node;
pub mod objects;
mod observe;
mod reconcile;
mod rollout;
mod state;
mod teardown;
mod workloads;

#[cfg(test)]
mod fault_injection;
#[cfg(test)]
mod isolation_tests;
#[cfg(test)]
mod sample_tests;
#[cfg(test)]
mod testing;
