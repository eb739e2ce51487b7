use serde_json::json;

use super::*;
use crate::testing::{as_read, at};
use crate::workloads::counts::PodCounts;
use crate::workloads::pods::Runs;
use crate::workloads::record::RecordedWorkloads;

const WEB: &str = "Deployment shop/web";
const DATABASE: &str = "StatefulSet shop/db";
const MONITOR: &str = "Deployment rook-ceph/rook-ceph-mon-a";
const DNS: &str = "Deployment kube-system/coredns";
const NETWORK: &str = "DaemonSet kube-system/cilium";

fn workload(name: &str) -> Workload {
    name.to_owned().try_into().unwrap()
}

fn upgraded() -> Location {
    Location::UpgradedNode("a".to_owned())
}

/// Returns a workload of one replica, which has no Pod.
fn absent(name: &str) -> MissingReplicas {
    MissingReplicas {
        workload: workload(name),
        expected: 1,
        pods: PodCounts::default(),
    }
}

/// Returns a workload of one replica, whose Pod is not Ready at this location.
fn unready(name: &str, location: Location) -> MissingReplicas {
    let mut missing = absent(name);
    let pod = as_read(&json!({"metadata": {"name": "pod"}}));
    missing.pods.add(
        &pod,
        location,
        &RecordedWorkloads::default(),
        &Runs::default(),
        at(0),
    );
    missing
}

fn with_ready_pod_here(mut missing: MissingReplicas) -> MissingReplicas {
    missing.expected += 1;
    missing.pods.ready += 1;
    missing.pods.ready_here += 1;
    missing
}

fn before_command(
    phase: WorkloadPhase,
    mut missing_replicas: Vec<MissingReplicas>,
    deadline: Deadline,
) -> &'static str {
    let situation = BeforeCommand {
        phase,
        protected: &[workload(MONITOR)].into(),
        next_repair: None,
    };
    missing_replicas.retain(|missing| situation.matters(missing));
    let counts = WorkloadCounts {
        missing_replicas,
        ..WorkloadCounts::default()
    };
    match situation.evaluate(&counts, deadline) {
        DrainVerdict::Proceed => "proceed",
        DrainVerdict::AwaitScheduling(_) => "schedule",
        DrainVerdict::AwaitReady(_) => "wait",
        DrainVerdict::RepairFirst(_) => "repair",
        DrainVerdict::FailUpgradedNodes(_) => "fail others",
    }
}

#[test]
fn drain_awaits_only_replacements_on_upgraded_nodes() {
    use WorkloadPhase::{Evicting, Scheduling, Starting};
    let failing = || unready(WEB, upgraded());
    let outage = || unready(DATABASE, Location::NoNode);
    let last_ready = || with_ready_pod_here(failing());
    for (deadline, if_awaited) in [(Deadline::Ahead, "wait"), (Deadline::Passed, "fail others")] {
        let cases = [
            (Scheduling, vec![], "proceed"),
            (Scheduling, vec![absent(WEB)], "schedule"),
            (Scheduling, vec![failing(), outage()], "schedule"),
            (Scheduling, vec![failing()], if_awaited),
            (Starting, vec![absent(WEB)], "proceed"),
            (Starting, vec![unready(WEB, Location::OtherNode)], "proceed"),
            (Starting, vec![failing()], if_awaited),
            (Starting, vec![failing(), outage()], "proceed"),
            (
                Starting,
                vec![failing(), unready(MONITOR, Location::NoNode)],
                if_awaited,
            ),
            (
                Starting,
                vec![failing(), with_ready_pod_here(outage())],
                if_awaited,
            ),
            (Evicting, vec![failing()], if_awaited),
            (Evicting, vec![failing(), outage()], "proceed"),
            (Evicting, vec![last_ready(), outage()], if_awaited),
        ];
        for (row, (phase, missing_replicas, expected)) in cases.into_iter().enumerate() {
            assert_eq!(
                before_command(phase, missing_replicas, deadline),
                expected,
                "{row}"
            );
        }
    }
}

const WORKER: AfterReboot<'static> = AfterReboot {
    phase: WorkloadPhase::Returning,
    capacity: Capacity::Complete,
    waits_for_addons: false,
    next_repair: None,
};

fn after_reboot(
    situation: AfterReboot<'_>,
    missing: MissingReplicas,
    deadline: Deadline,
) -> &'static str {
    let mut missing_replicas = vec![missing];
    missing_replicas.retain(|missing| situation.matters(missing));
    match situation.evaluate(&missing_replicas, deadline) {
        SoakVerdict::Back => "back",
        SoakVerdict::Wait(_) => "wait",
        SoakVerdict::WaitForOtherNode(_) => "wait again",
        SoakVerdict::RepairFirst(_) => "repair",
        SoakVerdict::FailThisNode(_) => "fail",
        SoakVerdict::FailUpgradedNodes => "fail others",
        SoakVerdict::Warn => "warn",
    }
}

#[test]
fn timeout_fails_node_with_broken_pod() {
    let server = AfterReboot {
        waits_for_addons: true,
        ..WORKER
    };
    let repair = AfterReboot {
        next_repair: Some("b"),
        ..WORKER
    };
    let with = |capacity| AfterReboot { capacity, ..WORKER };
    let no_node = || unready(WEB, Location::NoNode);
    let cases = [
        (WORKER, absent(NETWORK), "fail"),
        (WORKER, absent(WEB), "warn"),
        (WORKER, unready(WEB, Location::ThisNode), "fail"),
        (WORKER, unready(WEB, upgraded()), "fail others"),
        (WORKER, unready(WEB, Location::OtherNode), "warn"),
        (WORKER, no_node(), "fail"),
        (with(Capacity::NodeInProgress), no_node(), "wait again"),
        (with(Capacity::Reduced), no_node(), "warn"),
        (WORKER, unready(DNS, Location::OtherNode), "warn"),
        (server, unready(DNS, Location::OtherNode), "fail"),
        (server, unready(DNS, Location::UnavailableNode), "warn"),
        (server, unready(WEB, Location::OtherNode), "warn"),
        (repair, unready(WEB, Location::ThisNode), "repair"),
        (repair, absent(NETWORK), "fail"),
    ];
    for (row, (situation, missing, expected)) in cases.into_iter().enumerate() {
        assert_eq!(
            after_reboot(situation, missing, Deadline::Passed),
            expected,
            "{row}"
        );
    }
}

#[test]
fn later_soak_phases_wait_for_fewer_pods() {
    for (phase, expected) in [
        (WorkloadPhase::Returning, ["wait", "wait", "wait"]),
        (WorkloadPhase::Watching, ["wait", "wait", "back"]),
        (WorkloadPhase::WatchingOwnPods, ["wait", "back", "back"]),
    ] {
        let situation = AfterReboot { phase, ..WORKER };
        let verdicts = [Location::ThisNode, upgraded(), Location::OtherNode]
            .map(|location| after_reboot(situation, unready(WEB, location), Deadline::Ahead));
        assert_eq!(verdicts, expected, "{phase:?}");
    }
}
