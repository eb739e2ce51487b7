//! Upgrades with `includeNewNodes`.

use api_types::agent::UpgradeOptions;

use super::*;

const FOLLOWING: &str = "image: v2\nincludeNewNodes: true";

/// Returns an upgrade that was created at second 10, and has completed on the node `a`.
fn completed(spec: &str) -> Fixture {
    let mut fixture = Fixture::new(spec);
    fixture.upgrade.metadata.creation_timestamp = Some(Time(at(10)));
    fixture.reconcile();
    fixture.report(COMPLETED, "a: {phase: Completed, internal: {nodeUID: a-1}}");
    fixture.reconcile();
    fixture
}

fn exclusion(fixture: &Fixture) -> Option<String> {
    fixture.status().rollout.clone()?.new_nodes_excluded
}

#[test]
fn finished_upgrade_shows_new_node_progress() {
    let mut fixture = completed(FOLLOWING);
    fixture.report(RUNNING, "a: {phase: Completed}, b: {phase: Running}");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Running", "Reconciling"]);
    fixture.report(COMPLETED, "a: {phase: Completed}, b: {phase: Completed}");
    fixture.reconcile();
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
    assert_eq!(fixture.status().history.len(), 1);
}

#[test]
fn in_place_edits_apply_after_completion() {
    let mut fixture = completed("image: v2");
    fixture.edit("image: v2\npaused: true");
    assert_eq!(fixture.reconcile(), "");
    fixture.edit(&format!("{FOLLOWING}\npaused: true"));
    assert_eq!(
        fixture.reconcile(),
        r#"{"includeNewNodes":true,"paused":true}"#
    );
    fixture.edit(FOLLOWING);
    assert_eq!(fixture.reconcile(), r#"{"paused":false}"#);

    // A node has started just before the edit.
    fixture.report(RUNNING, "a: {phase: Completed}, b: {phase: Running}");
    fixture.edit("image: v2");
    assert_eq!(fixture.reconcile(), r#"{"includeNewNodes":null}"#);
    assert_eq!(fixture.state(), ["Running", "Reconciling"]);
}

#[test]
fn only_latest_overlapping_upgrade_includes_new_nodes() {
    let in_zone = |zone| format!("nodeSelector: {{matchLabels: {{zone: {zone}}}}}");
    for (spec, created, is_superseded) in [
        ("image: v3".to_owned(), 11, true),
        ("image: v3\npaused: true".to_owned(), 11, false),
        ("image: v1".to_owned(), 9, false),
        ("image: v2".to_owned(), 11, false),
        (format!("image: v3\n{}", in_zone("b")), 11, false),
    ] {
        let mut fixture = completed(&format!("{FOLLOWING}\n{}", in_zone("a")));
        let mut other = upgrade(&spec);
        other.metadata.name = Some("other".to_owned());
        other.metadata.creation_timestamp = Some(Time(at(created)));
        fixture.others = vec![other];
        if !is_superseded {
            assert_eq!(fixture.reconcile(), "", "{spec}");
            continue;
        }
        assert_eq!(fixture.reconcile(), r#"{"includeNewNodes":null}"#);
        assert!(exclusion(&fixture).unwrap().contains("shop/other"));
        fixture.others.clear();
        assert_eq!(fixture.reconcile(), "", "it would undo the other upgrade");
        fixture.retry("1");
        assert_eq!(fixture.reconcile(), "delete, create");
        assert!(fixture.node_op.unwrap().spec.rollout.include_new_nodes);
    }
}

#[test]
fn later_digest_of_same_tag_supersedes() {
    let resolved = |digest: &str| {
        let mut fixture = completed(FOLLOWING);
        let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
        status.image = serde_json::from_value(json!({"name": "v2", "digest": digest})).unwrap();
        fixture.reconcile();
        fixture
    };
    for (digest, requests) in [("a", ""), ("b", r#"{"includeNewNodes":null}"#)] {
        let mut fixture = resolved("a");
        let mut other = resolved(digest).upgrade;
        other.metadata.name = Some("z".to_owned());
        fixture.others = vec![other];
        assert_eq!(fixture.reconcile(), requests);
    }
}

#[test]
fn new_nodes_since_resets_only_for_new_image() {
    let since = |fixture: &Fixture| {
        let command = &fixture.node_op.as_ref().unwrap().spec.command;
        let options = command[3].strip_prefix("--options=").unwrap();
        options.parse::<UpgradeOptions>().unwrap().new_nodes_since
    };
    // With `force`, the retry of a completed upgrade still excludes the nodes that are done.
    let mut fixture = completed(&format!("{FOLLOWING}\nforce: true"));
    fixture.second = 50;
    fixture.retry("1");
    assert_eq!(fixture.reconcile(), "replaced, delete, create");
    assert_eq!(since(&fixture), Some(at(10).as_second()));
    assert_eq!(fixture.listed_nodes(), ["", "a-1"], "another Node a is new");
    fixture.report(COMPLETED, "");
    fixture.reconcile();
    assert_eq!(
        fixture.status().node_statuses["a"].phase,
        NodePhase::Completed
    );
    fixture.edit("image: v1\nincludeNewNodes: true");
    fixture.reconcile();
    assert_eq!(since(&fixture), Some(at(50).as_second()));
}

#[test]
fn deleted_node_op_reports_exclusion() {
    let mut fixture = completed(FOLLOWING);
    fixture.node_op = None;
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
    assert!(exclusion(&fixture).unwrap().contains("the NodeOp is gone"));
}

#[test]
fn rejected_patch_keeps_result() {
    let mut fixture = completed(FOLLOWING);
    fixture.edit(&format!("{FOLLOWING}\npaused: true"));
    fixture.rejection = Some("policy");
    fixture.reconcile();
    assert_eq!(fixture.state(), ["Completed", "Ready"]);
    let message = fixture.status().message.as_deref();
    assert_eq!(message, Some("Cannot edit nodeop/to-v2: policy"));
    fixture.rejection = None;
    assert_eq!(fixture.reconcile(), r#"{"paused":true}"#);
}

#[test]
fn rejected_patch_does_not_hide_running_node() {
    let mut fixture = completed(FOLLOWING);
    fixture.report(RUNNING, "a: {phase: Completed}, b: {phase: Running}");
    fixture.edit(&format!("{FOLLOWING}\npaused: true"));
    fixture.rejection = Some("policy");
    fixture.reconcile();
    assert_eq!(fixture.state()[0], "NodeOpRejected");
}

#[test]
fn adopted_node_op_includes_no_new_nodes() {
    let mut fixture = completed(FOLLOWING);
    fixture.report(["Complete", "Adopted"], "a: {phase: Completed}");
    fixture.reconcile();
    assert!(exclusion(&fixture).unwrap().contains("cannot continue"));
}

#[test]
fn older_upgrade_edited_later_supersedes() {
    let mut older = super::intent::finished("image: v1", COMPLETED, "a: {phase: Completed}");
    older.edit("image: v3");
    older.reconcile();
    older.upgrade.metadata.name = Some("older".to_owned());
    let mut fixture = completed(FOLLOWING);
    fixture.others = vec![older.upgrade];
    assert_eq!(fixture.reconcile(), r#"{"includeNewNodes":null}"#);
}

#[test]
fn running_or_unreadable_upgrade_is_compared_by_digest() {
    let resolved = |state, digest: &str| {
        let mut fixture = Fixture::with_status(FOLLOWING, state, "a: {phase: Completed}");
        let status = fixture.node_op.as_mut().unwrap().status.as_mut().unwrap();
        status.image = serde_json::from_value(json!({"name": "v2", "digest": digest})).unwrap();
        fixture.reconcile();
        fixture.upgrade
    };
    let own = resolved(COMPLETED, "a");
    for (name, digest, is_preview, supersedes) in [
        ("z", "b", false, true),
        ("z", "a", false, false),
        ("a", "b", false, false),
        ("z", "b", true, false),
    ] {
        let mut other = resolved(RUNNING, digest);
        other.metadata.name = Some(name.to_owned());
        other.spec.paused = is_preview;
        let mut found = [Precedence::default(), Precedence::default()];
        found[0].add(&own, &other, at(0));
        found[1].add_unreadable(&own, &serde_json::from_value(json!(other)).unwrap(), at(0));
        let found = found.map(|precedence| precedence.superseding.is_some());
        assert_eq!(found, [supersedes; 2], "{name} {digest} {is_preview}");
    }
}
