use api_types::nodeop::NodeOpSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::node_result::NodeResult;
use crate::testing::{at, upgrade};

fn status(yaml: &str) -> NodeOpUpgradeStatus {
    serde_saphyr::from_str(yaml).unwrap()
}

/// Returns a status with this phase, message, and reason of the Progressing condition.
fn at_phase(phase: &str, reason: &str, message: &str) -> NodeOpUpgradeStatus {
    let complete = if phase == "Completed" {
        "True"
    } else {
        "False"
    };
    let failed = if phase == "Failed" { "True" } else { "False" };
    status(&format!(
        "
phase: {phase}
message: {message}
conditions:
  - {{type: Complete, status: '{complete}', reason: {reason}, message: {message},
      lastTransitionTime: 2026-01-01T00:00:00Z}}
  - {{type: Failed, status: '{failed}', reason: {reason}, message: {message},
      lastTransitionTime: 2026-01-01T00:00:00Z}}
  - {{type: Progressing, status: 'True', reason: {reason}, message: {message},
      lastTransitionTime: 2026-01-01T00:00:00Z}}
"
    ))
}

#[test]
fn only_progress_writes_are_delayed() {
    let last_updated = Some(Time(at(0)));
    let before = NodeOpUpgradeStatus {
        last_updated,
        ..at_phase("Running", "Running", "one")
    };
    let progress = NodeOpUpgradeStatus {
        message: Some("two".to_owned()),
        ..before.clone()
    };
    let soon = at(0) + SignedDuration::from_millis(400);
    assert_eq!(write_after(&before, &before.clone(), soon), None);
    let delay = write_after(&before, &progress, soon);
    assert_eq!(delay, Some(SignedDuration::from_millis(1600)));
    let now = Some(SignedDuration::ZERO);
    assert_eq!(write_after(&before, &progress, at(2)), now);
    let set_back = write_after(&before, &progress, at(-5));
    assert_eq!(set_back, now, "the clock went back");
    for change in [
        at_phase("Completed", "Completed", "one"),
        at_phase("Failed", "NodeFailed", "one"),
        at_phase("Running", "Paused", "one"),
        NodeOpUpgradeStatus {
            observed_generation: Some(2),
            ..before.clone()
        },
    ] {
        assert_eq!(write_after(&before, &change, soon), now, "{change:?}");
    }
}

/// Each row contains the last entry of a node, the reason of its Event, and the label of its
/// metric.
const NODE_RESULTS: &str = "
- ['{phase: Completed, report: Upgraded v2}', NodeUpgraded, Upgraded]
- ['{phase: Completed, reason: Skipped, report: UpToDate v2}', NodeSkipped, Skipped]
- ['{phase: Completed, message: ''Skipped: said by a command''}', NodeUpgraded, Upgraded]
- ['{phase: Failed, reason: VerifyFailed, report: FellBack v1}', NodeFailed, Failed]
- ['{phase: Failed, message: x}', NodeFailed, Failed]
";

#[test]
fn node_results_have_events_and_metrics() {
    let table: Vec<(String, String, String)> = serde_saphyr::from_str(NODE_RESULTS).unwrap();
    for (after, event, result) in &table {
        let with_entry = |entry: &str| status(&format!("nodeStatuses: {{a: {entry}}}"));
        let found = reports(&with_entry("{phase: Running}"), &with_entry(after));
        assert_eq!(found.len(), 1, "{after}");
        let counted_as = found[0].result.unwrap();
        assert_eq!(
            [found[0].reason.clone(), format!("{counted_as:?}"),],
            [event.clone(), result.clone()],
            "{after}"
        );
        assert_eq!(found[0].warning, counted_as == NodeResult::Failed);
        assert_eq!(
            reports(&with_entry(after), &with_entry(after)),
            [],
            "it is reported once"
        );
    }
}

