//! Renovate from npm, with the Node.js of conda-forge that it needs. Only an opt-in test uses it,
//! because it takes 300 MB.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::cache::{cache_directory, lock};
use crate::command::Run as _;
use crate::conda;
use crate::progress::with_progress;

const VERSION: &str = "44.121.2";
const NODE_JS: &str = "nodejs=24";
/// npm takes no dependency that is newer than this, so that every run installs the same ones.
const PUBLISHED_BEFORE: &str = "2026-12-27";

/// Returns the command that starts Renovate. Installs it the first time.
pub fn renovate() -> anyhow::Result<Command> {
    let cache = cache_directory()?;
    // Not renamed when it is complete, because conda writes the path into the files.
    let directory = cache.join(format!("renovate-{VERSION}"));
    let _lock = lock(&cache.join("renovate.lock"), "renovate")?;
    let complete = directory.join("complete");
    if !complete.exists() {
        with_progress("installing Renovate", || install(&directory))
            .context("failed to install Renovate")?;
        fs::write(complete, "")?;
    }
    let mut command = Command::new(directory.join("bin/node"));
    command.arg(directory.join("node_modules/renovate/dist/renovate.js"));
    Ok(command)
}

fn install(directory: &Path) -> anyhow::Result<()> {
    let mut create = conda::create_command()?;
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    create.args([NODE_JS, "--prefix"]).arg(directory).run()?;
    Command::new(directory.join("bin/node"))
        .arg(directory.join("bin/npm"))
        .args([
            "install",
            "--ignore-scripts",
            "--omit=optional",
            "--no-audit",
        ])
        .args(["--before", PUBLISHED_BEFORE, "--prefix"])
        .arg(directory)
        .arg(format!("renovate@{VERSION}"))
        .run()?;
    Ok(())
}
