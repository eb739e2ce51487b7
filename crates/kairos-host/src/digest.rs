//! The digest of the container image from which a system was installed.
//!
//! It is a file of the system itself, so it follows the system through a fallback or a rollback,
//! and a system that was installed by other means has none.

use std::fs;
use std::io::ErrorKind;

use anyhow::Context as _;

use crate::root::HostRoot;

/// The file with the digest, relative to the root of a system.
pub const FILE: &str = "etc/kairos-image-digest";
/// Length of `sha512:` and its hash, the longest digest of the OCI image specification.
const MAX_LENGTH: usize = 135;

/// Reads the digest of the system at `root`. Returns `None` if the file is missing or malformed.
///
/// # Errors
///
/// Fails if the file exists, but cannot be read.
pub fn read(root: &HostRoot) -> anyhow::Result<Option<String>> {
    let text = root.read_text(FILE)?.unwrap_or_default();
    Ok(Some(text.trim().to_owned()).filter(|text| is_digest(text)))
}

/// Records the digest in a system that is about to be installed. If the image already contains the
/// file, the file is always removed, because it describes another image.
///
/// # Errors
///
/// Fails if the file cannot be removed or written.
pub fn write(root: &HostRoot, digest: Option<&str>) -> anyhow::Result<()> {
    let path = root.join(FILE);
    let removed = fs::remove_file(&path).or_else(|error| match error.kind() {
        ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    });
    removed
        .and_then(|()| digest.map_or(Ok(()), |digest| fs::write(&path, format!("{digest}\n"))))
        .with_context(|| format!("failed to write /{FILE} of the new system"))
}

/// Returns `true` if `text` has the form of a digest, and thus only letters, digits and a colon.
pub fn is_digest(text: &str) -> bool {
    let is_word = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric());
    text.len() <= MAX_LENGTH
        && text
            .split_once(':')
            .is_some_and(|(algorithm, hash)| is_word(algorithm) && is_word(hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::root;

    #[test]
    fn malformed_digest_is_ignored() {
        let too_long = format!("sha256:{}", "a".repeat(MAX_LENGTH));
        for (content, expected) in [
            ("sha256:0a\n", Some("sha256:0a")),
            ("", None),
            ("sha256:", None),
            ("sha256:a\nsha256:b", None),
            (&too_long, None),
        ] {
            let (_directory, root) = root(&[(FILE, content)]);
            assert_eq!(read(&root).unwrap().as_deref(), expected, "{content}");
        }
    }

    #[test]
    fn write_replaces_file_without_following_symlink() {
        let (_directory, root) = root(&[(FILE, "-> other"), ("etc/other", "sha256:old")]);
        write(&root, Some("sha256:new")).unwrap();
        assert_eq!(read(&root).unwrap().as_deref(), Some("sha256:new"));
        assert_eq!(root.read_text("etc/other").unwrap().unwrap(), "sha256:old");
        for _ in 0..2 {
            write(&root, None).unwrap();
            assert_eq!(read(&root).unwrap(), None);
        }
    }
}
