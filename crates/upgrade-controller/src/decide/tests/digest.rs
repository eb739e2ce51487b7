//! Which digest the NodeOp of a retry or an edit gets (G8).

use super::*;

/// Returns an upgrade to `i:2` whose NodeOp has resolved the tag, and failed with these nodes.
fn failed_with(nodes: &str) -> Fixture {
    let mut fixture = Fixture::new("image: 'i:2'");
    fixture.reconcile();
    fixture.report(FAILED, nodes);
    let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    status.image = serde_json::from_value(json!({"name": "i:2", "digest": "sha256:a"})).unwrap();
    fixture.reconcile();
    fixture
}

fn next_image(fixture: &mut Fixture) -> String {
    assert_eq!(fixture.reconcile(), "delete, create");
    let spec = &fixture.node_op.as_ref().unwrap().spec;
    spec.image.clone().unwrap()
}

#[test]
fn retry_keeps_digest_after_success() {
    let mut fixture = failed_with(ONE_DONE_ONE_FAILED);
    let shown = fixture.status().image.as_ref().unwrap();
    assert_eq!(shown.digest.as_deref(), Some("sha256:a"));
    for retry in ["1", "2"] {
        fixture.retry(retry);
        assert_eq!(next_image(&mut fixture), "i:2@sha256:a");
        fixture.report(FAILED, "b: {phase: Failed, reason: VerifyFailed}");
        fixture.reconcile();
    }
    let history = &fixture.status().history;
    assert!(history.iter().all(|entry| entry.image == "i:2"));

    fixture.edit("image: 'i:3'");
    assert_eq!(next_image(&mut fixture), "i:3");
}

#[test]
fn node_interrupted_after_command_pins_digest() {
    let mut fixture = failed_with("a: {phase: Failed, reason: Replaced, state: NotRebooted}");
    fixture.retry("1");
    assert_eq!(next_image(&mut fixture), "i:2@sha256:a");
}

#[test]
fn retry_resolves_tag_again_without_success() {
    let nodes = "a: {phase: Completed, reason: Skipped}, b: {phase: Failed, reason: VerifyFailed}";
    let mut fixture = failed_with(nodes);
    fixture.retry("1");
    assert_eq!(next_image(&mut fixture), "i:2");
}

#[test]
fn edit_keeps_digest_unless_forced() {
    for (edit, expected) in [("upgradeRecovery", "i:2@sha256:a"), ("force", "i:2")] {
        let mut fixture = failed_with(ONE_DONE_ONE_FAILED);
        fixture.edit(&format!("image: 'i:2'\n{edit}: true"));
        assert_eq!(next_image(&mut fixture), expected);
    }
}

#[test]
fn history_records_result_per_digest() {
    let installed = "a: {phase: Completed}";
    let skipped = "a: {phase: Completed, reason: Skipped}";
    let mut fixture = Fixture::new("image: 'i:2'");
    let mut run = |force: &str, digest: &str, nodes: &str| {
        // Switching `force` on resolves the tag again. Removing it restarts only with a retry.
        fixture.retry(&format!("{force} {digest}"));
        fixture.edit(&format!("image: 'i:2'\nforce: {force}"));
        fixture.reconcile();
        fixture.report(COMPLETED, nodes);
        let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
        status.image = serde_json::from_value(json!({"name": "i:2", "digest": digest})).unwrap();
        fixture.reconcile();
        fixture
            .status()
            .history
            .iter()
            .map(|entry| format!("{} {:?}", entry.digest.as_ref().unwrap(), entry.result))
            .collect::<Vec<_>>()
            .join(", ")
    };
    assert_eq!(run("false", "a", skipped), "a NothingToDo");
    assert_eq!(run("true", "a", installed), "a Installed");
    assert_eq!(run("false", "a", skipped), "a Installed");
    assert_eq!(run("true", "b", installed), "b Installed, a Installed");
}

#[test]
fn reverted_edit_keeps_digest() {
    let mut fixture = Fixture::with_status("image: 'i:2'", RUNNING, "a: {phase: Completed}");
    fixture.edit("image: 'i:2'\ndebug: true");
    assert_eq!(fixture.reconcile(), "replaced");
    fixture.edit("image: 'i:2'");
    fixture.report(REPLACED, "a: {phase: Completed}");
    let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    status.image = serde_json::from_value(json!({"name": "i:2", "digest": "sha256:a"})).unwrap();
    assert_eq!(next_image(&mut fixture), "i:2@sha256:a");
}

/// After a return to an older operator, the user has to remove the value from the spec.
#[test]
fn unknown_value_in_accepted_spec_keeps_digest() {
    let mut fixture = failed_with(ONE_DONE_ONE_FAILED);
    let accepted = fixture.upgrade.status.as_mut().unwrap().accepted.as_mut();
    accepted.unwrap().spec["allow"] = json!(["Later"]);
    fixture.edit("image: 'i:2'\nupgradeRecovery: true");
    assert_eq!(next_image(&mut fixture), "i:2@sha256:a");
}
