//! Finds the version in a tag of any form. Pure.
//!
//! Those who build their own image tag it as they like: `1.4.2`, `2026.07.2`, `v4.7.0-k3s-v1.34.8`,
//! or as the factory workflow of Kairos does, `24.04-standard-amd64-generic-v1.0.0-uki`. A tag is
//! therefore split into its numbers and a *pattern*, which is the remaining text. For example,
//! `v1.4.2-k3s-v1.34.8-gpu` has the pattern `v{version}-k3s-v{kubernetes}-gpu`. Only tags with the
//! same pattern are releases of the same image, which excludes other architectures, other variants
//! and release candidates without a list of their names.
//!
//! That does not work if the pattern changes with each build, because it contains a commit or a
//! build number. No later tag would ever match, and updates would stop unnoticed. Such a tag is
//! [`Reading::Unordered`].

use std::fmt;
use std::ops::Range;

/// The words that precede the Kubernetes version.
const KUBERNETES_NAMES: [&str; 6] = ["k3s", "k0s", "rke2", "k8s", "kubeadm", "kubernetes"];
/// What separates the Kubernetes version from the build number of its distribution.
const BUILD_PREFIXES: [&str; 3] = ["-k3s", "-k0s.", "-rke2r"];
/// Kairos has no image with an older minor version, so `k3s-1.4.2` is the image's own version.
const MIN_KUBERNETES_MINOR: u64 = 20;
/// The words whose number names hardware, and not a version: `rpi5` does not succeed `rpi4`.
const HARDWARE: [&str; 2] = ["rpi", "arm"];
const PRERELEASES: [&str; 3] = ["rc", "alpha", "beta"];
/// The shortest abbreviation that Git uses for a commit by default.
const MIN_COMMIT_LENGTH: usize = 7;
const SEPARATORS: [char; 3] = ['-', '.', '_'];
const VERSION: &str = "{version}";
/// A major version from here on is a year, or a date.
const FIRST_YEAR: u64 = 2000;

/// The numeric components of a version, for comparison.
pub type Numbers = Vec<u64>;

/// The versions in the tag of an image, ordered by the image's own and then by Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    /// X.Y.Z. In a published image, this is the Kairos version.
    pub kairos: Numbers,
    /// As many components as the tag has, of X.Y.Z and the build number of the distribution.
    pub kubernetes: Numbers,
}

impl Release {
    /// Returns the major version of the image, or `None` if its version starts with a year.
    pub fn major(&self) -> Option<u64> {
        self.kairos
            .first()
            .copied()
            .filter(|major| *major < FIRST_YEAR)
    }

    /// Returns the minor version of Kubernetes, if the tag has one.
    pub fn minor(&self) -> Option<u64> {
        self.kubernetes.get(1).copied()
    }

    /// Returns `true` if both releases have the versions that an unattended upgrade keeps.
    pub fn is_in_series_of(&self, other: &Self) -> bool {
        (self.major(), self.minor()) == (other.major(), other.minor())
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [major, minor, patch] = self.kairos[..] {
            write!(formatter, "version {major}.{minor}.{patch}")?;
        }
        if let [major, minor, patch, ..] = self.kubernetes[..] {
            write!(formatter, " with Kubernetes {major}.{minor}.{patch}")?;
        }
        Ok(())
    }
}

/// What a tag says about the tags that follow it.
#[derive(Debug, PartialEq, Eq)]
pub enum Reading {
    /// The tag has a version X.Y.Z.
    Version(VersionTag),
    /// The tag may name another image later, as `stable` and `1.4` do.
    Moving,
    /// The tag has a commit, a date or a build number.
    Unordered,
}

/// A tag with a version X.Y.Z.
#[derive(Debug, PartialEq, Eq)]
pub struct VersionTag {
    /// The tag with placeholders for its numbers, and without a suffix such as `-rc1`.
    pub pattern: String,
    /// If the tag has only the Kubernetes version, that is also the version of the image.
    pub release: Release,
    /// Whether the tag is that of a release candidate, an alpha or a beta.
    pub is_prerelease: bool,
}

impl VersionTag {
    /// Returns the pattern without what a publisher may change from one release to the next: the
    /// `v` before the version, and the numbers that end a word, as in `cuda12.1` or `fedora-41`.
    pub fn outline(&self) -> String {
        let pattern = self.pattern.replace("v{version}", VERSION);
        let words: Vec<&str> = pattern
            .split(SEPARATORS)
            .map(|word| {
                if HARDWARE.iter().any(|name| word.starts_with(name)) {
                    word
                } else {
                    word.trim_end_matches(|letter: char| letter.is_ascii_digit())
                }
            })
            .filter(|word| !word.is_empty())
            .collect();
        words.join("-")
    }
}

