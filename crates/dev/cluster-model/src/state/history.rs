//! What the operations have done so far. The guarantees are checked against this history.
//!
//! An upgrade can run through several NodeOps, for example when its image is changed, so the
//! history has two levels:
//!
//! - An [`OperationRecord`] describes one NodeOp, and has a [`Work`] for each node.
//! - A [`Request`] describes the object that the user has written, and has an [`Attempt`] for each
//!   node. It spans all NodeOps of an upgrade or a NodeConfig.
//!
//! A [`NodeRecord`] has the facts about a node that belong to no single operation.

use std::collections::{BTreeMap, BTreeSet};

use api_types::NodeOpSpec;
use api_types::names::{ENV_CLOUD_CONFIG, LABEL_NODECONFIG, LABEL_NODEOPUPGRADE};
use serde_json::Value;

use crate::state::machine::System;
use crate::state::request::{Attempt, Request};
use crate::store::{Object, text};
use crate::time::Seconds;
use crate::transition::Transition;

/// A broken guarantee.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The guarantee and the way in which it is broken, such as `G2 not-cordoned`.
    pub class: String,
    /// Number of lines of the story up to and including the violation.
    pub(crate) story_length: usize,
}

/// An action by which an operation disrupts a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Action {
    /// The claim, which includes the cordon.
    Claim,
    Command,
    Reboot,
}

/// What one NodeOp has done to one node.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Work {
    /// The latest claim, or the Job's creation if there is no claim.
    pub(crate) started_at: Option<Seconds>,
    /// The machine ran the target image when it was claimed.
    pub(crate) was_up_to_date: bool,
    /// The NodeOp has started with the result of its predecessor.
    pub(crate) is_inherited: bool,
    pub(crate) jobs: u32,
    /// An administrator deleted the Job.
    pub(crate) job_deleted: bool,
    /// An administrator deleted the Job before the status had recorded it.
    pub(crate) job_deleted_unseen: bool,
    pub(crate) command_started: bool,
    pub(crate) command_succeeded: bool,
    /// The machine has undone the command's change.
    pub(crate) is_undone: bool,
    /// The verification of a rollback has passed.
    pub(crate) is_verified: bool,
    /// The boot in which the command started.
    pub(crate) boot: u32,
    pub(crate) reboot_permitted_at: Option<Seconds>,
    pub(crate) reboots: u32,
    /// The reboots by which the watchdog has given the change another boot.
    pub(crate) second_boots: u32,
    /// Pods that stay for the reboot because they fit nowhere else.
    pub(crate) kept_pods: Vec<String>,
    /// Since when the status shows the same step without a message.
    pub(crate) silent_since: Option<Seconds>,
}

/// What is known about one NodeOp, also after its deletion.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct OperationRecord {
    pub(crate) object: Object,
    pub(crate) spec: NodeOpSpec,
    /// The name of the object that the user has written: the NodeOp itself, or its owner.
    pub(crate) request: String,
    /// Whether the NodeOp's command writes the recovery system.
    pub(crate) writes_recovery: bool,
    /// Whether an upgrade has created the NodeOp to roll its failed nodes back.
    pub(crate) is_rollback: bool,
    pub(crate) created_at: Seconds,
    pub(crate) exists: bool,
    /// Whether any version of the spec since the start has asked for a cordon, a drain or a reboot.
    pub(crate) disrupts: bool,
    /// When an edit last turned its drain on.
    pub(crate) drain_enabled_at: Option<Seconds>,
    /// When it started, by the model's clock.
    pub(crate) started_at: Seconds,
    /// The nodes that it selected when it started.
    pub(crate) selected: Vec<String>,
    /// The highest concurrency that any spec has allowed.
    pub(crate) max_concurrency: usize,
    /// The image of its first command.
    pub(crate) image_id: Option<String>,
    pub(crate) paused_since: Option<Seconds>,
    pub(crate) window_closed_since: Option<Seconds>,
    /// Since when it has been waiting with `ClusterDegraded`, after its timeout for workloads.
    pub(crate) waiting_since: Option<Seconds>,
    pub(crate) work: BTreeMap<String, Work>,
}

impl OperationRecord {
    pub(crate) fn entry(&self, node: &str) -> &Value {
        &self.object["status"]["nodeStatuses"][node]
    }

    pub(crate) fn is_upgrade(&self) -> bool {
        self.object.label(LABEL_NODEOPUPGRADE).is_some()
    }

