//! `spec.rollbackOnFailure`. The cluster model has the cases that need nodes.

use api_types::nodeop::{NodeOpSpec, NodeReason, should_retry};

use super::*;

pub(super) const SPEC: &str = "image: i";
pub(super) const OFF: &str = "image: i\nrollbackOnFailure: false";
const ON: &str = "image: i\nrollbackOnFailure: true";
/// Node `a` has the image and works. Node `b` has booted it and failed.
pub(super) const B_FAILED: &str = "a: {phase: Completed}, b: {phase: Failed, \
    reason: DaemonSetNotReady, state: Unverified, rebootStatus: completed, cordon: Operation, \
    internal: {failure: 'Not Ready: DaemonSet csi'}, \
    message: 'Not Ready: DaemonSet csi. Roll it back.'}";

impl Fixture {
    pub(super) fn report_rollback(&mut self, conditions: [&str; 2], nodes: &str) -> String {
        self.rollback_op.as_mut().unwrap().status = Some(Self::node_op_status(conditions, nodes));
        self.reconcile()
    }

    fn rollback_spec(&self) -> &NodeOpSpec {
        &self.rollback_op.as_ref().unwrap().spec
    }

    fn rollback_reason(&self, node: &str) -> Option<NodeReason> {
        self.status().rollback.as_ref().unwrap().nodes[node].reason
    }

    pub(super) fn message(&self) -> &str {
        self.status().message.as_deref().unwrap()
    }
}

/// Returns an upgrade whose attempt has failed with these nodes, before the controller has seen it.
pub(super) fn failed(spec: &str, nodes: &str) -> Fixture {
    let mut fixture = Fixture::with_status(spec, FAILED, nodes);
    let node_op = fixture.node_op.as_mut().unwrap();
    node_op.spec.advanced.agent_image = Some("agent:1".to_owned());
    fixture
}

/// Returns an upgrade that has failed on `b`, and whose rollback was just created.
pub(super) fn started(spec: &str) -> Fixture {
    let mut fixture = failed(spec, B_FAILED);
    assert_eq!(fixture.reconcile(), "create rollback");
    fixture
}

#[test]
fn default_follows_stop_at_first_failure() {
    for (field, expected) in [
        ("", "create rollback"),
        ("stopOnFailure: true", "create rollback"),
        ("maxFailures: 0", "create rollback"),
        ("stopOnFailure: false", ""),
        ("maxFailures: 1", ""),
        ("maxFailures: 1%", ""),
        ("rollbackOnFailure: false", ""),
    ] {
        let mut fixture = failed(&format!("image: i\n{field}"), B_FAILED);
        assert_eq!(fixture.reconcile(), expected, "{field}");
    }
}

#[test]
fn default_leaves_earlier_failure_alone() {
    for spec in [OFF, "image: i\nstopOnFailure: false"] {
        let mut fixture = failed(spec, B_FAILED);
        fixture.reconcile();
        fixture.edit(SPEC);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.status().rollback, None);
    }
}

#[test]
fn started_rollback_outlasts_its_default() {
    let mut fixture = started(SPEC);
    fixture.report_rollback(RUNNING, "b: {phase: Running, step: Draining}");
    fixture.edit("image: i\nstopOnFailure: false");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["RollingBack", "Reconciling"]);
}

#[test]
fn upgrade_finishes_as_failed_after_rollback() {
    let mut fixture = started(SPEC);
    assert_eq!(fixture.rollback_spec().include_nodes, ["b"]);
    assert_eq!(fixture.rollback_spec().image.as_deref(), Some("agent:1"));
    assert_eq!(fixture.state(), ["RollingBack", "Reconciling"]);
    assert!(!conditions::is_true(&fixture.status().conditions, "Failed"));

    assert_eq!(
        fixture.report_rollback(COMPLETED, "b: {phase: Completed}"),
        ""
    );
    assert_eq!(fixture.state(), ["RolledBack", "Stalled"]);
    let status = fixture.status();
    assert_eq!(status.phase, Some(UpgradePhase::Failed));
    let ready = conditions::find(&status.conditions, "Ready").unwrap();
    assert_eq!(ready.reason, "DaemonSetNotReady");
    assert!(status.is_rolled_back("b") && !status.is_rolled_back("a"));
    assert_eq!(status.history[0].result, UpgradeResult::Failed);
    assert_eq!(status.history[0].rolled_back_nodes, ["b"]);
    let entry = &status.node_statuses["b"];
    assert_eq!(entry.cordon, None);
    assert!(!entry.message.as_ref().unwrap().contains("Roll it back"));
}

