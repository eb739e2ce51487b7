//! The watchdog on a node that is broken in other ways too.

use std::fs;
use std::process::Command;

use api_types::agent::{Step, UpgradeStage};

use crate::configuration::{changed, has_change, node};
use crate::machine::{ASSESSMENT, CONFIG, Machine, OWNER, System};
use crate::{LIMIT, NETWORK, STEP, leaves_alone, upgraded};

const CRASH: &str = "[ $now -lt 180 ] || kill -9 0\n";
const NOTES: &str = "usr/local/.kairos/rollback-watchdog";

/// Returns shell code that runs `code` only in the first call for which `condition` holds.
fn once(condition: &str, code: &str) -> String {
    format!("if {condition} && [ ! -e $HOST_DIR/once ]; then : > $HOST_DIR/once; {code}; fi")
}

/// Lets a command hang once. Other commands have enough time even on a busy machine.
fn hang(machine: &Machine, command: &str, condition: &str) {
    machine.write("timeout", "10");
    machine.break_command(command, &once(condition, "exec /bin/sleep 60"));
}

pub(crate) fn assert_has_fallen_back(machine: &Machine, output: &str) {
    assert!(machine.rebooted_at().is_some(), "{output}");
    assert_eq!(machine.boot().0, System::Previous, "{output}");
}

mod hangs {
    use super::*;

    /// A change that cuts the network under an NFS volume blocks a sync of all file systems.
    #[test]
    #[ignore = "needs rsync, so `cargo xtask test model` runs it"]
    fn only_own_file_systems_are_synced() {
        let machine = changed("0 absent");
        machine.boot();
        assert!(machine.rebooted_at().is_some() && !has_change(&machine));
        let own = ["oem", "usr/local"].map(|path| machine.path(path));
        let synced = machine.read("synced");
        let is_own = |path: &str| {
            own.iter()
                .any(|own| path.starts_with(own.to_str().unwrap()))
        };
        assert!(!synced.is_empty() && synced.lines().all(is_own), "{synced}");
    }

    #[test]
    #[ignore = "waits for timeouts, so `cargo xtask test model` runs it"]
    fn hanging_command_only_delays_fallback() {
        std::thread::scope(|scope| {
            for command in ["curl", "mount", "grub2-editenv", "journalctl", "systemctl"] {
                scope.spawn(move || {
                    let machine = upgraded("0 absent");
                    hang(&machine, command, "true");
                    let (_, output) = machine.boot();
                    assert_has_fallen_back(&machine, &format!("{command}: {output}"));
                });
            }
        });
    }

    #[test]
    #[ignore = "needs rsync, so `cargo xtask test model` runs it"]
    fn hanging_restore_is_repeated() {
        let machine = changed("0 absent");
        hang(&machine, "rsync", "true");
        machine.boot();
        assert!(machine.rebooted_at().is_some());
        machine.boot();
        assert!(!has_change(&machine));
    }

    /// Opening a FIFO blocks, as a write to a frozen file system does.
    #[test]
    #[ignore = "waits for timeouts, so `cargo xtask test model` runs it"]
    fn hanging_note_only_delays_fallback() {
        let machine = upgraded("0 absent");
        machine.write("timeout", "10");
        let notes = ["boots", "boots.new"].map(|name| machine.path(NOTES).join(name));
        assert!(
            Command::new("mkfifo")
                .args(notes)
                .status()
                .unwrap()
                .success()
        );
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }
}

mod failures {
    use super::*;

    #[test]
    fn failed_fallback_is_reported_once_and_repeated() {
        let machine = upgraded("0 absent");
        machine.break_command(
            "grub2-editenv",
            "[ $now -gt 2400 ] || { echo no >&2; exit 1; }",
        );
        let (_, output) = machine.boot();
        let error = "failed to select the previous image: grub2-editenv failed";
        assert_eq!(output.matches(error).count(), 1, "{output}");
        assert_has_fallen_back(&machine, &output);
    }

    #[test]
    fn inhibitor_lock_causes_no_reset() {
        let machine = upgraded("0 absent");
        machine.break_command("systemctl", "[ $1 != reboot ] || exit 1");
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
        assert!(!output.contains("resetting the machine"), "{output}");
    }