/// Two or more numbers with dots between them, and their place in a tag.
struct Dotted {
    range: Range<usize>,
    parts: Numbers,
}

/// Reads a tag. If it has several versions besides that of Kubernetes, the image's own is the first
/// one after `standard` or `core`, or else the first one with a `v`, or else the first one.
pub fn read(tag: &str) -> Reading {
    let numbers = dotted_numbers(tag);
    let versions = || numbers.iter().filter(|number| number.parts.len() == 3);
    let kubernetes = versions()
        .filter(|number| number.parts[0] == 1 && number.parts[1] >= MIN_KUBERNETES_MINOR)
        .find(|number| follows_kubernetes_name(tag, number) || build_number(tag, number).is_some());
    let variant = variant_start(tag).unwrap_or(0);
    let own = versions()
        .filter(|number| kubernetes.is_none_or(|kubernetes| kubernetes.range != number.range))
        .min_by_key(|number| {
            let has_v = tag[..number.range.start].ends_with('v');
            (number.range.start < variant, !has_v)
        });
    let Some(version) = own.or(kubernetes) else {
        let has_build_number = numbers.iter().any(|number| number.parts.len() > 3);
        return if has_build_number || names_one_build(tag) {
            Reading::Unordered
        } else {
            Reading::Moving
        };
    };

    let mut release = Release {
        kairos: version.parts.clone(),
        kubernetes: Vec::new(),
    };
    let mut placeholders = Vec::new();
    let mut is_prerelease = false;
    if let Some(own) = own {
        let suffix = prerelease_length(&tag[own.range.end..]);
        is_prerelease = suffix.is_some();
        let end = own.range.end + suffix.unwrap_or(0);
        placeholders.push((own.range.start..end, VERSION));
        // Hadron is made for Kairos, so its version changes with the releases of the image.
        let hadron = 1..variant;
        if tag.starts_with('v')
            && own.range != hadron
            && versions().any(|found| found.range == hadron)
        {
            placeholders.push((hadron, "{hadron}"));
        }
    }
    if let Some(kubernetes) = kubernetes {
        release.kubernetes.clone_from(&kubernetes.parts);
        placeholders.push((kubernetes.range.clone(), "{kubernetes}"));
        if let Some((range, build)) = build_number(tag, kubernetes) {
            release.kubernetes.push(build);
            placeholders.push((range, "{build}"));
        }
    }
    let pattern = replace(tag, placeholders);
    if names_one_build(&pattern) {
        return Reading::Unordered;
    }
    Reading::Version(VersionTag {
        pattern,
        release,
        is_prerelease,
    })
}

/// Returns the version in a tag, unless it has none or is a pre-release.
pub fn final_version(tag: &str) -> Option<VersionTag> {
    match read(tag) {
        Reading::Version(found) if !found.is_prerelease => Some(found),
        Reading::Version(_) | Reading::Moving | Reading::Unordered => None,
    }
}

/// Returns the numbers of a tag that is only a version, such as `v4.7.0`.
pub fn plain_version(tag: &str) -> Option<Numbers> {
    let found = final_version(tag)?;
    (found.pattern == "v{version}").then_some(found.release.kairos)
}

/// Returns the version as it is written in a tag of Kairos' form, with a suffix such as `-rc1`.
pub fn kairos_version(tag: &str) -> Option<&str> {
    let rest = &tag[variant_start(tag)?..];
    let version = dotted_numbers(rest).iter().find_map(|number| {
        let before = rest[..number.range.start].strip_suffix("-v")?;
        Some(&rest[before.len() + 1..])
    })?;
    let ends = KUBERNETES_NAMES.map(|name| version.find(&format!("-{name}")));
    Some(&version[..ends.into_iter().flatten().min().unwrap_or(version.len())])
}

/// Returns the position of `-standard-ARCHITECTURE` or `-core-ARCHITECTURE` in a tag, as Kairos and
/// its factory workflow write them.
pub fn variant_start(tag: &str) -> Option<usize> {
    ["-standard-", "-core-"].iter().find_map(|variant| {
        let (before, after) = tag.split_once(variant)?;
        let architecture = after.split('-').next()?;
        ["amd64", "arm64", "riscv64"]
            .contains(&architecture)
            .then_some(before.len())
    })
}

fn dotted_numbers(text: &str) -> Vec<Dotted> {
    let mut found = Vec::new();
    let mut position = 0;
    while let Some(offset) = text[position..].find(|letter: char| letter.is_ascii_digit()) {
        let start = position + offset;
        position = start + digits(&text[start..]);
        while let Some(length @ 1..) = text[position..].strip_prefix('.').map(digits) {
            position += 1 + length;
        }
        let parts: Option<Numbers> = text[start..position]
            .split('.')
            .map(|part| part.parse().ok())
            .collect();
        if let Some(parts) = parts.filter(|parts| parts.len() > 1) {
            let range = start..position;
            found.push(Dotted { range, parts });
        }
    }
    found
}

