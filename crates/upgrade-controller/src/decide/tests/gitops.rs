//! Tests the conditions for Flux and Argo CD during and after an edit. `kwok_nodeop` in e2e checks
//! what these tools make of them.

use super::*;

/// Returns which of Ready, Reconciling and Stalled is True, unless the status is outdated.
fn current_condition(fixture: &Fixture) -> Option<&str> {
    let is_current = fixture.status().observed_generation == fixture.upgrade.metadata.generation;
    is_current.then(|| fixture.state()[1])
}

#[test]
fn edited_upgrade_is_reconciling_until_finished() {
    let mut fixture = Fixture::with_status("image: v1", FAILED, ONE_DONE_ONE_FAILED);
    fixture.reconcile();
    assert_eq!(current_condition(&fixture), Some("Stalled"));
    fixture.edit("image: v2");
    assert_eq!(current_condition(&fixture), None);
    fixture.reconcile();
    assert_eq!(current_condition(&fixture), Some("Reconciling"));
    fixture.report(RUNNING, "a: {phase: Running}");
    fixture.reconcile();
    assert_eq!(current_condition(&fixture), Some("Reconciling"));
    fixture.edit("image: v3");
    fixture.reconcile();
    assert_eq!(
        current_condition(&fixture),
        Some("Reconciling"),
        "the nodes are being finished"
    );
    fixture.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(current_condition(&fixture), Some("Reconciling"));
    fixture.report(COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    assert_eq!(current_condition(&fixture), Some("Ready"));
    fixture.edit("image: v3\npaused: true");
    assert_eq!(current_condition(&fixture), None);
    fixture.reconcile();
    assert_eq!(current_condition(&fixture), Some("Ready"));
}
