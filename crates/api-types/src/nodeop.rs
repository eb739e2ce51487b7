//! NodeOp: runs one command on each selected node, with optional checks, cordon, drain and reboot.

use k8s_openapi::api::core::v1::{LocalObjectReference, Node, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Expression, Selector};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::resources::PodResources;
use crate::rollout::{FAILURE_MESSAGE, FAILURE_RULE, Rollout};
use crate::schema::edit::once_started;

mod advanced;
mod cause;
mod check;
mod drain;
mod evidence;
mod failed_node;
mod fallback;
mod image;
mod inputs;
mod migration;
mod readable_parts;
mod status;

pub use crate::concurrency::Concurrency;
pub use crate::node_reason::NodeReason;
pub use advanced::Advanced;
pub(crate) use cause::common_wait;
pub use cause::{held_up_nodes, main_failure};
pub use check::{PreflightCommand, VerifyCommand};
pub use drain::DrainOptions;
pub use evidence::{ImageEvidence, ImageVerdict, MAX_ROLLBACKS_ON_SUSPICION};
pub use failed_node::{FailedNode, FailedState, NextStep, should_retry};
pub use fallback::{FallbackPhase, NodeFallback};
pub use image::{ImageSource, PendingLookup, ResolvedImage};
pub use inputs::{InputMount, InputVolume, Inputs};
pub use status::{
    CordonOwner, DrainTrial, ExpectedWatchdog, InternalStatus, KeptVolume, NodeCounts,
    NodeOpStatus, NodePhase, NodeState, NodeStatus, NodeStep, NodeWarning, OperationScope,
    PendingFailure, Phase, PreflightBasis, RebootStatus, Recheck, ReplacementPhase,
    ReplacementWait, Soak, Stall, Timers, UnconfirmedChange, WorkloadPhase, WorkloadWait,
};

// The fields mean what they mean in the Go operator. All new fields are optional.
/// The command to run, the nodes to run it on, and the precautions to take.
#[skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "operator.kairos.io",
    version = "v1alpha1",
    kind = "NodeOp",
    namespaced,
    status = "NodeOpStatus",
    derive = "PartialEq",
    doc = "A NodeOp runs one command on each selected node, with limited concurrency and optional \
        preflight, cordon, drain, reboot and verification. It runs once per node: to repeat it, \
        delete and recreate it, for example with kubectl replace --force.",
    shortname = "nop",
    category = "kairos",
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "The phase of the operation"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why it is in this phase; see docs/reasons.md"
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
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        description = "The current state in a sentence",
        priority = 1
    ),
    validation = Rule::new(once_started(NO_NEW_DRAIN)).field_path(".spec.drainOptions").message(
        "this NodeOp has started, and a plain command cannot start draining nodes; create a new \
         NodeOp instead"
    )
)]
#[x_kube(validation = Rule::new(FAILURE_RULE).message(FAILURE_MESSAGE))]
#[x_kube(validation = Rule::new(inputs::MOUNT_RULE).message(inputs::MOUNT_MESSAGE))]
#[x_kube(validation = Rule::new("!has(self.fallbackAfterSeconds) || self.rebootOnSuccess").message(
    "only a reboot tries a change; set rebootOnSuccess to true, or remove fallbackAfterSeconds"
))]
pub struct NodeOpSpec {
    /// Selects the nodes to run the command on, by label. If not set, all nodes are selected.
    #[serde(default, deserialize_with = "crate::schema::read_selector")]
    #[schemars(schema_with = "crate::schema::node_selector")]
    pub node_selector: Option<LabelSelector>,

    /// Names or UIDs of nodes to include regardless of their labels, in addition to those that
    /// nodeSelector selects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10_000), inner(length(max = 253)))]
    pub include_nodes: Vec<String>,

    /// Names or UIDs of nodes to exclude even if nodeSelector selects them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10_000), inner(length(max = 253)))]
    pub exclude_nodes: Vec<String>,

    /// Image of the container that runs the command. If not set, the operator's default image is
    /// used, which is busybox:1.37 unless the administrator has configured another. If the
    /// operation has a preflight, cordons or reboots, a tag is resolved once, and all nodes run
    /// that digest.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::image")]
    pub image: Option<String>,

    /// Secrets in the NodeOp's namespace for pulling the images.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::image_pull_secrets")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,

    /// The command to run on each node and its arguments. It runs as root in a privileged
    /// container, with the node's root file system mounted at hostMountPath. It shares the node's
    /// processes, network and host name. For a shell command write ["sh", "-c", "..."].
    #[schemars(schema_with = "crate::schema::command")]
    pub command: Vec<String>,

    /// The command may safely run more than once on a node. A retry then also runs after the node
    /// has rebooted, which otherwise fails the node.
    #[serde(default)]
    pub idempotent: bool,

