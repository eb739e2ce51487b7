//! Follows an operation or a build on the terminal, by its status or by the logs of its Pods.

pub(crate) mod pod_logs;
pub(crate) mod poll;
mod printed;
pub(crate) mod watch;
