//! The entry of one node in `status.nodeStatuses`, and the outcomes that change it. Pure functions.

use api_types::NodeExt as _;
use api_types::Purpose;
use api_types::agent::{NodeRole, UpgradeCode, WatchdogBlocker, code_of};
use api_types::nodeop::{
    InternalStatus, NodeOpSpec, NodePhase, NodeReason, NodeStatus, NodeStep, NodeWarning,
};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::text::one_line;

use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::text::sentences;

/// Maximum size of a node's message, and of each of its warnings, in bytes.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1000;
/// The message of a node whose entry [is unreadable](NodeStatus::is_unreadable).
pub(crate) const UNKNOWN_STEP: &str = "A newer version of the operator has left the node in a \
    state that this version does not know. The node keeps its slot. Install that version again, or \
    delete the operation.";

/// The next step for a node that is away while its watchdog runs.
const LEAVE_ON: &str =
    "Leave the node on: unless it can join the cluster, it undoes the change by itself.";

/// The result of reconciling one step of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// The step is proceeding normally.
    InProgress,
    /// The step cannot proceed for this reason.
    Wait(WaitReason, Explanation),
    /// The node moves to this step, which may be an earlier one.
    Next(NodeStep),
    /// The operation succeeded. Contains the termination message of the verify command.
    Completed(String),
    /// There was nothing to do, for this reason.
    Skipped(String),
    /// The operation failed.
    Failed(FailureReason, Explanation),
}

impl StepOutcome {
    /// Returns [`Self::Wait`].
    pub(crate) fn wait(reason: WaitReason, why: impl Into<Explanation>) -> Self {
        Self::Wait(reason, why.into())
    }

    /// Returns [`Self::Failed`].
    pub(crate) fn failed(reason: FailureReason, why: impl Into<Explanation>) -> Self {
        Self::Failed(reason, why.into())
    }

    /// Returns `true` if this outcome finishes the node.
    pub(crate) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Completed(_) | Self::Skipped(_) | Self::Failed(..)
        )
    }
}

/// Returns `true` if a Pod pulls the images and checks each node before it gets a slot.
pub(crate) fn has_preflight(spec: &NodeOpSpec) -> bool {
    spec.disrupts() || spec.preflight.is_some()
}

/// Returns the role of a node. The recorded role outlives the labels and the Node itself. A node
/// about which nothing is known counts as a control-plane node.
pub(crate) fn role(entry: &NodeStatus, node: Option<&Node>) -> NodeRole {
    match (entry.role, node) {
        (_, Some(node)) if node.is_control_plane() => NodeRole::ControlPlane,
        (Some(role), _) => role,
        (None, None) if !entry.is_finished() => NodeRole::ControlPlane,
        // Status compaction drops the role of finished workers.
        (None, _) => NodeRole::Worker,
    }
}

/// Returns the entry of a node that starts with this step.
pub(crate) fn new_entry(step: NodeStep, node_uid: Option<String>, now: Timestamp) -> NodeStatus {
    NodeStatus {
        phase: phase(step),
        step: Some(step),
        since: Some(Time(now)),
        internal: InternalStatus {
            node_uid,
            ..InternalStatus::default()
        },
        ..NodeStatus::default()
    }
}

fn phase(step: NodeStep) -> NodePhase {
    if step.has_slot() {
        NodePhase::Running
    } else {
        NodePhase::Preflight
    }
}

/// Writes an outcome into the entry. `Timeouts::record` calls this and then updates the timers.
pub(crate) fn apply(
    entry: &mut NodeStatus,
    outcome: StepOutcome,
    purpose: Purpose,
    now: Timestamp,
) {
    let report = entry.report.clone().unwrap_or_default();
    let watchdog = code_of::<WatchdogBlocker>(&report).map_or_default(|blocker| {
        format!(
            "The node has no rollback watchdog: {}",
            blocker.explanation()
        )
    });
    entry.internal.wait = None;
    let (reason, message) = match outcome {
        StepOutcome::InProgress => (None, sentences([activity(entry, purpose), &watchdog])),
        StepOutcome::Wait(reason, Explanation { cause, next_step }) => {
            let is_away = reason == WaitReason::NodeNotReady && undoes_change(entry);
            let next_step = next_step
                .as_deref()
                .or(is_away.then_some(LEAVE_ON))
                .or(reason.next_step());
            if next_step.is_some() || !watchdog.is_empty() {
                entry.internal.wait = Some(one_line(&sentences([&*cause]), MAX_MESSAGE_BYTES));
            }
            let message = sentences([&cause, next_step.unwrap_or_default(), &watchdog]);
            (Some(reason.into()), message)
        }
        StepOutcome::Next(step) => {
            entry.step = Some(step);
            entry.phase = phase(step);
            entry.since = Some(Time(now));
            entry.internal.replacements = None;
            (None, sentences([activity(entry, purpose), &watchdog]))
        }
        StepOutcome::Completed(message) => {
            finish(entry, NodePhase::Completed);
            (None, message)
        }
        StepOutcome::Skipped(why) => {
            finish(entry, NodePhase::Completed);
            let message = match code_of(&report) {
                // The upgrade quotes this message, after saying that the node was not rolled back.
                Some(UpgradeCode::NotRolledBack) => why,
                _ => format!("Skipped: {why}"),
            };
            (Some(NodeReason::Skipped), message)
        }
        StepOutcome::Failed(reason, why) => {
            finish(entry, NodePhase::Failed);
            (Some(reason.into()), why.to_string())
        }
    };
    entry.reason = reason;
    entry.message = Some(one_line(&message, MAX_MESSAGE_BYTES)).filter(|text| !text.is_empty());
}

