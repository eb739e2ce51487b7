//! Tests the step that cancels an upgrade, on a node that boots by GRUB. `trusted_boot` has the
//! same for systemd-boot.

use api_types::agent::UpgradeOptions;

use crate::test_node::{Outcome, STATE, TestNode, read};
use crate::watchdog::{FACTS, allow_watchdog};

const UPGRADE: [&str; 4] = ["run", "recheck", "request=1", "fallback-after=1800"];
const HOOK: &str = "host/oem/95_rollback_watchdog.yaml";
/// Replaces the variables that it is given, as `grub2-editenv FILE set` does.
const EDITOR: &str = r#"#!/bin/sh
PATH=/usr/bin:/bin file=$1
shift 2
for variable; do
    { grep -sv "^${variable%%=*}=" "$file"; echo "$variable"; } > "$file.new"
    mv "$file.new" "$file"
done
"#;

pub(crate) fn cancel(node: &TestNode) -> Outcome {
    let options = UpgradeOptions {
        request_id: Some("1".to_owned()),
        ..UpgradeOptions::default()
    };
    node.run_agent(&[vec!["node-agent".to_owned()], options.cancel_arguments()].concat())
}

fn test_node() -> TestNode {
    let node = TestNode::new();
    node.write(&format!("{STATE}/grub_boot_assessment"), "");
    allow_watchdog(&node, FACTS);
    node.executable("host/bin/mount", "#!/bin/sh\n");
    node.executable("host/bin/grub2-editenv", EDITOR);
    node
}

/// Returns the slot that GRUB boots next with Kairos' configuration.
fn next_boot(node: &TestNode) -> &'static str {
    let has = |path: &str, line| read(&node.path(path)).lines().any(|found| found == line);
    let assessment = format!("{STATE}/boot_assessment");
    let has_failed = has(&assessment, "enable_boot_assessment=yes")
        && has(&assessment, "boot_assessment_tentative=yes");
    if has_failed && !has("host/oem/grubenv", "next_entry=cos") {
        "passive"
    } else {
        "active"
    }
}

fn slot(node: &TestNode, name: &str) -> Vec<u8> {
    std::fs::read(node.path(&format!("{STATE}/cOS/{name}.img"))).unwrap()
}

#[test]
fn running_system_boots_next() {
    for (case, booted) in [
        ("written", "active"),
        ("agent fails", "active"),
        ("killed after the write", "active"),
        ("written", "passive"),
        ("agent fails", "passive"),
    ] {
        let node = test_node();
        node.boots(&format!("root=LABEL=COS_{}", booted.to_uppercase()));
        let running = slot(&node, booted);
        match case {
            "agent fails" => node.agent_fails(),
            "killed after the write" => {
                let agent = "#!/bin/sh\ncase $* in *help* | *dir:/dev/null/none*) cat \
                    \"$FAKE/help\" \"$FAKE/rejection\"; exit ;; esac\n\
                    sh \"$FAKE/install\" \"$@\"; exit 137\n";
                node.fake_command("kairos-agent", agent);
            }
            _ => {}
        }
        let upgrade = node.run(&UPGRADE);
        assert_eq!(upgrade.status == 0, case == "written", "{upgrade:?}");
        assert_eq!(
            slot(&node, "active").starts_with(b"aaa"),
            case == "agent fails"
        );
        for _ in 0..2 {
            let outcome = cancel(&node);
            assert_eq!(outcome.status, 0, "{outcome:?}");
            assert!(slot(&node, next_boot(&node)) == running, "{case} {booted}");
            assert!(!node.path(HOOK).exists(), "{case} {booted}");
        }
    }
}

#[test]
fn retry_selects_image_again_and_keeps_running_system() {
    let node = test_node();
    let running = slot(&node, "active");
    node.run(&UPGRADE);
    cancel(&node);
    let retry = node.run_again(&UPGRADE);
    assert_eq!(retry.status, 0, "{retry:?}");
    assert_eq!(next_boot(&node), "active");
    assert!(slot(&node, "passive") == running && node.path(HOOK).exists());
}

/// The power has failed after the write, and the node has booted the image before its Job ended.
#[test]
fn booted_image_stays_with_its_watchdog() {
    let node = test_node();
    node.run(&UPGRADE);
    node.remove("image/sys/block/loop9/loop/backing_file");
    node.remove("host/run/kairos-upgrade-running");
    node.write("host/proc/sys/kernel/random/boot_id", "boot-2\n");
    let outcome = cancel(&node);
    assert_eq!(outcome.status, 1);
    assert!(outcome.termination.contains("not verified"), "{outcome:?}");
    assert!(node.path(HOOK).exists());
}

/// Only the watchdog's note can tell whether an earlier upgrade's image is on trial in this boot.
#[test]
fn unreadable_note_keeps_watchdog() {
    for is_unreadable in [false, true] {
        let node = test_node();
        node.run(&UPGRADE);
        node.remove("image/sys/block/loop9/loop/backing_file");
        node.remove("host/run/kairos-upgrade-running");
        node.remove("host/usr/local/.kairos/last-upgrade.json");
        node.write("host/proc/sys/kernel/random/boot_id", "boot-2\n");
        if is_unreadable {
            // A directory in its place cannot be read as a file.
            node.write("host/usr/local/.kairos/rollback-watchdog/boots/file", "");
        }
        let outcome = cancel(&node);
        let is_refused = outcome.termination.contains("not verified");
        assert_eq!(is_refused, is_unreadable, "{outcome:?}");
        assert!(node.path(HOOK).exists());
    }
}

#[test]
fn old_boot_loader_fails_step() {
    let node = test_node();
    node.run(&UPGRADE);
    node.remove(&format!("{STATE}/grub_boot_assessment"));
    assert_eq!(cancel(&node).status, 1);
    assert!(node.path(HOOK).exists());
}

#[test]
fn overwritten_running_system_fails_step() {
    let node = test_node();
    node.write("fake/fault", "no-backup");
    assert_eq!(node.run(&UPGRADE).status, 1);
    let outcome = cancel(&node);
    assert_eq!(outcome.status, 1);
    assert!(outcome.termination.contains("no longer on"), "{outcome:?}");
}

#[test]
fn running_system_is_found_without_its_loop_device() {
    let node = test_node();
    node.run(&UPGRADE);
    node.remove("image/sys/block/loop9/loop/backing_file");
    let outcome = cancel(&node);
    assert_eq!(outcome.status, 0, "{outcome:?}");
    assert_eq!(next_boot(&node), "passive");
}
