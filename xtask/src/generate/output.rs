//! What the generators produce, and the output of the binaries that they start from.

use std::process::Stdio;

use anyhow::{Context, ensure};
use assets::Run as _;
use serde::de::DeserializeOwned;

use crate::workspace::{Workspace, compile};

/// A generated file.
#[derive(Debug)]
pub(super) struct Generated {
    /// Relative to the root of the workspace.
    pub(super) path: String,
    pub(super) content: String,
}

/// Builds one of our binaries, and returns what it prints as JSON.
pub(super) fn printed_by<T: DeserializeOwned>(
    workspace: &Workspace,
    binary: &str,
) -> anyhow::Result<T> {
    let cargo = workspace.build_binaries([binary]);
    ensure!(
        compile(&format!("compiling {binary}"), cargo)?,
        "failed to build {binary}; see the compiler errors above"
    );
    let output = workspace.binary(binary).stderr(Stdio::inherit()).run()?;
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("failed to read what {binary} prints"))
}
