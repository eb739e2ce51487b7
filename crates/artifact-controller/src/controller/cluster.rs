//! All I/O of a reconcile: reads from the API server, writes to it, and metrics.

pub(crate) mod act;
pub(crate) mod context;
pub(crate) mod metrics;
pub(crate) mod observe;
pub(crate) mod polls;
