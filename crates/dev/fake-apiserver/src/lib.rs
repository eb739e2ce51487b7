//! Test doubles for the unit tests of the controllers and the kubectl plugin. They run in the
//! test's process and need no cluster.
//!
//! - [`ApiServer`] provides a real [`kube::Client`] and records each request as a [`Call`]. The
//!   test supplies a function that chooses each [`Reply`], such as an error or a delay.
//! - [`Objects`] serves requests from stored objects instead. It has lists, selectors, watches,
//!   evictions and dry runs, enforces preconditions and finalizers, and patches with [`merge`].
//! - [`socket`] serves HTTP on a real port, for a binary or a registry client.
//! - [`cache()`] returns a filled reflector store, in place of a watch.
//! - [`hostile`] and [`places`] show where user input appears in a built object.
//!
//! Nothing here acts by itself: there are no kubelets or built-in controllers. The crate
//! `cluster-model` has those.

#![allow(
    clippy::expect_used,
    clippy::missing_panics_doc,
    clippy::panic,
    clippy::unwrap_used,
    reason = "only tests use this crate: what fails here is a test"
)]

mod cache;
mod call;
mod objects;
mod selector;
mod server;
pub mod socket;
mod user_input;

pub use cache::cache;
pub use call::Call;
pub use json_patch::merge;
pub use objects::Objects;
pub use selector::matches_selector;
pub use server::{ApiServer, Reply};
pub use user_input::{hostile, places};
