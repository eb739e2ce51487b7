//! Tests all controllers with objects that our types cannot deserialize. Each object gets a
//! condition or an Event. No process may exit, and other objects must not be blocked.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod legacy;
mod stored;
mod world;
