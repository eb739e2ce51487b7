//! NodeOpUpgrade: upgrades the selected nodes to the Kairos version of an image.

#![expect(
    clippy::duplicated_attributes,
    reason = "several columns have the same type"
)]

use k8s_openapi::api::core::v1::LocalObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::{CustomResource, KubeSchema, Resource};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::agent::{OverridableCheck, UpgradeStage};
use crate::names::LABEL_NODEOPUPGRADE;
use crate::nodeop::default_reboot_timeout_seconds;
use crate::resources::PodResources;
use crate::rollout::{FAILURE_MESSAGE, FAILURE_RULE, Rollout};

mod auto_update;
mod drain;
mod follow_up;
mod status;

pub use crate::concurrency::Concurrency;
pub use auto_update::keeps_kubernetes_minor;
pub use drain::UpgradeDrainOptions;
pub use follow_up::FollowUpStatus;
pub use status::{
    AcceptedRequest, Deferral, HistoryEntry, NodeOpUpgradeStatus, PendingRetry, UpgradePhase,
    UpgradeResult,
};

/// The image to upgrade to, the nodes to upgrade, and the precautions to take.
#[skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "operator.kairos.io",
    version = "v1alpha1",
    kind = "NodeOpUpgrade",
    namespaced,
    status = "NodeOpUpgradeStatus",
    derive = "PartialEq",
    doc = "A NodeOpUpgrade upgrades the selected Kairos nodes to an image: it cordons, drains and \
        reboots each node, and verifies the booted version. Every field can be edited at any time; \
        nodes that already run the image are skipped. It acts only when it is created or edited, \
        when the annotation operator.kairos.io/retry gets a new value, or, with includeNewNodes, \
        when a node joins. A NodeOp of the same name does the work.",
    shortname = "nopup",
    category = "kairos",
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "The phase of the upgrade"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why it is in this phase; see docs/reasons.md"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.targetVersion",
        description = "The version that nodes are brought to"
    ),
    printcolumn(
        name = "Done",
        type_ = "string",
        json_path = ".status.summary.done",
        description = "Nodes that are done, of all that are selected"
    ),
    printcolumn(
        name = "Failed",
        type_ = "integer",
        json_path = ".status.summary.failed",
        description = "Nodes that failed"
    ),
    printcolumn(
        name = "Rolled-Back",
        type_ = "string",
        json_path = ".status.rolledBack",
        description = "Failed nodes that are back on their previous image"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    printcolumn(
        name = "Current",
        type_ = "string",
        json_path = ".status.current",
        description = "Nodes that are being worked on",
        priority = 1
    ),
    printcolumn(
        name = "Image",
        type_ = "string",
        json_path = ".spec.image",
        description = "The image that nodes are brought to",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        description = "The current state in a sentence",
        priority = 1
    )
)]
#[x_kube(validation = Rule::new("self.upgradeActive || self.upgradeRecovery").message(
    "nothing would be upgraded; set upgradeActive or upgradeRecovery to true, or leave both out to \
     upgrade the active system"
))]
#[x_kube(validation = Rule::new(FAILURE_RULE).message(FAILURE_MESSAGE))]
#[x_kube(validation = Rule::new(
    "!has(self.rollbackOnFailure) || !self.rollbackOnFailure || \
     !has(self.maxFailures) && (!has(self.stopOnFailure) || self.stopOnFailure)"
).message(
    "rollbackOnFailure needs an upgrade that stops at its first failure; remove maxFailures and \
     stopOnFailure: false, or set rollbackOnFailure to false"
))]
#[x_kube(validation = Rule::new(
    "!has(self.rebootTimeoutSeconds) || !self.upgradeActive || self.fallbackAfterSeconds == 0 || \
     self.rebootTimeoutSeconds >= 300 + 2 * self.fallbackAfterSeconds"
).message(
    "the reboot would time out before the node can fall back; set rebootTimeoutSeconds to at least \
     300 plus twice fallbackAfterSeconds (default 1800), lower fallbackAfterSeconds, or set it to 0"
))]
pub struct NodeOpUpgradeSpec {
    /// The Kairos image to upgrade to, with the Linux distribution and Kubernetes of the nodes,
    /// such as quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1. Its
    /// version is the version of the nodes after the upgrade. A node is skipped if it runs the same
    /// digest. A node whose digest is unknown is compared by its version, unless this field names a
    /// digest.
    #[schemars(schema_with = "crate::schema::kairos_image")]
    pub image: String,

