//! Labels and annotates each Kairos node with facts about its system, such as its version and boot
//! state, so that operations can select nodes by them.
//!
//! A detection runs a short-lived Pod on the node. In that Pod, [`detect`] reads the host's files
//! through [`kairos_host`] and returns the values in the termination message. The controller then
//! deletes the Pod and patches the Node.
//!
//! The [`controller`] watches Nodes and detection Pods. Each reconcile advances one node's
//! detection by one step, and never waits for a Pod:
//!
//! 1. `reconcile::observe` reads the Node, the state of its detection and its Pod.
//! 2. `decide` chooses the next action without I/O. `node` has the rules for when a detection is
//!    due and which labels it sets, and `pod` builds the Pod and interprets its status.
//! 3. `act` sends the requests, and records the new state in `detections`, which also limits how
//!    many Pods run at once.
//!
//! Only the result is stored in the cluster, as an annotation on the Node. After a restart,
//! unfinished detections start again. See `docs/decisions/node-labels.md` for the design.

#![deny(clippy::disallowed_methods)]

mod act;
pub mod args;
mod context;
pub mod controller;
mod decide;
pub mod detect;
mod detections;
mod metrics;
mod node;
mod pod;
mod reconcile;
mod values;
