//! Compares versions. A version that is not semver is only equal or different, never newer.

pub mod tag;

use std::fmt;

/// A version string from a release file. Equality is exact, including build metadata such as
/// `+k3s1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version<'a>(pub &'a str);

impl<'a> Version<'a> {
    fn semver(self) -> Option<semver::Version> {
        self.0.strip_prefix('v').unwrap_or(self.0).parse().ok()
    }

    /// Compares two values of `KAIROS_VERSION`, which is free text. Only plain X.Y.Z versions with
    /// the same X are ordered, because a suffix may mean a build before or after its release, and
    /// users' own images start again at 1.0.0.
    pub fn is_newer_than(self, other: Self) -> bool {
        let plain = |version: Self| {
            version
                .semver()
                .filter(|semver| semver.pre.is_empty() && semver.build.is_empty())
        };
        plain(self)
            .zip(plain(other))
            .is_some_and(|(own, other)| own.major == other.major && own > other)
    }

    /// Compares versions of Kubernetes as semver. Build metadata breaks a tie, because
    /// distributions number their builds there: `+k3s2` follows `+k3s1`.
    pub fn is_newer_build_than(self, other: Self) -> bool {
        self.semver()
            .zip(other.semver())
            .is_some_and(|(own, other)| own > other)
    }

    /// Compares versions of kairos-init as kairos-agent does. They come from `git describe`, so
    /// `v4.4.0-2-gabc` and `v4.4.0+2.gabc` are two commits after `v4.4.0`, not a pre-release.
    pub fn is_newer_commit_than(self, other: Self) -> bool {
        self.described().zip(other.described()).is_some_and(
            |((own, own_commits), (other, other_commits))| {
                let by_tag = own.cmp_precedence(&other);
                by_tag.then(own_commits.cmp(&other_commits)).is_gt()
            },
        )
    }

    /// Returns `true` if kairos-agent can compare this version. It needs one to three numbers.
    pub fn is_comparable(self) -> bool {
        self.numbers()
            .splitn(3, '.')
            .all(|number| number.parse::<u64>().is_ok())
    }

    /// Returns `true` if kairos-init accepts this version: a semantic one with up to 3 numbers.
    pub fn is_well_formed(self) -> bool {
        let numbers = self.numbers();
        let zeros = ".0".repeat(2_usize.saturating_sub(numbers.matches('.').count()));
        // Unlike semver, kairos-init allows a leading zero in a pre-release, as in `-2026.07`.
        let (_, suffix) = self.0.split_once(numbers).unwrap_or_default();
        let suffix = suffix.replace(".0", ".1").replace("-0", "-1");
        semver::Version::parse(&format!("{numbers}{zeros}{suffix}")).is_ok()
    }

    /// Returns the version without its `v` and its suffix: `1.36.4` for `v1.36.4+k3s1`.
    pub fn numbers(self) -> &'a str {
        let version = self.0.strip_prefix('v').unwrap_or(self.0);
        version.split(['-', '+']).next().unwrap_or_default()
    }

    /// Returns the tag, and the number of commits after it.
    fn described(self) -> Option<(semver::Version, u32)> {
        let clean = self.0.strip_suffix("-dirty").unwrap_or(self.0);
        let after_tag =
            [("-g", '-'), (".g", '+')]
                .into_iter()
                .find_map(|(before_hash, before_count)| {
                    let (rest, hash) = clean.rsplit_once(before_hash)?;
                    let (tag, commits) = rest.rsplit_once(before_count)?;
                    let is_hash = hash.bytes().all(|byte| byte.is_ascii_hexdigit());
                    is_hash.then_some((tag, commits.parse().ok()?))
                });
        let (tag, commits) = after_tag.unwrap_or((self.0, 0));
        Some((Version(tag).semver()?, commits))
    }
}

impl fmt::Display for Version<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// The minor version of Kubernetes 1.x, on which the version skew policy is based.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KubernetesMinor(pub u16);

impl KubernetesMinor {
    /// Returns 36 for `v1.36.4+k3s1` and `1.36`.
    pub fn parse(version: &str) -> Option<Self> {
        let rest = version.trim_start_matches('v').strip_prefix("1.")?;
        rest.split(|character: char| !character.is_ascii_digit())
            .next()?
            .parse()
            .ok()
            .map(Self)
    }

    /// Returns the version that is this many minor versions older or, if positive, newer.
    #[must_use]
    pub fn offset(self, versions: i16) -> Self {
        Self(self.0.saturating_add_signed(versions))
    }
}

impl fmt::Display for KubernetesMinor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1.{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that each version is newer than exactly those before it.
    fn assert_ascending(
        versions: &[&'static str],
        is_newer: fn(Version<'static>, Version<'static>) -> bool,
    ) {
        for (index, own) in versions.iter().enumerate() {
            for (other_index, other) in versions.iter().enumerate() {
                let found = is_newer(Version(own), Version(other));
                assert_eq!(found, index > other_index, "{own} and {other}");
            }
        }
    }

    #[test]
    fn plain_versions_with_same_major_are_ordered() {
        let versions = ["v4.0.9", "v4.1.0", "4.2.0", "v4.10.0"];
        assert_ascending(&versions, Version::is_newer_than);
    }

    #[test]
    fn other_versions_are_unordered() {
        for odd in [
            "v5",
            "v5.1",
            "nightly",
            "20261225",
            "v5.0.0",
            "v4.2.0-rc1",
            "v4.2.0+a",
        ]
        .map(Version)
        {
            assert!(!odd.is_newer_than(Version("v4.1.0")), "{odd}");
            assert!(!Version("v4.9.0").is_newer_than(odd), "{odd}");
        }
    }

    #[test]
    fn build_metadata_orders_only_kubernetes_builds() {
        let versions = ["v1.36.4+k3s1", "v1.36.4+k3s2", "v1.36.10+k3s1"];
        assert_ascending(&versions, Version::is_newer_build_than);
        assert!(!Version("v4.1.0+b").is_newer_than(Version("v4.1.0+a")));
    }

    #[test]
    fn kairos_init_commits_follow_their_tag() {
        let versions = [
            "v0.17.3",
            "v4.4.0-rc1",
            "v4.4.0",
            "v4.4.0-2-g8c24a22",
            "v4.4.0+3.gabc-dirty",
            "v4.4.0-10-g1",
            "v4.4.1",
        ];
        assert_ascending(&versions, Version::is_newer_commit_than);
    }

    #[test]
    fn only_kubernetes_1_has_minor_version() {
        for (text, minor) in [
            ("v1.36.4+k3s1", Some(36)),
            ("1.9", Some(9)),
            ("v1", None),
            ("v2.1", None),
        ] {
            assert_eq!(
                KubernetesMinor::parse(text),
                minor.map(KubernetesMinor),
                "{text}"
            );
        }
    }

    #[test]
    fn version_syntax_matches_kairos_init() {
        for text in [
            "v3.6.0",
            "3.6",
            "3",
            "v3.6.0+k3s1",
            "v3.6.0-rc.1",
            "1.0.0-2026.07",
            "v3.6.0-beta1+k3sv1.33.1-k3s1",
        ] {
            assert!(Version(text).is_well_formed(), "{text}");
        }
        for text in [
            "",
            "latest",
            "v",
            "v3.x",
            "3.6.0.1",
            "v3.06.0",
            "3..0",
            "v3.6.0-",
            "v3.6.0 -x",
            "v3.6.0\n",
        ] {
            assert!(!Version(text).is_well_formed(), "{text}");
        }
    }
}
