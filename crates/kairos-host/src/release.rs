//! Parses the release file of a Kairos system. The file consists of shell assignments, see
//! os-release(5), and is read as data: nothing in it is executed or expanded.

mod changes;

use std::collections::BTreeMap;

use crate::root::HostRoot;
use crate::version::{KubernetesMinor, Version};
pub use changes::Changes;

/// The file that only Kairos has.
pub const KAIROS_RELEASE: &str = "etc/kairos-release";
/// The release file of every Linux system.
pub const OS_RELEASE: &str = "etc/os-release";
/// The release files in order of precedence. Before version 3, Kairos stored its keys in
/// os-release.
const FILES: [&str; 3] = [KAIROS_RELEASE, OS_RELEASE, "usr/lib/os-release"];
const KEY_PREFIX: &str = "KAIROS_";

/// The `KAIROS_` keys of a release file. Accessors return `None` for a value that is missing, empty
/// or not a literal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Release {
    /// Values by their key without the prefix. `None` if the value is not a literal.
    values: BTreeMap<String, Option<String>>,
    /// Whether `ID` names Kairos, which is the only indication in very old images.
    has_kairos_id: bool,
}

/// A version that an upgrade would lower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downgrade<'a> {
    /// What the version belongs to, for messages: `kairos-init`, `Kubernetes` or just `version`.
    pub name: &'static str,
    /// The version of the running system.
    pub from: Version<'a>,
    /// The version of the image.
    pub to: Version<'a>,
}

impl Release {
    /// Reads the first release file below `root` that sets a version, or else the first one that
    /// mentions Kairos. The result is empty if there is none.
    ///
    /// # Errors
    ///
    /// Fails if a release file exists, but cannot be read.
    pub fn read(root: &HostRoot) -> anyhow::Result<Self> {
        let mut without_version = Self::default();
        for file in FILES {
            let release = Self::parse(&root.read_text(file)?.unwrap_or_default());
            // A version that is not a literal is unknown. Do not fall back to another file.
            let version = release.values.get("VERSION");
            if version.is_some_and(|version| version.as_deref() != Some("")) {
                return Ok(release);
            }
            if without_version.values.is_empty() && release.is_kairos() {
                without_version = release;
            }
        }
        Ok(without_version)
    }

    /// Parses the text of a release file. Lines that are not assignments are ignored, and the last
    /// assignment of a key wins.
    pub fn parse(text: &str) -> Self {
        let mut release = Self::default();
        for line in text.lines() {
            let Some((key, value)) = assignment(line) else {
                continue;
            };
            if let Some(key) = key.strip_prefix(KEY_PREFIX) {
                release.values.insert(key.to_owned(), value);
            } else if key == "ID" {
                // The name must be a separate word, as in Kairos-core-ubuntu.
                let id = value.unwrap_or_default();
                release.has_kairos_id = id
                    .split(|character: char| !character.is_ascii_alphanumeric())
                    .any(|word| word.eq_ignore_ascii_case("kairos"));
            }
        }
        release
    }

    /// Returns `true` if the system is Kairos.
    pub fn is_kairos(&self) -> bool {
        self.has_kairos_id || !self.values.is_empty()
    }

    /// Returns the value of `KAIROS_{key}` as it was assigned, even if it is empty.
    pub fn assigned(&self, key: &str) -> Option<&str> {
        self.values.get(key)?.as_deref()
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.assigned(key).filter(|value| !value.is_empty())
    }

