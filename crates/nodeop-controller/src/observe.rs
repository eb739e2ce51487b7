//! What a reconcile learns about the cluster around its operation: the other operations, the
//! upgrade that owns it, the Events of its Pods, whether its Pods are admitted, and which nodes can
//! take evicted Pods. `reconcile_context` holds what one pass has observed.
//!
//! This module may depend on `annotations` and its dependencies.

pub(crate) mod admission;
pub(crate) mod capacity;
pub(crate) mod other_operations;
pub(crate) mod owning_upgrade;
pub(crate) mod pod_events;
pub(crate) mod reconcile_context;
