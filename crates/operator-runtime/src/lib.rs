//! The runtime shared by all controllers: everything around a reconcile that does not depend on the
//! reconciled resource. It has no knowledge of any custom resource.
//!
//! ```text
//! main ─▶ run::run ─┬─ admin server: /livez, /readyz, /metrics
//!                   ├─ leader election
//!                   └─ controller(Runtime)
//!                        watch ─▶ cache ─▶ reconcile::run_controller ─▶ api::Requests ─▶ API server
//! ```
//!
//! - **Lifecycle.** [`run::run`] sets up logging and the clients from [`args`], and runs the
//!   controller beside the leader election (`lease`). A controller that loses its Lease is dropped
//!   with all its tasks and built again. After SIGTERM it has a grace period to finish its work.
//! - **Reading.** Any object may be hostile, so [`untrusted`] parses one at a time and only the
//!   fields that are used. [`watch`] and [`namespaces`] build watches on it, and [`stored`] reads
//!   custom resources that may not match their type. `copies` spares the transfer of large ones.
//! - **Reconciling.** [`reconcile::run_controller`] measures reconciles, and retries failures with
//!   exponential backoff per object. [`retry`] repeats a single request that finds a server busy.
//! - **Writing.** [`api::Requests`] gives every request a deadline, and rejects writes once this
//!   process is no longer the leader. A [`report::Report`] becomes an Event through the queue in
//!   `events`.
//! - **Pure helpers.** [`conditions`], [`merge_patch`], [`mesh`], [`names`], [`owners`],
//!   [`pod_security`], [`selectors`] and [`webhook`].
//!
//! `docs/decisions/running.md` explains the design.

pub mod admin;
pub mod api;
pub mod args;
pub mod backoff;
pub mod client;
pub mod conditions;
pub mod copies;
mod events;
mod lease;
mod logging;
pub mod merge_patch;
pub mod mesh;
pub mod metrics;
pub mod names;
pub mod namespaces;
pub mod owners;
pub mod pod_security;
pub mod reconcile;
pub mod report;
pub mod retry;
pub mod run;
pub mod selectors;
pub mod shutdown;
pub mod stored;
pub mod text;
pub mod untrusted;
pub mod watch;
pub mod webhook;