    /// Returns the Kairos version, which is free-form text set when the image is built.
    pub fn version(&self) -> Option<Version<'_>> {
        self.value("VERSION").map(Version)
    }

    /// Returns the version of the kairos-init that built the image.
    pub fn init_version(&self) -> Option<Version<'_>> {
        self.value("INIT_VERSION").map(Version)
    }

    /// Returns the Kubernetes distribution, such as `k3s`.
    pub fn kubernetes_distribution(&self) -> Option<&str> {
        self.value("SOFTWARE_VERSION_PREFIX")
    }

    /// Returns the Kubernetes version, such as `v1.36.4+k3s1`.
    pub fn kubernetes_version(&self) -> Option<Version<'_>> {
        self.value("SOFTWARE_VERSION").map(Version)
    }

    /// Returns the Kubernetes minor version.
    pub fn kubernetes_minor(&self) -> Option<KubernetesMinor> {
        KubernetesMinor::parse(self.kubernetes_version()?.0)
    }

    /// Returns both versions as one string, such as `v4.1.0-k3sv1.36.4+k3s1`. Two systems have the
    /// same version if and only if these strings are equal.
    pub fn full_version(&self) -> Option<String> {
        let version = self.version()?;
        let distribution = self.kubernetes_distribution().unwrap_or_default();
        Some(match self.kubernetes_version() {
            Some(kubernetes) => format!("{version}-{distribution}{kubernetes}"),
            None => version.to_string(),
        })
    }

    /// Returns the first key whose value differs between two release files, with its prefix.
    pub fn first_difference(&self, other: &Self) -> Option<String> {
        self.values
            .keys()
            .chain(other.values.keys())
            .find(|key| self.values.get(*key) != other.values.get(*key))
            .map(|key| format!("{KEY_PREFIX}{key}"))
    }

    /// Returns the version that would be lowered if `image` replaced this system. The versions of
    /// kairos-init and Kubernetes decide. `KAIROS_VERSION` counts only if the image raises neither
    /// of them.
    pub fn downgrade_to<'a>(&'a self, image: &'a Self) -> Option<Downgrade<'a>> {
        if let Some(downgrade) = self.newer_component(image) {
            return Some(downgrade);
        }
        if image.newer_component(self).is_some() {
            return None;
        }
        let (from, to) = self.version().zip(image.version())?;
        from.is_newer_than(to).then_some(Downgrade {
            name: "version",
            from,
            to,
        })
    }

    /// Returns the downgrade of kairos-init or Kubernetes, if this system has a newer version than
    /// `other`.
    fn newer_component<'a>(&'a self, other: &'a Self) -> Option<Downgrade<'a>> {
        if let Some((from, to)) = self.init_version().zip(other.init_version())
            && from.is_newer_commit_than(to)
        {
            return Some(Downgrade {
                name: "kairos-init",
                from,
                to,
            });
        }
        let (from, to) = self.kubernetes_version().zip(other.kubernetes_version())?;
        let is_newer = self.kubernetes_distribution() == other.kubernetes_distribution()
            && from.is_newer_build_than(to);
        is_newer.then_some(Downgrade {
            name: "Kubernetes",
            from,
            to,
        })
    }

    /// Returns the CPU architecture as Kubernetes names it.
    pub fn architecture(&self) -> Option<&str> {
        let architecture = self.value("TARGETARCH").or_else(|| self.value("ARCH"))?;
        Some(match architecture {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        })
    }

    /// Returns the Linux distribution, such as `hadron` or `ubuntu-22-lts`.
    pub fn flavor(&self) -> Option<&str> {
        self.value("FLAVOR")
    }

    /// Returns the release of the Linux distribution, such as `24.04`.
    pub fn flavor_release(&self) -> Option<&str> {
        self.value("FLAVOR_RELEASE")
    }

    /// Returns the variant: `core` without Kubernetes, `standard` with it.
    pub fn variant(&self) -> Option<&str> {
        self.value("VARIANT")
    }

    /// Returns the hardware model, such as `generic` or `rpi4`.
    pub fn model(&self) -> Option<&str> {
        self.value("MODEL")
    }

    /// Returns `true` if the image was built with FIPS support.
    pub fn has_fips(&self) -> bool {
        self.value("FIPS") == Some("true")
    }

    /// Returns `true` if the image was built for Trusted Boot.
    pub fn is_for_trusted_boot(&self) -> bool {
        self.value("TRUSTED_BOOT") == Some("true")
    }
}

/// Returns the text before and after the `=` of a line.
fn split_assignment(line: &str) -> Option<(&str, &str)> {
    let line = line.trim_start_matches('\u{feff}').trim();
    match line.split_once([' ', '\t']) {
        Some(("export", rest)) => rest.trim_start().split_once('='),
        _ => line.split_once('='),
    }
}

