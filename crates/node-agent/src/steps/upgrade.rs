//! Upgrades a Kairos node to the image of the container that runs this command.
//! docs/decisions/upgrades.md explains the design.
//!
//! | step | container | module |
//! | --- | --- | --- |
//! | preflight | sees the node read-only, before the cordon | `preflight`, `checks`, `probes` |
//! | apply | privileged, after the drain | `apply`, `kairos_agent`, `installed`, `watchdog` |
//! | verify | sees the node read-only, after the reboot | `verify` |
//! | cancel | privileged, instead of the reboot. It has only the node agent | [`cancel`] |
//!
//! On a node with Trusted Boot, `signed_files` has further checks, and replaces `kairos_agent`.
//!
//! The files of the node are read as data, and never run.

mod apply;
mod args;
pub mod cancel;
mod checks;
mod cloud_config;
mod installed;
mod kairos_agent;
mod preflight;
mod previous_image;
mod probes;
mod signed_files;
mod space;
mod target;
mod verify;
mod watchdog;

use api_types::agent::{Step, StepResult};

use crate::steps::Failure;
use crate::steps::container::Container;
pub use args::UpgradeArgs;
use target::Target;

/// Runs one step of an upgrade.
///
/// # Errors
///
/// Fails if a check rejects the image, if it cannot be written, or if the node has not booted it.
pub fn run(args: &UpgradeArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    let target = Target::read(args, container)?;
    match args.step {
        Step::Preflight => preflight::run(&target),
        Step::Apply => apply::run(&target),
        Step::Verify => verify::run(&target),
    }
}
