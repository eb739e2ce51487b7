//! Tests the checks after a kairos-agent that exits with 0, whatever it has done. In
//! `real_e2fsprogs_give_same_results`, the systems are real ext2 images.

use crate::test_node::{INSTALLS, Outcome, STATE, TestNode, read};

const APPLY: &[&str] = &["run", "active", "fallback-after=1800", "--"];
const ALLOWED: &[&str] = &["run", "active", "UnconfirmedBoot", "--"];
const RECOVERY: &[&str] = &["run", "recovery", "--"];
/// The commands that the fake agent needs.
const SHELL_TOOLS: &[&str] = &["sh", "cat", "rm", "mkdir", "cp", "mv", "grep"];

fn node(fault: &str) -> TestNode {
    let node = TestNode::new();
    node.write("fake/fault", fault);
    node.fake_command("grub2-editenv", "#!/bin/sh\n");
    node
}

fn assert_fails(outcome: &Outcome, problem: &str, disk: &str) {
    assert_fails_with("NotInstalled; ", outcome, problem, disk);
}

fn assert_unconfirmed(outcome: &Outcome, problem: &str, disk: &str) {
    assert_fails_with("UnconfirmedBoot; ", outcome, problem, disk);
}

fn assert_fails_with(code: &str, outcome: &Outcome, problem: &str, disk: &str) {
    let message = &outcome.termination;
    assert_eq!(outcome.status, 1, "{outcome:?}");
    assert!(message.starts_with(code), "{message}");
    assert!(message.contains(problem), "{message}");
    assert!(message.contains(disk), "{message}");
}

fn warning(outcome: &Outcome) -> Option<&str> {
    assert_eq!(outcome.status, 0, "{outcome:?}");
    let (_, warning) = outcome.termination.split_once("warning: ")?;
    Some(warning)
}

#[test]
fn correct_installation_passes() {
    for digest in [None, Some("sha256:new")] {
        let mut node = node("");
        node.variables
            .extend(digest.map(|digest| ("IMAGE_DIGEST", digest.to_owned())));
        node.add_recovery();
        assert_eq!(warning(&node.run(APPLY)), None);
        assert_eq!(warning(&node.run_again(APPLY)), None);
        assert_eq!(warning(&node.run(RECOVERY)), None);
    }
}

#[test]
fn wrong_result_fails_every_retry() {
    let installed = "Active slot: a new system. Passive slot: the running system. Next boot: \
        active";
    for (fault, problem, disk) in [
        (
            "nothing",
            "The active slot was not written",
            "Active slot: the running system. Passive slot: unchanged. Next boot: active",
        ),
        ("empty", "active.img does not hold the image", installed),
        (
            "no-backup",
            "The passive slot does not hold the running system",
            "Active slot: a new system. Passive slot: unchanged",
        ),
        ("hole", "active.img is damaged", installed),
    ] {
        let node = node(fault);
        assert_fails(&node.run(APPLY), problem, disk);
        assert_fails(&node.run_again(APPLY), problem, "");
        assert_fails(&node.run_again(ALLOWED), problem, "");
        assert!(!node.path("host/oem/95_rollback_watchdog.yaml").exists());
    }
}

/// The retry moves the new system, which has never booted, to the passive slot.
#[test]
fn retry_detects_lost_running_system() {
    let node = node("no-backup");
    assert_eq!(node.run(APPLY).status, 1);
    node.write("fake/fault", "");
    assert_fails(&node.run_again(APPLY), "does not hold the running", "");
}

#[test]
fn wrong_next_boot_fails_upgrade() {
    let node = node("");
    // GRUB reads this file instead of the one in /oem.
    node.write("host/usr/local/grubenv", "saved_entry=fallback\n");
    let problem = "The node would not boot its active system";
    assert_unconfirmed(&node.run(APPLY), problem, "Next boot: passive");
    node.remove("host/usr/local/grubenv");
    assert_eq!(warning(&node.run_again(APPLY)), None);
    // This also holds if the image is written already.
    node.write("host/oem/grubenv", "next_entry=fallback\n");
    assert_unconfirmed(&node.run_again(APPLY), problem, "Next boot: passive");
}

