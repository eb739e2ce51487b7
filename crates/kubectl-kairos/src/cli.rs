//! The command-line interface.

use crate::commands::{
    configure, download, images, logs, pause, retry, rollback, run, status, upgrade,
};
use crate::flags::ConnectionFlags;

/// Upgrades and configures Kairos nodes, runs commands on them, and shows the status of operations
/// and builds.
#[derive(Debug, clap::Parser)]
#[command(name = "kubectl-kairos", bin_name = "kubectl kairos", version = api_types::BUILD_VERSION)]
#[command(args_override_self = true)]
#[command(after_help = "Examples:
  # Find an image, upgrade to it, and see what the nodes run
  kubectl kairos images
  kubectl kairos upgrade registry.example.com/kairos:v2
  kubectl kairos status

Run `kubectl kairos COMMAND --help` for more examples.")]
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
    #[command(after_help = "Examples:
  # Find images to upgrade to
  kubectl kairos images

  # Print only the image names for the next Kubernetes minor version, from a mirror
  kubectl kairos images --registry registry.example.com/kairos --kubernetes next -o name")]
    Images(images::ImagesArguments),
    /// Upgrade nodes to a Kairos image, and watch the upgrade.
    ///
    /// Creates the NodeOpUpgrade, or edits it. A new upgrade takes all nodes, one at a time, and
    /// stops at the first failure. An existing one keeps each setting unless a flag replaces it,
    /// except force and allow, which a new image resets.
    #[command(after_help = "Examples:
  # Show the node order and any blockers, and check the image, without upgrading
  kubectl kairos upgrade registry.example.com/kairos:v2 --preview

  # Create the upgrade \"kairos\" for all nodes, or give it a new image
  kubectl kairos upgrade registry.example.com/kairos:v2

  # Give the upgrade the newest release with the same Kubernetes minor version
  kubectl kairos upgrade --latest

  # Wait for a build, and upgrade to the image that it has pushed
  kubectl kairos upgrade osartifact/node-image

  # Give one site its own upgrade, for a quarter of its nodes at a time
  kubectl kairos upgrade registry.example.com/kairos:v2 --name site-a -l site=a --concurrency 25%")]
    Upgrade(upgrade::UpgradeArguments),
    /// Put a cloud config on nodes, and watch them reboot with it.
    ///
    /// Stores the file in a Secret, and creates or edits the NodeConfig. An existing one keeps each
    /// setting, such as its selector, unless a flag replaces it.
    #[command(after_help = "Examples:
  # Put a file on all nodes, one at a time, or roll out its next version
  kubectl kairos configure tuning -f cloud-config.yaml

  # Configure one site, with a file from standard input
  kubectl kairos configure site-a -f - -l site=a")]
    Configure(configure::ConfigureArguments),
    /// Show an operation or a build in detail, or list all of them and the node versions.
    #[command(after_help = "Examples:
  # List the operations and builds of all namespaces, and the versions that the nodes run
  kubectl kairos status -A

  # Watch an upgrade until it finishes
  kubectl kairos status kairos --watch

  # Show the steps and files of a build
  kubectl kairos status osartifact/my-iso")]
    Status(status::StatusArguments),
    /// Pause an operation, so that no further node starts or reboots.
    #[command(after_help = "Examples:
  # Pause the operation that is running, or else the only upgrade
  kubectl kairos pause

  # Pause one of several
  kubectl kairos pause site-a")]
    Pause(pause::PauseArguments),
    /// Resume a paused operation.
    #[command(after_help = "Examples:
  # Resume an upgrade
  kubectl kairos resume kairos")]
    Resume(pause::PauseArguments),
    /// Retry a finished operation on the nodes that did not succeed, or build an OSArtifact again.
    #[command(after_help = "Examples:
  # Retry a failed upgrade
  kubectl kairos retry kairos

  # Build again, and keep the image unless its base image or another input has changed
  kubectl kairos retry osartifact/node-image")]
    Retry(retry::RetryArguments),
    /// Roll nodes back to the image that they ran before their last upgrade.
    #[command(after_help = "Examples:
  # Roll back two nodes, one at a time
  kubectl kairos rollback worker-1 worker-2")]
    Rollback(rollback::RollbackArguments),
    /// Run a command on nodes, and print the output of each node.
    ///
    /// Without --reboot, the command runs on all nodes at once, and a failure stops no other node.
    /// It shares each node's processes and network, so systemctl and pkill act on the node itself.
    #[command(after_help = "Examples:
  # Print the kernel version of every node
  kubectl kairos run -- uname -r

  # Run one of the nodes' own binaries, one node at a time until one fails
  kubectl kairos run --chroot --concurrency 1 --stop-on-failure -- systemctl is-active k3s

  # Drain and reboot all nodes, one at a time, for example to restart Kubernetes
  kubectl kairos run --reboot

  # Run a shell pipeline on some nodes
  kubectl kairos run -l site=a -- 'df -h /host/usr/local | tail -n 1'")]
    Run(run::RunArguments),
    /// Print the logs of an operation's nodes or of a build's steps.
    #[command(after_help = "Examples:
  # Print the log of an upgrade on one node
  kubectl kairos logs kairos worker-1

  # Stream the logs of a build until it finishes
  kubectl kairos logs osartifact/my-iso --follow")]
    Logs(logs::LogsArguments),
    /// Download the files of a build, and verify their checksums.
    #[command(after_help = "Examples:
  # Download all files into the current directory
  kubectl kairos download my-iso

  # Download one file into another directory
  kubectl kairos download my-iso my-iso.iso --output-dir /tmp/images")]
    Download(download::DownloadArguments),
    /// Print the script that adds this plugin to kubectl's own shell completion.
    #[command(after_help = "Examples:
  # Install the script in a directory of your PATH
  kubectl kairos completion > ~/.local/bin/kubectl_complete-kairos
  chmod +x ~/.local/bin/kubectl_complete-kairos")]
    Completion,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::{CommandFactory as _, Parser as _};

    use super::*;

    #[test]
    fn cli_is_consistent_and_documented() {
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
    fn upgrade_help_groups_flags_with_preview_first() {
        let mut root = Cli::command();
        let help = root.find_subcommand_mut("upgrade").unwrap().render_help();
        let help = help.to_string();
        let positions = [
            "Options:",
            "  --preview ",
            "Rollout:",
            "  --rollback-on-failure",
            "Image:",
            "  --allow ",
            "Latest release:",
            "  --latest ",
        ]
        .map(|text| help.find(text));
        assert!(positions[0].is_some() && positions.is_sorted(), "{help}");
    }

    #[test]
    fn subcommands_do_not_shadow_connection_flags() {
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

    #[test]
    fn subcommand_examples_parse() {
        for subcommand in Cli::command().get_subcommands() {
            let name = subcommand.get_name();
            let help = subcommand.get_after_help().map(ToString::to_string);
            let help = help.unwrap_or_default();
            assert!(help.contains(&format!("  kubectl kairos {name}")), "{name}");
            for example in help
                .lines()
                .filter_map(|line| line.strip_prefix("  kubectl "))
            {
                let (example, _) = example.split_once(" > ").unwrap_or((example, ""));
                let parsed = Cli::try_parse_from(shlex::split(example).unwrap());
                assert!(parsed.is_ok(), "{example}: {parsed:?}");
            }
        }
    }

    #[test]
    fn flag_syntax_is_consistent() {
        let mut root = Cli::command();
        root.build();
        let mut syntax_by_long = BTreeMap::new();
        let mut long_by_short = BTreeMap::new();
        for flag in root
            .get_subcommands()
            .flat_map(clap::Command::get_arguments)
        {
            let Some(long) = flag.get_long() else {
                continue;
            };
            let value_type = flag.get_value_parser().type_id();
            let syntax = (flag.get_short(), flag.get_num_args(), value_type);
            assert_eq!(
                *syntax_by_long.entry(long).or_insert(syntax),
                syntax,
                "--{long}"
            );
            // As in kubectl, -f is --follow for logs, and otherwise --filename.
            if let Some(short) = flag.get_short().filter(|_| long != "follow") {
                assert_eq!(
                    *long_by_short.entry(short).or_insert(long),
                    long,
                    "-{short}"
                );
            }
        }
    }
}
