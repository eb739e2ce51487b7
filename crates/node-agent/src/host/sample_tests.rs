//! Reads the files that each format has left on a node. The paths are part of the formats, so they
//! are spelled out here.

use std::fs;

use contracts::samples;
use kairos_host::digest;
use kairos_host::root::HostRoot;
use strum::IntoEnumIterator as _;
use tempfile::TempDir;

use super::previous_image::last_upgrade::LastUpgrade;
use super::watchdog::configuration::Marker;
use super::watchdog::notes::{Gateway, Note, Notes, Verification};
use super::watchdog::plan::Plan;

/// Returns a node that has only this file.
fn node_with(path: &str, text: &str) -> (TempDir, HostRoot) {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
    let host = HostRoot::open(directory.path()).unwrap();
    (directory, host)
}

/// Requires that the samples of each format that has any are read as `expected`, in this order.
fn check_meanings<T: PartialEq + std::fmt::Debug>(
    kind: &str,
    path: &str,
    read: impl Fn(&HostRoot) -> T,
    expected: &[T],
) {
    let samples = samples::read(kind);
    for of_format in samples.chunk_by(|one, next| one.format == next.format) {
        let format = of_format[0].format;
        let found: Vec<T> = of_format
            .iter()
            .map(|sample| read(&node_with(path, sample.text()).1))
            .collect();
        assert_eq!(found, expected, "{kind} of format {format}");
    }
}

/// Requires a sample of each word that this version writes.
fn require_words(kind: &str, words: impl Iterator<Item = impl ToString>) {
    let samples = samples::read(kind);
    let missing = words
        .map(|word| word.to_string())
        .filter(|word| samples.iter().all(|sample| sample.text() != word))
        .map(|word| format!("{word:?}"));
    samples::require_samples(kind, missing);
}

#[test]
fn samples_of_last_upgrade_survive() {
    samples::check::<LastUpgrade>("last-upgrade");
    for sample in samples::read("last-upgrade") {
        let json = sample.value.to_string();
        let (_node, host) = node_with("usr/local/.kairos/last-upgrade.json", &json);
        let note = LastUpgrade::read(&host).unwrap().unwrap();
        let is_ruled_out = sample.value["changes_kubernetes"] == false;
        assert_eq!(note.changes_kubernetes, !is_ruled_out, "{}", sample.place);
    }
}

#[test]
fn samples_of_watchdog_plan_survive() {
    samples::check::<Plan>("watchdog-plan");
    let hook = "oem/95_rollback_watchdog.yaml";
    check_meanings("watchdog-hook", hook, Plan::needs_gateway, &[true, false]);
    for sample in samples::read("watchdog-hook") {
        // The hook of format 1 has a shell script instead, and must not look like a missing one.
        let plan = Plan::read(&node_with(hook, sample.text()).1);
        let expected = (sample.format > 1).then_some(true);
        assert_eq!(plan.ok().map(|plan| plan.is_some()), expected);
    }
}

#[test]
fn samples_of_watchdog_reports_keep_their_meaning() {
    check_meanings(
        "gateway",
        "run/rollback-watchdog/network",
        |host| Gateway::reported(host).unwrap(),
        &[Some(Gateway::Reachable), Some(Gateway::Lost)],
    );
    require_words("gateway", Gateway::iter());
    check_meanings(
        "verification",
        "usr/local/.kairos/rollback-watchdog/verification",
        |host| Notes::for_image(host).verification(),
        &[Some(Verification::Pending), Some(Verification::Done)],
    );
    require_words("verification", Verification::iter());
}

#[test]
fn samples_of_notes_are_found() {
    samples::check_words("note", Note::iter());
    for note in Note::iter() {
        for directory in ["usr/local/.kairos", "oem/.rollback-watchdog"] {
            let (_node, host) = node_with(&format!("{directory}/rollback-watchdog/{note}"), "");
            assert!(Notes::for_image(&host).find(note).is_some());
            let (_node, host) = node_with(&format!("{directory}/configuration/{note}"), "");
            assert!(Notes::for_configuration(&host).find(note).is_some());
        }
    }
}

#[test]
fn samples_of_markers_are_found() {
    samples::check_words("marker", Marker::iter());
    for marker in Marker::iter() {
        for owner in samples::read("owner") {
            let path = format!("usr/local/.kairos/configuration/marker/{marker}");
            let (_node, host) = node_with(&path, owner.text());
            assert_eq!(Marker::read(&host, owner.text()).unwrap(), Some(marker));
        }
    }
}

#[test]
fn samples_of_image_digest_survive() {
    let expected = [Some(format!("sha256:{}", "4f".repeat(32)))];
    let read = |host: &HostRoot| digest::read(host).unwrap();
    check_meanings("image-digest", "etc/kairos-image-digest", read, &expected);
}
