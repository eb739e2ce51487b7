//! The command-line interface.

use crate::commands::{images, logs, retry, rollback, run, status, upgrade};
use crate::flags::ConnectionFlags;

/// Upgrades Kairos nodes, runs commands on them, and shows the status of both.
#[derive(Debug, clap::Parser)]
#[command(name = "kubectl-kairos", bin_name = "kubectl kairos", version)]
pub(crate) struct Cli {
    /// Flags for the connection to the cluster.
    #[command(flatten)]
    pub connection: ConnectionFlags,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the newest Kairos images for the nodes' Kubernetes minor version and the next one.
    Images(images::ImagesArguments),
    /// Upgrade nodes to a Kairos image, and follow the upgrade.
    Upgrade(upgrade::UpgradeArguments),
    /// Show each node of an operation. `kubectl get nodeopupgrades,nodeops` lists the operations.
    Status(status::StatusArguments),
    /// Retry a finished operation on the nodes that did not succeed.
    Retry(retry::RetryArguments),
    /// Roll nodes back to the image that they ran before their last upgrade.
    Rollback(rollback::RollbackArguments),
    /// Run a command on nodes, and print the output of each node.
    Run(run::RunArguments),
    /// Print the output of an operation's nodes.
    Logs(logs::LogsArguments),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_every_flag_has_help() {
        let mut command = Cli::command();
        command.build();
        command.clone().debug_assert();
        for subcommand in command.get_subcommands() {
            assert!(
                subcommand.get_about().is_some(),
                "{}",
                subcommand.get_name()
            );
            for argument in subcommand.get_arguments() {
                let name = format!("{} {}", subcommand.get_name(), argument.get_id());
                assert!(argument.get_help().is_some(), "{name}");
            }
        }
    }

    #[test]
    fn no_subcommand_shadows_a_connection_flag() {
        let root = Cli::command();
        for subcommand in root.get_subcommands() {
            for argument in subcommand.get_arguments() {
                // clap would confuse the two values and panic.
                let is_taken = root
                    .get_arguments()
                    .any(|flag| flag.get_id() == argument.get_id());
                let name = subcommand.get_name();
                assert!(!is_taken, "{name} {}", argument.get_id());
            }
        }
    }
}
