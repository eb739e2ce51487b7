//! The same watchdog for a NodeOp's change, with the node agent's steps and the real rsync. In these
//! tests, `claimed` is a Ready Node that the NodeOp claims.

use std::fs;

use crate::machine::{CONFIG, Machine, OWNER, SECOND_CONFIG, System};
use crate::{LIMIT, STEP};

pub(crate) const KEPT: &str = "usr/local/.kairos/configuration";
pub(crate) const SETTING: &str = "usr/local/.state/etc-rancher.bind/k3s/config.yaml";
/// It is no cloud config, so the change needs only one boot.
const ADDED: &str = "oem/added.conf";
const CRASH: &str = "[ $now -lt 180 ] || kill -9 0\n";

/// Returns a node that has no watchdog.
pub(crate) fn node() -> Machine {
    let machine = Machine::upgraded(LIMIT, "0 claimed");
    for hook in [CONFIG, SECOND_CONFIG] {
        fs::remove_file(machine.path(hook)).unwrap();
    }
    fs::create_dir_all(machine.path("run/systemd/system")).unwrap();
    machine.write(SETTING, "good");
    machine
}

/// Returns a node on which the command has run.
pub(crate) fn changed(api: &str) -> Machine {
    let machine = node();
    assert_eq!(machine.step("arm", OWNER), Ok(()));
    machine.write(SETTING, "typo");
    machine.write(ADDED, "added");
    machine.write("api", &format!("{}\n", api.replace(", ", "\n")));
    machine
}

pub(crate) fn has_change(machine: &Machine) -> bool {
    let files = [SETTING, ADDED].map(|path| machine.read(path));
    assert!(
        files == ["typo", "added"] || files == ["good", ""],
        "{files:?}"
    );
    files[0] == "typo"
}

