//! Kills or freezes controllers while they work. No action may be repeated, and the work must
//! succeed. The nodeop-controller's `fault_injection` module covers far more crashes, without a
//! real API server.

mod leaders;
mod writes;

/// kwok stages for Pods on simulated nodes: a Pod's image determines its outcome.
const STAGES: &str = include_str!("../kwok_nodeop/stages.yaml");
