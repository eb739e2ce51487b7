//! Drains a node. Each reconcile repeats these stages until no Pod has to leave:
//!
//! 1. `read` gets the node's Pods, and the facts about their PDBs, `volumes` and replicas.
//!    `needs` finds the Pods whose replacement would lack something, such as their data.
//! 2. [`workload_rules::drain`] gives each Pod its rule. **Start there** to learn what happens to a
//!    Pod.
//! 3. `plan` holds the Pods, grouped by the action of their rule.
//! 4. `evict` sends the evictions in two waves. If none is allowed, `blocked` decides whether that
//!    needs attention.
//!
//! This module may depend on `workloads`, `observe` and their dependencies.

mod blocked;
mod evict;
mod kept_pods;
mod last_ready;
mod lookups;
mod lost_volumes;
mod needs;
mod plan;
mod read;
mod volumes;
mod webhooks;

pub(crate) use evict::{Drain, Waves};
pub(crate) use kept_pods::KeptPods;
pub(crate) use lookups::Lookups;
pub(crate) use lost_volumes::report_lost_volumes;
pub(crate) use plan::{DrainPlan, confirm, plan, plan_with};
pub(crate) use volumes::has_unused_volumes;

#[cfg(test)]
mod tests;
