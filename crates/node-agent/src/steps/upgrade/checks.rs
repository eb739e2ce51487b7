//! The preflight checks that need only facts about the image, the node and the cluster. An unknown
//! fact is not a reason to reject an image.

use std::fmt;

use api_types::agent::{NodeRole, OverridableCheck, UpgradeCode};
use kairos_host::boot::{Boot, BootState};
use kairos_host::release::{Downgrade, Release};
use kairos_host::version::KubernetesMinor;

/// Why an image is rejected for a node. The cause and the remedy are whole sentences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) code: RejectionCode,
    pub(super) cause: String,
    pub(super) remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RejectionCode {
    /// The upgrade cannot succeed.
    Fatal(UpgradeCode),
    /// `spec.allow` can override this.
    Overridable(OverridableCheck),
}

impl fmt::Display for RejectionCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fatal(code) => code.fmt(formatter),
            Self::Overridable(code) => code.fmt(formatter),
        }
    }
}

pub(super) type CheckResult = Result<(), Rejection>;

/// The upgrades for which a check runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Always,
    /// Upgrades that write the active system.
    Active,
    /// Upgrades that write the recovery system, now or after the active system.
    Recovery,
}

/// A row in a table of checks: its name for the log, its scope and its function.
pub(super) type Check<Function> = (&'static str, Scope, Function);

/// The input of the checks.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) image: Release,
    pub(super) node: Release,
    pub(super) boot: Boot,
    /// The labels of the node's partitions. Empty if udev does not list them.
    pub(super) partitions: Vec<String>,
    pub(super) role: NodeRole,
    pub(super) api_servers: Vec<KubernetesMinor>,
    /// The versions of the workers that are Ready.
    pub(super) workers: Vec<KubernetesMinor>,
    pub(super) keeps_kubernetes_minor: bool,
}

impl Facts {
    fn has_partition(&self, label: &str) -> bool {
        self.partitions.iter().any(|found| found == label)
    }
}

type Function = fn(&Facts) -> CheckResult;

pub(super) const CHECKS: &[Check<Function>] = &[
    ("boot loader", Scope::Always, boot_loader),
    ("recovery system", Scope::Recovery, trusted_boot_recovery),
    ("architecture", Scope::Always, architecture),
    ("live media", Scope::Always, live_media),
    ("state partition", Scope::Active, state_partition),
    ("recovery partition", Scope::Recovery, recovery_partition),
    ("hardware model", Scope::Always, hardware_model),
    ("FIPS", Scope::Always, fips),
    (
        "Kubernetes distribution",
        Scope::Active,
        kubernetes_distribution,
    ),
    ("Linux distribution", Scope::Active, linux_distribution),
    ("Kubernetes downgrade", Scope::Active, kubernetes_downgrade),
    ("Kubernetes upgrade", Scope::Active, kubernetes_upgrade),
    ("Kubernetes version skew", Scope::Active, kubernetes_skew),
    ("version", Scope::Active, downgrade),
];

pub(super) fn fatal<T>(
    code: UpgradeCode,
    cause: impl Into<String>,
    remedy: impl Into<String>,
) -> Result<T, Rejection> {
    Err(Rejection {
        code: RejectionCode::Fatal(code),
        cause: cause.into(),
        remedy: remedy.into(),
    })
}

pub(super) fn overridable(
    code: OverridableCheck,
    cause: impl Into<String>,
    remedy: impl Into<String>,
) -> CheckResult {
    Err(Rejection {
        code: RejectionCode::Overridable(code),
        cause: cause.into(),
        remedy: remedy.into(),
    })
}

/// Returns the values of the image and the node if both are known and differ.
fn difference<'a>(
    facts: &'a Facts,
    value: fn(&'a Release) -> Option<&'a str>,
) -> Option<(&'a str, &'a str)> {
    value(&facts.image)
        .zip(value(&facts.node))
        .filter(|(image, node)| image != node)
}

fn boot_loader(facts: &Facts) -> CheckResult {
    // Such an image has no initrd, so the node would be drained and rebooted only to fall back.
    if facts.image.is_for_trusted_boot() && !facts.boot.is_trusted() {
        return fatal(
            UpgradeCode::TrustedBootImage,
            "The image is built for Trusted Boot, but the node boots by GRUB.",
            "Use an image whose tag does not end in -uki.",
        );
    }
    Ok(())
}