#[test]
fn upgrade_clears_or_rejects_saved_entry() {
    let node = node("");
    node.write("host/oem/grubenv", "saved_entry=fallback\n");
    assert_unconfirmed(&node.run(APPLY), "after the next boot", "Next boot: active");
    node.fake_command(
        "grub2-editenv",
        "#!/bin/sh\n[ $2 != unset ] || sed -i /^$3=/d \"$1\"\n",
    );
    assert_eq!(warning(&node.run_again(APPLY)), None);

    // An upgrade does not change this file.
    node.write("host/usr/local/grubenv", "saved_entry=recovery\n");
    let message = node.run(&["preflight", "active"]).termination;
    assert!(message.starts_with("Redirected; /usr/local/"), "{message}");
}

#[test]
fn permanent_boot_assessment_counts_as_armed() {
    let node = node("unarmed");
    let always = "enable_boot_assessment_always=yes\n";
    node.write(&format!("{STATE}/boot_assessment"), always);
    assert_eq!(warning(&node.run(APPLY)), None);
}

#[test]
fn impossible_check_only_warns() {
    for (fault, missing, check, expected) in [
        ("old-kairos", None, "boot fallback", "no boot assessment"),
        (
            "unarmed",
            Some("grub2-editenv"),
            "boot fallback",
            "no grub2-editenv",
        ),
        ("empty", Some("debugfs"), "content", "no debugfs"),
        ("", Some("e2fsck"), "content", "no e2fsck"),
    ] {
        let mut node = node(fault);
        node.restrict_path(SHELL_TOOLS);
        if let Some(command) = missing {
            node.remove(&format!("bin/{command}"));
        }
        let outcome = node.run(APPLY);
        assert!(warning(&outcome).unwrap().contains(expected), "{outcome:?}");
        let line = format!("check {check}: not checked");
        assert!(outcome.output.contains(&line), "{}", outcome.output);
    }
    let compressed = node("nothing");
    compressed.add_recovery();
    compressed.write("image/tmp/recovery/cOS/recovery.img", "hsqs");
    let outcome = compressed.run(RECOVERY);
    assert!(warning(&outcome).unwrap().contains("it is compressed"));
    // As on a node that runs its recovery system.
    let node = node("");
    std::fs::remove_dir_all(node.path(STATE)).unwrap();
    let outcome = node.run(APPLY);
    assert!(warning(&outcome).unwrap().contains("is not mounted"));
}

#[test]
fn recovery_upgrade_must_write_only_recovery() {
    for (fault, problem) in [
        ("nothing", "recovery.img does not hold the image"),
        ("empty", "recovery.img does not hold the image"),
        ("both", "The active or the passive slot has changed"),
    ] {
        let node = node(fault);
        node.add_recovery();
        node.write("image/tmp/recovery/cOS/recovery.img", "of the installer");
        assert_fails(&node.run(RECOVERY), problem, "");
    }
}

#[test]
fn redirecting_cloud_config_is_rejected() {
    let recovery = "#cloud-config\nupgrade:\n  recovery: true\n";
    let entry = "#cloud-config\nupgrade: {entry: recovery}\n";
    let undone = "#cloud-config\nupgrade: {recovery: false}\n";
    let early = "usr/local/cloud-config/deep/a.yml";
    let with_dashes = format!("{recovery}---\n");
    let with_comments = format!("{recovery}{}a: 'b'# c\n", "# comment\n".repeat(40));
    let invalid = "#cloud-config\nusers: [\n";
    let with_byte_order_mark = format!("\u{feff}{recovery}");
    for (files, culprit) in [
        (
            &[("oem/90_custom.yaml", recovery)][..],
            Some("oem/90_custom.yaml"),
        ),
        (&[(early, entry), ("oem/b.yaml", undone)], Some(early)),
        (&[(early, recovery), ("oem/b.yaml", undone)], None),
        (&[(early, &*with_dashes)], Some(early)),
        (&[(early, &*with_comments)], Some(early)),
        (&[(early, recovery), ("oem/b.yaml", invalid)], Some(early)),
        (
            &[(early, invalid), ("oem/b.yaml", entry)],
            Some("oem/b.yaml"),
        ),
        // kairos-agent ignores these files.
        (&[("oem/a.yaml", &*with_byte_order_mark)], None),
        (&[("oem/a.yaml", "upgrade: {recovery: true}\n")], None),
        (&[("oem/a.yaml.old", recovery)], None),
        (&[("oem/a.yaml", "#cloud-config\n{{\n")], None),
    ] {
        let node = TestNode::new();
        for (path, text) in files {
            node.write(&format!("host/{path}"), text);
        }
        assert_eq!(node.run(&["preflight", "recovery"]).status, 0);
        for arguments in [&["preflight", "active"][..], APPLY] {
            let outcome = node.run(arguments);
            match culprit {
                Some(path) => {
                    let start = format!("Redirected; /{path} of the node ");
                    assert!(outcome.termination.starts_with(&start), "{outcome:?}");
                    assert_eq!((outcome.status, outcome.agent), (1, vec![]));
                }
                None => assert_eq!(outcome.status, 0, "{files:?}: {outcome:?}"),
            }
        }
    }
}

