//! Gives each build its own tag, because nodes keep an image that they have pulled under a tag.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, ensure};
use assets::Run as _;
use oci_image::hex_digest;

use super::Platform;

/// Maximum length of a tag in the OCI distribution specification.
const MAX_LENGTH: usize = 128;

/// Parses a tag, so that an invalid one fails before the build.
pub(super) fn parse(text: &str) -> anyhow::Result<String> {
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    ensure!(
        (1..=MAX_LENGTH).contains(&text.len())
            && text.chars().all(is_valid)
            && !text.starts_with(['.', '-']),
        "expected at most {MAX_LENGTH} letters, digits, `_`, `.` and `-`, and neither `.` nor `-` \
         first"
    );
    Ok(text.to_owned())
}

/// Returns `VERSION-gCOMMIT-ARCHITECTURES` for the checkout at `root`. If files differ from the
/// commit, or are new, `-dirty-HASH` follows, with a hash of their names and contents.
///
/// A node keeps a pulled image even if it has the wrong architecture. So the tag names the
/// architectures, and changes when the node's platform is added.
pub(super) fn for_checkout(
    root: &Path,
    version: &str,
    platforms: &[Platform],
) -> anyhow::Result<String> {
    let commit = git(root, "rev-parse HEAD")?;
    let architectures: Vec<&str> = platforms
        .iter()
        .map(|platform| platform.architecture())
        .collect();
    let tag = format!("{version}-g{commit:.12}-{}", architectures.join("-"));
    let status = git(
        root,
        "status --porcelain -z --untracked-files=all --no-renames",
    )?;
    // Each entry is two letters, a space and the path.
    let mut paths: Vec<&str> = status
        .split_terminator('\0')
        .filter_map(|entry| entry.get(3..))
        .collect();
    if paths.is_empty() {
        return Ok(tag);
    }
    paths.sort_unstable();
    let changes: Vec<String> = paths
        .iter()
        .map(|path| {
            // A deleted file has no hash.
            let hash = fs::read(root.join(path)).map(|content| hex_digest(&content));
            format!("{path}\0{}\0", hash.unwrap_or_default())
        })
        .collect();
    let hash = hex_digest(changes.concat().as_bytes());
    Ok(format!("{tag}-dirty-{hash:.8}"))
}

fn git(root: &Path, arguments: &str) -> anyhow::Result<String> {
    Command::new("git")
        .current_dir(root)
        .args(arguments.split(' '))
        .read()
        .with_context(|| format!("failed to run `git {arguments}`"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_checkout_state_has_own_tag() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let write = |name: &str, text: &str| fs::write(root.join(name), text).unwrap();
        let commit = || {
            git(root, "add --all").unwrap();
            let settings = "-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false";
            git(root, &format!("{settings} commit --message=change")).unwrap();
        };
        let tag = || for_checkout(root, "1.2.3", &[Platform::Amd64]).unwrap();
        git(root, "init").unwrap();
        write("a.rs", "first");
        commit();
        let clean = tag();
        let head = git(root, "rev-parse HEAD").unwrap();
        assert_eq!(clean, format!("1.2.3-g{}-amd64", &head[..12]));
        let for_both = for_checkout(root, "1.2.3", &[Platform::Amd64, Platform::Arm64]);
        assert_eq!(for_both.unwrap(), format!("{clean}-arm64"));

        let mut tags = BTreeSet::from([clean]);
        for (name, text) in [
            ("a.rs", "second"),
            ("a.rs", "third"),
            ("b.rs", ""),
            ("b.rs", "x"),
        ] {
            write(name, text);
            assert_eq!(tag(), tag());
            assert!(tags.insert(tag()), "{name}: {text}");
        }
        fs::remove_file(root.join("a.rs")).unwrap();
        assert!(tags.insert(tag()));
        commit();
        assert!(tags.insert(tag()));
        assert!(tags.iter().all(|tag| parse(tag).is_ok()), "{tags:?}");
    }

    #[test]
    fn invalid_tag_is_rejected() {
        for tag in ["", "-a", "v1+build", "a/b", &"a".repeat(129)] {
            assert!(parse(tag).is_err(), "{tag}");
        }
    }
}
