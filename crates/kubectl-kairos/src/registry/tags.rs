//! Matches the tags of published Kairos images to nodes. Pure.
//!
//! A tag has these parts: the release of the Linux distribution, variant, architecture, model, the
//! Kairos version, and the Kubernetes distribution and version, as in
//! `v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1`.

use anyhow::{Context as _, ensure};
use api_types::detection::uses_trusted_boot;
use api_types::names::{LABEL_MANAGED, VALUE_TRUE};
use k8s_openapi::api::core::v1::Node;
use kairos_host::version::tag::{self, Numbers, Release};
use kube::ResourceExt as _;

/// Where Kairos publishes its images.
pub(crate) const PUBLISHER: &str = "quay.io/kairos";

/// The Linux distribution that is made for Kairos, so an upgrade may change its release. Other
/// distributions keep their release, such as 24.04 of Ubuntu.
pub(crate) const HADRON: &str = "hadron";

/// What a node runs, as its labels describe it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct System {
    /// Linux distribution, which is also the name of the image.
    pub flavor: String,
    flavor_release: String,
    /// Variant, architecture and model, such as `standard-amd64-generic`.
    pub build: String,
    kairos: String,
    /// Distribution of Kubernetes, such as `k3s`.
    pub distribution: String,
    kubernetes: Numbers,
}

impl System {
    /// Returns what the node runs. Fails if a label of the node-labeller is missing, or if no
    /// published image can upgrade it.
    pub(crate) fn new(node: &Node) -> anyhow::Result<Self> {
        let label = |name: &str| {
            let name = format!("kairos.io/{name}");
            let value = node.labels().get(&name).cloned();
            value.with_context(|| {
                let managed = node.labels().get(LABEL_MANAGED);
                if managed.is_some_and(|value| value == VALUE_TRUE) {
                    // The node-labeller has read the release file of a core image or a custom one.
                    format!(
                        "its release file gives no value for the label {name}, so no published \
                         image can be matched to it. Choose one as docs/images.md describes."
                    )
                } else {
                    format!(
                        "label {name} is missing. Check that the node runs Kairos and that the \
                         node-labeller is running."
                    )
                }
            })
        };
        ensure!(
            !uses_trusted_boot(node),
            "no published image is signed with your keys for Trusted Boot. Build one as \
             docs/trusted-boot.md describes."
        );
        let distribution = label("software-version-prefix")?;
        let version = label("software-version")?;
        let found = tag::final_version(&version);
        let found = found.filter(|found| is_version_of(&distribution, &found.pattern));
        let found = found.with_context(|| {
            format!(
                "the label kairos.io/software-version={version} is not a version of {distribution}"
            )
        })?;
        Ok(Self {
            flavor: label("flavor")?,
            flavor_release: label("flavor-release")?,
            build: [label("variant")?, label("arch")?, label("model")?].join("-"),
            kairos: label("release")?,
            distribution,
            kubernetes: found.release.kubernetes,
        })
    }

    /// Returns the minor version of Kubernetes, such as 36.
    pub(crate) fn minor(&self) -> u64 {
        self.kubernetes[1]
    }

    /// Returns the tag of the newest image for this system with this minor version of Kubernetes.
    /// Ignores images that would downgrade the system.
    pub(crate) fn newest<'a>(&self, tags: &'a [String], minor: u64) -> Option<&'a str> {
        tags.iter()
            .filter_map(|tag| Some((self.release_in(tag)?, tag)))
            .filter(|(release, _)| release.minor() == Some(minor) && self.accepts(release))
            .max()
            .map(|(_, tag)| tag.as_str())
    }

    /// Returns `true` if a release would lower neither of the system's versions.
    pub(crate) fn accepts(&self, release: &Release) -> bool {
        tag::plain_version(&self.kairos).is_none_or(|own| release.kairos >= own)
            && release.kubernetes >= self.kubernetes
    }

    /// Returns a key that is equal for all systems that the same images fit, such as `hadron
    /// standard-amd64-generic k3s`.
    pub(crate) fn image_kind(&self) -> String {
        let Self {
            flavor,
            flavor_release,
            build,
            distribution,
            ..
        } = self;
        if flavor == HADRON {
            format!("{flavor} {build} {distribution}")
        } else {
            format!("{flavor} {flavor_release} {build} {distribution}")
        }
    }

    /// Returns the release in a tag. Returns `None` if the image is not for this system, is not a
    /// release, or contains a disk or a system for Trusted Boot.
    pub(crate) fn release_in(&self, tag: &str) -> Option<Release> {
        let (release, versions) = tag.split_once(&format!("-{}-", self.build))?;
        if self.flavor != HADRON && release != self.flavor_release {
            return None;
        }
        let found = tag::final_version(versions)?;
        let start = format!("v{{version}}-{}", self.distribution);
        let rest = found.pattern.strip_prefix(&start)?;
        // Older tags have no hyphen here, as in `v3.4.2-k3sv1.30.11-k3s1`.
        let rest = rest.strip_prefix('-').unwrap_or(rest);
        is_version_of(&self.distribution, rest).then_some(found.release)
    }
}

