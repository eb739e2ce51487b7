//! The status of a NodeOpUpgrade, mostly a copy of its NodeOp's status.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use serde_with::skip_serializing_none;

use super::{FollowUpStatus, NodeOpUpgradeSpec};
use crate::ImageReference;
use crate::lenient::readable_fields;
use crate::nodeop::{
    FailedNode, FailedState, ImageVerdict, NextStep, NodeCounts, NodePhase, NodeReason, NodeState,
    NodeStatus, Phase, ResolvedImage,
};
use crate::rollout::{Preview, RolloutStatus};

/// Maximum number of nodes in a command that a message suggests.
const MAX_NAMES_IN_COMMAND: usize = 10;

/// The observed state of the upgrade, overall and per node.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeOpUpgradeStatus {
    /// The phase of the upgrade: Initializing until the NodeOp has a status, then the phase of the
    /// NodeOp.
    #[schemars(with = "UpgradePhase")]
    pub phase: Option<UpgradePhase>,

    /// A short name for spec.image: the Kairos version in its tag, such as v4.7.0, or else the
    /// beginning of its tag or digest.
    pub target_version: Option<String>,

    /// The NodeOp that carries out the upgrade, in the same namespace.
    pub node_op_name: Option<String>,

    /// Time at which this status was last written.
    pub last_updated: Option<Time>,

    /// Time at which the first node started.
    pub start_time: Option<Time>,

    /// Time at which the last node finished or the upgrade failed, or its rollback ended.
    pub completion_time: Option<Time>,

    /// The generation of the spec that this status describes.
    pub observed_generation: Option<i64>,

    /// A human-readable summary of the current state, or of what failed and where.
    pub message: Option<String>,

    /// Number of nodes in each state.
    pub summary: Option<NodeCounts>,

    /// The nodes in progress, as one line that is truncated if there are many.
    pub current: Option<String>,

    /// The image that all nodes get, with its digest. Set by the first preflight.
    pub image: Option<ResolvedImage>,

    /// The next maintenance window, the state of the pre-rollout Job, and why new nodes are not
    /// included. Not set if there is nothing to report.
    pub rollout: Option<RolloutStatus>,

    /// Preview of what the upgrade would do, and of what would block it. Only set while it is
    /// paused and no node has started.
    pub preview: Option<Preview>,

    /// The upgrade of the recovery system that follows that of the active system. Not set before
    /// all nodes have completed the latter.
    pub recovery: Option<FollowUpStatus>,

    /// The rollback of the failed nodes, and of the completed nodes that follow them. Only set if a
    /// node has failed after booting the image, and rollbackOnFailure applies.
    pub rollback: Option<FollowUpStatus>,

    /// The nodes that the rollback has returned to their previous image, as one line that is
    /// truncated if there are many.
    pub rolled_back: Option<String>,

    /// A later upgrade, as NAMESPACE/NAME. Set once later upgrades have succeeded on all nodes that
    /// this one has left after a failure, or else on all of its nodes. Alerts and dashboards then
    /// ignore its nodes.
    pub covered_by: Option<String>,

    /// The images of the last ten finished upgrades, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<HistoryEntry>,

    /// Unstable. The most recently accepted request, with which the controller compares the spec
    /// and the annotation operator.kairos.io/retry.
    pub accepted: Option<AcceptedRequest>,

    /// The conditions Complete, Failed and Progressing, for use with kubectl wait. Ready,
    /// Reconciling and Stalled are derived from them for tools such as Flux, and have the most
    /// specific reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,

    /// The state of each node, keyed by node name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("x-kubernetes-map-type" = "atomic"))]
    pub node_statuses: BTreeMap<String, NodeStatus>,
}

impl NodeOpUpgradeStatus {
    /// Returns what has become of this node, or `None` unless it has failed.
    pub fn failed_node(&self, node: &str) -> Option<FailedNode> {
        let entry = self.node_statuses.get(node)?;
        let rollback = self.rollback_of(node);
        (entry.phase == NodePhase::Failed).then(|| FailedNode::assess(entry, rollback))
    }

    /// Returns `true` if the upgrade's rollback has returned this node to its previous image.
    pub fn is_rolled_back(&self, node: &str) -> bool {
        let entry = self.node_statuses.get(node);
        entry
            .zip(self.rollback_of(node))
            .is_some_and(|(entry, rollback)| {
                FailedNode::assess(entry, Some(rollback)).state == FailedState::RolledBack
            })
    }

    /// Returns the node's entry in the upgrade's rollback, if it has one.
    pub fn rollback_of(&self, node: &str) -> Option<&NodeStatus> {
        self.rollback.as_ref()?.nodes.get(node)
    }

