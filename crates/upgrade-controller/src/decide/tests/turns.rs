//! Tests two upgrades that select the same node.

use api_types::agent::{SkipPolicy, UpgradeOptions};

use super::*;

/// Returns an upgrade with another name, created at this second.
fn other(name: &str, spec: &str, second: i64) -> NodeOpUpgrade {
    let mut other = upgrade(spec);
    other.metadata.name = Some(name.to_owned());
    other.metadata.uid = Some(name.to_owned());
    other.metadata.creation_timestamp = Some(Time(at(second)));
    other
}

/// Returns a fixture whose upgrade was created at second 10, alongside another upgrade.
fn beside(other: NodeOpUpgrade, spec: &str) -> Site {
    let mut site = Site::new(spec);
    site.upgrade.metadata.creation_timestamp = Some(Time(at(10)));
    site.others = vec![other];
    site
}

/// Returns which nodes the preflight of the NodeOp skips.
fn skip_policy(site: &Site) -> SkipPolicy {
    let preflight = site.node_op.as_ref().unwrap().spec.preflight.as_ref();
    let options = preflight.unwrap().command[3].strip_prefix("--options=");
    options.unwrap().parse::<UpgradeOptions>().unwrap().skip
}

#[test]
fn of_two_unfinished_upgrades_the_younger_one_waits_and_names_the_other() {
    for (second, name, waits) in [
        (9, "b", true),
        (11, "b", false),
        (10, "a", true),
        (10, "z", false),
    ] {
        let mut site = beside(other(name, "image: v3", second), "image: v2");
        let requests = site.reconcile();
        assert_eq!(
            requests,
            if waits { "" } else { "create" },
            "{second} {name}"
        );
        if waits {
            assert_eq!(site.state(), ["OtherUpgrade", "Reconciling"]);
            assert_eq!(site.status().phase, Some(UpgradePhase::Pending));
            let message = site.status().message.as_deref().unwrap();
            assert!(
                message.contains(&format!("nodeopupgrade/{name} in namespace shop")),
                "{message}"
            );
            let events = status::reports(&NodeOpUpgradeStatus::default(), site.status());
            assert_eq!(events[0].reason, "OtherUpgrade");
            assert_eq!(events[0].note, message);
        }
    }
}

#[test]
fn when_its_turn_comes_an_upgrade_leaves_newer_versions_alone_until_another_image_is_set() {
    let mut site = beside(other("first", "image: v3", 0), "image: v2");
    site.reconcile();
    site.others.clear();
    assert_eq!(site.reconcile(), "create");
    assert_eq!(skip_policy(&site), SkipPolicy::SameOrNewerVersion);
    site.report(FAILED, "a: {phase: Failed, reason: VerifyFailed}");
    site.reconcile();
    site.retry("monday");
    site.reconcile();
    assert_eq!(skip_policy(&site), SkipPolicy::SameOrNewerVersion);
    site.report(COMPLETED, "a: {phase: Completed}");
    site.reconcile();
    site.edit("image: v1");
    site.reconcile();
    assert_eq!(skip_policy(&site), SkipPolicy::SameVersion);
}

#[test]
fn an_upgrade_that_has_begun_goes_first_and_a_finished_one_holds_up_nobody() {
    let mut running = Site::at_work("image: v3", RUNNING, "a: {phase: Running}");
    running.reconcile();
    running.upgrade.metadata = other("running", "image: v3", 99).metadata;
    let mut site = beside(running.upgrade.clone(), "image: v2");
    assert_eq!(site.reconcile(), "");
    // An upgrade that has started ignores other upgrades, even after an in-place update.
    running.others = vec![site.upgrade.clone()];
    running.edit("image: v3\npaused: true");
    assert!(!wants_more(&running.upgrade));
    for end in [COMPLETED, FAILED] {
        let mut ended = Site::at_work("image: v3", end, "a: {phase: Completed}");
        ended.reconcile();
        ended.upgrade.metadata = other("ended", "image: v3", 0).metadata;
        let mut site = beside(ended.upgrade, "image: v2");
        assert_eq!(site.reconcile(), "create");
    }
}

#[test]
fn an_edited_upgrade_keeps_its_node_op_and_so_the_cordons_while_it_waits() {
    let mut site = Site::at_work("image: v1", RUNNING, "a: {phase: Running}");
    site.upgrade.metadata.creation_timestamp = Some(Time(at(10)));
    site.others = vec![other("first", "image: v3", 0)];
    site.edit("image: v2");
    assert_eq!(site.reconcile(), "replaced");
    site.report(REPLACED, "a: {phase: Failed, reason: Replaced}");
    assert_eq!(site.reconcile(), "");
    assert_eq!(site.state()[0], "OtherUpgrade");
    site.others.clear();
    // The previous NodeOp is still terminating.
    let going = site.node_op.as_mut().unwrap();
    going.metadata.deletion_timestamp = Some(Time(at(20)));
    assert_eq!(site.reconcile(), "");
    site.node_op = None;
    assert_eq!(site.reconcile(), "create");
    assert_eq!(site.named(), ["a", ""]);
    assert_eq!(skip_policy(&site), SkipPolicy::SameOrNewerVersion);
}

#[test]
fn upgrades_for_other_nodes_or_to_the_same_image_do_not_wait() {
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
            let mut site = beside(other("first", &spec("v3", one), 0), &spec("v2", two));
            assert_eq!(site.reconcile().is_empty(), waits, "{one} and {two}");
            let mut site = beside(other("first", &spec("v2", one), 0), &spec("v2", two));
            assert_eq!(site.reconcile(), "create", "the same image");
        }
    }
}
