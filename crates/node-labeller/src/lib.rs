//! Labels and annotates each Kairos node with facts about its system, such as its version and boot
//! state, so that operations can select nodes by them.
//!
//! The [`controller`] watches Nodes, and [`node`] decides whether a node needs a detection. If it
//! does, the controller runs a short-lived Pod on the node, which [`pod`] builds. In that Pod,
//! [`detect`] reads the host's files through [`kairos_host`], and the result is returned in the
//! termination message. The controller then patches the Node and deletes the Pod.
//!
//! [`node`] and [`pod`] contain only pure functions; the API calls are in [`controller`]. See
//! `docs/decisions/node-labels.md` for the design.

pub mod args;
pub mod controller;
pub mod detect;
pub mod metrics;
pub mod node;
pub mod pod;
