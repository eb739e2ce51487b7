//! Whether `--latest` may edit an upgrade, and which image it sets. Pure.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use api_types::conditions::Reason;
use api_types::nodeop::{NodePhase, NodeReason, digest_in};
use api_types::nodeopupgrade::{HistoryEntry, UpgradePhase};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde_json::Value;

use crate::build::selector;
use crate::build::tags::{HADRON, PUBLISHER, Release, System};
use crate::render::summary::abbreviate_names;
use crate::state::inventory::kairos_version;
use crate::state::operation::Operation;

const BY_HAND: &str = "Choose an image with `kubectl kairos images`, and upgrade to it by hand.";

/// What `--latest` does with `spec.image`.
#[derive(Debug)]
pub(crate) enum Choice {
    /// Sets this image.
    Set(String),
    /// Changes nothing, for this reason.
    Keep(String),
}

/// Fails if the upgrade has failed, because a new image would accept the failure and delete its
/// logs. Also fails if the status is outdated or was lost in a restore. `status` is the command
/// that shows the upgrade.
pub(super) fn ensure_healthy(upgrade: &Operation, status: &str) -> anyhow::Result<()> {
    ensure!(
        upgrade.phase().is_some()
            && upgrade
                .status
                .observed_generation
                .is_none_or(|observed| Some(observed) >= upgrade.metadata.generation),
        "{upgrade} has changed, and its status is not current yet. Nothing was changed. Run the \
         command again."
    );
    ensure!(
        upgrade.phase() != Some(UpgradePhase::Failed),
        "{upgrade} has failed. It gets no newer image until you retry it or set an image by hand. \
         See {status}."
    );
    let conditions = &upgrade.status.conditions;
    ensure!(
        !conditions
            .iter()
            .any(|condition| condition.reason == Reason::Restored),
        "{upgrade} was restored without its history, so the newest image may be one that has \
         failed before. Nothing was changed. Set an image by hand, or retry the upgrade to accept \
         that."
    );
    Ok(())
}

/// Returns `true` if the upgrade is unfinished, and a node is past its preflight. Preflights do not
/// count, because they also run while the upgrade waits for a maintenance window.
pub(super) fn is_in_progress(upgrade: &Operation) -> bool {
    let status = &upgrade.status;
    let recovery = status
        .recovery
        .iter()
        .flat_map(|recovery| recovery.nodes.values())
        .map(|node| (node.phase, node.reason));
    let has_started = status
        .node_statuses
        .values()
        .map(|node| (node.phase, node.reason))
        .chain(recovery)
        .any(|(phase, reason)| match phase {
            NodePhase::Pending | NodePhase::Preflight => false,
            NodePhase::Completed => reason != Some(NodeReason::Skipped),
            NodePhase::Running | NodePhase::Failed => true,
        });
    has_started && !upgrade.is_finished()
}

/// Returns `true` if the upgrade was edited, has failed or is in progress, so that an image chosen
/// for `read` must not be set. Other status changes, such as a refreshed preview, do not count.
pub(super) fn has_changed(read: &Operation, current: &Operation) -> bool {
    let mut metadata = current.metadata.clone();
    metadata
        .resource_version
        .clone_from(&read.metadata.resource_version);
    metadata != read.metadata
        || current.phase() == Some(UpgradePhase::Failed)
        || is_in_progress(current)
}

/// Returns the repository and the tag of an image, as they are written.
pub(super) fn split_image(image: &str) -> anyhow::Result<(&str, &str)> {
    let (name, _) = image.split_once('@').unwrap_or((image, ""));
    name.rsplit_once(':')
        // A colon before a slash starts a port, not a tag.
        .filter(|(_, tag)| !tag.contains('/'))
        .with_context(|| {
            format!(
                "{image} has no tag to follow. Upgrade once to an image with a tag, such as \
                 :stable."
            )
        })
}

/// Chooses the next image for a custom image, whose `REPOSITORY:TAG` now has this digest. Fails if
/// the tag has moved back while the upgrade is still going to install the withdrawn image.
pub(super) fn next_digest(
    upgrade: &Operation,
    tagged: &str,
    digest: &str,
) -> anyhow::Result<Choice> {
    let image = upgrade.spec["image"].as_str().unwrap_or_default();
    let resolved = upgrade
        .status
        .image
        .as_ref()
        .filter(|resolved| resolved.name == image);
    let current = digest_in(image).or_else(|| resolved?.digest.as_deref());
    if current == Some(digest) {
        return Ok(Choice::Keep(format!("{tagged} is still {digest}.")));
    }
    let next = format!("{tagged}@{digest}");
    let history = &upgrade.status.history;
    if !history.iter().any(|entry| digest_of(entry) == Some(digest)) {
        return Ok(Choice::Set(next));
    }
    // If the upgrade is returning to a digest from its history, its image differs from the tag on
    // purpose, and was not withdrawn.
    let is_return = history.iter().any(|entry| digest_of(entry) == current);
    let is_waiting = upgrade.phase().is_some() && !upgrade.is_finished();
    ensure!(
        !is_waiting || is_return,
        "{tagged} has moved back to an earlier image, but {upgrade} is still going to install \
         {image}. Nothing was changed. If that image was withdrawn, upgrade to {next} by hand."
    );
    Ok(tried_before(&next))
}

fn digest_of(entry: &HistoryEntry) -> Option<&str> {
    digest_in(&entry.image).or(entry.digest.as_deref())
}

