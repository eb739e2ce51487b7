//! A NodeOp's change with which a boot does not get as far as the watchdog.
//!
//! The script reboots, so these tests treat it as `timer` treats its own.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::configuration::{SETTING, assert_has_ended, node};
use crate::machine::{CONFIG, Machine, OWNER};

const EDITED: &str = "oem/site/90_custom.yaml";
const ADDED: &str = "oem/91_volumes.yaml";
const LARGE: &str = "oem/bundle.tar";

fn changed() -> Machine {
    let machine = node();
    machine.write(EDITED, "name: before\n");
    machine.write(LARGE, &"x".repeat(1 << 20));
    assert_eq!(machine.step("arm", OWNER), Ok(()));
    machine.write(EDITED, "name: edited\n");
    let step = "{environment_file: /run/cos/cos-layout.env, environment: {VOLUMES: ''}}";
    machine.write(ADDED, &format!("stages: {{rootfs: [{step}]}}\n"));
    machine.write(SETTING, "typo");
    machine
}

/// Runs the script in this stage of this system, and returns `true` if it reboots.
fn rescues(machine: &Machine, stage: &str, system: &str, is_mounted: bool) -> bool {
    let hook: Value = serde_saphyr::from_str(&machine.read(CONFIG)).unwrap();
    let step = &hook["stages"][format!("{stage}.before")][0];
    let file = step["files"].as_array().unwrap().last().unwrap();
    let command = format!("sh {} {stage}", file["path"].as_str().unwrap());
    assert!(
        step["commands"]
            .as_array()
            .unwrap()
            .contains(&command.into())
    );
    let script = ["/oem/", "/run/", "/usr/"].into_iter().fold(
        file["content"].as_str().unwrap().to_owned(),
        |script, path| script.replace(path, &format!(".{path}")),
    );
    let code: Vec<&str> = script
        .lines()
        .filter(|line| !line.starts_with('#'))
        .collect();
    let unfiltered = code.join("\n").replace("clude=/", "");
    let mut words = unfiltered.split([' ', '\n', '=', '"', '\'', '<', '>']);
    assert_eq!(words.find(|word| word.starts_with('/')), None);

    fs::remove_dir_all(machine.path("run/cos")).ok();
    machine.write(&format!("run/cos/{system}_mode"), "1");
    let [mounted, hidden] = ["usr/local", "partition"].map(|path| machine.path(path));
    if !is_mounted {
        fs::rename(&mounted, &hidden).unwrap();
    }
    let output = Command::new("/bin/sh")
        .args(["-c", &format!("reboot() {{ echo \"$*\"; }}\n{script}")])
        .args(["rescue.sh", stage])
        .current_dir(machine.path(""))
        .env("PATH", machine.path("bin"))
        .env("HOST_DIR", machine.path(""))
        .output()
        .unwrap();
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    if !is_mounted {
        fs::rename(&hidden, &mounted).unwrap();
    }
    output.stdout == b"-nf\n"
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn change_that_loses_partition_is_undone() {
    let machine = changed();
    assert!(rescues(&machine, "initramfs", "active", false));
    assert_eq!(machine.read(EDITED), "name: before\n");
    assert!(!machine.path(ADDED).exists() && machine.path(LARGE).exists());
    // The partition may be missing for another reason.
    assert!(!rescues(&machine, "initramfs", "active", false));

    machine.write("api", "0 claimed\n");
    machine.boot();
    assert_eq!(machine.read(SETTING), "good");
    assert_eq!(machine.rebooted_at(), None);
    assert_has_ended(&machine);
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.starts_with("FellBack; "), "{message}");
    assert!(message.contains("has failed to mount"), "{message}");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn other_boots_are_left_alone() {
    let machine = changed();
    assert!(!rescues(&machine, "initramfs", "active", true));
    assert!(!rescues(&machine, "initramfs", "recovery", false));
    assert!(machine.path(ADDED).exists());
}

/// A step in the stage `rootfs` hangs, so the watchdog cannot count the boots.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn change_that_hangs_early_is_undone_in_third_boot() {
    let notes = "oem/.rollback-watchdog/configuration";
    let machine = changed();
    for boot in 1..=3 {
        machine.write(&format!("{notes}/timed-boots"), &format!("{boot}\n"));
        assert!(!rescues(&machine, "rootfs", "active", false));
        assert_eq!(machine.path(ADDED).exists(), boot < 3);
        machine.write(&format!("{notes}/hung"), "\n");
    }
    machine.boot();
    assert_eq!(machine.read(SETTING), "good");
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.contains("has hung early"), "{message}");
}

/// Since v4.4.0, a failed mount ends immucore before the stage `initramfs`. With GRUB, the machine
/// then reboots at once, long before the timer would note a hang.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn change_that_fails_mount_is_undone_in_third_boot() {
    let machine = changed();
    for boot in 1..=3 {
        assert_eq!(start_timed_boot(&machine), boot);
        assert_eq!(machine.path(ADDED).exists(), boot < 3);
    }
    machine.boot();
    assert_eq!(machine.read(SETTING), "good");
    assert_has_ended(&machine);
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.contains("has failed to mount"), "{message}");
}

/// A step in the stage `initramfs` resets the machine, after the watchdog has counted the boot.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn crash_after_mounts_is_not_called_failed_mount() {
    let machine = changed();
    for _ in 1..=2 {
        start_timed_boot(&machine);
        let unit = machine.path("run/systemd/system/rollback-watchdog.service");
        machine.start_with("active", || fs::remove_file(unit).unwrap());
    }
    start_timed_boot(&machine);
    machine.boot();
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.contains("has restarted twice"), "{message}");
}

/// The power fails in the first boot, and again before the watchdog has seen the confirmation.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn confirmed_change_is_not_rescued() {
    let machine = crate::configuration::changed("0 claimed");
    machine.write("oem/grub_oem_env", "extra_cmdline=quiet\n");
    machine.write("event", "kill -9 0\n");
    for _ in 1..=2 {
        start_timed_boot(&machine);
        machine.start("active");
    }
    assert_eq!(machine.step("confirm", OWNER), Ok(()));
    start_timed_boot(&machine);
    assert!(machine.path("oem/grub_oem_env").exists());
}

/// Runs the stage `rootfs` with the count that the timer leaves, and returns that count.
fn start_timed_boot(machine: &Machine) -> u32 {
    let note = "oem/.rollback-watchdog/configuration/timed-boots";
    let count = machine.read(note).trim().parse().unwrap_or(0) + 1;
    machine.write(note, &format!("{count}\n"));
    assert!(!rescues(machine, "rootfs", "active", false));
    count
}

/// Kairos runs each YAML file below `/oem`, which has 64 MB.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn copy_is_one_small_file() {
    let machine = changed();
    let notes = fs::read_dir(machine.path("oem/.rollback-watchdog/configuration")).unwrap();
    let notes: Vec<_> = notes.map(Result::unwrap).collect();
    assert_eq!(notes.len(), 1);
    assert_eq!(notes[0].path().extension(), None);
    assert!(notes[0].metadata().unwrap().len() < 4096);
}
