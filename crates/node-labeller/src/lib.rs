//! Labels each Kairos node with facts about its system, which [`detect`] collects in a short-lived
//! Pod on the node. See docs/decisions/node-labels.md.

pub mod args;
pub mod controller;
pub mod detect;
pub mod metrics;
pub mod node;
pub mod pod;
