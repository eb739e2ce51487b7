//! Pushes image archives with skopeo and charts with helm, which handle registry logins, CAs and
//! proxies.

use std::{io, path::Path, process::Command};

use anyhow::Context;
use assets::Run as _;
use oci_image::{Compression, Image, ImageConfig, archive, digest};

use crate::workspace::Workspace;

/// How to connect to a registry.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Connection {
    /// Push to a registry that has no TLS.
    #[arg(long, requires = "push")]
    plain_http: bool,
}

/// Fails if skopeo is missing, before the release build instead of after it.
fn check_skopeo() -> anyhow::Result<()> {
    Command::new("skopeo")
        .arg("--version")
        .output()
        .map(drop)
        .context("--push needs skopeo; install it, for example with `sudo apt-get install skopeo`")
}

/// Fails if helm is missing.
pub(crate) fn check_helm() -> anyhow::Result<()> {
    Command::new("helm")
        .arg("version")
        .output()
        .map(drop)
        .context("--push needs helm; install it from https://helm.sh/docs/intro/install/")
}

impl Connection {
    /// Fails unless every image can be pushed below `registry`. Many registries let everyone read,
    /// so only a push proves access. This function therefore pushes an empty, untagged image, which
    /// is the same every time.
    pub(crate) fn check_access(self, workspace: &Workspace, registry: &str) -> anyhow::Result<()> {
        check_skopeo()?;
        let config = ImageConfig {
            compression: Compression::Gzip,
            ..ImageConfig::default()
        };
        let empty = Image::new(config).finish()?;
        let directory = tempfile::tempdir().context("failed to create a temporary directory")?;
        let path = directory.path().join("empty.tar");
        archive::write(&empty, "localhost/empty:latest", &path)?;
        println!("checking that {registry} accepts images");
        for (name, _) in super::names(workspace) {
            let repository = format!("{registry}/{name}");
            let mut skopeo =
                self.skopeo(&path, &format!("{repository}@{}", digest(&empty.manifest)));
            skopeo.arg("--quiet");
            run(skopeo, &repository, "skopeo login")?;
        }
        Ok(())
    }

    /// Pushes an OCI archive with all its architectures as `reference`, `REGISTRY/NAME:TAG`.
    pub(crate) fn push_image(self, archive: &Path, reference: &str) -> anyhow::Result<()> {
        run(self.skopeo(archive, reference), reference, "skopeo login")
    }

    /// Pushes a packaged chart below `repository`, under its own name and version.
    pub(crate) fn push_chart(self, chart: &Path, repository: &str) -> anyhow::Result<()> {
        let mut helm = Command::new("helm");
        helm.arg("push")
            .arg(chart)
            .arg(format!("oci://{repository}"))
            .args(self.plain_http.then_some("--plain-http"));
        run(helm, repository, "helm registry login")
    }

    /// Returns what a Helm command needs at its end to reach the registry.
    pub(crate) fn helm_flag(self) -> &'static str {
        if self.plain_http { " --plain-http" } else { "" }
    }

    fn skopeo(self, archive: &Path, reference: &str) -> Command {
        let mut command = Command::new("skopeo");
        // The registry must serve the digest that this command prints.
        command
            .args(["copy", "--all", "--preserve-digests", "--retry-times=3"])
            .args(self.plain_http.then_some("--dest-tls-verify=false"))
            .arg(format!("oci-archive:{}", archive.display()))
            .arg(format!("docker://{reference}"));
        command
    }
}

fn run(mut command: Command, reference: &str, login: &str) -> anyhow::Result<()> {
    // The command shows its own progress, and the cause of a failure.
    let pushed = command.stdout(io::stdout()).stderr(io::stderr()).run();
    let host = reference.split('/').next().unwrap_or(reference);
    pushed.map(drop).ok().with_context(|| {
        format!(
            "failed to push to {reference}; if the registry requires a login, run `{login} {host}`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn push_copies_all_architectures() {
        let reference = "example.com:5000/team/a:1.2.3";
        let command = Connection::default().skopeo(Path::new("images/a.tar"), reference);
        let arguments: Vec<_> = command.get_args().collect();
        let copied = [
            "oci-archive:images/a.tar",
            "docker://example.com:5000/team/a:1.2.3",
        ];
        assert_eq!(arguments[arguments.len() - 2..], copied);
        assert!(arguments.contains(&"--all".as_ref()));
    }
}
