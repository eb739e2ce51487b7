//! Guarantees G10 and G11: what an edit, a restore and a deletion must not change.

use api_types::agent::{OverridableCheck, UpgradeOptions};

use super::*;

const DOWN: &str = "a: {phase: Failed, reason: RebootTimedOut, state: Down, \
                    lastUpdated: 2026-01-01T00:00:00Z}";

pub(super) fn finished(spec: &str, end: [&str; 2], nodes: &str) -> Fixture {
    let mut fixture = Fixture::new(spec);
    fixture.upgrade.metadata.creation_timestamp = Some(Time(at(0)));
    fixture.reconcile();
    fixture.report(end, nodes);
    fixture.reconcile();
    fixture.second = 100;
    fixture
}

/// Returns the nodes whose status entries the next NodeOp starts with.
fn inherited(fixture: &Fixture) -> Vec<&str> {
    fixture
        .status()
        .node_statuses
        .iter()
        .filter(|(_, entry)| entry.is_inherited())
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Creates the upgrade again with nothing but its annotations and its spec.
pub(super) fn restore(fixture: &mut Fixture) {
    let mut upgrade = json!(fixture.upgrade);
    if let Some(patch) = record_end(&fixture.upgrade) {
        upgrade["metadata"]["annotations"] = patch["metadata"]["annotations"].clone();
    }
    fixture.upgrade = serde_json::from_value(upgrade).unwrap();
    fixture.upgrade.metadata.uid = Some("uid-2".to_owned());
    fixture.upgrade.metadata.creation_timestamp = Some(Time(at(100)));
    fixture.upgrade.status = None;
    fixture.node_op = None;
}

#[test]
fn failure_after_command_needs_retry_or_new_image() {
    for (edit, counts) in [
        ("image: i\ndebug: true", true),
        ("image: i\nforce: true", true),
        ("image: i\nnodeSelector: {matchLabels: {a: b}}", true),
        ("image: other", false),
    ] {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.edit(edit);
        fixture.reconcile();
        let early = "b: {phase: Failed, reason: DrainTimedOut, state: Unchanged}";
        fixture.report(REPLACED, &format!("{DOWN}, {early}"));
        assert_eq!(fixture.reconcile().is_empty(), counts, "{edit}");
        if !counts {
            continue;
        }
        assert_eq!(fixture.state(), ["Stopped", "Stalled"]);
        assert!(fixture.status().node_statuses["a"].has_failed_after_command());
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "delete, create");
        let is_deselected = edit.contains("nodeSelector");
        assert_eq!(fixture.listed_nodes()[0].contains('a'), !is_deselected);
    }
}

#[test]
fn retry_does_not_accept_later_failure() {
    let known = "b: {phase: Failed, reason: VerifyFailed, state: Unverified}";
    let nodes = format!("a: {{phase: Running}}, {known}");
    let mut fixture = Fixture::with_status(rollback::OFF, RUNNING, &nodes);
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "replaced");
    fixture.report(REPLACED, &format!("{DOWN}, {known}"));
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Stopped", "Stalled"]);
    fixture.retry("2");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(fixture.listed_nodes(), ["a b", ""]);
}

#[test]
fn watched_node_is_inherited_unless_installation_changes() {
    for (edit, expected) in [("image: i\ndebug: true", &["a"][..]), ("image: other", &[])] {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.edit(edit);
        fixture.reconcile();
        let watched = "a: {phase: Completed, internal: {watchedUntil: 2026-01-01T00:00:00Z}}";
        fixture.report(REPLACED, watched);
        assert_eq!(fixture.reconcile(), "delete, create");
        assert_eq!(inherited(&fixture), expected);
        assert_eq!(fixture.listed_nodes(), ["", ""], "it would count twice");
    }
}

