//! Guarantee G9: what was Ready before a node's disruption has to be Ready again.
//!
//! The `claim` of a node stores a `record` of its workloads. The node then waits for them twice.
//! Each wait is a pure state machine, with a thin module that does its requests:
//!
//! | the node waits for | state machine (**start there**) | requests |
//! | --- | --- | --- |
//! | the replacements of its evicted Pods | `before_command` | `replacements` |
//! | its workloads to come back and stay Ready | `after_reboot` | `soak` |
//!
//! A reconcile of either wait has the same four stages:
//!
//! 1. Load the wait's state and its `timer` from the node's entry in the status.
//! 2. `read` the Pods of the recorded workloads into `counts`.
//! 3. Call `Wait::next`, which returns the next state and an action.
//! 4. Store that state, and carry out the action. If other nodes have broken Pods, the step
//!    returns them as suspects, which the pass then fails with `fail_nodes`.
//!
//! A count of all workloads lists every namespace that has one. So a wait first counts only the
//! workload that it was waiting for, which takes two requests. If `Wait::next` then says to keep
//! waiting, that is the result. Any other result is discarded, and all workloads are counted.
//!
//! After the release of the node, `shortfall` follows the workloads that are not back.
//!
//! An *upgraded* node has completed this operation or an earlier attempt, and has not failed since.
//! `docs/contributing/drain-rules.md` states the same rules in prose.
//!
//! This module may depend on `observe` and its dependencies.

mod after_reboot;
pub(crate) mod before_command;
pub(crate) mod claim;
pub(crate) mod counts;
pub(crate) mod fail_nodes;
pub(crate) mod healed_nodes;
mod log;
pub(crate) mod pdb_lock;
pub(crate) mod pods;
pub(crate) mod read;
pub(crate) mod record;
pub(crate) mod replacements;
pub(crate) mod shortfall;
pub(crate) mod soak;
#[cfg(test)]
mod testing;
mod timer;
mod unready;
pub(crate) mod workload;
