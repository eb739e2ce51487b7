//! Derives names from other names: short hashes, and truncated strings that remain distinct. Pure
//! functions.

use std::net::Ipv6Addr;

use oci_spec::distribution::Reference;
use sha2::{Digest, Sha256};

/// 40 bits, enough to distinguish the objects of one namespace.
const SHORT_HASH_LENGTH: usize = 10;

/// Returns the first ten hexadecimal digits of the SHA-256 of the parts. The length of each part is
/// hashed too, so `["a", "bc"]` and `["ab", "c"]` differ.
pub fn short_hash(parts: &[&str]) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update(u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
        hasher.update(part.as_bytes());
    }
    let mut hash = hex::encode(hasher.finalize());
    hash.truncate(SHORT_HASH_LENGTH);
    hash
}

/// Returns the string if it fits into `max` bytes (at least 12), otherwise a prefix, a `-` and its
/// short hash. A valid DNS label, DNS subdomain or label value stays valid.
pub fn cut_with_hash(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    let hash = short_hash(&[text]);
    let end = max.saturating_sub(SHORT_HASH_LENGTH + 1);
    let head = text[..text.floor_char_boundary(end)].trim_end_matches(['-', '.', '_']);
    format!("{head}-{hash}")
}

/// Truncates a message to at most `max` bytes at a character boundary, and appends `…`, which takes
/// three of those bytes.
pub fn truncate(text: &str, max: usize) -> String {
    const MARK: &str = "…";
    if text.len() <= max {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(max.saturating_sub(MARK.len()));
    format!("{}{MARK}", &text[..end])
}

/// Returns `true` if the text is safe to use as an object name in the path of a request. Check
/// every name that other clients can write, such as one in an annotation, a status or a Lease,
/// because `/` or `?` in it would change the request. In an advised command, a leading `-` would
/// make it a flag.
pub fn is_object_name(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    !text.is_empty() && !text.starts_with(['.', '-']) && text.bytes().all(is_plain)
}

/// Returns `true` if the text is an image reference. Such text has nothing that a shell, a
/// Dockerfile or a tool would interpret, apart from the brackets of an IPv6 address.
pub fn is_image_reference(text: &str) -> bool {
    // oci-spec knows no IPv6 addresses, and allows any letter in a tag.
    let name = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) if host.parse::<Ipv6Addr>().is_ok() && rest.contains('/') => {
            format!("0.0{rest}")
        }
        _ => text.to_owned(),
    };
    name.is_ascii() && name.parse::<Reference>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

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
            "a:é",
            "r.io/Team/a",
            "a@sha256:01",
            "[$(a)]/b",
            "a:v1+k3s1",
        ] {
            assert!(!is_image_reference(text), "{text:?}");
        }
    }

    #[test]
    fn object_name_is_no_flag() {
        assert!(!is_object_name("-sserver.example.com"));
    }

    #[test]
    fn object_name_rejects_path_characters() {
        for name in ["a", "node-1.example.com", "0"] {
            assert!(is_object_name(name), "{name}");
        }
        for text in [
            "",
            "..",
            "a/b",
            "a/../../secrets/b",
            "a?watch=true",
            "a%2Fb",
            "a b",
            "a\nb",
            "é",
        ] {
            assert!(!is_object_name(text), "{text:?}");
        }
    }

    #[test]
    fn hash_depends_on_part_boundaries() {
        assert_ne!(short_hash(&["a", "bc"]), short_hash(&["ab", "c"]));
        assert_ne!(short_hash(&["a", ""]), short_hash(&["a"]));
    }

    #[test]
    fn hash_is_stable_across_releases() {
        // Names of running objects contain the hash. Another value would start work twice.
        assert_eq!(short_hash(&["kairos", "node-1"]), "bde0946757");
    }

    #[test]
    fn short_text_is_unchanged() {
        assert_eq!(cut_with_hash("node-1.example", 14), "node-1.example");
    }

    #[test]
    fn cut_drops_trailing_punctuation() {
        let cut = cut_with_hash("abc.-_defghijklmnopq", 17);
        assert_eq!(
            cut,
            format!("abc-{}", short_hash(&["abc.-_defghijklmnopq"]))
        );
    }

    #[test]
    fn cut_texts_with_same_prefix_differ() {
        let first = "a".repeat(70) + "1";
        let second = "a".repeat(70) + "2";
        assert_ne!(cut_with_hash(&first, 63), cut_with_hash(&second, 63));
    }

    #[test]
    fn truncate_appends_ellipsis() {
        assert_eq!(truncate("häuser", 5), "h…");
        assert_eq!(truncate("häuser", 7), "häuser");
    }

    proptest! {
        #[test]
        fn cut_label_stays_valid(text in "[a-z0-9]([-a-z0-9._]{0,120}[a-z0-9])?", max in 12_usize..100) {
            let cut = cut_with_hash(&text, max);
            prop_assert!(cut.len() <= max);
            prop_assert!(cut.starts_with(|c: char| c.is_ascii_alphanumeric()));
            prop_assert!(cut.ends_with(|c: char| c.is_ascii_alphanumeric()));
        }

        #[test]
        fn cutting_never_panics(text in ".{0,80}", max in 12_usize..90) {
            prop_assert!(cut_with_hash(&text, max).len() <= max);
            prop_assert!(truncate(&text, max).len() <= max);
        }
    }
}