/// Returns the message of the recorded wait, without the next step that [`apply`] has added.
pub(crate) fn cause_of_wait(entry: &NodeStatus) -> String {
    let cause = entry.internal.wait.as_ref().or(entry.message.as_ref());
    cause.cloned().unwrap_or_default()
}

/// Returns `internal.failure` for the cause of a failure, which is short enough to leave room in a
/// message for what becomes of the node.
pub(crate) fn failure(cause: &str) -> String {
    one_line(cause, MAX_MESSAGE_BYTES * 2 / 3)
}

/// Gives the entry its final phase, and drops what only an unfinished node needs.
fn finish(entry: &mut NodeStatus, phase: NodePhase) {
    *entry = NodeStatus {
        phase,
        step: None,
        since: None,
        deadline: None,
        internal: InternalStatus {
            timers: None,
            preflight: None,
            claim_time: None,
            stall: None,
            yielded_to: None,
            reboot_not_after: None,
            replacements: None,
            workloads: None,
            before_reboot: None,
            resources: None,
            is_preflight_pending: false,
            soak: None,
            watchdog: None,
            unconfirmed: None,
            skips_command: false,
            ..std::mem::take(&mut entry.internal)
        },
        ..std::mem::take(entry)
    };
}

/// Returns `true` if the node has a watchdog that acts while the node is out of the cluster.
fn undoes_change(entry: &NodeStatus) -> bool {
    if entry.internal.watchdog.is_some() {
        matches!(entry.step, Some(NodeStep::Rebooting | NodeStep::Verifying))
    } else {
        entry.internal.unconfirmed.is_some()
    }
}

/// Says what a node waits for while its step is proceeding normally.
fn activity(entry: &NodeStatus, purpose: Purpose) -> &'static str {
    const SELECTING: &str = "Selecting the previous image for the next boot.";
    const WRITING: &str = "Writing the cloud config to the node.";
    // The user of an upgrade, a rollback or a NodeConfig has given no command.
    let (starting, running) = match purpose {
        Purpose::Command | Purpose::ImageCheck => {
            ("Creating the Job.", "Waiting for the command to finish.")
        }
        Purpose::Install | Purpose::Recovery => (
            "Preparing to write the image.",
            "Writing the image to the node.",
        ),
        Purpose::Rollback | Purpose::AutomaticRollback => (SELECTING, SELECTING),
        Purpose::NodeConfig => (WRITING, WRITING),
    };
    match entry.step {
        None => "",
        Some(NodeStep::Unknown) => UNKNOWN_STEP,
        Some(NodeStep::Preflight) => "Pulling images.",
        Some(NodeStep::Waiting) => "Waiting for earlier nodes.",
        Some(NodeStep::Draining) => "Checking whether the node may be disrupted.",
        Some(NodeStep::Starting) => starting,
        Some(NodeStep::Running) => running,
        Some(NodeStep::AwaitingReboot) => "Checking whether the node may reboot.",
        Some(NodeStep::Rebooting) if undoes_change(entry) => {
            "The node is rebooting, and has to be Ready with a new boot ID. Leave it on, even if \
             that takes an hour: unless it can join the cluster, it undoes the change by itself."
        }
        Some(NodeStep::Rebooting) => {
            "The node is rebooting, and has to be Ready with a new boot ID. A shutdown that hangs \
             is forced after five minutes."
        }
        Some(NodeStep::Verifying) if entry.internal.unconfirmed.is_some() => {
            "Waiting for a new Pod to confirm the change, after a second boot if a cloud config \
             has changed."
        }
        Some(NodeStep::Verifying) => "Waiting for a new Pod to succeed on the node.",
        Some(NodeStep::Soaking) if entry.internal.workloads.is_some() => {
            "Checking that the node and its Pods stay Ready."
        }
        Some(NodeStep::Soaking) => "Waiting until the node has been Ready for minReadySeconds.",
    }
}

/// Returns the warning with this reason.
pub(crate) fn warning(entry: &NodeStatus, reason: NodeReason) -> Option<&str> {
    let found = entry.warnings.iter().find(|known| known.reason == reason)?;
    Some(&found.message)
}

/// Sets the warning with this reason, or removes it. Returns whether the entry has changed.
pub(crate) fn set_warning(
    entry: &mut NodeStatus,
    reason: NodeReason,
    message: Option<&str>,
) -> bool {
    let message = message.map(|message| one_line(message, MAX_MESSAGE_BYTES));
    if warning(entry, reason) == message.as_deref() {
        return false;
    }
    entry.warnings.retain(|known| known.reason != reason);
    let warning = message.map(|message| NodeWarning { reason, message });
    entry.warnings.extend(warning);
    true
}
