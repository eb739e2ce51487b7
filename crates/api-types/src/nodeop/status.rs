//! The status of a NodeOp. Names and phases are those of the Go operator; all new fields are
//! optional. `docs/decisions/nodeop.md` has a node's state machine.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use strum::{IntoStaticStr, VariantNames};

use super::fallback::{FallbackPhase, NodeFallback};
use super::image::ResolvedImage;
use crate::agent::{NodeRole, UpgradeCode, code_of};
use crate::baseline::{NodeResources, TaintsAndDevices};
use crate::node_reason::NodeReason;
use crate::rollout::{Preview, Rollout, RolloutStatus};

/// The observed state of the operation, overall and per node.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeOpStatus {
    /// The phase of the operation: Pending, Running, Completed or Failed.
    #[schemars(with = "Phase")]
    pub phase: Option<Phase>,

    /// Time at which this status was last written.
    pub last_updated: Option<Time>,

    /// Time at which the first node started. From then on, some spec fields are immutable, and
    /// newly created nodes are not added to the operation unless includeNewNodes is true.
    pub start_time: Option<Time>,

    /// Time at which the last node finished or the operation failed.
    pub completion_time: Option<Time>,

    /// The generation of the spec that this status describes.
    pub observed_generation: Option<i64>,

    /// A human-readable summary of the current state, or of what failed and where.
    pub message: Option<String>,

    /// Number of nodes in each state.
    pub summary: Option<NodeCounts>,

    /// The nodes in progress, as one line that is truncated if there are many.
    pub current: Option<String>,

    /// Unstable. Properties of the operation that later edits of the spec or of node labels cannot
    /// reduce. Set when the first node starts.
    pub scope: Option<OperationScope>,

    /// The image that all nodes run, with its digest. Set by the first preflight, so never for a
    /// plain command.
    pub image: Option<ResolvedImage>,

    /// Only for a NodeConfig: the first 16 digits of the SHA-256 of the cloud config that all nodes
    /// get. Set by the first preflight that passes.
    pub content_hash: Option<String>,

    /// The next maintenance window, the state of the pre-rollout Job, and why new nodes are not
    /// included. Not set if there is nothing to report.
    pub rollout: Option<RolloutStatus>,

    /// Preview of what the operation would do, and of what would block it. Only set while it is
    /// paused and no node has started.
    pub preview: Option<Preview>,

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

/// Properties of an operation that has started.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OperationScope {
    /// True if the operation cordons nodes. It continues to do so if its drain is disabled later.
    pub cordons: bool,
    /// Number of nodes that a percentage in concurrency refers to.
    pub nodes: i64,
    /// Number of workers that a percentage in maxFailures refers to.
    pub workers: i64,
    /// True once the operation has finished and then continued for new nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumed: bool,
    /// Number of failed workers whose entries were removed with their Nodes. They still count
    /// against maxFailures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pruned_failures: Option<u32>,
}

/// The state of a whole operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// No node has started.
    #[default]
    Pending,
    /// Every selected node is done, except nodes with the annotation
    /// operator.kairos.io/do-not-disrupt.
    Completed,
    /// At least one node failed, and no further node will start.
    Failed,
    /// Nodes are in progress or waiting for a slot.
    #[serde(other)]
    Running,
}

impl Phase {
    /// Returns `true` if the operation is finished.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Completed | Self::Failed)
    }
}

/// Number of selected nodes in each state. Skipped nodes also count as completed.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeCounts {
    /// Nodes that are selected.
    pub total: i64,
    /// Nodes that have not started.
    pub pending: i64,
    /// Nodes that are in progress.
    pub running: i64,
    /// Nodes on which the operation succeeded.
    pub completed: i64,
    /// Nodes on which the operation failed.
    pub failed: i64,
    /// Nodes on which there was nothing to do.
    pub skipped: i64,
    /// Completed or skipped nodes out of all selected nodes, such as "3/5".
    pub done: String,
}

