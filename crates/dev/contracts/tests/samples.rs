//! Reads what each format has stored with the types of `api-types`. A crate with a private stored
//! type has a test with `samples` in its name beside that type.

use std::collections::BTreeSet;
use std::fs;

use api_types::agent::node_config::ConfigCode;
use api_types::agent::{
    OverridableCheck, RebootCode, StepResult, UpgradeCode, UpgradeOptions, WatchdogBlocker,
    watchdog_seconds,
};
use api_types::finished::Finished;
use api_types::next_boot::NextBoot;
use api_types::{NodeConfigStatus, NodeOpStatus, NodeOpUpgradeStatus, OSArtifactStatus};
use contracts::samples;
use ring::digest::{Context, SHA256};
use serde_json::json;
use strum::IntoEnumIterator as _;

/// The start of the SHA-256 of each released format's directory. A release adds its own.
const RELEASED: [u64; samples::UNRELEASED as usize - 1] = [
    0xc2cf_f6a0_7714_78f0,
    0x97bb_8c4f_99c8_5700,
    0x2b88_e933_eb09_783c,
];

#[test]
fn samples_of_released_formats_never_change() {
    for (format, expected) in (1..).zip(RELEASED) {
        let files: BTreeSet<_> = fs::read_dir(format!("samples/format-{format}"))
            .unwrap()
            .map(|file| file.unwrap().path())
            .collect();
        let mut hash = Context::new(&SHA256);
        for file in files {
            hash.update(file.file_name().unwrap().as_encoded_bytes());
            hash.update(&fs::read(file).unwrap());
        }
        let found = u64::from_be_bytes(*hash.finish().as_ref().first_chunk().unwrap());
        assert_eq!(found, expected, "format {format} has the hash {found:#x}");
    }
}

#[test]
fn samples_of_node_op_status_survive() {
    samples::check_open::<NodeOpStatus>("nodeop-status");
}

#[test]
fn samples_of_upgrade_status_survive() {
    samples::check_open::<NodeOpUpgradeStatus>("nodeopupgrade-status");
}

#[test]
fn samples_of_node_config_status_survive() {
    samples::check_open::<NodeConfigStatus>("nodeconfig-status");
}

#[test]
fn samples_of_artifact_status_survive() {
    samples::check_open::<OSArtifactStatus>("osartifact-status");
}

#[test]
fn samples_of_annotations_survive() {
    samples::check_open::<Finished>("finished");
    samples::check_open::<NextBoot>("next-boot");
}

#[test]
fn samples_of_agent_options_survive() {
    samples::check::<UpgradeOptions>("upgrade-options");
}

#[test]
fn samples_of_format_1_migrate_to_present_fields() {
    let stored = &samples::read("nodeop-status")[0].value;
    let status: NodeOpStatus = serde_json::from_value(stored.clone()).unwrap();
    let migrated = status.migrated().unwrap();
    assert_eq!(migrated.migrated(), None);

    let mut expected = stored.clone();
    let internal = &mut expected["nodeStatuses"]["worker-1"]["internal"];
    let internal = internal.as_object_mut().unwrap();
    let seconds = internal.remove("watchdogSeconds").unwrap();
    internal.insert("watchdog".to_owned(), json!({"seconds": seconds}));
    internal.remove("unconfirmedBootID").unwrap();
    internal.insert("unconfirmed".to_owned(), json!({}));
    assert_eq!(json!(migrated), expected);
}

#[test]
fn samples_of_agent_reports_keep_their_codes() {
    let known: BTreeSet<String> = UpgradeCode::iter()
        .map(|code| code.to_string())
        .chain(OverridableCheck::iter().map(|code| code.to_string()))
        .chain(WatchdogBlocker::iter().map(|code| code.to_string()))
        .chain(ConfigCode::iter().map(|code| code.to_string()))
        .chain(RebootCode::iter().map(|code| code.to_string()))
        .collect();
    let mut without_sample = known.clone();
    for sample in samples::read("agent-report") {
        let (text, place) = (sample.text(), &sample.place);
        let result = StepResult::from(text);
        assert_eq!(result.to_string(), text, "{place}");
        assert_eq!(result.next_step.is_some(), text.contains("next step"));
        assert_eq!(result.warning.is_some(), text.contains("warning"));
        let is_armed = text.starts_with("WatchdogArmed");
        assert_eq!(watchdog_seconds(text), is_armed.then_some(1800), "{place}");
        let code: String = result.code().unwrap();
        assert!(known.contains(&code), "{place}: {code} is no longer known");
        without_sample.remove(&code);
    }
    let lines = without_sample.iter().map(|code| json!(code).to_string());
    samples::require_samples("agent-report", lines);
}

#[test]
fn samples_of_metadata_keys_survive() {
    let keys = include_str!("../../../api-types/src/names.rs")
        .split("pub const ")
        .filter(|item| {
            ["ANNOTATION_", "FINALIZER_", "LABEL_"]
                .iter()
                .any(|prefix| item.starts_with(prefix))
        })
        .map(|item| item.split('"').nth(1).unwrap())
        .chain([api_types::detection::ANNOTATION_DETECTED]);
    samples::check_words("metadata-key", keys);
}
