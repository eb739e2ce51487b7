//! Runs buildah, AuroraBoot and the other tools, unless their earlier result can be reused, and
//! turns their output into a log without secrets and into the cause of a failure.

mod command_errors;
mod context;
mod instructions;
pub(crate) mod last_error;
pub(super) mod process;
pub(super) mod redact;
pub(super) mod reuse;
pub(super) mod run;
mod storage;
