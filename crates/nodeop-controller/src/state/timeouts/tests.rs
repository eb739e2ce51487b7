use serde_json::{Value, json};

use super::*;
use crate::state::entry::new_entry;
use crate::testing::{at, node_op};

/// An operation's spec, and the time during which its controller was the leader and could reach the
/// API server.
struct Case {
    spec: NodeOpSpec,
    observed: ObservedTime,
    position: Position,
}

impl Case {
    fn new(spec: &Value) -> Self {
        Self {
            spec: node_op(spec).spec,
            observed: ObservedTime {
                leads_for: SignedDuration::from_hours(1000),
                outages: Vec::new(),
            },
            position: Position::Due,
        }
    }

    fn timeouts(&self) -> Timeouts<'_> {
        Timeouts {
            purpose: Purpose::Command,
            spec: &self.spec,
            pod_start_seconds: 600,
            observed: &self.observed,
            position: self.position,
        }
    }

    /// Returns a status entry that has had this outcome since second 0.
    fn entry(&self, step: NodeStep, outcome: &StepOutcome) -> NodeStatus {
        let mut entry = new_entry(step, None, at(0));
        self.timeouts().record(&mut entry, outcome.clone(), at(0));
        entry
    }

    /// Repeats `outcome` until a timeout replaces it. Returns the elapsed seconds and the new
    /// outcome, or `None` if the step never times out.
    fn end(&self, step: NodeStep, outcome: &StepOutcome) -> Option<(i64, StepOutcome)> {
        let entry = self.entry(step, outcome);
        (1..=10_000).chain([1_000_000]).find_map(|second| {
            let after = self.timeouts().apply(&entry, outcome.clone(), at(second));
            (after != *outcome).then_some((second, after))
        })
    }
}

#[test]
fn message_says_what_node_agent_does() {
    for (purpose, expected) in [
        (Purpose::Install, "Writing the image"),
        (Purpose::Recovery, "Writing the image"),
        (Purpose::Rollback, "Selecting the previous image"),
        (Purpose::Command, "Waiting for the command"),
    ] {
        let case = Case::new(&json!({"command": ["apt", "upgrade"]}));
        let timeouts = Timeouts {
            purpose,
            ..case.timeouts()
        };
        let mut entry = new_entry(NodeStep::Running, None, at(0));
        timeouts.record(&mut entry, StepOutcome::InProgress, at(0));
        assert!(entry.message.unwrap().starts_with(expected), "{expected}");
    }
}

fn wait(reason: WaitReason) -> StepOutcome {
    StepOutcome::wait(reason, "the cause")
}

fn deadline(entry: &NodeStatus) -> Option<Timestamp> {
    entry.deadline.as_ref().map(|time| time.0)
}

fn all_timeouts() -> Value {
    let check = |seconds| json!({"command": ["true"], "activeDeadlineSeconds": seconds});
    json!({"command": ["true"], "drainOptions": {"enabled": true, "timeoutSeconds": 70},
        "preflight": check(20), "verify": check(30), "rebootTimeoutSeconds": 40,
        "nodeReadyTimeoutSeconds": 50})
}

