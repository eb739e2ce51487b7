//! Builds manifests, selectors, image tags, RBAC rules and the remedies for API errors. Pure.
//!
//! This module may depend on `output::text`.

pub(crate) mod explain;
pub(crate) mod manifest;
pub(crate) mod rbac;
pub(crate) mod selector;
pub(crate) mod tags;
