//! The two waits of a node for its workloads. Each is a state machine with a [`timer`], whose
//! `Wait::next` takes the [`counts`](crate::counts), and returns the next state and an action.

pub mod after_reboot;
pub mod before_command;
pub mod timer;

#[cfg(test)]
mod testing;
