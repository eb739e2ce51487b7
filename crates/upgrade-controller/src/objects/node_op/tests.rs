use std::collections::BTreeSet;

use api_types::Purpose;
use api_types::agent::OverridableCheck;
use serde_json::{Value, json};
use strum::IntoEnumIterator as _;

use super::*;
use crate::testing::upgrade;

/// Returns the options that the node agent reads from a command.
fn options_in(command: &[String]) -> UpgradeOptions {
    command[3]
        .strip_prefix("--options=")
        .unwrap()
        .parse()
        .unwrap()
}

fn built(spec: &str) -> NodeOpSpec {
    node_op(&upgrade(spec), &BuildSettings::default()).spec
}

#[test]
fn canary_upgrade_gets_all_safety_steps() {
    let upgrade = upgrade(
        "image: quay.io/kairos/opensuse:leap-15.6-standard-amd64-generic-v3.4.2-k3sv1.30.11-k3s1
imagePullSecrets: [{name: private-registry-secret}]
nodeSelector: {matchLabels: {kairos.io/managed: 'true'}}
concurrency: 1
stopOnFailure: true",
    );
    let node_op = node_op(&upgrade, &BuildSettings::default());
    insta::assert_yaml_snapshot!(node_op);
}

#[test]
fn each_node_op_shows_its_purpose() {
    let settings = BuildSettings::default();
    let both = upgrade("image: i\nupgradeRecovery: true");
    let only_recovery = upgrade("image: i\nupgradeRecovery: true\nupgradeActive: false");
    let recovery = recovery_node_op(&both, "i".to_owned(), Vec::new(), &settings);
    let automatic = rollback_node_op(&both, 0, Vec::new(), "agent");
    let manual = rollback::spec(Vec::new(), "agent", &RollbackScope::AnyImage);
    for (node_op, purpose) in [
        (node_op(&both, &settings), Purpose::Install),
        (node_op(&only_recovery, &settings), Purpose::Recovery),
        (recovery, Purpose::Recovery),
        (automatic, Purpose::AutomaticRollback),
        (NodeOp::new("manual", manual), Purpose::Rollback),
        (NodeOp::new("own", NodeOpSpec::default()), Purpose::Command),
    ] {
        assert_eq!(node_op.purpose(), purpose);
    }
}

/// The NodeOp is read on every reconcile, rewritten on every status change, and printed by kubectl
/// describe.
#[test]
fn example_spec_is_under_4_kib() {
    let example = include_str!("../../../../../deploy/examples/nodeopupgrade.yaml");
    let example: NodeOpUpgrade = serde_saphyr::from_str(example).unwrap();
    let spec = serde_json::to_string(&node_op(&example, &BuildSettings::default()).spec).unwrap();
    assert!(spec.len() < 4096, "{} bytes", spec.len());
}

/// Checks the table in `docs/decisions/upgrades.md`.
#[test]
fn stage_determines_commands_and_disruption() {
    let only_recovery = "upgradeActive: false\nupgradeRecovery: true";
    let both_forced = "force: true\nupgradeRecovery: true";
    let active = UpgradeStage::Active;
    let both = UpgradeStage::ActiveBeforeRecovery;
    for (input, stage, skip) in [
        ("", active, SkipPolicy::SameVersion),
        ("upgradeRecovery: true", both, SkipPolicy::SameVersion),
        (only_recovery, UpgradeStage::Recovery, SkipPolicy::Never),
        ("force: true", active, SkipPolicy::Never),
        (both_forced, both, SkipPolicy::Never),
    ] {
        let spec = built(&format!("image: i\n{input}"));
        let checks = spec.preflight.unwrap();
        let expected = UpgradeOptions {
            stage,
            skip,
            fallback_after_seconds: (input != only_recovery).then_some(1800),
            request_id: (input != only_recovery).then(|| request_id(&upgrade("image: i"))),
            ..UpgradeOptions::default()
        };
        for (command, step) in [(&checks.command, "preflight"), (&spec.command, "apply")] {
            assert_eq!(command[1..3], ["upgrade", step]);
            assert_eq!(options_in(command), expected, "{input}");
        }
        let reads_partition = input.contains("upgradeRecovery: true");
        assert_eq!(checks.privileged, reads_partition, "{input}");
        let drains = spec.drain_options.is_some_and(|options| options.enabled);
        let verifies = spec.verify.is_some();
        assert_eq!(
            [spec.cordon, drains, spec.reboot_on_success, verifies],
            [input != only_recovery; 4],
            "{input}"
        );
    }
}

