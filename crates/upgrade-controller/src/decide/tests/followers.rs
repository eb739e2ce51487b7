//! The completed nodes after a rollback. The cluster model has the cases that need Pods.

use api_types::nodeop::NodeOpSpec;

use super::rollback::failed;
use super::*;

const GATES: &str = "maintenanceWindows: [{schedule: '0 22 * * *', duration: 2h}]\n\
    healthChecks: [{apiVersion: v1, kind: Pod, expression: 'true'}]";

/// Returns the entry of a node whose rollback has ended with this verdict.
fn judged(node: &str, verdict: &str, broken_on: &[&str]) -> String {
    let broken_on: Vec<String> = broken_on
        .iter()
        .map(|host| format!("{host}: web"))
        .collect();
    let warning = match verdict {
        "StillBroken" => "{reason: WorkloadsNotReady, message: web is down.}",
        _ => "",
    };
    format!(
        "{node}: {{phase: Completed, warnings: [{warning}], internal: \
         {{evidence: {{verdict: {verdict}, brokenOn: {{{}}}}}}}}}",
        broken_on.join(", ")
    )
}

/// Returns an upgrade that has completed on `a` to `e`, and has started to roll `z` back.
fn rolling_back() -> Fixture {
    let completed = ["a", "b", "c", "d", "e"].map(|name| format!("{name}: {{phase: Completed}}"));
    let nodes = format!(
        "{}, s: {{phase: Completed, reason: Skipped}}, z: {{phase: Failed, \
         reason: WorkloadsNotReady, state: Unverified, internal: {{failure: 'Not Ready: web'}}}}",
        completed.join(", ")
    );
    let mut fixture = failed(&format!("image: i\n{GATES}"), &nodes);
    assert_eq!(fixture.reconcile(), "create rollback");
    fixture
}

/// Like [`rolling_back`], once that has ended with this verdict.
fn after(verdict: &str) -> Fixture {
    let mut fixture = rolling_back();
    fixture.report_rollback(COMPLETED, &judged("z", verdict, &[]));
    fixture
}

impl Fixture {
    fn round(&self) -> &NodeOpSpec {
        &self.later_rounds.iter().flatten().last().unwrap().spec
    }

    /// Returns whether the latest round has maintenance windows, and health checks.
    fn gates(&self) -> [bool; 2] {
        let rollout = &self.round().rollout;
        [
            !rollout.maintenance_windows.is_empty(),
            !rollout.health_checks.is_empty(),
        ]
    }

    fn report_round(&mut self, conditions: [&str; 2], nodes: &str) -> String {
        let latest = self.later_rounds.iter_mut().flatten().last().unwrap();
        latest.status = Some(Self::node_op_status(conditions, nodes));
        self.reconcile()
    }

    fn set_fixed_image(&mut self) -> String {
        self.edit(&format!("image: fixed\n{GATES}"));
        self.reconcile()
    }

    fn assert_says(&self, text: &str) {
        assert!(self.message().contains(text), "{}", self.message());
    }
}

#[test]
fn nodes_stay_without_evidence() {
    for verdict in ["Inconclusive", "OfLaterVersion"] {
        let mut fixture = after(verdict);
        assert_eq!(fixture.state(), ["RolledBack", "Stalled"]);
        fixture.assert_says("a, b, c, d, e keep the image, and the next upgrade makes it");
        assert_eq!(fixture.set_fixed_image(), "delete rollback, delete, create");
    }
}

#[test]
fn hosts_of_broken_pods_follow_at_once() {
    let mut fixture = rolling_back();
    let broken = judged("z", "StillBroken", &["b"]);
    assert_eq!(fixture.report_rollback(COMPLETED, &broken), "create round");
    assert_eq!(fixture.round().include_nodes, ["b"]);
    assert_eq!(fixture.gates(), [false, false]);
    assert_eq!(fixture.state(), ["RollingBack", "Reconciling"]);

    assert_eq!(
        fixture.report_round(COMPLETED, &judged("b", "Recovered", &["b"])),
        ""
    );
    assert_eq!(fixture.state(), ["RolledBack", "Stalled"]);
    assert_eq!(fixture.status().rolled_back.as_deref(), Some("b, z"));
    fixture.assert_says("b, z. a, c, d, e keep the image for now");
}

#[test]
fn at_most_three_follow_on_suspicion() {
    let mut fixture = rolling_back();
    fixture.report_rollback(COMPLETED, &judged("z", "StillBroken", &["a"]));
    fixture.report_round(
        COMPLETED,
        &judged("a", "StillBroken", &["a", "b", "c", "d"]),
    );
    assert_eq!(fixture.round().include_nodes, ["b", "c"]);
    let nodes = format!(
        "b: {{phase: Completed}}, {}",
        judged("c", "StillBroken", &["d"])
    );
    assert_eq!(fixture.report_round(COMPLETED, &nodes), "");
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
    fixture.assert_says("d, e keep the image, and no further node is rolled back.");
}