// The guide tells scripts to wait for this field.
#[test]
fn completion_time_is_end_of_rollback() {
    let mut fixture = started(SPEC);
    assert_eq!(fixture.status().completion_time, None);
    fixture.second = 100;
    fixture.report_rollback(COMPLETED, "b: {phase: Completed}");
    fixture.second = 200;
    fixture.reconcile();
    assert_eq!(fixture.status().completion_time, Some(Time(at(100))));
}

// Another node may be in progress for a long time after the failure.
#[test]
fn coming_rollback_replaces_advice() {
    let nodes = format!("{B_FAILED}, c: {{phase: Running}}");
    for (spec, advice) in [
        (OFF, "Roll it back."),
        (
            SPEC,
            "The node is rolled back once no other node is in progress.",
        ),
    ] {
        let mut fixture = Fixture::with_status(spec, RUNNING, &nodes);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(
            fixture.status().node_statuses["b"].message,
            Some(format!("Not Ready: DaemonSet csi. {advice}"))
        );
    }
}

#[test]
fn fallback_is_not_described_as_further_rollback() {
    let nodes = "b: {phase: Failed, reason: VerifyFailed, report: FellBack v1, state: Unverified, \
        rebootStatus: completed, internal: {failure: 'The node is back on v1.'}}";
    let mut fixture = failed(SPEC, nodes);
    assert_eq!(fixture.reconcile(), "create rollback");
    let message = |fixture: &Fixture| fixture.status().node_statuses["b"].message.clone().unwrap();
    assert_eq!(
        message(&fixture),
        "The node is back on v1. The rollback verifies the node's fallback, and makes it permanent."
    );
    fixture.report_rollback(COMPLETED, "b: {phase: Completed}");
    assert!(message(&fixture).contains("on v1. The node's fallback is verified and permanent."));
}

#[test]
fn workload_that_stays_short_is_named() {
    let mut fixture = started(SPEC);
    let warning = "{reason: WorkloadsNotReady, message: Deployment web has no Ready Pod.}";
    fixture.report_rollback(
        COMPLETED,
        &format!("b: {{phase: Completed, warnings: [{warning}]}}"),
    );
    let expected = "b. The damage is not over. Deployment web has no Ready Pod. a keeps the \
        image, and the next upgrade makes it the previous one. To roll it back first, run \
        `kubectl kairos rollback a`. If the workload has a problem of its own, repair it and \
        retry. Otherwise, set spec.image";
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
    assert!(fixture.status().is_rolled_back("b"));
    assert!(
        fixture.message().contains(expected),
        "{}",
        fixture.message()
    );
}

#[test]
fn rollback_names_request_of_upgrade() {
    let fixture = started(SPEC);
    let installs = &fixture.node_op.as_ref().unwrap().spec.command[3];
    let (_, request) = fixture.rollback_spec().command[3].split_once('=').unwrap();
    assert!(
        installs.contains(&format!(r#""requestId":"{request}""#)),
        "{installs}"
    );
}

// A node that a retry only verifies again still has the image of this request.
#[test]
fn request_changes_with_image_but_not_retry() {
    let request = |fixture: &Fixture| {
        let options = fixture.node_op.as_ref().unwrap().spec.command[3].clone();
        options.split_once("requestId").unwrap().1.to_owned()
    };
    let mut fixture = failed(OFF, B_FAILED);
    fixture.reconcile();
    let first = request(&fixture);
    fixture.second = 100;
    fixture.retry("1");
    fixture.reconcile();
    assert_eq!(request(&fixture), first);
    fixture.edit("image: other");
    fixture.reconcile();
    assert_ne!(request(&fixture), first);
}

#[test]
fn node_that_has_not_booted_image_is_left_alone() {
    for entry in [
        "reason: DrainTimedOut, state: Unchanged, rebootStatus: cancelled",
        "reason: CommandFailed, state: Changed, rebootStatus: cancelled",
        "reason: RebootTimedOut, state: NotRebooted, rebootStatus: pending",
        "reason: RebootTimedOut, state: Down, rebootStatus: pending",
        "reason: NodeReplaced, state: Unverified, rebootStatus: completed",
    ] {
        let mut fixture = failed(SPEC, &format!("b: {{phase: Failed, {entry}}}"));
        assert_eq!(fixture.reconcile(), "", "{entry}");
        assert_eq!(fixture.state(), ["NodeFailed", "Stalled"]);
    }
}

#[test]
fn windows_checks_and_jobs_are_not_passed_on() {
    let fixture = started(&format!(
        "{SPEC}\nmaintenanceWindows: [{{schedule: '0 22 * * *', duration: 2h}}]\n\
         healthChecks: [{{apiVersion: v1, kind: Pod, expression: 'true'}}]\n\
         beforeFirstNode: {{cronJob: backup}}\nafterLastNode: {{cronJob: notify}}\n\
         minReadySeconds: 600\nincludeNewNodes: true"
    ));
    assert_eq!(
        fixture.rollback_spec().rollout,
        api_types::rollout::Rollout::default()
    );
}

#[test]
fn pause_reaches_rollback_and_shows() {
    let mut fixture = started(SPEC);
    fixture.edit(&format!("{SPEC}\npaused: true"));
    assert_eq!(fixture.reconcile(), r#"{"paused":true} rollback"#);
    fixture.report_rollback(["", "Paused"], "");
    assert_eq!(fixture.state(), ["Paused", "Reconciling"]);
}

#[test]
fn failed_rollback_is_not_repeated() {
    let mut fixture = started(SPEC);
    let entry = "b: {phase: Failed, reason: DrainTimedOut, message: A PDB blocks the drain.}";
    assert_eq!(fixture.report_rollback(FAILED, entry), "");
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
    for cause in [
        "DaemonSet csi",
        "A PDB blocks the drain.",
        "kairos rollback b",
    ] {
        assert!(fixture.message().contains(cause), "{}", fixture.message());
    }
    fixture.rollback_op = None;
    assert_eq!(fixture.reconcile(), "");
}

#[test]
fn deleted_rollback_is_not_created_again() {
    let mut fixture = started(SPEC);
    fixture.rollback_op = None;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
}

#[test]
fn rejected_rollback_needs_attention() {
    let mut fixture = failed(SPEC, B_FAILED);
    fixture.rejection = Some("denied");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["NodeOpRejected", "Reconciling"]);
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), "create rollback");
}

