//! Tests how the API server handles our custom resources, RBAC permissions, policies and evictions.

mod admission;
mod compare;
mod eviction;
mod rbac;
mod schema;
mod server;
mod stored;
