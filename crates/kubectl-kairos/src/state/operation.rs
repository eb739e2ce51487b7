//! NodeOps, NodeOpUpgrades and NodeConfigs, whose statuses have the same fields. Pure.

use std::fmt;
use std::process::ExitCode;

use api_types::NodeConfig;
use api_types::attention::Attention;
use api_types::conditions::{Reason, has_finished, types};
use api_types::names::{ANNOTATION_RETRY_NODES, LABEL_NODECONFIG, LABEL_NODEOPUPGRADE};
use api_types::nodeop::{
    NodeCounts, NodeOp, NodePhase, NodeReason, NodeStatus, NodeStep, should_retry,
};
use api_types::nodeopupgrade::{Deferral, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::ApiResource;
use operator_runtime::conditions;

use crate::output::text::{Severity, duration, plural, without_label};
use crate::state::pace::Pace;
use crate::state::spec::OperationSpec;

/// Kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A NodeOpUpgrade.
    Upgrade,
    /// A NodeConfig.
    Config,
    /// A NodeOp.
    NodeOp,
}

impl Kind {
    /// Returns the resource name for kubectl.
    pub(crate) fn resource(self) -> &'static str {
        match self {
            Self::Upgrade => "nodeopupgrade",
            Self::Config => "nodeconfig",
            Self::NodeOp => "nodeop",
        }
    }

    /// Returns the resource for requests.
    pub(crate) fn api_resource(self) -> ApiResource {
        match self {
            Self::Upgrade => ApiResource::erase::<NodeOpUpgrade>(&()),
            Self::Config => ApiResource::erase::<NodeConfig>(&()),
            Self::NodeOp => ApiResource::erase::<NodeOp>(&()),
        }
    }
}

/// The upgrade or the NodeConfig that has created a NodeOp. Displays as `KIND/NAME`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parent<'a> {
    pub kind: Kind,
    name: &'a str,
}

impl fmt::Display for Parent<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.kind.resource(), self.name)
    }
}

/// A NodeOp, a NodeOpUpgrade or a NodeConfig.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub kind: Kind,
    pub metadata: ObjectMeta,
    pub spec: OperationSpec,
    /// Status of the object. Without a phase, its controller has not reconciled it yet.
    pub status: NodeOpUpgradeStatus,
    /// Why `status` lacks some of the stored fields.
    pub unreadable: Option<String>,
}

impl Operation {
    pub(crate) fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    pub(crate) fn namespace(&self) -> &str {
        self.metadata.namespace.as_deref().unwrap_or_default()
    }

    /// Returns `spec.image`, which every upgrade has.
    pub(crate) fn image(&self) -> &str {
        &self.spec.image
    }

    /// Returns the phase, or `None` until the controller has written a status that still applies.
    pub(crate) fn phase(&self) -> Option<UpgradePhase> {
        if self.is_superseded() {
            None
        } else {
            self.status.phase
        }
    }

    /// Returns `true` if the status shows a result or a blocker from before the latest edit or
    /// retry. The status of an operation in progress stays valid, and so does the result of a
    /// NodeOp, which no edit restarts.
    pub(crate) fn is_superseded(&self) -> bool {
        let observed = self.status.observed_generation;
        let is_edited = observed.is_some() && observed < self.metadata.generation;
        let annotations = self.metadata.annotations.as_ref();
        let retry = annotations.and_then(|all| all.get(ANNOTATION_RETRY_NODES));
        let accepted = self.status.accepted.as_ref();
        let is_retried =
            retry.is_some() && accepted.is_some_and(|accepted| accepted.retry.as_ref() != retry);
        match self.status.phase {
            Some(UpgradePhase::Completed | UpgradePhase::Failed) => {
                self.kind != Kind::NodeOp && (is_edited || is_retried)
            }
            _ => (is_edited || is_retried) && self.reported_blocker().is_some(),
        }
    }

    /// Returns the current state, as a human-readable sentence.
    pub(crate) fn message(&self) -> &str {
        if self.is_superseded() {
            return "";
        }
        self.status.message.as_deref().unwrap_or_default()
    }

    /// Returns the number of nodes in each state.
    pub(crate) fn counts(&self) -> NodeCounts {
        self.status.summary.clone().unwrap_or_default()
    }

