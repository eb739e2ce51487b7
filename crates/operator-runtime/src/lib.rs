//! The runtime that all controllers share: everything around a reconcile that does not depend on
//! its subject. A controller's `main` calls [`run::run`]. No custom resource is named here.

pub mod admin;
pub mod api;
pub mod args;
pub mod client;
pub mod conditions;
pub mod former_system;
pub mod lease;
pub mod logging;
pub mod merge_patch;
pub mod mesh;
pub mod metrics;
pub mod names;
pub mod namespaces;
pub mod reconcile;
pub mod report;
pub mod run;
pub mod shutdown;
pub mod stored;
pub mod untrusted;
pub mod watch;
pub mod webhook;
