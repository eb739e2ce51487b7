//! Fields of NodeOp and NodeOpUpgrade that control when nodes may start: maintenance windows,
//! failure thresholds and health checks. All are optional.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::baseline::{Baseline, Damage};
use crate::concurrency::NodeCount;

/// Longer than any duration that the schema accepts. It prevents overflows in time arithmetic.
const MAX_DURATION: SignedDuration = SignedDuration::from_hours(20_000);

/// The value of `workloadTimeoutSeconds` if it is not set.
const DEFAULT_WORKLOAD_TIMEOUT_SECONDS: i32 = 600;

/// Rejects a spec that sets two failure thresholds.
pub(crate) const FAILURE_RULE: &str =
    "!(has(self.stopOnFailure) && self.stopOnFailure && has(self.maxFailures))";
pub(crate) const FAILURE_MESSAGE: &str = "stopOnFailure and maxFailures exclude each other; remove \
    stopOnFailure, which means the same as maxFailures: 0";

/// Controls when nodes may start. Without any field, nodes start as soon as `concurrency` allows.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// Periods during which nodes may start. Nodes start while at least one window is open. If all
    /// windows close before a node's command has started, the node is released and starts in a
    /// later window. Nodes whose command has started run to completion. Images are pulled before a
    /// window opens. If not set, nodes start at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,

    /// Maximum number of workers that may fail: an integer, or a percentage of the selected workers
    /// such as "5%" (rounded down). Once it is exceeded, or a control-plane node fails, no more
    /// nodes start. Workers that were never Ready do not count. Cannot be combined with
    /// stopOnFailure: true.
    #[serde(default)]
    #[schemars(schema_with = "count_schema")]
    pub max_failures: Option<NodeCount>,

    /// Seconds for which a node must be continuously Ready, after everything else has succeeded,
    /// before it is complete and the next node starts. The node is schedulable during this time.
    /// After a reboot, the Pods of its workloads must stay Ready too, for at least ten seconds.
    #[schemars(range(min = 0))]
    pub min_ready_seconds: Option<i32>,

    /// Timeout in seconds for each wait for workloads. A drain waits before it evicts the last
    /// Ready Pod of a workload with several replicas, a drained node waits for the replacements of
    /// its Pods, and a rebooted node waits until its workloads are Ready again. If their Pods do
    /// not start on a rebooted node, that node fails. If any other workload stays down after the
    /// reboots, the operation waits. If not set, it is 600. 0 turns these waits off.
    #[schemars(range(min = 0))]
    pub workload_timeout_seconds: Option<i32>,

    /// Conditions that objects in the cluster must meet. While any of them fails, no more nodes
    /// start, except those on which an earlier operation has failed. Nodes in progress run to
    /// completion. After the last reboot, the checks must pass within workloadTimeoutSeconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub health_checks: Vec<HealthCheck>,

    /// A pre-rollout Job, such as a backup, that must succeed once before the first node starts.
    /// Later edits have no effect.
    pub before_first_node: Option<BeforeFirstNode>,

    /// A post-rollout Job, such as a notification, that runs once each time a rollout that has
    /// started nodes completes or fails. It does not run after a deletion.
    pub after_last_node: Option<AfterLastNode>,

    /// Also run on matching nodes that join later, even after the operation has finished, which
    /// then is Running again. A node is new if the operation has not seen the UID of its Node. No
    /// new node starts once the operation has stopped after a failure, or has lost a node that it
    /// was working on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_new_nodes: bool,
}

impl Rollout {
    /// Returns the seconds for which a node waits for workloads. 0 means that it does not.
    pub fn workload_timeout(&self) -> i32 {
        self.workload_timeout_seconds
            .unwrap_or(DEFAULT_WORKLOAD_TIMEOUT_SECONDS)
    }
}

/// A pre-rollout Job that must succeed once before the first node starts.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BeforeFirstNode {
    /// The name of a CronJob in the same namespace, which may be suspended. One Job is created from
    /// it, as with kubectl create job --from. If that Job fails, the operation fails and no node
    /// starts.
    #[schemars(schema_with = "cron_job_schema")]
    pub cron_job: String,
}

