//! Validates and parses strings that become arguments of tools or lines of a Dockerfile.

use api_types::ImageReference;

/// Maximum length: a registry host, 255 for the path, 128 for the tag, and a digest.
const MAX_REFERENCE_LENGTH: usize = 1024;

/// Returns `true` if the text is only an image reference: without whitespace, quotes, `$` (which a
/// Dockerfile would replace) and a leading `-` (which a tool would read as a flag).
pub(crate) fn is_reference(text: &str) -> bool {
    let plain =
        |character: char| character.is_ascii_alphanumeric() || "._-/:@[]".contains(character);
    text.len() <= MAX_REFERENCE_LENGTH
        && text.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
        && text.ends_with(|last: char| last.is_ascii_alphanumeric() || last == '_')
        && text.chars().all(plain)
        && !text.contains("//")
        && text.split('/').rev().skip(1).all(has_port_or_no_colon)
}

/// Returns `true` if a part before the last `/` has no colon, or only one before a port. Other
/// colons are rejected, because tools would read `dir:/etc` as a local directory.
fn has_port_or_no_colon(part: &str) -> bool {
    part.ends_with(']')
        || part.rsplit_once(':').is_none_or(|(_, port)| {
            !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit())
        })
}

/// Returns the reference with its registry, which defaults to Docker Hub. Without a registry,
/// buildah would try to prompt for one and fail, and AuroraBoot would misread the tag in
/// `docker:27` or `dir:v1`.
pub(crate) fn with_registry(text: &str) -> String {
    match ImageReference::new(text).registry() {
        Some(_) => text.to_owned(),
        None if text.contains('/') => format!("docker.io/{text}"),
        None => format!("docker.io/library/{text}"),
    }
}

/// Returns `true` if kairos-init accepts the text as a version: a semantic one with one to three
/// numbers, with or without a leading `v`.
pub(crate) fn is_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (rest, build) = split(text, '+');
    let (numbers, pre_release) = split(rest, '-');
    let parts: Vec<&str> = numbers.split('.').collect();
    let number = |part: &&str| {
        (1..=9).contains(&part.len())
            && part.bytes().all(|byte| byte.is_ascii_digit())
            && (part.len() == 1 || !part.starts_with('0'))
    };
    let is_identifier = |word: &str| {
        !word.is_empty()
            && word
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let are_identifiers =
        |text: Option<&str>| text.is_none_or(|text| text.split('.').all(is_identifier));
    parts.len() <= 3
        && parts.iter().all(number)
        && are_identifiers(pre_release)
        && are_identifiers(build)
}

fn split(text: &str, at: char) -> (&str, Option<&str>) {
    match text.split_once(at) {
        Some((before, after)) => (before, Some(after)),
        None => (text, None),
    }
}

/// Returns `true` if the text is one word that neither a shell nor a tool interprets.
pub(crate) fn is_word(text: &str) -> bool {
    let plain = |character: char| character.is_ascii_alphanumeric() || "._+-".contains(character);
    text.chars().all(plain) && text.starts_with(|first: char| first.is_ascii_alphanumeric())
}

/// Parses a size such as `10G` or `16Gi`, or a bare number of MiB. Returns MiB, rounded up, as
/// AuroraBoot needs them.
pub(crate) fn mebibytes(text: &str) -> Option<u64> {
    const MEBIBYTE: u128 = 1 << 20;
    // 64 TiB. AuroraBoot counts MiB in 32 bits.
    const MAX_MEBIBYTES: u64 = 64 << 20;
    let unit = text.trim_start_matches(|digit: char| digit.is_ascii_digit());
    let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
    let bytes_per_unit = match unit {
        "" | "Mi" => MEBIBYTE,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => return None,
    };
    let size = u64::try_from((u128::from(number) * bytes_per_unit).div_ceil(MEBIBYTE)).ok()?;
    (1..=MAX_MEBIBYTES).contains(&size).then_some(size)
}

/// Returns the value of a key such as `KAIROS_VERSION` in the text of a release file.
pub(crate) fn in_release_text(text: &str, key: &str) -> Option<String> {
    let line = |line: &'_ str| {
        line.trim()
            .strip_prefix(key)?
            .strip_prefix('=')
            .map(str::to_owned)
    };
    let value = text.lines().filter_map(line).next_back()?;
    Some(value.trim().trim_matches(['"', '\'']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_references_get_their_registry() {
        for (text, whole) in [
            ("debian", "docker.io/library/debian"),
            ("docker:27", "docker.io/library/docker:27"),
            ("opensuse/leap:15.6", "docker.io/opensuse/leap:15.6"),
            ("quay.io/kairos/a:b-1", "quay.io/kairos/a:b-1"),
            (
                "localhost:5000/a_b/c@sha256:01",
                "localhost:5000/a_b/c@sha256:01",
            ),
            ("[::1]:5000/a", "[::1]:5000/a"),
        ] {
            assert!(is_reference(text), "{text}");
            assert_eq!(with_registry(text), whole);
        }
    }

    #[test]
    fn ambiguous_references_are_rejected() {
        for text in [
            "",
            "--insecure",
            "a b",
            "a\nRUN rm -rf /",
            "${BASE}:v1",
            "a;b",
            "docker://a",
            "dir:/etc",
            "dir:registry-auth/config.json",
            "oci-archive:a/b:c",
            "a'b",
            "a\"b",
            "é",
            "a:v1+k3s1",
        ] {
            assert!(!is_reference(text), "{text:?}");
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
            "v3.6.0-beta1+k3sv1.33.1-k3s1",
        ] {
            assert!(is_version(text), "{text}");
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
            assert!(!is_version(text), "{text}");
        }
    }

    #[test]
    fn sizes_round_up_to_mebibytes() {
        for (text, expected) in [
            ("16000", 16_000),
            ("1M", 1),
            ("10G", 9_537),
            ("16Gi", 16_384),
            ("1T", 953_675),
        ] {
            assert_eq!(mebibytes(text), Some(expected), "{text}");
        }
        for text in [
            "",
            "G",
            "16g",
            "1.5G",
            "-1",
            "0",
            "16 Gi",
            "16Gi; reboot",
            "99999999999999999999",
            "999999T",
        ] {
            assert_eq!(mebibytes(text), None, "{text}");
        }
    }

    #[test]
    fn release_value_may_be_quoted() {
        for text in [
            "A=b\nKAIROS_VERSION=\"v3.6.0\"\n",
            "KAIROS_VERSION=v3.6.0",
            "KAIROS_VERSION='v3.6.0'",
        ] {
            assert_eq!(
                in_release_text(text, "KAIROS_VERSION").as_deref(),
                Some("v3.6.0")
            );
        }
        assert_eq!(in_release_text("KAIROS_NAME=x", "KAIROS_VERSION"), None);
    }
}