#[test]
fn bounded_waits_expire_at_their_timeout() {
    use {NodeReason as Reason, NodeStep as Step, WaitReason as Wait};
    let case = Case::new(&all_timeouts());
    #[rustfmt::skip]
    let timeouts = [
        (Step::Preflight, None, 7200, Reason::ImagePullFailed),
        (Step::Preflight, Some(Wait::Checking), 20, Reason::PreflightFailed),
        (Step::Preflight, Some(Wait::NodeNotReady), 50, Reason::NodeNotReady),
        (Step::Preflight, Some(Wait::ImagePullFailed), 600, Reason::ImagePullFailed),
        (Step::Preflight, Some(Wait::PodRejected), 600, Reason::PodRejected),
        (Step::Draining, Some(Wait::Draining), 70, Reason::DrainTimedOut),
        (Step::Draining, Some(Wait::DrainBlocked), 70, Reason::DrainTimedOut),
        (Step::Draining, Some(Wait::ControlPlaneNotReady), 50, Reason::ControlPlaneNotReady),
        (Step::Draining, Some(Wait::NodeNotReady), 50, Reason::NodeNotReady),
        (Step::Draining, Some(Wait::PodRejected), 600, Reason::PodRejected),
        (Step::Starting, Some(Wait::PodRejected), 600, Reason::PodRejected),
        (Step::AwaitingReboot, Some(Wait::ControlPlaneNotReady), 50, Reason::ControlPlaneNotReady),
        (Step::AwaitingReboot, Some(Wait::NodeNotReady), 50, Reason::NodeNotReady),
        (Step::AwaitingReboot, Some(Wait::DrainBlocked), 70, Reason::DrainTimedOut),
        (Step::Rebooting, None, 40, Reason::RebootTimedOut),
        (Step::Rebooting, Some(Wait::RebootRequestFailed), 40, Reason::RebootTimedOut),
        (Step::Rebooting, Some(Wait::ControlPlaneNodeLost), 40, Reason::ControlPlaneNodeLost),
        (Step::Verifying, None, 30, Reason::VerifyFailed),
        (Step::Verifying, Some(Wait::NodeNotReady), 30, Reason::VerifyFailed),
        (Step::Verifying, Some(Wait::PodNotStarting), 30, Reason::VerifyFailed),
        (Step::Verifying, Some(Wait::PodRejected), 600, Reason::PodRejected),
        (Step::Soaking, Some(Wait::NodeNotReady), 50, Reason::NodeNotReady),
    ];
    for (step, reason, timeout, failure) in timeouts {
        let row = format!("{step:?}, {reason:?}");
        let outcome = reason.map_or(StepOutcome::InProgress, wait);
        let (seconds, end) = case.end(step, &outcome).unwrap();
        let StepOutcome::Failed(result, why) = end else {
            panic!("{row} ends with {end:?}");
        };
        assert_eq!(seconds, timeout, "{row}");
        assert_eq!(NodeReason::from(result), failure, "{row}");
        let message = why.to_string();
        assert!(message.contains(&format!(" {seconds} s")), "{message}");
        let has_cause = message.trim_end_matches('.').ends_with(". the cause");
        assert_eq!(has_cause, reason.is_some(), "{message}");
        assert_eq!(deadline(&case.entry(step, &outcome)), Some(at(seconds)));
    }
    let detach = wait(WaitReason::VolumesAttached);
    let reboots = Some((120, StepOutcome::Next(NodeStep::Rebooting)));
    assert_eq!(case.end(NodeStep::AwaitingReboot, &detach), reboots);
}

/// `apply` does not fail the node, because the step has to end the Job first.
#[test]
fn job_deadlines_are_left_to_step() {
    let mut case = Case::new(&all_timeouts());
    for (reason, seconds) in [
        (WaitReason::NodeNotReady, 50),
        (WaitReason::ImagePullFailed, 600),
        (WaitReason::PodStarting, 7200),
        (WaitReason::SidecarRunning, 60),
        (WaitReason::PodNotTerminating, 600),
    ] {
        let mut entry = case.entry(NodeStep::Running, &wait(reason));
        assert_eq!(case.end(NodeStep::Running, &wait(reason)), None);
        case.timeouts().record(&mut entry, wait(reason), at(8000));
        assert_eq!(deadline(&entry), Some(at(seconds)), "{reason:?}");
        let remaining = case.timeouts().remaining(&entry, Some(reason), at(8000));
        assert_eq!(remaining, Some(seconds - 8000), "{reason:?}");
    }
    case.spec.active_deadline_seconds = Some(90);
    let outcome = StepOutcome::InProgress;
    assert_eq!(
        deadline(&case.entry(NodeStep::Running, &outcome)),
        Some(at(90))
    );
    assert_eq!(deadline(&case.entry(NodeStep::Waiting, &outcome)), None);
}