    /// Returns the nodes that have completed the upgrade, and are not part of `rollback`.
    pub fn completed_outside<'a>(
        &'a self,
        rollback: &'a FollowUpStatus,
    ) -> impl Iterator<Item = &'a String> {
        self.node_statuses
            .iter()
            .filter(|(name, entry)| entry.has_succeeded() && !rollback.nodes.contains_key(*name))
            .map(|(name, _)| name)
    }

    /// Says which nodes keep the image after a rollback, and what will happen to them.
    pub fn describe_upgraded_nodes(&self) -> Option<String> {
        let rollback = self.rollback.as_ref()?;
        let nodes: Vec<&str> = self
            .completed_outside(rollback)
            .map(String::as_str)
            .collect();
        let (named, others) = nodes.split_at(nodes.len().min(MAX_NAMES_IN_COMMAND));
        let (keep, are, them) = match named {
            [] => return None,
            [_] => ("keeps", "is", "it"),
            _ => ("keep", "are", "them"),
        };
        let (more, likewise) = match others.len() {
            0 => (String::new(), ""),
            more => (
                format!(", and {more} more"),
                ", and likewise for the others",
            ),
        };
        let subject = format!("{}{more} {keep} the image", named.join(", "));
        let command = format!("`kubectl kairos rollback {}`{likewise}", named.join(" "));
        let blames_image = |name: &String| {
            self.failed_node(name).is_some_and(|node| {
                node.state == FailedState::RolledBack && node.next_step != NextStep::CheckRegistry
            })
        };
        Some(match rollback.verdict() {
            ImageVerdict::Recovered | ImageVerdict::Proven => {
                format!("{subject} for now, and {are} rolled back before the next one.")
            }
            ImageVerdict::StillBroken => {
                format!("{subject}, and no further node is rolled back. Run {command}.")
            }
            ImageVerdict::Inconclusive if rollback.nodes.keys().any(blames_image) => format!(
                "{subject}, and the next upgrade makes it the previous one. To roll {them} back \
                 first, run {command}."
            ),
            ImageVerdict::Inconclusive => format!("{subject}."),
        })
    }

    /// Returns `true` if the history shows this image as completed, so that an edit may return to
    /// it although it is older. An image with a digest is compared by that digest, because the
    /// upgrade may have named it by its tag alone.
    pub fn has_completed_with(&self, image: &str) -> bool {
        self.history
            .iter()
            .filter(|entry| entry.is_completed())
            .any(|entry| match ImageReference::new(image).digest() {
                Some(digest) => entry.image_digest() == Some(digest),
                None => entry.image == image,
            })
    }

    /// Returns `true` if a node is past its preflight, and was not skipped.
    pub fn has_started_node(&self) -> bool {
        let recovery = self
            .recovery
            .iter()
            .flat_map(|recovery| recovery.nodes.values());
        self.node_statuses
            .values()
            .filter(|node| node.state != Some(NodeState::NotStarted))
            .chain(recovery)
            .any(|node| match node.phase {
                NodePhase::Pending | NodePhase::Preflight => false,
                NodePhase::Completed => node.has_succeeded(),
                NodePhase::Running | NodePhase::Failed | NodePhase::Unknown => true,
            })
    }

    /// Returns the resolved image once a node has succeeded with its digest, so that a retry gives
    /// the other nodes the same digest. Until then, a retry resolves the tag again, because a
    /// corrected image may have been pushed.
    pub fn image_for_retry(&self) -> Option<&ResolvedImage> {
        let has_succeeded = self.node_statuses.values().any(|entry| {
            match entry.reason {
                Some(NodeReason::Skipped) => false,
                // An edit has interrupted the node after its command.
                Some(NodeReason::Replaced) => entry.state.is_some_and(NodeState::is_changed),
                _ => entry.phase == NodePhase::Completed,
            }
        });
        let image = self.image.as_ref();
        // The recovery system has to get the image that the nodes run.
        let is_in_use = has_succeeded || self.recovery.is_some();
        image.filter(|image| is_in_use && image.digest.is_some())
    }
}

/// An image and the result of the upgrade to it.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoryEntry {
    /// The target image of the upgrade.
    pub image: String,

    /// The digest of the image, if it was resolved.
    pub digest: Option<String>,

    /// The result of the upgrade.
    pub result: UpgradeResult,

    /// Time at which the upgrade finished.
    pub time: Option<Time>,

    /// The names of the first 50 nodes that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_nodes: Vec<String>,

    /// The nodes in failedNodes that were rolled back to their previous image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rolled_back_nodes: Vec<String>,
}

impl HistoryEntry {
    /// Returns `true` if every selected node was upgraded or skipped.
    pub fn is_completed(&self) -> bool {
        matches!(
            self.result,
            UpgradeResult::Installed | UpgradeResult::NothingToDo
        )
    }

    /// Returns the digest that the image names, or else the one to which it was resolved.
    pub fn image_digest(&self) -> Option<&str> {
        ImageReference::new(&self.image)
            .digest()
            .or(self.digest.as_deref())
    }
}

/// The result of the upgrade to an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpgradeResult {
    /// Every selected node is done, and the image was installed on at least one.
    Installed,
    /// Every selected node was skipped.
    NothingToDo,
    /// An edit or a retry superseded the upgrade before all nodes were done.
    Replaced,
    /// At least one node failed, or no node could start.
    #[serde(other)]
    Failed,
}

