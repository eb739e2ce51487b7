//! What follows for a node from what was seen there. Pure functions.
//!
//! An entry of the status has a step, a reason if the node does not simply go on, and the time since
//! which the limit of this situation runs. Another reason with the same limit does not restart it.

use api_types::nodeop::{NodeOpSpec, NodePhase, NodeReason, NodeStatus, NodeStep, RebootStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::names::cut_text;

/// Maximum bytes of the message of one node.
const MAX_MESSAGE_BYTES: usize = 1000;
/// Time that the images of an operation may take to arrive, as long as they do.
const MAX_PULL_SECONDS: i64 = 2 * 3600;
/// Time after which no Job is created any more: the first one may have run, and Kubernetes may have
/// deleted it after its TTL, which is at least this long.
pub const MAX_STARTING_SECONDS: i64 = 600;
/// Time that a Pod may take to start on a node after its reboot, if there is no verify command.
const MAX_VERIFY_SECONDS: i64 = 300;
/// Maximum wait for the volumes of evicted Pods.
const MAX_DETACH_SECONDS: i64 = 120;

/// What a look at a node has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The step goes on.
    InProgress,
    /// The step cannot go on for this reason.
    Wait(NodeReason, String),
    /// The next step follows.
    Next(NodeStep),
    /// The operation succeeded. Contains the last words of the verify command.
    Completed(String),
    /// There was nothing to do, for this reason.
    Skipped(String),
    /// The operation failed.
    Failed(NodeReason, String),
}

impl StepOutcome {
    /// Reports whether the node has a result.
    pub fn is_end(&self) -> bool {
        matches!(
            self,
            Self::Completed(_) | Self::Skipped(_) | Self::Failed(..)
        )
    }
}

/// Reports whether the node has a result.
pub fn is_finished(entry: &NodeStatus) -> bool {
    entry.phase.is_terminal()
}

/// Reports whether the operation works on the node. Before that, nothing has changed there.
pub fn is_in_progress(entry: &NodeStatus) -> bool {
    !is_finished(entry) && entry.step.is_some_and(NodeStep::has_slot)
}

/// Reports whether the command may have run on the node.
pub fn has_run(step: Option<NodeStep>) -> bool {
    !matches!(
        step,
        None | Some(
            NodeStep::Preflight | NodeStep::Waiting | NodeStep::Draining | NodeStep::Starting
        )
    )
}

/// Reports whether a Pod pulls the images and checks the node before its turn.
pub fn has_preflight(spec: &NodeOpSpec) -> bool {
    spec.disrupts() || spec.preflight.is_some()
}

/// Returns the entry of a node that begins with this step.
pub fn begin(step: NodeStep, node_uid: Option<String>, now: Timestamp) -> NodeStatus {
    NodeStatus {
        phase: phase(step),
        step: Some(step),
        since: Some(Time(now)),
        node_uid,
        ..NodeStatus::default()
    }
}

fn phase(step: NodeStep) -> NodePhase {
    match step {
        NodeStep::Preflight | NodeStep::Waiting => NodePhase::Preflight,
        _ => NodePhase::Running,
    }
}

/// The limits of one operation.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts<'a> {
    /// The spec of the operation.
    pub spec: &'a NodeOpSpec,
    /// Seconds that a Pod may fail to start.
    pub pod_start_seconds: i64,
    /// How long this process has led. Time that nobody watched does not count.
    pub leads_for: SignedDuration,
}

/// What ends a situation that lasts too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Fail(NodeReason),
    Next(NodeStep),
}

