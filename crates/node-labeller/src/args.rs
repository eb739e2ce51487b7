//! The command line of the controller.

use api_types::names::LEASES_OF_GO_OPERATOR;
use clap::Parser;
use operator_runtime::args::RuntimeArgs;

/// Labels each Kairos node with the release, variant and boot state of its system, among others.
/// Other nodes get none of these labels.
#[derive(Clone, Debug, Parser)]
#[command(name = "node-labeller", version = api_types::BUILD_VERSION)]
#[command(mut_arg("yield_to_lease", |flag| flag.default_values(LEASES_OF_GO_OPERATOR)))]
pub struct Args {
    /// Flags that all controllers share.
    #[command(flatten)]
    pub runtime: RuntimeArgs,

    /// Image of the Pods that detect the system of a node. It must contain /node-labeller-detect,
    /// as the image of this controller does.
    #[arg(long, env = "DETECT_IMAGE")]
    pub detect_image: String,

    /// Namespace of the detection Pods. Its Pod Security level must allow hostPath volumes.
    #[arg(
        long,
        env = "DETECT_NAMESPACE",
        default_value = "kairos-operator-detect"
    )]
    pub detect_namespace: String,

    /// Label selector for the nodes that get labels. The labels of other nodes stay as they are. If
    /// not set, all nodes are selected.
    #[arg(long, env = "NODE_SELECTOR")]
    pub node_selector: Option<String>,

    /// Name of an image pull secret in the namespace of the detection Pods. Can be given more than
    /// once, or as a comma-separated list.
    #[arg(
        long = "image-pull-secret",
        env = "IMAGE_PULL_SECRETS",
        value_delimiter = ','
    )]
    pub image_pull_secrets: Vec<String>,

    /// Priority class of the detection Pods. It must exist.
    #[arg(long, env = "PRIORITY_CLASS_NAME")]
    pub priority_class_name: Option<String>,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn flags_are_consistent_and_documented() {
        let command = Args::command();
        command.clone().debug_assert();
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{}", argument.get_id());
        }
    }
}
