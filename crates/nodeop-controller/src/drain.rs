//! Drains a node: lists its Pods, selects those that must leave, and evicts them. Each reconcile of
//! the node repeats this until no such Pod is left.
//!
//! The rules are those of `kubectl drain`, with these differences:
//!
//! - On a node that reboots, a Pod may restart in place if it cannot run elsewhere (`staying`).
//! - A Pod that its controller creates on the node again is not evicted a second time.
//! - The last Ready Pod of a workload waits for a replacement (`last_ready`).
//! - Critical Pods go last.
//!
//! May use `cluster` and what it uses.

pub(crate) mod budgets;
mod choose;
mod evict;
mod last_ready;
pub(crate) mod placement;
mod plan;
mod pod;
mod read;
mod staying;

pub(crate) use choose::{other_nodes_not_ready, takes_pods};
pub(crate) use plan::{DrainPlan, plan};
pub(crate) use read::has_unused_volumes;

#[cfg(test)]
mod tests;