/// Returns a row for each field of the upgrade: its path, a value other than the default, and the
/// corresponding path and value in the NodeOp.
fn fields() -> Vec<(String, Value, String, Value)> {
    let rows = json!([
        ["/image", "quay.example/kairos:v9", "/image", "quay.example/kairos:v9"],
        ["/image", "i@sha256:a", "/options/unknownDigest", "Upgrade"],
        ["/imagePullSecrets", [{"name": "key"}], "/imagePullSecrets", [{"name": "key"}]],
        ["/nodeSelector", {"matchLabels": {"a": "b"}},
            "/nodeSelector", {"matchLabels": {"a": "b"}}],
        ["/concurrency", 3, "/concurrency", 3],
        ["/concurrency", "25%", "/concurrency", "25%"],
        ["/stopOnFailure", false, "/stopOnFailure", false],
        ["/upgradeActive", false, "/options/stage", "Recovery"],
        ["/upgradeRecovery", false, "/options/stage", "Active"],
        ["/includeNewNodes", false, "/includeNewNodes", null],
        ["/force", true, "/options/skip", "Never"],
        ["/allow", ["OtherDistribution"], "/options/allow", ["OtherDistribution"]],
        ["/debug", true, "/options/debug", true],
        ["/resources", {"limits": {"cpu": "1m"}}, "/resources/limits/cpu", "1m"],
        ["/excludePaths", ["/a b", "/c"], "/command/4", "--exclude-path=/a b"],
        ["/excludePaths", ["/a,b"], "/preflight/command/4", "--exclude-path=/a?b"],
        ["/uncordonOnFailure", true, "/uncordonOnFailure", true],
        ["/drainOptions/enabled", false, "/drainOptions/enabled", false],
        ["/drainOptions/force", true, "/drainOptions/force", true],
        ["/drainOptions/gracePeriodSeconds", 7, "/drainOptions/gracePeriodSeconds", 7],
        ["/drainOptions/ignoreDaemonSets", false, "/drainOptions/ignoreDaemonSets", false],
        ["/drainOptions/deleteEmptyDirData", false, "/drainOptions/deleteEmptyDirData", false],
        ["/drainOptions/timeoutSeconds", 11, "/drainOptions/timeoutSeconds", 11],
        ["/paused", true, "/paused", true],
        ["/fallbackAfterSeconds", 0, "/options/fallbackAfterSeconds", null],
        ["/rebootTimeoutSeconds", 4000, "/rebootTimeoutSeconds", 4000],
        ["/verifyTimeoutSeconds", 2000, "/verify/activeDeadlineSeconds", 2000],
        ["/activeDeadlineSeconds", 90, "/activeDeadlineSeconds", 90],
        ["/jobTTLSecondsAfterFinished", 0, "/jobTTLSecondsAfterFinished", 0],
    ]);
    serde_json::from_value(rows).unwrap()
}

/// Returns a spec in which every field is set, so that its JSON contains all fields.
fn upgrade_of_both_systems() -> Value {
    let spec = "{image: i, imagePullSecrets: [], nodeSelector: {matchLabels: {c: d}}, \
                excludePaths: [], allow: [], resources: {}, \
                rebootTimeoutSeconds: 5000, stopOnFailure: true, upgradeRecovery: true, \
                includeNewNodes: true, rollbackOnFailure: true, jobTTLSecondsAfterFinished: 9, \
                drainOptions: {gracePeriodSeconds: 0, deleteEmptyDirData: true}}";
    serde_json::to_value(upgrade(spec).spec).unwrap()
}

