//! Tests two upgrades that select the same node.

use api_types::agent::{SkipPolicy, UpgradeOptions};

use super::*;

/// Returns an upgrade with another name, created at this second.
pub(super) fn other(name: &str, spec: &str, second: i64) -> NodeOpUpgrade {
    let mut other = upgrade(spec);
    other.metadata.name = Some(name.to_owned());
    other.metadata.uid = Some(name.to_owned());
    other.metadata.creation_timestamp = Some(Time(at(second)));
    other
}

/// Returns a fixture whose upgrade was created at second 10, alongside another upgrade.
pub(super) fn beside(other: NodeOpUpgrade, spec: &str) -> Fixture {
    let mut fixture = Fixture::new(spec);
    fixture.upgrade.metadata.creation_timestamp = Some(Time(at(10)));
    fixture.others = vec![other];
    fixture
}

/// Returns which nodes the preflight of the NodeOp skips.
fn skip_policy(fixture: &Fixture) -> SkipPolicy {
    let preflight = fixture.node_op.as_ref().unwrap().spec.preflight.as_ref();
    let options = preflight.unwrap().command[3].strip_prefix("--options=");
    options.unwrap().parse::<UpgradeOptions>().unwrap().skip
}

#[test]
fn later_upgrade_ends_wait_for_cluster() {
    for (spec, expected) in [
        ("image: v3", "stop waiting"),
        ("image: v3\npaused: true", ""),
        ("image: v2", ""),
    ] {
        let mut fixture = Fixture::with_status(
            "image: v2",
            ["", "ClusterDegraded"],
            "a: {phase: Completed}",
        );
        assert_eq!(fixture.reconcile(), "");
        fixture.others = vec![other("fix", spec, 100_000)];
        assert_eq!(fixture.reconcile(), expected, "{spec}");
    }
}

#[test]
fn younger_upgrade_waits_for_older() {
    for (second, name, waits) in [
        (9, "b", true),
        (11, "b", false),
        (10, "a", true),
        (10, "z", false),
    ] {
        let mut fixture = beside(other(name, "image: v3", second), "image: v2");
        let requests = fixture.reconcile();
        assert_eq!(
            requests,
            if waits { "" } else { "create" },
            "{second} {name}"
        );
        if waits {
            assert_eq!(fixture.state(), ["OtherUpgrade", "Reconciling"]);
            assert_eq!(fixture.status().phase, Some(UpgradePhase::Pending));
            let message = fixture.status().message.as_deref().unwrap();
            assert!(
                message.contains(&format!("nodeopupgrade/{name} in namespace shop")),
                "{message}"
            );
            let events = status::reports(&NodeOpUpgradeStatus::default(), fixture.status());
            assert_eq!(events[0].reason, "OtherUpgrade");
            assert_eq!(events[0].note, message);
        }
    }
}

