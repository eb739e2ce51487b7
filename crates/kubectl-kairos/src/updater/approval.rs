//! Finds the release that the Kairos maintainers have approved last.
//!
//! Kairos pushes the images of a release under their final tags before the release is tested and
//! approved. Some releases, such as v4.5.1 and v4.6.0, are never approved, and their images stay.
//! The registry shows an approval in only one way: `kairos-init:latest` moves to the kairos-init of
//! that release. Source: `promote-images` in `.github/workflows/release.yaml` of kairos-io/kairos.

use std::collections::BTreeMap;

use anyhow::Context as _;

use kairos_host::version::tag::{Numbers, plain_version};

use crate::registry::tags::PUBLISHER;
use crate::registry::{Refusal, Registry};

const REPOSITORY: &str = "kairos-init";
/// Maximum number of versions whose digest is compared with that of `latest`.
const MAX_VERSIONS: usize = 20;

/// Returns the version that `kairos-init:latest` names, or `None` if a mirror does not show it.
/// Fails if the registry fails, or if Kairos' own registry does not show it.
pub(crate) async fn approved_version(registry: &Registry) -> anyhow::Result<Option<Numbers>> {
    let failed = "failed to find the release that Kairos has approved";
    match version_of_latest(registry).await {
        found if registry.is_publisher() => found
            .and_then(|found| found.context("no version of kairos-init has the digest of latest"))
            .map(Some),
        // Many registries deny access to a repository that they do not have.
        Err(error) if error.is::<Refusal>() => Ok(None),
        found => found,
    }
    .context(failed)
}

/// Returns the cause and the remedy if a mirror does not show the approved version.
pub(crate) fn unknown_approval(registry: &Registry) -> String {
    format!(
        "{}:latest is missing or outdated, so a release may be one that Kairos has not approved. \
         Mirror {PUBLISHER}/{REPOSITORY}:latest, and the tag of its version, with each release.",
        registry.image(REPOSITORY)
    )
}

async fn version_of_latest(registry: &Registry) -> anyhow::Result<Option<Numbers>> {
    let latest = registry.digest(REPOSITORY, "latest").await?;
    let versions: BTreeMap<Numbers, String> = registry
        .tags(REPOSITORY)
        .await?
        .into_iter()
        .filter_map(|tag| Some((plain_version(&tag)?, tag)))
        .collect();
    for (version, tag) in versions.into_iter().rev().take(MAX_VERSIONS) {
        if registry.find_digest(REPOSITORY, &tag).await?.as_ref() == Some(&latest) {
            return Ok(Some(version));
        }
    }
    Ok(None)
}