/// Returns the key that a line assigns, and the value if it is a literal: a single word in which a
/// shell would neither expand nor execute anything.
fn assignment(line: &str) -> Option<(&str, Option<String>)> {
    let (key, source) = split_assignment(line)?;
    let words = shlex::split(&format!("{key}={source}")).unwrap_or_default();
    let value = match words.as_slice() {
        [word] => word.split_once('=').map(|(_, value)| value.to_owned()),
        _ => None,
    };
    Some((key, value.filter(|value| is_literal(source, value))))
}

/// Returns `true` if a shell would evaluate `source` to exactly `value`. shlex only removes quotes
/// and escapes.
fn is_literal(source: &str, value: &str) -> bool {
    const EXPANSIONS: [char; 2] = ['$', '`'];
    const OPERATORS: [char; 8] = [';', '&', '|', '<', '>', '(', ')', '\r'];
    match source.chars().next() {
        Some('\'') => true,
        Some('"') => {
            let unescaped = ["\\\\", "\\$", "\\`"]
                .iter()
                .fold(source.to_owned(), |text, pair| text.replace(pair, ""));
            !(value.contains(EXPANSIONS) && unescaped.contains(EXPANSIONS))
        }
        _ => !value.contains(EXPANSIONS) && !value.contains(OPERATORS),
    }
}

/// `tests/data/versions.yaml` of the node-agent has many more release files.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::root;

    fn system(kairos: &str, distribution: &str, kubernetes: &str) -> Release {
        Release::parse(&format!(
            "KAIROS_VERSION={kairos}\nKAIROS_SOFTWARE_VERSION_PREFIX={distribution}\n\
             KAIROS_SOFTWARE_VERSION={kubernetes}\n"
        ))
    }

    #[test]
    fn newer_kubernetes_overrides_kairos_version() {
        let image = system("v4.1.0", "k3s", "v1.36.4+k3s1");
        for (node, is_newer) in [
            (system("v4.1.0", "k3s", "v1.36.4+k3s1"), false),
            (system("v4.1.0-rc1", "k3s", "v1.36.4+k3s1"), false),
            (system("v4.10.0", "k3s", "v1.35.0+k3s1"), false),
            (system("v4.10.0", "k3s", "v1.36.4+k3s1"), true),
            (system("v4.0.0", "k3s", "v1.36.10+k3s1"), true),
            (system("v4.1.0", "k3s", "v1.36.4+k3s2"), true),
            (system("v4.1.0", "k0s", "v1.37.0+k0s.0"), false),
            (system("nightly", "", ""), false),
        ] {
            assert_eq!(node.downgrade_to(&image).is_some(), is_newer, "{node:?}");
        }
    }

    #[test]
    fn full_version_includes_kubernetes_build() {
        let [first, second] = ["v1.36.4+k3s1", "v1.36.4+k3s2"]
            .map(|kubernetes| system("v4.1.0", "k3s", kubernetes).full_version());
        assert_eq!(first.as_deref(), Some("v4.1.0-k3sv1.36.4+k3s1"));
        assert_ne!(first, second);
    }

    #[test]
    fn read_falls_back_to_file_without_version() {
        let (_directory, root) = root(&[
            ("etc/kairos-release", "KAIROS_MODEL=rpi4\n"),
            ("etc/os-release", "-> /usr/lib/os-release"),
            ("usr/lib/os-release", "ID=kairos\n"),
        ]);
        assert_eq!(Release::read(&root).unwrap().model(), Some("rpi4"));
    }

    #[test]
    fn only_literal_values_are_parsed() {
        for (source, expected) in [
            ("'$HOME; (x)'", Some("$HOME; (x)")),
            ("\"a (b); c\" # costs $5", Some("a (b); c")),
            ("\"\\\\$HOME\"", None),
            ("a&b", None),
            (" a", None),
            ("#a", Some("#a")),
        ] {
            let release = Release::parse(&format!("KAIROS_NAME={source}"));
            assert_eq!(release.assigned("NAME"), expected, "{source}");
        }
    }
}