    #[test]
    fn machine_is_reset_if_systemd_cannot_reboot_it() {
        let machine = upgraded("0 absent");
        machine.break_command("systemctl", "exit 1");
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }

    #[test]
    fn hook_stays_until_precaution_is_cleared() {
        let machine = upgraded("0 joined");
        machine.write("event", CRASH);
        machine.boot();
        machine.write("event", "");
        machine.break_command("mount", &once("[ $now -ge 400 ]", "exit 32"));
        let (_, output) = machine.boot();
        assert!(machine.path("once").exists());
        leaves_alone(&machine, &output);
    }

    /// The state partition is not mounted for a while, or returns I/O errors.
    #[test]
    fn unreadable_image_is_not_another_image() {
        let machine = upgraded("0 absent");
        let images = "$HOST_DIR/run/initramfs/cos-state/cOS";
        let event = format!(
            "case $now in 180) mv {images} {images}.x ;; 540) mv {images}.x {images} ;; esac\n"
        );
        machine.write("event", &event);
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }

    #[test]
    fn unwritable_block_without_next_entry_stops_no_fallback() {
        let machine = upgraded("0 absent");
        machine.break_command("grub2-editenv", "case $1 in */oem/grubenv) exit 1 ;; esac");
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }

    #[test]
    fn node_that_recovers_after_half_of_fallback_keeps_new_system() {
        let machine = upgraded("0 absent, 2100 joined");
        machine.write("event", "echo next_entry=cos > $HOST_DIR/oem/grubenv\n");
        machine.break_command("grub2-editenv", "case $1 in */oem/grubenv) exit 1 ;; esac");
        let (_, output) = machine.boot();
        machine.write("oem/grubenv", "");
        leaves_alone(&machine, &output);
    }

    /// The command has meant other files in `/oem`. Only removing the hook stops the watchdog.
    #[test]
    #[ignore = "needs rsync, so `cargo xtask test model` runs it"]
    fn damaged_hook_stops_no_restore() {
        let damages: [fn(String) -> String; 2] = [|hook| hook + "stages: [\n", |_| "[".to_owned()];
        for damage in damages {
            let machine = changed("0 absent");
            machine.write(CONFIG, &damage(machine.read(CONFIG)));
            machine.boot();
            assert!(machine.rebooted_at().is_some() && !has_change(&machine));
            machine.boot();
            assert!(!machine.path(CONFIG).exists());
        }
    }

    /// A reset of Kairos keeps `/oem`, and formats the other partitions.
    #[test]
    #[ignore = "needs rsync, so `cargo xtask test model` runs it"]
    fn hook_without_binary_blocks_no_node_op() {
        let upgraded = node();
        upgraded.arm(LIMIT);
        fs::remove_file(upgraded.path("run/initramfs/cos-state/node-agent")).unwrap();
        let configured = changed("0 claimed");
        fs::remove_dir_all(configured.path("usr/local/.kairos")).unwrap();
        for machine in [upgraded, configured] {
            assert_eq!(machine.step("arm", "default/next@2"), Ok(()));
            assert_eq!(machine.read("waited"), "");
        }
    }

    #[test]
    fn unusable_copy_arms_no_node_op() {
        let agent = fs::read(env!("CARGO_BIN_EXE_node-agent")).unwrap();
        for length in [0, 100_000] {
            let machine = node();
            fs::write(machine.path("image/node-agent"), &agent[..length]).unwrap();
            let message = machine.step("arm", OWNER).unwrap_err();
            assert!(message.contains("could not be started"), "{message}");
            assert!(!machine.path(CONFIG).exists());
        }
    }
}

mod persistent_partition {
    use super::*;

    /// Returns nodes whose persistent partition is not mounted, is replaced by a directory that
    /// keeps nothing, and is full or read-only. The tests run as root, which ignores permissions.
    fn without_notes(api: &str) -> [Machine; 3] {
        let [unmounted, replaced, full] = [(); 3].map(|()| upgraded(api));
        for machine in [&unmounted, &replaced] {
            fs::remove_dir_all(machine.path("usr/local")).unwrap();
        }
        unmounted.write("usr/local/.kairos", "");
        replaced.write("usr/local/bin/tool", "");
        for note in ["boots", "verification", "journal"] {
            full.write(&format!("{NOTES}/{note}/in-the-way"), "");
        }
        [unmounted, replaced, full]
    }

