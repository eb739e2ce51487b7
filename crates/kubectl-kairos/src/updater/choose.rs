//! Which of a repository's tags follows the current one. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use api_types::ImageReference;
use k8s_openapi::api::core::v1::Node;
use kairos_host::version::tag::{Numbers, Release, VersionTag, final_version, variant_start};
use kube::ResourceExt as _;
use serde_json::Value;

use super::plan::{Offer, Tried};
use crate::manifest::selector;
use crate::registry::tags::{HADRON, PUBLISHER, System};
use crate::render::summary::abbreviate_names;
use crate::state::inventory::kairos_version;

/// The first version of Kairos that is published as Hadron.
const FIRST_HADRON_MAJOR: u64 = 4;

/// Returns the repository and the tag of an image, as they are written.
pub(super) fn split_image(image: &str) -> anyhow::Result<(&str, &str)> {
    let reference = ImageReference::new(image);
    let tag = reference.tag().with_context(|| {
        format!(
            "{image} has no tag to follow. Upgrade once to an image with a tag, such as :stable."
        )
    })?;
    Ok((reference.repository(), tag))
}

/// The error if only an administrator may choose the next release.
#[derive(Debug, thiserror::Error)]
#[error(
    "there is no newer release of {series}, but there is {image}. Upgrade to it by hand, and later \
     runs follow it.{caution}"
)]
pub(super) struct EndOfSeries {
    series: String,
    pub image: String,
    caution: &'static str,
}

/// The releases that may follow a tag with a version.
pub(super) struct Channel<'a> {
    repository: &'a str,
    tag: &'a str,
    current: VersionTag,
    /// Set if the tag has the form that Kairos publishes, and fits the labels of these nodes.
    nodes: Option<Selection>,
}

impl<'a> Channel<'a> {
    /// Returns the channel of the tags with the same pattern.
    pub(super) fn new(repository: &'a str, tag: &'a str, current: VersionTag) -> Self {
        Self {
            repository,
            tag,
            current,
            nodes: None,
        }
    }

    /// Returns `true` if the tag has the form of the images with Kubernetes that Kairos publishes,
    /// so that it can be compared with the labels of nodes.
    pub(super) fn has_kairos_form(&self) -> bool {
        variant_start(self.tag).is_some()
            && self.current.pattern.ends_with("{build}")
            && !self.current.is_prerelease
    }

