//! Rejects content of a NodeConfig that no boot would apply in full.

use std::time::Duration;

use api_types::agent::StepResult;
use api_types::agent::node_config::ConfigCode;
use api_types::text;
use kairos_host::cloud_config::{self, Mistake, Rejection};
use kairos_host::commands::Commands;

use super::Written;
use crate::host::cloud_config::config_check::{self, Checked, Scope};
use crate::steps::Failure;

/// For each call of kairos-agent. Six calls fit into the deadline of the preflight.
const TIMEOUT: Duration = Duration::from_secs(90);

fn invalid(Rejection { cause, next_step }: Rejection) -> Failure {
    StepResult::new(
        ConfigCode::InvalidConfig,
        format!("The cloud config {cause}."),
    )
    .with_next_step(next_step)
    .into()
}

/// Returns the text of the content, unless it has a mistake that is one on every node.
pub(super) fn decode(content: &[u8]) -> Result<String, Failure> {
    let text = text::decode(content).map_err(|text::NotText { line }| {
        invalid(Rejection::new(
            &format!("is not UTF-8 or UTF-16 in line {line}"),
            "Save the file as UTF-8.",
        ))
    })?;
    cloud_config::check_for_boot(&text).map_err(invalid)?;
    Ok(text)
}

/// Asks the node's kairos-agent about the file that is to be written.
pub(super) fn check(commands: &Commands, file: &str) -> Result<Checked, Failure> {
    let commands = commands.with_timeout(TIMEOUT);
    config_check::check(&commands, file, Scope::WholeFile).map_err(|mistake| {
        let line = mistake.line.saturating_sub(Written::LINES).max(1);
        invalid(Mistake { line, ..mistake }.into())
    })
}