/// Returns the spec of the NodeOp as JSON, with the options of its command at `/options`.
fn spec_of(input: &Value) -> Value {
    let input: NodeOpUpgradeSpec = serde_json::from_value(input.clone()).unwrap();
    let accepted = AcceptedRequest::default();
    let spec = spec(
        &NodeOpUpgrade::new("to-v2", input.clone()),
        input.first_stage(),
        &accepted,
        &BuildSettings::default(),
    );
    let mut json = serde_json::to_value(&spec).unwrap();
    json["options"] = serde_json::to_value(options_in(&spec.command)).unwrap();
    json
}

#[test]
fn every_field_reaches_node_op() {
    let table = fields();
    let plain = upgrade_of_both_systems();
    for (field, value, target, expected) in &table {
        let mut input = plain.clone();
        *input
            .pointer_mut(field)
            .unwrap_or_else(|| panic!("no field {field}")) = value.clone();
        let built = spec_of(&input);
        let actual = built.pointer(target).cloned().unwrap_or_default();
        assert_eq!(&actual, expected, "{field} at {target}");
        assert_ne!(built, spec_of(&plain), "{field} changes nothing");
    }
    let named: BTreeSet<&str> = table
        .iter()
        .filter_map(|(field, ..)| field.split('/').nth(1))
        // This field starts another NodeOp; see `decide::tests::rollback`.
        .chain(["rollbackOnFailure"])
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
fn preflight_and_command_have_deadlines() {
    let settings = BuildSettings {
        preflight_deadline_seconds: 60,
        agent_image: None,
    };
    let spec = node_op(&upgrade("image: i"), &settings).spec;
    assert_eq!(spec.preflight.unwrap().active_deadline_seconds, 60);
    assert_eq!(spec.active_deadline_seconds, Some(7200));
}

#[test]
fn reboot_timeout_outlasts_automatic_fallback() {
    for (input, expected) in [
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
        let spec = built(&format!("image: i\n{input}"));
        assert_eq!(spec.reboot_timeout_seconds, expected, "{input}");
    }
}

#[test]
fn stop_on_failure_defaults_to_true() {
    for (input, expected) in [
        ("", true),
        ("stopOnFailure: false", false),
        ("stopOnFailure: true", true),
        ("maxFailures: 1", false),
        ("maxFailures: 1\nstopOnFailure: false", false),
    ] {
        let spec = built(&format!("image: i\n{input}"));
        assert_eq!(spec.stop_on_failure, Some(expected), "{input}");
    }
}

#[test]
fn every_check_can_be_overridden() {
    for code in OverridableCheck::iter() {
        let spec = built(&format!("image: i\nallow: [{code}]"));
        assert_eq!(options_in(&spec.preflight.unwrap().command).allow, [code]);
    }
}

#[test]
fn long_name_is_kept_in_annotation() {
    let mut upgrade = upgrade("image: i");
    upgrade.metadata.name = Some("u".repeat(253));
    let node_op = node_op(&upgrade, &BuildSettings::default());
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

#[test]
fn only_image_of_automatic_update_keeps_minor_version() {
    for (image, expected) in [("os:1.4.3", true), ("os:by-hand", false)] {
        let mut upgrade = upgrade(&format!("image: {image}"));
        let record = json!({"image": "os:1.4.3", "keepsKubernetesMinor": true});
        upgrade.annotations_mut().insert(
            api_types::names::ANNOTATION_AUTO_UPDATE.to_owned(),
            record.to_string(),
        );
        let spec = node_op(&upgrade, &BuildSettings::default()).spec;
        let options = options_in(&spec.preflight.unwrap().command);
        assert_eq!(options.keeps_kubernetes_minor, expected, "{image}");
    }
}

#[test]
fn unreadable_record_of_automatic_updates_keeps_minor_version() {
    let mut upgrade = upgrade("image: os:1.4.3");
    let key = api_types::names::ANNOTATION_AUTO_UPDATE.to_owned();
    upgrade.annotations_mut().insert(key, "{".to_owned());
    let spec = node_op(&upgrade, &BuildSettings::default()).spec;
    assert!(options_in(&spec.preflight.unwrap().command).keeps_kubernetes_minor);
}
