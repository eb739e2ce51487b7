//! Tests that nobody can stop a controller or read through it (guarantee G7), against a real API
//! server.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod health;
mod hostile;
mod memory;
mod site;