/// Each row contains the phase and reason before and after a change, and the reason of the Event
/// and whether it is a warning.
const CHANGES: &str = "
- [Pending, Pending, Running, Running, UpgradeStarted, false]
- [Running, Running, Completed, Completed, UpgradeCompleted, false]
- [Running, Running, Failed, NodeFailed, UpgradeFailed, true]
- [Pending, Pending, Failed, NodeOpNameTaken, UpgradeFailed, true]
- [Pending, Pending, Initializing, NodeOpControllerMissing, NodeOpControllerMissing, true]
- [Running, Running, Running, Paused, Paused, false]
- [Running, Running, Running, WindowClosed, WindowClosed, false]
- [Running, Running, Running, HealthCheck, HealthCheck, true]
- [Running, Running, Running, AddedLater, AddedLater, true]
- [Running, Running, Running, Running, null, false]
- [Running, Running, Running, Pending, null, false]
- [Running, Running, Running, DrainBlocked, null, false]
";

#[test]
fn upgrade_transitions_have_events() {
    type Row = (String, String, String, String, Option<String>, bool);
    let table: Vec<Row> = serde_saphyr::from_str(CHANGES).unwrap();
    for (phase, reason, new_phase, new_reason, event, warning) in table {
        let before = at_phase(&phase, &reason, "m");
        let found = reports(&before, &at_phase(&new_phase, &new_reason, "other"))
            .into_iter()
            .next();
        let reported = found.map(|report| (report.reason, report.warning));
        let expected = event.map(|event| (event, warning));
        assert_eq!(reported, expected, "{new_phase} {new_reason}");
    }
}

#[test]
fn blocker_is_reported_once() {
    let with_entry =
        |entry: &str| status(&format!("nodeStatuses: {{a: {{phase: Running, {entry}}}}}"));
    let drains = with_entry("step: Draining");
    for reason in [
        "ControlPlaneNodeLost",
        "ControlPlaneNotReady",
        "DrainBlocked",
        "ImagePullFailed",
        "NodeNotReady",
        "PodNotStarting",
        "PodNotTerminating",
        "PodRejected",
        "RequestRejected",
        "SidecarRunning",
    ] {
        let waits = with_entry(&format!("reason: {reason}, message: why"));
        let found = reports(&drains, &waits);
        let events: Vec<_> = found.iter().map(|one| (&*one.reason, &*one.note)).collect();
        assert_eq!(events, [(reason, "a: why")]);
        assert_eq!(reports(&waits, &waits), []);
        assert_eq!(reports(&waits, &drains), []);
    }
    assert_eq!(reports(&drains, &with_entry("reason: Draining")), []);
}

#[test]
fn node_warning_is_reported_once() {
    let with_entry = |entry: &str| status(&format!("nodeStatuses: {{a: {{{entry}}}}}"));
    let events = |before, after| -> Vec<_> {
        reports(before, after)
            .into_iter()
            .map(|one| (one.reason, one.warning, one.note))
            .collect()
    };
    let event = |reason: &str, warning, note: &str| (reason.to_owned(), warning, note.to_owned());
    let kept = "{reason: PodsKept, message: 1 Pod}";
    let forced = "{reason: RebootForced, message: reset}";
    let running = with_entry("phase: Running");
    let drained = with_entry(&format!("phase: Running, warnings: [{kept}]"));
    let done = with_entry(&format!("phase: Completed, warnings: [{kept}, {forced}]"));
    assert_eq!(
        events(&running, &drained),
        [event("PodsKept", false, "a: 1 Pod")]
    );
    let expected = [
        event("RebootForced", true, "a: reset"),
        event("NodeUpgraded", false, "a upgraded"),
    ];
    assert_eq!(events(&drained, &done), expected);
    assert_eq!(events(&done, &done), []);
}

#[test]
fn excluded_node_that_fails_is_counted_once() {
    let mut upgrade = upgrade("image: i");
    upgrade.status = Some(status("nodeStatuses: {a: {phase: Completed}}"));
    let mut node_op = NodeOp::new("to-v2", NodeOpSpec::default());
    node_op.spec.exclude_nodes = vec!["a".to_owned()];
    let reported = "{nodeStatuses: {a: {phase: Failed}}, summary: {total: 2, failed: 1}}";
    let status = mirror(
        &upgrade,
        &node_op,
        &serde_saphyr::from_str(reported).unwrap(),
    );
    assert_eq!(status.node_statuses["a"].phase, NodePhase::Failed);
    assert_eq!(status.summary.unwrap().done, "0/2");
}