/// The recovery entries are the last resort of a node with Trusted Boot, and upgrading them is
/// untested.
fn trusted_boot_recovery(facts: &Facts) -> CheckResult {
    if facts.boot.is_trusted() {
        return fatal(
            UpgradeCode::TrustedBootRecovery,
            "The recovery system of a node with Trusted Boot cannot be upgraded.",
            "Set spec.upgradeRecovery to false, or deselect the node by its label \
             kairos.io/trusted-boot.",
        );
    }
    Ok(())
}

fn architecture(facts: &Facts) -> CheckResult {
    let Some((image, node)) = difference(facts, Release::architecture) else {
        return Ok(());
    };
    fatal(
        UpgradeCode::WrongArchitecture,
        format!("The image is for {image}, but the node is {node}."),
        format!("Use an image for {node}."),
    )
}

const LIVE_MEDIA: &str = "The node runs from live media.";
const INSTALL_FIRST: &str = "Install Kairos on its disk first.";

fn live_media(facts: &Facts) -> CheckResult {
    if facts.boot.state == BootState::LiveCd {
        return fatal(UpgradeCode::LiveMedia, LIVE_MEDIA, INSTALL_FIRST);
    }
    Ok(())
}

/// A system that runs in memory may have no disk to upgrade. kairos-agent would notice only after
/// the drain.
fn state_partition(facts: &Facts) -> CheckResult {
    if facts.boot.runs_in_memory() && !facts.has_partition("COS_STATE") {
        return fatal(UpgradeCode::LiveMedia, LIVE_MEDIA, INSTALL_FIRST);
    }
    Ok(())
}

/// Kairos can be installed without this partition. kairos-agent would notice only after the drain.
fn recovery_partition(facts: &Facts) -> CheckResult {
    // The state partition shows that udev lists the labels of this disk.
    if facts.has_partition("COS_STATE") && !facts.has_partition("COS_RECOVERY") {
        return fatal(
            UpgradeCode::NoRecoveryPartition,
            "The node has no partition COS_RECOVERY.",
            "Set spec.upgradeRecovery to false, or deselect the node.",
        );
    }
    Ok(())
}

/// The model determines the kernel and the firmware in an image.
fn hardware_model(facts: &Facts) -> CheckResult {
    let Some((image, node)) = difference(facts, Release::model) else {
        return Ok(());
    };
    overridable(
        OverridableCheck::OtherModel,
        format!("The image is for the model {image}, but the node is {node}."),
        format!("Use an image for {node}."),
    )
}

/// A missing key counts as no FIPS support, because FIPS images always set it.
fn fips(facts: &Facts) -> CheckResult {
    if facts.node.has_fips() && facts.image.is_kairos() && !facts.image.has_fips() {
        return overridable(
            OverridableCheck::NoFips,
            "The image has no FIPS support, but the node has it.",
            "Use an image built with FIPS.",
        );
    }
    Ok(())
}

fn kubernetes_distribution(facts: &Facts) -> CheckResult {
    let has_kubernetes = |release: &Release| {
        release.kubernetes_distribution().is_some() || release.kubernetes_version().is_some()
    };
    let is_core = facts.image.variant() == Some("core") && !has_kubernetes(&facts.image);
    if is_core && has_kubernetes(&facts.node) {
        let node = facts.node.kubernetes_distribution().unwrap_or("Kubernetes");
        return overridable(
            OverridableCheck::NoKubernetes,
            format!("The image has no Kubernetes, but the node runs {node}."),
            format!("Use an image with {node}."),
        );
    }
    let Some((image, node)) = difference(facts, Release::kubernetes_distribution) else {
        return Ok(());
    };
    overridable(
        OverridableCheck::OtherKubernetes,
        format!("The image has {image}, but the node runs {node}."),
        format!("Use an image with {node}."),
    )
}

fn linux_distribution(facts: &Facts) -> CheckResult {
    match difference(facts, Release::flavor) {
        // Some versions of Kairos write ubuntu-22-lts, others ubuntu.
        Some((image, node)) if image.split('-').next() != node.split('-').next() => overridable(
            OverridableCheck::OtherDistribution,
            format!("The image has {image}, but the node runs {node}."),
            format!("Use an image with {node}."),
        ),
        _ => Ok(()),
    }
}

