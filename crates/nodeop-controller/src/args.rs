//! The command line of the controller.

use api_types::names::LEASES_OF_GO_OPERATOR;
use clap::Parser;
use health_checks::evaluator::Evaluator;
use operator_runtime::args::RuntimeArgs;
use operator_runtime::namespaces::Namespaces;

use crate::objects::BuildSettings;

/// Runs the command of each NodeOp on the selected nodes, one Job per node, and reports the results
/// in its status.
#[derive(Clone, Debug, Parser)]
#[command(name = "nodeop-controller", version = api_types::BUILD_VERSION)]
#[command(mut_arg("yield_to_lease", |flag| flag.default_values(LEASES_OF_GO_OPERATOR)))]
pub struct Args {
    /// Flags that all controllers share.
    #[command(flatten)]
    pub runtime: RuntimeArgs,

    /// Namespaces that the controller works in.
    #[command(flatten)]
    pub namespaces: Namespaces,

    /// Flags for the objects that the controller creates.
    #[command(flatten)]
    pub settings: BuildSettings,

    /// Seconds that a Pod may fail to start, for example because its image cannot be pulled. A
    /// running pull may take longer.
    #[arg(
        long,
        env = "POD_START_SECONDS",
        default_value_t = 600,
        value_parser = clap::value_parser!(u32).range(1..=86_400)
    )]
    pub pod_start_seconds: u32,

    /// Namespace whose workloads are not waited for, and cannot fail a node. Their Pods are still
    /// drained, and their PDBs hold. Repeat the flag or separate names by commas.
    #[arg(
        long,
        env = "IGNORE_WORKLOADS_IN",
        value_name = "NAMESPACE",
        value_delimiter = ','
    )]
    pub ignore_workloads_in: Vec<String>,

    /// Node that the controller runs on. NodeOps take it last of its group. In a Deployment, set it
    /// to spec.nodeName of the downward API.
    #[arg(long, env = "NODE_NAME")]
    pub node_name: Option<String>,

    /// Where health checks are evaluated. Not a flag: `main` sets it.
    #[arg(skip)]
    pub evaluator: Evaluator,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_line_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn pull_secrets_may_be_repeated_or_listed() {
        let args = Args::parse_from([
            "nodeop-controller",
            "--image-pull-secret",
            "a,b",
            "--image-pull-secret",
            "c",
        ]);
        assert_eq!(args.settings.image_pull_secrets, ["a", "b", "c"]);
    }
}
