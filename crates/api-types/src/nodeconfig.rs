//! NodeConfig: keeps one cloud config on the selected nodes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector};
use kube::{CustomResource, KubeSchema, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::concurrency::{Concurrency, NodeCount};
use crate::names::{ANNOTATION_CONFIG_GENERATION, LABEL_NODECONFIG};
use crate::nodeop::{NodeCounts, Phase};
use crate::nodeopupgrade::UpgradeDrainOptions;
use crate::osartifact::SecretKeySelector;
use crate::rollout::{FAILURE_MESSAGE, FAILURE_RULE, HealthCheck, MaintenanceWindow};

/// The key of `cloudConfigRef` if it names none.
pub const DEFAULT_KEY: &str = "cloud-config.yaml";

/// Maximum size of `cloudConfig`, which has to fit into one argument of a command.
pub const MAX_INLINE_BYTES: usize = 65_536;

/// Maximum length of a NodeConfig's name, which is a label value and part of a file name.
pub const MAX_NAME_LENGTH: usize = 63;

/// The cloud config, the nodes that get it, and the precautions to take.
#[skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[kube(
    group = "operator.kairos.io",
    version = "v1alpha1",
    kind = "NodeConfig",
    namespaced,
    status = "NodeConfigStatus",
    derive = "PartialEq",
    doc = "A NodeConfig puts a cloud config on the selected Kairos nodes, as /oem/91_NAME.yaml. \
        Each node is drained and boots with the file, and undoes the change if it does not come \
        back. It acts only when it is created or edited, when the annotation \
        operator.kairos.io/retry gets a new value, or when a node joins. Deleting it changes no \
        node. A NodeOp of the same name does the work.",
    category = "kairos",
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "The phase of the rollout"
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
        name = "Hash",
        type_ = "string",
        json_path = ".status.contentHash",
        description = "The hash of the cloud config that nodes get",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.message",
        description = "The current state in a sentence",
        priority = 1
    ),
    validation = Rule {
        optional_old_self: Some(true),
        ..Rule::new(format!("oldSelf.hasValue() || self.metadata.name.size() <= {MAX_NAME_LENGTH}"))
            .message("the name is part of a file name and of a label; shorten it to 63 characters")
    }
)]
#[x_kube(validation = Rule::new("has(self.cloudConfig) != has(self.cloudConfigRef)").message(
    "set either cloudConfig or cloudConfigRef; to replace one with the other, also set the old one \
     to null, or swap them with kubectl edit"
))]
#[x_kube(validation = Rule::new(FAILURE_RULE).message(FAILURE_MESSAGE))]
pub struct NodeConfigSpec {
    /// The cloud config, of at most 64 KiB. It is visible in Pods, so put one with passwords into a
    /// Secret. An empty string removes the file from the nodes.
    #[schemars(length(max = MAX_INLINE_BYTES))]
    #[x_kube(validation = Rule::new(format!("bytes(self).size() <= {MAX_INLINE_BYTES}")).message(
        "cloudConfig exceeds 64 KiB; put it into a Secret, and name that in cloudConfigRef"
    ))]
    pub cloud_config: Option<String>,

    /// A Secret in the NodeConfig's namespace with the cloud config. The default key is
    /// "cloud-config.yaml". An edit inside the Secret starts nothing: name another Secret, or
    /// retry.
    #[x_kube(validation = Rule::new(
        "self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$') && \
         (!has(self.key) || self.key.matches('^[-._a-zA-Z0-9]+$'))"
    ).message(
        "cloudConfigRef must name a Secret in the same namespace, and optionally one of its keys, \
         for example {name: tuning, key: config.yaml}"
    ))]
    pub cloud_config_ref: Option<SecretKeySelector>,

    /// Selects the nodes by label. If not set, all nodes are selected. Nodes that do not run Kairos
    /// are skipped, and a node that is no longer selected keeps the file.
    #[serde(default, deserialize_with = "crate::schema::read_selector")]
    #[schemars(schema_with = "crate::schema::node_selector")]
    pub node_selector: Option<LabelSelector>,

    /// Maximum number of nodes to change at once: an integer, or a percentage of the matching nodes
    /// such as "25%" (rounded down, but at least one). 0 means all nodes at once. The first worker,
    /// control-plane nodes and nodes that join after the rollout always go one at a time.
    #[serde(default = "default_concurrency")]
    #[schemars(schema_with = "crate::concurrency::schema")]
    pub concurrency: Concurrency,

    /// Do not start any more nodes once a node has failed. If not set, this is true unless
    /// maxFailures is set.
    pub stop_on_failure: Option<bool>,

    /// Maximum number of workers that may fail: an integer, or a percentage of the selected workers
    /// such as "5%" (rounded down). Cannot be combined with stopOnFailure: true.
    #[serde(default)]
    #[schemars(schema_with = "crate::rollout::count_schema")]
    pub max_failures: Option<NodeCount>,

    /// While true, no more nodes start and no more reboots are permitted. Nodes that are awaiting
    /// their reboot stay cordoned.
    #[serde(default)]
    pub paused: bool,

    /// Seconds for which a rebooted node and its workloads must be continuously Ready before the
    /// next node starts.
    #[schemars(range(min = 0))]
    pub min_ready_seconds: Option<i32>,

    /// Timeout in seconds for each wait for workloads, as in a NodeOpUpgrade. If not set, it is
    /// 600. 0 turns these waits off.
    #[schemars(range(min = 0))]
    pub workload_timeout_seconds: Option<i32>,

    /// Periods during which nodes may start, also nodes that join later. If not set, nodes start at
    /// any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,

    /// Conditions that objects in the cluster must meet. While any of them fails, no more nodes
    /// start. After the last reboot, the checks must pass within workloadTimeoutSeconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub health_checks: Vec<HealthCheck>,

    /// Options for evicting Pods from a node before it is changed and rebooted.
    #[serde(default)]
    pub drain_options: UpgradeDrainOptions,

    /// Seconds after which a node undoes the change and reboots, if it has not joined the cluster
    /// or starts no Pod. A node that cannot reach the API server waits twice as long.
    #[serde(default = "default_fallback_after_seconds")]
    #[schemars(range(min = 300, max = 86_400))]
    pub fallback_after_seconds: i32,
}