#[test]
fn completed_upgrade_restarts_for_installation_or_selector() {
    for (field, requests) in [
        ("imagePullSecrets: [{name: x}]", ""),
        ("debug: true", ""),
        ("force: true", "delete, create"),
        ("upgradeRecovery: true", "delete, create"),
        ("nodeSelector: {matchLabels: {a: b}}", "delete, create"),
    ] {
        let mut fixture = finished("image: i", COMPLETED, "a: {phase: Completed}");
        fixture.edit(&format!("image: i\n{field}"));
        assert_eq!(fixture.reconcile(), requests, "{field}");
        assert_eq!(fixture.status().observed_generation, Some(2));
    }
}

#[test]
fn including_new_nodes_applies_deferred_edit() {
    let mut fixture = finished("image: i", COMPLETED, "a: {phase: Completed}");
    let spec = "image: i\nimagePullSecrets: [{name: x}]";
    fixture.edit(spec);
    fixture.reconcile();
    fixture.edit(&format!("{spec}\nincludeNewNodes: true"));
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(fixture.listed_nodes(), ["", "a"]);
    assert!(fixture.node_op.unwrap().spec.image_pull_secrets.is_some());
}

#[test]
fn superseded_upgrade_needs_retry_or_new_image() {
    for (end, field) in [(COMPLETED, "force: true"), (FAILED, "debug: true")] {
        for image in ["v2", "v4"] {
            let mut fixture = finished("image: v2", end, "a: {phase: Completed}");
            let mut later = finished("image: v3", COMPLETED, "a: {phase: Completed}").upgrade;
            later.metadata.name = Some("to-v3".to_owned());
            fixture.others = vec![later];
            let before = fixture.status().clone();
            fixture.edit(&format!("image: v2\n{field}"));
            assert_eq!(fixture.reconcile(), "", "{field}");
            let events = status::reports(&before, fixture.status());
            assert!(events[0].note.contains("shop/to-v3"), "{events:?}");
            fixture.others.clear();
            fixture.second += 1;
            assert_eq!(fixture.reconcile(), "", "{field}");

            if image == "v2" {
                fixture.retry("1");
            }
            fixture.edit(&format!("image: {image}\n{field}"));
            assert_eq!(fixture.reconcile(), "delete, create", "{field} {image}");
            let stays_done = image == "v2" && end == FAILED;
            assert_eq!(fixture.listed_nodes()[1] == "a", stays_done);
        }
    }
}

#[test]
fn restored_upgrade_stays_finished_until_new_request() {
    for (end, state) in [(COMPLETED, "Ready"), (FAILED, "Stalled")] {
        let spec = "image: v2\nincludeNewNodes: true";
        let mut fixture = finished(spec, end, "a: {phase: Completed}");
        restore(&mut fixture);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["Restored", state]);
        assert!(
            fixture.status().rollout.is_some(),
            "it includes no new nodes"
        );
        assert_eq!(record_end(&fixture.upgrade), None, "it keeps its order");
        fixture.edit(&format!("{spec}\ndebug: true"));
        assert_eq!(fixture.reconcile(), "");
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "create");
    }
    let changes: [fn(&mut Fixture); 3] = [
        |fixture| fixture.edit("image: v3"),
        |fixture| fixture.retry("1"),
        |fixture| fixture.upgrade.metadata.name = Some("copy".to_owned()),
    ];
    for change in changes {
        let mut fixture = finished("image: v2", COMPLETED, "a: {phase: Completed}");
        restore(&mut fixture);
        change(&mut fixture);
        assert_eq!(fixture.reconcile(), "create");
    }
}

#[test]
fn terminating_upgrade_deletes_node_op() {
    for (finalizer, requests) in [("example.com/hold", "delete"), ("orphan", "")] {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        fixture.reconcile();
        fixture.upgrade.metadata.finalizers = Some(vec![finalizer.to_owned()]);
        fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
        assert_eq!(fixture.reconcile(), requests);
        assert_eq!(fixture.state()[0], "Deleting");
    }
}

