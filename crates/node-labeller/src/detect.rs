//! Reads the files of a host that say which system it has booted. The Pod mounts them below one
//! folder.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;

use anyhow::{Context as _, ensure};
use node_agent::host::HostRoot;
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::node::{ANNOTATIONS, BOOT_STATE, RELEASE_LABELS};

/// The values of the labels and annotations of a Kairos node, by name without `kairos.io/`. Empty
/// if the node does not run Kairos.
pub type Values = BTreeMap<String, String>;

/// The boot state if nothing tells it.
pub const UNKNOWN: &str = "unknown";

/// Parts of the kernel command line, and the boot state that each means. The first match counts.
const COMMAND_LINE: [(&str, &str); 9] = [
    // A system that runs in memory is active, whatever it was loaded from.
    ("kairos.ram", "active"),
    ("COS_ACTIVE", "active"),
    ("COS_PASSIVE", "passive"),
    ("COS_RECOVERY", "recovery"),
    ("COS_SYSTEM", "recovery"),
    ("recovery-mode", "recovery"),
    ("live:LABEL", "livecd"),
    ("live:CDLABEL", "livecd"),
    ("netboot", "livecd"),
];

/// Files in /run/cos, and the boot state that each means. With trusted boot, only they tell it.
const MARKERS: [(&str, &str); 3] = [
    ("run/cos/active_mode", "active"),
    ("run/cos/passive_mode", "passive"),
    ("run/cos/recovery_mode", "recovery"),
];

/// Maximum characters of a value. All values together must fit into a termination message, which
/// has 4 KiB.
const MAX_VALUE_CHARACTERS: usize = 150;

/// Returns what the files of the host say about its system.
pub fn detect(host: &HostRoot) -> anyhow::Result<Values> {
    let kairos_release = read(host, "etc/kairos-release")?;
    let mut values = release_values(kairos_release.as_deref().unwrap_or_default());
    if values.is_empty() {
        // Before version 3.0, Kairos had its keys in this file.
        values = release_values(&read(host, "etc/os-release")?.unwrap_or_default());
    }
    // Only Kairos has this file. Without labels, the node would silently drop out of upgrades.
    ensure!(
        !values.is_empty() || kairos_release.is_none(),
        "failed to read /etc/kairos-release of the node: it has no KAIROS_ keys; restore the file, \
         or remove it if the node does not run Kairos"
    );
    if !values.is_empty() {
        let command_line = read(host, "proc/cmdline")?.unwrap_or_default();
        let boot_state = COMMAND_LINE
            .iter()
            .find(|(part, _)| command_line.contains(part))
            .or_else(|| {
                let exists = |path| host.open_file(path, OFlags::PATH).is_ok();
                MARKERS.iter().find(|(path, _)| exists(path))
            })
            .map_or(UNKNOWN, |(_, state)| state);
        values.insert(BOOT_STATE.to_owned(), boot_state.to_owned());
    }
    Ok(values)
}

/// Returns the values of the known keys in a release file, which has shell assignments, see
/// os-release(5). Other lines are ignored.
fn release_values(release: &str) -> Values {
    let mut assignments = BTreeMap::new();
    for line in release.lines() {
        let word = shlex::split(line).and_then(|mut words| words.pop());
        if let Some((key, value)) = word.as_deref().and_then(|word| word.split_once('=')) {
            let value: String = value.chars().take(MAX_VALUE_CHARACTERS).collect();
            assignments.insert(key.to_owned(), value);
        }
    }
    let names = RELEASE_LABELS.into_iter().chain(ANNOTATIONS);
    let values = names.filter_map(|name| {
        let key = format!("KAIROS_{}", name.to_uppercase().replace('-', "_"));
        Some((name.to_owned(), assignments.remove(&key)?))
    });
    values.collect()
}

/// Returns the text of a file, or `None` if there is no such file.
fn read(host: &HostRoot, path: &str) -> anyhow::Result<Option<String>> {
    let failed = || format!("failed to read /{path} of the node");
    let file = match host.open_file(path, OFlags::RDONLY) {
        Err(Errno::NOENT) => return Ok(None),
        opened => opened.with_context(failed)?,
    };
    let mut content = Vec::new();
    File::from(file)
        .read_to_end(&mut content)
        .with_context(failed)?;
    Ok(Some(String::from_utf8_lossy(&content).into_owned()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Returns what is detected on a host with these files, and apart from it the boot state.
    fn detected(files: &[(&str, &str)]) -> anyhow::Result<(Values, Option<String>)> {
        let folder = tempfile::tempdir()?;
        let host = folder.path().join("host");
        for (path, content) in files {
            let path = host.join(path);
            std::fs::create_dir_all(path.parent().unwrap())?;
            match content.strip_prefix("-> ") {
                Some(target) => symlink(target, path)?,
                None => std::fs::write(path, content)?,
            }
        }
        // A link that escapes the folder of the host would lead to this file.
        std::fs::write(folder.path().join("secret"), "KAIROS_ID=escaped")?;
        let mut values = detect(&HostRoot::open(&host)?)?;
        let boot_state = values.remove(BOOT_STATE);
        Ok((values, boot_state))
    }

    #[test]
    fn the_values_are_those_of_the_release_file() {
        let release = "# made by a builder\nKAIROS_ID=\"kairos\"\r\nexport KAIROS_MODEL='rpi 4' # yes\n\
            KAIROS_ARCH=\nKAIROS_FLAVOR_RELEASE=24.04\nKAIROS_MANAGED=false\nMODEL=x\nwhat is \"this\n";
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
    fn other_systems_have_no_values_and_no_link_leads_out_of_the_host() {
        for file in [
            ("etc/os-release", "ID=ubuntu"),
            ("etc/kairos-release", "-> ../../../secret"),
        ] {
            assert_eq!(detected(&[file]).unwrap(), (Values::new(), None));
        }
        let error = detected(&[("etc/kairos-release/folder", "")]).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("failed to read /etc/kairos-release"),
            "{error}"
        );
    }

    #[test]
    fn an_empty_release_file_is_a_failure_unless_os_release_has_the_keys() {
        let empty = ("etc/kairos-release", "");
        let error = detected(&[empty, ("etc/os-release", "ID=ubuntu")]).unwrap_err();
        assert!(error.to_string().contains("no KAIROS_ keys"), "{error}");
        let (values, _) = detected(&[empty, ("etc/os-release", "KAIROS_ID=x")]).unwrap();
        assert_eq!(values["id"], "x");
    }

    #[test]
    fn the_boot_state_is_that_of_the_command_line_or_else_of_the_marker() {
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