/// A post-rollout Job that runs once each time a rollout that has started nodes ends.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AfterLastNode {
    /// The name of a CronJob in the same namespace, which may be suspended. One Job is created from
    /// it, with Completed or Failed in the environment variable ROLLOUT_RESULT. If that Job fails,
    /// there is a Warning Event, and the result stays the same.
    #[schemars(schema_with = "cron_job_schema")]
    pub cron_job: String,
}

/// A recurring period during which nodes may start.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When the window opens, as in a CronJob: minute, hour, day of month, month and day of week.
    /// For example, "0 22 * * 6" means Saturdays at 22:00.
    #[schemars(length(max = 128))]
    pub schedule: String,

    /// The time zone of the schedule, such as Europe/Berlin. If not set, UTC is used.
    #[schemars(length(max = 64))]
    pub time_zone: Option<String>,

    /// Length of the window, such as 6h or 90m.
    #[schemars(schema_with = "duration_schema")]
    pub duration: String,

    /// Maximum delay of the window's opening, such as 30m. Each cluster delays it by its own fixed
    /// fraction of this duration, so that clusters do not all start at once.
    #[serde(default)]
    #[schemars(schema_with = "duration_schema")]
    pub spread: Option<String>,
}

/// A condition that objects in the cluster must meet before more nodes start.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthCheck {
    /// The API version of the object, such as ceph.rook.io/v1.
    #[schemars(length(max = 317))]
    pub api_version: String,

    /// The kind of the object, such as CephCluster.
    #[schemars(length(max = 63))]
    pub kind: String,

    /// The namespace of the object. Omit it for cluster-scoped kinds.
    #[schemars(length(max = 63))]
    pub namespace: Option<String>,

    /// The name of the object. If not set, every object of the kind in the namespace must pass.
    #[schemars(length(max = 253))]
    pub name: Option<String>,

    /// A CEL expression that must be true, such as object.status.ceph.health == 'HEALTH_OK'.
    #[schemars(length(max = 1024))]
    pub expression: String,
}

// The API server estimates the cost of this rule for megabytes of text, so a list of values is
// cheaper than a regular expression.
pub(crate) fn count_schema(_: &mut SchemaGenerator) -> Schema {
    let quoted: Vec<String> = (1..=100).map(|percent| format!("'{percent}%'")).collect();
    let percentages = quoted.join(", ");
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "x-kubernetes-validations": [{
            "rule": format!("type(self) == int ? self >= 0 : self in [{percentages}]"),
            "message": "write a whole number of nodes from 0 without quotes, or a percentage from \
                \"1%\" to \"100%\"",
        }],
    })
}

fn cron_job_schema(_: &mut SchemaGenerator) -> Schema {
    let message =
        "cronJob must be the name of a CronJob in the same namespace, for example etcd-snapshot";
    crate::schema::text(253, "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$", message)
}

/// Parses a duration such as 1h30m. Returns `None` for a string that the schema rejects.
pub fn parse_duration(text: &str) -> Option<SignedDuration> {
    let duration: SignedDuration = text.parse().ok()?;
    (SignedDuration::ZERO..=MAX_DURATION)
        .contains(&duration)
        .then_some(duration)
}

fn duration_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 16,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,6}s)?$') && self != ''",
            "message": "write a duration in hours, minutes and seconds, for example 6h, 90m or \
                1h30m",
        }],
    })
}

/// The state of the maintenance windows, the pre-rollout Job and new nodes.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RolloutStatus {
    /// The next opening of a maintenance window in the time zone of the window, such as
    /// 2026-12-26T22:00:00+01:00[Europe/Berlin]. Not set while a window is open.
    pub next_opening: Option<String>,

    /// The state of the pre-rollout Job (spec.beforeFirstNode). Not set until the Job exists.
    pub before_first_node: Option<PreRolloutJobState>,

    /// The state of the post-rollout Job (spec.afterLastNode). Not set until a node has started.
    pub after_last_node: Option<PostRolloutJobState>,

    /// Why new nodes are not included although spec.includeNewNodes is true.
    pub new_nodes_excluded: Option<String>,

    /// Unstable. The selected nodes that a finished upgrade has not started. Not set if their
    /// names exceed 128 KiB.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_started: Vec<String>,

    /// Unstable. What was Ready in the cluster before the reboots. Only set in a NodeOp.
    pub baseline: Option<Baseline>,

    /// Unstable. What the operation waits for with the reason ClusterDegraded. Only set in a
    /// NodeOp.
    pub damage: Option<Damage>,

    /// True if the cluster has too many Pod templates to compare them all.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unwatched_workloads: bool,

    /// What has stopped the operation with the reason ClusterDegraded.
    pub degradation: Option<String>,

    /// Up to 20 workloads that have stopped this operation or an earlier attempt of its upgrade,
    /// and have not been seen Ready since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workloads_down: Vec<String>,
}