    /// Secrets in the NodeOpUpgrade's namespace for pulling the image.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::image_pull_secrets")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,

    /// Selects the nodes to upgrade, by label. If not set, all nodes are selected. Nodes that do
    /// not run Kairos are skipped.
    #[serde(default, deserialize_with = "crate::schema::read_selector")]
    #[schemars(schema_with = "crate::schema::node_selector")]
    pub node_selector: Option<LabelSelector>,

    /// Maximum number of nodes to upgrade at once: an integer, or a percentage of the matching
    /// nodes such as "25%" (rounded down, but at least one). 0 means all nodes at once.
    /// Control-plane nodes are always upgraded one at a time.
    #[serde(default = "default_concurrency")]
    #[schemars(schema_with = "crate::concurrency::schema")]
    pub concurrency: Concurrency,

    /// Do not start any more nodes once a node has failed. If not set, this is true unless
    /// maxFailures is set. Nodes in progress run to completion, unless they are still waiting for
    /// their cordon. Workers that were never Ready do not count as failures. Regardless of this
    /// field, no worker is upgraded after a control-plane node has failed.
    pub stop_on_failure: Option<bool>,

    /// If the upgrade fails, roll the failed nodes back to their previous image, with a drain and a
    /// reboot. Completed nodes follow if that shows that the image breaks a workload. The upgrade
    /// stays Failed. If not set, this is true for an upgrade that stops at its first failure. true
    /// also rolls back an upgrade that has already failed, and cannot be combined with
    /// stopOnFailure: false or maxFailures. false also stops a rollback in progress.
    pub rollback_on_failure: Option<bool>,

    /// Upgrade the active system, which the node normally boots, and reboot into it.
    #[serde(default = "default_true")]
    pub upgrade_active: bool,

    /// Upgrade the recovery system once the active system of all nodes is upgraded and verified,
    /// also on nodes that already ran the image. With upgradeActive: false, only the recovery
    /// system is upgraded. Writing it does not cordon, drain or reboot a node.
    #[serde(default)]
    pub upgrade_recovery: bool,

    /// Also upgrade nodes that already run the image, or that run a newer version. A node that
    /// joins later is downgraded only if allow has Downgrade.
    #[serde(default)]
    pub force: bool,

    /// Compatibility checks to override. The message of a node that has rejected the image names
    /// the value to add here. Remove it after the upgrade, because it also applies to the next
    /// image.
    #[schemars(length(max = 16))]
    pub allow: Option<Vec<OverridableCheck>>,

    /// Write detailed logs of the upgrade.
    #[serde(default)]
    pub debug: bool,

    /// Paths in the image to exclude from the upgrade, such as /opt/vendor. An asterisk matches any
    /// characters except slashes, and a question mark matches one character.
    #[serde(default)]
    #[schemars(length(max = 256), inner(length(max = 4096)))]
    #[x_kube(validation = Rule::new(
        "self.all(path, path.matches('^/[^/,][^,]*$') && \
         !path.matches('//|/[.][.]?(/|$)|^/[*]+/?$'))"
    ).message(
        "excludePaths must be absolute paths below / without commas, //, . and .., which the \
         upgrade would not find, for example /opt/vendor; write ? in place of a comma, for example \
         /opt/a?b"
    ))]
    pub exclude_paths: Option<Vec<String>>,

    /// Uncordon a node even if its upgrade has failed. A node whose reboot could not be confirmed
    /// stays cordoned, because its state is unknown. Regardless of this field, a failed node is
    /// uncordoned if no other node can take its Pods.
    #[serde(default)]
    pub uncordon_on_failure: bool,

    /// Options for evicting Pods from a node before it is upgraded and rebooted.
    #[serde(default)]
    pub drain_options: UpgradeDrainOptions,

    /// While true, no more nodes start and no more reboots are permitted. Nodes that are awaiting
    /// their reboot stay cordoned. Other nodes in progress run to completion, unless they are still
    /// waiting for their cordon.
    #[serde(default)]
    pub paused: bool,

    /// Seconds after which a node automatically falls back to its previous image if it has not
    /// joined the cluster with the new one, or has joined but has not passed its verification. A
    /// node that cannot reach the API server waits twice as long. 0 disables this fallback.
    #[serde(default = "default_fallback_after_seconds")]
    #[schemars(range(min = 0, max = 86_400))]
    #[x_kube(validation = Rule::new("self == 0 || self >= 300").message(
        "a node needs some minutes to join its cluster; set fallbackAfterSeconds to 300 or more, \
         or to 0 to disable the automatic fallback"
    ))]
    pub fallback_after_seconds: i32,

    /// Timeout in seconds from when the reboot is permitted until the node is Ready again. This
    /// includes an automatic fallback, so it must be at least 300 plus twice fallbackAfterSeconds,
    /// unless that is 0. If not set, it is 1800 plus twice fallbackAfterSeconds.
    #[schemars(range(min = 1))]
    pub reboot_timeout_seconds: Option<i32>,

    /// Timeout in seconds for the verification after the node is Ready again. This includes
    /// starting the network plugin, and pulling the image again if the kubelet has
    /// garbage-collected it.
    #[serde(default = "default_verify_timeout_seconds")]
    #[schemars(range(min = 180))]
    pub verify_timeout_seconds: i32,

    /// Timeout in seconds for writing the image on one node, including retries. An edit applies to
    /// the nodes that have not started to write it.
    #[serde(default = "default_active_deadline_seconds")]
    #[schemars(range(min = 60))]
    pub active_deadline_seconds: i32,

    /// Seconds for which the finished Job of a node and its logs are retained. With 0, the Job is
    /// deleted as soon as the status has the result of that node. If not set, it is 86400.
    #[serde(rename = "jobTTLSecondsAfterFinished")]
    #[schemars(range(min = 0))]
    pub job_ttl_seconds_after_finished: Option<i32>,

    /// Requests and limits of the containers.
    #[serde(flatten)]
    pub pod_resources: PodResources,

    /// Controls when nodes may start.
    #[serde(flatten)]
    pub rollout: Rollout,
}

