//! Guarantee G9: what was Ready before a node's disruption has to be Ready again.
//!
//! The `claim` of a node stores a `record` of its workloads. The node then waits for them twice:
//! before its command for their `replacements` on upgraded nodes, and in the `soak` after its
//! reboot. Both waits have three stages:
//!
//! 1. `read` counts the Pods of the recorded workloads into a `census`.
//! 2. `judge` turns the census into a verdict. **Start there** to learn the rules.
//! 3. The wait acts on the verdict, and `blame` fails the nodes on which Pods do not start.
//!
//! May use `observe` and what it uses.

mod blame;
pub(crate) mod budget_lock;
mod census;
pub(crate) mod claim;
mod judge;
pub(crate) mod pods;
pub(crate) mod read;
pub(crate) mod record;
pub(crate) mod replacements;
pub(crate) mod soak;
pub(crate) mod unready;
pub(crate) mod workload;
