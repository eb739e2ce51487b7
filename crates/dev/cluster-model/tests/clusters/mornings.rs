//! Small clusters with an expected morning. The manifest has no `rollbackOnFailure`.

use cluster_model::{Morning, Release, Rollback, unattended};

use crate::controllers::controllers;

/// Upgrades a control-plane node and this many workers, with one entry of the catalog.
fn night(workers: usize, entry: &str, defect: &str, release: Release) -> Morning {
    let cluster = format!(
        r#"{{"control_plane":1,"workers":{workers},"tainted":true,"entries":[{entry}],
            "defect":"{defect}"}}"#
    );
    let cluster = cluster.parse().unwrap();
    let morning = unattended(&cluster, release, Rollback::Default, controllers);
    for (at, line) in &morning.story {
        println!("{at:>6} s  {line}");
    }
    assert_eq!(morning.violations, [""; 0]);
    assert_eq!(morning.short, [""; 0]);
    morning
}

/// An application that can only run on the last of three workers.
const PINNED: &str = r#"{"Deployment":{"hosts":[2],"placement":"OneNode"}}"#;

#[test]
fn broken_application_returns_by_default() {
    let entry = r#"{"Deployment":{"hosts":[0],"placement":"OneNode"}}"#;
    let morning = night(3, entry, "BreaksFirstEntry", Release::Defective);
    assert_eq!(morning.rolled_back, ["w1"]);
    assert_eq!(morning.followers, [""; 0]);
}

// Empty nodes have passed, so the drain of the rollback can move the Pod to one of them.
#[test]
fn application_returns_from_completed_nodes() {
    for (workers, entry, defect) in [
        (3, r#"{"Deployment":{"hosts":[2]}}"#, "BreaksFirstEntry"),
        (
            3,
            r#"{"Deployment":{"hosts":[2]}}"#,
            "CrashesFirstEntryLate",
        ),
        (5, r#"{"Deployment":{"hosts":[4,4]}}"#, "BreaksFirstEntry"),
        (
            3,
            r#"{"StatefulSet":{"hosts":[2],"storage":"Nfs"}}"#,
            "BreaksVolumes",
        ),
    ] {
        let morning = night(workers, entry, defect, Release::Defective);
        assert!(!morning.has_completed);
    }
}

// The replica moves from w1 to w2, and then works on w1 with the previous image.
#[test]
fn two_machines_take_all_nodes_back() {
    let entry = r#"{"Deployment":{"hosts":[3,3]}}"#;
    let morning = night(4, entry, "BreaksFirstEntry", Release::Defective);
    assert_eq!(morning.rolled_back, ["w1"]);
    assert_eq!(morning.followers, ["cp1", "w2", "w3"]);
}

// One machine does not prove that the image is at fault.
#[test]
fn completed_nodes_stay_after_recovery() {
    let morning = night(3, PINNED, "BreaksFirstEntry", Release::Defective);
    assert_eq!(morning.followers, [""; 0]);
    let expected = "cp1, w1, w2 keep the image for now, and are rolled back before the next one";
    assert!(morning.message.contains(expected), "{}", morning.message);
}

#[test]
fn next_release_keeps_only_good_image() {
    let morning = night(3, PINNED, "BreaksFirstEntry", Release::Fixed);
    assert!(morning.has_completed);
    assert_eq!(morning.followers, ["cp1", "w1", "w2"]);
    assert_eq!(morning.falling_back_to_release, [""; 0]);
}