    /// Limits the channel to the releases that fit the selected nodes. Fails if the image comes
    /// from Kairos and does not fit them. The release file of another image need not match its tag.
    pub(super) fn fit_to(&mut self, nodes: &[Node], node_selector: &Value) -> anyhow::Result<()> {
        let fitting = Selection::new(nodes, node_selector).and_then(|selection| {
            ensure!(
                selection.system.release_in(self.tag).is_some(),
                "the tag {} is not a release for the nodes, which run {}. Upgrade once to an image \
                 for them.",
                self.tag,
                selection.system.image_kind()
            );
            Ok(selection)
        });
        match fitting {
            Ok(selection) => self.nodes = Some(selection),
            Err(error) if self.is_from_kairos() => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }

    /// Returns `true` if the image is in a repository of Kairos, or looks like a mirror of Hadron.
    fn is_from_kairos(&self) -> bool {
        self.published_name().is_some() || self.needs_approval()
    }

    /// Returns the name of the image if it is in a repository of Kairos.
    fn published_name(&self) -> Option<&str> {
        self.repository.strip_prefix(PUBLISHER)?.strip_prefix('/')
    }

    /// Returns `true` if the repository may have releases that Kairos has not approved.
    pub(super) fn needs_approval(&self) -> bool {
        self.repository.rsplit('/').next() == Some(HADRON)
            && variant_start(self.tag).is_some()
            && self.major() >= Some(FIRST_HADRON_MAJOR)
    }

    /// Returns `true` if another image under the current tag counts as a release, as after a weekly
    /// rebuild.
    pub(super) fn follows_rebuilds(&self) -> bool {
        self.nodes.is_none() && !self.is_from_kairos()
    }

    /// Returns the highest version among the tags, if it is higher than the current one.
    pub(super) fn higher_version(&self, tags: &[String]) -> Option<Numbers> {
        let (newest, _) = self.releases(tags).pop_last()?;
        (newest.kairos > self.current.release.kairos).then_some(newest.kairos)
    }

    /// Returns the major version of the current tag, unless it is a year.
    pub(super) fn major(&self) -> Option<u64> {
        self.current.release.major()
    }

    /// Says how the tag was read.
    pub(super) fn describe(&self) -> String {
        let fitting = match &self.nodes {
            Some(selection) => format!("the releases for {}", selection.system.image_kind()),
            None => format!("tags like {}", self.current.pattern),
        };
        format!(
            "The tag {} is read as {}. Following {fitting}, within {}.",
            self.tag,
            self.current.release,
            self.series()
        )
    }

    /// Returns the versions that an unattended upgrade keeps: `Kairos 4 with Kubernetes 1.37`.
    fn series(&self) -> String {
        let release = &self.current.release;
        let version = match release.major() {
            Some(major) if self.is_from_kairos() => format!("Kairos {major}"),
            Some(major) => format!("version {major}"),
            None => "any year".to_owned(),
        };
        match release.minor() {
            Some(minor) => format!("{version} with Kubernetes 1.{minor}"),
            None => version,
        }
    }

    fn release_in(&self, tag: &str) -> Option<Release> {
        match &self.nodes {
            Some(selection) => selection.system.release_in(tag),
            None => final_version(tag)
                .filter(|found| found.pattern == self.current.pattern)
                .map(|found| found.release),
        }
    }

    fn releases<'t>(&self, tags: &'t [String]) -> BTreeMap<Release, &'t String> {
        tags.iter()
            .filter_map(|tag| Some((self.release_in(tag)?, tag)))
            .collect()
    }

    /// Chooses the release that follows the current one. If Kairos has `approved` a version, only
    /// that one is chosen, because the registry does not show whether a lower one was approved.
    /// Fails if there is no such release, and no future release would change that.
    pub(super) fn next_release(
        &self,
        tags: &[String],
        tried: &Tried,
        approved: Option<&Numbers>,
    ) -> anyhow::Result<Offer> {
        let repository = self.repository;
        let current = &self.current.release;
        let releases = self.releases(tags);
        let tried: Vec<Release> = tried
            .tags()
            .filter_map(|tag| self.release_in(tag))
            .collect();
        let (newer, unapproved): (Vec<&Release>, Vec<&Release>) = releases
            .keys()
            .filter(|release| {
                release.is_in_series_of(current)
                    && release.kubernetes >= current.kubernetes
                    && (*release > current || *release == current && self.current.is_prerelease)
            })
            .partition(|release| {
                approved
                    .is_none_or(|approved| [approved, &current.kairos].contains(&&release.kairos))
            });
        let image = |release: &Release| format!("{repository}:{}", releases[release]);
        if let Some(next) = newer
            .iter()
            .rfind(|release| !tried.contains(release) && self.node_ahead_of(release).is_none())
        {
            return Ok(Offer::Newer(image(next)));
        }

        // No release can be set. Succeed only if a future release can fix that, and otherwise tell
        // the administrator what to do.
        let newest = newer.last().copied();
        if let Some(release) = newest
            && let Some(node) = self.node_ahead_of(release)
        {
            bail!(
                "{} would downgrade {node}. Upgrade by hand to an image that is as new as that \
                 node.",
                image(release)
            );
        }
        ensure!(
            !releases.is_empty() || tags.iter().any(|tag| tag == self.tag),
            "{repository} has no release like {}. Check --registry.",
            self.tag
        );
        let series = self.series();
        if let Some(tag) = self.successor(tags, newest.unwrap_or(current), approved) {
            let caution = if self.is_from_kairos() {
                ""
            } else {
                " Check its Kubernetes version first."
            };
            let image = format!("{repository}:{tag}");
            bail!(EndOfSeries {
                series,
                image,
                caution
            });
        }
        ensure!(
            self.published_name().is_none_or(|name| name == HADRON),
            "{repository} gets no further releases, because Kairos 4 publishes only Hadron. See \
             docs/images.md for your options."
        );
        Ok(Offer::Nothing(match (newest, unapproved.last()) {
            (Some(release), _) => Tried::explain(&image(release)),
            (None, Some(release)) => format!(
                "{} is not the release that Kairos has approved, according to kairos-init:latest.",
                image(release)
            ),
            (None, None) => format!("{repository} has no newer release of {series}."),
        }))
    }

    /// Returns the tag with which to go on by hand, if the publisher has versions beyond `reached`
    /// only outside the series. Prefers the next minor version of Kubernetes, which a cluster must
    /// not skip. Returns `None` if that tag has an older Kubernetes, as it may just after a
    /// maintenance release: the nodes would reject the image, and a later release will catch up.
    fn successor<'t>(
        &self,
        tags: &'t [String],
        reached: &Release,
        approved: Option<&Numbers>,
    ) -> Option<&'t String> {
        let outline = self.current.outline();
        let related: Vec<(Release, &String)> = tags
            .iter()
            .filter_map(|tag| {
                let release = match &self.nodes {
                    Some(selection) => selection.system.release_in(tag)?,
                    None => {
                        final_version(tag)
                            .filter(|found| found.outline() == outline)?
                            .release
                    }
                };
                Some((release, tag))
            })
            // A release of the series that was passed over for lack of approval is no way on.
            .filter(|(release, _)| {
                approved.is_none_or(|approved| {
                    release.kairos == *approved
                        || release.kairos < *approved && !release.is_in_series_of(reached)
                })
            })
            .collect();
        let (highest, _) = related.iter().max()?;
        if highest.kairos <= reached.kairos {
            return None;
        }
        let is_way_on = |release: &Release| {
            release.kairos == highest.kairos
                || release.kairos >= reached.kairos && !release.is_in_series_of(reached)
        };
        related
            .iter()
            .filter(|(release, _)| is_way_on(release))
            .min_by_key(|(release, _)| {
                let is_downgrade = release.minor() < reached.minor();
                (
                    is_downgrade,
                    release.minor(),
                    release.major(),
                    Reverse(release),
                )
            })
            .filter(|(release, _)| release.kubernetes >= reached.kubernetes)
            .map(|(_, tag)| *tag)
    }

    /// Returns a node that the release would downgrade.
    fn node_ahead_of(&self, release: &Release) -> Option<&String> {
        self.nodes
            .iter()
            .flat_map(|selection| &selection.by_node)
            .find(|(_, system)| !system.accepts(release))
            .map(|(node, _)| node)
    }
}

/// The selected Kairos nodes. The same published images fit all of them.
struct Selection {
    /// The system of any one node. All of the systems parse a tag in the same way.
    system: System,
    by_node: BTreeMap<String, System>,
}

impl Selection {
    /// Ignores nodes that do not run Kairos, as an upgrade does.
    fn new(nodes: &[Node], node_selector: &Value) -> anyhow::Result<Self> {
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
