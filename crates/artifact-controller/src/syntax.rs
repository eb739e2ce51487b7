//! Validates and parses strings that become arguments of tools or lines of a Dockerfile.

use api_types::ImageReference;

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

/// Returns `true` if the text is one word that neither a shell nor a tool interprets.
pub(crate) fn is_word(text: &str) -> bool {
    let plain = |character: char| character.is_ascii_alphanumeric() || "._+-".contains(character);
    text.chars().all(plain) && text.starts_with(|first: char| first.is_ascii_alphanumeric())
}

/// Parses a size such as `10G`, `16Gi` or `1.5 TiB`, or a bare number of MiB. Returns MiB, rounded
/// up, as AuroraBoot needs them.
pub(crate) fn mebibytes(text: &str) -> Option<u64> {
    const MEBIBYTE: u128 = 1 << 20;
    // 64 TiB. AuroraBoot counts MiB in 32 bits.
    const MAX_MEBIBYTES: u64 = 64 << 20;
    let unit = text.trim_start_matches(|digit: char| digit.is_ascii_digit() || digit == '.');
    let number = text.strip_suffix(unit)?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u64.checked_pow(fraction.len().try_into().ok()?)?;
    let bytes_per_unit = match unit.trim_start().to_ascii_uppercase().as_str() {
        "" | "MI" | "MIB" => MEBIBYTE,
        "M" | "MB" => 1_000_000,
        "G" | "GB" => 1_000_000_000,
        "T" | "TB" => 1_000_000_000_000,
        "GI" | "GIB" => 1 << 30,
        "TI" | "TIB" => 1 << 40,
        _ => return None,
    };
    let size = (u128::from(digits) * bytes_per_unit).div_ceil(MEBIBYTE * u128::from(scale));
    let size = u64::try_from(size).ok()?;
    (1..=MAX_MEBIBYTES).contains(&size).then_some(size)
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
            ("localhost:5000/a_b/c", "localhost:5000/a_b/c"),
            ("[::1]:5000/a", "[::1]:5000/a"),
        ] {
            assert!(operator_runtime::names::is_image_reference(text), "{text}");
            assert_eq!(with_registry(text), whole);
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
            ("16GiB", 16_384),
            ("16 Gi", 16_384),
            ("10gb", 9_537),
            ("1.5Gi", 1_536),
        ] {
            assert_eq!(mebibytes(text), Some(expected), "{text}");
        }
        for text in [
            "",
            "G",
            "16B",
            "1,5G",
            "1.5.0G",
            "-1",
            "0",
            "16Gi; reboot",
            "99999999999999999999",
            "999999T",
        ] {
            assert_eq!(mebibytes(text), None, "{text}");
        }
    }
}