    /// Returns how many selected nodes are not finished.
    pub(crate) fn unfinished_nodes(&self) -> i64 {
        let counts = self.counts();
        counts.total - counts.completed - counts.failed
    }

    /// Returns how many selected nodes have no status entry, because they have not started.
    pub(crate) fn nodes_without_entry(&self) -> usize {
        let total = usize::try_from(self.counts().total).unwrap_or(0);
        total.saturating_sub(self.status.node_statuses.len())
    }

    /// Returns why new nodes are not included although the spec asks for them.
    pub(crate) fn new_nodes_excluded(&self) -> Option<&str> {
        self.status.rollout.as_ref()?.new_nodes_excluded.as_deref()
    }

    /// Returns `true` if a matching node that joins now would get the operation.
    pub(crate) fn includes_new_nodes(&self) -> bool {
        (self.kind == Kind::Config || self.spec.include_new_nodes)
            && self.new_nodes_excluded().is_none()
    }

    /// Returns the upgrade or the NodeConfig that has created this NodeOp.
    pub(crate) fn parent(&self) -> Option<Parent<'_>> {
        if self.kind != Kind::NodeOp {
            return None;
        }
        let labels = self.metadata.labels.as_ref()?;
        [
            (Kind::Upgrade, LABEL_NODEOPUPGRADE),
            (Kind::Config, LABEL_NODECONFIG),
        ]
        .into_iter()
        .find_map(|(kind, label)| {
            let name = labels.get(label)?;
            Some(Parent { kind, name })
        })
    }

    /// Returns `true` for a NodeOp that an object of this kind has created.
    pub(crate) fn has_parent(&self, kind: Kind) -> bool {
        self.parent().is_some_and(|parent| parent.kind == kind)
    }

    /// Adds what the status of a NodeConfig leaves to its NodeOp.
    pub(crate) fn add_nodes(&mut self, node_op: Self) {
        let status = &mut self.status;
        let nodes = node_op.status;
        status.node_statuses = nodes.node_statuses;
        status.summary = nodes.summary.or(status.summary.take());
        status.start_time = nodes.start_time;
        status.completion_time = nodes.completion_time;
        status.rollout = nodes.rollout;
        status.preview = nodes.preview;
        self.unreadable = self.unreadable.take().or(node_op.unreadable);
    }

    /// Returns a copy of the upgrade whose entries and counts describe the recovery systems.
    /// Returns `None` unless all active systems are done and a recovery system is not.
    pub(crate) fn recovery_stage(&self) -> Option<Self> {
        let nodes = &self.status.recovery.as_ref()?.nodes;
        if self
            .status
            .node_statuses
            .values()
            .any(|node| node.phase != NodePhase::Completed)
            || nodes
                .values()
                .all(|node| node.phase == NodePhase::Completed)
        {
            return None;
        }
        let mut stage = self.clone();
        stage.status.node_statuses.clear();
        let mut counts = NodeCounts::default();
        for (name, node) in nodes {
            counts.total += 1;
            match node.phase {
                NodePhase::Pending | NodePhase::Preflight => counts.pending += 1,
                NodePhase::Running | NodePhase::Unknown => counts.running += 1,
                NodePhase::Completed => counts.completed += 1,
                NodePhase::Failed => counts.failed += 1,
            }
            let active = self.status.node_statuses.get(name);
            let entry = NodeStatus {
                warnings: active.map_or_default(|active| active.warnings.clone()),
                ..node.clone()
            };
            stage.status.node_statuses.insert(name.clone(), entry);
        }
        stage.status.summary = Some(counts);
        Some(stage)
    }

    /// Returns `true` if the upgrade has failed, and its failed nodes are being rolled back.
    pub(crate) fn is_rolling_back(&self) -> bool {
        let rollback = self.status.rollback.as_ref();
        rollback.is_some_and(|rollback| !rollback.is_finished())
    }

    /// Returns the next step after a failure. `retry` is the command that retries the operation.
    /// Returns the status message instead if no node has failed, an edit is held back, or later
    /// upgrades have repaired the nodes.
    pub(crate) fn advice(&self, retry: &str) -> Option<String> {
        if self.phase() != Some(UpgradePhase::Failed) {
            return None;
        }
        let is_edit_deferred = self
            .status
            .accepted
            .as_ref()
            .is_some_and(|accepted| accepted.deferral == Some(Deferral::NodeFailed));
        let has_no_failed_node = self.counts().failed == 0 || self.status.node_statuses.is_empty();
        if has_no_failed_node || is_edit_deferred || self.status.covered_by.is_some() {
            return Some(self.message().to_owned());
        }
        // If a retry cannot help, the failed node's message names the edit that can.
        let rollback = self
            .status
            .rollback
            .as_ref()
            .map(|rollback| &rollback.nodes);
        should_retry(&self.status.node_statuses, rollback)
            .then(|| format!("Once the cause is fixed, run {retry}."))
            .or_else(|| self.status.describe_upgraded_nodes())
    }

    pub(crate) fn is_finished(&self) -> bool {
        let phase = self.phase();
        matches!(phase, Some(UpgradePhase::Completed | UpgradePhase::Failed))
    }

    /// Returns the exit code that shows whether the operation succeeded.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(u8::from(self.phase() != Some(UpgradePhase::Completed)))
    }

    /// Returns the reason why the operation is blocked until an administrator intervenes. Nodes in
    /// progress continue, for example after an invalid edit.
    pub(crate) fn blocker(&self) -> Option<&str> {
        if self.is_superseded() {
            None
        } else {
            self.reported_blocker()
        }
    }

    /// Returns `true` if the operation has stalled, and continues if the cluster recovers.
    pub(crate) fn awaits_recovery(&self) -> bool {
        api_types::conditions::awaits_recovery(&self.status.conditions)
    }

    fn reported_blocker(&self) -> Option<&str> {
        let progressing = conditions::find(&self.status.conditions, types::PROGRESSING)?;
        let is_blocked = progressing.status != "True"
            && !has_finished(&self.status.conditions)
            && Reason::from_condition(progressing).map(Reason::attention) == Some(Attention::Now);
        is_blocked.then_some(&*progressing.message)
    }

    /// Returns what the operation waits for, unless it is progressing, finished or blocked.
    pub(crate) fn wait_message(&self) -> Option<&str> {
        let progressing = conditions::find(&self.status.conditions, types::PROGRESSING)?;
        let is_waiting =
            progressing.status != "True" && !self.is_finished() && !self.is_superseded();
        (is_waiting && self.blocker().is_none()).then_some(&*progressing.message)
    }

    /// Returns `true` if the remaining nodes wait for another operation.
    pub(crate) fn awaits_other_operation(&self) -> bool {
        conditions::find(&self.status.conditions, types::PROGRESSING)
            .is_some_and(|progressing| progressing.reason == Reason::NodeClaimed)
    }

    /// Returns how many nodes are done, and how many have failed.
    pub(crate) fn totals(&self) -> Vec<String> {
        let Some(counts) = &self.status.summary else {
            return vec!["its nodes are not known yet".to_owned()];
        };
        let done = format!(
            "{} of {} done",
            counts.completed,
            plural(counts.total, "node")
        );
        let failed = (counts.failed > 0).then(|| format!("{} failed", counts.failed));
        let rolled_back = match self
            .status
            .node_statuses
            .keys()
            .filter(|name| self.status.is_rolled_back(name))
            .count()
        {
            0 => None,
            count => Some(format!("{count} rolled back")),
        };
        [done]
            .into_iter()
            .chain(failed)
            .chain(rolled_back)
            .collect()
    }

    /// Returns the time since the start of this attempt.
    pub(crate) fn elapsed(&self, now: Timestamp) -> Option<String> {
        let finished = self.status.completion_time.as_ref();
        let started = self.status.start_time.as_ref()?;
        Some(age(
            Some(started),
            finished.map_or(now, |finished| finished.0),
        ))
    }

    /// Returns the elapsed time. Once a node has succeeded, also the estimated time left and the
    /// time per node.
    pub(crate) fn progress(&self, now: Timestamp) -> Vec<String> {
        let mut parts = Vec::from_iter(self.elapsed(now));
        let Some(pace) = Pace::estimate(&self.status, now) else {
            return parts;
        };
        let counts = self.counts();
        let remaining = pace.seconds_left(counts.pending + counts.running);
        let continues = !self.is_finished() && !self.is_rolling_back() && !self.awaits_recovery();
        if remaining > 0 && continues && self.wait_message().is_none() {
            parts.push(format!("about {} left", duration(remaining)));
        }
        parts.push(format!("{} per node", duration(pace.seconds_per_node())));
        parts
    }

    /// Returns the phase in a word or two.
    pub(crate) fn phase_label(&self) -> String {
        let (severity, word) = match self.phase() {
            _ if self.metadata.deletion_timestamp.is_some() => (Severity::Warning, "Deleting"),
            None => (Severity::Warning, "New"),
            Some(UpgradePhase::Failed) => (Severity::Error, "Failed"),
            Some(UpgradePhase::Completed) => (Severity::Success, "Completed"),
            Some(_) if self.spec.paused => (Severity::Warning, "Paused"),
            Some(_) if self.is_rolling_back() => (Severity::Warning, "Rolling back"),
            Some(UpgradePhase::Initializing) => (Severity::Active, "Initializing"),
            Some(UpgradePhase::Pending) => (Severity::Active, "Pending"),
            Some(UpgradePhase::Running) => (Severity::Active, "Running"),
            Some(UpgradePhase::Unknown) => (Severity::Warning, "Unknown"),
        };
        // The pause holds back a retry, an edit and new nodes.
        if self.is_finished() && self.spec.paused {
            return severity.paint(&format!("{word} (paused)"));
        }
        severity.paint(word)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.kind.resource(), self.name())
    }
}