/// The state of one node.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeStatus {
    /// The phase of the node: Pending, Preflight, Running, Completed or Failed. A skipped node is
    /// Completed with the reason Skipped.
    pub phase: NodePhase,

    /// The Job that runs the command on this node, in the namespace of the NodeOp. Not set before
    /// the Job is created.
    pub job_name: Option<String>,

    /// A machine-readable reason for the node's wait or result, such as Skipped, DrainBlocked or
    /// CommandFailed. Reasons are stable across versions. Not set if there is nothing to report.
    #[schemars(with = "NodeReason")]
    pub reason: Option<NodeReason>,

    /// A human-readable summary of the current state, or of the failure and its remedy.
    pub message: Option<String>,

    /// What the preflight, the verification, a failed command or a command before its reboot
    /// reported about the node, such as Upgraded v3.4.2. This is its termination message up to the
    /// first semicolon. Not set unless that text has at most 128 bytes and consists of one
    /// capitalized word, optionally followed by a second word.
    pub report: Option<String>,

    /// The state of the reboot. Not set if no reboot was requested.
    #[schemars(with = "RebootStatus")]
    pub reboot_status: Option<RebootStatus>,

    /// Time at which this entry last changed.
    pub last_updated: Option<Time>,

    /// The node's current step. Not set before the node starts or after it finishes.
    #[schemars(with = "NodeStep")]
    pub step: Option<NodeStep>,

    /// Time at which the node entered this step.
    pub since: Option<Time>,

    /// Time at which the current wait times out. It is extended by any time during which the
    /// controller or the API server was unavailable. Not set if the wait was requested, or is
    /// queued behind another node or operation.
    pub deadline: Option<Time>,

    /// Problems that did not fail the node, such as a forced reboot or Pods that restarted in
    /// place. There is at most one warning per reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<NodeWarning>,

    /// The state in which a failure has left the node. Set only if the node has failed.
    #[schemars(with = "NodeState")]
    pub state: Option<NodeState>,

    /// The owner of the cordon that remained when the node finished. Not set if the node was
    /// schedulable.
    #[schemars(with = "CordonOwner")]
    pub cordon: Option<CordonOwner>,

    /// The automatic fallback of a node that has failed in an upgrade. Only set if the rollback
    /// watchdog was still waiting for the verification of the new image.
    pub fallback: Option<NodeFallback>,

    /// The role of the node. A node that was a control-plane node at any time during the operation
    /// remains one, even if its labels change or its Node is deleted.
    #[schemars(with = "NodeRole")]
    pub role: Option<NodeRole>,

    /// True if the Node was created after the operation had started.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub joined_later: bool,

    /// Unstable. The controller's bookkeeping. Fields marked as shared are read by the
    /// upgrade-controller or the kubectl plugin. The others may change or disappear in any version.
    #[serde(skip_serializing_if = "InternalStatus::is_empty")]
    pub internal: InternalStatus,
}