/// Returns the number of digits with which a text starts.
fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

fn follows_kubernetes_name(tag: &str, number: &Dotted) -> bool {
    let before = tag[..number.range.start]
        .trim_end_matches('v')
        .trim_end_matches(SEPARATORS);
    KUBERNETES_NAMES.iter().any(|name| before.ends_with(name))
}

/// Returns the place and the value of the last number in a version such as `1.34.8-k3s1`.
fn build_number(tag: &str, number: &Dotted) -> Option<(Range<usize>, u64)> {
    let after = &tag[number.range.end..];
    let rest = BUILD_PREFIXES
        .iter()
        .find_map(|prefix| after.strip_prefix(prefix))?;
    let (build, rest) = rest.split_at(digits(rest));
    // In `1.30.0-k3s1.34.8`, another version follows.
    if rest.starts_with('.') {
        return None;
    }
    let end = tag.len() - rest.len();
    Some((end - build.len()..end, build.parse().ok()?))
}

/// Returns the length of a suffix such as `-rc1` or `-beta.2`, if the text starts with one.
fn prerelease_length(text: &str) -> Option<usize> {
    let word = text.trim_start_matches(SEPARATORS);
    let mut rest = PRERELEASES
        .iter()
        .find_map(|name| word.strip_prefix(name))?;
    let number = rest.trim_start_matches(SEPARATORS);
    if digits(number) > 0 {
        rest = &number[digits(number)..];
    }
    (rest.is_empty() || rest.starts_with(SEPARATORS)).then_some(text.len() - rest.len())
}

/// Returns `true` if a tag or a pattern has a commit, a date, or a build number.
fn names_one_build(text: &str) -> bool {
    let is_number = |word: &str| !word.is_empty() && digits(word) == word.len();
    // This also matches a date such as 20260701. `git describe` puts a `g` before the commit.
    let is_commit = |word: &&str| {
        let hash = word.strip_prefix('g').unwrap_or(word);
        *word == "dirty"
            || hash.len() >= MIN_COMMIT_LENGTH
                && hash.bytes().all(|letter| letter.is_ascii_hexdigit())
                && hash.bytes().any(|letter| letter.is_ascii_digit())
    };
    let is_date = |words: &[&str]| {
        words.iter().all(|word| is_number(word))
            && words.iter().map(|word| word.len()).eq([4, 2, 2])
    };
    let is_build_number = |suffix: &str| {
        let word = suffix.trim_start_matches(SEPARATORS);
        let number = ["build", "r"]
            .iter()
            .find_map(|name| word.strip_prefix(name))
            .unwrap_or(word)
            .trim_start_matches(SEPARATORS);
        number.split(['-', '_']).next().is_some_and(is_number)
    };
    let words: Vec<&str> = text.split(SEPARATORS).collect();
    words.iter().any(is_commit)
        || words.windows(3).any(is_date)
        || words
            .windows(2)
            .any(|pair| pair[0] == "build" && is_number(pair[1]))
        || text
            .split_once(VERSION)
            .is_some_and(|(_, suffix)| is_build_number(suffix))
}