impl Timeouts<'_> {
    /// Returns how many seconds a node may be in this step for this reason, and what follows then.
    /// None means that there is no limit, because a person, another operation or the Job decides.
    fn of(&self, step: Option<NodeStep>, reason: Option<NodeReason>) -> Option<(i64, End)> {
        let spec = self.spec;
        let fail = |seconds: i64, reason| Some((seconds, End::Fail(reason)));
        let while_not_ready = |reason| {
            let seconds = i64::from(spec.node_ready_timeout_seconds);
            fail(seconds, reason).filter(|_| seconds > 0)
        };
        match (step?, reason) {
            (NodeStep::Preflight, None) => fail(MAX_PULL_SECONDS, NodeReason::ImagePullFailed),
            (NodeStep::Preflight, Some(NodeReason::Checking)) => {
                let check = spec.preflight.as_ref();
                let seconds = check.map_or(MAX_VERIFY_SECONDS, |check| {
                    check.active_deadline_seconds.into()
                });
                fail(seconds, NodeReason::PreflightFailed)
            }
            (
                NodeStep::Preflight | NodeStep::AwaitingReboot | NodeStep::Soaking,
                Some(NodeReason::NodeNotReady),
            ) => while_not_ready(NodeReason::NodeNotReady),
            (NodeStep::Preflight, Some(reason)) => fail(self.pod_start_seconds, reason),
            (
                NodeStep::Draining | NodeStep::AwaitingReboot,
                Some(NodeReason::ControlPlaneNotReady),
            ) => while_not_ready(NodeReason::ControlPlaneNotReady),
            (NodeStep::Draining, Some(NodeReason::ControlPlaneBusy)) => None,
            (NodeStep::Draining, _) => {
                let seconds = spec.drain_options.as_ref()?.timeout_seconds;
                fail(seconds.into(), NodeReason::DrainTimedOut).filter(|_| seconds > 0)
            }
            (NodeStep::Starting, _) => fail(MAX_STARTING_SECONDS, NodeReason::PodRefused),
            (NodeStep::AwaitingReboot, Some(NodeReason::VolumesAttached)) => {
                Some((MAX_DETACH_SECONDS, End::Next(NodeStep::Rebooting)))
            }
            (
                NodeStep::Waiting
                | NodeStep::Running
                | NodeStep::AwaitingReboot
                | NodeStep::Soaking,
                _,
            ) => None,
            (NodeStep::Rebooting, _) => fail(
                spec.reboot_timeout_seconds.into(),
                NodeReason::RebootTimedOut,
            ),
            (NodeStep::Verifying, _) => {
                let check = spec.verify.as_ref();
                let seconds = check.map_or(MAX_VERIFY_SECONDS, |check| {
                    check.active_deadline_seconds.into()
                });
                fail(seconds, NodeReason::VerifyFailed)
            }
        }
    }

    /// Returns how long the present limit of the entry runs.
    pub fn watched(&self, entry: &NodeStatus, now: Timestamp) -> SignedDuration {
        let since = entry.since.as_ref().map_or(now, |since| since.0);
        now.duration_since(since).min(self.leads_for)
    }

    /// Ends what lasts too long.
    pub fn apply(&self, entry: &NodeStatus, seen: StepOutcome, now: Timestamp) -> StepOutcome {
        let (reason, message) = match &seen {
            StepOutcome::InProgress => (None, ""),
            StepOutcome::Wait(reason, message) => (Some(*reason), message.as_str()),
            _ => return seen,
        };
        let limit = self.of(entry.step, reason);
        let Some((seconds, end)) = limit.filter(|_| limit == self.of(entry.step, entry.reason))
        else {
            return seen;
        };
        if self.watched(entry, now) < SignedDuration::from_secs(seconds) {
            return seen;
        }
        match end {
            End::Next(step) => StepOutcome::Next(step),
            End::Fail(result) => {
                let separator = if message.is_empty() { "" } else { ": " };
                let what = too_long(entry.step, result);
                StepOutcome::Failed(result, format!("{what} {seconds} s{separator}{message}"))
            }
        }
    }

    /// Writes into the entry what was seen. Its time begins again if another limit runs now.
    pub fn record(&self, entry: &mut NodeStatus, seen: StepOutcome, now: Timestamp) {
        let before = (entry.step, self.of(entry.step, entry.reason));
        let (reason, message) = match seen {
            StepOutcome::InProgress => (None, String::new()),
            StepOutcome::Wait(reason, message) => (Some(reason), message),
            StepOutcome::Next(step) => {
                (entry.step, entry.phase) = (Some(step), phase(step));
                (None, String::new())
            }
            StepOutcome::Completed(words) => {
                (entry.step, entry.phase) = (None, NodePhase::Completed);
                (None, words)
            }
            StepOutcome::Skipped(why) => {
                (entry.step, entry.phase) = (None, NodePhase::Completed);
                (Some(NodeReason::Skipped), format!("Skipped: {why}"))
            }
            StepOutcome::Failed(reason, message) => {
                (entry.step, entry.phase) = (None, NodePhase::Failed);
                (Some(reason), message)
            }
        };
        entry.reason = reason;
        entry.message = Some(cut_text(&message, MAX_MESSAGE_BYTES)).filter(|text| !text.is_empty());
        if is_finished(entry) {
            entry.since = None;
        } else if before != (entry.step, self.of(entry.step, entry.reason)) {
            entry.since = Some(Time(now));
        }
    }
}