    #[test]
    fn fallback_and_its_report_need_none() {
        for machine in without_notes("0 absent") {
            let (_, output) = machine.boot();
            assert_has_fallen_back(&machine, &output);
            fs::remove_dir_all(machine.path("usr/local")).unwrap();
            let report = machine.upgrade_step(Step::Verify, UpgradeStage::Active);
            let expected = "did not join the cluster. Its log is in /oem/.rollback-watchdog/";
            let report = report.unwrap().text;
            assert!(report.contains(expected), "{report}");
        }
    }

    #[test]
    fn verified_node_keeps_new_system() {
        for machine in without_notes("0 joined") {
            let (_, output) = machine.boot();
            leaves_alone(&machine, &output);
        }
    }

    #[test]
    fn crashes_still_count() {
        for machine in without_notes("0 absent") {
            machine.write("event", CRASH);
            let boots = [(); 3].map(|()| machine.boot().0);
            assert_eq!(boots, [System::New, System::New, System::Previous]);
        }
    }

    #[test]
    fn boot_that_cannot_be_counted_is_last() {
        let [machine, ..] = without_notes("0 absent");
        machine.write("oem/.rollback-watchdog", "");
        machine.write("event", CRASH);
        machine.boot();
        assert!(machine.read(ASSESSMENT).contains("tentative=yes"));
    }
}

mod lost_notes {
    use super::*;

    /// Makes each read of a note fail with an I/O error, until the note is replaced.
    fn damage(machine: &Machine, note: &str) {
        fs::remove_file(machine.path(note)).ok();
        std::os::unix::fs::symlink("x".repeat(300), machine.path(note)).unwrap();
    }

    #[test]
    fn boot_with_unreadable_count_is_last() {
        let machine = upgraded("0 absent");
        damage(&machine, &format!("{NOTES}/boots"));
        machine.write("event", CRASH);
        let (_, output) = machine.boot();
        assert!(output.contains("cannot read the note boots"), "{output}");
        assert_eq!(machine.boot().0, System::Previous);
    }

    #[test]
    fn unreadable_verification_verifies_nothing() {
        let note = format!("{NOTES}/verification");
        let [unreadable, garbled] = [(); 2].map(|()| upgraded("0 unverified"));
        damage(&unreadable, &note);
        garbled.write(&note, "d\0n");
        for machine in [unreadable, garbled] {
            let (_, output) = machine.boot();
            assert!(output.contains("cannot read the note verif"), "{output}");
            assert_has_fallen_back(&machine, &output);
        }
    }

    /// Otherwise, each boot would pass for that of the command, in which nothing times out.
    #[test]
    #[ignore = "needs rsync, so `cargo xtask test model` runs it"]
    fn configuration_without_count_is_restored() {
        let note = "usr/local/.kairos/configuration/boots";
        let [unreadable, garbled] = [(); 2].map(|()| changed("0 claimed"));
        damage(&unreadable, note);
        garbled.write(note, "\0\0");
        for machine in [unreadable, garbled] {
            machine.boot();
            assert!(!has_change(&machine));
            let message = machine.step("confirm", OWNER).unwrap_err();
            assert!(message.contains("has lost the count"), "{message}");
        }
    }
}

mod gateway {
    use super::*;

    /// The machine has no `ip`, and a multipath route or a nexthop object looks like any other
    /// route in `/proc/net/route`. `cluster.rs` tests that with the lines of a real kernel.
    #[test]
    fn one_answering_gateway_is_enough() {
        let second = "eth0\t00000000\t0200000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n";
        let machine = upgraded("0 joined");
        let routes = machine.read("proc/net/route");
        machine.write("proc/net/route", &format!("{second}{routes}"));
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);

        let machine = upgraded("0 joined");
        machine.write("proc/net/route", second);
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }

    /// Otherwise, a step would take the missing report for a watchdog that does not run.
    #[test]
    fn is_reported_while_node_is_unreadable() {
        let machine = upgraded("0 silent");
        machine.write("proc/net/route", "");
        machine.write(
            "event",
            &format!("[ $now -lt {} ] || kill -9 0\n", 2 * STEP),
        );
        machine.boot();
        assert_eq!(machine.read(NETWORK), "lost\n");
    }
}