// The plugin is installed separately, so it may be older or newer than the controllers. A field
// that is marked as shared therefore keeps its name and its meaning.
/// What the controller records about a node, apart from what users read.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct InternalStatus {
    /// Shared. The part of the message of a failed upgrade that says what has happened. The rest of
    /// the message changes when the node falls back or is rolled back.
    pub failure: Option<String>,

    /// Shared. True if the node has failed for a Pod whose own image could not be pulled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pod_lacks_image: bool,

    /// Up to three workloads for which the node has failed in an upgrade, each with the number of
    /// Ready Pods that it needs. Each automatic rollback waits for them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub broken_workloads: BTreeMap<String, u32>,

    /// Shared. In an automatic rollback: the state of those workloads after this node's rollback.
    pub evidence: Option<super::ImageEvidence>,

    /// Shared. True if the node had completed an upgrade, whose rollback has then changed it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub follows_rollback: bool,

    /// Shared. True if the node was down when it failed in an upgrade, and has been Ready since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_returned: bool,

    /// Shared. True if the node has failed with the image of an upgrade, and has since been found
    /// in service on its previous image, as after a rollback by hand.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_left_image: bool,

    /// Shared. True if an upgrade has failed after its command had started, and a Pod has then
    /// selected the running system for the next boot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_undone: bool,

    /// True if the node only reboots, because an earlier NodeOp has run the command in this boot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_command: bool,

    /// True if the preflight follows the drain, because the node had no room for its Pod.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_preflight_pending: bool,

    /// The part of the message of a wait that says what holds the node up. Only set if the
    /// message says more than that.
    pub wait: Option<String>,

    /// The rollback watchdog of the node. Not set if the command has armed none.
    pub watchdog: Option<ExpectedWatchdog>,

    /// Set while the command's change may still be undone, and no Pod has confirmed it.
    pub unconfirmed: Option<UnconfirmedChange>,

    /// Time that has counted against each timeout so far.
    pub timers: Option<Timers>,

    /// The node state on which the preflight result is based. If the node reboots before
    /// its command starts, or another operation runs on it, the preflight runs again.
    pub preflight: Option<PreflightBasis>,

    /// Time at which the operation claimed and cordoned the node. Newer Pods that
    /// tolerate the cordon are not evicted, because they would return.
    pub claim_time: Option<Time>,

    /// Set while the cordoned node waits for an eviction or a Pod to be allowed.
    pub stall: Option<Stall>,

    /// The node for which this one has given up its slot, because its drain had stalled.
    pub yielded_to: Option<String>,

    /// Time after which the reboot Pod neither requests nor forces a reboot.
    pub reboot_not_after: Option<Time>,

    /// The wait for the replacements of evicted Pods, before the command.
    pub replacements: Option<ReplacementWait>,

    /// The Pods that restart in place for the sake of a volume, to notice if they are replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept_volumes: Vec<KeptVolume>,

    /// The wait for the node's workloads, after the reboot.
    pub workloads: Option<WorkloadWait>,

    /// What the node had just before the reboot of an upgrade.
    pub before_reboot: Option<TaintsAndDevices>,

    /// Which Pods the node had room for just before its reboot.
    pub resources: Option<NodeResources>,

    /// The workloads that lack Pods without evidence against the node, each with the number of
    /// Ready Pods that it needs. They move to status.rollout.damage when the node is released.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub excused_workloads: BTreeMap<String, u32>,

    /// The period for which the node has been continuously Ready, for minReadySeconds.
    pub soak: Option<Soak>,

    /// The ID of the boot in which the node was verified after its reboot. In any other
    /// boot, it is verified again.
    #[serde(rename = "verifiedBootID")]
    pub verified_boot_id: Option<String>,

    /// Shared. Time until which the node is in progress again if it goes down or reboots after its
    /// success.
    pub watched_until: Option<Time>,

    /// Why the node is verified without running the command. Other nodes wait for its
    /// result.
    #[schemars(with = "Recheck")]
    pub recheck: Option<Recheck>,

    /// Shared. The UID of the Node when it started, used to detect that another machine has taken
    /// its name.
    #[serde(rename = "nodeUID")]
    pub node_uid: Option<String>,

    /// The ID of the boot in which the command runs. A reboot is confirmed when the node
    /// is Ready with a different boot ID.
    #[serde(rename = "bootID")]
    pub boot_id: Option<String>,

    /// What format 1 has stored instead of `watchdog`. Only the migration reads it.
    #[schemars(skip)]
    pub watchdog_seconds: Option<i32>,

    /// What format 1 has stored instead of `unconfirmed`. Only the migration reads it.
    #[serde(rename = "unconfirmedBootID")]
    #[schemars(skip)]
    pub unconfirmed_boot_id: Option<String>,
}

impl InternalStatus {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A volume that lasts only as long as its Pod stays on the node.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptVolume {
    /// The Pod, as namespace/name.
    pub pod: String,
    /// The UID of the Pod.
    pub uid: String,
    /// The volume, such as emptyDir data.
    pub volume: String,
}

/// What the controller knows about the rollback watchdog of a node.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedWatchdog {
    /// The seconds for which it waits for the verification, once the node has joined the cluster.
    pub seconds: i32,
    /// True if the upgrade has asked for a watchdog, and the report about it is lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assumed: bool,
}

/// A change that is undone unless a Pod confirms it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnconfirmedChange {
    /// Set if the node has failed, and keeps its claim until it has undone the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<PendingFailure>,
}

/// The result that a node gets once it has undone its change.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingFailure {
    /// A reason such as CommandFailed.
    #[schemars(with = "String")]
    pub reason: NodeReason,
    /// What has happened.
    pub cause: String,
    /// What to do about it, if that does not follow from the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
}

/// Why a node is verified without running the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Recheck {
    /// The node has gone down or rebooted soon after its success.
    AfterOutage,
    /// The node is up to date, but an earlier attempt has failed or was stopped there.
    #[serde(other)]
    AfterFailure,
}

