//! `cargo xtask agent`: builds the node agent as a static binary, the form in which images ship it.

use std::process::ExitCode;

use crate::{
    image,
    workspace::{AGENT, Workspace},
};

pub(crate) fn run(workspace: &Workspace) -> anyhow::Result<ExitCode> {
    build(workspace)?;
    println!("{}", workspace.static_binaries().join(AGENT).display());
    Ok(ExitCode::SUCCESS)
}

/// Builds the node agent into the directory of static binaries.
pub(crate) fn build(workspace: &Workspace) -> anyhow::Result<()> {
    assets::with_progress("building the node agent", 10, || build_silently(workspace))
}

/// Like [`build`], without a progress line.
pub(crate) fn build_silently(workspace: &Workspace) -> anyhow::Result<()> {
    image::static_binary(workspace, AGENT, AGENT)
}
