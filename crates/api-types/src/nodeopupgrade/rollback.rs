//! What `spec.rollbackOnFailure` has done, in the status of an upgrade.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nodeop::{NodeReason, NodeStep};

/// The rollback of the nodes on which the upgrade has failed.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RollbackStatus {
    /// The NodeOp that rolls the nodes back, in the same namespace. Not set if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_op_name: Option<String>,

    /// The nodes that are back on their previous image, as one line that is truncated if there are
    /// many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<String>,

    /// The rollback of each node that has failed after its upgrade had started, keyed by node name.
    /// The node's entry in nodeStatuses keeps the cause of that failure.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("x-kubernetes-map-type" = "atomic"))]
    pub nodes: BTreeMap<String, RollbackNode>,
}

impl RollbackStatus {
    /// Returns the names of the nodes with this phase, in alphabetical order.
    pub fn nodes_in(&self, phase: RollbackPhase) -> impl Iterator<Item = &String> {
        self.nodes
            .iter()
            .filter(move |(_, node)| node.phase == phase)
            .map(|(name, _)| name)
    }

    /// Returns `true` if every node has a result.
    pub fn is_finished(&self) -> bool {
        self.nodes.values().all(|node| node.phase.is_terminal())
    }
}

/// The rollback of one node.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RollbackNode {
    /// Pending, Running, RolledBack, Skipped or Failed.
    pub phase: RollbackPhase,

    /// The node's current step, as in nodeStatuses.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub step: Option<NodeStep>,

    /// The reason for the node's wait or result, as in nodeStatuses.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub reason: Option<NodeReason>,

    /// What the rollback waits for, or why it was skipped or has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// Time at which this entry last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_updated: Option<Time>,
}

/// How far the rollback of one node has got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RollbackPhase {
    /// The rollback has not reached the node.
    #[default]
    Pending,
    /// The node is being checked, drained, rebooted or verified.
    Running,
    /// The node runs its previous image, is verified, and boots that image until the next upgrade.
    RolledBack,
    /// The node was left as it is, because a rollback would not help or is no longer wanted.
    Skipped,
    /// The rollback has failed.
    Failed,
}

impl RollbackPhase {
    /// Returns `true` if the node has a result. It gets no second rollback.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::RolledBack | Self::Skipped | Self::Failed)
    }
}
