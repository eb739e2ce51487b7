//! Tests against a real API server that a tenant can neither stop a controller nor read data
//! through it (guarantee G7).

mod fixture;
mod health;
mod hostile;
mod memory;
mod unreadable;
