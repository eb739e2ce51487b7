//! The interface between the controllers and the commands that they run on nodes.
//!
//! A NodeOp pins the image of the node agent, so a newer controller or plugin may start an older
//! agent. Subcommands and codes must keep their meaning.

pub mod node_config;
mod result;

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumIter, EnumString};

use crate::lenient::readable_fields;
use crate::text::escape_for_kubelet;

pub use result::{StepResult, code_of};

/// Path of the node agent in its own image.
pub const AGENT_PATH: &str = "/node-agent";

/// Directory at which `spec.advanced.mountAgent` mounts the node agent.
/// kairos-agent never copies /tmp, so the mount point does not become part of the new system.
pub const MOUNTED_AGENT_DIRECTORY: &str = "/tmp/kairos-node-agent";

/// Path of the node agent in [`MOUNTED_AGENT_DIRECTORY`].
pub const MOUNTED_AGENT_PATH: &str = "/tmp/kairos-node-agent/node-agent";

/// Where a node keeps the files of its previous image, and those that it has taken back from the
/// newer one. Only root can enter it.
pub const IMAGE_FILES_DIRECTORY: &str = "/usr/local/.kairos/image-files";

/// Where a node keeps what it needs to undo a NodeOp's change, and what it has rejected.
pub const CONFIGURATION_DIRECTORY: &str = "/usr/local/.kairos/configuration";

/// The part of [`CONFIGURATION_DIRECTORY`] to which the verify Pod writes its confirmation.
pub const MARKER_DIRECTORY: &str = "/usr/local/.kairos/configuration/marker";

/// Exit code of the step `boot` if the node has a different boot ID.
/// It fails the command's Job immediately.
pub const OTHER_BOOT: u8 = 75;

/// Time that the operator gets on top of the timeout of the verification, to start it and to record
/// its result on the Node.
const VERIFY_MARGIN_SECONDS: u32 = 120;

/// The result of the step `reboot`, if the host has not rebooted as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
pub enum RebootCode {
    /// The host rejected the reboot request.
    #[strum(serialize = "RebootRequestFailed")]
    RequestFailed,
    /// The agent reset the host without an orderly shutdown.
    #[strum(serialize = "RebootForced")]
    Forced,
    /// The deadline passed before the host rebooted.
    #[strum(serialize = "RebootExpired")]
    Expired,
}

/// The role of a node. In kebab case, this is the value of the environment variable `NODE_ROLE`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, AsRefStr, EnumString, Serialize, Deserialize, JsonSchema,
)]
#[strum(serialize_all = "kebab-case")]
pub enum NodeRole {
    /// A node that is not part of the control plane.
    Worker,
    /// The node runs an API server or a member of the datastore.
    #[serde(other)]
    ControlPlane,
}

/// A step of an upgrade, a rollback or a NodeConfig. Each is a subcommand of the node agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum Step {
    /// Checks the node before anything is changed.
    Preflight,
    /// Changes the node.
    Apply,
    /// Checks the node after its reboot.
    Verify,
}

/// What an upgrade does on a node. The node agent gets it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UpgradeOptions {
    /// The system to write.
    pub stage: UpgradeStage,
    /// The nodes whose active system is left alone.
    pub skip: SkipPolicy,
    /// How to decide whether a node already runs the image, if the node has not recorded a digest.
    pub unknown_digest: UnknownDigest,
    /// Seconds since 1970. A node that was created after this time is downgraded only if `allow`
    /// contains `Downgrade`, regardless of `skip`.
    pub new_nodes_since: Option<i64>,
    /// Checks whose failure does not stop the upgrade.
    pub allow: Vec<OverridableCheck>,
    /// The image was changed back to an image that has completed before. This permits a downgrade,
    /// except on new nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reverted: bool,
    /// An automatic update has chosen the image, which must not bring a new minor version of
    /// Kubernetes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_kubernetes_minor: bool,
    /// Make kairos-agent write detailed logs.
    pub debug: bool,
    /// Arm the rollback watchdog with this timeout. `None` arms no watchdog.
    pub fallback_after_seconds: Option<u32>,
    /// Identifies the upgrade and the edit that has requested this image. Retries keep the ID. The
    /// node stores it with the image, so that a rollback can tell whether that image is still
    /// installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}

/// The system that one NodeOp of an upgrade writes. No NodeOp writes both, so that one bad image
/// cannot replace both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeStage {
    /// The active system.
    #[default]
    Active,
    /// The active system. The preflight also checks that the recovery system can follow.
    ActiveBeforeRecovery,
    /// The recovery system, on nodes that run the image as their active system.
    RecoveryAfterActive,
    /// The recovery system, whatever the node runs.
    Recovery,
}

impl UpgradeStage {
    /// Returns `true` if the active system is written. Otherwise the recovery system is.
    pub fn writes_active(self) -> bool {
        matches!(self, Self::Active | Self::ActiveBeforeRecovery)
    }

    /// Returns `true` if the preflight checks the recovery partition.
    pub fn checks_recovery(self) -> bool {
        self != Self::Active
    }
}

