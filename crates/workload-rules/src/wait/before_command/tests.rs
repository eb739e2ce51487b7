use super::DrainState::{Done, Evicted, FirstWaveDone, HeldUp, Terminating};
use super::*;
use crate::counts::Location;
use crate::testing::at;
use crate::wait::testing::*;

const MONITOR: &str = "Deployment rook-ceph/rook-ceph-mon-a";

fn with_ready_pod_here(mut missing: MissingReplicas) -> MissingReplicas {
    missing.expected += 1;
    missing.pods.ready += 1;
    missing.pods.ready_here += 1;
    missing
}

fn failing() -> MissingReplicas {
    unready(WEB, upgraded())
}

fn outage() -> MissingReplicas {
    unready(DATABASE, Location::NoNode)
}

/// A wait, and what the reconciles around it do with its timer.
struct Timeline {
    wait: Wait,
    out_of_service: Vec<Option<Time>>,
    /// The second of the last reconcile, if the node has waited since.
    waiting_since: Option<i64>,
}

impl Timeline {
    fn new() -> Self {
        Self {
            wait: Wait {
                state: ReplacementWait::default(),
                timer: timer_at(0),
            },
            out_of_service: Vec::new(),
            waiting_since: None,
        }
    }

    /// Reconciles at this second, and returns the phase, the timer and the action.
    fn at(
        &mut self,
        second: i64,
        drain: DrainState,
        missing_replicas: Vec<MissingReplicas>,
    ) -> (Phase, i64, &'static str) {
        if let Some(since) = self.waiting_since {
            self.wait.timer.add(second - since);
        }
        let situation = Situation {
            drain,
            protected: &[workload(MONITOR)].into(),
            out_of_service: self.out_of_service.clone(),
            next_repair: None,
            now: at(second),
        };
        self.wait = self.wait.clone().resume(&situation);
        let counts = counts(missing_replicas, Wait::matters);
        let mut action = ReplacementAction::Proceed;
        if self.wait.needs_counts(situation.now) {
            (self.wait, action) = self.wait.clone().next(&counts, &situation);
        }
        let action = match action {
            ReplacementAction::Proceed => "proceed",
            ReplacementAction::AwaitScheduling(_) => "schedule",
            ReplacementAction::AwaitReady(_) => "wait",
            ReplacementAction::RepairFirst(_) => "repair",
            ReplacementAction::Excuse(_) => "excuse",
            ReplacementAction::FailUpgradedNodes(_) => "fail others",
        };
        self.waiting_since = (action != "proceed").then_some(second);
        let Wait { state, timer } = &self.wait;
        (state.phase, timer.elapsed_seconds, action)
    }
}

#[test]
fn documented_timeline_holds() {
    use Phase::{Evicting, Passed, Scheduling, Starting};
    let until_start = || {
        let mut wait = Timeline::new();
        let pending = vec![unready(WEB, Location::NoNode)];
        assert_eq!(wait.at(0, Evicted, vec![]), (Evicting, 0, "proceed"));
        assert_eq!(
            wait.at(4, FirstWaveDone, pending),
            (Scheduling, 0, "schedule")
        );
        assert_eq!(
            wait.at(5, FirstWaveDone, vec![failing()]),
            (Starting, 1, "wait")
        );
        assert!(!releases_second_wave(&wait.wait.state));
        wait
    };
    let mut wait = until_start();
    assert_eq!(wait.at(30, FirstWaveDone, vec![]), (Passed, 26, "proceed"));
    assert!(releases_second_wave(&wait.wait.state));
    assert_eq!(wait.at(31, Evicted, vec![]), (Passed, 26, "proceed"));
    assert_eq!(wait.at(35, Done, vec![failing()]), (Passed, 26, "proceed"));

    let end = until_start().at(604, FirstWaveDone, vec![failing()]);
    assert_eq!(end, (Starting, 600, "fail others"));
}

#[test]
fn held_up_first_wave_is_checked_again() {
    for drain in [HeldUp, FirstWaveDone, Done] {
        let mut wait = Timeline::new();
        assert_eq!(wait.at(0, HeldUp, vec![]), (Phase::Watching, 0, "proceed"));
        assert!(releases_second_wave(&wait.wait.state));
        assert_eq!(
            wait.at(2, drain, vec![failing()]),
            (Phase::Starting, 0, "wait")
        );
    }
}

#[test]
fn drain_awaits_only_replacements_on_upgraded_nodes() {
    for (elapsed, if_awaited) in [(0, "wait"), (TIMEOUT, "fail others")] {
        // Replacements have until the second 10 to be scheduled.
        let cases = [
            (1, Done, vec![], "proceed"),
            (1, Done, vec![absent(WEB)], "schedule"),
            (1, Done, vec![failing(), outage()], "schedule"),
            (1, Done, vec![failing()], if_awaited),
            (10, Done, vec![absent(WEB)], "proceed"),
            (10, Done, vec![unready(WEB, Location::OtherNode)], "proceed"),
            (10, Done, vec![failing()], if_awaited),
            (10, Done, vec![failing(), outage()], "proceed"),
            (10, HeldUp, vec![failing()], if_awaited),
            (10, HeldUp, vec![failing(), outage()], "proceed"),
        ];
        for (row, (second, drain, missing, expected)) in cases.into_iter().enumerate() {
            let mut wait = Timeline::new();
            wait.at(0, drain, vec![absent(WEB)]);
            wait.wait.timer = timer_at(elapsed);
            assert_eq!(wait.at(second, drain, missing).2, expected, "{row}");
        }
    }
}

#[test]
fn withheld_pod_gives_replacements_second_timeout() {
    let monitor: fn() -> Vec<MissingReplicas> =
        || vec![failing(), unready(MONITOR, Location::NoNode)];
    let last_ready = || vec![with_ready_pod_here(failing()), outage()];
    let half_down = || vec![failing(), with_ready_pod_here(outage())];
    for (drain, missing) in [(Done, monitor), (Done, half_down), (HeldUp, last_ready)] {
        let mut wait = Timeline::new();
        wait.at(0, drain, vec![absent(WEB)]);
        assert_eq!(wait.at(10, drain, missing()).2, "wait");
        assert_eq!(
            wait.at(600, drain, missing()),
            (Phase::Uncordoned, 0, "wait")
        );
        assert_eq!(wait.at(1199, HeldUp, vec![failing()]).2, "wait");
        assert_eq!(wait.at(1200, HeldUp, vec![failing()]).2, "fail others");
    }
}

#[test]
fn leaving_pod_restarts_timer() {
    for drain in [Evicted, Terminating] {
        let mut wait = Timeline::new();
        wait.at(0, Done, vec![failing()]);
        assert_eq!(wait.at(500, drain, vec![]), (Phase::Evicting, 0, "proceed"));
    }
}

#[test]
fn only_earlier_node_holds_timer() {
    for (claimed, expected) in [(-1, "wait"), (1, "fail others")] {
        let mut wait = Timeline::new();
        wait.at(0, Done, vec![failing()]);
        wait.out_of_service = vec![Some(Time(at(claimed)))];
        assert_eq!(wait.at(TIMEOUT, Done, vec![failing()]).2, expected);
    }
}