#[test]
fn proof_takes_all_within_gates() {
    let mut fixture = after("Proven");
    assert_eq!(fixture.round().include_nodes, ["a", "b", "c", "d", "e"]);
    assert_eq!(fixture.gates(), [true, true]);
    fixture.report_round(["", "WindowClosed"], "");
    assert_eq!(fixture.state(), ["WindowClosed", "Reconciling"]);
    fixture.assert_says("previous image: z. Rolling back a, b, c, and 2 more.");

    // The drain of one has moved the workload to another.
    fixture.report_round(RUNNING, &judged("a", "StillBroken", &["b"]));
    assert_eq!(fixture.gates(), [false, false]);
}

#[test]
fn failed_rollback_takes_no_further_node() {
    let mut fixture = rolling_back();
    fixture.report_rollback(COMPLETED, &judged("z", "StillBroken", &["a", "b"]));
    let nodes = format!(
        "{}, b: {{phase: Failed, reason: RebootTimedOut, state: Down}}",
        judged("a", "Proven", &[])
    );
    assert_eq!(fixture.report_round(FAILED, &nodes), "");
    assert_eq!(fixture.state(), ["RollbackFailed", "Stalled"]);
}

#[test]
fn recovered_nodes_follow_before_new_image() {
    let mut fixture = after("Recovered");
    assert_eq!(fixture.state(), ["RolledBack", "Stalled"]);
    assert_eq!(fixture.set_fixed_image(), "create round");
    assert_eq!(fixture.round().include_nodes, ["a", "b", "c", "d", "e"]);
    assert_eq!(
        fixture.round().command,
        fixture.rollback_op.as_ref().unwrap().spec.command
    );
    assert_eq!(fixture.gates(), [true, false]);
    fixture.report_round(["", "WindowClosed"], "");
    assert_eq!(fixture.state(), ["WindowClosed", "Reconciling"]);

    let nodes = "a: {phase: Completed}, b: {phase: Completed, reason: Skipped}, \
        c: {phase: Failed, reason: DrainTimedOut, state: Unchanged}";
    assert_eq!(
        fixture.report_round(FAILED, nodes),
        "delete round, delete rollback, delete, create"
    );
}

#[test]
fn health_check_does_not_hold_new_image() {
    let mut fixture = after("Proven");
    fixture.report_round(["", "HealthCheck"], "");
    fixture.set_fixed_image();
    assert_eq!(fixture.gates(), [true, false]);
}

#[test]
fn refused_round_does_not_hold_new_image() {
    for reason in ["Protected", "PodRejected"] {
        let mut fixture = after("Recovered");
        fixture.set_fixed_image();
        assert_eq!(fixture.report_round(["", reason], ""), "replaced round");
        assert!(
            fixture
                .report_round(REPLACED, "")
                .ends_with("delete, create")
        );
    }
    let mut fixture = after("Recovered");
    fixture.rejection = Some("denied");
    fixture.set_fixed_image();
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), "delete rollback, delete, create");
}

#[test]
fn nodes_stay_unless_their_previous_image_is_at_risk() {
    for spec in [
        "image: fixed\nrollbackOnFailure: false",
        "image: fixed\nupgradeActive: false\nupgradeRecovery: true",
        "image: i@sha256:failed",
    ] {
        let mut fixture = after("Recovered");
        let image = json!({"name": "i", "digest": "sha256:failed"});
        fixture.upgrade.status.as_mut().unwrap().image = serde_json::from_value(image).unwrap();
        fixture.edit(spec);
        assert_eq!(
            fixture.reconcile(),
            "delete rollback, delete, create",
            "{spec}"
        );
    }
}

#[test]
fn stopped_rollback_does_not_resume() {
    let mut fixture = rolling_back();
    fixture.report_rollback(RUNNING, "z: {phase: Running, step: Soaking}");
    fixture.edit("image: i\nrollbackOnFailure: false");
    fixture.reconcile();
    assert_eq!(
        fixture.report_rollback(COMPLETED, &judged("z", "Proven", &[])),
        ""
    );
    fixture.edit("image: i");
    assert_eq!(fixture.reconcile(), "");
}

#[test]
fn retry_upgrades_followers_again() {
    let mut fixture = after("Proven");
    fixture.report_round(RUNNING, "a: {phase: Completed}");
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "replaced round");
    fixture.report_round(REPLACED, "a: {phase: Completed}");
    assert_eq!(fixture.listed_nodes(), ["a z", "b c d e s"]);
}

#[test]
fn deletion_of_upgrade_deletes_all_rounds() {
    let mut fixture = after("Proven");
    fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
    assert_eq!(fixture.reconcile(), "delete, delete rollback, delete round");
}