    /// Absolute path at which the node's root file system is mounted in the container. The command
    /// also finds it in the environment variable HOST_DIR.
    #[serde(default = "default_host_mount_path")]
    #[schemars(length(max = 4096))]
    #[x_kube(validation = Rule::new("self.matches('^/[^:]*[^/:]/?$')").message(
        "hostMountPath must be an absolute path below / without ':', for example /host"
    ))]
    pub host_mount_path: String,

    /// Cordon the node before the command runs, and uncordon it once it has succeeded.
    #[serde(default)]
    pub cordon: bool,

    /// Uncordon a node even if it has failed. A node whose reboot could not be confirmed stays
    /// cordoned, because its state is unknown. Regardless of this field, a failed node is
    /// uncordoned if no other node can take its Pods.
    #[serde(default)]
    pub uncordon_on_failure: bool,

    /// Options for evicting Pods from the node before the command runs. If the node reboots, Pods
    /// that fit no other node may restart in place instead.
    pub drain_options: Option<DrainOptions>,

    /// Reboot the node after the command has succeeded. The node is complete only once it is Ready
    /// with a new boot ID.
    #[serde(default)]
    pub reboot_on_success: bool,

    /// Seconds after which a node undoes the command's changes to /oem, /usr/local/cloud-config and
    /// the persistent directories in /etc, and reboots, if it has not joined the cluster or starts
    /// no Pod. A node that cannot reach the API server waits twice as long. A failure or a deletion
    /// before the reboot undoes the changes too. Requires rebootOnSuccess, and Kairos nodes with
    /// systemd. If not set, nothing is undone.
    #[schemars(range(min = 300, max = 86_400))]
    pub fallback_after_seconds: Option<i32>,

    /// Number of times that a failed command is retried on the same node. It is not retried if the
    /// node has rebooted meanwhile, unless it is idempotent.
    #[serde(default = "default_backoff_limit")]
    #[schemars(range(min = 0))]
    pub backoff_limit: i32,

    /// Maximum number of nodes in progress at once: an integer, or a percentage of the matching
    /// nodes such as "25%" (rounded down, but at least one). 0 means all nodes at once. If not set,
    /// nodes are processed one at a time if they are cordoned, drained or rebooted, and all at once
    /// otherwise.
    #[serde(default)]
    #[schemars(schema_with = "crate::concurrency::schema")]
    pub concurrency: Option<Concurrency>,

    /// Do not start any more nodes once a node has failed. If neither this nor maxFailures is set,
    /// an operation that cordons, drains or reboots stops, and any other continues. Nodes in
    /// progress run to completion, unless they are still waiting for their cordon. Workers that
    /// were never Ready do not count as failures.
    pub stop_on_failure: Option<bool>,

    /// A command that runs on each node before anything is changed, and determines whether the node
    /// needs the operation.
    pub preflight: Option<PreflightCommand>,

    /// A command that runs on each node after the main command and the reboot, if any. The node is
    /// complete only if it succeeds.
    pub verify: Option<VerifyCommand>,

    /// Timeout in seconds from the reboot request until the node is Ready again. No reboot is
    /// requested or forced after two thirds of this time, or after ten minutes.
    #[serde(default = "default_reboot_timeout_seconds")]
    #[schemars(range(min = 1))]
    pub reboot_timeout_seconds: i32,

    /// Seconds that a selected node may be NotReady before it fails. The same timeout applies to a
    /// control-plane node that is waiting for another control-plane node to become Ready. Repeated
    /// outages within a step add up. For a node that has not started, time during which the
    /// operation is paused or outside its maintenance windows does not count. 0 means no timeout.
    #[serde(default = "default_node_ready_timeout_seconds")]
    #[schemars(range(min = 0))]
    pub node_ready_timeout_seconds: i32,

    /// Timeout in seconds for the command on one node, including all retries. If not set, there is
    /// no timeout.
    #[schemars(range(min = 1))]
    pub active_deadline_seconds: Option<i32>,

    /// Seconds for which a finished Job and its logs are retained, unless
    /// jobTTLSecondsAfterFinished is set. The result remains in the status.
    #[serde(default = "default_ttl_seconds_after_finished")]
    #[schemars(range(min = 600))]
    pub ttl_seconds_after_finished: i32,

    /// The Go operator's name for ttlSecondsAfterFinished, which it overrides. With 0, a node's Job
    /// is deleted as soon as the status has the result of that node.
    #[serde(rename = "jobTTLSecondsAfterFinished")]
    #[schemars(range(min = 0))]
    pub job_ttl_seconds_after_finished: Option<i32>,

    /// Accepted for manifests of the Go operator. All Pods of an operation tolerate every taint
    /// without a time limit, whatever this field says.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<Vec<Toleration>>")]
    pub tolerations: Option<Vec<Toleration>>,

    /// While true, no more nodes start and no more reboots are permitted. Nodes that are awaiting
    /// their reboot stay cordoned. Other nodes in progress run to completion, unless they are still
    /// waiting for their cordon.
    #[serde(default)]
    pub paused: bool,

    /// Allow several control-plane nodes to be cordoned or rebooted at once. This can cost the
    /// cluster its quorum.
    #[serde(default)]
    pub allow_control_plane_parallel: bool,

    /// Settings that a NodeOpUpgrade or a rollback needs. A NodeOp that you write rarely does.
    #[serde(default)]
    pub advanced: Advanced,

    /// Environment variables and files for the commands.
    #[serde(flatten)]
    pub inputs: Inputs,

    /// Requests and limits of the containers.
    #[serde(flatten)]
    pub pod_resources: PodResources,

    /// Controls when nodes may start.
    #[serde(flatten)]
    pub rollout: Rollout,
}