impl NodeOpUpgradeSpec {
    /// Returns `true` if neither system is selected, which only the Go operator's CRD has allowed.
    pub fn upgrades_nothing(&self) -> bool {
        !self.upgrade_active && !self.upgrade_recovery
    }

    /// Returns which system the upgrade's first NodeOp writes.
    pub fn first_stage(&self) -> UpgradeStage {
        match (self.upgrade_active, self.upgrade_recovery) {
            (_, false) => UpgradeStage::Active,
            (true, true) => UpgradeStage::ActiveBeforeRecovery,
            (false, true) => UpgradeStage::Recovery,
        }
    }

    /// Returns `rollbackOnFailure`, or its default. The CRD cannot have that default, because it
    /// depends on two other fields.
    pub fn rolls_back_on_failure(&self) -> bool {
        let stops_at_first_failure = match &self.rollout.max_failures {
            Some(max) => max.rounded_down(usize::MAX) == 0,
            None => self.stop_on_failure != Some(false),
        };
        self.rollback_on_failure.unwrap_or(stops_at_first_failure)
    }

    /// Returns `rebootTimeoutSeconds`, or its default. Without an answer from the API server, a
    /// node waits twice `fallbackAfterSeconds` before it falls back.
    pub fn reboot_timeout_seconds(&self) -> i32 {
        let fallback = self.fallback_after_seconds.saturating_mul(2);
        let default = default_reboot_timeout_seconds().saturating_add(fallback);
        self.reboot_timeout_seconds.unwrap_or(default)
    }
}

impl NodeOpUpgrade {
    /// Returns `true` if this upgrade previews an edit of another upgrade, which is its owner. A
    /// preview never starts a node, so it neither waits for its owner nor blocks any upgrade.
    pub fn previews_edit(&self) -> bool {
        self.metadata
            .owner_references
            .iter()
            .flatten()
            .any(|owner| owner.kind == Self::kind(&()))
    }
}

/// Returns the name of the NodeOpUpgrade that has created this NodeOp, which may no longer own it.
pub fn upgrade_name(node_op: &impl Resource) -> Option<&str> {
    let metadata = node_op.meta();
    let label = metadata.labels.as_ref()?.get(LABEL_NODEOPUPGRADE)?;
    let annotations = metadata.annotations.as_ref();
    let full_name = annotations.and_then(|annotations| annotations.get(LABEL_NODEOPUPGRADE));
    Some(full_name.unwrap_or(label))
}

fn default_concurrency() -> Concurrency {
    Concurrency::nodes(1)
}

fn default_fallback_after_seconds() -> i32 {
    1800
}

fn default_verify_timeout_seconds() -> i32 {
    900
}

fn default_active_deadline_seconds() -> i32 {
    7200
}

fn default_true() -> bool {
    true
}