/// A problem that did not fail the node.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeWarning {
    /// A reason such as PodsKept, WorkloadsNotReady or RebootForced.
    // The schema need not list all reasons a second time.
    #[schemars(with = "String")]
    pub reason: NodeReason,
    /// What happened.
    pub message: String,
}

impl NodeWarning {
    /// Returns `true` if the Event for this warning has the type Warning. `PodsKept` is Normal,
    /// because in a single-node cluster all Pods restart in place at every reboot.
    pub fn needs_attention(&self) -> bool {
        self.reason != NodeReason::PodsKept
    }
}

/// The state in which a failure has left a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NodeState {
    /// The node failed before it got a slot.
    NotStarted,
    /// The command has not run, or the image of an upgrade is no longer selected for the next boot.
    /// Pods may have been evicted.
    Unchanged,
    /// The command succeeded, and the node is still in its old boot. Its next boot is unverified.
    NotRebooted,
    /// The node went down for its reboot and has not come back.
    Down,
    /// The command, and the reboot if there was one, succeeded. The verification did not.
    Unverified,
    /// The command has run or may have run, fully or partially.
    #[serde(other)]
    Changed,
}

impl NodeState {
    /// Returns `true` if the command may have run.
    pub fn is_changed(self) -> bool {
        !matches!(self, Self::NotStarted | Self::Unchanged)
    }
}

/// The owner of a node's cordon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum CordonOwner {
    /// This operation, which has failed on the node.
    Operation,
    /// An earlier operation, which has failed on the node.
    EarlierOperation,
    /// An administrator or another controller. No operation removes this cordon.
    #[serde(other)]
    Administrator,
}

/// The state of a node when its preflight started.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PreflightBasis {
    /// The boot ID of the node.
    #[serde(rename = "bootID")]
    pub boot_id: Option<String>,
    /// The creation time of the newest Job that another operation had on the node.
    pub last_job_time: Option<Time>,
}

/// The time that has counted against the timeouts of a node.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timers {
    /// The timer that is running, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,
    /// Time at which elapsedSeconds was last brought up to date.
    pub updated: Time,
    /// Elapsed seconds per timer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub elapsed_seconds: BTreeMap<String, i64>,
}

/// A period in which a cordoned node has not advanced.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Stall {
    /// Time at which one of the counts last changed.
    pub since: Time,
    /// The number of Pods that the drain waits for.
    pub pods: i64,
    /// The number of nodes in the cluster that are Ready and not cordoned.
    pub schedulable_nodes: i64,
}

/// The wait for the replacements of the Pods that a drain has evicted.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplacementWait {
    /// What is awaited.
    pub phase: ReplacementPhase,
    /// Time at which the drain last advanced, or the replacements were found Ready.
    pub since: Option<Time>,
    /// Time at which the replacements were last found Ready while the drain was held up.
    pub last_ready_time: Option<Time>,
    /// True if no Pod has to leave the node any more.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub drained: bool,
    /// The highest number of Ready Pods that this wait has counted.
    pub most_ready: u32,
    /// The first workload whose replacement is awaited, such as Deployment shop/web.
    pub waiting_for: Option<String>,
    /// Time at which all workloads are checked again.
    pub next_check_time: Option<Time>,
    /// Set once the node has been uncordoned to see whether its drain has broken the replacements.
    pub trial: Option<DrainTrial>,
}

/// The replacements that were not Ready at their timeout, while the drain withheld a Pod.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DrainTrial {
    /// Their workloads. After the trial, only those that have recovered where they were.
    pub workloads: Vec<String>,
    /// The number of Pods that these workloads had on upgraded nodes.
    pub pods: u32,
}

/// What a draining node awaits of its replacements. It begins with Evicting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ReplacementPhase {
    /// Replacements have a few seconds to get a node.
    Scheduling,
    /// The replacements on upgraded nodes have to become Ready.
    Starting,
    /// They have timed out, and get a second timeout while the node is uncordoned.
    Uncordoned,
    /// They are Ready, but further Pods have yet to move.
    Watching,
    /// They are Ready, and all Pods that can move have left. Nothing is checked again.
    Passed,
    /// Pods are leaving the node.
    #[default]
    #[serde(other)]
    Evicting,
}

