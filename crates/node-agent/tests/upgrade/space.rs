//! Tests that an image which is too large for a partition is not written.

use crate::test_node::TestNode;

/// Reports 2 GiB for the image and for an interrupted upgrade's leftovers, and 1.5 GiB for the
/// image's `/opt`.
const DU: &str = r#"#!/bin/sh
[ -e "$2" ] || exit 1
case $2 in
*/image | */image/ | */transition.img) echo "2097152 $2" ;;
*/image/opt) echo "1572864 $2" ;;
*) echo "0 $2" ;;
esac
"#;
/// Reports 1 GiB free on the partitions, and an empty disk for images.
const DF: &str = r"#!/bin/sh
case $1 in
*/image) echo /dev/vda5 5242880 0 5242880 0% / ;;
*) echo /dev/vda4 5242880 4194304 0 99% /state ;;
esac
";
/// Prints the contents of the files `systems` and `features`, and reports 1 GiB free.
const DEBUGFS: &str = r#"#!/bin/sh
case "$1 $2" in
"-R ls /cOS") cat "$FAKE/systems" ;;
"-R stats -h")
    echo "Filesystem features:      has_journal $(cat "$FAKE/features") extent"
    echo "Reserved block count:     13107"
    echo "Free blocks:              262144"
    echo "Free inodes:              65525"
    echo "Block size:               4096"
    ;;
esac
"#;
const TOO_LARGE: &str = "NoSpace; The image needs 2048 MiB, but the partition COS_STATE has 1024 \
    MiB free.\nnext step: Use a smaller image, or reinstall the node with a larger partition.";
const TOO_LARGE_FOR_RECOVERY: &str = "NoSpace; The image needs 2048 MiB, but the partition \
    COS_RECOVERY has 1024 MiB free.\nnext step: Use a smaller image, or set spec.upgradeRecovery \
    to false.";

/// Leaves 1 GiB free on the partitions, for an image of 2 GiB.
pub(crate) fn fill(node: &TestNode) {
    node.fake_command("du", DU);
    node.fake_command("df", DF);
}

fn full_node() -> TestNode {
    let node = TestNode::new();
    fill(&node);
    node
}

/// Returns the termination message, which is empty if the step succeeds.
fn message(node: &TestNode, arguments: &[&str]) -> String {
    let outcome = node.run_again(arguments);
    let succeeds = outcome.status == 0;
    assert_eq!(succeeds, outcome.termination.is_empty(), "{outcome:?}");
    assert!(succeeds || outcome.agent.is_empty(), "{outcome:?}");
    outcome.termination
}

#[test]
fn oversized_image_fails_with_both_sizes() {
    let node = full_node();
    assert_eq!(message(&node, &["preflight", "active"]), TOO_LARGE);
    // The recovery system has its own partition.
    assert_eq!(message(&node, &["preflight", "recovery"]), "");
    // The next upgrade overwrites the file that an interrupted upgrade has left.
    node.write("host/run/initramfs/cos-state/cOS/transition.img", "");
    assert_eq!(message(&node, &["preflight", "active"]), "");
}

/// Since v4.8.0, kairos-agent takes the size of the active image for that of the new one, and does
/// not count the blocks that are reserved for root.
#[test]
fn newer_agent_needs_room_for_active_image() {
    let rejection = "NoSpace; The image's kairos-agent needs 900 MiB, the size of the node's active \
        image, but the partition COS_STATE has 800 MiB available.\nnext step: Free space there, or \
        reinstall the node with a larger partition.";
    for (init, active_mib, expected) in [
        ("v4.9.3", 900, rejection),
        ("v4.8.0", 900, rejection),
        ("v4.9.3", 800, ""),
        ("v4.7.4", 900, ""),
        ("v0.17.3", 900, ""),
    ] {
        let node = TestNode::new();
        let du = format!(
            "#!/bin/sh\n[ -e \"$2\" ] || exit 1\ncase $2 in\n*/active.img) echo {} ;;\n\
             */image | */image/) echo 512000 ;;\n*) echo 0 ;;\nesac\n",
            active_mib * 1024
        );
        node.fake_command("du", &du);
        node.fake_command("df", &DF.replace("4194304 0", "4194304 819200"));
        let release = format!("KAIROS_VERSION=v2\nKAIROS_INIT_VERSION={init}\n");
        node.write("image/etc/kairos-release", &release);
        assert_eq!(message(&node, &["preflight", "active"]), expected, "{init}");
        // The agent overwrites the file that an interrupted upgrade has left.
        node.fake_command("du", &du.replace("*/active.img", "*/cOS/*.img"));
        node.write("host/run/initramfs/cos-state/cOS/transition.img", "");
        assert_eq!(message(&node, &["preflight", "active"]), "", "{init}");
    }
}

