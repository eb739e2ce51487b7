//! Pushes image archives with skopeo, which handles registry logins, CAs and proxies.

use std::{path::Path, process::Command};

use anyhow::{Context, ensure};

const SKOPEO: &str = "skopeo";

/// Fails if skopeo is missing, before the release build instead of after it.
pub(super) fn check_requirements() -> anyhow::Result<()> {
    let version = Command::new(SKOPEO).arg("--version").output();
    version
        .map(drop)
        .context("--push needs skopeo; install it, for example with `sudo apt-get install skopeo`")
}

/// Pushes an OCI archive as `reference`, which is `REGISTRY/NAME:TAG`.
pub(super) fn push(archive: &Path, reference: &str) -> anyhow::Result<()> {
    let status = command(archive, reference)
        .status()
        .context("failed to start skopeo")?;
    let host = reference.split('/').next().unwrap_or(reference);
    ensure!(
        status.success(),
        "failed to push {reference}; if the registry requires a login, run `skopeo login {host}`"
    );
    Ok(())
}

fn command(archive: &Path, reference: &str) -> Command {
    let mut command = Command::new(SKOPEO);
    // The registry must serve the digest that this command prints.
    command
        .args(["copy", "--preserve-digests", "--retry-times=3"])
        .arg(format!("oci-archive:{}", archive.display()))
        .arg(format!("docker://{reference}"));
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_copied_to_its_reference() {
        let command = command(Path::new("images/a.tar"), "example.com:5000/team/a:1.2.3");
        let arguments: Vec<_> = command.get_args().collect();
        let copied = [
            "oci-archive:images/a.tar",
            "docker://example.com:5000/team/a:1.2.3",
        ];
        assert_eq!(arguments[arguments.len() - 2..], copied);
    }
}