/// Returns the state of a node in one word: its result, or else its step. A node whose command has
/// failed and will be retried shows Retrying instead of Running.
pub(crate) fn node_state(node: &NodeStatus) -> (Severity, &'static str) {
    let is_blocked = node.needs_attention();
    match (node.phase, node.step) {
        (NodePhase::Failed, _) => (Severity::Error, "Failed"),
        (NodePhase::Completed, _) if node.reason == Some(NodeReason::Skipped) => {
            (Severity::Success, "Skipped")
        }
        (NodePhase::Completed, _) => (Severity::Success, "Completed"),
        (NodePhase::Unknown, _) => (Severity::Warning, "Unknown"),
        _ if node.reason == Some(NodeReason::Retrying) => (Severity::Warning, "Retrying"),
        (_, Some(step)) if is_blocked => (Severity::Warning, step.name()),
        (_, Some(step)) if is_queued(node) => (Severity::Inactive, step.name()),
        (_, Some(step)) => (Severity::Active, step.name()),
        (NodePhase::Pending, None) => (Severity::Active, "Pending"),
        (NodePhase::Preflight, None) => (Severity::Active, "Preflight"),
        (NodePhase::Running, None) => (Severity::Active, "Running"),
    }
}

/// Returns `true` if a node is waiting for a slot. A node in the `Waiting` step is in the
/// `Preflight` phase.
pub(crate) fn is_queued(node: &NodeStatus) -> bool {
    node.phase == NodePhase::Pending || node.step == Some(NodeStep::Waiting)
}

