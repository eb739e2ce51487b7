use serde_json::json;

use super::*;
use crate::testing::{as_read, at};
use crate::wait::testing::*;

const DNS: &str = "Deployment kube-system/coredns";
const NETWORK: &str = "DaemonSet kube-system/cilium";

fn worker() -> Situation<'static> {
    Situation {
        capacity: Capacity::Complete,
        is_slower_node_away: false,
        has_addons: false,
        has_kept_resources: false,
        next_repair: None,
        min_ready: SignedDuration::ZERO,
        time_in_step: SignedDuration::ZERO,
        observed_soak_seconds: 0,
        now: at(0),
    }
}

/// A wait, and what the reconciles around it do with its timer and its soak.
struct Timeline {
    wait: Wait,
    situation: Situation<'static>,
    /// The second of the last reconcile, if the node has waited since.
    waiting_since: Option<i64>,
}

impl Timeline {
    fn new(situation: Situation<'static>) -> Self {
        Self {
            wait: Wait {
                state: WorkloadWait::default(),
                timer: timer_at(0),
                soak_start: None,
            },
            situation,
            waiting_since: None,
        }
    }

    /// Reconciles at this second, and returns the phase, the timer and the action.
    fn at(&mut self, second: i64, missing: Vec<MissingReplicas>) -> (Phase, i64, &'static str) {
        if let Some(since) = self.waiting_since {
            self.wait.timer.add(second - since);
        }
        let situation = Situation {
            time_in_step: SignedDuration::from_secs(second),
            observed_soak_seconds: self.wait.soak_duration(at(second)).as_secs(),
            now: at(second),
            ..self.situation
        };
        assert!(self.wait.needs_counts(situation.now), "{second}");
        let mut counts = counts(missing, |missing| self.wait.matters(missing, &situation));
        counts
            .runs
            .add(&as_read(&json!({"metadata": {"uid": "1"}})));
        let action;
        (self.wait, action) = self.wait.clone().next(&counts, &situation);
        if matches!(action, WorkloadAction::Returned | WorkloadAction::Watch) {
            self.wait.soak_start.get_or_insert(at(second));
        }
        let action = match action {
            WorkloadAction::Wait(_) => "wait",
            WorkloadAction::Returned => "returned",
            WorkloadAction::Watch => "watch",
            WorkloadAction::RepairFirst(_) => "repair",
            WorkloadAction::FailThisNode(_) => "fail",
            WorkloadAction::FailUpgradedNodes => "fail others",
            WorkloadAction::Excuse(_) => "excuse",
            WorkloadAction::Warn => "warn",
        };
        self.waiting_since = (action == "wait").then_some(second);
        (
            self.wait.state.phase,
            self.wait.timer.elapsed_seconds,
            action,
        )
    }
}

fn starting() -> MissingReplicas {
    unready(DATABASE, Location::ThisNode)
}

fn restarted() -> MissingReplicas {
    let mut missing = starting();
    missing.pods.has_restarted = true;
    missing
}

#[test]
fn documented_timeline_holds() {
    use Phase::{Returning, Watching};
    let mut wait = Timeline::new(Situation {
        min_ready: SignedDuration::from_secs(120),
        ..worker()
    });
    assert_eq!(wait.at(0, vec![starting()]), (Returning, 0, "wait"));
    assert_eq!(wait.at(40, vec![]), (Watching, 40, "returned"));
    assert_eq!(wait.at(100, vec![restarted()]), (Watching, 100, "wait"));
    assert_eq!(wait.at(110, vec![]), (Watching, 110, "watch"));
    assert_eq!(wait.at(170, vec![]), (Watching, 0, "watch"));
    assert_eq!(wait.wait.state.next_check_time, Some(Time(at(230))));
    assert_eq!(wait.at(230, vec![]), (Watching, 0, "watch"));
    assert_eq!(wait.wait.state.next_check_time, None);
}

#[test]
fn timeout_fails_node_with_broken_pod() {
    let server = Situation {
        has_addons: true,
        ..worker()
    };
    let repair = Situation {
        next_repair: Some("b"),
        ..worker()
    };
    let with = |capacity| Situation {
        capacity,
        ..worker()
    };
    let no_node = || unready(WEB, Location::NoNode);
    let cases = [
        (worker(), absent(NETWORK), "fail"),
        (worker(), absent(WEB), "warn"),
        (worker(), unready(WEB, Location::ThisNode), "fail"),
        (worker(), unready(WEB, upgraded()), "fail others"),
        (worker(), unready(WEB, Location::OtherNode), "warn"),
        (worker(), unready(WEB, Location::SoakingNode), "wait"),
        (worker(), no_node(), "fail"),
        (with(Capacity::NodeInProgress), no_node(), "wait"),
        (with(Capacity::Reduced), no_node(), "warn"),
        (worker(), unready(DNS, Location::OtherNode), "warn"),
        (server, unready(DNS, Location::OtherNode), "fail"),
        (server, unready(DNS, Location::DisruptedNode), "warn"),
        (server, unready(DNS, Location::UnavailableNode), "warn"),
        (server, unready(WEB, Location::OtherNode), "warn"),
        (repair, unready(WEB, Location::ThisNode), "repair"),
        (repair, absent(NETWORK), "fail"),
    ];
    for (row, (situation, missing, expected)) in cases.into_iter().enumerate() {
        let mut wait = Timeline::new(situation);
        wait.wait.timer = timer_at(TIMEOUT);
        let (_, elapsed, action) = wait.at(TIMEOUT, vec![missing]);
        assert_eq!(action, expected, "{row}");
        assert_eq!(elapsed == 0, !["fail", "repair"].contains(&action), "{row}");
    }
}

#[test]
fn later_soak_phases_wait_for_fewer_pods() {
    for (phase, expected) in [
        (Phase::Returning, ["wait", "wait", "wait"]),
        (Phase::Watching, ["wait", "wait", "watch"]),
        (Phase::WatchingOwnPods, ["wait", "watch", "watch"]),
    ] {
        let actions = [Location::ThisNode, upgraded(), Location::OtherNode].map(|location| {
            let mut wait = Timeline::new(worker());
            wait.wait.state.phase = phase;
            wait.at(0, vec![unready(WEB, location)]).2
        });
        assert_eq!(actions, expected, "{phase:?}");
    }
}

#[test]
fn slower_node_holds_timer_except_for_daemon_sets() {
    for (name, expected) in [(DATABASE, "wait"), (NETWORK, "fail")] {
        let mut wait = Timeline::new(Situation {
            is_slower_node_away: true,
            ..worker()
        });
        let missing = || vec![unready(name, Location::ThisNode)];
        wait.at(0, missing());
        assert_eq!(wait.at(TIMEOUT, missing()).2, expected);
    }
}