/// The wait for the workloads that the Node's annotation operator.kairos.io/workloads lists.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkloadWait {
    /// What is awaited.
    pub phase: WorkloadPhase,
    /// The highest number of Ready Pods that this wait has counted.
    pub most_ready: u32,
    /// The first workload that is not back, such as StatefulSet shop/db.
    pub waiting_for: Option<String>,
    /// Identifies the current run of each Ready Pod on the node, to notice restarts.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub runs: String,
    /// Time at which all workloads are checked again.
    pub next_check_time: Option<Time>,
}

/// What a rebooted node awaits of its workloads. It begins with Returning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WorkloadPhase {
    /// They have been back. Pods on this node and on upgraded nodes have to stay Ready.
    Watching,
    /// Other nodes have taken the blame for a workload. Pods on this node have to stay Ready.
    WatchingOwnPods,
    /// The node has rebooted, and all its workloads have to come back.
    #[default]
    #[serde(other)]
    Returning,
}

/// A period for which a node has been continuously Ready.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Soak {
    /// The start of the period, by the controller's clock.
    pub since: Time,
    /// The lastTransitionTime of the node's Ready condition. A change indicates an interruption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_transition_time: Option<Time>,
}

impl NodeStatus {
    /// Like [`NodeFallback::describe`], with what the cause of the failure adds. Returns `None` if
    /// the node has no fallback.
    pub fn describe_fallback(&self, node: &str) -> Option<String> {
        let fallback = self.fallback.as_ref()?;
        let lacks_gateway =
            self.report.as_deref().and_then(code_of) == Some(UpgradeCode::NoNetwork);
        // Without its gateway, the watchdog falls back even if the annotation is gone.
        let condition = if lacks_gateway && fallback.phase != FallbackPhase::Completed {
            " That applies only once a gateway answers. Until then, only \
             `rm /oem/95_rollback_watchdog.yaml` on the node keeps the new image."
        } else {
            ""
        };
        Some(format!("{}{condition}", fallback.describe(node)))
    }

    /// Returns `true` if the node has a result.
    pub fn is_finished(&self) -> bool {
        self.phase.is_terminal()
    }

    /// Returns `true` if the node holds a slot. Nothing changes on a node before it gets a slot.
    pub fn is_in_progress(&self) -> bool {
        self.is_unreadable() || !self.is_finished() && self.step.is_some_and(NodeStep::has_slot)
    }

    /// Returns `true` if it is unknown how far the node has got, so that it keeps its slot, and no
    /// step may run.
    pub fn is_unreadable(&self) -> bool {
        self.phase == NodePhase::Unknown
            || !self.is_finished() && self.step == Some(NodeStep::Unknown)
    }

    /// Returns `true` if the node's wait needs an administrator, if it lasts.
    pub fn needs_attention(&self) -> bool {
        self.is_unreadable() || self.reason.is_some_and(NodeReason::needs_attention)
    }

    /// Returns `true` if the node holds a slot and is no longer waiting for its claim. A node that
    /// is only verified again is never claimed, so it does not count.
    pub fn is_disrupted(&self) -> bool {
        let is_past_claim = self.is_unreadable() || self.step.is_some_and(NodeStep::has_drained);
        self.is_in_progress()
            && self.internal.recheck.is_none()
            && (self.internal.claim_time.is_some() || is_past_claim)
    }

    /// Returns `true` if the node holds a slot, or has held one until its result. Reads only fields
    /// that survive status compaction.
    pub fn has_started(&self) -> bool {
        match self.phase {
            NodePhase::Completed => self.reason != Some(NodeReason::Skipped),
            NodePhase::Failed => self.state != Some(NodeState::NotStarted),
            NodePhase::Pending | NodePhase::Preflight | NodePhase::Running | NodePhase::Unknown => {
                self.is_in_progress()
            }
        }
    }

    /// Returns `true` if a worker counts against `stopOnFailure` and `maxFailures`. A worker that
    /// failed as not Ready before it started does not count, because the operation cannot be the
    /// cause.
    pub fn is_failed_worker(&self) -> bool {
        let was_never_ready = self.reason == Some(NodeReason::NodeNotReady) && !self.has_started();
        self.is_failing() && !was_never_ready
    }