#[test]
fn requested_and_queued_waits_never_expire() {
    use {NodeStep as Step, WaitReason as Wait};
    let mut case = Case::new(&json!({"command": ["true"], "nodeReadyTimeoutSeconds": 0,
        "drainOptions": {"enabled": true, "timeoutSeconds": 0}}));
    case.position = Position::Ahead;
    let unlimited = [
        (Step::Preflight, Some(Wait::ImagePullFailed)),
        (Step::Preflight, Some(Wait::NodeClaimed)),
        (Step::Waiting, None),
        (Step::Running, None),
        (Step::Running, Some(Wait::Retrying)),
        (Step::AwaitingReboot, Some(Wait::Paused)),
        (Step::AwaitingReboot, Some(Wait::Protected)),
        (Step::Soaking, None),
        (Step::Draining, Some(Wait::DrainBlocked)),
        (Step::Draining, Some(Wait::ControlPlaneBusy)),
        (Step::Soaking, Some(Wait::NodeNotReady)),
    ];
    for (step, reason) in unlimited {
        let row = format!("{step:?}, {reason:?}");
        let outcome = reason.map_or(StepOutcome::InProgress, wait);
        assert_eq!(case.end(step, &outcome), None, "{row}");
        assert_eq!(case.entry(step, &outcome).deadline, None, "{row}");
    }
}

#[test]
fn waiting_time_accumulates_within_step_loop() {
    let case = Case::new(&all_timeouts());
    let mut entry = new_entry(NodeStep::Draining, None, at(0));
    for (second, outcome, expected) in [
        (0, wait(WaitReason::Draining), Some(70)),
        (5, wait(WaitReason::DrainBlocked), Some(70)),
        // The drain timer stops: first the `nodeReady` timer runs, and then no timer runs.
        (10, wait(WaitReason::NodeNotReady), Some(60)),
        (15, wait(WaitReason::ControlPlaneBusy), None),
        (1000, wait(WaitReason::Draining), Some(1060)),
        (1010, wait(WaitReason::NodeNotReady), Some(1055)),
        (1011, StepOutcome::Next(NodeStep::Starting), Some(1611)),
        (1012, StepOutcome::Next(NodeStep::Draining), Some(1062)),
        (1013, StepOutcome::Next(NodeStep::Running), None),
        (1014, wait(WaitReason::NodeNotReady), Some(1064)),
    ] {
        case.timeouts()
            .record(&mut entry, outcome.clone(), at(second));
        assert_eq!(deadline(&entry), expected.map(at), "{second}: {outcome:?}");
    }
}

#[test]
fn running_timer_is_saved_once_per_minute() {
    let case = Case::new(&json!({"command": ["true"]}));
    let outcome = StepOutcome::InProgress;
    let mut entry = case.entry(NodeStep::Rebooting, &outcome);
    let mut writes = 0;
    for second in 1..=180 {
        let before = entry.clone();
        case.timeouts()
            .record(&mut entry, outcome.clone(), at(second));
        writes += usize::from(entry != before);
        assert_eq!(deadline(&entry), Some(at(1800)));
    }
    assert_eq!(writes, 3);
}

#[test]
fn unobserved_time_does_not_count() {
    let mut case = Case::new(&json!({"command": ["true"], "rebootTimeoutSeconds": 60}));
    let entry = case.entry(NodeStep::Rebooting, &StepOutcome::InProgress);
    for (leads_for, outages, has_finished) in [
        (59, vec![], false),
        (60, vec![], true),
        (70, vec![at(4940)..at(4951)], false),
        (70, vec![at(4940)..at(4950)], true),
        // Only the part of an outage that would have counted is subtracted.
        (70, vec![at(0)..at(100), at(200)..at(4940)], true),
    ] {
        let leads_for = SignedDuration::from_secs(leads_for);
        case.observed = ObservedTime { leads_for, outages };
        let outcome = case
            .timeouts()
            .apply(&entry, StepOutcome::InProgress, at(5000));
        assert_eq!(outcome.is_final(), has_finished, "{:?}", case.observed);
    }
}

