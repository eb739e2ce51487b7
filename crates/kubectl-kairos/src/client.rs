//! Requests to the API server and to registries: timeouts, lookup, polling, logs and watching.
//!
//! This module may depend on every other module except `updater` and `commands`.

pub(crate) mod connection;
pub(crate) mod files;
pub(crate) mod find;
pub(crate) mod follow;
mod gzip;
pub(crate) mod kubeconfig;
mod last_read;
pub(crate) mod nodes;
pub(crate) mod pod_logs;
pub(crate) mod registry;
pub(crate) mod upgrades;
pub(crate) mod watch;