/// How to decide whether a node already runs the image, if the node has not recorded a digest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnknownDigest {
    /// The node runs the image if their release files agree.
    #[default]
    CompareRelease,
    /// The node is assumed not to run the image. For upgrades that name a digest.
    Upgrade,
}

/// Which nodes an upgrade skips.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipPolicy {
    /// Every node is upgraded.
    Never,
    /// Skips a node that runs the image, and also boots it next.
    #[default]
    SameVersion,
    /// Also skips a node that has a newer version.
    SameOrNewerVersion,
}

impl UpgradeOptions {
    /// Returns `true` if a failure of this check does not stop the upgrade. A downgrade is also
    /// allowed if the upgrade skips no node, or returns to an earlier image.
    pub fn allows(&self, check: OverridableCheck) -> bool {
        self.allow.contains(&check)
            || check == OverridableCheck::Downgrade
                && (self.skip == SkipPolicy::Never || self.is_reverted)
    }

    /// Returns the container command for one step, in which the kubelet expands nothing.
    /// `exclude_paths` are separate arguments, because Linux limits each argument to 128 KiB.
    pub fn command(&self, step: Step, exclude_paths: &[String]) -> Vec<String> {
        // Serializing plain values cannot fail.
        let options = serde_json::to_string(self).unwrap_or_default();
        let mut command = vec![
            MOUNTED_AGENT_PATH.to_owned(),
            "upgrade".to_owned(),
            step.to_string(),
            format!("--options={options}"),
        ];
        command.extend(
            exclude_paths
                .iter()
                .map(|path| format!("--exclude-path={}", escape_for_kubelet(path))),
        );
        command
    }

    /// Returns the arguments of the node agent that cancel this upgrade before its reboot.
    pub fn cancel_arguments(&self) -> Vec<String> {
        let request = self.request_id.iter();
        ["cancel".to_owned()]
            .into_iter()
            .chain(request.map(|request| format!("--installed-for={request}")))
            .collect()
    }

    /// Returns the options in a [command](Self::command), or `None` for any other command.
    /// Options that only a newer node agent knows do not hide the others.
    pub fn from_command(command: &[String]) -> Option<Self> {
        let json = command
            .iter()
            .find_map(|argument| argument.strip_prefix("--options="))?;
        readable_fields(&json.parse().ok()?, serde_json::json!(Self::default()))
    }

    /// Returns the seconds for which the watchdog waits for the verification, or `None` if these
    /// options ask for no watchdog. A low `fallbackAfterSeconds` must not cut a verification short
    /// that is still within its own timeout.
    pub fn watchdog_seconds(&self, verify_timeout_seconds: u32) -> Option<u32> {
        let verification = verify_timeout_seconds.saturating_add(VERIFY_MARGIN_SECONDS);
        Some(self.fallback_after_seconds?.max(verification))
    }
}

impl FromStr for UpgradeOptions {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> Result<Self, Self::Err> {
        serde_json::from_str(json)
    }
}

/// Returns the report of a command that has armed the rollback watchdog, such as
/// `WatchdogArmed 1800s`. `seconds` is how long the watchdog waits for the verification.
pub fn watchdog_armed(seconds: u32) -> StepResult {
    StepResult::new(UpgradeCode::WatchdogArmed, "").with_version(Some(&format!("{seconds}s")))
}

/// Returns the seconds in a report of [`watchdog_armed`], or `None` for any other report.
pub fn watchdog_seconds(report: &str) -> Option<i32> {
    let (code, seconds) = report.split_once(' ')?;
    if code.parse() != Ok(UpgradeCode::WatchdogArmed) {
        return None;
    }
    seconds.strip_suffix('s')?.parse().ok()
}

/// The result of a step of an upgrade. docs/reasons.md and docs/upgrade.md describe the remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
pub enum UpgradeCode {
    /// Skipped: the node runs the image, and boots it next. In a rollback, that is its previous
    /// image.
    UpToDate,
    /// Skipped: the node has a newer version.
    NewerVersion,
    /// Skipped: the node does not run Kairos.
    NotKairos,
    /// Skipped: the node no longer runs the image, so its recovery system does not get it.
    NotRunning,
    /// Skipped: `rollbackOnFailure` leaves the node as it is, for the reason in the text.
    NotRolledBack,

    /// Rejected: the node uses Trusted Boot, and the image has no signed files.
    NoSignedFiles,
    /// Rejected: the signed files are from a different build than the image around them.
    StaleSignedFiles,
    /// Rejected: the firmware would not start a UKI or the boot loader of the image.
    BadSignature,
    /// Rejected: the TPM would not unlock the disk for a UKI of the image.
    OtherPcrKey,
    /// Rejected: the EFI partition lacks the running system or systemd-boot.
    UnknownSystem,
    /// Rejected: the recovery system is to be upgraded, and the node uses Trusted Boot.
    TrustedBootRecovery,
    /// Rejected: the image is built for Trusted Boot, and the node boots by GRUB.
    TrustedBootImage,
    /// Rejected: the image is for another CPU architecture.
    WrongArchitecture,
    /// Rejected: the node is not installed on a disk.
    LiveMedia,
    /// Rejected: the recovery system is to be upgraded, and the node has none.
    NoRecoveryPartition,
    /// Rejected: the node boots like Kairos, and has no release file.
    NoReleaseFile,
    /// Rejected: a cloud config of the node makes kairos-agent write the recovery system.
    Redirected,
    /// Rejected: the image has no kairos-agent.
    NoAgent,
    /// Rejected: no cloud config of the node has an admin user.
    NoAdminUser,
    /// Rejected: the image is signed, or its kairos-agent does not support `excludePaths`.
    NoExclusion,
    /// Rejected: the image does not fit into a partition.
    NoSpace,

