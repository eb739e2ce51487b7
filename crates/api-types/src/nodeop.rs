//! NodeOp: runs one command on each selected node, with checks, cordon, drain and reboot where
//! asked for.

use k8s_openapi::api::core::v1::LocalObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::resources::PodResources;
use crate::rollout::Rollout;
use crate::schema::edit::{fixed, fixed_message, once_started};

mod check;
mod drain;
mod readable_parts;
mod status;

pub use crate::concurrency::Concurrency;
pub use crate::node_reason::NodeReason;
pub use check::{PreflightCommand, VerifyCommand};
pub use drain::DrainOptions;
pub use status::{
    CordonOwner, NodeCounts, NodeOpStatus, NodePhase, NodeState, NodeStatus, NodeStep, NodeWarning,
    OperationScope, Phase, PreflightBasis, RebootStatus, Soak, Timers,
};

// The fields mean what they mean in the Go operator. All new fields are optional.
/// The command to run, the nodes to run it on, and the precautions to take.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "operator.kairos.io",
    version = "v1alpha1",
    kind = "NodeOp",
    namespaced,
    status = "NodeOpStatus",
    derive = "PartialEq",
    doc = "A NodeOp runs one command on each selected node: on a few at once, with cordon, drain, reboot and checks where asked for. It runs once: to repeat it, delete it and create it again, as kubectl replace --force does.",
    shortname = "nop",
    category = "kairos",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Where the operation stands"),
    printcolumn(name = "Done", type_ = "string", json_path = ".status.summary.done", description = "Nodes that are done, of all that are selected"),
    printcolumn(name = "Failed", type_ = "integer", json_path = ".status.summary.failed", description = "Nodes that failed"),
    printcolumn(name = "Current", type_ = "string", json_path = ".status.current", description = "Nodes that are being worked on"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp", description = "Time since creation"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", description = "The current state in a sentence", priority = 1),
    validation = Rule::new(fixed(FIXED_FIELDS)).message(&*fixed_message("NodeOp", FIXED_FIELDS)),
    validation = Rule::new(once_started(NO_NEW_DRAIN)).message(
        "this NodeOp has started, and a plain command cannot begin to drain nodes; create a new NodeOp instead"
    )
)]
#[x_kube(validation = Rule::new(crate::rollout::FAILURE_RULE).message(crate::rollout::FAILURE_MESSAGE))]
pub struct NodeOpSpec {
    /// The nodes to run the command on, by their labels. If not set: all nodes.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::schema::read_selector"
    )]
    #[schemars(schema_with = "crate::schema::node_selector")]
    pub node_selector: Option<LabelSelector>,

    /// Names of nodes that belong to the operation whatever their labels are, besides those that
    /// nodeSelector selects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10_000), inner(length(max = 253)))]
    pub include_nodes: Vec<String>,

    /// Names of nodes that do not belong to the operation, although nodeSelector selects them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10_000), inner(length(max = 253)))]
    pub exclude_nodes: Vec<String>,

    /// Image of the container that runs the command. If not set: the default image of the operator,
    /// which is busybox:1.37 unless the administrator has chosen another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image")]
    pub image: Option<String>,

    /// Secrets in the NodeOp's namespace for pulling the images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image_pull_secrets")]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,

    /// The program to run on each node and its arguments. It runs as root in a privileged
    /// container, with the node's root file system mounted at hostMountPath. For a shell command
    /// write ["sh", "-c", "..."].
    #[schemars(schema_with = "crate::schema::command")]
    pub command: Vec<String>,

    /// Absolute path at which the node's root file system is mounted in the container. The command
    /// also finds it in the environment variable HOST_DIR.
    #[serde(default = "default_host_mount_path")]
    #[schemars(length(max = 4096))]
    #[x_kube(validation = Rule::new("self.matches('^/[^:]*[^/:]$')").message(
        "hostMountPath must be an absolute path below / without ':' and without '/' at its end, for example /host"
    ))]
    pub host_mount_path: String,

    /// Make the node unschedulable before the command runs, and schedulable again when it has
    /// succeeded.
    #[serde(default)]
    pub cordon: bool,

    /// Make a cordoned node schedulable again also when it has failed. If a reboot was not proven,
    /// the node stays cordoned all the same, because its state is unknown. Whatever is set here, a
    /// node that fails becomes schedulable again if no other node can take its Pods.
    #[serde(default)]
    pub uncordon_on_failure: bool,

    /// Options for evicting Pods from the node before the command runs. A node that reboots is
    /// not drained of Pods that fit no other node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_options: Option<DrainOptions>,

    /// Reboot the node when the command has succeeded. The node counts as done only when it is
    /// Ready with a new boot ID.
    #[serde(default)]
    pub reboot_on_success: bool,

    /// Number of times that a failed command is retried on the same node. It is not retried if the
    /// node has rebooted meanwhile.
    #[serde(default = "default_backoff_limit")]
    #[schemars(range(min = 0))]
    pub backoff_limit: i32,

    /// Number of nodes to work on at once: a whole number, or a percentage of the matching nodes
    /// such as "25%", rounded down but at least one. 0 means all nodes at once. If not set: one
    /// node at a time if nodes are cordoned, drained or rebooted, otherwise all at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::concurrency::schema")]
    pub concurrency: Option<Concurrency>,

    /// Start no further node once a node has failed. Nodes that have started are finished. Workers
    /// that were never Ready do not count as failed here.
    #[serde(default)]
    pub stop_on_failure: bool,

    /// A command that checks on each node, before anything is changed, whether there is something
    /// to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preflight: Option<PreflightCommand>,

    /// A command that must succeed on each node after the command (and the reboot) before the node
    /// counts as done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<VerifyCommand>,

    /// Seconds that a node may take from the reboot request until it is Ready again. No reboot is
    /// requested or forced after two thirds of this time, or after ten minutes.
    #[serde(default = "default_reboot_timeout_seconds")]
    #[schemars(range(min = 1))]
    pub reboot_timeout_seconds: i32,

    /// Seconds that a selected node may be not Ready before it counts as failed. A control-plane
    /// node that waits for another control-plane node that is not Ready fails after the same time.
    /// Repeated outages within a step add up. Time in which the operation is paused or outside its
    /// windows does not count for a node that has not started. 0 means no timeout.
    #[serde(default = "default_node_ready_timeout_seconds")]
    #[schemars(range(min = 0))]
    pub node_ready_timeout_seconds: i32,

    /// Seconds that the command may take on one node, all retries together. If not set: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub active_deadline_seconds: Option<i32>,

    /// Seconds for which a finished Job and its logs are kept. The result in the status stays.
    #[serde(default = "default_ttl_seconds_after_finished")]
    #[schemars(range(min = 600))]
    pub ttl_seconds_after_finished: i32,

    /// Start no further node and permit no further reboot while this is true. Nodes that await
    /// their reboot stay cordoned. Others that have started are finished.
    #[serde(default)]
    pub paused: bool,

    /// Allow several control-plane nodes to be cordoned or rebooted at once. This can cost the
    /// cluster its quorum.
    #[serde(default)]
    pub allow_control_plane_parallel: bool,

    /// Requests and limits of the containers.
    #[serde(flatten)]
    pub pod_resources: PodResources,

    /// Controls when nodes may start.
    #[serde(flatten)]
    pub rollout: Rollout,
}