/// Returns the beginning of the message about a situation that lasted too long. A number of seconds
/// follows.
fn too_long(step: Option<NodeStep>, result: NodeReason) -> &'static str {
    match (step, result) {
        (_, NodeReason::NodeNotReady) => "the node was not Ready for",
        (_, NodeReason::ControlPlaneNotReady) => "another control-plane node was not Ready for",
        (_, NodeReason::PreflightFailed) => "preflight has not ended within",
        (_, NodeReason::DrainTimedOut) => "the drain took longer than drainOptions.timeoutSeconds,",
        (_, NodeReason::RebootTimedOut) => "the node has not come back with a new boot ID within",
        (Some(NodeStep::Verifying), _) => "no Pod has shown that the node works within",
        (Some(NodeStep::Starting), _) => "the Job of the command was not created within",
        (_, NodeReason::ImagePullFailed) => "an image cannot be pulled, after",
        _ => "no Pod of the operation has started within",
    }
}

/// Says whether a node that has failed stays cordoned. `step` is the step in which it failed, and
/// `is_only_place` is true if no other node takes Pods.
pub fn keeps_cordon(
    spec: &NodeOpSpec,
    step: Option<NodeStep>,
    reason: NodeReason,
    is_only_place: bool,
) -> bool {
    match reason {
        _ if is_only_place || !has_run(step) => false,
        // It was removed before.
        _ if step == Some(NodeStep::Soaking) => false,
        // The state of the node is unknown.
        NodeReason::RebootTimedOut => true,
        _ => !spec.uncordon_on_failure,
    }
}

