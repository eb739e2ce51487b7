//! The `node-agent` binary, which performs the parts of a NodeOp that have to run on the node:
//! checks, reboots, upgrades and rollbacks. It is statically linked, so it also runs in containers
//! of other images, and on the node itself.
//!
//! | module | contents |
//! | --- | --- |
//! | [`steps`] | what the nodeop-controller runs in Pods, with one subcommand per container |
//! | [`at_boot`] | what the node runs by itself, from a copy that a step has left there |
//! | [`host`] | what both know about the node: its files, and those that the agent keeps there |
//!
//! `steps` and `at_boot` use `host`, and never each other. Release files, the boot state and the
//! boot loader are accessed through [`kairos_host`]. See `docs/decisions/nodeop.md` and
//! `docs/decisions/upgrades.md` for the design.

pub mod at_boot;
pub mod host;
pub mod steps;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use steps::{
    boot, chroot, configuration, container, enter, image, node_config, reboot, rollback, upgrade,
};

/// Checks, reboots, upgrades or rolls back a node.
#[derive(Clone, Debug, Parser)]
#[command(name = "node-agent", version = api_types::BUILD_VERSION)]
pub struct Args {
    /// The step to run.
    #[command(subcommand)]
    pub step: Step,
}

/// The steps of the agent.
#[derive(Clone, Debug, Subcommand)]
pub enum Step {
    /// Fails if the host's boot ID differs from the given one.
    Boot(boot::BootArgs),
    /// Reboots the host if it has the given boot ID, and exits after the reboot.
    Reboot(reboot::RebootArgs),
    /// Copies this binary to a file, so that containers with other images can run it.
    Copy(image::CopyArgs),
    /// Fails if this container's image is built for a different architecture than the node's.
    Image(image::ImageArgs),
    /// Runs one step of an upgrade to the image of this container.
    Upgrade(upgrade::UpgradeArgs),
    /// Cancels an upgrade before its reboot, so that the host boots its running system again.
    Cancel(upgrade::cancel::CancelArgs),
    /// Runs one step of a rollback to the passive image of the host.
    Rollback(rollback::RollbackArgs),
    /// Runs one step of the fallback for a NodeOp's change.
    Configuration(configuration::ConfigurationArgs),
    /// Checks or writes the cloud config of a NodeConfig.
    NodeConfig(node_config::NodeConfigArgs),
    /// Undoes an upgrade or a NodeOp's change unless the node works with it. Runs on the node.
    #[command(subcommand)]
    Watchdog(at_boot::watchdog::Command),
    /// Takes back the files of a newer image. Runs on a node that has booted its passive image.
    RestoreFiles,
    /// Executes a host command, chrooted into the host's mounted root file system.
    Chroot(chroot::ChrootArgs),
    /// Executes a host command in the host's namespaces.
    #[command(hide = true)]
    Enter(enter::EnterArgs),
}

/// Runs the step that the command line names, and returns its exit code.
///
/// # Errors
///
/// Fails if the termination message cannot be written, and with the error of a subcommand that has
/// no result for the controller.
pub fn main() -> anyhow::Result<ExitCode> {
    let succeeded = |()| ExitCode::SUCCESS;
    match &Args::parse().step {
        Step::Boot(args) => container::run(|_| boot::run(args)),
        Step::Image(args) => container::run(|_| image::check(args)),
        Step::Upgrade(args) => container::run(|container| upgrade::run(args, container)),
        Step::Cancel(args) => container::run(|container| upgrade::cancel::run(args, container)),
        Step::Rollback(args) => container::run(|container| rollback::run(args, container)),
        Step::Configuration(args) => {
            container::run(|container| configuration::run(args, container))
        }
        Step::NodeConfig(args) => container::run(|container| node_config::run(args, container)),
        Step::Reboot(args) => reboot::run(args).map(succeeded),
        Step::Copy(args) => image::copy(args).map(succeeded),
        Step::Chroot(args) => chroot::run(args).map(succeeded),
        Step::Enter(args) => enter::run(args).map(succeeded),
        Step::Watchdog(command) => at_boot::watchdog::run(command).map(succeeded),
        Step::RestoreFiles => at_boot::restore_files().map(succeeded),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_line_is_consistent() {
        Args::command().debug_assert();
    }
}