    /// Applied, and the rollback watchdog is armed.
    WatchdogArmed,
    /// Not applied: after the installation, the disk of the node is not as it should be.
    NotInstalled,

    /// Verified: the node runs the new system.
    Upgraded,
    /// Verified: after a rollback, the node runs its previous image.
    RolledBack,
    /// Not verified: the node runs a system other than its active one, or has undone the change of
    /// a NodeOp.
    FellBack,
    /// Not verified: the node runs a different version or digest than the image has.
    WrongVersion,
    /// Not verified: the control-plane node does not reach its gateway.
    NoNetwork,
    /// Not verified: nothing tells which system the node runs.
    Unproven,
}

/// A reason to reject an image for a node, which `allow` can override.
#[derive(
    JsonSchema,
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    Display,
    EnumIter,
    EnumString,
)]
pub enum OverridableCheck {
    /// The image has no Kubernetes, and the node runs it.
    NoKubernetes,
    /// The image and the node have different distributions of Kubernetes, such as k0s and k3s.
    OtherKubernetes,
    /// The image and the node have different Linux distributions.
    OtherDistribution,
    /// The image has an older minor version of Kubernetes than the control-plane node.
    KubernetesDowngrade,
    /// An automatic update has chosen an image with a newer minor version of Kubernetes than the
    /// node and the control plane have.
    KubernetesUpgrade,
    /// The minor version of Kubernetes in the image is too far from those in the cluster.
    KubernetesSkew,
    /// The disk is so full that the kubelet would delete the images of drained Pods. No registry
    /// responds, so the node could not pull them again.
    ImageDiskFull,
    /// The image and the node are for different hardware models, such as generic and rpi4.
    OtherModel,
    /// The image has no FIPS support, and the node has it.
    NoFips,
    /// The image was built with an older kairos-init than the node, or one of both versions is
    /// unknown, and the kairos-agent of the image rejects this.
    OlderImage,
    /// With Trusted Boot, the signed files of the image lack kernel arguments that the node has.
    LostKernelArguments,
    /// The image has a lower version of kairos-init or Kubernetes than the node. Or neither has
    /// risen, and the image has a lower version X.Y.Z with the same X.
    Downgrade,
    /// After the installation, the boot variables do not show that the new system boots, or that
    /// the fallback is armed.
    UnconfirmedBoot,
    /// After the reboot, the controller manager, the scheduler or etcd no longer listens on the
    /// control-plane node.
    MissingComponent,
    /// After the reboot, the node has a new taint that keeps Pods away, or lacks a device.
    NewTaintOrLostDevice,
}

/// Why an upgrade was applied without the rollback watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
pub enum WatchdogBlocker {
    /// A control-plane node gets another minor version of Kubernetes.
    KubernetesChange,
    /// The node or the image has another init system.
    NoSystemd,
    /// GRUB has no configuration for the boot assessment.
    OldKairos,
    /// The image has no curl.
    NoCurl,
    /// The image has no nsenter, which the trial of the watchdog needs.
    NoNsenter,
    /// The image cannot select another boot entry: it has no mount or, with GRUB, no grub2-editenv.
    NoGrubTools,
    /// The copy of the node agent could not be written, or has failed its trial.
    WatchdogUnusable,
    /// In its trial before the reboot, the watchdog did not see that the node is Ready.
    NodeUnreadable,
    /// The cloud config that starts the watchdog cannot be written.
    OemReadOnly,
    /// The node uses Trusted Boot, for which the node agent of format 1 has no watchdog.
    TrustedBoot,
}

impl WatchdogBlocker {
    /// Returns the cause as a clause about the node, for messages.
    pub fn explanation(self) -> &'static str {
        match self {
            Self::KubernetesChange => {
                "its previous Kubernetes minor version may not read the datastore after the new one"
            }
            Self::NoSystemd => "it does not run systemd",
            Self::OldKairos => "its version of Kairos can boot the previous image only once",
            Self::NoCurl => "the image has no curl",
            Self::NoNsenter => "the image has no nsenter",
            Self::NoGrubTools => "the image has no mount or no grub2-editenv",
            Self::WatchdogUnusable => {
                "the watchdog could not be stored on its disk, or does not run there"
            }
            Self::NodeUnreadable => {
                "the certificate of its kubelet does not show whether it is Ready"
            }
            Self::OemReadOnly => "its /oem directory is not writable",
            Self::TrustedBoot => "with Trusted Boot, it falls back only if the image does not boot",
        }
    }
}