    /// Returns the failure that the node gets once it has undone its change.
    pub fn pending_failure(&self) -> Option<&PendingFailure> {
        self.internal.unconfirmed.as_ref()?.failure.as_ref()
    }

    /// Returns `true` if the node has failed, or has a [pending failure](Self::pending_failure).
    pub fn is_failing(&self) -> bool {
        self.phase == NodePhase::Failed || self.pending_failure().is_some()
    }

    /// Returns `true` if the Node has disappeared, or has not come back from its reboot, while the
    /// operation was working on it. This happens if the command resets machines, which then join as
    /// new nodes.
    pub fn is_lost(&self) -> bool {
        let is_deleted = matches!(
            self.reason,
            Some(NodeReason::NodeReplaced | NodeReason::ControlPlaneNodeLost)
        );
        is_deleted || self.state == Some(NodeState::Down)
    }

    /// Returns `true` if the preflight has found the node in the desired state. If an earlier
    /// operation has failed there, the node is then verified instead of being skipped.
    pub fn is_up_to_date(&self) -> bool {
        self.report.as_deref().and_then(code_of) == Some(UpgradeCode::UpToDate)
    }

    /// Returns `true` if the node is Completed, and was not skipped.
    pub fn has_succeeded(&self) -> bool {
        self.phase == NodePhase::Completed && self.reason != Some(NodeReason::Skipped)
    }

    /// Returns `true` if the node has failed after its command had started. In an upgrade, only a
    /// retry or a new image accepts such a failure (G10).
    pub fn has_failed_after_command(&self) -> bool {
        self.phase == NodePhase::Failed
            && self.reason != Some(NodeReason::Replaced)
            && (self.state.is_some_and(NodeState::is_changed) || self.internal.is_undone)
    }

    /// Returns what `excludeNodes` of a later NodeOp has for this node, once it is done. If new
    /// nodes are included, that is its UID, so that a Node that registers again counts as new.
    pub fn exclusion(&self, name: &str, rollout: &Rollout) -> String {
        match &self.internal.node_uid {
            Some(uid) if rollout.include_new_nodes => uid.clone(),
            _ => name.to_owned(),
        }
    }

    /// Returns `true` if the node has passed its verification, and then failed for its workloads.
    pub fn has_failed_for_workloads(&self) -> bool {
        self.phase == NodePhase::Failed
            && matches!(
                self.reason,
                Some(NodeReason::WorkloadsNotReady | NodeReason::DaemonSetNotReady)
            )
    }

    /// Returns `true` if the node has fallen back to its previous image, before or after it failed.
    pub fn has_fallen_back(&self) -> bool {
        let phase = self.fallback.as_ref().map(|fallback| fallback.phase);
        phase == Some(FallbackPhase::Completed)
            || self.report.as_deref().and_then(code_of) == Some(UpgradeCode::FellBack)
    }

    /// Returns `true` if the node has succeeded but is still watched. The next NodeOp of an upgrade
    /// inherits such an entry, so that the watch continues.
    pub fn is_inherited(&self) -> bool {
        self.phase == NodePhase::Completed && self.internal.watched_until.is_some()
    }
}

/// The state of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NodePhase {
    /// The node has not started.
    #[default]
    Pending,
    /// The node is pulling the operation's images, or the preflight command is checking whether it
    /// needs the operation. Nothing has changed on the node.
    Preflight,
    /// The node is in progress.
    Running,
    /// The operation succeeded, or there was nothing to do.
    Completed,
    /// The operation failed.
    Failed,
    /// A value from a newer version of this operator.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl NodePhase {
    /// Returns `true` if the node has a result. Its command never runs again.
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Completed | Self::Failed)
    }
}

/// The state of a node's reboot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebootStatus {
    /// No reboot was requested.
    #[default]
    NotRequested,
    /// The node is Ready with a new boot ID.
    Completed,
    /// The node failed before its reboot, so it was not rebooted.
    Cancelled,
    /// The node will reboot, or is rebooting.
    #[serde(other)]
    Pending,
}