pub(crate) fn assert_has_ended(machine: &Machine) {
    let saved = format!("{KEPT}/saved");
    for path in [CONFIG, SECOND_CONFIG, &saved, "oem/.rollback-watchdog"] {
        assert!(!machine.path(path).exists(), "{path}");
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn unconfirmed_change_is_restored() {
    for (api, due, problem) in [
        ("0 absent", LIMIT, "has not joined its cluster"),
        ("0 silent", 2 * LIMIT, "has not joined its cluster"),
        (
            "0 starting, 600 claimed",
            600 + LIMIT,
            "has not been verified",
        ),
    ] {
        let machine = changed(api);
        machine.boot();
        let at = machine.rebooted_at().unwrap();
        assert!((due..=due + STEP).contains(&at), "{api}: {at}");
        assert!(!has_change(&machine));
        // A stage was still writing.
        machine.write(SETTING, "typo");
        machine.boot();
        assert!(!has_change(&machine));
        assert_has_ended(&machine);
        assert_eq!(machine.read(&format!("{KEPT}/rejected/{ADDED}")), "added");
        assert_eq!(machine.read("oem/grubenv"), "next_entry=\n");
        // Neither the command runs again, nor does the node succeed.
        for step in ["arm", "confirm"] {
            let message = machine.step(step, OWNER).unwrap_err();
            assert!(message.starts_with("FellBack; "), "{message}");
            assert!(message.contains(problem) && message.contains("/journal"));
        }
        machine.write("api", "0 joined\n");
        assert_eq!(machine.step("arm", "default/next@2"), Ok(()));
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn confirmed_change_stays() {
    let machine = changed("0 claimed, 300 silent");
    machine.write("event", CRASH);
    machine.boot();
    assert!(machine.step("confirm", "default/other@2").is_err());
    for _pod in 0..2 {
        assert_eq!(machine.step("confirm", OWNER), Ok(()));
    }
    machine.write("event", "");
    machine.watch();
    assert_eq!(machine.rebooted_at(), None);
    assert!(has_change(&machine));
    assert_has_ended(&machine);
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn control_plane_node_without_gateway_confirms_nothing() {
    let machine = changed("0 claimed");
    machine.write("proc/net/arp", "");
    machine.write("event", CRASH);
    machine.boot();
    assert!(machine.step("confirm", OWNER).is_err());
    machine.write("event", "");
    machine.watch();
    assert!(!has_change(&machine));
}

/// The machine's uptime is 9000 s when the command runs.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn time_counts_from_last_join_in_boot_of_command() {
    let machine = changed("0 claimed, 10000 silent, 13000 claimed, 16000 absent");
    machine.watch();
    let at = machine.rebooted_at().unwrap();
    assert!(at.abs_diff(16000 + LIMIT) <= STEP, "{at}");
    assert!(!has_change(&machine));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn joined_node_without_claim_restores_without_reboot() {
    // The annotation of an upgrade does not concern this watchdog.
    for api in ["0 joined, 300 absent", "0 unverified"] {
        // With another operation's reboot, that of a server without a gateway would cost the
        // quorum.
        for has_gateway in [true, false] {
            let machine = changed(api);
            if !has_gateway {
                machine.write("proc/net/arp", "");
            }
            machine.boot();
            assert_eq!(machine.rebooted_at(), None);
            assert!(!has_change(&machine));
            assert_has_ended(&machine);
            let message = machine.step("confirm", OWNER).unwrap_err();
            assert!(message.contains("lost its claim"), "{message}");
        }
    }
}

/// Runs the step `cancel` while the watchdog does not run, so that the step gives up.
fn cancel(machine: &Machine) {
    let message = machine.step("cancel", OWNER).unwrap_err();
    assert!(message.contains("has not restored"), "{message}");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn cancelled_change_is_restored_without_reboot() {
    // The second node is briefly not Ready.
    for api in ["0 claimed", "0 starting, 9300 claimed"] {
        let machine = changed(api);
        cancel(&machine);
        machine.watch();
        assert_eq!(machine.rebooted_at(), None);
        assert!(!has_change(&machine));
        assert_has_ended(&machine);
        assert_eq!(machine.step("cancel", OWNER), Ok(()));
        for step in ["arm", "confirm"] {
            assert!(machine.step(step, OWNER).is_err());
        }
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn cancelled_change_reboots_node_without_cluster_or_gateway() {
    for (api, arp) in [("0 absent", None), ("0 claimed", Some(""))] {
        let machine = changed(api);
        if let Some(arp) = arp {
            machine.write("proc/net/arp", arp);
        }
        cancel(&machine);
        machine.watch();
        assert!(machine.rebooted_at() >= Some(9000 + LIMIT));
        // The next control-plane node must not start before this one is back.
        cancel(&machine);
        machine.boot();
        assert!(!has_change(&machine));
        let message = machine.step("cancel", OWNER).unwrap_err();
        assert!(message.starts_with("FellBack; "), "{message}");
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn cancellation_leaves_other_files_alone() {
    let machine = changed("0 claimed");
    assert_eq!(machine.step("cancel", "default/other@2"), Ok(()));
    // The documented way to keep a change.
    fs::remove_file(machine.path(CONFIG)).unwrap();
    let message = machine.step("cancel", OWNER).unwrap_err();
    assert!(message.contains("keeps its files"), "{message}");
    machine.write("api", "0 joined\n");
    machine.watch();
    machine.boot();
    assert!(has_change(&machine));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn power_cut_at_each_write_after_cancellation_ends_restored() {
    for cut in 1.. {
        let machine = changed("0 claimed");
        cancel(&machine);
        machine.write("cut", &format!("{cut}\n"));
        machine.watch();
        let was_cut = machine.read("cut").trim() == "0";
        fs::remove_file(machine.path("cut")).unwrap();
        machine.boot();
        assert_eq!(machine.rebooted_at(), None);
        assert!(!has_change(&machine), "{cut}");
        assert_has_ended(&machine);
        if !was_cut {
            assert_eq!(cut - 1, 12);
            break;
        }
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn incomplete_restore_keeps_its_copy() {
    for api in ["0 absent", "0 joined"] {
        let machine = changed(api);
        machine.break_command("rsync", "case $* in *etc-rancher*) exit 11 ;; esac");
        machine.boot();
        machine.boot();
        assert!(!machine.path(CONFIG).exists());
        assert_eq!(machine.read(&format!("{KEPT}/saved/{SETTING}")), "good");
        for step in ["confirm", "cancel"] {
            let message = machine.step(step, OWNER).unwrap_err();
            assert!(message.contains("only a part"), "{message}");
            assert!(message.contains("only good copy"), "{message}");
        }
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn only_good_copy_is_never_replaced() {
    let machine = changed("0 joined");
    machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    machine.write("usr/bin/sh", "");
    machine.break_command("rsync", "case $* in *etc-rancher*) exit 11 ;; esac");
    machine.watch();
    machine.break_command("rsync", "");
    for step in ["check", "arm"] {
        let message = machine.step(step, "default/retry@2").unwrap_err();
        assert!(message.contains("only good copy"), "{message}");
    }
    assert_eq!(machine.read(&format!("{KEPT}/saved/{SETTING}")), "good");
    fs::remove_dir_all(machine.path(KEPT).join("saved")).unwrap();
    for step in ["check", "arm"] {
        assert_eq!(machine.step(step, "default/retry@2"), Ok(()));
    }
}

/// The command has filled `/oem` and failed, and its Job starts another Pod.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn further_pod_that_fails_leaves_watchdog_armed() {
    let machine = changed("0 absent");
    machine.write(&format!("{CONFIG}.new/in-the-way"), "");
    assert!(machine.step("arm", OWNER).is_err());
    machine.boot();
    assert!(!has_change(&machine));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn watchdog_that_never_starts_leaves_no_hook() {
    let machine = node();
    machine.break_command("systemctl", "[ $1 != restart ] || exit 1");
    for _pod in 0..2 {
        assert!(machine.step("arm", OWNER).is_err());
        assert!(!machine.path(CONFIG).exists());
    }
}

/// A guarded command fails. Later in that boot, another NodeOp rotates the token.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn earlier_copy_undoes_no_later_work() {
    for is_hook_removed in [false, true] {
        let machine = changed("0 joined");
        if is_hook_removed {
            fs::remove_file(machine.path(CONFIG)).unwrap();
        }
        machine.watch();
        machine.write(SETTING, "new token");
        assert_eq!(machine.step("arm", "default/next@2"), Ok(()));
        machine.write(SETTING, "typo");
        machine.write("api", "0 absent\n");
        machine.boot();
        assert_eq!(machine.read(SETTING), "new token");
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn preflight_waits_for_restore_of_released_node() {
    let machine = changed("0 joined");
    machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    machine.write("usr/bin/sh", "");
    let message = machine.step("check", "default/next@2").unwrap_err();
    assert!(message.contains("still armed"), "{message}");
    assert_eq!(machine.read("waited").lines().count() * 5, 600);
    machine.watch();
    assert_eq!(machine.step("check", "default/next@2"), Ok(()));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn further_pod_saves_nothing_and_third_boot_restores() {
    let machine = changed("0 absent");
    assert_eq!(machine.step("arm", OWNER), Ok(()));
    machine.write("event", CRASH);
    let boots = [(); 3].map(|()| (machine.boot().0, has_change(&machine)));
    assert_eq!(boots.map(|boot| boot.1), [true, true, false]);
    assert_eq!(boots.map(|boot| boot.0), [System::New; 3]);
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.contains("has restarted twice"), "{message}");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn notes_of_timer_survive_restore_but_not_arming() {
    let notes = "oem/.rollback-watchdog/configuration";
    let machine = changed("0 absent");
    machine.write(&format!("{notes}/hung"), "");
    machine.write("event", CRASH);
    for _ in 0..3 {
        machine.boot();
    }
    let message = machine.step("confirm", OWNER).unwrap_err();
    assert!(message.contains("has hung early in its boot"), "{message}");

    machine.write(&format!("{notes}/timed-boots"), "3\n");
    machine.write("api", "0 claimed\n");
    assert_eq!(machine.step("arm", "default/next@2"), Ok(()));
    for note in ["hung", "timed-boots"] {
        assert!(!machine.path(notes).join(note).exists());
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn retry_of_failed_command_does_not_save_damage() {
    let machine = changed("0 joined");
    machine.watch();
    assert_eq!(machine.step("arm", "default/retry@2"), Ok(()));
    machine.write("api", "0 absent\n");
    machine.boot();
    assert!(!has_change(&machine));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn power_cut_at_each_write_ends_restored() {
    for cut in 1.. {
        let machine = changed("0 absent");
        machine.write("step", &format!("{LIMIT}\n"));
        machine.write("cut", &format!("{cut}\n"));
        for _ in 0..2 {
            if machine.read("cut").trim() != "0" {
                machine.boot();
            }
        }
        let was_cut = machine.read("cut").trim() == "0";
        fs::remove_file(machine.path("cut")).unwrap();
        machine.boot();
        machine.boot();
        assert!(!has_change(&machine), "{cut}");
        assert_has_ended(&machine);
        if !was_cut {
            // Fewer cuts would mean that a write bypasses the fakes.
            assert_eq!(cut - 1, 28);
            break;
        }
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn upgrade_that_follows_undoes_only_its_image() {
    let machine = changed("0 claimed");
    machine.arm(LIMIT);
    machine.write("api", "0 absent\n");
    machine.boot();
    assert_eq!(machine.boot().0, System::Previous);
    assert!(has_change(&machine));
}

#[test]
fn watchdog_of_upgrade_is_awaited_and_never_replaced() {
    let machine = Machine::upgraded(LIMIT, "0 claimed");
    let hook = machine.read(CONFIG);
    let message = machine.step("arm", OWNER).unwrap_err();
    assert!(message.contains(CONFIG), "{message}");
    assert_eq!(machine.read("waited").lines().count() * 5, 600);
    assert_eq!(machine.read(CONFIG), hook);
}

#[test]
fn preflight_waits_only_for_watchdog_of_verified_upgrade() {
    for (verification, seconds) in [("pending", 0), ("done", 600)] {
        let machine = Machine::upgraded(LIMIT, "0 joined");
        machine.write(
            "usr/local/.kairos/rollback-watchdog/verification",
            verification,
        );
        machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
        machine.write("run/systemd/system/unit", "");
        machine.write("usr/bin/sh", "");
        assert_eq!(machine.step("check", OWNER), Ok(()));
        assert_eq!(machine.read("waited").lines().count() * 5, seconds);
    }
}

/// Returns a node on which format 1 has armed its shell script, with these results of its trial.
fn armed_by_format_1(trial: &str) -> Machine {
    let machine = node();
    let arguments = format!("600 600 node-1 /kubelet.conf {trial} configuration {OWNER}");
    let hook = format!("        - sh /run/rollback-watchdog/watchdog.sh boot {arguments}\n");
    machine.write(CONFIG, &hook);
    machine.write(&format!("{KEPT}/marker/armed"), OWNER);
    machine
}

#[test]
fn change_of_format_1_is_confirmed_only_with_gateway() {
    for (trial, report, is_confirmed) in [
        ("control-plane reached", "joined\n", true),
        ("control-plane reached", "unknown\n", false),
        ("control-plane reached", "later", false),
        ("control-plane silent", "", true),
        ("worker reached", "", true),
    ] {
        let machine = armed_by_format_1(trial);
        machine.write(crate::NETWORK, report);
        let result = machine.step("confirm", OWNER);
        assert_eq!(result.is_ok(), is_confirmed, "{trial} {report}");
        assert_eq!(machine.read("waited").is_empty(), is_confirmed, "{trial}");
    }
}

/// Its watchdog may still restore the files that the next preflight command would look at.
#[test]
fn preflight_waits_for_hook_without_readable_plan() {
    let machine = armed_by_format_1("worker reached");
    machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    machine.write("usr/bin/sh", "");
    assert_eq!(machine.step("check", OWNER), Ok(()));
    let message = machine.step("check", "default/next@2").unwrap_err();
    assert!(message.contains("still armed"), "{message}");
}

#[test]
fn failed_trial_arms_nothing() {
    let machine = node();
    machine.write("api", "0 absent\n");
    let message = machine.step("arm", OWNER).unwrap_err();
    assert!(message.contains("certificate of its kubelet"), "{message}");
    assert_has_ended(&machine);
}

#[test]
fn check_names_what_node_lacks() {
    let machine = node();
    let lacks = |what: &str| {
        let message = machine.step("check", OWNER).unwrap_err();
        assert!(message.contains(what), "{message}");
    };
    lacks("does not run an installed Kairos");
    machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
    // The link to the machine's shell does not resolve within the node.
    lacks("has no sh");
    machine.write("usr/bin/sh", "");
    assert_eq!(machine.step("check", OWNER), Ok(()));
    fs::remove_file(machine.path("bin/rsync")).unwrap();
    lacks("has no rsync");
    fs::remove_dir(machine.path("run/systemd/system")).unwrap();
    lacks("does not run systemd");
}
