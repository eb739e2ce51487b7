//! Upgrades of both systems.

use api_types::nodeop::NodeOpSpec;

use super::*;

const BOTH: &str = "image: 'i:2'\nupgradeRecovery: true";
const NODES: &str = "a: {phase: Completed, internal: {nodeUID: a-1}}, \
    b: {phase: Completed, reason: Skipped, report: UpToDate v2}, \
    c: {phase: Completed, reason: Skipped, report: NewerVersion v3}";

impl Fixture {
    pub(super) fn report_recovery(&mut self, conditions: [&str; 2], nodes: &str) -> String {
        self.recovery_op.as_mut().unwrap().status = Some(Self::node_op_status(conditions, nodes));
        self.reconcile()
    }

    fn recovery_spec(&self) -> &NodeOpSpec {
        &self.recovery_op.as_ref().unwrap().spec
    }
}

/// Returns an upgrade whose active systems are done, and whose second NodeOp was just created.
pub(super) fn started(spec: &str) -> Fixture {
    let mut fixture = Fixture::with_status(spec, COMPLETED, NODES);
    let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    status.image = serde_json::from_value(json!({"name": "i:2", "digest": "sha256:a"})).unwrap();
    assert_eq!(fixture.reconcile(), "create recovery");
    fixture
}

#[test]
fn recovery_waits_for_all_active_systems() {
    for state in [RUNNING, FAILED] {
        let mut fixture = Fixture::with_status(BOTH, state, ONE_DONE_ONE_FAILED);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.status().recovery, None);
    }
}

#[test]
fn upgrade_completes_only_after_recovery() {
    let mut fixture = started(&format!("{BOTH}\nbeforeFirstNode: {{cronJob: backup}}"));
    let spec = fixture.recovery_spec();
    assert_eq!(spec.include_nodes, ["a", "b"]);
    assert_eq!(spec.image.as_deref(), Some("i:2@sha256:a"));
    assert!(!spec.disrupts() && spec.rollout.before_first_node.is_none());
    assert!(spec.command[3].contains("RecoveryAfterActive"));
    assert_eq!(fixture.state(), ["UpgradingRecovery", "Reconciling"]);
    assert_eq!(fixture.status().phase, Some(UpgradePhase::Running));
    assert_eq!(fixture.status().history, []);

    // Node b no longer exists.
    assert_eq!(
        fixture.report_recovery(COMPLETED, "a: {phase: Completed}"),
        ""
    );
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
    let status = fixture.status();
    let message = status.message.as_deref().unwrap();
    assert!(message.contains("upgraded: 1, skipped: 1"), "{message}");
    let gone = &status.recovery.as_ref().unwrap().nodes["b"];
    assert_eq!(gone.message.as_deref(), Some("The Node no longer exists."));
    assert_eq!(status.history[0].result, UpgradeResult::Installed);
}

#[test]
fn retry_after_failure_repeats_only_recovery() {
    let mut fixture = started(&format!("{BOTH}\nforce: true"));
    fixture.report_recovery(FAILED, ONE_DONE_ONE_FAILED);
    assert_eq!(fixture.state(), ["RecoveryFailed", "Stalled"]);
    let status = fixture.status();
    let message = status.message.as_deref().unwrap();
    assert!(
        message.starts_with("The active systems are fine"),
        "{message}"
    );
    assert_eq!(status.history[0].image, "i:2");
    assert_eq!(status.history[0].failed_nodes, ["b"]);

    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "delete recovery, delete, create");
    assert_eq!(fixture.listed_nodes(), ["", "a b"], "c was newer");
    fixture.report(COMPLETED, "");
    assert_eq!(fixture.reconcile(), "create recovery");
    let spec = fixture.recovery_spec();
    assert_eq!(spec.include_nodes, ["b"]);
    assert_eq!(spec.image.as_deref(), Some("i:2@sha256:a"));
    fixture.report_recovery(COMPLETED, "b: {phase: Completed}");
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
    assert_eq!(fixture.status().history.len(), 1);
}

#[test]
fn failed_recovery_counts_node_as_failed() {
    let mut fixture = started(BOTH);
    let counts = |counts| serde_json::from_value(counts).unwrap();
    let active = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    active.summary = counts(json!({"total": 9, "completed": 9}));
    let mut reported = Fixture::node_op_status(FAILED, "a: {phase: Failed}");
    reported.summary = counts(json!({"total": 7, "completed": 2, "failed": 1}));
    fixture.recovery_op.as_mut().unwrap().status = Some(reported);
    fixture.reconcile();
    let counts = fixture.status().summary.as_ref().unwrap();
    assert_eq!(
        (&*counts.done, counts.failed, counts.pending),
        ("4/9", 1, 4)
    );
}