/// Returns the warnings of a node. Omits a warning with the node's current reason, because the
/// node's message already says the same.
pub(crate) fn node_warnings(node: &NodeStatus) -> impl Iterator<Item = &str> {
    node.warnings
        .iter()
        .filter(|warning| Some(warning.reason) != node.reason)
        .map(|warning| &*warning.message)
}

/// Returns the message of a node without the word from [`node_state`], with which many messages
/// start, so that a line does not show the word twice.
pub(crate) fn node_message(node: &NodeStatus) -> &str {
    let message = node.message.as_deref().unwrap_or_default();
    let (_, word) = node_state(node);
    without_label(message, word)
}

/// Returns how long ago a time was.
pub(crate) fn age(since: Option<&Time>, now: Timestamp) -> String {
    since.map_or_default(|since| duration(now.duration_since(since.0).as_secs()))
}

#[cfg(test)]
mod tests {
    use api_types::nodeopupgrade::AcceptedRequest;

    use super::*;
    use crate::testing::{at, node, operation};

    #[test]
    fn invalid_edit_blocks_only_when_not_progressing() {
        let nodes = [("worker-1".to_owned(), node("Draining", ""))];
        let mut edited = operation("Running", &nodes);
        let name = types::PROGRESSING;
        let reason = Reason::InvalidSpec.as_str();
        for (is_progressing, expected) in [(true, None), (false, Some("why"))] {
            let known = &mut edited.status.conditions;
            conditions::set(
                known,
                conditions::Update {
                    type_: name,
                    is_true: is_progressing,
                    reason,
                    message: "why",
                    observed_generation: None,
                },
                at(0),
            );
            assert_eq!(edited.blocker(), expected);
        }
    }

