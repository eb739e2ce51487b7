//! Text and where it goes: colors, tables, durations, and the terminal.
//!
//! Uses no other directory.

pub(crate) mod terminal;
pub(crate) mod text;
