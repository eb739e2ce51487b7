//! Locates the binaries of this workspace, which tests start as processes or put into images.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, bail};
use tempfile::{NamedTempFile, TempPath};

use crate::assets::Run as _;

/// Environment variable with the directory of the binaries.
const DIRECTORY_VARIABLE: &str = "KAIROS_E2E_BIN_DIR";

/// Returns the path of a binary of this workspace. Fails if it has not been built.
pub fn binary(name: &str) -> anyhow::Result<PathBuf> {
    let path = directory()?.join(name);
    if !path.exists() {
        bail!(
            "{} is missing: run `cargo build --workspace --bin {name}`, or run the tests with \
             `cargo xtask test`",
            path.display()
        );
    }
    Ok(path)
}

/// Returns a copy of a [`binary`] without its symbols, for an image. They are a large part of the
/// file, which every node would hash and unpack.
pub fn stripped(name: &str) -> anyhow::Result<TempPath> {
    let copy = NamedTempFile::new()?.into_temp_path();
    Command::new("strip")
        .arg(binary(name)?)
        .arg("-o")
        .arg(&copy)
        .run()
        .with_context(|| format!("failed to strip {name}, which needs binutils"))?;
    Ok(copy)
}

/// Returns the path of the binary with the helper servers of a cluster, such as its registry.
pub(crate) fn server_binary() -> anyhow::Result<String> {
    Ok(binary("e2e-server")?.display().to_string())
}

/// Returns the directory that `cargo xtask test` sets, or else that of the running test's profile.
pub(crate) fn directory() -> anyhow::Result<PathBuf> {
    if let Some(directory) = std::env::var_os(DIRECTORY_VARIABLE) {
        return Ok(PathBuf::from(directory));
    }
    let own = std::env::current_exe().context("failed to find the running binary")?;
    // Cargo puts test binaries somewhere below `build`, which is beside the other binaries.
    own.ancestors()
        .find(|directory| directory.join("build").is_dir())
        .map(PathBuf::from)
        .with_context(|| format!("cargo has not built this binary; set {DIRECTORY_VARIABLE}"))
}
