//! Tests all controllers with objects that our types cannot deserialize. Each object gets a
//! condition or an Event. No process may exit, and other objects must not be blocked.

mod legacy;
mod stored;
mod world;
