use std::collections::BTreeSet;

use serde_json::Value;

use super::*;
use crate::testing::upgrade;

/// Returns the arguments of a command without the script.
fn arguments(command: &[String]) -> &[String] {
    &command[4..]
}

fn built(spec: &str) -> NodeOpSpec {
    node_op(&upgrade(spec), BuildSettings::default()).spec
}

/// Replaces the script with a short word, to keep snapshots readable.
fn without_script(mut node_op: NodeOp) -> NodeOp {
    let spec = &mut node_op.spec;
    for command in [
        Some(&mut spec.command),
        spec.preflight.as_mut().map(|check| &mut check.command),
        spec.verify.as_mut().map(|check| &mut check.command),
    ]
    .into_iter()
    .flatten()
    {
        "SCRIPT".clone_into(&mut command[2]);
    }
    node_op
}

#[test]
fn a_canary_upgrade_becomes_a_node_op_with_all_safety_steps() {
    let upgrade = upgrade(
        "image: quay.io/kairos/opensuse:leap-15.6-standard-amd64-generic-v3.4.2-k3sv1.30.11-k3s1
imagePullSecrets: [{name: private-registry-secret}]
nodeSelector: {matchLabels: {kairos.io/managed: 'true'}}
concurrency: 1
stopOnFailure: true",
    );
    let node_op = without_script(node_op(&upgrade, BuildSettings::default()));
    insta::assert_yaml_snapshot!(node_op);
}

/// The table in `docs/decisions/upgrades.md`.
#[test]
fn each_choice_of_systems_has_its_commands_and_only_the_active_system_disturbs_the_node() {
    let only_recovery = "upgradeActive: false\nupgradeRecovery: true";
    for (asked, preflight, command) in [
        ("", "active", "active recheck fallback-after=1800 --"),
        (
            "upgradeActive: false",
            "active",
            "active recheck fallback-after=1800 --",
        ),
        (
            "upgradeRecovery: true",
            "recovery active",
            "recovery active recheck fallback-after=1800 --",
        ),
        (only_recovery, "any-version recovery", "recovery --"),
        (
            "force: true",
            "any-version active",
            "active fallback-after=1800 --",
        ),
        (
            "force: true\nupgradeRecovery: true",
            "any-version recovery active",
            "recovery active fallback-after=1800 --",
        ),
    ] {
        let spec = built(&format!("image: i\n{asked}"));
        let checks = spec.preflight.unwrap();
        let words = [&checks.command, &spec.command].map(|command| arguments(command).join(" "));
        let expected = [format!("preflight {preflight}"), format!("run {command}")];
        assert_eq!(words, expected, "{asked}");
        let reads_partition = asked.contains("upgradeRecovery: true");
        assert_eq!(checks.privileged, reads_partition, "{asked}");
        let drains = spec.drain_options.is_some_and(|options| options.enabled);
        let verifies = spec.verify.is_some();
        assert_eq!(
            [spec.cordon, drains, spec.reboot_on_success, verifies],
            [asked != only_recovery; 4],
            "{asked}"
        );
    }
}

/// Each row: a field of the upgrade, a value other than its default, and both in the NodeOp.
const FIELDS: &str = "
- [/image, 'quay.example/kairos:v9', /image, 'quay.example/kairos:v9']
- [/imagePullSecrets, [{name: key}], /imagePullSecrets, [{name: key}]]
- [/nodeSelector, {matchLabels: {a: b}}, /nodeSelector, {matchLabels: {a: b}}]
- [/concurrency, 3, /concurrency, 3]
- [/concurrency, 25%, /concurrency, 25%]
- [/stopOnFailure, false, /stopOnFailure, false]
- [/upgradeActive, false, /command/6, --]
- [/upgradeRecovery, false, /command/5, active]
- [/force, true, /command/7, fallback-after=1800]
- [/allow, [OtherDistribution], /preflight/command/7, OtherDistribution]
- [/debug, true, /command/7, debug]
- [/excludePaths, [/a b, /c], /command/10, /a b]
- [/excludePaths, ['/a,b'], /command/10, '/a?b']
- [/uncordonOnFailure, true, /uncordonOnFailure, true]
- [/drainOptions/enabled, false, /drainOptions/enabled, false]
- [/drainOptions/force, true, /drainOptions/force, true]
- [/drainOptions/gracePeriodSeconds, 7, /drainOptions/gracePeriodSeconds, 7]
- [/drainOptions/ignoreDaemonSets, false, /drainOptions/ignoreDaemonSets, false]
- [/drainOptions/deleteEmptyDirData, false, /drainOptions/deleteEmptyDirData, false]
- [/drainOptions/timeoutSeconds, 11, /drainOptions/timeoutSeconds, 11]
- [/paused, true, /paused, true]
- [/fallbackAfterSeconds, 0, /command/8, --]
- [/rebootTimeoutSeconds, 4000, /rebootTimeoutSeconds, 4000]
- [/verifyTimeoutSeconds, 2000, /verify/activeDeadlineSeconds, 2000]
";