#[test]
fn late_field_rolls_back_unless_obsolete() {
    let later = || {
        let mut other = precedence::other("later", "image: v3", 50);
        other.status = fixture_status(COMPLETED);
        other
    };
    for (covered_by, others, expected) in [
        (None, vec![], "create rollback"),
        (Some("shop/later".to_owned()), vec![], ""),
        (None, vec![later()], ""),
    ] {
        let mut fixture = failed(OFF, B_FAILED);
        fixture.reconcile();
        fixture.upgrade.status.as_mut().unwrap().covered_by = covered_by;
        fixture.others = others;
        fixture.edit(ON);
        assert_eq!(fixture.reconcile(), expected);
    }
}

fn fixture_status(conditions: [&str; 2]) -> Option<NodeOpUpgradeStatus> {
    let mut fixture = Fixture::with_status("image: v3", conditions, "a: {phase: Completed}");
    fixture.second = 50;
    fixture.reconcile();
    let mut status = fixture.upgrade.status?;
    status.accepted.as_mut()?.requested_at = Some(Time(at(50)));
    Some(status)
}

// The later upgrade is waiting for this one. If it went first, the image that has failed would
// become the previous image of the node.
#[test]
fn fresh_failure_rolls_back_despite_later_upgrade() {
    let mut fixture = failed(SPEC, B_FAILED);
    fixture.others = vec![precedence::other("later", "image: v3", 50)];
    assert_eq!(fixture.reconcile(), "create rollback");
}

#[test]
fn waiting_rollback_blocks_no_other_upgrade() {
    let mut rolling_back = started(SPEC).upgrade;
    rolling_back.metadata.name = Some("earlier".to_owned());
    rolling_back.metadata.uid = Some("earlier".to_owned());
    let mut fixture = Fixture::new("image: v3");
    fixture.others = vec![rolling_back];
    assert_eq!(fixture.reconcile(), "create");
}

#[test]
fn held_edit_does_not_stop_rollback() {
    let mut fixture = failed(OFF, B_FAILED);
    fixture.reconcile();
    fixture.edit(&format!("{ON}\ndebug: true"));
    assert_eq!(fixture.reconcile(), "create rollback");
    assert!(fixture.message().contains("waits for a retry"));
}

// The new image may wait a week for its window, and would make the bad image the previous one.
#[test]
fn new_image_waits_for_whole_rollback() {
    let mut fixture = started(SPEC);
    fixture.edit("image: fixed");
    for step in ["Preflight", "Draining", "AwaitingReboot", "Verifying"] {
        let entry = format!("b: {{phase: Running, step: {step}}}");
        assert_eq!(fixture.report_rollback(RUNNING, &entry), "", "{step}");
        assert_eq!(fixture.state(), ["Replaced", "Reconciling"]);
    }
    assert_eq!(
        fixture.report_rollback(COMPLETED, "b: {phase: Completed}"),
        "delete rollback, delete, create"
    );
    let status = fixture.status();
    assert_eq!(status.rollback, None);
    assert_eq!(status.history[0].rolled_back_nodes, ["b"]);
}

