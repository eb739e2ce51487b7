//! `cargo xtask deny`: checks licenses, duplicate crates and sources with cargo-deny and
//! `deny.toml`.

use std::{
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
};

use crate::output;
use crate::workspace::Workspace;

/// The versions to install if the machine has no cargo-deny: that of conda-forge, and that of
/// crates.io.
const BUILT: &str = "0.19.0";
const VERSION: &str = "0.20.2";

/// Check licenses, duplicate crates and sources of the dependencies (and advisories, which need the
/// network).
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// Also check the `RustSec` advisories, whose database is downloaded.
    #[arg(long)]
    advisories: bool,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let passed = check(workspace, arguments)?;
    Ok(if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Runs cargo-deny, which prints its findings. Returns true if there are none.
pub(crate) fn check(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<bool> {
    let binary = binary(workspace)?;
    let mut command = Command::new(&binary);
    command
        .current_dir(&workspace.root)
        .args(["--workspace", "check", "--hide-inclusion-graph"]);
    command
        .args(["licenses", "bans", "sources"])
        .args(arguments.advisories.then_some("advisories"));
    output::passes(command)
}

/// Returns the path of cargo-deny: an installed binary, the conda-forge package, or a binary built
/// once under the cargo home directory (about two minutes on two cores).
fn binary(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let on_path = Command::new("cargo-deny")
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    if on_path.is_ok_and(|status| status.success()) {
        return Ok("cargo-deny".into());
    }
    if let Some(binary) = assets::conda_binary("cargo-deny", BUILT, "cargo-deny")? {
        return Ok(binary);
    }
    workspace.cargo_tool("cargo-deny", VERSION)
}
