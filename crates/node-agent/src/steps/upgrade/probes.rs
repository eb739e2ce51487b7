//! The preflight checks that run a command of the image or measure a disk. They run after the
//! checks in the module `checks`, because they take longer.

use api_types::agent::{OverridableCheck, UpgradeCode};
use api_types::names::ENV_NODE_NAME;
use kairos_host::boot::Boot;
use kairos_host::release::Release;
use kairos_host::version::Version;

use super::checks::{Check, CheckResult, Scope, fatal, overridable};
use super::signed_files::{SignedFiles, kernel_arguments};
use super::target::Target;
use super::{cloud_config, kairos_agent, space};

type Function = fn(&Target<'_>) -> CheckResult;

/// Returns the checks for the way in which the node boots.
pub(super) fn for_boot(boot: &Boot) -> &'static [Check<Function>] {
    if boot.is_trusted() {
        TRUSTED_BOOT
    } else {
        GRUB
    }
}

const TRUSTED_BOOT: &[Check<Function>] = &[
    ("signed files", Scope::Always, signed_files),
    ("kernel arguments", Scope::Always, kernel_arguments),
    // kairos-agent does not install the signed files. But an image without it is no Kairos image,
    // and lacks the release file and the commands that the upgrade needs.
    ("kairos-agent", Scope::Always, agent),
    ("admin user", Scope::Always, admin_user),
    ("image disk", Scope::Always, space::image_disk),
];

const GRUB: &[Check<Function>] = &[
    ("kairos-agent", Scope::Always, agent),
    ("kairos-init version", Scope::Always, init_version),
    ("admin user", Scope::Always, admin_user),
    ("cloud configs", Scope::Active, cloud_config::writes_active),
    (
        "saved boot entry",
        Scope::Active,
        cloud_config::boots_active,
    ),
    ("excluded paths", Scope::Always, excluded_paths),
    ("image disk", Scope::Always, space::image_disk),
    (
        "state partition space",
        Scope::Active,
        space::state_partition,
    ),
    (
        "recovery partition space",
        Scope::Recovery,
        space::unmounted_recovery_partition,
    ),
];

fn signed_files(target: &Target<'_>) -> CheckResult {
    SignedFiles::check(target).map(drop)
}

pub(super) fn agent(target: &Target<'_>) -> CheckResult {
    if !kairos_agent::is_installed(target.commands) {
        return fatal(
            UpgradeCode::NoAgent,
            "The image has no kairos-agent.",
            "Use a Kairos image.",
        );
    }
    Ok(())
}

/// Rejects an image whose kairos-init version the agent would reject, but only after the drain. The
/// check can be overridden, because the first agents with this rule do not apply it in a Pod
/// (kairos#6033).
fn init_version(target: &Target<'_>) -> CheckResult {
    fn valid(release: &Release) -> Option<Version<'_>> {
        release
            .init_version()
            .filter(|version| version.is_comparable())
    }
    let name = target.commands.variable(ENV_NODE_NAME).unwrap_or("NODE");
    let (cause, remedy) = match (valid(&target.image), valid(&target.node)) {
        (Some(image), Some(node)) if !node.is_newer_commit_than(image) => return Ok(()),
        (Some(image), Some(node)) => (
            format!(
                "kairos-agent rejects an image built with kairos-init {image} on a node built \
                 with {node}."
            ),
            format!(
                "Rebuild the image with a newer kairos-init, or run kubectl kairos rollback \
                 {name}."
            ),
        ),
        (None, _) => (
            "The image has no valid KAIROS_INIT_VERSION, which its kairos-agent requires."
                .to_owned(),
            "Rebuild the image with a released kairos-init.".to_owned(),
        ),
        // Kairos has had the key since v3.5.0, and v4.2.0 does not need it yet.
        (Some(_), None) => (
            "The node has no valid KAIROS_INIT_VERSION, which the kairos-agent of the image \
             requires."
                .to_owned(),
            "First upgrade to a Kairos from v3.5.0 to v4.2.0 whose Kubernetes suits the node."
                .to_owned(),
        ),
    };
    if !kairos_agent::rejects_older_images(target.commands) {
        return Ok(());
    }
    overridable(OverridableCheck::OlderImage, cause, remedy)
}

fn admin_user(target: &Target<'_>) -> CheckResult {
    if kairos_agent::lacks_admin_user(target.commands) {
        return fatal(
            UpgradeCode::NoAdminUser,
            "No user is in the group admin, so nobody could log in after the upgrade.",
            "Add such a user or install.nousers: true to a cloud config in /oem of the node, and \
             retry.",
        );
    }
    Ok(())
}

pub(super) fn excluded_paths(target: &Target<'_>) -> CheckResult {
    if !target.exclude_paths.is_empty() && !kairos_agent::can_exclude(target.commands) {
        return fatal(
            UpgradeCode::NoExclusion,
            "The kairos-agent of this image cannot exclude paths.",
            "Remove spec.excludePaths.",
        );
    }
    Ok(())
}
