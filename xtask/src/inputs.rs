//! Third-party release binaries that developers can supply to the tests and the demo.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use assets::{K0S, K3S, KAIROS_TOOLS_VARIABLE};

use crate::{image, workspace::Workspace};

/// Environment variable with the path of the file that `cargo xtask image --k3s` writes.
const BUNDLE_VARIABLE: &str = "KAIROS_E2E_K3S_INSTALLATION";

/// Parses `DIRECTORY|IMAGES`. Makes a directory absolute, because tests run in other directories.
pub(crate) fn parse_kairos_tools(source: &str) -> anyhow::Result<String> {
    if source.contains(':') {
        return Ok(source.to_owned());
    }
    let directory = fs::canonicalize(source)
        .context("expected an existing directory, or images with their tags")?;
    Ok(directory.display().to_string())
}

/// Parses the path of a k3s binary, and checks that it is one.
pub(crate) fn parse_k3s(path: &str) -> anyhow::Result<PathBuf> {
    let binary = fs::canonicalize(path).context("no such file")?;
    Ok(K3S.inspect(binary)?.binary)
}

/// Parses the path of a k0s binary, and checks that it is one.
pub(crate) fn parse_k0s(path: &str) -> anyhow::Result<PathBuf> {
    let binary = fs::canonicalize(path).context("no such file")?;
    Ok(K0S.inspect(binary)?.binary)
}

/// Fails if a non-root user supplies k3s. With k3s, the test installs the plugin with cargo as
/// described in docs/one-node.md, and under sudo that would leave root-owned files in the checkout.
pub(crate) fn check_k3s_user(k3s: Option<&Path>) -> anyhow::Result<()> {
    ensure!(
        k3s.is_none() || assets::is_root(),
        "--k3s compiles as root; run this command as root, in a clone that root owns"
    );
    Ok(())
}

/// Returns the environment variable by which tests find the Kairos binaries.
pub(crate) fn kairos_tools_variable(source: &str) -> (&'static str, String) {
    (KAIROS_TOOLS_VARIABLE, source.to_owned())
}

/// Builds the operator's bundle for k3s, and returns the environment variables by which the virtual
/// machine finds the bundle and the k3s binary.
pub(crate) fn prepare_k3s(
    workspace: &Workspace,
    binary: &Path,
) -> anyhow::Result<[(&'static str, String); 2]> {
    let bundle = image::k3s_bundle(workspace)?;
    Ok([
        (K3S.variable, binary.display().to_string()),
        (BUNDLE_VARIABLE, bundle.display().to_string()),
    ])
}