#[test]
fn earlier_image_permits_downgrade() {
    let mut fixture = finished("image: v2", COMPLETED, "a: {phase: Completed}");
    for (spec, expected) in [
        ("image: v3", false),
        ("image: v2", true),
        ("image: v1", false),
    ] {
        fixture.edit(spec);
        fixture.reconcile();
        assert_eq!(permits_downgrade(&fixture), expected, "{spec}");
        fixture.report(FAILED, "a: {phase: Failed, reason: PreflightFailed}");
        fixture.reconcile();
        fixture.retry(spec);
        fixture.reconcile();
        assert_eq!(
            permits_downgrade(&fixture),
            expected,
            "{spec} after a retry"
        );
        fixture.report(COMPLETED, "a: {phase: Completed}");
        fixture.reconcile();
    }
}

fn permits_downgrade(fixture: &Fixture) -> bool {
    let command = &fixture.node_op.as_ref().unwrap().spec.command;
    let options = command[3].strip_prefix("--options=").unwrap();
    let options: UpgradeOptions = options.parse().unwrap();
    assert_eq!(options.allow, [], "only the user may include new nodes");
    options.allows(OverridableCheck::Downgrade)
}

#[test]
fn rejected_downgrade_stays_rejected() {
    let mut fixture = finished("image: v3", COMPLETED, "a: {phase: Completed}");
    for (spec, end, node) in [
        (
            "image: v2",
            FAILED,
            "a: {phase: Failed, reason: PreflightFailed}",
        ),
        (
            "image: v3",
            COMPLETED,
            "a: {phase: Completed, reason: Skipped}",
        ),
    ] {
        fixture.edit(spec);
        fixture.reconcile();
        fixture.report(end, node);
        fixture.reconcile();
    }
    fixture.edit("image: v2");
    fixture.reconcile();
    assert!(!permits_downgrade(&fixture));
}

#[test]
fn deleted_node_failures_need_retry_or_new_image() {
    for (edit, expected) in [
        ("image: i\ndebug: true", ""),
        ("image: other", "delete, create"),
    ] {
        let mut fixture = Fixture::with_status("image: i", FAILED, "");
        let reported = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
        reported.scope.get_or_insert_default().pruned_failures = Some(2);
        fixture.reconcile();
        fixture.edit(edit);
        assert_eq!(fixture.reconcile(), expected, "{edit}");
    }
}

/// The alert `KairosUpgradeFailed` fires for as long as the status has a failed node.
#[test]
fn retry_forgets_node_deleted_during_drain() {
    let deleted = "a: {phase: Failed, reason: NodeReplaced, state: Unchanged}";
    let mut fixture = finished("image: i", FAILED, deleted);
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert!(!fixture.status().node_statuses["a"].phase.is_terminal());
    fixture.report(COMPLETED, "b: {phase: Completed}");
    fixture.reconcile();
    assert_eq!(json!(fixture.status().phase), "Completed");
    assert!(!fixture.status().node_statuses.contains_key("a"));
}

#[test]
fn deletion_skips_foreign_and_terminating_node_ops() {
    let changes: [fn(&mut NodeOp); 2] = [
        |node_op| node_op.metadata.owner_references = None,
        |node_op| node_op.metadata.deletion_timestamp = Some(Time(at(0))),
    ];
    for change in changes {
        let mut fixture = Fixture::with_status("image: i", RUNNING, "a: {phase: Running}");
        change(fixture.node_op.as_mut().unwrap());
        fixture.upgrade.metadata.deletion_timestamp = Some(Time(at(0)));
        assert_eq!(fixture.reconcile(), "");
    }
}

#[test]
fn new_image_clears_previous_digest() {
    let mut fixture = Fixture::with_status("image: v2", COMPLETED, "a: {phase: Completed}");
    let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
    status.image = serde_json::from_value(json!({"name": "v2", "digest": "a"})).unwrap();
    fixture.reconcile();
    fixture.edit("image: v3");
    assert_eq!(fixture.reconcile(), "delete, create");
    assert_eq!(fixture.status().image, None);
}

#[test]
fn new_selector_rechecks_only_active_systems() {
    let recovery = "image: i\nupgradeActive: false\nupgradeRecovery: true";
    for (spec, excluded) in [("image: i", ""), (recovery, "a")] {
        let mut fixture = finished(spec, COMPLETED, "a: {phase: Completed}");
        fixture.edit(&format!("{spec}\nnodeSelector: {{matchLabels: {{b: c}}}}"));
        assert_eq!(fixture.reconcile(), "delete, create");
        assert_eq!(fixture.listed_nodes(), ["", excluded], "{spec}");
    }
}