    #[test]
    fn result_does_not_hide_pause() {
        let mut failed = operation("Failed", &[]);
        failed.spec = serde_json::json!({"paused": true}).into();
        assert!(failed.phase_label().contains("Failed (paused)"));
    }

    #[test]
    fn retrying_node_shows_warning() {
        let mut retried = node("Running", "a Pod of the Job failed: exited with 3");
        retried.reason = Some(NodeReason::Retrying);
        let expected = (Severity::Warning, "Retrying");
        assert_eq!(node_state(&retried), expected);
    }

    #[test]
    fn command_output_becomes_one_plain_line() {
        let worker = node("Failed", "\u{1b}[31mall is\nlost\u{1b}[0m");
        let failed = operation("Failed", &[("worker-1".to_owned(), worker)]);
        let node = &failed.status.node_statuses["worker-1"];
        assert_eq!(node.message.as_deref(), Some("all is lost"));
    }

    /// Returns an operation that started at 0, with one node that finished at 60 and three to go.
    fn after_one_node(result: &str) -> Operation {
        let mut running = operation("Running", &[("worker-1".to_owned(), node(result, ""))]);
        running.status.start_time = Some(Time(at(0)));
        let counts = running.status.summary.get_or_insert_default();
        counts.total = 4;
        counts.running = 1;
        counts.pending = 2;
        running
    }

    #[test]
    fn estimate_counts_down_until_overdue() {
        let running = after_one_node("Completed");
        for (now, expected) in [(60, "3m0s"), (90, "2m30s"), (500, "2m0s")] {
            let expected = [format!("about {expected} left"), "1m0s per node".to_owned()];
            assert_eq!(running.progress(at(now))[1..], expected);
        }
    }

    #[test]
    fn no_estimate_before_success_or_while_waiting() {
        assert_eq!(after_one_node("Failed").progress(at(204)), ["3m24s"]);
        let mut paused = after_one_node("Completed");
        let known = &mut paused.status.conditions;
        conditions::set(
            known,
            conditions::Update {
                type_: types::PROGRESSING,
                is_true: false,
                reason: Reason::Paused.as_str(),
                message: "",
                observed_generation: None,
            },
            at(0),
        );
        assert_eq!(paused.progress(at(204)), ["3m24s", "1m0s per node"]);
    }

    /// Returns an operation that started at 0, whose nodes have succeeded at these times, with two
    /// to go. It has been progressing since `resumed`.
    fn with_results(times: &[i64], resumed: i64) -> Operation {
        let mut running = operation(
            "Running",
            &times
                .iter()
                .enumerate()
                .map(|(index, &time)| {
                    let mut done = node("Completed", "");
                    done.last_updated = Some(Time(at(time)));
                    (format!("worker-{index}"), done)
                })
                .collect::<Vec<_>>(),
        );
        running.status.start_time = Some(Time(at(0)));
        running.status.summary.get_or_insert_default().pending = 2;
        let known = &mut running.status.conditions;
        conditions::set(
            known,
            conditions::Update {
                type_: types::PROGRESSING,
                is_true: true,
                reason: Reason::Running.as_str(),
                message: "",
                observed_generation: None,
            },
            at(resumed),
        );
        running
    }

    const TWO_NODES_LEFT: [&str; 2] = ["about 10m0s left", "5m0s per node"];

    #[test]
    fn estimate_ignores_earlier_attempts() {
        assert_eq!(with_results(&[-900, -600], 0).progress(at(10)), ["10s"]);
        let retried = with_results(&[-900, -600, 300], 0);
        assert_eq!(retried.progress(at(300))[1..], TWO_NODES_LEFT);
    }