/// The Pod gets two thirds of the remaining reboot timeout, and at most ten minutes.
#[test]
fn reboot_pod_deadline_leaves_time_to_boot() {
    for (timeout, limit, second_limit) in [(1800, 600, 600), (90, 60, 40)] {
        let case = Case::new(&json!({"command": ["true"], "rebootTimeoutSeconds": timeout}));
        let mut entry = new_entry(NodeStep::AwaitingReboot, None, at(0));
        let mut enter = |step, second| {
            case.timeouts()
                .record(&mut entry, StepOutcome::Next(step), at(second));
            entry.internal.reboot_not_after.clone().unwrap().0
        };
        assert_eq!(enter(NodeStep::Rebooting, 0), at(limit));
        enter(NodeStep::AwaitingReboot, 30);
        assert_eq!(enter(NodeStep::Rebooting, 1000), at(1000 + second_limit));
    }
}

#[test]
fn preflight_restart_keeps_node_ready_timer() {
    let case = Case::new(&all_timeouts());
    let mut entry = case.entry(NodeStep::Preflight, &wait(WaitReason::Checking));
    let timeouts = case.timeouts();
    timeouts.record(&mut entry, wait(WaitReason::NodeNotReady), at(10));
    timeouts.record(&mut entry, StepOutcome::InProgress, at(20));
    restart_preflight(&mut entry);
    let remaining = |reason| timeouts.remaining(&entry, Some(reason), at(20));
    assert_eq!(remaining(WaitReason::Checking), Some(20));
    assert_eq!(remaining(WaitReason::NodeNotReady), Some(40));
}

#[test]
fn shortened_reboot_timeout_waits_for_pod_deadline() {
    let mut case = Case::new(&all_timeouts());
    case.spec.reboot_timeout_seconds = 1800;
    let mut entry = new_entry(NodeStep::AwaitingReboot, None, at(0));
    let reboot = StepOutcome::Next(NodeStep::Rebooting);
    case.timeouts().record(&mut entry, reboot, at(0));
    case.spec.reboot_timeout_seconds = 60;
    assert_eq!(case.timeouts().remaining(&entry, None, at(100)), Some(500));
    // The reboot Pod's deadline does not extend any other timeout.
    let verify = StepOutcome::Next(NodeStep::Verifying);
    case.timeouts().record(&mut entry, verify, at(100));
    assert_eq!(deadline(&entry), Some(at(130)));
}

#[test]
fn timer_at_zero_is_not_stored() {
    let case = Case::new(&all_timeouts());
    let mut entry = case.entry(NodeStep::Draining, &wait(WaitReason::Draining));
    let queued = wait(WaitReason::ControlPlaneBusy);
    case.timeouts().record(&mut entry, queued, at(0));
    assert_eq!(entry.internal.timers, None);
}

#[test]
fn drain_restart_keeps_node_ready_timer() {
    let case = Case::new(&all_timeouts());
    let timeouts = case.timeouts();
    for (running, node_ready_seconds) in
        [(WaitReason::Draining, 50), (WaitReason::NodeNotReady, 10)]
    {
        let mut entry = case.entry(NodeStep::Draining, &StepOutcome::InProgress);
        timeouts.record(&mut entry, wait(running), at(60));
        restart_drain(&mut entry, at(100));
        let remaining = |reason| timeouts.remaining(&entry, Some(reason), at(100));
        assert_eq!(remaining(WaitReason::Draining), Some(70), "{running:?}");
        assert_eq!(
            remaining(WaitReason::NodeNotReady),
            Some(node_ready_seconds)
        );
    }
}
