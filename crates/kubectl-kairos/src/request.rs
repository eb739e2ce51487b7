//! What belongs to a request: manifests, selectors, image tags, the RBAC rules that it needs, and
//! the remedy if it fails. Pure.
//!
//! This module may depend on `output::text`.

pub(crate) mod explain;
pub(crate) mod manifest;
pub(crate) mod rbac;
pub(crate) mod selector;
pub(crate) mod tags;
