//! The data types of the world's state. They depend neither on the `World` that holds them nor on
//! its scenario. Their behavior is in the modules that extend `World`, such as `machines`.

pub(crate) mod app;
pub(crate) mod faults;
pub(crate) mod history;
pub(crate) mod machine;
pub(crate) mod pod;
pub(crate) mod processes;
pub(crate) mod pull;
pub(crate) mod request;
pub(crate) mod watch;
