//! How the NodeOp of a NodeConfig runs the node agent. Pure.
//!
//! No controller reads a Secret, so only a node can tell what the content is. Each preflight that
//! passes reports the hash of the content, and the first such report becomes `status.contentHash`
//! of the NodeOp. A node with another hash fails before its drain. The Secret may still change
//! during the drain, so the command gets the hash in [`ENV_CONTENT_HASH`] and compares it again.
//!
//! [`ENV_CONTENT_HASH`]: crate::names::ENV_CONTENT_HASH

use k8s_openapi::api::core::v1::{EnvVar, KeyToPath, SecretVolumeSource};
use strum::{Display, EnumIter, EnumString};

use super::{AGENT_PATH, Step, StepResult};
use crate::names::ENV_CLOUD_CONFIG;
use crate::nodeconfig::{ConfigSource, default_fallback_after_seconds};
use crate::nodeop::{DrainOptions, InputMount, InputVolume, Inputs, NodeOpSpec, PreflightCommand};
use crate::nodeopupgrade::UpgradeDrainOptions;
use crate::text::escape_for_kubelet;

/// The subcommand of the node agent.
const SUBCOMMAND: &str = "node-config";
const VOLUME: &str = "cloud-config";
const SECRET_DIRECTORY: &str = "/config";
const SECRET_FILE: &str = "cloud-config";

/// The result of a step of a NodeConfig. A node without Kairos is skipped with
/// [`UpgradeCode::NotKairos`](super::UpgradeCode::NotKairos).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter, EnumString)]
pub enum ConfigCode {
    /// Passed: the node needs the content. Unlike other reports of a preflight, it skips no node.
    ConfigChecked,
    /// Skipped: the node has booted with the content.
    AlreadyConfigured,
    /// Rejected: Kairos would ignore the cloud config, or a part of it.
    InvalidConfig,
    /// Rejected: the file on the node belongs to a NodeConfig in another namespace.
    OtherOwner,
    /// Rejected: the Secret has changed since the first node has read it.
    OtherContent,
}

impl ConfigCode {
    /// Returns `true` if the node agent fails a node with this code.
    pub fn is_failure(self) -> bool {
        match self {
            Self::ConfigChecked | Self::AlreadyConfigured => false,
            Self::InvalidConfig | Self::OtherOwner | Self::OtherContent => true,
        }
    }
}

/// Returns the spec that applies the content of the NodeConfig `namespace/name` to all nodes, one
/// at a time, and also to those that join later.
///
/// The spec names no image. Its Pods use the node agent of the nodeop-controller, because a node
/// may join years later, when the registry no longer has the agent of today.
pub fn spec(namespace: &str, name: &str, content: ConfigSource<'_>) -> NodeOpSpec {
    let (source, inputs) = match content {
        ConfigSource::Inline("") => ("--remove".to_owned(), Inputs::default()),
        ConfigSource::Inline(text) => ("--inline".to_owned(), inline_inputs(text)),
        ConfigSource::Secret { name, key } => (
            format!("--file={SECRET_DIRECTORY}/{SECRET_FILE}"),
            secret_inputs(name, key),
        ),
    };
    let command = |step: Step| {
        vec![
            AGENT_PATH.to_owned(),
            SUBCOMMAND.to_owned(),
            step.to_string(),
            format!("--owner={namespace}/{name}"),
            source.clone(),
        ]
    };
    let mut spec = NodeOpSpec {
        preflight: Some(PreflightCommand {
            // It starts the node's kairos-agent six times, which is slow on a busy node.
            active_deadline_seconds: 600,
            ..PreflightCommand::new(command(Step::Preflight))
        }),
        command: command(Step::Apply),
        inputs,
        // The node is drained meanwhile, and few failures of this command go away by themselves.
        backoff_limit: 2,
        cordon: true,
        drain_options: Some(DrainOptions::from(&UpgradeDrainOptions::default())),
        reboot_on_success: true,
        fallback_after_seconds: Some(default_fallback_after_seconds()),
        ..NodeOpSpec::default()
    };
    spec.rollout.include_new_nodes = true;
    spec
}

fn inline_inputs(text: &str) -> Inputs {
    // No container starts with a NUL in a variable, so the preflight gets another control character
    // to reject.
    let value = escape_for_kubelet(text).replace('\0', "\u{1}");
    Inputs {
        env: vec![EnvVar {
            name: ENV_CLOUD_CONFIG.to_owned(),
            value: Some(value),
            value_from: None,
        }],
        ..Inputs::default()
    }
}

fn secret_inputs(name: &str, key: &str) -> Inputs {
    let item = KeyToPath {
        key: key.to_owned(),
        path: SECRET_FILE.to_owned(),
        ..KeyToPath::default()
    };
    Inputs {
        volumes: vec![InputVolume {
            name: VOLUME.to_owned(),
            config_map: None,
            secret: Some(SecretVolumeSource {
                secret_name: Some(name.to_owned()),
                items: Some(vec![item]),
                ..SecretVolumeSource::default()
            }),
        }],
        volume_mounts: vec![InputMount {
            name: VOLUME.to_owned(),
            mount_path: SECRET_DIRECTORY.to_owned(),
            sub_path: None,
            read_only: None,
        }],
        ..Inputs::default()
    }
}

/// Returns `true` for the commands of [`spec`].
pub(crate) fn is_node_config_command(command: &[String]) -> bool {
    matches!(command, [binary, name, ..] if binary == AGENT_PATH && name == SUBCOMMAND)
}

/// Returns the path of a NodeConfig's file on a node.
pub fn file_path(name: &str) -> String {
    format!("/oem/91_{name}.yaml")
}

/// Returns the hash in the report of a preflight that has passed, such as `ConfigChecked HASH`. It
/// is the first 16 digits of the content's SHA-256.
pub fn reported_hash(report: &str) -> Option<&str> {
    let (code, hash) = report.split_once(' ')?;
    let code: ConfigCode = code.parse().ok()?;
    (!code.is_failure()).then_some(hash)
}

/// Returns the failure of a node that has read content with the hash `found`.
pub fn other_content(found: &str, expected: &str) -> StepResult {
    let cause = format!(
        "The Secret has changed since the first node has read it: its hash is {found} instead of \
         {expected}."
    );
    StepResult::new(ConfigCode::OtherContent, cause)
        .with_next_step("To apply the new content to all nodes, retry the NodeConfig.")
}