/// Spec fields that are immutable once a node has a slot. Jobs are built from them, so an edit
/// would make one operation run different things on different nodes. All other fields are mutable.
pub const FIXED_FIELDS: &[&str] = &[
    "nodeSelector",
    "includeNodes",
    "excludeNodes",
    "image",
    "imagePullSecrets",
    "command",
    "env",
    "envFrom",
    "volumes",
    "volumeMounts",
    "idempotent",
    "advanced.agentImage",
    "advanced.mountAgent",
    "advanced.preflightNeedsImageDigest",
    "hostMountPath",
    "cordon",
    "rebootOnSuccess",
    "fallbackAfterSeconds",
    "backoffLimit",
    "allowControlPlaneParallel",
    "preflight.command",
    "preflight.image",
    "preflight.privileged",
    "verify.command",
    "verify.image",
];

/// CEL condition that forbids enabling the drain on a plain command, which would cordon all nodes
/// in progress.
const NO_NEW_DRAIN: &str = "self.spec.cordon || self.spec.rebootOnSuccess || \
    !has(self.spec.drainOptions) || !self.spec.drainOptions.enabled || \
    (has(oldSelf.spec.drainOptions) && oldSelf.spec.drainOptions.enabled)";

/// Returns `true` if `includeNodes` or `excludeNodes` lists a Node, by its name or its UID.
pub fn lists_node(list: &[String], node: &Node) -> bool {
    node.metadata
        .name
        .iter()
        .chain(&node.metadata.uid)
        .any(|key| list.contains(key))
}

/// Returns a selector that selects no node, for operations that list their nodes.
pub fn no_node() -> LabelSelector {
    let label = || "kubernetes.io/hostname".to_owned();
    let both = [
        Expression::Exists(label()),
        Expression::DoesNotExist(label()),
    ];
    Selector::from_iter(both).into()
}

impl NodeOpSpec {
    /// Returns `true` if nodes are cordoned: by `cordon`, or because they are drained.
    pub fn cordons(&self) -> bool {
        self.cordon || self.drains()
    }

    /// Returns `true` if the operation disrupts a node's workloads, in which case no other
    /// operation may do so at the same time.
    pub fn disrupts(&self) -> bool {
        self.cordons() || self.reboot_on_success
    }

    /// Returns how many nodes may be in progress at once when `matching` nodes are selected.
    pub fn slots(&self, matching: usize) -> usize {
        match &self.concurrency {
            Some(concurrency) => concurrency.limit(matching),
            None if self.disrupts() => 1,
            None => matching,
        }
    }

    /// Returns `true` if no further node starts after the first failure.
    pub fn stops_on_failure(&self) -> bool {
        self.stop_on_failure
            .unwrap_or_else(|| self.disrupts() && self.rollout.max_failures.is_none())
    }

    /// Returns the seconds for which a finished Job is retained, under either name of that setting.
    pub fn job_ttl_seconds(&self) -> i32 {
        self.job_ttl_seconds_after_finished
            .unwrap_or(self.ttl_seconds_after_finished)
    }

    /// Returns `true` if Pods are evicted.
    pub fn drains(&self) -> bool {
        self.drain_options
            .as_ref()
            .is_some_and(|options| options.enabled)
    }
}

impl Default for NodeOpSpec {
    /// Returns the spec that the API server's defaulting produces for an empty manifest. It is
    /// invalid, because the command is empty.
    fn default() -> Self {
        Self {
            node_selector: None,
            include_nodes: Vec::new(),
            exclude_nodes: Vec::new(),
            image: None,
            image_pull_secrets: None,
            command: Vec::new(),
            idempotent: false,
            host_mount_path: default_host_mount_path(),
            cordon: false,
            uncordon_on_failure: false,
            drain_options: None,
            reboot_on_success: false,
            fallback_after_seconds: None,
            backoff_limit: default_backoff_limit(),
            concurrency: None,
            stop_on_failure: None,
            preflight: None,
            verify: None,
            reboot_timeout_seconds: default_reboot_timeout_seconds(),
            node_ready_timeout_seconds: default_node_ready_timeout_seconds(),
            active_deadline_seconds: None,
            ttl_seconds_after_finished: default_ttl_seconds_after_finished(),
            job_ttl_seconds_after_finished: None,
            tolerations: None,
            paused: false,
            allow_control_plane_parallel: false,
            advanced: Advanced::default(),
            inputs: Inputs::default(),
            pod_resources: PodResources::default(),
            rollout: Rollout::default(),
        }
    }
}

fn default_host_mount_path() -> String {
    "/host".to_owned()
}

fn default_backoff_limit() -> i32 {
    6
}

pub(crate) fn default_reboot_timeout_seconds() -> i32 {
    1800
}

fn default_node_ready_timeout_seconds() -> i32 {
    3600
}

fn default_ttl_seconds_after_finished() -> i32 {
    86_400
}
