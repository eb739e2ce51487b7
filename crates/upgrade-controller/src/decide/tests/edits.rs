//! The edits that an administrator makes when a rollout is in trouble.

use api_types::nodeop::FIXED_FIELDS;

use super::intent::finished;
use super::rollback::OFF;
use super::*;

const REBOOTING: &str = "b: {phase: Running, step: Rebooting}";
const UNVERIFIED: &str = "a: {phase: Failed, reason: VerifyFailed, state: Unverified, message: m}";

fn assert_awaits_retry(fixture: &Fixture) {
    let message = fixture.status().message.as_deref().unwrap();
    assert!(message.contains("waits for a retry"), "{message}");
    assert_eq!(
        fixture.status().observed_generation,
        fixture.upgrade.metadata.generation
    );
}

#[test]
fn longer_reboot_timeout_reaches_rebooting_node() {
    for (other_edit, requests) in [
        ("", r#"{"rebootTimeoutSeconds":9000}"#),
        ("debug: true", r#"replaced, {"rebootTimeoutSeconds":9000}"#),
    ] {
        let mut fixture = Fixture::with_status("image: i", RUNNING, REBOOTING);
        fixture.edit(&format!(
            "image: i\nrebootTimeoutSeconds: 9000\n{other_edit}"
        ));
        assert_eq!(fixture.reconcile(), requests);
    }
}

#[test]
fn longer_drain_timeout_does_not_interrupt_drain() {
    let blocked = "a: {phase: Running, step: Draining, reason: DrainBlocked}";
    let mut fixture = Fixture::with_status("image: i", RUNNING, blocked);
    fixture.edit("image: i\ndrainOptions: {timeoutSeconds: 9000}");
    assert_eq!(
        fixture.reconcile(),
        r#"{"drainOptions":{"timeoutSeconds":9000}}"#
    );
    assert_eq!(fixture.status().history, []);
}

#[test]
fn debug_after_failure_waits_for_retry() {
    let mut fixture = finished("image: i", FAILED, UNVERIFIED);
    let before = fixture.status().clone();
    fixture.edit("image: i\ndebug: true");
    assert_eq!(fixture.reconcile(), "");
    assert_awaits_retry(&fixture);
    assert!(
        is_finished(&fixture.upgrade),
        "it would block other upgrades"
    );
    assert_eq!(
        status::reports(&before, fixture.status())[0].reason,
        "EditDeferred"
    );
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "delete rollback, delete, create");
    assert!(fixture.node_op.unwrap().spec.command[3].contains(r#""debug":true"#));
}

#[test]
fn in_place_edits_match_mutable_fields() {
    for field in [
        "drainOptions: {enabled: false}",
        "rebootTimeoutSeconds: 4000",
        "verifyTimeoutSeconds: 4000",
        "uncordonOnFailure: true",
        "beforeFirstNode: {cronJob: backup}",
        "afterLastNode: {cronJob: notify}",
        "resources: {limits: {memory: 1Gi}}",
        "preflightResources: {limits: {memory: 1Gi}}",
        "rebootResources: {limits: {memory: 1Gi}}",
        "imagePullSecrets: [{name: x}]",
        "fallbackAfterSeconds: 0",
        "debug: true",
    ] {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "");
        let before = json!(fixture.node_op.as_ref().unwrap().spec);
        fixture.edit(&format!("image: i\n{field}"));
        let wanted = json!(node_op(&fixture.upgrade, &BuildSettings::default()).spec);
        let is_accepted = FIXED_FIELDS.iter().all(|fixed| {
            let pointer = format!("/{}", fixed.replace('.', "/"));
            before.pointer(&pointer) == wanted.pointer(&pointer)
        });
        fixture.reconcile();
        let after = fixture.node_op.unwrap();
        assert_eq!(is_replaced(&after), !is_accepted, "{field}");
        // The reboot timeout stays too, because an armed watchdog keeps its delay.
        let expected = if is_accepted { wanted } else { before };
        assert_eq!(json!(after.spec), expected, "{field}");
    }
}

#[test]
fn correction_restarts_only_failure_before_command() {
    for field in [
        "allow: [KubernetesSkew]",
        "imagePullSecrets: [{name: x}]",
        "drainOptions: {force: true}",
    ] {
        for (nodes, requests) in [
            ("a: {phase: Failed, state: NotStarted}", "delete, create"),
            (UNVERIFIED, ""),
        ] {
            let mut fixture = finished(OFF, FAILED, nodes);
            fixture.edit(&format!("{OFF}\n{field}"));
            assert_eq!(fixture.reconcile(), requests, "{field} {nodes}");
        }
    }
}

/// `maxFailures` tolerates the failure, but further nodes would run with outdated settings.
#[test]
fn held_edit_starts_no_further_node() {
    let spec = "image: i\nmaxFailures: 2\nincludeNewNodes: true";
    let mut fixture = Fixture::with_status(spec, RUNNING, &format!("{UNVERIFIED}, {REBOOTING}"));
    fixture.edit(&format!("{spec}\ndebug: true"));
    let stop = r#"{"includeNewNodes":null,"maxFailures":null,"stopOnFailure":true}"#;
    assert_eq!(fixture.reconcile(), stop);
    assert_awaits_retry(&fixture);
    assert_eq!(fixture.state()[1], "Reconciling");
    fixture.edit(&format!("{spec}\ndebug: true\nrebootTimeoutSeconds: 9000"));
    assert_eq!(fixture.reconcile(), r#"{"rebootTimeoutSeconds":9000}"#);
    fixture.report(FAILED, &format!("{UNVERIFIED}, b: {{phase: Completed}}"));
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Stopped", "Stalled"]);
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(fixture.listed_nodes(), ["a", "b"]);
    assert!(!fixture.node_op.unwrap().spec.stops_on_failure());
}

#[test]
fn failure_outlasts_revert_and_node_op_deletion() {
    let mut reverted = Fixture::with_status(OFF, RUNNING, REBOOTING);
    reverted.edit(&format!("{OFF}\ndebug: true"));
    reverted.reconcile();
    reverted.edit(OFF);
    reverted.report(REPLACED, UNVERIFIED);
    let mut deleted = finished(OFF, FAILED, UNVERIFIED);
    deleted.node_op = None;
    deleted.edit(&format!("{OFF}\ndebug: true"));
    for fixture in [&mut reverted, &mut deleted] {
        assert_eq!(fixture.reconcile(), "");
        assert_awaits_retry(fixture);
        assert_eq!(fixture.status().history[0].result, UpgradeResult::Failed);
    }
}

/// A restart would delete the logs of the failed recovery NodeOp.
#[test]
fn failed_recovery_holds_edit() {
    let spec = "image: 'i:2'\nupgradeRecovery: true";
    for (state, end, requests) in [
        (FAILED, FAILED, ""),
        (RUNNING, REPLACED, "replaced recovery"),
    ] {
        let mut fixture = recovery::started(spec);
        fixture.report_recovery(state, UNVERIFIED);
        fixture.edit(&format!("{spec}\ndebug: true"));
        assert_eq!(fixture.reconcile(), requests);
        assert_eq!(fixture.report_recovery(end, UNVERIFIED), "");
        assert_awaits_retry(&fixture);
        assert_eq!(fixture.state(), ["RecoveryFailed", "Stalled"]);
    }
}

#[test]
fn degraded_cluster_is_retried_without_rollback() {
    let spec = "image: i\nrollbackOnFailure: true";
    let degraded = ["Failed", "ClusterDegraded"];
    let nodes = "a: {phase: Completed, rebootStatus: completed}";
    let mut fixture = Fixture::with_status(spec, degraded, nodes);
    let baseline = json!({"time": at(0), "lastReadyTime": at(0), "templates": "0123abcd:1",
        "nodes": 1, "compared": {"controlPlane": 0, "workers": 0}});
    let down = json!({"workloadsDown": ["Deployment shop/web"]});
    let mut rollout = down.clone();
    rollout["baseline"] = baseline;
    let reported = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    reported.rollout = serde_json::from_value(rollout).unwrap();
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["ClusterDegraded", "Stalled"]);
    assert_eq!(json!(fixture.status().rollout), down);

    fixture.retry("monday");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(json!(fixture.status().rollout), down);
}