    /// Returns the file that the NodeOp writes, if it belongs to a NodeConfig. "" removes the file.
    pub(crate) fn cloud_config(&self) -> Option<&str> {
        self.object.label(LABEL_NODECONFIG)?;
        let mut variables = self.spec.inputs.env.iter();
        let content = variables.find(|variable| variable.name == ENV_CLOUD_CONFIG);
        Some(
            content
                .and_then(|variable| variable.value.as_deref())
                .unwrap_or_default(),
        )
    }

    /// Returns `true` if the user expects the NodeOp to reboot its nodes.
    pub(crate) fn reboots(&self) -> bool {
        if self.is_upgrade() {
            !self.writes_recovery
        } else {
            self.spec.reboot_on_success || self.cloud_config().is_some()
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cordon {
    Administrator,
    /// The operator has set it and may remove it.
    Operator,
    /// The operator has left it on a failed node, and nothing has allowed its removal since.
    MarksFailure,
}

/// What has happened to a node since an upgrade last wrote its image.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct ImageRecord {
    /// Whether an administrator has removed `pending-verification`, or has uncordoned the node.
    pub(crate) is_accepted: bool,
    /// Whether it has joined with that image, and without `pending-verification`.
    pub(crate) was_released: bool,
    /// Whether a verification has passed.
    pub(crate) was_verified: bool,
    /// Whether the operator has told its watchdog to keep an image that nothing has accepted.
    pub(crate) has_cancelled_fallback: bool,
}

/// What is known about one node.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct NodeRecord {
    pub(crate) cordon: Option<Cordon>,
    pub(crate) protected_since: Option<Seconds>,
    pub(crate) was_protected: bool,
    /// Since when it takes Pods, or will after an operation or a short outage.
    pub(crate) takes_pods_since: Option<Seconds>,
    /// Since when it has been Ready and schedulable.
    pub(crate) schedulable_since: Option<Seconds>,
    /// Since when its Node has not been Ready.
    pub(crate) not_ready_since: Option<Seconds>,
    /// When its Node last got a new boot ID.
    pub(crate) boot_shown_at: Option<Seconds>,
    /// The request for which it was last claimed.
    pub(crate) claimed_for: Option<String>,
    pub(crate) claimed_at: Seconds,
    /// Whether no Pod could run there when an upgrade released it after its Job.
    pub(crate) was_out_of_reach: bool,
    /// The changes of NodeOps with which it has booted and passed a verification.
    pub(crate) verified_changes: BTreeSet<String>,
    /// The request whose image was last written to it.
    pub(crate) written_for: Option<String>,
    /// The images with which it has failed after booting them, unless it was uncordoned since.
    pub(crate) failed_images: BTreeSet<String>,
    /// When an administrator uncordoned it, if no operation has claimed it since.
    pub(crate) uncordoned_by_hand_at: Option<Seconds>,
    /// Whether a status has given a time for its fallback, and nothing has ended that wait since.
    pub(crate) has_announced_fallback: bool,
    pub(crate) image: ImageRecord,
    /// The number of reboots that its watchdog has caused.
    pub(crate) fallbacks: u32,
    /// The last boot that the operator or the watchdog of a change has ended.
    pub(crate) last_ended_boot: Option<u32>,
    pub(crate) boots_of_passive: u32,
    /// Whether applications have broken by themselves while it was in service and idle.
    pub(crate) has_earlier_damage: bool,
    pub(crate) deleted_at: Option<Seconds>,
    /// The NodeOp that was disrupting it when its Node was deleted.
    pub(crate) lost_by: Option<String>,
}

/// What the rollbacks after a failure have shown about the image. An application is an index.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImageEvidence {
    /// The applications for which nodes have failed, with the machines on which each was broken.
    pub(crate) failed_on: BTreeMap<usize, BTreeSet<String>>,
    /// The completed nodes on which such an application was broken after any rollback.
    pub(crate) broken_on: BTreeSet<String>,
    /// Those on which the image itself has broken it, as of the latest rollback.
    pub(crate) really_broken_on: BTreeSet<String>,
    /// Whether such an application was whole after any rollback, and only on the previous image.
    pub(crate) has_recovered: bool,
    /// Whether that holds after the latest rollback, and the image had really harmed it.
    pub(crate) is_really_recovered: bool,
    /// Whether it had also failed on two machines, and then worked on one of them.
    pub(crate) is_proven: bool,
    /// The completed nodes that a rollback has claimed.
    pub(crate) followers: BTreeSet<String>,
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) evidence: ImageEvidence,
    pub(crate) violations: Vec<Violation>,
    /// The transitions that any node of any operation has made.
    pub(crate) transitions: BTreeSet<Transition>,
    /// The NodeOps, by UID.
    pub(crate) operations: BTreeMap<String, OperationRecord>,
    /// The objects that the user has written, by name.
    pub(crate) requests: BTreeMap<String, Request>,
    pub(crate) nodes: BTreeMap<String, NodeRecord>,
    /// The time before which the upgrade-controller must have passed on every edit.
    pub(crate) relayed_until: Seconds,
    /// When the upgrade-controller has recovered from failing requests.
    pub(crate) relay_resumes_at: Seconds,
    /// True once an administrator has deleted the operation.
    pub(crate) has_user_deletion: bool,
    /// When a node last changed its step or phase.
    pub(crate) last_progress: Seconds,
    /// The duration of all waits with `ClusterDegraded` that have ended.
    pub(crate) time_waited: Seconds,
    /// Since when all workloads have been whole during such a wait.
    pub(crate) whole_since: Option<Seconds>,
    /// Whether an administrator has drained or rolled back a node during a wait for real damage.
    pub(crate) has_intervened: bool,
    /// When an operation last had work left.
    pub(crate) last_busy: Seconds,
    /// The current second, and the number of API calls in it.
    pub(crate) calls: (Seconds, u32),
}