/// kairos-agent skips only the map in which a key is repeated, and reads the first of two
/// documents. `kairos-agent config get` cannot tell, because it reads the files of the Pod.
#[test]
fn invalid_cloud_config_counts_only_if_it_may_redirect() {
    for (content, is_rejected) in [
        ("k3s: {a: 1, a: 2}\nupgrade: {recovery: true}", true),
        ("k3s: {a: 1, a: 2}\nupgrade:\n  entry: 'recovery'", true),
        ("{\"upgrade\": {\"recovery\": true}}\n---\na: b", true),
        ("upgrade: {recovery: [unknown]}", true),
        ("k3s: {a: 1, a: 2}\nupgrade: {reboot: true}", false),
        ("upgrade: {recovery-system: {size: 1}}\nusers: [", false),
        ("stages: {after-upgrade: [if: /run/cos/recovery_mode", false),
    ] {
        let node = TestNode::new();
        node.write("host/oem/a.yaml", &format!("#cloud-config\n{content}\n"));
        let outcome = node.run(&["preflight", "active"]);
        let start = "Redirected; /oem/a.yaml of the node is not a valid cloud config";
        assert_eq!(outcome.status != 0, is_rejected, "{content}: {outcome:?}");
        assert_eq!(outcome.termination.starts_with(start), is_rejected);
    }
}

/// As if a new version of Kairos had renamed a variable.
#[test]
fn allow_turns_boot_checks_into_warnings() {
    for (fault, environment, problem) in [
        ("unarmed", "", "The boot fallback is not armed"),
        (
            "",
            "next_entry=fallback\n",
            "would not boot its active system.",
        ),
        ("", "saved_entry=fallback\n", "after the next boot"),
    ] {
        let node = node(fault);
        node.write("host/oem/grubenv", environment);
        assert_unconfirmed(&node.run(APPLY), problem, "Active slot: a new system");
        assert_unconfirmed(&node.run_again(APPLY), problem, "");
        assert!(!node.path("host/oem/95_rollback_watchdog.yaml").exists());
        let outcome = node.run_again(ALLOWED);
        assert!(warning(&outcome).unwrap().contains(problem), "{outcome:?}");
    }
}

#[test]
fn allow_never_permits_state_reset() {
    let node = node("");
    node.write("host/usr/local/grubenv", "next_entry=statereset\n");
    assert_fails(&node.run(ALLOWED), "may reset", "Next boot: recovery");
}

/// A rollback consists of a GRUB variable, which the stage `after-upgrade` clears since
/// kairos#4459.
#[test]
fn recovery_upgrade_keeps_rollback() {
    let assessment = format!("{STATE}/boot_assessment");
    let rolled_back = "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n";
    for (before, end, status) in [
        (rolled_back, INSTALLS, 0),
        (rolled_back, "exit 3", 3),
        ("", INSTALLS, 0),
    ] {
        let node = node("");
        node.boots("root=LABEL=COS_PASSIVE");
        node.write(&assessment, before);
        let file = node.path(&assessment);
        let hook = format!("case $* in *help*) exit ;; esac\n: > {}", file.display());
        node.fake_command("kairos-agent", &format!("#!/bin/sh\n{hook}\n{end}"));
        node.fake_command("grub2-editenv", "#!/bin/sh\nprintf '%s\\n' $3 $4 >> $1\n");
        assert_eq!(node.run(RECOVERY).status, status);
        assert_eq!(read(&file), before);
    }
}

