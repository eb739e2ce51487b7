//! `cargo xtask agent`: builds the node agent as a static binary, the form in which images ship it.

use std::{
    env, fs,
    path::PathBuf,
    process::{ExitCode, Stdio},
};

use anyhow::{Context as _, ensure};
use cargo_metadata::Message;

use crate::{
    image::STATIC,
    output,
    workspace::{AGENT, Workspace},
};

const LIBRARY: &str = "node_agent";

pub(crate) fn run(workspace: &Workspace) -> anyhow::Result<ExitCode> {
    build(workspace)?;
    println!("{}", workspace.static_binaries().join(AGENT).display());
    Ok(ExitCode::SUCCESS)
}

/// Builds the node agent into the directory of static binaries.
pub(crate) fn build(workspace: &Workspace) -> anyhow::Result<()> {
    assets::with_progress("building the node agent", || build_silently(workspace))
}

/// Like [`build`], without a progress line.
///
/// Only the linking differs from an ordinary build, so this calls rustc for the binary. `cargo
/// rustc` selects features for one package alone, and would compile kube again for minutes.
fn build_silently(workspace: &Workspace) -> anyhow::Result<()> {
    let library = library(workspace)?;
    let directory = workspace.static_binaries();
    let failed = || format!("failed to write to {}", directory.display());
    fs::create_dir_all(&directory).with_context(failed)?;
    let unfinished = tempfile::tempdir_in(&directory).with_context(failed)?;
    let binary = unfinished.path().join(AGENT);
    let mut rustc = workspace.command(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc
        .args(["crates/node-agent/src/main.rs", "--edition=2024"])
        .arg(format!("--extern={LIBRARY}={}", library.display()))
        .arg("-L")
        .arg(workspace.binaries().join("deps"))
        .args(STATIC)
        .args(["-C", "strip=symbols", "-o"])
        .arg(&binary);
    ensure!(
        output::passes(rustc)?,
        "failed to link the node agent statically; the C library for that is in libc6-dev"
    );
    // Replace the binary by renaming, because a test may be running the old binary.
    fs::rename(binary, directory.join(AGENT)).with_context(failed)
}

/// Builds the agent's library as the tests do, and returns its file.
fn library(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let output = workspace
        .build_binaries([AGENT])
        .args(["--quiet", "--message-format=json-render-diagnostics"])
        .stderr(Stdio::inherit())
        .output()
        .context("failed to start cargo")?;
    Message::parse_stream(&*output.stdout)
        .find_map(|message| match message {
            Ok(Message::CompilerArtifact(built)) if built.target.name == LIBRARY => {
                built.filenames.into_iter().next()
            }
            _ => None,
        })
        .map(PathBuf::from)
        .context("failed to build the node agent; see the compiler errors above")
}
