//! What a drain does with each Pod of a node. **Start with [`rules`].**
//!
//! The controller reads the [`facts`] about the node's Pods, such as their [`pdb`]s and volumes.
//! [`rules`] gives each Pod its rule, and [`choose`] groups the Pods by the action of that rule.

pub mod candidate;
pub mod choose;
pub mod facts;
mod local_data;
pub mod losses;
pub mod pdb;
pub mod pod;
pub mod rules;

#[cfg(test)]
mod tests;
