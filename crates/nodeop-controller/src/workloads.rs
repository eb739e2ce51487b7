//! Guarantee G9: what was Ready before a node's disruption has to be Ready again.
//!
//! May use `cluster` and what it uses.

pub(crate) mod budget_lock;
pub(crate) mod claim;
pub(crate) mod pods;
pub(crate) mod read;
pub(crate) mod record;
pub(crate) mod soak;
pub(crate) mod workload;