#[test]
fn missing_state_partition_skips_check() {
    let node = full_node();
    // In this boot state, the directory is the recovery partition.
    node.boots("root=LABEL=COS_SYSTEM");
    assert_eq!(message(&node, &["preflight", "active"]), "");
    node.boots("root=LABEL=COS_ACTIVE");
    std::fs::remove_dir_all(node.path("host/run/initramfs")).unwrap();
    assert_eq!(message(&node, &["preflight", "active"]), "");
}

#[test]
fn excluded_paths_need_no_space() {
    let node = full_node();
    node.write("image/opt/vendor", "");
    for (path, expected) in [
        ("/srv", TOO_LARGE),
        ("/opt", ""),
        // A pattern excludes at most the directory that contains it.
        ("/srv/*", TOO_LARGE),
        ("/opt/v?ndor", ""),
        ("/o*", ""),
    ] {
        let found = message(&node, &["preflight", "active", "--", path]);
        assert_eq!(found, expected, "{path}");
    }
}

/// The image is written but not booted, for example because the reboot timed out. The agent does
/// not write it a second time.
#[test]
fn written_image_needs_no_space() {
    let node = full_node();
    assert_eq!(message(&node, &["run", "active", "--"]), "");
    assert_eq!(message(&node, &["preflight", "active"]), "");
    node.write("image/etc/kairos-release", "KAIROS_VERSION=v3\n");
    assert_eq!(message(&node, &["preflight", "active"]), TOO_LARGE);
}

/// Otherwise the node would be drained unnecessarily.
#[test]
fn preflight_checks_recovery_space_without_mount() {
    let node = full_node();
    node.add_recovery();
    node.fake_command("debugfs", DEBUGFS);
    for (systems, features, expected) in [
        ("recovery.img", "", TOO_LARGE_FOR_RECOVERY),
        // The compressed size of the image is unknown.
        ("recovery.squashfs", "", ""),
        ("recovery.img transition.img", "", ""),
        // The partition is mounted, so its superblock is stale.
        ("recovery.img", "needs_recovery", ""),
        ("recovery.img", "\nFilesystem state:         not clean", ""),
        ("", "", ""),
    ] {
        node.write("fake/systems", systems);
        node.write("fake/features", features);
        let found = message(&node, &["preflight", "any-version", "recovery"]);
        assert_eq!(found, expected, "{systems}: {features}");
        assert!(!node.path("fake/mounts").exists(), "{systems}");
    }
}

#[test]
fn oversized_recovery_is_not_written() {
    let node = full_node();
    let upgrade = ["run", "recovery", "--"];
    let is_written = || {
        let outcome = node.run(&upgrade);
        outcome.status == 0 && outcome.agent.len() == 1
    };
    assert!(is_written(), "without a recovery partition");
    node.add_recovery();
    node.fake_command(
        "mount",
        "#!/bin/sh\n[ \"$1\" = -o ] || mkdir -p \"$2/cOS\"\n",
    );
    assert_eq!(message(&node, &upgrade), TOO_LARGE_FOR_RECOVERY);
    assert_eq!(message(&node, &["run", "active", "--"]), "");
    // The compressed size of the image is unknown.
    node.write("image/tmp/recovery/cOS/recovery.squashfs", "");
    assert!(is_written());
}
