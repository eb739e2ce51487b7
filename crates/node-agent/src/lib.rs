//! The `node-agent` binary, which performs the parts of a NodeOp that have to run on the node:
//! checks, reboots, upgrades and rollbacks.
//!
//! The nodeop-controller runs it in Pods on the node, with one subcommand ([`Step`]) per container,
//! and reads the result from the exit code and the termination message. The binary is statically
//! linked and can copy itself to a volume, so it also runs in containers of other images. That is
//! how an upgrade runs inside the Kairos image that it installs.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`boot`] | checks the boot ID before a command runs |
//! | [`image`] | copies this binary, and checks the architecture of an image |
//! | `chroot`, `enter` | run a host command in the host's root directory or namespaces |
//! | [`reboot`], `power` | decide when to request or force a reboot, and perform it |
//! | [`upgrade`] | installs the container's image on the node, and arms the rollback watchdog |
//! | [`rollback`] | makes the node boot its passive image |
//! | [`configuration`] | lets a NodeOp's change undo itself, with the same watchdog |
//! | `image_files` | gives the previous image its files in persistent directories back |
//! | `hooks` | installs the cloud configs that act in later boots |
//! | `control_plane` | finds the control-plane components that have to be back after an upgrade |
//! | `datastore` | decides whether the previous image can read the node's datastore |
//! | `passive_boot` | finds the extensions and kernel arguments that the previous image lacks |
//! | `trusted_boot`, `pe` | decide whether a node with Trusted Boot can start a signed file |
//! | `cause` | finds the cause of a failed write |
//! | [`container`] | the environment of upgrade and rollback steps, which tests replace |
//!
//! Release files, the boot state and the boot loader are accessed through [`kairos_host`]. See
//! `docs/decisions/nodeop.md` and `docs/decisions/upgrades.md` for the design.

pub mod boot;
mod cause;
mod chroot;
pub mod configuration;
pub mod container;
mod control_plane;
mod datastore;
mod enter;
mod files;
mod hooks;
pub mod image;
mod image_files;
mod last_upgrade;
mod log;
mod passive_boot;
mod pe;
mod power;
pub mod reboot;
pub mod rollback;
mod trusted_boot;
pub mod upgrade;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

pub use chroot::ChrootArgs;
pub use enter::EnterArgs;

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
    /// Runs one step of a rollback to the passive image of the host.
    Rollback(rollback::RollbackArgs),
    /// Runs one step of the fallback for a NodeOp's change.
    Configuration(configuration::ConfigurationArgs),
    /// Takes back the files of a newer image. Runs on a node that has booted its passive image.
    RestoreFiles,
    /// Executes a host command, chrooted into the host's mounted root file system.
    Chroot(ChrootArgs),
    /// Executes a host command in the host's namespaces.
    #[command(hide = true)]
    Enter(EnterArgs),
}

/// Runs the step that the command line names, and returns its exit code.
pub fn main() -> anyhow::Result<ExitCode> {
    match &Args::parse().step {
        Step::Boot(args) => return boot::run(args),
        Step::Reboot(args) => reboot::run(args)?,
        Step::Copy(args) => image::copy(args)?,
        Step::Image(args) => image::check(args)?,
        Step::Upgrade(args) => return container::run(|container| upgrade::run(args, container)),
        Step::Rollback(args) => return container::run(|container| rollback::run(args, container)),
        Step::Configuration(args) => {
            return container::run(|container| configuration::run(args, container));
        }
        Step::RestoreFiles => image_files::run()?,
        Step::Chroot(args) => chroot::run(args)?,
        Step::Enter(args) => enter::run(args)?,
    }
    Ok(ExitCode::SUCCESS)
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