#[test]
fn stopped_rollback_finishes_its_reboot() {
    let mut fixture = started(SPEC);
    fixture.report_rollback(RUNNING, "b: {phase: Running, step: AwaitingReboot}");
    fixture.edit("image: fixed\nrollbackOnFailure: false");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Replaced", "Reconciling"]);
    let verifying = "b: {phase: Running, step: Verifying}";
    assert_eq!(
        fixture.report_rollback(RUNNING, verifying),
        "replaced rollback"
    );
    assert_eq!(
        fixture.report_rollback(COMPLETED, "b: {phase: Completed}"),
        "delete rollback, delete, create"
    );
    let status = fixture.status();
    assert_eq!(status.rollback, None);
    assert_eq!(status.history[0].rolled_back_nodes, ["b"]);
}

#[test]
fn retry_stops_rollback_that_still_drains() {
    let mut fixture = started(SPEC);
    fixture.report_rollback(RUNNING, "b: {phase: Running, step: Draining}");
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "replaced rollback");
    let stopped = "b: {phase: Failed, reason: Replaced}";
    assert_eq!(
        fixture.report_rollback(REPLACED, stopped),
        "delete rollback, delete, create"
    );
}

#[test]
fn false_stops_rollback() {
    let mut fixture = started(SPEC);
    fixture.report_rollback(RUNNING, "b: {phase: Running, step: Draining}");
    fixture.edit(OFF);
    assert_eq!(fixture.reconcile(), "replaced rollback");
    fixture.report_rollback(REPLACED, "b: {phase: Failed, reason: Replaced}");
    assert_eq!(fixture.rollback_reason("b"), Some(NodeReason::Skipped));
    assert_eq!(fixture.status().phase, Some(UpgradePhase::Failed));
}

#[test]
fn deletion_of_upgrade_deletes_rollback() {
    let mut fixture = started(SPEC);
    fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
    assert_eq!(fixture.reconcile(), "delete, delete rollback");
}

#[test]
fn restored_upgrade_rolls_nothing_back() {
    let mut fixture = started(SPEC);
    let patch = record_end(&fixture.upgrade).unwrap();
    let mut restored = json!(fixture.upgrade);
    fake_apiserver::merge(&mut restored, &patch);
    fixture.upgrade = serde_json::from_value(restored).unwrap();
    fixture.upgrade.status = None;
    (fixture.node_op, fixture.rollback_op) = (None, None);
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Restored", "Stalled"]);
}

#[test]
fn finished_upgrade_follows_fallback() {
    let entry = |phase: &str, message: &str| {
        format!(
            "b: {{phase: Failed, reason: VerifyFailed, state: Unverified, message: {message}, \
             fallback: {{phase: {phase}}}}}"
        )
    };
    let mut fixture = failed(OFF, &entry("Pending", "m"));
    fixture.reconcile();
    fixture.report(FAILED, &entry("Completed", "It has fallen back."));
    let reported = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    reported.message = Some("b: It has fallen back.".to_owned());
    fixture.reconcile();
    assert!(fixture.status().node_statuses["b"].has_fallen_back());
    let entry = &fixture.status().node_statuses["b"];
    assert_eq!(entry.message.as_deref(), Some("It has fallen back."));
    assert_eq!(fixture.message(), "b: It has fallen back.");
}

#[test]
fn conditions_explain_held_edit_after_fallback() {
    let entry = |phase: &str| {
        format!(
            "b: {{phase: Failed, state: Unverified, message: Fallback {phase}, \
             fallback: {{phase: {phase}}}}}"
        )
    };
    let mut fixture = failed(OFF, &entry("Pending"));
    fixture.reconcile();
    fixture.edit("image: i\ndebug: true");
    fixture.reconcile();
    fixture.report(FAILED, &entry("Completed"));
    fixture.reconcile();
    let ready = conditions::find(&fixture.status().conditions, "Ready").unwrap();
    for part in ["waits for a retry", "Fallback Completed"] {
        assert!(ready.message.contains(part), "{}", ready.message);
    }
}