#[test]
fn retry_includes_node_that_failed_after_selector_edit() {
    let mut fixture = finished("image: i", COMPLETED, "a: {phase: Completed}");
    fixture.edit("image: i\nnodeSelector: {matchLabels: {b: c}}");
    fixture.reconcile();
    fixture.report(FAILED, "b: {phase: Failed, reason: PreflightFailed}");
    fixture.reconcile();
    fixture.retry("1");
    fixture.reconcile();
    assert_eq!(fixture.listed_nodes()[0], "b");
}

/// The other upgrades are only read if they can matter.
#[test]
fn yields_for_new_nodes_or_edit_after_finish() {
    let mut fixture = finished("image: i", FAILED, "a: {phase: Failed}");
    assert!(!yields_to_later_upgrades(&fixture.upgrade));
    fixture.edit("image: i\ndebug: true");
    assert!(yields_to_later_upgrades(&fixture.upgrade));
    assert!(yields_to_later_upgrades(&upgrade(
        "image: i\nincludeNewNodes: true"
    )));
}

#[test]
fn only_switching_force_on_restarts_completed_upgrade() {
    for without_force in ["image: i", "image: i\ndebug: true"] {
        let mut fixture = finished("image: i\nforce: true", COMPLETED, "a: {phase: Completed}");
        fixture.edit(without_force);
        assert_eq!(fixture.reconcile(), "");
        fixture.edit("image: i\nforce: true");
        assert_eq!(fixture.reconcile(), "delete, create");
        assert_eq!(fixture.listed_nodes(), ["", ""]);
    }
}

