//! Finds what a node has only while it boots its active slot, and so would lack after a fallback.
//!
//! Kairos enables extensions and kernel arguments for a slot, not for an image. Suppose that the
//! firmware of a network card is an extension, enabled with `--active` as in Kairos' guides. An
//! upgrade moves the working image to the passive slot, where it then boots without a network.
//!
//! Sources: `pkg/state/steps_shared.go` of immucore, and the `grub.cfg` of kairos-init.

use std::collections::BTreeSet;
use std::fs;

use kairos_host::boot_loader::grub;
use kairos_host::root::HostRoot;

/// For system and configuration extensions: the subcommand of kairos-agent, and the directory with
/// one subdirectory of links for each slot.
const KINDS: [(&str, &str); 2] = [
    ("sysext", "var/lib/kairos/extensions"),
    ("confext", "var/lib/kairos/confexts"),
];
/// Maximum number of commands in a message.
const MAX_COMMANDS: usize = 3;

/// Extensions that the previous image would boot without.
#[derive(Debug)]
pub(crate) struct MissingExtensions {
    pub cause: String,
    pub next_step: String,
}

/// Returns the extensions that are enabled for the active slot only, if there are any.
pub(crate) fn missing_extensions(host: &HostRoot) -> Option<MissingExtensions> {
    let commands: Vec<String> = KINDS
        .into_iter()
        .flat_map(|(kind, directory)| {
            active_only(host, directory).into_iter().map(move |file| {
                format!("`kairos-agent {kind} enable --passive {}`", pattern(&file))
            })
        })
        .collect();
    let extensions = match commands.len() {
        0 => return None,
        1 => "an extension that is".to_owned(),
        count => format!("{count} extensions that are"),
    };
    let (shown, others) = commands.split_at(commands.len().min(MAX_COMMANDS));
    let others = others
        .first()
        .map_or("", |_| ", and likewise for the others");
    Some(MissingExtensions {
        cause: format!(
            "The previous image would boot without {extensions} enabled for the active slot only."
        ),
        next_step: format!("Run {} on the node{others}.", shown.join(" and ")),
    })
}

/// Returns the warnings for an upgrade. Kernel arguments get only this warning, and stop no
/// rollback, because a user who names the active slot may mean just that.
pub(crate) fn warnings(host: &HostRoot) -> impl Iterator<Item = String> {
    let extensions =
        missing_extensions(host).map(|missing| format!("{} {}", missing.cause, missing.next_step));
    let arguments = grub::block_with_active_arguments(host).map(|block| {
        format!(
            "The previous image would boot without the kernel arguments in extra_active_cmdline of \
             /{block}. If it needs them, move them to extra_cmdline."
        )
    });
    extensions.into_iter().chain(arguments)
}

/// Returns the extensions of the active slot of which a passive boot loads no version.
fn active_only(host: &HostRoot, directory: &str) -> Vec<String> {
    let [active, passive, common] =
        ["active", "passive", "common"].map(|slot| enabled(host, &format!("{directory}/{slot}")));
    let loaded: BTreeSet<&str> = passive
        .union(&common)
        .map(|file| without_version(file))
        .collect();
    active
        .into_iter()
        .filter(|file| !loaded.contains(without_version(file)))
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

/// Returns the argument that selects this file. kairos-agent takes a regular expression, in which
/// the `+` of a k3s version would not match itself. A dot does, and means nothing to a shell.
fn pattern(file: &str) -> String {
    file.replace(
        |character: char| !character.is_ascii_alphanumeric() && !"-_".contains(character),
        ".",
    )
}