impl RolloutStatus {
    /// Returns the state of the post-rollout Job in `status.rollout`.
    pub fn after_last_node_of(rollout: Option<&Self>) -> Option<PostRolloutJobState> {
        rollout?.after_last_node
    }

    /// Sets the state of the post-rollout Job, and removes `status.rollout` if it is then empty.
    pub fn set_after_last_node(rollout: &mut Option<Self>, state: Option<PostRolloutJobState>) {
        rollout.get_or_insert_default().after_last_node = state;
        rollout.take_if(|rollout| *rollout == Self::default());
    }
}

/// The state of the post-rollout Job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PostRolloutJobState {
    /// A node has started, so the Job runs when the rollout ends.
    Pending,
    /// The Job succeeded.
    Succeeded,
    /// The Job failed, was deleted or could not be created. An Event says why.
    Failed,
    /// The Job has no result yet.
    #[serde(other)]
    Running,
}

/// The state of the pre-rollout Job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PreRolloutJobState {
    /// The Job is still to be created, although an earlier NodeOp of the upgrade has started nodes.
    Pending,
    /// The Job succeeded, so nodes may start.
    Succeeded,
    /// The Job failed or was deleted.
    Failed,
    /// The Job has no result yet.
    #[serde(other)]
    Running,
}

impl PreRolloutJobState {
    /// Returns `true` if the Job exists, or has existed.
    pub fn was_created(self) -> bool {
        self != Self::Pending
    }
}

/// Preview of what a paused operation would do, and of what would block it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Preview {
    /// Time at which the cluster was read. The preview is refreshed while the operation is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,

    /// Number of nodes that are selected.
    pub nodes: i64,

    /// The nodes that could start now, in starting order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<PreviewGroup>,

    /// Number of blockers that were found.
    pub blocker_count: i64,

    /// The first 20 blockers: those of the whole operation, then those of nodes in starting order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blockers: Vec<PreviewBlocker>,

    /// Number of warnings that were found.
    pub warning_count: i64,

    /// The first 20 warnings, which block nothing: those about the whole cluster, then workloads
    /// that will have no Ready Pod while a node reboots, then Pods that restart in place.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<PreviewBlocker>,
}

/// Nodes that would start before those of the next group.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PreviewGroup {
    /// ControlPlane or Workers.
    pub name: String,

    /// Number of nodes in the group.
    pub nodes: i64,

    /// The names of the first 20 nodes, in starting order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first: Vec<String>,
}

impl PreviewGroup {
    /// Name of the group of control-plane nodes.
    pub const CONTROL_PLANE: &str = "ControlPlane";
    /// Name of the group of workers.
    pub const WORKERS: &str = "Workers";
}

/// A blocker that would keep nodes from starting or Pods from being evicted, or a warning.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PreviewBlocker {
    /// The name of the node. Not set if this affects the whole operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,

    /// A machine-readable reason, such as DrainBlocked or WindowClosed.
    pub reason: String,

    /// A human-readable description of the problem and its remedy.
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_count_rounds_down() {
        let count = |text: &str| serde_json::from_str::<NodeCount>(text).unwrap();
        for (text, total, down) in [
            ("0", 97, 0),
            ("3", 2, 3),
            ("\"5%\"", 97, 4),
            ("\"5%\"", 10, 0),
            ("\"100%\"", 7, 7),
            ("-1", 97, 0),
        ] {
            assert_eq!(count(text).rounded_down(total), down, "{text} of {total}");
        }
    }

    #[test]
    fn duration_accepts_hours_minutes_and_seconds() {
        let seconds = |text| parse_duration(text).map(|duration| duration.as_secs());
        assert_eq!(seconds("6h"), Some(21_600));
        assert_eq!(seconds("1h30m5s"), Some(5405));
        assert_eq!(seconds("240h"), Some(864_000));
        for text in ["", "6", "1d", "-6h", "soon", "99999999999999h"] {
            assert_eq!(seconds(text), None, "{text:?}");
        }
    }
}