#[test]
fn rollback_that_has_rebooted_is_not_advised_again() {
    for (entry, is_rolled_back) in [
        ("reason: WorkloadsNotReady, state: Unverified", true),
        ("reason: VerifyFailed, state: Unverified", false),
        ("reason: RebootTimedOut, state: Down", false),
    ] {
        let mut fixture = started(SPEC);
        fixture.report_rollback(
            FAILED,
            &format!("b: {{phase: Failed, {entry}, message: WHY.}}"),
        );
        assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
        assert_eq!(fixture.status().is_rolled_back("b"), is_rolled_back);
        let message = fixture.message();
        assert!(
            message.contains("WHY.") && !message.contains("kairos rollback b"),
            "{message}"
        );
    }
}

#[test]
fn message_names_files_that_were_taken_back() {
    let mut fixture = failed(SPEC, B_FAILED);
    fixture.reconcile();
    let files = "warnings: [{reason: CommandWarning, message: 2 files were moved.}]";
    fixture.report_rollback(COMPLETED, &format!("b: {{phase: Completed, {files}}}"));
    let message = fixture.status().node_statuses["b"].message.clone().unwrap();
    assert!(message.contains(" 2 files were moved. "), "{message}");
    assert!(!fixture.message().contains("The damage is not over"));
}

#[test]
fn pull_failure_keeps_its_advice() {
    let nodes = B_FAILED.replace("internal: {", "internal: {podLacksImage: true, ");
    let mut fixture = failed(SPEC, &nodes);
    fixture.reconcile();
    fixture.report_rollback(COMPLETED, "b: {phase: Completed, report: RolledBack v1}");
    let advice = "Retry when the Pod's image can be pulled.";
    assert!(fixture.message().contains(advice), "{}", fixture.message());
    assert!(fixture.message().contains("a keeps the image. Retry"));
    let message = fixture.status().node_statuses["b"]
        .message
        .as_ref()
        .unwrap();
    assert!(
        message.contains(&format!("It runs v1. {advice}")),
        "{message}"
    );
}

#[test]
fn late_node_changes_message_and_starts_no_rollback() {
    let down = "b: {phase: Failed, reason: RebootTimedOut, state: Down";
    let mut fixture = failed(SPEC, &format!("{down}, message: It is down.}}"));
    fixture.reconcile();
    let returned = format!("{down}, message: It is back., internal: {{hasReturned: true}}}}");
    fixture.report(FAILED, &returned);
    assert_eq!(fixture.reconcile(), "");
    let entry = &fixture.status().node_statuses["b"];
    assert_eq!(entry.message.as_deref(), Some("It is back."));
}

#[test]
fn rollback_by_hand_reaches_status() {
    let mut fixture = failed(OFF, B_FAILED);
    fixture.reconcile();
    let left = B_FAILED
        .replace("internal: {", "internal: {hasLeftImage: true, ")
        .replace("Roll it back.", "It is back.");
    fixture.report(FAILED, &left);
    assert_eq!(fixture.reconcile(), "");
    let nodes = &fixture.status().node_statuses;
    assert!(
        nodes["b"]
            .message
            .as_ref()
            .unwrap()
            .ends_with("It is back.")
    );
    assert!(!should_retry(nodes, None));
}

/// Returns an upgrade that has completed with `i` and with `bad`, and fails on its return to `i`.
fn failed_revert(nodes: &str) -> Fixture {
    let mut fixture = intent::finished(SPEC, COMPLETED, "a: {phase: Completed}");
    for (spec, end, nodes) in [
        ("image: bad", COMPLETED, "a: {phase: Completed}"),
        (SPEC, FAILED, nodes),
    ] {
        fixture.reconcile();
        fixture.edit(spec);
        fixture.reconcile();
        fixture.report(end, nodes);
    }
    let node_op = fixture.node_op.as_mut().unwrap();
    node_op.spec.advanced.agent_image = Some("agent:1".to_owned());
    fixture
}

#[test]
fn revert_is_not_undone_for_workloads() {
    let mut fixture = failed_revert(B_FAILED);
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
    assert!(
        fixture
            .message()
            .contains("the image that you have reverted")
    );
}

#[test]
fn revert_follows_rollback_on_unverified_node() {
    let unverified = "c: {phase: Failed, reason: VerifyFailed, state: Unverified}";
    let mut fixture = failed_revert(&format!("{B_FAILED}, {unverified}"));
    assert_eq!(fixture.reconcile(), "create rollback");
    assert_eq!(fixture.rollback_spec().include_nodes, ["c"]);
    fixture.report_rollback(RUNNING, "c: {phase: Running}");
    assert_eq!(fixture.rollback_reason("b"), Some(NodeReason::Skipped));
    assert!(fixture.message().contains("Rolling back c."));
}
