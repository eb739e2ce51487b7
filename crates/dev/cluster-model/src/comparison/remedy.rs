//! The workarounds that the model can apply for the documented limitations of the guarantees.

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::state::app::{App, Change, Function, Owner, Placement, UnhealthyPods, Update};

/// A case in which `docs/guarantees.md` promises less. A violation gets its class only if its
/// workaround works. The test's list of exceptions decides whether that class is accepted.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, VariantArray, strum::Display,
)]
#[strum(serialize_all = "kebab-case")]
pub(super) enum KnownLimitation {
    /// The image breaks every replica of a webhook that has to admit the Pods of the fix.
    BrokenWebhook,
    /// The broken Pods come from their user's rollout.
    ConcurrentRollout,
    /// All replicas of an application share a node with the pinned database that they need.
    CrowdedClients,
    /// A node has two of three Postgres instances with local volumes, and their PDBs never allow
    /// two disruptions.
    CrowdedPostgres,
    /// A drain spares a single replica only if it meets the second Pod of a rolling update.
    SingleReplica,
    /// The shutdown of the only node ends the Pods of a stuck rollout, and they come back broken.
    StuckRollout,
    /// The user's PDB keeps a broken Pod on its node, so its volume stays attached and Longhorn's
    /// PDB blocks the drain.
    UnhealthyPodBudget,
}

impl KnownLimitation {
    pub(super) fn class(self) -> String {
        format!("limit {self}")
    }

    pub(super) fn from_class(class: &str) -> Option<Self> {
        Self::VARIANTS
            .iter()
            .copied()
            .find(|limit| limit.class() == class)
    }

    /// Applies this limitation's workaround to an application. `hosts` are the nodes without a
    /// taint.
    pub(super) fn apply_workaround(self, app: &mut App, hosts: &[&'static str]) {
        match self {
            Self::ConcurrentRollout => {
                app.has_health_check |= app.owner == Owner::Deployment && app.harm.is_some();
            }
            Self::CrowdedClients if app.function == Function::Client => spread(app, hosts),
            Self::CrowdedPostgres if app.function == Function::Postgres => spread(app, hosts),
            Self::SingleReplica if is_single_and_rolled(app) => {
                app.nodes.push(app.nodes[0]);
                if app.placement == Placement::OnePerNode {
                    spread(app, hosts);
                }
            }
            Self::StuckRollout if app.update == Some(Update::Stuck) => app.update = None,
            Self::UnhealthyPodBudget if app.pdb.is_some() => {
                app.unhealthy_pods = UnhealthyPods::AlwaysAllow;
            }
            // The other workarounds change the cluster or the upgrade.
            _ => {}
        }
    }
}

/// Gives each replica its own node.
fn spread(app: &mut App, hosts: &[&'static str]) {
    app.placement = Placement::OnePerNode;
    app.nodes = hosts.iter().copied().take(app.nodes.len()).collect();
}

pub(super) fn is_single_and_rolled(app: &App) -> bool {
    app.nodes.len() == 1 && app.change == Some(Change::Rolled)
}
