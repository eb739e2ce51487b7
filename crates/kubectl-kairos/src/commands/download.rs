//! `kubectl kairos download NAME [FILE]...`: copies the files of an OSArtifact out of its volume
//! through a temporary Pod, and verifies their checksums.

mod pod;
mod transfer;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail, ensure};
use api_types::names::DEFAULT_NODEOP_IMAGE;
use api_types::osartifact::{ArtifactFile, ArtifactPhase};
use indicatif::HumanBytes;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use tokio::process::Command;

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::cluster::rbac::Permissions;
use crate::flags::ConnectionFlags;
use crate::output::terminal::{note, print};
use crate::state::artifact::Artifact;
use crate::state::object::{Object, ObjectKind};

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "download",
    rules: &[
        ("osartifacts.build.kairos.io", "get"),
        ("pods", "create get delete"),
        ("pods/exec", "create get"),
    ],
};

/// Arguments of `download`.
#[derive(Debug, clap::Args)]
pub(crate) struct DownloadArguments {
    /// Name of the OSArtifact.
    #[arg(value_name = "NAME")]
    artifact: String,
    /// Files to download, as `status` lists them. Defaults to all files.
    #[arg(value_name = "FILE")]
    files: Vec<String>,
    /// Directory to write the files to. It is created if necessary.
    #[arg(short = 'd', long, value_name = "DIRECTORY", default_value = ".")]
    output_dir: PathBuf,
    /// Container image of the Pod that reads the volume. It needs `sleep`, `dd` and `tar`.
    #[arg(long, value_name = "IMAGE", default_value = DEFAULT_NODEOP_IMAGE)]
    image: String,
}

/// Downloads the files. Keeps those that are already complete, and resumes partial ones.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &DownloadArguments,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let found = find::object(&connection, &arguments.artifact, &[ObjectKind::Artifact]).await?;
    let Object::Artifact(artifact) = found else {
        bail!("{found} is not an OSArtifact");
    };
    let status = connection.command(&format!("kubectl kairos status {artifact} --watch"));
    ensure!(
        !artifact.status.artifacts.is_empty(),
        "{artifact} has no files in its status. See {status}. If the Go operator has built them, \
         read its PVC with deploy/examples/osartifact-files.yaml."
    );
    if !matches!(
        artifact.phase(),
        Some(ArtifactPhase::Exporting | ArtifactPhase::Ready)
    ) {
        note(&format!(
            "warning: {artifact} is not Ready, so its files may be from an earlier build. See \
             {status}."
        ));
    }
    let files = select(&artifact, &arguments.files)?;
    let directory = &arguments.output_dir;
    std::fs::create_dir_all(directory)
        .with_context(|| format!("failed to create {}", directory.display()))?;
    let mut missing = Vec::new();
    for file in files {
        let path = directory.join(&file.file);
        if transfer::has_checksum(&path, file).await? {
            print(&[format!("{}: already downloaded", path.display())])?;
        } else {
            transfer::ensure_replaceable(directory, file)?;
            missing.push(file);
        }
    }
    if missing.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let work = async |created: &DynamicObject| {
        let name = created.name_any();
        note(&format!("waiting for the temporary Pod {name} to start"));
        pod::wait_until_running(&connection, &name).await?;
        // kubectl handles every authentication method, proxy and streaming protocol of a cluster.
        let exec = || {
            let mut kubectl = Command::new("kubectl");
            kubectl.args(flags.to_args());
            kubectl.args(["exec", "--namespace", connection.namespace(), &name]);
            kubectl.args(["--container", pod::CONTAINER, "--"]);
            kubectl
        };
        for file in missing {
            let downloaded = transfer::download(&exec, pod::MOUNT_PATH, file, directory).await;
            let downloaded = downloaded.map_err(|error| {
                // kubectl's exit code does not tell a missing permission from other failures.
                if error.is::<transfer::ExecFailed>() {
                    anyhow!("{error}. {}", PERMISSIONS.remedy(connection.namespace()))
                } else {
                    error
                }
            });
            downloaded.with_context(|| format!("failed to download {}", file.file))?;
            let path = directory.join(&file.file);
            let size = HumanBytes(file.bytes.unsigned_abs());
            print(&[format!("{}: {size}, SHA-256 verified", path.display())])?;
        }
        Ok(ExitCode::SUCCESS)
    };
    let manifest = pod::manifest(&artifact, &arguments.image)?;
    connection.with_temporary::<Pod>(&manifest, work).await
}

/// Returns the files with these names, or all files if there are no names. Rejects names in the
/// status that are paths, because they would escape the output directory.
fn select<'a>(artifact: &'a Artifact, names: &[String]) -> anyhow::Result<Vec<&'a ArtifactFile>> {
    let is_named = |file: &ArtifactFile, name: &str| {
        file.file.trim_end_matches('/') == name.trim_end_matches('/')
    };
    let mut files: Vec<&ArtifactFile> = artifact.status.artifacts.iter().collect();
    for name in names {
        if !files.iter().any(|file| is_named(file, name)) {
            let known: Vec<&str> = files.iter().map(|file| &*file.file).collect();
            bail!(
                "{artifact} has no file {name}. Its files are {}.",
                known.join(", ")
            );
        }
    }
    files.retain(|file| names.is_empty() || names.iter().any(|name| is_named(file, name)));
    for file in &files {
        let path = Path::new(file.file.strip_suffix('/').unwrap_or(&file.file));
        ensure!(
            path.file_name() == Some(path.as_os_str()),
            "the status of {artifact} lists \"{}\", which is not a plain file name",
            file.file
        );
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::artifact;

    #[test]
    fn files_are_selected_by_name() {
        let built = artifact(&json!({"artifacts": [{"file": "my.iso"}, {"file": "my-uki/"}]}));
        assert_eq!(select(&built, &[]).unwrap().len(), 2);
        let selected = select(&built, &["my-uki".to_owned()]).unwrap();
        assert_eq!(selected, [&built.status.artifacts[1]]);
        let error = select(&built, &["my.raw".to_owned()])
            .unwrap_err()
            .to_string();
        assert!(error.ends_with("Its files are my.iso, my-uki/."), "{error}");
    }

    #[test]
    fn path_as_file_name_is_rejected() {
        for name in ["../my.iso", "/etc/passwd", "a/b", "..", "../", ".", "", "/"] {
            let forged = artifact(&json!({"artifacts": [{"file": name}]}));
            assert!(select(&forged, &[]).is_err(), "{name}");
        }
    }
}
