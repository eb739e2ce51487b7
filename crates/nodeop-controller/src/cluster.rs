//! Access to the cluster that all stages of a reconcile share: caches, metrics, claims and cordons,
//! dry runs, and the deletion of Pods.
//!
//! May use `health`, `state` and `objects`.

pub(crate) mod admission;
pub(crate) mod capacity;
pub(crate) mod claims;
pub(crate) mod cleanup;
pub(crate) mod context;
pub(crate) mod drain_memory_limit;
pub(crate) mod marks;
pub(crate) mod memory;
pub(crate) mod metrics;
pub(crate) mod other_operations;
pub(crate) mod owning_upgrade;
pub(crate) mod pod_events;
pub(crate) mod reconcile_context;
pub(crate) mod repair;