/// Returns `true` for the pattern of a version such as `v1.37.2-k3s1`, `v1.36.4-k0s.0` or
/// `v1.36.4-rke2r1`.
fn is_version_of(distribution: &str, pattern: &str) -> bool {
    let build = pattern.strip_prefix(&format!("v{{kubernetes}}-{distribution}"));
    build.is_some_and(|build| build.trim_start_matches(['.', 'r']) == "{build}")
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Returns a node with the labels for this system.
    pub(crate) fn node(name: &str, flavor: [&str; 2], kairos: &str, kubernetes: &str) -> Node {
        let (_, build) = kubernetes.split_once('-').unwrap();
        let labels = [
            ("flavor", flavor[0]),
            ("flavor-release", flavor[1]),
            ("variant", "standard"),
            ("arch", "amd64"),
            ("model", "generic"),
            ("release", kairos),
            ("software-version-prefix", &build[..3]),
            ("software-version", kubernetes),
        ];
        let labels = labels.map(|(name, value)| (format!("kairos.io/{name}"), value.to_owned()));
        let mut node = Node::default();
        node.metadata.name = Some(name.to_owned());
        node.metadata.labels = Some(BTreeMap::from(labels));
        node
    }

    #[track_caller]
    fn assert_newest(node: &Node, tags: &[&str], expected: [Option<&str>; 2]) {
        let tags: Vec<String> = tags.iter().map(|tag| (*tag).to_owned()).collect();
        let system = System::new(node).unwrap();
        let found = [0, 1].map(|step| system.newest(&tags, system.minor() + step));
        assert_eq!(found, expected);
    }

    #[test]
    fn newest_orders_by_kairos_then_kubernetes() {
        let newest = "v0.6.3-standard-amd64-generic-v4.10.0-k3s-v1.36.10-k3s1";
        let next = "v0.6.3-standard-amd64-generic-v4.10.0-k3s-v1.37.2-k3s2";
        let tags = [
            "v0.6.3-standard-amd64-generic-v4.10.0-k3s-v1.36.9-k3s1",
            newest,
            "v0.6.3-standard-amd64-generic-v4.9.0-k3s-v1.36.11-k3s1",
            "v0.6.3-standard-amd64-generic-v4.10.0-k3s-v1.37.2-k3s1",
            next,
            "v0.6.3-standard-amd64-generic-v4.10.0-k3s-v1.38.0-k3s1",
        ];
        let node = node("worker-1", ["hadron", "v0.5.1"], "v4.3.0", "v1.36.3-k3s1");
        assert_newest(&node, &tags, [Some(newest), Some(next)]);
    }

    #[test]
    fn unrelated_tags_are_ignored() {
        let node = node("worker-1", ["hadron", "v0.5.1"], "v4.3.0", "v1.36.4-k0s.0");
        let tags = [
            "latest",
            "sha256-0123.sig",
            "v0.6.3-core-amd64-generic-v4.7.0",
            "v0.6.3-standard-arm64-generic-v4.7.0-k0s-v1.36.4-k0s.0",
            "v0.6.3-standard-amd64-rpi4-v4.7.0-k0s-v1.36.4-k0s.0",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.36.4-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-rc1-k0s-v1.36.4-k0s.0",
            "v0.6.3-standard-amd64-generic-v4.7.0-k0s-v1.36.4-k0s.0-uki",
            "v0.6.3-standard-amd64-generic-v4.7.0-k0s-v1.36.4-k0s.0-img",
        ];
        assert_newest(&node, &tags, [None, None]);
        let fits = "v0.6.3-standard-amd64-generic-v4.7.0-k0s-v1.36.4-k0s.0";
        assert_newest(&node, &[&tags[..], &[fits]].concat(), [Some(fits), None]);
    }

    #[test]
    fn older_images_are_ignored() {
        let node = node("worker-1", ["hadron", "v0.6.3"], "v4.7.0", "v1.36.4-k3s1");
        let older = [
            "v0.5.1-standard-amd64-generic-v4.3.0-k3s-v1.36.4-k3s1",
            "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.36.3-k3s1",
        ];
        assert_newest(&node, &older, [None, None]);
    }

    #[test]
    fn other_distributions_keep_their_release() {
        let node = node("worker-1", ["ubuntu", "24.04"], "v3.5.0", "v1.33.3-k3s1");
        let fits = "24.04-standard-amd64-generic-v3.7.2-k3s-v1.33.7-k3s3";
        let other = "26.04-standard-amd64-generic-v3.8.0-k3s-v1.33.7-k3s3";
        assert_newest(&node, &[fits, other], [Some(fits), None]);
    }

    #[test]
    fn trusted_boot_has_no_published_image() {
        let mut node = node("worker-1", ["hadron", "v0.5.1"], "v4.3.0", "v1.36.3-k3s1");
        for (value, has_image) in [("false", true), ("true", false)] {
            node.labels_mut()
                .insert("kairos.io/trusted-boot".to_owned(), value.to_owned());
            assert_eq!(System::new(&node).is_ok(), has_image);
        }
    }

    #[test]
    fn missing_label_is_named() {
        let error = System::new(&Node::default()).unwrap_err().to_string();
        let expected = "label kairos.io/software-version-prefix is missing.";
        assert!(error.starts_with(expected), "{error}");
    }

    #[test]
    fn labeled_node_error_names_release_file() {
        let mut node = node("worker-1", ["hadron", "v0.5.1"], "v4.3.0", "v1.36.3-k3s1");
        let labels = node.labels_mut();
        labels.insert(LABEL_MANAGED.to_owned(), VALUE_TRUE.to_owned());
        labels.remove("kairos.io/software-version-prefix");
        let error = System::new(&node).unwrap_err().to_string();
        assert!(
            error.starts_with("its release file gives no value"),
            "{error}"
        );
    }
}
