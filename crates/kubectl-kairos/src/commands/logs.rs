//! `kubectl kairos logs OPERATION [NODE]`: prints the output of nodes.

use std::process::ExitCode;

use anyhow::ensure;

use crate::connection::Connection;
use crate::find;
use crate::flags::ConnectionFlags;
use crate::pod_logs::print_output;
use crate::rbac::Permissions;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "logs",
    rules: &[
        ("nodeops.operator.kairos.io", "get"),
        ("nodeopupgrades.operator.kairos.io", "get"),
        ("pods", "list"),
        ("pods/log", "get"),
    ],
};

/// Arguments of `logs`.
#[derive(Debug, clap::Args)]
pub(crate) struct LogsArguments {
    /// Name of the operation.
    operation: String,
    /// Show only the output of this node.
    node: Option<String>,
}

/// Prints the output of the operation's commands.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &LogsArguments,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let operation = find::operation(&connection, &arguments.operation).await?;
    let is_wanted = |node: &str| {
        arguments
            .node
            .as_deref()
            .is_none_or(|wanted| wanted == node)
    };
    let count = print_output(&connection, &operation, is_wanted).await?;
    let status = connection.command(&format!("kubectl kairos status {}", operation.name()));
    ensure!(
        count > 0,
        "{operation} has no output there; {status} shows its nodes. Logs are deleted a day after an operation ends"
    );
    Ok(ExitCode::SUCCESS)
}