#[test]
fn upgrade_that_waited_skips_newer_versions() {
    let mut fixture = beside(other("first", "image: v3", 0), "image: v2");
    fixture.reconcile();
    fixture.others.clear();
    assert_eq!(fixture.reconcile(), "create");
    assert_eq!(skip_policy(&fixture), SkipPolicy::SameOrNewerVersion);
    fixture.report(FAILED, "a: {phase: Failed, reason: VerifyFailed}");
    fixture.reconcile();
    fixture.retry("monday");
    fixture.reconcile();
    assert_eq!(skip_policy(&fixture), SkipPolicy::SameOrNewerVersion);
    fixture.report(COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    fixture.edit("image: v1");
    fixture.reconcile();
    assert_eq!(skip_policy(&fixture), SkipPolicy::SameVersion);
}

#[test]
fn started_upgrade_blocks_until_finished() {
    let mut running = Fixture::with_status("image: v3", RUNNING, "a: {phase: Running}");
    running.reconcile();
    running.upgrade.metadata = other("running", "image: v3", 99).metadata;
    let mut fixture = beside(running.upgrade.clone(), "image: v2");
    assert_eq!(fixture.reconcile(), "");
    // An upgrade that has started ignores other upgrades, even after an in-place update.
    running.others = vec![fixture.upgrade.clone()];
    running.edit("image: v3\npaused: true");
    assert!(!needs_new_node_op(&running.upgrade));
    for end in [COMPLETED, FAILED] {
        let mut finished = Fixture::with_status("image: v3", end, "a: {phase: Completed}");
        finished.reconcile();
        finished.upgrade.metadata = other("finished", "image: v3", 0).metadata;
        let mut fixture = beside(finished.upgrade, "image: v2");
        assert_eq!(fixture.reconcile(), "create");
    }
}

/// Deleting the NodeOp would uncordon its nodes.
#[test]
fn edited_upgrade_keeps_node_op_while_waiting() {
    let mut fixture = Fixture::with_status("image: v1", RUNNING, "a: {phase: Running}");
    fixture.upgrade.metadata.creation_timestamp = Some(Time(at(10)));
    fixture.others = vec![other("first", "image: v3", 0)];
    fixture.edit("image: v2");
    assert_eq!(fixture.reconcile(), "replaced");
    fixture.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
    assert_eq!(fixture.reconcile(), "");
    assert_eq!(fixture.state()[0], "OtherUpgrade");
    fixture.others.clear();
    // The previous NodeOp is still terminating.
    let terminating = fixture.node_op.as_mut().unwrap();
    terminating.metadata.deletion_timestamp = Some(Time(at(20)));
    assert_eq!(fixture.reconcile(), "");
    fixture.node_op = None;
    assert_eq!(fixture.reconcile(), "create");
    assert_eq!(fixture.listed_nodes(), ["a", ""]);
    assert_eq!(skip_policy(&fixture), SkipPolicy::SameOrNewerVersion);
}

#[test]
fn disjoint_selectors_or_same_image_do_not_wait() {
    for (one, two, waits) in [
        ("", "", true),
        ("matchLabels: {a: b}", "", true),
        ("matchLabels: {a: b}", "matchLabels: {a: b}", true),
        ("matchLabels: {a: b}", "matchLabels: {a: c}", false),
        ("matchLabels: {a: b}", "matchLabels: {c: d}", true),
        (
            "matchLabels: {a: b}",
            "matchExpressions: [{key: a, operator: NotIn, values: [b, c]}]",
            false,
        ),
        (
            "matchExpressions: [{key: a, operator: Exists}]",
            "matchExpressions: [{key: a, operator: DoesNotExist}]",
            false,
        ),
        (
            "matchExpressions: [{key: a, operator: In, values: [b, c]}]",
            "matchExpressions: [{key: a, operator: NotIn, values: [b]}]",
            true,
        ),
    ] {
        let spec = |image: &str, selector: &str| match selector {
            "" => format!("image: {image}"),
            _ => format!("image: {image}\nnodeSelector: {{{selector}}}"),
        };
        for (one, two) in [(one, two), (two, one)] {
            let mut fixture = beside(other("first", &spec("v3", one), 0), &spec("v2", two));
            assert_eq!(fixture.reconcile().is_empty(), waits, "{one} and {two}");
            let mut fixture = beside(other("first", &spec("v2", one), 0), &spec("v2", two));
            assert_eq!(fixture.reconcile(), "create", "the same image");
        }
    }
}

#[test]
fn status_is_stable_while_waiting() {
    let mut fixture = beside(other("b", "image: v3", 9), "image: v2");
    let others = std::mem::take(&mut fixture.others);
    fixture.reconcile();
    fixture.report(COMPLETED, "a: {phase: Completed}");
    fixture.reconcile();
    fixture.others = others;
    fixture.edit("image: v4");
    fixture.reconcile();
    let waiting = fixture.status().clone();
    assert_eq!(fixture.state()[0], "OtherUpgrade");
    fixture.second += 60;
    fixture.reconcile();
    assert_eq!(*fixture.status(), waiting);
}

/// The other upgrade is waiting for this upgrade, which therefore must not wait in turn.
#[test]
fn reverted_edit_does_not_deadlock() {
    let mut fixture = beside(other("b", "image: v3", 9), "image: v2");
    let others = std::mem::take(&mut fixture.others);
    fixture.reconcile();
    fixture.report(RUNNING, "a: {phase: Running}");
    fixture.others = others;
    fixture.edit("image: v4");
    assert_eq!(fixture.reconcile(), "replaced");
    fixture.edit("image: v2");
    fixture.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
    assert_eq!(fixture.reconcile(), "delete, create");
}

#[test]
fn edit_preview_is_paused_and_independent() {
    let owner = other("kairos", "image: v2", 0);
    let mut preview = beside(owner.clone(), "image: v3");
    preview
        .upgrade
        .owner_references_mut()
        .extend(owner.owner_ref(&()));
    assert_eq!(preview.reconcile(), "create");
    assert!(preview.node_op.unwrap().spec.paused);
    assert_eq!(beside(preview.upgrade, "image: v4").reconcile(), "create");
}