impl History {
    pub(crate) fn node_deleted_at(&self, node: &str) -> Option<Seconds> {
        self.nodes.get(node)?.deleted_at
    }

    /// Returns the image that a NodeOp installs, if it belongs to an upgrade.
    pub(crate) fn upgrade_image(&self, operation: &str) -> Option<System> {
        let record = &self.operations[operation];
        if !record.is_upgrade() || record.is_rollback {
            return None;
        }
        let reference = record.spec.image.as_ref()?;
        let digest = record.object["status"]["image"]["digest"].as_str();
        Some(System {
            image: reference.split('@').next()?.to_owned(),
            digest: digest.map(str::to_owned),
        })
    }

    pub(crate) fn command_has_succeeded(&self, node: &str) -> bool {
        self.operations
            .values()
            .filter_map(|record| record.work.get(node))
            .any(|work| work.command_succeeded)
    }

    /// Returns what the user has written to cause this NodeOp.
    pub(crate) fn request(&self, operation: &str) -> &Request {
        &self.requests[&self.operations[operation].request]
    }

    pub(crate) fn attempt(&mut self, operation: &str, node: &str) -> &mut Attempt {
        let request = self
            .requests
            .get_mut(&self.operations[operation].request)
            .unwrap();
        request.nodes.entry(node.to_owned()).or_default()
    }

    pub(crate) fn work(&mut self, operation: &str, node: &str) -> &mut Work {
        let record = self.operations.get_mut(operation).unwrap();
        record.work.entry(node.to_owned()).or_default()
    }

    pub(crate) fn node(&mut self, name: &str) -> &mut NodeRecord {
        self.nodes.entry(name.to_owned()).or_default()
    }
}

/// Sets `since` to the time at which a condition became true, or to `None` while it is false.
pub(crate) fn track(since: &mut Option<Seconds>, holds: bool, now: Seconds) {
    *since = holds.then(|| since.unwrap_or(now));
}

/// Returns the name of the upgrade or NodeConfig that has generated this NodeOp.
pub(crate) fn generator(object: &Object) -> Option<&str> {
    object
        .label(LABEL_NODEOPUPGRADE)
        .or(object.label(LABEL_NODECONFIG))
}

pub(crate) fn is_terminal(status: &Value) -> bool {
    matches!(text(&status["phase"]), "Completed" | "Failed")
}

/// Returns `true` if a node has failed. A node that a replaced NodeOp hands over to its successor
/// does not count.
pub(crate) fn has_failed(entry: &Value) -> bool {
    entry["phase"] == "Failed" && entry["reason"] != "Replaced"
}

pub(crate) fn entries(operation: &Object) -> impl Iterator<Item = (&String, &Value)> {
    operation["status"]["nodeStatuses"]
        .as_object()
        .into_iter()
        .flatten()
}