fn kubernetes_downgrade(facts: &Facts) -> CheckResult {
    match facts
        .image
        .kubernetes_minor()
        .zip(facts.node.kubernetes_minor())
    {
        Some((new, old)) if facts.role == NodeRole::ControlPlane && new < old => overridable(
            OverridableCheck::KubernetesDowngrade,
            format!(
                "The image has Kubernetes {new}, which may not read the {old} datastore of this \
                 control-plane node."
            ),
            format!("Use an image with {old}."),
        ),
        _ => Ok(()),
    }
}

/// A tag such as `1.4.2` does not show the updater which Kubernetes an image has. A control-plane
/// node cannot fall back from a new minor version, so that step needs an administrator and a
/// backup. A node that only catches up with the control plane needs neither.
fn kubernetes_upgrade(facts: &Facts) -> CheckResult {
    let versions = facts
        .image
        .kubernetes_minor()
        .zip(facts.node.kubernetes_minor());
    match versions {
        Some((new, old))
            if facts.keeps_kubernetes_minor && new > old && !facts.api_servers.contains(&new) =>
        {
            overridable(
                OverridableCheck::KubernetesUpgrade,
                format!("This automatic update would change Kubernetes from {old} to {new}."),
                format!("Publish an image with {old}, or back up the datastore."),
            )
        }
        _ => Ok(()),
    }
}

/// <https://kubernetes.io/releases/version-skew-policy/>
fn kubernetes_skew(facts: &Facts) -> CheckResult {
    let Some(new) = facts.image.kubernetes_minor() else {
        return Ok(());
    };
    // The number of minor versions by which a kubelet may be older than an API server.
    let max_skew = match facts.image.kubernetes_distribution() {
        Some("k0s") => 1,
        _ => 3,
    };
    // An unknown version defaults to the image's version, which always passes.
    let oldest_api_server = facts.api_servers.iter().copied().min().unwrap_or(new);
    let newest_api_server = facts.api_servers.iter().copied().max().unwrap_or(new);
    let oldest_worker = facts.workers.iter().copied().min().unwrap_or(new);
    let (problem, remedy) = match facts.role {
        NodeRole::ControlPlane if new > oldest_api_server.offset(1) => (
            format!("too new for the control plane with {oldest_api_server}"),
            format!("Upgrade to {} first.", oldest_api_server.offset(1)),
        ),
        NodeRole::ControlPlane if new.offset(-max_skew) > oldest_worker => (
            format!("which workers with {oldest_worker} cannot use"),
            format!("Upgrade the workers to {} first.", new.offset(-max_skew)),
        ),
        NodeRole::Worker if new > oldest_api_server => (
            format!("newer than the control plane with {oldest_api_server}"),
            "Upgrade the control plane first.".to_owned(),
        ),
        NodeRole::Worker if new < newest_api_server.offset(-max_skew) => (
            format!("too old for the control plane with {newest_api_server}"),
            format!("Use an image with {newest_api_server}."),
        ),
        NodeRole::ControlPlane | NodeRole::Worker => return Ok(()),
    };
    overridable(
        OverridableCheck::KubernetesSkew,
        format!("The image has Kubernetes {new}, {problem}."),
        remedy,
    )
}

/// Rejects an older image by default, because an old upgrade that is created again from Git looks
/// like a new request.
fn downgrade(facts: &Facts) -> CheckResult {
    let Some(Downgrade { name, from, to }) = facts.node.downgrade_to(&facts.image) else {
        return Ok(());
    };
    overridable(
        OverridableCheck::Downgrade,
        format!("The image has {name} {to}, but the node runs {from}."),
        "Use a newer image.",
    )
}

