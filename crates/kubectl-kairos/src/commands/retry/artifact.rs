//! `kubectl kairos retry osartifact/NAME`: builds again, or repeats what has failed.
//!
//! With `--rebuild-if`, this is the step of a scheduled build. The controller cannot see whether
//! packages have updates, so an earlier container of the Job writes them to a file. The plugin
//! reads that file itself, because its image has no shell.
//!
//! That container runs the last pushed image. If the image is broken or was never pushed, the
//! container cannot run, and no later Job would get as far as the build. So the Job starts with
//! `--ensure-ready`, after which the tag names an image that has passed its tests.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use api_types::names::{ANNOTATION_REBUILD, ANNOTATION_RETRY};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::cluster::connection::Connection;
use crate::follow::watch::watch;
use crate::output::terminal;
use crate::state::artifact::Artifact;
use crate::state::object::ObjectKind;

/// What the file of `--rebuild-if` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Updates {
    /// The flag is not set.
    NotChecked,
    None,
    Available,
}

impl Updates {
    /// Fails if the file is missing, because a mistake in its path must not pass for a week without
    /// updates.
    fn read(file: Option<&Path>) -> anyhow::Result<Self> {
        let Some(file) = file else {
            return Ok(Self::NotChecked);
        };
        let metadata = file
            .metadata()
            .with_context(|| format!("failed to read {}", file.display()))?;
        Ok(if metadata.len() == 0 {
            Self::None
        } else {
            Self::Available
        })
    }
}

/// What the command asks of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    /// A build is in progress already.
    Nothing,
    Export,
    Build,
    /// A build that does not reuse the image.
    Rebuild,
}

impl Request {
    fn new(artifact: &Artifact, updates: Updates) -> anyhow::Result<Self> {
        ensure!(
            !artifact.has_invalid_spec(),
            "{artifact} is invalid, so only an edit can help: {}",
            artifact.message()
        );
        Ok(match updates {
            Updates::Available => Self::Rebuild,
            // A retry would give the same image to the exporter that has rejected it, in every
            // scheduled run, even after its base image was fixed.
            Updates::None if artifact.has_failed_exporter() => Self::Rebuild,
            _ if artifact.has_failed_exporter() => Self::Export,
            _ if artifact.is_finished() => Self::Build,
            _ => Self::Nothing,
        })
    }

    fn annotation(self) -> Option<&'static str> {
        match self {
            Self::Nothing => None,
            Self::Export | Self::Build => Some(ANNOTATION_RETRY),
            Self::Rebuild => Some(ANNOTATION_REBUILD),
        }
    }

    fn outcome(self) -> &'static str {
        match self {
            Self::Nothing => "is being built already",
            Self::Export => "retries its failed exporters",
            Self::Build => "builds again, and keeps its image if no input has changed",
            Self::Rebuild => "builds a new image",
        }
    }
}

/// Requests the build, and returns without waiting for it.
pub(super) async fn run(
    connection: &Connection,
    artifact: &Artifact,
    rebuild_if: Option<&Path>,
) -> anyhow::Result<()> {
    request_build(connection, artifact, Updates::read(rebuild_if)?).await?;
    let follow = connection.command(&format!("kubectl kairos status {artifact} --watch"));
    terminal::note(&format!("To watch it, run {follow}."));
    Ok(())
}

/// Builds again after a failure, and waits for the result, which the exit code shows.
pub(super) async fn ensure_ready(
    connection: &Connection,
    artifact: &Artifact,
) -> anyhow::Result<ExitCode> {
    if artifact.has_failed() {
        request_build(connection, artifact, Updates::None).await?;
    }
    watch(connection, ObjectKind::Artifact, artifact.name()).await
}

/// Unlike an upgrade, an OSArtifact may be managed by Git: if the annotation is removed again, no
/// second build starts.
async fn request_build(
    connection: &Connection,
    artifact: &Artifact,
    updates: Updates,
) -> anyhow::Result<()> {
    let request = Request::new(artifact, updates)?;
    if let Some(annotation) = request.annotation() {
        let value = Timestamp::now().to_string();
        let patch = json!({"metadata": {"annotations": {annotation: value}}});
        connection
            .patch_by_name(ObjectKind::Artifact, artifact.name(), &patch)
            .await?;
    }
    terminal::print(&[format!("{artifact} {}", request.outcome())])?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{artifact, at};

    fn request(phase: &str, reason: &str, updates: Updates) -> anyhow::Result<Request> {
        let conditions = json!([{
            "type": "Ready", "status": "False", "reason": reason, "message": "",
            "lastTransitionTime": at(0).to_string(),
        }]);
        let status = json!({"phase": phase, "observedGeneration": 1, "conditions": conditions});
        Request::new(&artifact(&status), updates)
    }

    #[test]
    fn request_depends_on_status_and_updates() {
        use Request::{Build, Export, Nothing, Rebuild};
        for (phase, reason, expected) in [
            ("Ready", "Completed", [Build, Build, Rebuild]),
            ("Error", "BuildFailed", [Build, Build, Rebuild]),
            ("Error", "ExportFailed", [Export, Rebuild, Rebuild]),
            ("Building", "Running", [Nothing, Nothing, Rebuild]),
        ] {
            let requests = [Updates::NotChecked, Updates::None, Updates::Available]
                .map(|updates| request(phase, reason, updates).unwrap());
            assert_eq!(requests, expected, "{reason}");
        }
    }

    #[test]
    fn invalid_spec_is_not_retried() {
        let error = request("Error", "InvalidSpec", Updates::NotChecked).unwrap_err();
        assert!(error.to_string().contains("only an edit"), "{error}");
    }

    #[test]
    fn missing_file_differs_from_empty_file() {
        let read = |path: &str| Updates::read(Some(Path::new(path))).ok();
        assert_eq!(read("/dev/null"), Some(Updates::None));
        assert_eq!(read("Cargo.toml"), Some(Updates::Available));
        assert_eq!(read("no-such-file"), None);
    }
}
