//! What the cluster's objects and an operation's status mean: a node's entry, the timeout of each
//! wait, the image that all nodes run, and when to reconcile again. Pure.

pub(crate) mod blocker;
pub(crate) mod entry;
pub(crate) mod explanation;
pub(crate) mod image;
pub(crate) mod label_query;
pub(crate) mod observed;
pub(crate) mod reason;
pub(crate) mod requeue;
pub(crate) mod stall;
pub(crate) mod system;
pub(crate) mod text;
pub(crate) mod timeouts;
pub(crate) mod unreadable;
