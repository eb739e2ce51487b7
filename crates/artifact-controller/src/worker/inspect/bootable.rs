//! Warns of a system that a node may not be able to boot or use, although all tools have succeeded.
//!
//! kairos-init takes the highest version among the directories in /lib/modules, creates the initrd
//! for it, and links /boot/vmlinuz to that kernel if there is one. So if a Dockerfile replaces the
//! kernel with an older one, and the package manager leaves the directory of the first behind, the
//! image has no /boot/vmlinuz. With several kernels, AuroraBoot takes the first one by name, and
//! the boot loader follows the link, so neither is certain to fit the initrd (kairos#2522).

use anyhow::Result;
use kairos_host::release::{KAIROS_RELEASE, Release};

use super::system::{Listing, System};
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, with_path};
use crate::worker::root::Root;

/// A warning lists at most this many versions or programs.
const MAX_LISTED: usize = 2;

/// Returns the warning about the most serious problem of the built system, if it has one. There is
/// only one, because the termination message has little room.
pub(crate) fn warning(layout: &Layout, plan: &Plan) -> Result<Option<String>> {
    if !plan.needs_root()
        && let Some(archive) = layout.built_archive()
    {
        let listing = with_path("read", &archive, Listing::from_archive(&archive))?;
        return Ok(check(&listing, plan));
    }
    let path = layout.path(paths::ROOT);
    Ok(check(&with_path("open", &path, Root::open(&path))?, plan))
}

fn check(system: &impl System, plan: &Plan) -> Option<String> {
    boot_problem(system, plan).or_else(|| hidden_programs(system))
}

/// A node mounts its persistent partition at /usr/local, except for Kairos' NVIDIA models, which
/// overlay it. /usr/local/sbin is left out, because Ubuntu's base image has `unminimize` there.
fn hidden_programs(system: &impl System) -> Option<String> {
    let release = Release::parse(&system.release_file(KAIROS_RELEASE));
    let is_overlaid = release
        .model()
        .is_some_and(|model| model.starts_with("nvidia"));
    let programs = Vec::from_iter(system.file_names("usr/local/bin"));
    (!programs.is_empty() && !is_overlaid).then(|| {
        format!(
            "The image has programs in /usr/local/bin ({:.80}), which a node's persistent \
             partition hides. Install them in /usr/bin.",
            list(&programs)
        )
    })
}

fn boot_problem(system: &impl System, plan: &Plan) -> Option<String> {
    if !system.is_kairos() {
        return Some(
            "The image is not a Kairos image, so no node can be upgraded to it. Name a Kairos \
             image in FROM, or run kairos-init in the Dockerfile."
                .to_owned(),
        );
    }
    let modules = module_versions(system);
    let several_modules = (modules.len() > 1).then(|| {
        format!(
            "the modules of {} kernels in /lib/modules ({})",
            modules.len(),
            list(&modules)
        )
    });
    if !system.exists("boot/vmlinuz") {
        let remedy = match several_modules {
            Some(modules) => format!("It has {modules}. Keep only those of its kernel"),
            None => "Install a kernel".to_owned(),
        };
        return Some(format!(
            "The image has no /boot/vmlinuz, so it cannot boot. {remedy}, and run kairos-init \
             again."
        ));
    }
    // With Trusted Boot, the whole system is the initrd.
    let release = Release::parse(&system.release_file(KAIROS_RELEASE));
    if !system.exists("boot/initrd") && !release.is_for_trusted_boot() && !plan.is_signed() {
        return Some(
            "The image has no /boot/initrd, so it cannot boot. Run kairos-init again.".to_owned(),
        );
    }
    let kernels = kernel_versions(system);
    let several = if kernels.len() > 1 {
        format!("{} kernels in /boot ({})", kernels.len(), list(&kernels))
    } else {
        several_modules?
    };
    Some(format!(
        "The image has {several}, so it may boot a kernel that does not fit its initrd. Remove the \
         others, and run kairos-init again."
    ))
}

fn kernel_versions(system: &impl System) -> Vec<String> {
    system
        .file_names("boot")
        .iter()
        .filter_map(|name| name.strip_prefix("vmlinuz-"))
        // The Red Hat family installs a copy of the kernel as vmlinuz-0-rescue-ID.
        .filter(|version| !version.contains("rescue"))
        .map(str::to_owned)
        .collect()
}

fn module_versions(system: &impl System) -> Vec<String> {
    system
        .file_names("lib/modules")
        .into_iter()
        .filter(|name| name.starts_with(|first: char| first.is_ascii_digit()))
        .collect()
}

fn list(names: &[String]) -> String {
    names[..names.len().min(MAX_LISTED)].join(", ")
}