/// Returns the state of the reboot of a node that has failed.
pub fn reboot_after_failure(spec: &NodeOpSpec, entry: &NodeStatus) -> Option<RebootStatus> {
    let is_open = spec.reboot_on_success && entry.reboot_status != Some(RebootStatus::Completed);
    if is_open && entry.step != Some(NodeStep::Rebooting) {
        return Some(RebootStatus::Cancelled);
    }
    entry.reboot_status
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;
    use crate::testing::{at, node_op, parse};

    /// Returns what ends a node that is seen in the same way for ever, and after how many seconds. None if
    /// nothing does.
    fn end(spec: &NodeOpSpec, step: NodeStep, seen: &StepOutcome) -> Option<(i64, StepOutcome)> {
        let limits = Timeouts {
            spec,
            pod_start_seconds: 600,
            leads_for: SignedDuration::from_hours(1000),
        };
        let mut entry = begin(step, None, at(0));
        limits.record(&mut entry, seen.clone(), at(0));
        let mut seconds = (1..=10_000).chain([1_000_000]);
        seconds.find_map(|second| {
            let after = limits.apply(&entry, seen.clone(), at(second));
            (after != *seen).then_some((second, after))
        })
    }

    /// Reads a word of one of the tables below.
    fn word<T: DeserializeOwned>(word: &str) -> Option<T> {
        (word != "-").then(|| parse(&json!(word)))
    }

    #[test]
    fn each_situation_that_can_last_has_one_limit() {
        let options = json!({"enabled": true, "timeoutSeconds": 70});
        let check = |seconds| json!({"command": ["true"], "activeDeadlineSeconds": seconds});
        let spec = json!({"command": ["true"], "drainOptions": options, "preflight": check(20),
            "verify": check(30), "rebootTimeoutSeconds": 40, "nodeReadyTimeoutSeconds": 50});
        let spec = node_op(&spec).spec;
        let limits = "
            Preflight      -                    7200 ImagePullFailed
            Preflight      Checking             20   PreflightFailed
            Preflight      NodeNotReady         50   NodeNotReady
            Preflight      ImagePullFailed      600  ImagePullFailed
            Preflight      PodRefused           600  PodRefused
            Draining       Draining             70   DrainTimedOut
            Draining       DrainBlocked         70   DrainTimedOut
            Draining       ControlPlaneNotReady 50   ControlPlaneNotReady
            Starting       PodRefused           600  PodRefused
            AwaitingReboot ControlPlaneNotReady 50   ControlPlaneNotReady
            AwaitingReboot NodeNotReady         50   NodeNotReady
            Rebooting      -                    40   RebootTimedOut
            Verifying      -                    30   VerifyFailed
            Verifying      NodeNotReady         30   VerifyFailed
            Soaking        NodeNotReady         50   NodeNotReady";
        for line in limits.lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let reason: Option<NodeReason> = word(words[1]);
            let waits = |reason| StepOutcome::Wait(reason, "the cause".to_owned());
            let seen = reason.map_or(StepOutcome::InProgress, waits);
            let (seconds, end) = end(&spec, word(words[0]).unwrap(), &seen).unwrap();
            let StepOutcome::Failed(result, message) = end else {
                panic!("{line} ends with {end:?}");
            };
            assert_eq!(seconds.to_string(), words[2], "{line}");
            assert_eq!(Some(result), word(words[3]), "{line}");
            assert!(message.contains(&format!(" {seconds} s")), "{message}");
            let has_cause = message.ends_with(": the cause");
            assert_eq!(has_cause, reason.is_some(), "{message}");
        }
        let detach = StepOutcome::Wait(NodeReason::VolumesAttached, String::new());
        let reboots = Some((120, StepOutcome::Next(NodeStep::Rebooting)));
        assert_eq!(end(&spec, NodeStep::AwaitingReboot, &detach), reboots);
    }

    #[test]
    fn what_a_person_or_another_operation_decides_has_no_limit() {
        let spec = json!({"command": ["true"], "nodeReadyTimeoutSeconds": 0,
            "drainOptions": {"enabled": true, "timeoutSeconds": 0}});
        let spec = node_op(&spec).spec;
        let unlimited = "
            Waiting        -
            Running        -
            Running        Retrying
            AwaitingReboot Paused
            Soaking        -
            Draining       DrainBlocked
            Soaking        NodeNotReady";
        for line in unlimited.lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let waits = |reason| StepOutcome::Wait(reason, String::new());
            let seen = word(words[1]).map_or(StepOutcome::InProgress, waits);
            assert_eq!(end(&spec, word(words[0]).unwrap(), &seen), None, "{line}");
        }
    }

    #[test]
    fn the_time_begins_again_only_when_another_limit_runs() {
        let spec = node_op(&json!({"command": ["true"], "drainOptions": {"enabled": true}})).spec;
        let limits = Timeouts {
            spec: &spec,
            pod_start_seconds: 600,
            leads_for: SignedDuration::ZERO,
        };
        let waits = |reason| StepOutcome::Wait(reason, String::new());
        let mut entry = begin(NodeStep::Preflight, None, at(0));
        for (second, seen, since) in [
            (1, StepOutcome::InProgress, 0),
            (2, waits(NodeReason::ImagePullFailed), 2),
            (3, waits(NodeReason::PodNotStarting), 3),
            (4, waits(NodeReason::PodNotStarting), 3),
            (5, StepOutcome::Next(NodeStep::Draining), 5),
            (6, waits(NodeReason::Draining), 5),
            (7, waits(NodeReason::DrainBlocked), 5),
            (8, StepOutcome::Next(NodeStep::Starting), 8),
        ] {
            limits.record(&mut entry, seen.clone(), at(second));
            let found = entry.since.as_ref().unwrap().0;
            assert_eq!(found, at(since), "{second}: {seen:?}");
        }
    }

    #[test]
    fn time_that_nobody_watched_does_not_count() {
        let spec = node_op(&json!({"command": ["true"], "rebootTimeoutSeconds": 60})).spec;
        let entry = begin(NodeStep::Rebooting, None, at(0));
        let ends = |leads_for| {
            let limits = Timeouts {
                spec: &spec,
                pod_start_seconds: 600,
                leads_for: SignedDuration::from_secs(leads_for),
            };
            limits
                .apply(&entry, StepOutcome::InProgress, at(5000))
                .is_end()
        };
        assert!(!ends(59));
        assert!(ends(60));
    }

    #[test]
    fn a_failed_node_keeps_its_cordon_if_its_state_may_be_broken() {
        let mut spec = node_op(&json!({"command": ["true"], "cordon": true})).spec;
        let keeps = |spec: &NodeOpSpec, step, reason| keeps_cordon(spec, Some(step), reason, false);
        let failed = NodeReason::CommandFailed;
        assert!(keeps(&spec, NodeStep::Running, failed));
        assert!(!keeps_cordon(&spec, Some(NodeStep::Running), failed, true));
        for step in [NodeStep::Draining, NodeStep::Starting, NodeStep::Soaking] {
            assert!(!keeps(&spec, step, failed), "{step:?}");
        }
        spec.uncordon_on_failure = true;
        assert!(!keeps(&spec, NodeStep::Running, failed));
        assert!(keeps(
            &spec,
            NodeStep::Rebooting,
            NodeReason::RebootTimedOut
        ));
    }

    #[test]
    fn a_reboot_is_cancelled_only_before_its_permission() {
        let spec = node_op(&json!({"command": ["true"], "rebootOnSuccess": true})).spec;
        let mut entry = begin(NodeStep::AwaitingReboot, None, at(0));
        entry.reboot_status = Some(RebootStatus::Pending);
        let cancelled = Some(RebootStatus::Cancelled);
        assert_eq!(reboot_after_failure(&spec, &entry), cancelled);
        entry.step = Some(NodeStep::Rebooting);
        assert_eq!(reboot_after_failure(&spec, &entry), entry.reboot_status);
    }
}
