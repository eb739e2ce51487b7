//! `cargo xtask agent`: builds the node agent as a static binary, the form in which images ship it.

use std::{
    collections::BTreeSet,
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

/// The compiled library of the agent.
struct Library {
    file: PathBuf,
    /// The directories with its dependencies. Cargo reports them, and may change their layout.
    directories: BTreeSet<PathBuf>,
}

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
    let search_path = library
        .directories
        .iter()
        .map(|directory| format!("-Ldependency={}", directory.display()));
    let mut rustc = workspace.command(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc
        .args(["crates/node-agent/src/main.rs", "--edition=2024"])
        .arg(format!("--extern={LIBRARY}={}", library.file.display()))
        .args(search_path)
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

/// Builds the agent's library as the tests do.
fn library(workspace: &Workspace) -> anyhow::Result<Library> {
    let output = workspace
        .build_binaries([AGENT])
        .args(["--quiet", "--message-format=json-render-diagnostics"])
        .stderr(Stdio::inherit())
        .output()
        .context("failed to start cargo")?;
    let mut file = None;
    let mut directories = BTreeSet::new();
    for message in Message::parse_stream(&*output.stdout) {
        let Ok(Message::CompilerArtifact(built)) = message else {
            continue;
        };
        let parents = built.filenames.iter().filter_map(|file| file.parent());
        directories.extend(parents.map(PathBuf::from));
        if built.target.name == LIBRARY {
            file = built.filenames.into_iter().next().map(PathBuf::from);
        }
    }
    let file = file.context("failed to build the node agent; see the compiler errors above")?;
    Ok(Library { file, directories })
}
