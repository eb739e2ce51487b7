//! Creates one NodeOp of the same name for each NodeOpUpgrade, and copies its progress to the
//! status. The nodeop-controller runs the NodeOp, whose commands are subcommands of the node agent.

pub mod apply;
pub mod args;
pub mod build;
pub mod controller;
pub mod decide;
pub mod metrics;
pub mod status;

#[cfg(test)]
mod testing;
