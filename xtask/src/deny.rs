//! `cargo xtask deny`: checks licenses, duplicate crates and sources with cargo-deny and
//! `deny.toml`.

use std::process::{Command, ExitCode};

use crate::output;
use crate::workspace::Workspace;

/// The version of cargo-deny on conda-forge.
const VERSION: &str = "0.19.0";

/// Check licenses, duplicate crates and sources of the dependencies (and advisories, which need the
/// network).
#[derive(Debug, clap::Args)]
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

/// Runs cargo-deny, which prints its findings. Returns `true` if there are none.
fn check(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<bool> {
    let binary = assets::conda_binary("cargo-deny", VERSION, "cargo-deny")?;
    let mut command = Command::new(&binary);
    command
        .current_dir(&workspace.root)
        .args(["--workspace", "check", "--hide-inclusion-graph"]);
    command
        .args(["licenses", "bans", "sources"])
        .args(arguments.advisories.then_some("advisories"));
    output::passes(command)
}
