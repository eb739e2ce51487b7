//! Drains a node. Each reconcile repeats these stages until no Pod has to leave:
//!
//! 1. `read` gets the node's Pods, and the `facts` about their PDBs, `volumes` and replicas.
//!    `needs` finds the Pods whose replacement would lack something, such as their data.
//! 2. `rules` gives each Pod its rule. **Start there** to learn what happens to a Pod.
//! 3. `choose` groups the Pods by the action of their rule, and `plan` holds the result.
//! 4. `evict` sends the evictions in two waves. If none is allowed, `blocked` decides whether that
//!    needs attention.
//!
//! This module may depend on `workloads`, `observe` and their dependencies.

mod blocked;
mod candidate;
mod choose;
mod evict;
mod facts;
mod kept_pods;
mod last_ready;
mod local_data;
mod lookups;
mod losses;
mod lost_volumes;
mod needs;
pub(crate) mod pdb;
mod plan;
mod pod;
mod read;
mod rules;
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
