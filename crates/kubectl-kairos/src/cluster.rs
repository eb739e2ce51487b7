//! Requests to the API server: the connection, the lookup of objects, the RBAC permissions that
//! each command needs, and the remedy if a request fails.

pub(crate) mod connection;
pub(crate) mod explain;
pub(crate) mod find;
pub(crate) mod kubeconfig;
mod last_read;
pub(crate) mod nodes;
pub(crate) mod rbac;
pub(crate) mod upgrades;
