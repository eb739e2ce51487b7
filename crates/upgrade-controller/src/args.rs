//! The command line of the controller.

use api_types::names::LEASES_OF_GO_OPERATOR;
use clap::Parser;
use operator_runtime::args::RuntimeArgs;
use operator_runtime::namespaces::Namespaces;

use crate::objects::BuildSettings;

/// Carries out NodeOpUpgrades and NodeConfigs: creates a NodeOp for each, and shows its progress.
#[derive(Clone, Debug, Parser)]
#[command(name = "upgrade-controller", version = api_types::BUILD_VERSION)]
#[command(mut_arg("yield_to_lease", |flag| flag.default_values(LEASES_OF_GO_OPERATOR)))]
pub struct Args {
    /// Flags that all controllers share.
    #[command(flatten)]
    pub runtime: RuntimeArgs,

    /// The namespaces that the controller works in.
    #[command(flatten)]
    pub namespaces: Namespaces,

    /// Flags for the NodeOps that the controller creates.
    #[command(flatten)]
    pub settings: BuildSettings,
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
