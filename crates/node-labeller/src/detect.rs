//! Reads the host files that identify the booted system. The Pod mounts them under one directory.

use anyhow::ensure;
use kairos_host::boot::Boot;
use kairos_host::digest;
use kairos_host::release::{KAIROS_RELEASE, Release};
use kairos_host::root::HostRoot;

pub use crate::values::Values;
use crate::values::{ANNOTATIONS, BOOT_STATE, IMAGE_DIGEST, RELEASE_LABELS};

/// Maximum length of a value, in characters. All values together must fit into a termination
/// message, which is limited to 4 KiB.
const MAX_VALUE_CHARACTERS: usize = 150;

/// Derives the label and annotation values from the host's files.
///
/// # Errors
///
/// Fails if one of the host's files cannot be read, or if `/etc/kairos-release` has no Kairos keys.
pub fn detect(host: &HostRoot) -> anyhow::Result<Values> {
    let release = Release::read(host)?;
    let mut values: Values = RELEASE_LABELS
        .into_iter()
        .chain(ANNOTATIONS)
        .filter_map(|name| {
            let value = release.assigned(&name.to_uppercase().replace('-', "_"))?;
            let value = value.chars().take(MAX_VALUE_CHARACTERS).collect();
            Some((name.to_owned(), value))
        })
        .collect();
    if values.is_empty() {
        // Only Kairos has this file, so a node with an empty one is broken. Treating it as another
        // system would remove its labels, and it would silently drop out of upgrades.
        ensure!(
            !host.exists(KAIROS_RELEASE),
            "failed to read /etc/kairos-release of the node: it has no KAIROS_ keys. Restore the \
             file, or remove it if the node does not run Kairos"
        );
        return Ok(values);
    }
    values.insert(BOOT_STATE.to_owned(), Boot::read(host)?.state.to_string());
    values.extend(digest::read(host)?.map(|digest| (IMAGE_DIGEST.to_owned(), digest)));
    Ok(values)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Returns what is detected on a host with these files, with the boot state split off.
    fn detected(files: &[(&str, &str)]) -> anyhow::Result<(Values, Option<String>)> {
        let directory = tempfile::tempdir()?;
        let host = directory.path().join("host");
        for (path, content) in files {
            let path = host.join(path);
            std::fs::create_dir_all(path.parent().unwrap())?;
            match content.strip_prefix("-> ") {
                Some(target) => symlink(target, path)?,
                None => std::fs::write(path, content)?,
            }
        }
        // A symlink that escapes the host directory would resolve to this file.
        std::fs::write(directory.path().join("secret"), "KAIROS_ID=escaped")?;
        let mut values = detect(&HostRoot::open(&host)?)?;
        let boot_state = values.remove(BOOT_STATE);
        Ok((values, boot_state))
    }

    #[test]
    fn values_come_from_release_file() {
        let release = "# made by a builder\nKAIROS_ID=\"kairos\"\r\n\
            export KAIROS_MODEL='rpi 4' # yes\n\
            KAIROS_ARCH=\nKAIROS_FLAVOR_RELEASE=24.04\nKAIROS_MANAGED=false\n\
            MODEL=x\nwhat is \"this\n";
        let expected = [
            ("arch", ""),
            ("flavor-release", "24.04"),
            ("id", "kairos"),
            ("model", "rpi 4"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        for files in [
            &[
                ("etc/kairos-release", release),
                ("etc/os-release", "KAIROS_ID=no"),
            ][..],
            &[
                ("etc/os-release", "-> ../usr/lib/os-release"),
                ("usr/lib/os-release", release),
            ],
        ] {
            assert_eq!(detected(files).unwrap().0, expected.clone().into());
        }
    }

    #[test]
    fn digest_comes_from_running_system() {
        let release = ("etc/kairos-release", "KAIROS_ID=x");
        let (values, _) = detected(&[release, (digest::FILE, "sha256:a\n")]).unwrap();
        assert_eq!(values[IMAGE_DIGEST], "sha256:a");
        assert!(!detected(&[release]).unwrap().0.contains_key(IMAGE_DIGEST));
    }

    #[test]
    fn other_systems_and_escaping_symlinks_yield_nothing() {
        for file in [
            ("etc/os-release", "ID=ubuntu"),
            ("etc/kairos-release", "-> ../../../secret"),
        ] {
            assert_eq!(detected(&[file]).unwrap(), (Values::new(), None));
        }
        let error = detected(&[("etc/kairos-release/directory", "")]).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("failed to read /etc/kairos-release"),
            "{error}"
        );
    }

    #[test]
    fn empty_release_file_needs_os_release_keys() {
        let empty = ("etc/kairos-release", "");
        let error = detected(&[empty, ("etc/os-release", "ID=ubuntu")]).unwrap_err();
        assert!(error.to_string().contains("no KAIROS_ keys"), "{error}");
        let (values, _) = detected(&[empty, ("etc/os-release", "KAIROS_ID=x")]).unwrap();
        assert_eq!(values["id"], "x");
    }

    #[test]
    fn boot_state_prefers_command_line_over_marker() {
        for (command_line, marker, expected) in [
            ("root=LABEL=COS_ACTIVE ro", "passive", "active"),
            ("root=LABEL=COS_PASSIVE", "active", "passive"),
            ("root=LABEL=COS_SYSTEM recovery-mode", "active", "recovery"),
            (
                "root=live:CDLABEL=COS_LIVE rd.live.dir=/",
                "active",
                "livecd",
            ),
            (
                "root=live:LABEL=COS_LIVE kairos.ram rd.live.ram=1",
                "recovery",
                "active",
            ),
            ("rd.immucore.uki", "passive", "passive"),
            ("rd.immucore.uki", "other", "unknown"),
        ] {
            let marker = format!("run/cos/{marker}_mode");
            let files = [
                ("etc/kairos-release", "KAIROS_ID=x"),
                ("proc/cmdline", command_line),
                (&marker, "1"),
            ];
            assert_eq!(
                detected(&files).unwrap().1.as_deref(),
                Some(expected),
                "{command_line}"
            );
        }
    }
}
