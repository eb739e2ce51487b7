//! The program `node-agent`, which runs on nodes for NodeOps that check, cordon, drain, reboot,
//! upgrade or roll back them. It is linked statically, so containers of other images can run it.

pub mod boot;
pub mod chroot;
pub mod container;
pub mod enter;
pub mod image;
pub mod power;
pub mod reboot;
pub mod rollback;
pub mod upgrade;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
pub use kairos_host::root as host;

/// Checks and reboots a node.
#[derive(Clone, Debug, Parser)]
#[command(name = "node-agent", version)]
pub struct Args {
    /// The step to run.
    #[command(subcommand)]
    pub step: Step,
}

/// The steps of the agent.
#[derive(Clone, Debug, Subcommand)]
pub enum Step {
    /// Fails if the host is in another boot than this one.
    Boot(boot::BootArgs),
    /// Reboots the host if it is in this boot, and exits after the reboot.
    Reboot(reboot::RebootArgs),
    /// Copies this program to a file, from which containers of other images start it.
    Copy(image::CopyArgs),
    /// Fails if the image of this container is made for another architecture than the node.
    Image(image::ImageArgs),
    /// Runs one step of an upgrade to the image of this container.
    Upgrade(upgrade::UpgradeArgs),
    /// Runs one step of a rollback to the passive image of the host.
    Rollback(rollback::RollbackArgs),
    /// Replaces this process by a program of the host, below the mounted root of the host.
    Chroot(chroot::ChrootArgs),
    /// Replaces this process by a program of the host, in the host's namespaces.
    #[command(hide = true)]
    Enter(enter::EnterArgs),
}

/// Runs one step, and returns its exit code.
pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    match &args.step {
        Step::Boot(args) => return boot::run(args),
        Step::Reboot(args) => reboot::run(args)?,
        Step::Copy(args) => image::copy(args)?,
        Step::Image(args) => image::check(args)?,
        Step::Upgrade(args) => return container::run(|container| upgrade::run(args, container)),
        Step::Rollback(args) => return container::run(|container| rollback::run(args, container)),
        Step::Chroot(args) => chroot::run(args)?,
        Step::Enter(args) => enter::run(args)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes one line to the Pod's log.
fn log(line: &str) {
    eprintln!("node-agent: {line}");
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }
}
