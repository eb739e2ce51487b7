//! Gives the passive slot the extensions of the running system, and keeps all slots' links working.
//!
//! Kairos enables extensions and kernel arguments for a slot, not for an image. Suppose that the
//! firmware of a network card is an extension, enabled with `--active` as in Kairos' guides. An
//! upgrade moves the working image to the passive slot, where it would boot without a network.
//!
//! What counts is what the system has loaded. An extension that was enabled since may be meant for
//! the new image, or may be what breaks it.
//!
//! Sources: `pkg/state/steps_shared.go` of immucore, and the `grub.cfg` of kairos-init.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::grub;
use kairos_host::root::HostRoot;

use crate::host::files::{remove_file, unless_missing};

/// The directories of system and configuration extensions. `/run/KIND` has links to the loaded
/// ones. `/var/lib/kairos/KIND` has the files, and a directory of links for each slot.
const KINDS: [&str; 2] = ["extensions", "confexts"];
/// The target of each link that we add starts with this detour, which tells it from a user's link.
const OWN_PREFIX: &str = "../passive/..";

/// Before an upgrade: replaces the absolute links that kairos-agent writes up to v4.7.2. From
/// v4.4.0 on, immucore checks an extension from outside the node's root, and skips it if the link
/// leads nowhere from there. All versions load a relative link.
pub(crate) fn make_links_relative(host: &HostRoot) -> anyhow::Result<()> {
    for kind in KINDS {
        let files = format!("/var/lib/kairos/{kind}");
        for slot in ["active", "common", "passive", "recovery"] {
            let directory = format!("{files}/{slot}");
            for (file, target) in links(host, &directory) {
                let relative = match (target.strip_prefix(&files), target.strip_prefix("/")) {
                    (Ok(rest), _) => Path::new("..").join(rest),
                    (_, Ok(rest)) => Path::new("../../../../..").join(rest),
                    _ => continue,
                };
                replace_link(&host.join(&directory).join(&file), &relative)
                    .with_context(|| format!("failed to rewrite the link {directory}/{file}"))?;
            }
        }
    }
    Ok(())
}

/// Creates or replaces a link so that a power failure never leaves it missing.
fn replace_link(link: &Path, target: &Path) -> io::Result<()> {
    let unfinished = link.with_added_extension("new");
    unless_missing(fs::remove_file(&unfinished))?;
    symlink(target, &unfinished)?;
    fs::rename(unfinished, link)
}

/// Before an upgrade: enables the loaded extensions for the passive slot, in place of their other
/// versions and of what was enabled for the image that the slot holds now.
pub(crate) fn replace_extensions(host: &HostRoot, boot: &Boot) -> anyhow::Result<()> {
    if boot.state != BootState::Active {
        return Ok(());
    }
    for kind in KINDS {
        let loaded = loaded(host, kind);
        for file in &loaded {
            enable(host, kind, file)?;
        }
        let names: BTreeSet<&str> = loaded.iter().map(|file| without_version(file)).collect();
        let passive = format!("var/lib/kairos/{kind}/passive");
        for (file, target) in links(host, &passive) {
            let is_ours = target.starts_with(OWN_PREFIX);
            if !loaded.contains(&file) && (is_ours || names.contains(without_version(&file))) {
                remove_file(&host.join(&passive).join(file))?;
            }
        }
    }
    Ok(())
}

/// Before a rollback: enables the loaded extensions of which the passive slot has no version. The
/// node may have been upgraded by hand, or may need an extension that it has got since.
pub(crate) fn add_extensions(host: &HostRoot, boot: &Boot) -> anyhow::Result<()> {
    if boot.state != BootState::Active {
        return Ok(());
    }
    for kind in KINDS {
        let [passive, common] = ["passive", "common"]
            .map(|slot| enabled(host, &format!("var/lib/kairos/{kind}/{slot}")));
        let names: BTreeSet<&str> = passive
            .union(&common)
            .map(|file| without_version(file))
            .collect();
        for file in loaded(host, kind) {
            if !names.contains(without_version(&file)) {
                enable(host, kind, &file)?;
            }
        }
    }
    Ok(())
}

/// Returns a warning about kernel arguments for the active slot alone. Kairos overwrites those of
/// the passive slot in a fallback, so they cannot be copied.
pub(crate) fn arguments_warning(host: &HostRoot) -> Option<String> {
    grub::block_with_active_arguments(host).map(|block| {
        format!(
            "The previous image would boot without the kernel arguments in extra_active_cmdline of \
             /{block}. If it needs them, move them to extra_cmdline."
        )
    })
}

/// Returns the extensions that the running system has loaded for the active slot. If `/run` does
/// not tell, all of that slot count.
fn loaded(host: &HostRoot, kind: &str) -> BTreeSet<String> {
    let active = format!("/var/lib/kairos/{kind}/active");
    let directory = format!("run/{kind}");
    if !host.exists(&directory) {
        return enabled(host, &active);
    }
    links(host, &directory)
        .into_iter()
        .filter(|(_, target)| target.starts_with(&active))
        .map(|(file, _)| file)
        .collect()
}

/// Enables an extension for the passive slot, unless its file is gone.
fn enable(host: &HostRoot, kind: &str, file: &str) -> anyhow::Result<()> {
    let directory = format!("var/lib/kairos/{kind}");
    let link = format!("{directory}/passive/{file}");
    let target = [file.to_owned(), format!("active/{file}")]
        .into_iter()
        .find(|target| host.exists(&format!("{directory}/{target}")));
    match target {
        Some(target) if !host.exists(&link) => {
            fs::create_dir_all(host.join(&directory).join("passive"))
                .and_then(|()| replace_link(&host.join(&link), &Path::new(OWN_PREFIX).join(target)))
                .with_context(|| format!("failed to enable the extension /{link}"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the name and the target of each symlink in a directory.
fn links(host: &HostRoot, directory: &str) -> Vec<(String, PathBuf)> {
    fs::read_dir(host.join(directory))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|link| {
            let target = fs::read_link(link.path()).ok()?;
            Some((link.file_name().into_string().ok()?, target))
        })
        .collect()
}

/// Returns the file names of the extensions in the directory of one slot.
fn enabled(host: &HostRoot, directory: &str) -> BTreeSet<String> {
    fs::read_dir(host.join(directory))
        .into_iter()
        .flatten()
        .flatten()
        .filter(|link| link.path().extension().is_some_and(|end| end == "raw"))
        .filter_map(|link| link.file_name().into_string().ok())
        .filter(|file| host.exists(&format!("{directory}/{file}")))
        .collect()
}

/// Returns `k3s` for `k3s-v1.32.1.k3s1.sysext.raw`.
fn without_version(file: &str) -> &str {
    file.match_indices(['-', '_', '.'])
        .map(|(index, _)| file.split_at(index))
        .find(|(_, rest)| {
            rest.trim_start_matches(['-', '_', '.', 'v'])
                .starts_with(|first: char| first.is_ascii_digit())
        })
        .map_or(file, |(name, _)| name)
}