/// The current step on an unfinished node, in order. `docs/how-upgrades-work.md` describes each.
// The string form is used as a metric label.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    IntoStaticStr,
    VariantNames,
)]
pub enum NodeStep {
    /// A Pod pulls the images of the operation, and then runs the preflight command.
    Preflight,
    /// The preflight has succeeded, and the node waits for a slot. Nothing has changed there.
    Waiting,
    /// The operation claims the node and, if configured, cordons it and evicts its Pods.
    Draining,
    /// The Job is being created.
    Starting,
    /// The command is running.
    Running,
    /// The command succeeded, and the reboot waits until its preconditions hold.
    AwaitingReboot,
    /// The node may reboot, or is rebooting.
    Rebooting,
    /// A new Pod has to start on the node, and the verify command in it has to succeed.
    Verifying,
    /// The node is uncordoned. Its workloads must be Ready again after a reboot, and then the
    /// node and its Pods must stay Ready for minReadySeconds.
    Soaking,
    /// A value from a newer version of this operator.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl NodeStep {
    /// Returns the name of this step as it appears in the status.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns `true` if a node in this step counts against `concurrency`.
    pub fn has_slot(self) -> bool {
        match self {
            Self::Draining
            | Self::Starting
            | Self::Running
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Verifying
            | Self::Soaking
            | Self::Unknown => true,
            Self::Preflight | Self::Waiting => false,
        }
    }

    /// Returns `true` if the claim, cordon and drain are done, as far as the operation asks for
    /// them.
    pub fn has_drained(self) -> bool {
        match self {
            Self::Starting
            | Self::Running
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Verifying
            | Self::Soaking
            | Self::Unknown => true,
            Self::Preflight | Self::Waiting | Self::Draining => false,
        }
    }

    /// Returns `true` if the node is drained and has not been uncordoned yet.
    pub fn is_out_of_service(self) -> bool {
        match self {
            Self::Starting
            | Self::Running
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Verifying
            | Self::Unknown => true,
            Self::Preflight | Self::Waiting | Self::Draining | Self::Soaking => false,
        }
    }

    /// Returns `true` if the Job is known to have been created. In Starting, it may exist too.
    pub fn has_created_job(self) -> bool {
        match self {
            Self::Running
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Verifying
            | Self::Soaking
            | Self::Unknown => true,
            Self::Preflight | Self::Waiting | Self::Draining | Self::Starting => false,
        }
    }

    /// Returns `true` if the command may be running. In Starting, its Job may exist already.
    pub fn may_run_command(self) -> bool {
        match self {
            Self::Starting | Self::Running | Self::Unknown => true,
            Self::Preflight
            | Self::Waiting
            | Self::Draining
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Verifying
            | Self::Soaking => false,
        }
    }

    /// Returns `true` if the node is in one of the two steps that cannot be undone: the command or
    /// the reboot. Each follows a check of the preconditions.
    pub fn is_irreversible(self) -> bool {
        match self {
            Self::Running | Self::Rebooting => true,
            Self::Preflight
            | Self::Waiting
            | Self::Draining
            | Self::Starting
            | Self::AwaitingReboot
            | Self::Verifying
            | Self::Soaking
            | Self::Unknown => false,
        }
    }

    /// Returns `true` if the command has succeeded.
    pub fn has_finished_command(self) -> bool {
        match self {
            Self::AwaitingReboot | Self::Rebooting | Self::Verifying | Self::Soaking => true,
            Self::Preflight
            | Self::Waiting
            | Self::Draining
            | Self::Starting
            | Self::Running
            | Self::Unknown => false,
        }
    }

    /// Returns `true` if the reboot, if the operation has one, may have been requested.
    pub fn has_started_reboot(self) -> bool {
        match self {
            Self::Rebooting | Self::Verifying | Self::Soaking | Self::Unknown => true,
            Self::Preflight
            | Self::Waiting
            | Self::Draining
            | Self::Starting
            | Self::Running
            | Self::AwaitingReboot => false,
        }
    }

    /// Returns `true` if the reboot, if the operation has one, is confirmed.
    pub fn has_finished_reboot(self) -> bool {
        match self {
            Self::Verifying | Self::Soaking => true,
            Self::Preflight
            | Self::Waiting
            | Self::Draining
            | Self::Starting
            | Self::Running
            | Self::AwaitingReboot
            | Self::Rebooting
            | Self::Unknown => false,
        }
    }
}
