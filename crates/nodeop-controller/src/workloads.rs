//! Guarantee G9: what was Ready before a node's disruption has to be Ready again.
//!
//! The `claim` of a node stores a `record` of its workloads. The node then waits for them twice:
//! before its command for their `replacements` on upgraded nodes, and in the `soak` after its
//! reboot. Both waits have three stages:
//!
//! 1. `read` counts the Pods of the recorded workloads into `counts`.
//! 2. `evaluate` turns the counts into a verdict. **Start there** to learn the rules.
//! 3. The wait acts on the verdict, and `fail_nodes` fails the nodes on which Pods do not start.
//!
//! May use `observe` and what it uses.

pub(crate) mod claim;
mod counts;
mod evaluate;
mod fail_nodes;
pub(crate) mod pdb_lock;
pub(crate) mod pods;
pub(crate) mod read;
pub(crate) mod record;
pub(crate) mod replacements;
pub(crate) mod soak;
pub(crate) mod unready;
pub(crate) mod workload;