/// The request from which the upgrade's latest NodeOp was created.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AcceptedRequest {
    /// The generation of the spec.
    pub generation: i64,

    /// Time at which the upgrade was created, or image or force was last edited. Nodes that have
    /// joined since are never downgraded. Of overlapping upgrades, only the one with the latest
    /// time includes new nodes.
    pub requested_at: Option<Time>,

    /// The value of the annotation operator.kairos.io/retry.
    pub retry: Option<String>,

    /// A retry that waits for the nodes in progress. It does not accept their failures.
    pub pending_retry: Option<PendingRetry>,

    /// True if a retry has found the upgrade completed, and not superseded. The preflight then
    /// decides again which nodes are done.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub retries_completed: bool,

    /// True if the upgrade had to wait for another one. It then skips nodes that run a newer
    /// version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_newer: bool,

    /// True if image was changed back to one in the history. It may then have a lower version than
    /// the nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reverted: bool,

    /// Why an edit waits for a retry or a new image. Not set if none does.
    #[schemars(with = "Deferral")]
    pub deferral: Option<Deferral>,

    /// The later upgrade, as NAMESPACE/NAME, to which this one leaves new nodes. Once this one has
    /// finished, only a retry or another image restarts it.
    pub superseded_by: Option<String>,

    /// spec.image with the digest that an earlier attempt has installed on some nodes. Set after a
    /// retry, or an edit of any field but image and force.
    pub pinned_image: Option<String>,

    /// The spec as JSON, stored verbatim so that a later version of this type can compare it.
    #[serde(with = "json_text")]
    #[schemars(with = "String")]
    pub spec: Value,
}

impl AcceptedRequest {
    /// Returns the spec, with defaults for fields that were added since it was stored. A field
    /// that cannot be read has its default too. Otherwise, the next edit would count as a new
    /// image, which restarts a finished upgrade and forgets its digest.
    pub fn parsed_spec(&self) -> Option<NodeOpUpgradeSpec> {
        readable_fields(&self.spec, json!({"image": self.spec["image"]}))
    }
}

/// Why an edit has not taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Deferral {
    /// The upgrade has completed, or was restored or superseded.
    Finished,
    /// A node has failed after its command had started, and a new NodeOp would delete its logs.
    #[serde(other)]
    NodeFailed,
}

/// A retry that was requested while nodes were in progress.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PendingRetry {
    /// The value of the annotation operator.kairos.io/retry.
    pub value: String,
    /// The nodes that were in progress.
    pub nodes: Vec<String>,
}

/// Stores a value as one line of JSON, so that `kubectl describe` does not show the spec twice.
mod json_text {
    use serde::{Deserialize as _, Deserializer, Serializer};
    use serde_json::Value;

    pub(super) fn serialize<S: Serializer>(value: &Value, output: S) -> Result<S::Ok, S::Error> {
        output.collect_str(value)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Value, D::Error> {
        serde_json::from_str(&String::deserialize(input)?).map_err(serde::de::Error::custom)
    }
}

/// The state of a whole upgrade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpgradePhase {
    /// The NodeOp has no status yet.
    #[default]
    Initializing,
    /// No node has started.
    Pending,
    /// Nodes are in progress or waiting for a slot.
    Running,
    /// Every selected node is done, except nodes with the annotation
    /// operator.kairos.io/do-not-disrupt.
    Completed,
    /// At least one node failed, and no further node will start.
    Failed,
    /// A value from a newer version of this operator.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl From<Phase> for UpgradePhase {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Pending => Self::Pending,
            Phase::Running => Self::Running,
            Phase::Completed => Self::Completed,
            Phase::Failed => Self::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completed_image_is_recognized_by_digest() {
        let history = json!({"history": [
            {"image": "os:stable@sha256:bad", "result": "Failed"},
            {"image": "os:stable", "digest": "sha256:good", "result": "NothingToDo"},
        ]});
        let status: NodeOpUpgradeStatus = serde_json::from_value(history).unwrap();
        for (image, expected) in [
            ("os:stable@sha256:good", true),
            ("mirror/os@sha256:good", true),
            ("os:stable", true),
            ("os:stable@sha256:bad", false),
            ("os:stable@sha256:other", false),
            ("os:other", false),
        ] {
            assert_eq!(status.has_completed_with(image), expected, "{image}");
        }
    }

    #[test]
    fn accepted_spec_serializes_as_one_line() {
        let accepted = AcceptedRequest {
            spec: json!({"nodeSelector": {"matchLabels": {"a": "b\nc"}}}),
            ..AcceptedRequest::default()
        };
        let stored = json!(accepted);
        let expected = r#"{"nodeSelector":{"matchLabels":{"a":"b\nc"}}}"#;
        assert_eq!(stored["spec"], expected);
        let read: AcceptedRequest = serde_json::from_value(stored).unwrap();
        assert_eq!(read, accepted);
    }
}