#[test]
fn removal_of_force_applies_only_to_remaining_nodes() {
    for (spec, state, end) in [
        ("image: i", RUNNING, REPLACED),
        ("image: i\nincludeNewNodes: true", COMPLETED, COMPLETED),
    ] {
        let done = "a: {phase: Completed}";
        let mut fixture = finished(&format!("{spec}\nforce: true"), state, done);
        fixture.edit(spec);
        if fixture.reconcile() == "replaced" {
            fixture.report(end, done);
            fixture.reconcile();
        }
        assert_eq!(fixture.listed_nodes(), ["", "a"], "{spec}");
        let options = &fixture.node_op.as_ref().unwrap().spec.command[3];
        assert!(options.contains(r#""skip":"SameVersion""#), "{options}");
    }
}

/// A node can leave the image after its success, for example by a late fallback.
mod retry_of_completed_upgrade {
    use super::*;

    const DONE: &str = "a: {phase: Completed}";

    fn resolved(mut fixture: Fixture, digest: &str) -> Fixture {
        let image = json!({"name": fixture.upgrade.spec.image, "digest": digest});
        let image: Option<_> = serde_json::from_value(image).unwrap();
        let reported = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
        reported.image.clone_from(&image);
        fixture.upgrade.status.as_mut().unwrap().image = image;
        fixture
    }

    /// Retries the upgrade, and returns the nodes that its new NodeOp excludes.
    fn excluded_by_retry(fixture: &mut Fixture, value: &str) -> String {
        fixture.retry(value);
        assert_eq!(fixture.reconcile(), "delete, create");
        fixture.listed_nodes()[1].clone()
    }

    #[test]
    fn preflight_decides_again_if_it_can_skip() {
        for (fields, excluded) in [
            ("", ""),
            ("force: true", "a"),
            ("upgradeActive: false\nupgradeRecovery: true", "a"),
        ] {
            let mut fixture = finished(&format!("image: i\n{fields}"), COMPLETED, DONE);
            assert_eq!(excluded_by_retry(&mut fixture, "1"), excluded, "{fields}");
        }
    }

    #[test]
    fn new_nodes_stay_included() {
        let mut fixture = finished("image: i\nincludeNewNodes: true", COMPLETED, DONE);
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "replaced, delete, create");
        assert_eq!(fixture.listed_nodes(), ["", ""]);
        assert!(fixture.node_op.unwrap().spec.rollout.include_new_nodes);
    }

    #[test]
    fn recovery_systems_are_not_written_again() {
        let mut fixture = finished("image: i\nupgradeRecovery: true", COMPLETED, DONE);
        fixture.report_recovery(COMPLETED, DONE);
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "delete recovery, delete, create");
        assert_eq!(fixture.listed_nodes(), ["", ""]);
        fixture.report(COMPLETED, DONE);
        assert_eq!(fixture.reconcile(), "");
        assert_eq!(fixture.state(), ["Completed", "Ready"]);
    }

    #[test]
    fn request_counts_once() {
        let mut fixture = finished("image: i", COMPLETED, DONE);
        excluded_by_retry(&mut fixture, "1");
        fixture.report(FAILED, ONE_DONE_ONE_FAILED);
        fixture.reconcile();
        assert_eq!(excluded_by_retry(&mut fixture, "2"), "a");
        fixture.report(COMPLETED, "b: {phase: Completed}");
        fixture.reconcile();
        // Git applies the same manifest again.
        fixture.retry("2");
        assert_eq!(fixture.reconcile(), "");
    }

    #[test]
    fn moved_tag_is_not_followed() {
        let skipped = "a: {phase: Completed, reason: Skipped}";
        let mut fixture = resolved(finished("image: i", COMPLETED, skipped), "sha256:a");
        assert_eq!(excluded_by_retry(&mut fixture, "1"), "");
        assert_eq!(fixture.node_op.unwrap().spec.image.unwrap(), "i@sha256:a");
    }

    #[test]
    fn later_upgrade_is_not_undone() {
        for (image, digest, excluded) in [
            ("v3", "sha256:b", "a"),
            ("v2", "sha256:b", "a"),
            ("mirror", "sha256:a", ""),
        ] {
            let mut fixture = resolved(finished("image: v2", COMPLETED, DONE), "sha256:a");
            let later = finished(&format!("image: {image}"), COMPLETED, DONE);
            let mut later = resolved(later, digest).upgrade;
            later.metadata.name = Some("to-v3".to_owned());
            fixture.others = vec![later];
            fixture.retry("1");
            assert!(yields_to_later_upgrades(&fixture.upgrade));
            assert_eq!(excluded_by_retry(&mut fixture, "1"), excluded, "{image}");
        }
    }

    #[test]
    fn deleted_later_upgrade_is_not_undone() {
        let records: [fn(&mut NodeOpUpgradeStatus); 2] = [
            |status| status.covered_by = Some("shop/later".to_owned()),
            |status| status.accepted.as_mut().unwrap().superseded_by = Some("shop/later".into()),
        ];
        for record in records {
            let mut fixture = finished("image: v2", COMPLETED, DONE);
            record(fixture.upgrade.status.as_mut().unwrap());
            assert_eq!(excluded_by_retry(&mut fixture, "1"), "a");
        }
    }
}

#[test]
fn fallback_after_end_fails_upgrade() {
    let fell_back = "a: {phase: Failed, reason: VerifyFailed, state: Unverified, report: FellBack}";
    // The rollback makes the fallback permanent, and the upgrade ends only afterward.
    for (spec, phase, requests) in [
        ("image: os:v2", UpgradePhase::Running, "create rollback"),
        (
            "{image: os:v2, rollbackOnFailure: false}",
            UpgradePhase::Failed,
            "",
        ),
    ] {
        let mut fixture = finished(spec, COMPLETED, "a: {phase: Completed}");
        fixture.report(FAILED, fell_back);
        assert_eq!(fixture.reconcile(), requests);
        let status = fixture.upgrade.status.unwrap();
        assert_eq!(status.phase, Some(phase));
        assert!(status.node_statuses["a"].has_fallen_back());
        assert_eq!(status.history[0].result, UpgradeResult::Failed);
    }
}
