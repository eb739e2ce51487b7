//! A model of a Kubernetes cluster that checks the controllers against `docs/guarantees.md`.
//!
//! The model knows only the public API. The controllers run unmodified on a paused clock and reach
//! it through a [`kube::Client`], with real watches, caches and requeues.
//!
//! ```text
//! Scenario ──▶ disturbances ──▶ World ◀── API server ◀── controllers
//!                                 │  machines, kubelets, Jobs, workloads
//!                                 ▼
//!                            guarantees ──▶ Violation, with a story
//! ```
//!
//! A [`Scenario`] disrupts one operation among a few fixed workloads. A [`Cluster`] is generated
//! from a catalog of what users run, and its upgrades are compared with `kubectl drain`. The
//! module `apps` runs the workloads of both.
//!
//! `docs/decisions/cluster-model.md` explains how to run and extend it.

#![allow(
    clippy::expect_used,
    clippy::missing_panics_doc,
    clippy::panic,
    clippy::unwrap_used,
    reason = "only tests use this crate: what fails here is a test"
)]

mod admission;
mod apps;
mod catalog;
mod commands;
mod comparison;
mod configuration;
mod cost;
mod disturbance;
mod ending;
mod guarantees;
mod jobs;
mod kubelet;
mod machines;
mod node_config;
mod profile;
mod registry;
mod run;
mod scenario;
mod script;
mod search;
mod server;
mod setting;
mod state;
mod store;
mod table;
mod time;
mod transition;
mod watchdog;
mod world;

pub use comparison::{
    BadImage, BusyCluster, BusyEnd, BusyRun, Cause, Cluster, Comparison, Counterexample,
    DefectKind, Image, Morning, Release, Rollback, Verdict, compare, unattended,
};
pub use cost::{Cost, LargeRun};
pub use ending::{Ending, MachineEnding};
pub use run::{Controllers, Process};
pub use scenario::Scenario;
pub use search::{Finding, Judgment, SearchResult, in_parallel, search, shrink};
pub use state::history::Violation;
pub use state::processes::Controller;
pub use table::{
    Coverage, configuration_table, interruption_table, node_config_table, random, rollback_table,
    table,
};
pub use transition::Transition;