/// Fields of the spec that cannot change once a node has a slot. Jobs are built from them, or one
/// operation would run different things on different nodes. Everything else may be edited.
pub const FIXED_FIELDS: &[&str] = &[
    "nodeSelector",
    "includeNodes",
    "excludeNodes",
    "image",
    "imagePullSecrets",
    "command",
    "hostMountPath",
    "cordon",
    "rebootOnSuccess",
    "backoffLimit",
    "allowControlPlaneParallel",
    "preflight.command",
    "preflight.image",
    "preflight.privileged",
    "verify.command",
    "verify.image",
];

/// Condition that a plain command does not begin to drain nodes. It would cordon all nodes at work.
const NO_NEW_DRAIN: &str = "self.spec.cordon || self.spec.rebootOnSuccess || !has(self.spec.drainOptions) || \
    !self.spec.drainOptions.enabled || (has(oldSelf.spec.drainOptions) && oldSelf.spec.drainOptions.enabled)";

impl NodeOpSpec {
    /// Reports whether nodes are cordoned: by `cordon`, or because they are drained.
    pub fn cordons(&self) -> bool {
        self.cordon || self.drains()
    }

    /// Reports whether the operation disturbs the workload of a node, so that no other operation
    /// may do so at the same time.
    pub fn disrupts(&self) -> bool {
        self.cordons() || self.reboot_on_success
    }

    /// Returns how many nodes may be worked on at once when `matching` nodes are selected.
    pub fn slots(&self, matching: usize) -> usize {
        match &self.concurrency {
            Some(concurrency) => concurrency.limit(matching),
            None if self.disrupts() => 1,
            None => matching,
        }
    }

    /// Reports whether Pods are evicted.
    pub fn drains(&self) -> bool {
        self.drain_options
            .as_ref()
            .is_some_and(|options| options.enabled)
    }
}

impl Default for NodeOpSpec {
    /// Returns the spec that the API server makes of a manifest without any field. It is not valid,
    /// because the command is empty.
    fn default() -> Self {
        Self {
            node_selector: None,
            include_nodes: Vec::new(),
            exclude_nodes: Vec::new(),
            image: None,
            image_pull_secrets: None,
            command: Vec::new(),
            host_mount_path: default_host_mount_path(),
            cordon: false,
            uncordon_on_failure: false,
            drain_options: None,
            reboot_on_success: false,
            backoff_limit: default_backoff_limit(),
            concurrency: None,
            stop_on_failure: false,
            preflight: None,
            verify: None,
            reboot_timeout_seconds: default_reboot_timeout_seconds(),
            node_ready_timeout_seconds: default_node_ready_timeout_seconds(),
            active_deadline_seconds: None,
            ttl_seconds_after_finished: default_ttl_seconds_after_finished(),
            paused: false,
            allow_control_plane_parallel: false,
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
