//! The command line of an upgrade step.

use api_types::agent::{Step, UpgradeOptions};

/// Arguments of the `upgrade` subcommand. [`UpgradeOptions::command`] builds them.
#[derive(Clone, Debug, clap::Args)]
pub struct UpgradeArgs {
    /// The step to run: preflight, apply or verify.
    pub step: Step,

    /// What to upgrade, as JSON.
    #[arg(long)]
    pub options: UpgradeOptions,

    /// A path in the image to exclude from the new system. May be repeated.
    #[arg(long = "exclude-path", value_name = "PATTERN")]
    pub exclude_paths: Vec<String>,
}
