//! The NodeOp that makes nodes boot their previous image. `kubectl kairos rollback` creates it on
//! request, and the upgrade-controller creates it for `spec.rollbackOnFailure`. Pure.

use crate::agent::{AGENT_PATH, Step};
use crate::nodeop::{
    Advanced, Concurrency, DrainOptions, NodeOpSpec, PreflightCommand, VerifyCommand, no_node,
};
use crate::nodeopupgrade::UpgradeDrainOptions;

/// The subcommand of the node agent.
const SUBCOMMAND: &str = "rollback";

/// Which images a rollback undoes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RollbackScope {
    /// Whichever image the last upgrade has installed on a node.
    AnyImage,
    /// Only an image that was installed for the request with this
    /// [ID](crate::agent::UpgradeOptions::request_id). A node with another image is skipped, so
    /// that a late rollback does not take a repaired node back to the image that has failed.
    InstalledFor(String),
}

impl RollbackScope {
    /// Returns the container command for one step, in the image of the node agent.
    pub fn command(&self, step: Step) -> Vec<String> {
        let scope = match self {
            Self::AnyImage => None,
            Self::InstalledFor(request) => Some(format!("--installed-for={request}")),
        };
        [AGENT_PATH, SUBCOMMAND, &step.to_string()]
            .into_iter()
            .map(str::to_owned)
            .chain(scope)
            .collect()
    }
}

/// Returns the spec that rolls `nodes` back, one at a time until one fails.
///
/// All Pods use `agent_image`, which should be an image that the nodes already have, because a
/// broken network may be the reason for the rollback.
pub fn spec(nodes: Vec<String>, agent_image: &str, scope: &RollbackScope) -> NodeOpSpec {
    NodeOpSpec {
        node_selector: Some(no_node()),
        include_nodes: nodes,
        image: Some(agent_image.to_owned()),
        advanced: Advanced {
            agent_image: Some(agent_image.to_owned()),
            ..Advanced::default()
        },
        preflight: Some(PreflightCommand {
            // Needed to mount the previous image.
            privileged: true,
            ..PreflightCommand::new(scope.command(Step::Preflight))
        }),
        command: scope.command(Step::Apply),
        // The watchdog may reboot the node before the Pod of the command has started.
        idempotent: true,
        verify: Some(VerifyCommand::new(scope.command(Step::Verify))),
        cordon: true,
        drain_options: Some(DrainOptions::from(&UpgradeDrainOptions::default())),
        reboot_on_success: true,
        concurrency: Some(Concurrency::nodes(1)),
        stop_on_failure: Some(true),
        ..NodeOpSpec::default()
    }
}

/// Returns `true` for the commands of [`RollbackScope::command`].
pub(crate) fn is_rollback_command(command: &[String]) -> bool {
    matches!(command, [binary, name, ..] if binary == AGENT_PATH && name == SUBCOMMAND)
}