/// Where the cloud config of a NodeConfig comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource<'a> {
    /// The text itself. An empty text removes the file.
    Inline(&'a str),
    /// An entry of a Secret in the NodeConfig's namespace.
    Secret {
        /// The name of the Secret.
        name: &'a str,
        /// The key in the Secret.
        key: &'a str,
    },
}

impl NodeConfigSpec {
    /// Returns the source of the cloud config, or `None` unless the spec has exactly one.
    pub fn source(&self) -> Option<ConfigSource<'_>> {
        match (&self.cloud_config, &self.cloud_config_ref) {
            (Some(text), None) => Some(ConfigSource::Inline(text)),
            (None, Some(secret)) => Some(ConfigSource::Secret {
                name: &secret.name,
                key: secret.key.as_deref().unwrap_or(DEFAULT_KEY),
            }),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }
}

/// The observed state of the rollout. The state of each node is in the NodeOp of the same name.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeConfigStatus {
    /// The phase of the rollout: Pending, Running, Completed or Failed.
    #[schemars(with = "Phase")]
    pub phase: Option<Phase>,

    /// The generation of the spec that this status describes.
    pub observed_generation: Option<i64>,

    /// A human-readable summary of the current state, or of what failed and where.
    pub message: Option<String>,

    /// Number of nodes in each state.
    pub summary: Option<NodeCounts>,

    /// The hash of the cloud config that all nodes get. Set by the first node that reads it.
    pub content_hash: Option<String>,

    /// The NodeOp that this status describes, in the same namespace. Not set while an edit or a
    /// retry replaces the NodeOp.
    pub node_op_name: Option<String>,

    /// Unstable. The most recently accepted request, with which the controller compares the spec
    /// and the annotation operator.kairos.io/retry.
    pub accepted: Option<AcceptedConfig>,

    /// The conditions Complete, Failed and Progressing, for use with kubectl wait. Ready,
    /// Reconciling and Stalled are derived from them for tools such as Flux, and have the most
    /// specific reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,
}

/// The content and the retry that the controller is rolling out.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AcceptedConfig {
    /// A hash of cloudConfig, or of the name and key in cloudConfigRef.
    pub source: String,

    /// A hash of nodeSelector and fallbackAfterSeconds, which a NodeOp cannot change.
    pub fixed_fields: String,

    /// The value of the annotation operator.kairos.io/retry.
    pub retry: Option<String>,

    /// The generation of the spec in which this request was accepted.
    pub generation: i64,

    /// The UID of the previous NodeOp, which is deleted before the next one is created.
    pub replaces: Option<String>,
}

/// Returns the name of the NodeConfig that has created this NodeOp, which may no longer own it.
pub fn config_name(node_op: &impl Resource) -> Option<&str> {
    let labels = node_op.meta().labels.as_ref()?;
    labels.get(LABEL_NODECONFIG).map(String::as_str)
}

/// Returns the generation of its NodeConfig that a NodeOp carries out.
pub fn config_generation(node_op: &impl Resource) -> Option<i64> {
    let annotations = node_op.meta().annotations.as_ref()?;
    annotations.get(ANNOTATION_CONFIG_GENERATION)?.parse().ok()
}

fn default_concurrency() -> Concurrency {
    Concurrency::nodes(1)
}

pub(crate) fn default_fallback_after_seconds() -> i32 {
    600
}
