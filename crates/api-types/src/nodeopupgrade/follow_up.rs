//! The status of the NodeOps that follow an upgrade's first one: for the recovery system, and for
//! `spec.rollbackOnFailure`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nodeop::{ImageEvidence, ImageVerdict, NodeStatus};

/// A NodeOp that follows the upgrade of the active system, and the results of its nodes.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FollowUpStatus {
    /// The NodeOp, in the same namespace. Not set if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_op_name: Option<String>,

    /// Only for a rollback: the NodeOps that have preceded that one. Completed nodes that follow
    /// the failed ones get a NodeOp of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier_node_ops: Vec<String>,

    /// Only for a rollback: what it has shown about the image so far. This decides whether the
    /// completed nodes follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<ImageEvidence>,

    /// The phase, step, reason and message of each node in that NodeOp, keyed by node name. A
    /// skipped node is Completed with the reason Skipped.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("x-kubernetes-map-type" = "atomic"))]
    pub nodes: BTreeMap<String, NodeStatus>,
}

impl FollowUpStatus {
    /// Returns the part of a NodeOp's entry that belongs in `nodes`. With whole entries, the status
    /// of a large upgrade would be too large for the API server.
    pub fn entry(reported: &NodeStatus) -> NodeStatus {
        NodeStatus {
            phase: reported.phase,
            step: reported.step,
            reason: reported.reason,
            message: reported.message.clone(),
            last_updated: reported.last_updated.clone(),
            ..NodeStatus::default()
        }
    }

    /// Returns what a rollback has shown about the image so far.
    pub fn verdict(&self) -> ImageVerdict {
        self.evidence
            .as_ref()
            .map_or_default(|evidence| evidence.verdict)
    }

    /// Returns `true` if every node has a result.
    pub fn is_finished(&self) -> bool {
        self.nodes.values().all(|node| node.phase.is_terminal())
    }
}
