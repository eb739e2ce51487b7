//! Guarantee G9: what was Ready before a node's disruption has to be Ready again. The rules are in
//! the crate `workload_rules`, and this module does their requests.
//!
//! When a node is claimed, `inventory` stores a record of its workloads. The node then waits for
//! them twice:
//!
//! | the node waits for | state machine (**start there**) | requests |
//! | --- | --- | --- |
//! | the replacements of its evicted Pods | [`workload_rules::wait::before_command`] | `replacements` |
//! | its workloads to come back and stay Ready | [`workload_rules::wait::after_reboot`] | `soak` |
//!
//! A reconcile of either wait has the same four stages:
//!
//! 1. Load the wait's state and its timer from the node's entry in the status.
//! 2. `read` the Pods of the recorded workloads into counts.
//! 3. Call `Wait::next`, which returns the next state and an action.
//! 4. Store that state, and carry out the action. If other nodes have broken Pods, the step
//!    returns them as suspects, which the pass then fails with `fail_nodes`.
//!
//! Each count is a `survey`, which reads the `owners` of its workloads to find their Pods. A wait
//! first counts only the workload that it was waiting for, which takes two requests. If
//! `Wait::next` then says to keep waiting, that is the result. Any other result is discarded, and
//! all workloads are counted.
//!
//! An upgraded node also has to come back with the same `taints_and_devices`. But no node fails for
//! a Pod that waits for its registry (`excuses`), or for room that the node has kept (`resources`).
//!
//! After the release of the node, `shortfall` follows the workloads that are not back.
//! After an automatic rollback, `evidence` records what they say about the image.
//! The `census` counts all other workloads too, for `rollout::degradation`.
//!
//! An *upgraded* node has completed this operation or an earlier attempt, and has not failed since.
//! `docs/contributing/drain-rules.md` states the same rules in prose.
//!
//! This module may depend on `observe` and its dependencies.

pub(crate) mod census;
mod evidence;
mod excuses;
pub(crate) mod fail_nodes;
pub(crate) mod healed_nodes;
pub(crate) mod inventory;
mod log;
mod owners;
pub(crate) mod pdb_lock;
pub(crate) mod read;
pub(crate) mod replacements;
pub(crate) mod resources;
pub(crate) mod shortfall;
pub(crate) mod soak;
pub(crate) mod survey;
pub(crate) mod taints_and_devices;
