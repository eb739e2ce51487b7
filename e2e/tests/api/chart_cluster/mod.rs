//! Tests the chart and the kustomizations on a real API server: installation, upgrade, rollback and
//! removal, also while operations run.

pub(crate) mod fixture;
mod kustomize;
mod lifecycle;
mod removal;
mod strict;
mod sweep;
mod watched;
