//! Builds the NodeOp of an upgrade from the NodeOpUpgrade and the flags. Pure functions.

#[cfg(test)]
mod hostile;
pub mod node_op;
mod settings;

pub use settings::BuildSettings;
