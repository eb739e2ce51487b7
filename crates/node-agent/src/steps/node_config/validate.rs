//! Rejects content of a NodeConfig that no boot would apply in full.

use std::time::Duration;

use api_types::agent::StepResult;
use api_types::agent::node_config::ConfigCode;
use api_types::text;
use kairos_host::cloud_config::{self, BOOT_STAGES, Mistake, MistakeKind, boot_order, line_of};
use kairos_host::commands::Commands;

use super::Written;
use crate::host::config_check::{self, Checked, Scope};
use crate::steps::Failure;

/// For each call of kairos-agent. Six calls fit into the deadline of the preflight.
const TIMEOUT: Duration = Duration::from_secs(90);

const CONFIGURE_K3S: &str = "Write the settings to a file such as \
    /etc/rancher/k3s/config.yaml.d/90-NAME.yaml with write_files.";
const CONFIGURE_K0S: &str = "Change /etc/k0s/k0s.yaml, or add a systemd drop-in, with write_files.";
/// Keys that act only at the installation or the first boot, and what works instead.
const FIRST_BOOT_KEYS: [(&str, &str); 6] = [
    ("k3s", CONFIGURE_K3S),
    ("k3s-agent", CONFIGURE_K3S),
    ("k0s", CONFIGURE_K0S),
    ("k0s-worker", CONFIGURE_K0S),
    (
        "bundles",
        "Use a system extension, or add the files to the image.",
    ),
    (
        "install",
        "Remove the key. Set persistent paths in the stage rootfs.",
    ),
];

fn invalid(cause: &str, next_step: &str) -> Failure {
    StepResult::new(
        ConfigCode::InvalidConfig,
        format!("The cloud config {cause}."),
    )
    .with_next_step(next_step)
    .into()
}

fn explain(mistake: Mistake) -> Failure {
    let next_step = match mistake.kind {
        MistakeKind::RejectedValue => {
            "Correct the value. Permissions are 0644 in stages, and \"0644\" in write_files."
        }
        MistakeKind::UnknownKey => {
            "Correct or remove the key. A boot reads stages, write_files, runcmd, users, \
             ssh_authorized_keys and hostname."
        }
        MistakeKind::Syntax
        | MistakeKind::ControlCharacter
        | MistakeKind::RepeatedKey
        | MistakeKind::SecondDocument
        | MistakeKind::WrongType { .. }
        | MistakeKind::Limit => "Correct the cloud config.",
    };
    invalid(&mistake.to_string(), next_step)
}

/// Returns the text of the content, unless it has a mistake that is one on every node.
pub(super) fn decode(content: &[u8]) -> Result<String, Failure> {
    let text = text::decode(content)
        .map_err(|_| invalid("is not UTF-8 or UTF-16", "Save the file as UTF-8."))?;
    let config = cloud_config::parse(&text).map_err(explain)?;
    // A failed template or download must not remove the configuration of all nodes.
    if config.as_object().is_none_or(serde_json::Map::is_empty) {
        let next_step = "To remove the file from the nodes, set spec.cloudConfig to \"\".";
        return Err(invalid("is empty", next_step));
    }
    for (key, instead) in FIRST_BOOT_KEYS {
        if config.get(key).is_some() {
            let cause = format!("has the key {key}, which has no effect on an installed node");
            return Err(invalid(&cause, instead));
        }
    }
    let mut stages = config["stages"].as_object().into_iter().flatten();
    if let Some((stage, _)) = stages.find(|(stage, _)| boot_order(stage).is_none()) {
        let line = line_of(&text, &["stages".to_owned(), stage.clone()]);
        let stages = BOOT_STAGES.join(", ");
        return Err(invalid(
            &format!("has a stage that no boot runs in line {line}"),
            &format!("Use one of {stages}, optionally with .before or .after."),
        ));
    }
    Ok(text)
}

/// Asks the node's kairos-agent about the file that is to be written.
pub(super) fn check(commands: &Commands, file: &str) -> Result<Checked, Failure> {
    let commands = commands.with_timeout(TIMEOUT);
    config_check::check(&commands, file, Scope::WholeFile).map_err(|mistake| {
        let line = mistake.line.saturating_sub(Written::LINES).max(1);
        explain(Mistake { line, ..mistake })
    })
}