#[test]
fn pause_reaches_recovery_node_op() {
    let mut fixture = started(BOTH);
    fixture.edit(&format!("{BOTH}\npaused: true"));
    assert_eq!(fixture.reconcile(), r#"{"paused":true} recovery"#);
    fixture.report_recovery(["none", "Paused"], "");
    assert_eq!(fixture.state(), ["Paused", "Reconciling"]);
}

#[test]
fn new_image_waits_for_running_recovery() {
    let mut fixture = started(BOTH);
    fixture.report_recovery(RUNNING, "a: {phase: Running}");
    fixture.edit("image: 'i:3'");
    assert_eq!(fixture.reconcile(), "replaced recovery");
    assert_eq!(fixture.state(), ["Replaced", "Reconciling"]);
    let requests = fixture.report_recovery(REPLACED, "a: {phase: Completed}");
    assert_eq!(requests, "delete recovery, delete, create");
    assert_eq!(fixture.status().recovery, None);
    let last = &fixture.status().history[0];
    assert_eq!(
        (&*last.image, last.result),
        ("i:2", UpgradeResult::Installed)
    );
}

#[test]
fn failure_or_restart_excludes_new_nodes() {
    let spec = format!("{BOTH}\nincludeNewNodes: true");
    let requests = started(&spec).report_recovery(FAILED, ONE_DONE_ONE_FAILED);
    assert_eq!(requests, r#"{"includeNewNodes":null}"#);
    let mut fixture = started(&spec);
    fixture.report_recovery(RUNNING, "a: {phase: Running}");
    fixture.edit("image: 'i:3'");
    assert_eq!(fixture.reconcile(), "replaced, replaced recovery");
}

/// The registry may be back, and serve a different image from the one that the nodes have booted.
#[test]
fn local_copies_require_known_digest() {
    let mut fixture = Fixture::with_status(BOTH, COMPLETED, NODES);
    fixture.reconcile();
    let is_strict =
        |fixture: &Fixture| fixture.recovery_spec().command[3].contains(r#"Digest":"Upgrade"#);
    assert!(is_strict(&fixture) && !is_strict(&started(BOTH)));
}

#[test]
fn recovery_continues_after_reverted_edit() {
    let mut fixture = started(BOTH);
    fixture.report_recovery(RUNNING, "a: {phase: Running}");
    fixture.edit("image: 'i:3'");
    fixture.reconcile();
    fixture.edit(BOTH);
    let requests = fixture.report_recovery(REPLACED, "a: {phase: Completed}");
    assert_eq!(requests, "delete recovery, create recovery");
    assert_eq!(fixture.recovery_spec().include_nodes, ["b"]);
}

#[test]
fn deleted_recovery_node_op_fails_upgrade() {
    let mut fixture = started(&format!("{BOTH}\nincludeNewNodes: true"));
    fixture.recovery_op = None;
    assert_eq!(fixture.reconcile(), r#"{"includeNewNodes":null}"#);
    assert_eq!(fixture.state(), ["NodeOpDeleted", "Stalled"]);
    fixture.second += 60;
    let before = fixture.status().clone();
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(*fixture.status(), before);
}

/// A new Node has the name of a Node whose recovery system was already written.
#[test]
fn replaced_node_gets_recovery_system() {
    let mut fixture = started(&format!("{BOTH}\nincludeNewNodes: true"));
    fixture.report_recovery(COMPLETED, "a: {phase: Completed}, b: {phase: Completed}");
    fixture.report(RUNNING, "a: {phase: Running, internal: {nodeUID: a-2}}");
    assert_eq!(fixture.reconcile(), "");
    fixture.report(COMPLETED, "a: {phase: Completed, internal: {nodeUID: a-2}}");
    assert_eq!(fixture.reconcile(), "delete recovery, create recovery");
    assert_eq!(fixture.recovery_spec().include_nodes, ["a"]);
    assert_eq!(fixture.status().recovery.as_ref().unwrap().nodes.len(), 1);
}

#[test]
fn recovery_node_op_omits_rollout_settings() {
    let fields = "includeNewNodes: true\nminReadySeconds: 60\nafterLastNode: {cronJob: notify}";
    let fixture = started(&format!("{BOTH}\n{fields}"));
    let spec = fixture.recovery_spec();
    assert_eq!(spec.node_selector, Some(api_types::nodeop::no_node()));
    assert!(!spec.rollout.include_new_nodes);
    assert_eq!(spec.rollout.min_ready_seconds, None);
    assert_eq!(spec.rollout.after_last_node, None);
}

#[test]
fn retry_repeats_skipped_recovery_systems() {
    let mut fixture = started(BOTH);
    let nodes = "a: {phase: Failed}, b: {phase: Completed, reason: Skipped}";
    fixture.report_recovery(FAILED, nodes);
    fixture.retry("1");
    fixture.reconcile();
    fixture.report(COMPLETED, NODES);
    fixture.reconcile();
    assert_eq!(fixture.recovery_spec().include_nodes, ["a", "b"]);
}