/// `tests/upgrade` checks the messages, and many more combinations of versions.
#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the facts of a worker. Release files are written as `KEY=value KEY=value`.
    fn facts(image: &str, node: &str) -> Facts {
        let release = |keys: &str| {
            let lines: Vec<String> = keys.split(' ').map(|key| format!("KAIROS_{key}")).collect();
            Release::parse(&lines.join("\n"))
        };
        Facts {
            image: release(image),
            node: release(node),
            boot: Boot {
                state: BootState::Active,
                command_line: String::new(),
            },
            partitions: Vec::new(),
            role: NodeRole::Worker,
            keeps_kubernetes_minor: false,
            api_servers: Vec::new(),
            workers: Vec::new(),
        }
    }

    /// Returns the codes of all checks that fail.
    fn codes(facts: &Facts) -> String {
        CHECKS
            .iter()
            .filter_map(|(_, _, check)| check(facts).err())
            .map(|rejection| rejection.code.to_string())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn only_known_release_keys_are_compared() {
        for (image, node, expected) in [
            ("ARCH=arm64", "TARGETARCH=x86_64", "WrongArchitecture"),
            ("ARCH=arm64", "TARGETARCH=aarch64", ""),
            ("ARCH=arm64", "", ""),
            ("VARIANT=core", "SOFTWARE_VERSION=v1.36.1", "NoKubernetes"),
            (
                "VARIANT=core SOFTWARE_VERSION=v1.36.1",
                "SOFTWARE_VERSION=v1.36.1",
                "",
            ),
            (
                "SOFTWARE_VERSION_PREFIX=k0s",
                "SOFTWARE_VERSION_PREFIX=k3s",
                "OtherKubernetes",
            ),
            ("FLAVOR=hadron", "FLAVOR=ubuntu", "OtherDistribution"),
            ("FLAVOR=ubuntu", "FLAVOR=ubuntu-22-lts", ""),
            ("MODEL=generic", "MODEL=rpi4", "OtherModel"),
            ("MODEL=rpi4", "MODEL=rpi4", ""),
            ("MODEL=rpi4", "", ""),
            ("FIPS=false", "FIPS=true", "NoFips"),
            ("VERSION=v2", "FIPS=true", "NoFips"),
            ("FIPS=true", "FIPS=true", ""),
            ("FIPS=true", "FIPS=false", ""),
            ("TRUSTED_BOOT=true", "", "TrustedBootImage"),
            ("TRUSTED_BOOT=false", "", ""),
            ("VERSION=v2.0.0", "VERSION=v2.1.0", "Downgrade"),
            ("VERSION=v2.1.0", "VERSION=v2.0.0", ""),
            (
                "VERSION=v2.0.0 INIT_VERSION=v0.8.0",
                "VERSION=v2.1.0 INIT_VERSION=v0.7.0",
                "",
            ),
            ("VERSION=stable", "VERSION=v2.1.0", ""),
        ] {
            assert_eq!(codes(&facts(image, node)), expected, "{image} on {node}");
        }
    }

    #[test]
    fn unsuitable_boot_or_disk_is_rejected() {
        for (state, command_line, partition, expected) in [
            (
                BootState::Active,
                "rd.immucore.uki",
                "",
                "TrustedBootRecovery",
            ),
            (BootState::LiveCd, "netboot", "", "LiveMedia"),
            (BootState::Active, "", "COS_STATE", "NoRecoveryPartition"),
            (BootState::Active, "kairos.ram", "", "LiveMedia"),
        ] {
            let mut facts = facts("", "");
            facts.boot.state = state;
            facts.boot.command_line = command_line.to_owned();
            facts.partitions = vec![partition.to_owned()];
            assert_eq!(codes(&facts), expected, "{command_line}");
        }
    }

    #[test]
    fn allowed_kubernetes_change_depends_on_role() {
        for (role, minor, expected) in [
            (NodeRole::Worker, 35, "Downgrade"),
            (NodeRole::Worker, 37, "KubernetesSkew"),
            (NodeRole::ControlPlane, 35, "KubernetesDowngrade Downgrade"),
            (NodeRole::ControlPlane, 37, ""),
            (NodeRole::ControlPlane, 38, "KubernetesSkew"),
        ] {
            let mut facts = facts(
                &format!("SOFTWARE_VERSION=v1.{minor}.0"),
                "SOFTWARE_VERSION=v1.36.0",
            );
            facts.role = role;
            facts.api_servers = vec![KubernetesMinor(36)];
            assert_eq!(codes(&facts), expected, "{role:?} to 1.{minor}");
        }
    }
}
