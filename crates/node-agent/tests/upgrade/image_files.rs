//! Tests when an upgrade saves the node's files, and what the status says about them. The tests of
//! the module `image_files` cover the files themselves.

use api_types::agent::Step;
use api_types::rollback::RollbackScope;

use crate::test_node::{TestNode, read};
use crate::watchdog::after_write;

const KEPT: &str = "host/usr/local/.kairos/image-files";
const PERSISTENT: &str = "host/usr/local/.state/etc-systemd.bind";

fn test_node() -> TestNode {
    let node = TestNode::new();
    let mount = "30 1 254:6 /.state/etc-systemd.bind /etc/systemd rw - ext4 /dev/vda6 rw\n";
    node.write("host/proc/1/mountinfo", mount);
    node.write(&format!("{PERSISTENT}/own.conf"), "own");
    node.write("image/tmp/image/etc/systemd/bad.conf", "bad");
    node.write("image/tmp/kairos-node-agent/node-agent", "agent");
    node
}

#[test]
fn retry_that_writes_no_slot_keeps_list() {
    let node = test_node();
    let upgrade = ["run", "active", "request=1", "--"];
    assert_eq!(node.run(&upgrade).termination, "");
    let list = read(&node.path(KEPT).join("list.json"));
    assert_eq!(read(&node.path(KEPT).join("node-agent")), "agent");
    for directory in ["host/oem", "host/usr/local/cloud-config"] {
        let hook = read(&node.path(directory).join("95_image_files.yaml"));
        assert!(hook.contains("node-agent restore-files"), "{hook}");
    }
    // The node boots the image, whose file would now be in no list.
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    node.write(&format!("{PERSISTENT}/bad.conf"), "bad");
    for outcome in [node.run_again(&upgrade), node.run(&upgrade)] {
        assert_eq!((outcome.status, outcome.agent.len()), (0, 0), "{outcome:?}");
        assert_eq!(read(&node.path(KEPT).join("list.json")), list);
    }
}

#[test]
fn failed_save_is_only_warning() {
    let node = test_node();
    node.remove("image/tmp/kairos-node-agent/node-agent");
    let outcome = node.run(&["run", "active", "--"]);
    let warning = "warning: After a fallback or a rollback, the image's files would stay in all";
    assert_eq!(outcome.status, 0);
    assert!(outcome.termination.starts_with(warning), "{outcome:?}");
}

#[test]
fn fallback_and_rollback_report_files() {
    let node = test_node();
    node.run(&["run", "active", "--"]);
    node.boots("root=LABEL=COS_PASSIVE");
    let rollback = RollbackScope::AnyImage.command(Step::Verify);
    let messages = || [node.run(&["verify"]), node.run_agent(&rollback)].map(|run| run.termination);
    assert!(!messages().concat().contains("moved"));
    node.write(&format!("{KEPT}/rejected/etc-systemd.bind/bad.conf"), "bad");
    let files = "1 file of the newer image was moved to /usr/local/.kairos/image-files/rejected.";
    for message in messages() {
        assert!(message.contains(files), "{message}");
    }
}

#[test]
fn files_are_saved_before_write() {
    let node = test_node();
    after_write(&node, "cp -R $HOST_DIR $FAKE/cut\n");
    node.run(&["run", "active", "--"]);
    assert!(node.path("fake/cut/oem/95_image_files.yaml").exists());
    let list = node.path("fake/cut/usr/local/.kairos/image-files.next/list.json");
    assert_eq!(read(&list), read(&node.path(KEPT).join("list.json")));
}

#[test]
fn failed_write_keeps_list_of_passive_image() {
    let node = test_node();
    node.run(&["run", "active", "--"]);
    let list = read(&node.path(KEPT).join("list.json"));
    node.agent_fails();
    for _ in 0..2 {
        assert_eq!(node.run(&["run", "active", "--"]).status, 7);
        assert_eq!(read(&node.path(KEPT).join("list.json")), list);
    }
}