/// Replaces parts of a text. A part that overlaps an earlier one is ignored.
fn replace(text: &str, mut parts: Vec<(Range<usize>, &str)>) -> String {
    parts.sort_by_key(|(range, _)| range.start);
    let mut replaced = String::new();
    let mut position = 0;
    for (range, replacement) in parts {
        if let Some(kept) = text.get(position..range.start) {
            replaced.extend([kept, replacement]);
            position = range.end;
        }
    }
    replaced + &text[position..]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::seeded;

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn any_tag_is_read(
            tag in "([0-9]{1,21}|1\\.34\\.8|[-._v]|-k3s|-k0s\\.|rc|-core-amd64|é){0,12}",
        ) {
            if let Reading::Version(found) = read(&tag) {
                prop_assert_eq!(found.release.kairos.len(), 3);
            }
        }

        #[test]
        fn tags_are_ordered_by_their_numbers(
            [one, other] in any::<[[u16; 3]; 2]>(),
            suffix in "(-gpu|-k3s-v1\\.34\\.8)?",
        ) {
            let release = |[major, minor, patch]: [u16; 3]| {
                match read(&format!("v{major}.{minor:02}.{patch}{suffix}")) {
                    Reading::Version(found) => found.release,
                    other => panic!("{other:?}"),
                }
            };
            prop_assert_eq!(release(one).cmp(&release(other)), one.cmp(&other));
        }
    }

    /// The forms come from the Kairos factory workflow and guides, from Spectro Cloud's provider
    /// images, from public home labs, and from docs/images.md.
    #[test]
    fn published_forms_have_version_and_pattern() {
        let table = "
            1.4.2 | 1.4.2 | | {version}
            v0.0.4 | 0.0.4 | | v{version}
            2026.07.2 | 2026.7.2 | | {version}
            9.20250911.1 | 9.20250911.1 | | {version}
            1.4.2-24.04-rpi4 | 1.4.2 | | {version}-24.04-rpi4
            1.4.2-nvidia-550.54.14 | 1.4.2 | | {version}-nvidia-550.54.14
            1.4.2-rocky-9 | 1.4.2 | | {version}-rocky-9
            1.4.2-dev | 1.4.2 | | {version}-dev
            k3s-1.4.2 | 1.4.2 | | k3s-{version}
            ubuntu-24.04.1-v1.2.3 | 1.2.3 | | ubuntu-24.04.1-v{version}
            v4.7.0-k3s-v1.34.8 | 4.7.0 | 1.34.8 | v{version}-k3s-v{kubernetes}
            1.30.0-k3s1.34.8 | 1.30.0 | 1.34.8 | {version}-k3s{kubernetes}
            k3s-1.28.2-v4.4.4-demo | 4.4.4 | 1.28.2 | k3s-{kubernetes}-v{version}-demo
            v1.34.8-rke2r2 | 1.34.8 | 1.34.8.2 | v{kubernetes}-rke2r{build}
            v1.0.0-v1.36.4-k0s.0 | 1.0.0 | 1.36.4.0 | v{version}-v{kubernetes}-k0s.{build}
            v1.2.3-standard-amd64-generic | 1.2.3 | | v{version}-standard-amd64-generic
            24.04-standard-amd64-generic-v1.0.0 | 1.0.0 | | 24.04-standard-amd64-generic-v{version}
            3.21.3-core-arm64-rpi4-1.0.0 | 1.0.0 | | 3.21.3-core-arm64-rpi4-{version}
            v0.6.3-core-amd64-generic-v4.7.0 | 4.7.0 | | v{hadron}-core-amd64-generic-v{version}
            9-standard-amd64-generic-v0.5.20-k3sv1.33.4-k3s1-uki | 0.5.20 | 1.33.4.1 | \
                9-standard-amd64-generic-v{version}-k3sv{kubernetes}-k3s{build}-uki";
        let dotted = |version: &Numbers| {
            let parts: Vec<String> = version.iter().map(u64::to_string).collect();
            parts.join(".")
        };
        for row in table.trim().lines() {
            let cells: Vec<&str> = row.split('|').map(str::trim).collect();
            let Reading::Version(tag) = read(cells[0]) else {
                panic!("{row}")
            };
            let release = &tag.release;
            let found = [
                dotted(&release.kairos),
                dotted(&release.kubernetes),
                tag.pattern,
            ];
            assert_eq!(found, cells[1..]);
            assert!(!tag.is_prerelease, "{row}");
        }
    }

    #[test]
    fn prerelease_has_pattern_of_its_release() {
        for suffix in ["-rc1", "-rc.2", "rc3", "-alpha.123", "-beta", "_beta-1"] {
            let Reading::Version(tag) = read(&format!("v1.5.0{suffix}-gpu")) else {
                panic!("{suffix}")
            };
            assert_eq!((&*tag.pattern, tag.is_prerelease), ("v{version}-gpu", true));
        }
        assert!(matches!(read("1.5.0-rcade"), Reading::Version(tag) if !tag.is_prerelease));
    }

    #[test]
    fn tags_without_version_move() {
        for tag in [
            "stable",
            "latest",
            "1.4",
            "v1",
            "24.04",
            "24h",
            "k3s-1.34",
            "core-amd64",
        ] {
            assert_eq!(read(tag), Reading::Moving, "{tag}");
        }
    }

    #[test]
    fn tags_of_single_builds_have_no_order() {
        for tag in [
            "v3.5.0-23-g94fe1d98",
            "24.04-standard-amd64-generic-v0.0.0-39d55d3-uki",
            "v1.2.0-dirty",
            "sha-39d55d3",
            "20250911.1",
            "nightly-2026-07-01",
            "1.4.2-20260701",
            "1.4.2-3",
            "1.4.2-r3-gpu",
            "1.4.2-build.17",
            "1.4.2.5",
        ] {
            assert_eq!(read(tag), Reading::Unordered, "{tag}");
        }
    }
}
