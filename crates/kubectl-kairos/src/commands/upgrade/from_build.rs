//! `kubectl kairos upgrade osartifact/NAME`: finds the image that the current build has pushed.

use anyhow::{Context as _, bail, ensure};
use api_types::ImageReference;
use k8s_openapi::jiff::Timestamp;

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::cluster::rbac::Permissions;
use crate::follow::poll::Poller;
use crate::output::terminal::note;
use crate::render::progress::{artifact_changes, timestamped};
use crate::state::object::{Object, ObjectKind};

/// RBAC permissions that the command needs in addition.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "upgrade-from-build",
    rules: &[("osartifacts.build.kairos.io", "get")],
};

/// The names of the kind that users type, and that kubectl prints.
const KINDS: [&str; 4] = [
    "osartifact",
    "osartifacts",
    "osa",
    "osartifact.build.kairos.io",
];

/// Returns the name of the OSArtifact, if the argument names one instead of an image.
pub(super) fn artifact_name(argument: &str) -> Option<&str> {
    let (kind, name) = argument.split_once('/')?;
    let is_name = !name.contains(['/', ':', '@']);
    (is_name && KINDS.contains(&&*kind.to_lowercase())).then_some(name)
}

/// Waits until the build of the current spec has succeeded, and returns the image with its digest.
/// Also waits for the exporters, because an exporter may sign the image. Logs to stderr, because a
/// dry run prints a manifest to stdout.
pub(super) async fn pushed_image(connection: &Connection, name: &str) -> anyhow::Result<String> {
    let mut object = find::object(connection, name, &[ObjectKind::Artifact]).await?;
    let mut poller = Poller::new(connection, ObjectKind::Artifact, name);
    let mut last = None;
    loop {
        let progress = poller.ensure_progress(&object);
        let Object::Artifact(artifact) = object else {
            bail!("{object} is not an OSArtifact");
        };
        let no_push = || {
            format!(
                "{artifact} pushes no image. Name its source in spec.image, and set buildImage and \
                 push there."
            )
        };
        ensure!(artifact.spec.image.push, no_push());
        ensure!(
            !artifact.has_failed(),
            "{artifact} has failed, so no node is upgraded: {}",
            artifact.message()
        );
        let changes = artifact_changes(last.as_ref(), &artifact);
        for line in timestamped(&changes, Timestamp::now()) {
            note(&line);
        }
        if artifact.is_finished() {
            artifact.warnings().for_each(|warning| note(&warning));
            let pushed = artifact.status.image.as_ref().with_context(no_push)?;
            // The digest decides what is pulled. The tag is for `kubectl get` and the dashboards.
            let tag = artifact.spec.image.build_image.tag.as_deref();
            let image = ImageReference::new(pushed);
            return Ok(match tag.zip(image.digest()) {
                Some((tag, digest)) => format!("{}:{tag}@{digest}", image.without_digest()),
                None => pushed.clone(),
            });
        }
        progress?;
        last = Some(*artifact);
        object = poller.next().await?;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use serde_json::{Value, json};

    use super::*;
    use crate::testing;

    #[test]
    fn artifact_name_requires_kind_prefix() {
        for argument in [
            "osartifact/a",
            "OSArtifacts/a",
            "osartifact.build.kairos.io/a",
        ] {
            assert_eq!(artifact_name(argument), Some("a"));
        }
        for image in ["a", "kairos/a", "osa/a:v1", "docker.io/osartifact/a"] {
            assert_eq!(artifact_name(image), None);
        }
    }

    /// Returns the result for an OSArtifact of generation 2 that has these statuses in turn.
    async fn result(push: bool, statuses: Vec<Value>) -> Result<String, String> {
        let requests = AtomicUsize::new(0);
        let connection = testing::connection_to(PERMISSIONS, move |_, _| {
            let object = json!({
                "metadata": {"name": "a", "generation": 2},
                "spec": {"image": {"push": push, "buildImage": {"tag": "v2"}}},
                "status": statuses[requests.fetch_add(1, Ordering::Relaxed)],
            });
            ("200 OK".to_owned(), object.to_string())
        })
        .await;
        let image = pushed_image(&connection, "a").await;
        image.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn image_requires_current_successful_build() {
        let status = |generation: i64, phase: &str, image: &str| {
            json!({
                "observedGeneration": generation, "phase": phase, "image": image, "message": "why",
            })
        };
        let edited = vec![status(1, "Ready", "old"), status(2, "Ready", "os@new")];
        assert_eq!(result(true, edited).await.unwrap(), "os:v2@new");
        let unsigned = vec![status(2, "Exporting", "new"), status(2, "Error", "new")];
        let error = result(true, unsigned).await.unwrap_err();
        assert!(error.ends_with("no node is upgraded: why"), "{error}");
        let error = result(false, vec![Value::Null]).await.unwrap_err();
        assert!(error.contains("pushes no image"), "{error}");
    }
}