/// Returns a spec in which each field has a value, so that its JSON contains all fields.
fn upgrade_of_both_systems() -> Value {
    let spec = "{image: i, imagePullSecrets: [], nodeSelector: {matchLabels: {c: d}}, excludePaths: [], allow: [], \
                rebootTimeoutSeconds: 5000, stopOnFailure: true, upgradeRecovery: true, \
                drainOptions: {gracePeriodSeconds: 0}}";
    serde_json::to_value(upgrade(spec).spec).unwrap()
}

fn spec_of(asked: &Value) -> Value {
    let asked: NodeOpUpgradeSpec = serde_json::from_value(asked.clone()).unwrap();
    serde_json::to_value(spec(&asked, false, BuildSettings::default())).unwrap()
}

#[test]
fn every_field_of_the_spec_reaches_the_node_op() {
    let table: Vec<(String, Value, String, Value)> = serde_saphyr::from_str(FIELDS).unwrap();
    let plain = upgrade_of_both_systems();
    for (field, value, arrival, expected) in &table {
        let mut asked = plain.clone();
        *asked
            .pointer_mut(field)
            .unwrap_or_else(|| panic!("no field {field}")) = value.clone();
        let built = spec_of(&asked);
        let arrived = built.pointer(arrival).cloned().unwrap_or_default();
        assert_eq!(&arrived, expected, "{field} at {arrival}");
        assert_ne!(built, spec_of(&plain), "{field} changes nothing");
    }
    let named: BTreeSet<&str> = table
        .iter()
        .filter_map(|(field, ..)| field.split('/').nth(1))
        .collect();
    let fields: BTreeSet<&str> = plain
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str)
        .collect();
    assert_eq!(named, fields, "a field is missing in the table");
}

#[test]
fn the_deadlines_of_the_controller_apply_to_preflight_and_upgrade() {
    let settings = BuildSettings {
        preflight_deadline_seconds: 60,
        upgrade_deadline_seconds: 90,
    };
    let spec = node_op(&upgrade("image: i"), settings).spec;
    assert_eq!(spec.preflight.unwrap().active_deadline_seconds, 60);
    assert_eq!(spec.active_deadline_seconds, Some(90));
}

#[test]
fn a_node_has_time_to_go_back_by_itself_before_its_reboot_times_out() {
    for (said, expected) in [
        ("", 1800 + 2 * 1800),
        ("fallbackAfterSeconds: 600", 1800 + 2 * 600),
        ("fallbackAfterSeconds: 0", 1800),
        // An explicit value is never changed. The CRD rejects one that is too short.
        (
            "fallbackAfterSeconds: 600\nrebootTimeoutSeconds: 1500",
            1500,
        ),
        ("fallbackAfterSeconds: 0\nrebootTimeoutSeconds: 240", 240),
    ] {
        let spec = built(&format!("image: i\n{said}"));
        assert_eq!(spec.reboot_timeout_seconds, expected, "{said}");
    }
}

#[test]
fn an_upgrade_stops_at_its_first_failure_unless_it_says_otherwise() {
    for (said, expected) in [
        ("", true),
        ("stopOnFailure: false", false),
        ("stopOnFailure: true", true),
        ("maxFailures: 1", false),
        ("maxFailures: 1\nstopOnFailure: false", false),
    ] {
        let spec = built(&format!("image: i\n{said}"));
        assert_eq!(spec.stop_on_failure, expected, "{said}");
    }
}

/// The script reports them, and the message names them.
#[test]
fn each_refusal_that_the_script_knows_can_be_permitted() {
    let script = include_str!("../upgrade.sh");
    let codes = script.split("refuse \"").skip(1);
    for code in codes.filter_map(|text| text.split('"').next()) {
        let spec = built(&format!("image: i\nallow: [{code}]\nexcludePaths: [/a]"));
        let preflight = spec.preflight.unwrap().command;
        assert_eq!(
            arguments(&preflight),
            ["preflight", "active", code, "--", "/a"]
        );
    }
}

#[test]
fn an_annotation_has_the_full_name_if_it_is_too_long_for_a_label() {
    let mut upgrade = upgrade("image: i");
    upgrade.metadata.name = Some("u".repeat(253));
    let node_op = node_op(&upgrade, BuildSettings::default());
    assert_eq!(node_op.metadata.name, upgrade.metadata.name);
    assert!(node_op.metadata.labels.unwrap()[LABEL_NODEOPUPGRADE].len() <= 63);
    assert_eq!(
        node_op
            .metadata
            .annotations
            .unwrap()
            .get(LABEL_NODEOPUPGRADE),
        upgrade.metadata.name.as_ref()
    );
}