    #[test]
    fn estimate_ignores_waiting_time() {
        for (case, times, resumed, now) in [
            ("before the first node", &[9300][..], 9000, 9300),
            ("just resumed", &[300], 9000, 9000),
            ("a short pause", &[300, 900], 600, 900),
            ("two closed windows", &[300, 9300, 9600], 20_000, 20_000),
            ("paused before a reboot", &[300, 9300], 0, 9300),
        ] {
            let progress = with_results(times, resumed).progress(at(now));
            assert_eq!(progress[1..], TWO_NODES_LEFT, "{case}");
        }
    }

    #[test]
    fn estimate_handles_concurrency_and_compaction() {
        let mut running = with_results(&[600, 600, 1199, 1200], 0);
        assert_eq!(running.progress(at(1200))[1..], TWO_NODES_LEFT);
        for node in running.status.node_statuses.values_mut() {
            node.last_updated = None;
        }
        assert_eq!(running.progress(at(1200))[1..], TWO_NODES_LEFT);
    }

    #[test]
    fn blocked_node_shows_warning() {
        for reason in [NodeReason::PodRejected, NodeReason::ControlPlaneNodeLost] {
            let mut blocked = node("Rebooting", "");
            blocked.reason = Some(reason);
            assert_eq!(node_state(&blocked).0, Severity::Warning);
        }
    }

    #[test]
    fn one_node_is_singular() {
        let done = operation(
            "Completed",
            &[("worker-1".to_owned(), node("Completed", ""))],
        );
        assert_eq!(done.totals(), ["1 of 1 node done"]);
    }

    fn failed_upgrade() -> Operation {
        let mut failed = operation("Failed", &[("worker-1".to_owned(), node("Failed", ""))]);
        failed.kind = Kind::Upgrade;
        failed.metadata.generation = Some(1);
        failed.status.observed_generation = Some(1);
        failed.status.accepted = Some(AcceptedRequest::default());
        failed
    }

    #[test]
    fn edit_or_retry_supersedes_upgrade_result() {
        let mut upgrade = failed_upgrade();
        assert!(upgrade.is_finished());
        let retry = (ANNOTATION_RETRY_NODES.to_owned(), "1".to_owned());
        upgrade.metadata.annotations = Some([retry].into());
        assert_eq!((upgrade.phase(), upgrade.advice("")), (None, None));
        upgrade.status.accepted.as_mut().unwrap().retry = Some("1".to_owned());
        assert!(upgrade.is_finished());
        upgrade.metadata.generation = Some(2);
        assert!(!upgrade.is_finished());
        // No edit restarts a NodeOp.
        upgrade.kind = Kind::NodeOp;
        assert!(upgrade.is_finished());
    }

    #[test]
    fn edit_supersedes_blocker() {
        let mut edited = operation("Running", &[]);
        edited.metadata.generation = Some(2);
        edited.status.observed_generation = Some(1);
        assert_eq!(edited.phase(), Some(UpgradePhase::Running));
        let known = &mut edited.status.conditions;
        let reason = Reason::InvalidSpec.as_str();
        conditions::set(
            known,
            conditions::Update {
                type_: types::PROGRESSING,
                is_true: false,
                reason,
                message: "why",
                observed_generation: Some(1),
            },
            at(0),
        );
        assert_eq!((edited.blocker(), edited.wait_message()), (None, None));
    }

    #[test]
    fn retry_is_advised_only_if_retryable() {
        let mut upgrade = failed_upgrade();
        assert!(upgrade.advice("COMMAND").unwrap().ends_with("run COMMAND."));
        let node = upgrade.status.node_statuses.get_mut("worker-1").unwrap();
        node.reason = Some(NodeReason::PreflightFailed);
        node.report = Some("KubernetesSkew".to_owned());
        assert_eq!(upgrade.advice("COMMAND"), None);
    }

    #[test]
    fn rollback_names_nodes_that_keep_image() {
        let mut upgrade = failed_upgrade();
        let completed = ["a", "b"].map(|name| (name.to_owned(), node("Completed", "")));
        upgrade.status.node_statuses.extend(completed);
        let rollback = "nodes: {worker-1: {phase: Completed}}";
        upgrade.status.rollback = serde_saphyr::from_str(rollback).unwrap();
        let advice = upgrade.advice("COMMAND").unwrap();
        assert!(
            advice.ends_with("`kubectl kairos rollback a b`."),
            "{advice}"
        );
    }
}