#[test]
fn retry_restores_rollback() {
    let node = node("");
    let assessment = format!("{STATE}/boot_assessment");
    let rolled_back = "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n";
    node.write(&assessment, rolled_back);
    let file = node.path(&assessment);
    let agent = format!(
        "#!/bin/sh\n[ $2 != --recovery ] || : > {}\n",
        file.display()
    );
    node.fake_command("kairos-agent", &agent);
    node.fake_command("grub2-editenv", "#!/bin/sh\nexit 1\n");
    assert_eq!(node.run(RECOVERY).status, 1);
    node.fake_command("grub2-editenv", "#!/bin/sh\nprintf '%s\\n' $3 $4 >> $1\n");
    assert_eq!(node.run_again(RECOVERY).status, 0);
    assert_eq!(read(&file), rolled_back);
}

// Disks of real machines, which the checks have to accept.

fn assert_upgrades(node: &TestNode) {
    let preflight = node.run(&["preflight", "active"]);
    assert_eq!((preflight.status, &*preflight.termination), (0, ""));
    let outcome = node.run(APPLY);
    assert_eq!(warning(&outcome), None);
    assert!(outcome.output.contains("check content: passed"));
}

#[test]
fn boot_options_survive_upgrade() {
    let node = node("");
    let options = "# GRUB Environment Block\nextra_cmdline=console=ttyS0 rd.neednet=1\n";
    node.write("host/oem/grubenv", options);
    assert_upgrades(&node);
    node.add_recovery();
    assert_eq!(warning(&node.run(RECOVERY)), None);
    let environment = read(&node.path("host/oem/grubenv"));
    assert_eq!(environment, format!("{options}next_entry=cos\n"));
}

/// Up to Kairos v4.1, an upgrade leaves the variables of a fallback set (kairos#4303).
#[test]
fn new_system_boots_despite_fallback_variables() {
    for command_line in ["root=LABEL=COS_PASSIVE", "root=LABEL=COS_ACTIVE"] {
        // With this fault, the agent does not touch the variables.
        let node = node("unarmed");
        node.boots(command_line);
        let fallen_back = "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n";
        node.write(&format!("{STATE}/boot_assessment"), fallen_back);
        node.fake_command("kairos-agent", &format!("#!/bin/sh\n{INSTALLS}"));
        node.fake_command("grub2-editenv", "#!/bin/sh\necho \"$3\" >> \"$1\"\n");
        assert_upgrades(&node);
        assert_eq!(read(&node.path("host/oem/grubenv")), "next_entry=cos\n");
    }
}

/// An upgrade was interrupted between its two renames. The node may have rebooted since.
#[test]
fn missing_active_image_is_repaired() {
    for command_line in ["root=LABEL=COS_ACTIVE", "root=LABEL=COS_PASSIVE"] {
        let node = node("");
        node.boots(command_line);
        node.remove(&format!("{STATE}/cOS/active.img"));
        let backing_file = "image/sys/block/loop3/loop/backing_file";
        node.write(backing_file, "/cOS/passive.img\n");
        let passive = node.path(&format!("{STATE}/cOS/passive.img"));
        let running = read(&passive);
        assert_upgrades(&node);
        assert_eq!(read(&passive), running);
    }
}

/// GRUB cannot read an encrypted OEM partition, so its variables are on the state partition.
#[test]
fn encrypted_oem_and_compressed_recovery_pass() {
    let node = node("");
    let environment = format!("{STATE}/grubenv");
    node.write(&environment, "extra_cmdline=rd.neednet=1\n");
    node.add_recovery();
    node.write("host/dev/disk/by-label/COS_STATE", "");
    node.write("image/tmp/recovery/cOS/recovery.squashfs", "hsqs");
    assert_upgrades(&node);
    assert!(read(&node.path(&environment)).contains("rd.neednet=1"));
}