fn tried_before(image: &str) -> Choice {
    Choice::Keep(format!(
        "{image} is in status.history, so it is not tried again."
    ))
}

/// The selected Kairos nodes. The same published images fit all of them.
pub(super) struct Selection {
    /// The system of any one node. All of the systems parse a tag in the same way.
    system: System,
    by_node: BTreeMap<String, System>,
}

impl Selection {
    /// Ignores nodes that do not run Kairos, as an upgrade does.
    pub(super) fn new(nodes: &[Node], node_selector: &Value) -> anyhow::Result<Self> {
        let by_node: BTreeMap<String, System> = nodes
            .iter()
            .filter(|node| {
                kairos_version(node).is_some() && selector::matches(node_selector, node.labels())
            })
            .map(|node| {
                Ok((
                    node.name_any(),
                    System::new(node).with_context(|| node.name_any())?,
                ))
            })
            .collect::<anyhow::Result<_>>()?;
        let system = by_node.values().next().cloned().context(
            "no selected node has the label kairos.io/release. Check the selector, and that the \
             node-labeller is running.",
        )?;
        ensure_alike(
            by_node
                .iter()
                .map(|(node, system)| (node, system.image_kind())),
        )?;
        Ok(Self { system, by_node })
    }

    /// Returns the Linux distribution, which is also the name of the published image.
    pub(super) fn flavor(&self) -> &str {
        &self.system.flavor
    }

    /// Returns the oldest release that a node runs. Fails if the nodes differ in their series.
    pub(super) fn oldest_release(&self) -> anyhow::Result<Release> {
        let releases: BTreeMap<&String, Release> = self
            .by_node
            .iter()
            .map(|(node, system)| {
                let failed = || format!("{node} does not run a release of Kairos. {BY_HAND}");
                Ok((node, system.release().with_context(failed)?))
            })
            .collect::<anyhow::Result<_>>()?;
        ensure_alike(
            releases
                .iter()
                .map(|(node, release)| (*node, release.series())),
        )?;
        releases.into_values().min().context("no node is selected")
    }

    /// Returns the release in the tag of `spec.image`.
    pub(super) fn release_in(&self, tag: &str) -> anyhow::Result<Release> {
        self.system.release_in(tag).with_context(|| {
            let kind = self.system.image_kind();
            format!("the tag {tag} is not a release for the nodes, which run {kind}. {BY_HAND}")
        })
    }

    /// Chooses among the tags of a repository the release that follows `current`.
    pub(super) fn next_release(
        &self,
        repository: &str,
        current: &Release,
        tags: &[String],
        history: &[HistoryEntry],
    ) -> anyhow::Result<Choice> {
        let releases: BTreeMap<Release, &String> = tags
            .iter()
            .filter_map(|tag| Some((self.system.release_in(tag)?, tag)))
            .collect();
        let tried: Vec<Release> = history
            .iter()
            .filter_map(|entry| self.system.release_in(split_image(&entry.image).ok()?.1))
            .collect();
        let series = current.series();
        let newer: Vec<&Release> = releases
            .keys()
            .filter(|release| {
                release.series() == series
                    && *release > current
                    && release.kubernetes >= current.kubernetes
            })
            .collect();
        let image = |release: &Release| format!("{repository}:{}", releases[release]);
        let is_new = |release: &Release| !tried.contains(release);
        if let Some(next) = newer
            .iter()
            .rfind(|release| is_new(release) && self.node_ahead_of(release).is_none())
        {
            return Ok(Choice::Set(image(next)));
        }

        // No release can be set. Succeed only if a future release can fix that, and otherwise tell
        // the administrator what to do.
        let newest_in_series = newer.last().copied();
        if let Some(release) = newest_in_series
            && let Some(node) = self.node_ahead_of(release)
        {
            bail!("{} would downgrade {node}. {BY_HAND}", image(release));
        }
        let Some(newest) = releases.keys().next_back() else {
            bail!(
                "{repository} has no release for {}. Check --registry.",
                self.system.image_kind()
            );
        };
        ensure!(
            newest.kairos <= newest_in_series.unwrap_or(current).kairos,
            "there is no newer release of {series}, but there is {}. {BY_HAND}",
            image(newest)
        );
        ensure!(
            self.flavor() == HADRON || repository != format!("{PUBLISHER}/{}", self.flavor()),
            "{repository} gets no further releases, because Kairos 4 publishes only Hadron. See \
             docs/images.md for your options."
        );
        Ok(match newest_in_series {
            Some(release) => tried_before(&image(release)),
            None => Choice::Keep(format!("{repository} has no newer release of {series}.")),
        })
    }

    /// Returns a node that the release would downgrade.
    fn node_ahead_of(&self, release: &Release) -> Option<&String> {
        self.by_node
            .iter()
            .find(|(_, system)| !system.accepts(release))
            .map(|(node, _)| node)
    }
}

/// Fails unless all nodes need the same kind of image. Each item is a node and what it needs.
fn ensure_alike<'a>(needs: impl Iterator<Item = (&'a String, String)>) -> anyhow::Result<()> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, need) in needs {
        groups.entry(need).or_default().push(node);
    }
    let lines: Vec<String> = groups
        .iter()
        .map(|(need, nodes)| format!("  {}: {need}", abbreviate_names(nodes, nodes.len())))
        .collect();
    ensure!(
        groups.len() <= 1,
        "the nodes need different images. Give each group its own upgrade, with --name and \
         --selector:\n{}",
        lines.join("\n")
    );
    Ok(())
}
