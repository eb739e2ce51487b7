//! `kubectl kairos upgrade --latest`: finds the next image. The command may run unattended, so it
//! fails whenever further updates need an administrator.

mod choose;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use api_types::nodeop::digest_in;
use oci_client::Reference;
use serde_json::{Value, json};

use crate::build::explain::Conflict;
use crate::build::rbac::Permissions;
use crate::build::tags::{PUBLISHER, is_published};
use crate::client::connection::Connection;
use crate::client::find;
use crate::client::registry::Registry;
use crate::state::operation::Operation;

pub(super) use choose::Choice;
use choose::Selection;

/// RBAC permissions of the command with `--latest`.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "upgrade-latest",
    rules: &[
        ("nodeopupgrades.operator.kairos.io", "create get list patch"),
        ("nodes", "list"),
    ],
};

/// How often a patch is sent while the controller keeps rewriting the status.
const MAX_PATCHES: usize = 5;

/// `--latest`, and where it looks for images.
#[derive(Debug, clap::Args)]
pub(super) struct LatestFlags {
    /// Instead of IMAGE, take the newest release with the same Kairos major and Kubernetes minor
    /// version. For your own image, take the current digest of its tag.
    #[arg(long, conflicts_with = "image")]
    latest: bool,
    /// With --latest, the registry and path to query. Prefix it with http:// if it has no TLS.
    /// Defaults to that of spec.image, which keeps its repository in any case, and for a new
    /// upgrade to quay.io/kairos.
    #[arg(long, value_name = "REGISTRY", conflicts_with = "image")]
    registry: Option<String>,
    /// With --latest, a PEM file with CA certificates to trust in addition to those of the system.
    #[arg(long, value_name = "FILE", conflicts_with = "image")]
    ca_file: Option<PathBuf>,
}

impl LatestFlags {
    /// Returns the flags that say how to reach the registry, as command-line arguments.
    pub(super) fn registry_args(&self) -> impl Iterator<Item = &str> {
        let ca_file = self.ca_file.as_ref().and_then(|path| path.to_str());
        [
            ("--registry", self.registry.as_deref()),
            ("--ca-file", ca_file),
        ]
        .into_iter()
        .filter_map(|(flag, value)| Some([flag, value?]))
        .flatten()
    }

    fn registry_or(&self, default: &str) -> anyhow::Result<Registry> {
        Registry::new(
            self.registry.as_deref().unwrap_or(default),
            self.ca_file.as_deref(),
        )
    }
}

/// Chooses the image of a new upgrade, by what its nodes run.
pub(super) async fn for_nodes(
    connection: &Connection,
    flags: &LatestFlags,
    node_selector: &Value,
) -> anyhow::Result<Choice> {
    let selection = Selection::new(&connection.nodes().await?, node_selector)?;
    let current = selection.oldest_release()?;
    let registry = flags.registry_or(PUBLISHER)?;
    let tags = registry.tags(selection.flavor()).await?;
    selection.next_release(&registry.image(selection.flavor()), &current, &tags, &[])
}

/// Chooses the next image of an existing upgrade.
pub(super) async fn for_upgrade(
    connection: &Connection,
    flags: &LatestFlags,
    upgrade: &Operation,
    node_selector: &Value,
) -> anyhow::Result<Choice> {
    let status = connection.command(&format!("kubectl kairos status {}", upgrade.name()));
    choose::ensure_healthy(upgrade, &status)?;
    if choose::is_in_progress(upgrade) {
        let resume = connection.command(&format!("kubectl kairos resume {}", upgrade.name()));
        ensure!(
            upgrade.spec["paused"] != true,
            "{upgrade} was paused after it had started a node. It gets no newer image until it has \
             finished. Run {resume}."
        );
        return Ok(Choice::Keep(
            "It has started a node, and has to finish first.".to_owned(),
        ));
    }
    let image = upgrade.spec["image"].as_str().unwrap_or_default();
    let (repository, tag) = choose::split_image(image)?;
    // Adds the registry to a short name.
    let parsed: Reference = repository
        .parse()
        .with_context(|| format!("failed to parse the image {image}"))?;
    let full_name = format!("{}/{}", parsed.registry(), parsed.repository());
    let (prefix, name) = full_name.rsplit_once('/').unwrap_or_default();
    let registry = flags.registry_or(prefix)?;
    if !is_published(tag) {
        let digest = registry.digest(name, tag).await?;
        return choose::next_digest(upgrade, &format!("{repository}:{tag}"), &digest);
    }
    let selection = Selection::new(&connection.nodes().await?, node_selector)?;
    let current = selection.release_in(tag)?;
    let tags = registry.tags(name).await?;
    match selection.next_release(repository, &current, &tags, &upgrade.status.history)? {
        // Keep naming a digest, because an admission policy may require it.
        Choice::Set(next) if digest_in(image).is_some() => {
            let (_, tag) = choose::split_image(&next)?;
            Ok(Choice::Set(format!(
                "{next}@{}",
                registry.digest(name, tag).await?
            )))
        }
        choice => Ok(choice),
    }
}

/// Patches the spec, unless the upgrade was edited, or has started or failed, since it was read.
pub(super) async fn patch_unless_changed(
    connection: &Connection,
    read: &Operation,
    spec: &Value,
) -> anyhow::Result<()> {
    let mut version = read.metadata.resource_version.clone();
    for _ in 0..MAX_PATCHES {
        let patch = json!({"metadata": {"resourceVersion": version}, "spec": spec});
        match connection.patch(read, &patch).await {
            Err(error) if error.is::<Conflict>() => {}
            result => return result,
        }
        let current = find::operation(connection, &read.to_string()).await?;
        if choose::has_changed(read, &current) {
            break;
        }
        version = current.metadata.resource_version;
    }
    bail!("{read} has changed since it was read, so it is left alone. Run the command again.")
}
