//! Tests the rollback watchdog that an upgrade installs on the node: it falls back to the previous
//! image unless the new one joins its cluster and is verified, and does nothing else.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod cloud_config;
mod configuration;
mod faults;
mod machine;
mod network;
mod rescue;
mod timer;
mod trusted_boot;
mod unfinished;

use api_types::agent::{UpgradeCode, UpgradeStage};
use faults::assert_has_fallen_back;
use machine::{ASSESSMENT, CONFIG, Machine, SECOND_CONFIG, System};

/// The file in which the watchdog of a control-plane node reports its network state.
const NETWORK: &str = "run/rollback-watchdog/network";
const LIMIT: u32 = 1800;
/// The watchdog's polling interval, in seconds.
const STEP: u32 = LIMIT / 15;

fn upgraded(api: &str) -> Machine {
    Machine::upgraded(LIMIT, api)
}

/// Asserts that the watchdog has exited without changes, and that the node keeps its current
/// system.
fn leaves_alone(machine: &Machine, output: &str) {
    assert_eq!(machine.rebooted_at(), None, "{output}");
    assert_eq!(machine.read(CONFIG), "", "{output}");
    assert_eq!(machine.read(SECOND_CONFIG), "", "{output}");
    assert_eq!(machine.boot(), (System::New, String::new()), "{output}");
}

/// The watchdog depends on nothing but its Node.
#[test]
#[ignore = "a long simulation, which `cargo xtask test model` runs"]
fn joined_node_keeps_new_system() {
    for api in [
        "0 joined",
        "0 absent, 300 joined",
        "0 starting, 1700 joined",
        // A single-node cluster that takes twenty minutes to start.
        "0 silent, 1200 joined",
        // An API server outage that ends after the timeout, with the Node appearing lost at first.
        "0 absent, 100 silent, 1900 absent, 1960 joined",
        "0 joined, 240 silent, 3500 absent, 3560 joined",
        "0 broken, 3500 joined",
        // Isolated failed polls.
        "0 joined, 200 absent, 260 joined, 400 silent, 460 joined",
        "0 absent, 1700 joined, 1900 absent, 1960 joined",
    ] {
        let machine = upgraded(api);
        let (system, output) = machine.boot();
        assert_eq!(system, System::New);
        leaves_alone(&machine, &output);
        // It makes no request that depends on an operator, a registry or a clock.
        let urls = machine.read("urls");
        let node = "https://127.0.0.1:6443/api/v1/nodes/node-1";
        assert!(urls.lines().all(|url| url == node), "{urls}");
    }
}

#[test]
#[ignore = "a long simulation, which `cargo xtask test model` runs"]
fn unjoined_node_falls_back_permanently() {
    for (api, limit) in [
        ("0 absent", LIMIT),
        ("0 starting", LIMIT),
        ("0 joined, 180 absent", LIMIT),
        // Lost for less than five minutes when the timeout expires.
        ("0 absent, 1700 joined, 1800 absent", LIMIT + 240),
        // Without a response, it waits twice as long.
        ("0 silent", 2 * LIMIT),
        ("0 silent, 1000 broken", 2 * LIMIT),
    ] {
        let machine = Machine::upgraded(LIMIT, api);
        let (_, output) = machine.boot();
        let at = machine.rebooted_at().unwrap();
        assert!(
            (limit..=limit + STEP).contains(&at),
            "{api}: {at}, {output}"
        );
        let boots = [(); 3].map(|()| machine.boot().0);
        assert_eq!(boots, [System::Previous; 3]);
        assert_eq!(machine.read(CONFIG), "");
        let journal = machine.read("usr/local/.kairos/rollback-watchdog/journal");
        assert!(journal.contains("Kubelet"), "{journal}");
    }
}

#[test]
fn console_announces_fallback_and_how_to_cancel() {
    let machine = upgraded("0 absent");
    let (_, output) = machine.boot();
    let first = output.lines().next().unwrap();
    assert!(first.contains(" 9 min"), "{output}");
    assert!(
        first.ends_with("run: rm /oem/95_rollback_watchdog.yaml"),
        "{output}"
    );
    let machine = upgraded("0 absent");
    machine.write(
        "event",
        &format!("[ $now -lt 1500 ] || /bin/rm -f $HOST_DIR/{CONFIG}\n"),
    );
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

/// A control-plane node reaches its own API server without a network.
#[test]
fn control_plane_node_needs_network_to_join() {
    let machine = upgraded("0 joined");
    machine.write("proc/net/arp", "");
    machine.boot();
    assert!(machine.rebooted_at().unwrap() >= 2 * LIMIT);
    assert_eq!(machine.read(NETWORK), "lost\n");
    // The gateway did not answer before the upgrade either.
    let machine = upgraded("0 joined");
    machine.write("proc/net/arp", "");
    machine.arm(LIMIT);
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

#[test]
fn acts_only_in_system_of_its_upgrade() {
    for system in ["passive", "recovery"] {
        let machine = upgraded("0 absent");
        let assessment = machine.read(ASSESSMENT);
        let output = machine.start(system);
        assert!(output.contains("does not run the system"), "{output}");
        assert_eq!(machine.rebooted_at(), None);
        assert_eq!(
            (machine.read(CONFIG), machine.read(ASSESSMENT)),
            (String::new(), assessment)
        );
    }
    // An administrator upgraded the node manually before it booted.
    for (active, passive) in [('h', 'n'), ('n', 'x')] {
        let machine = upgraded("0 absent");
        machine.write_images(active, passive);
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }
}

#[test]
fn removing_hook_in_oem_stops_second_one() {
    let machine = upgraded("0 absent");
    std::fs::remove_file(machine.path(CONFIG)).unwrap();
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

#[test]
fn manual_upgrade_is_left_alone() {
    let machine = upgraded("0 absent");
    let state = "$HOST_DIR/run/initramfs/cos-state";
    // It starts before the timeout, finishes after it, and selects the next boot entry.
    let event = format!(
        "case $now in
1620) echo '/dev/vda3 /run/initramfs/cos-state ext4 rw 0 0' > $HOST_DIR/proc/mounts
    echo > {state}/cOS/transition.img ;;
2460) mv {state}/cOS/active.img {state}/cOS/passive.img
    mv {state}/cOS/transition.img {state}/cOS/active.img
    echo next_entry=cos > $HOST_DIR/oem/grubenv
    echo enable_boot_assessment=yes > {state}/boot_assessment ;;
esac
"
    );
    machine.write("event", &event);
    let (_, output) = machine.boot();
    assert_eq!(machine.rebooted_at(), None, "{output}");
    assert_eq!(machine.read("oem/grubenv"), "next_entry=cos\n");
    assert_eq!(machine.read(ASSESSMENT), "enable_boot_assessment=yes\n");
    assert!(
        machine.read("proc/mounts").contains(" rw"),
        "the upgrade still writes"
    );
    leaves_alone(&machine, &output);
}

#[test]
fn later_watchdog_is_left_alone() {
    let machine = upgraded("0 joined");
    // The later upgrade wrote its images and its watchdog while the first watchdog was still
    // running.
    machine.write_images('l', 'n');
    machine.arm(LIMIT);
    let later = machine.read(CONFIG);
    machine.write_images('n', 'f');
    machine.arm(LIMIT);
    machine.write("api", "0 joined\n300 absent\n");
    machine.write("later", &later);
    machine.write(
        "event",
        &format!("[ $now != 180 ] || cat $HOST_DIR/later > $HOST_DIR/{CONFIG}\n"),
    );
    machine.boot();
    assert_eq!(machine.rebooted_at(), None);
    assert_eq!(machine.read(CONFIG), later);
}

#[test]
fn third_boot_without_join_falls_back() {
    let machine = upgraded("0 absent");
    for _ in 0..2 {
        machine.write("event", "[ $now -lt 240 ] || kill -9 0\n");
        assert_eq!(machine.boot().0, System::New);
    }
    for _ in 0..3 {
        assert_eq!(machine.boot().0, System::Previous);
        assert_eq!(machine.read(CONFIG), "");
    }
    // A node that joins in its second boot keeps the new system, in the following boot too.
    let machine = upgraded("0 absent, 300 joined");
    machine.write("event", "[ $now -lt 240 ] || kill -9 0\n");
    machine.boot();
    machine.write("event", "");
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

/// Simulates a power failure at each command that the watchdog calls and after each of its writes,
/// in the first or the second boot. Then lets the machine boot normally.
#[test]
#[ignore = "a long simulation, which `cargo xtask test model` runs"]
fn power_cut_ends_in_stable_system() {
    for (api, crashes, cuts) in [
        ("0 joined", 0, 4),
        ("0 absent", 0, 10),
        ("0 joined", 1, 13),
        ("0 absent", 1, 16),
    ] {
        for cut in 1.. {
            let machine = Machine::upgraded(300, api);
            machine.write("event", "kill -9 0\n");
            for _ in 0..crashes {
                machine.boot();
            }
            // An entry for the next boot gives the fallback one more write.
            let entry = "[ $now != 60 ] || echo next_entry=fallback > $HOST_DIR/oem/grubenv\n";
            machine.write("event", entry);
            machine.write("cut", &format!("{cut}\n"));
            machine.boot();
            let was_cut = machine.read("cut").trim() == "0";
            std::fs::remove_file(machine.path("cut")).unwrap();
            machine.boot();
            let boots = [(); 3].map(|()| machine.boot().0);
            assert!(
                boots.iter().all(|system| *system == boots[0]),
                "{api}, {cut}: {boots:?}"
            );
            assert_eq!(machine.read(CONFIG), "", "{api}, {cut}");
            if !was_cut {
                // Fewer cuts would mean that a write bypasses the fakes.
                assert_eq!(cut - 1, cuts, "{api}");
                break;
            }
        }
    }
}

/// k3s and k0s write YAML, other tools JSON.
#[test]
fn reads_kubeconfigs_of_all_distributions() {
    let machine = upgraded("0 joined");
    let inline = machine.read("etc/kubernetes/kubelet.conf");
    std::fs::remove_file(machine.path("etc/kubernetes/kubelet.conf")).unwrap();
    let json = r#"{"clusters":[{"cluster":{"server":"https://[::1]:6443","certificate-authority":"/var/lib/kubelet/kubelet.pem"}}],
        "users":[{"user":{"client-certificate":"/var/lib/kubelet/kubelet.pem","client-key":"/var/lib/kubelet/kubelet.pem"}}]}"#;
    for (path, text) in [
        ("var/lib/k0s/kubelet.conf", &*inline),
        ("var/lib/rancher/k3s/agent/kubelet.kubeconfig", json),
    ] {
        machine.write("api", "0 joined\n");
        machine.write(path, text);
        let probe = machine.trial().unwrap();
        assert_eq!(
            (&*probe.node, &*probe.kubeconfig, probe.needs_gateway),
            ("node-1", &*format!("/{path}"), true)
        );
    }
    // client-go reads only the first document, and a bundle of authorities has no size limit.
    let padding = "# An authority.\n".repeat(10_000);
    let kubeconfig = format!("---\n{padding}{inline}---\n");
    machine.write("etc/kubernetes/kubelet.conf", &kubeconfig);
    let bundle = format!("secret\n{padding}");
    machine.write("var/lib/kubelet/kubelet.pem", &bundle);
    assert_eq!(
        machine.trial().unwrap().kubeconfig,
        "/etc/kubernetes/kubelet.conf"
    );
    assert!(
        machine.read("run/rollback-watchdog/client-certificate") == bundle,
        "the copy differs"
    );
    // The trial run fails if it cannot see that a healthy node has joined.
    machine.write("api", "0 absent\n");
    assert!(machine.trial().is_none());
}

/// In these tests, `unverified` is a Ready Node with the annotation `pending-verification`.
mod verification {
    use super::*;

    const NOTE: &str = "usr/local/.kairos/rollback-watchdog/verification";
    /// The file with which a rollback announces itself.
    const ROLLBACK: &str = "run/rollback-watchdog/rollback";

    #[test]
    #[ignore = "a long simulation, which `cargo xtask test model` runs"]
    fn verified_node_keeps_new_system() {
        for api in [
            "0 unverified, 300 joined",
            // An administrator removes the annotation at the last moment.
            "0 unverified, 1800 joined",
            // The node joins shortly before its timeout, and the verification takes 15 minutes.
            "0 starting, 1700 unverified, 2600 joined",
            // The API server is down beyond the timeout, and the operator needs a moment after it.
            "0 unverified, 200 silent, 2400 unverified, 2600 joined",
            // The next upgrade claims the node at once, and its drain is blocked.
            "0 unverified, 100 joined, 200 unverified",
        ] {
            let machine = upgraded(api);
            let (_, output) = machine.boot();
            leaves_alone(&machine, &output);
        }
    }

    #[test]
    #[ignore = "a long simulation, which `cargo xtask test model` runs"]
    fn unverified_node_falls_back() {
        for (api, limit) in [
            ("0 unverified", LIMIT),
            ("0 starting, 600 unverified", 600 + LIMIT),
        ] {
            let machine = Machine::upgraded(LIMIT, api);
            let (_, output) = machine.boot();
            let at = machine.rebooted_at().unwrap();
            assert!((limit..=limit + STEP).contains(&at), "{api}: {at}");
            assert!(output.contains("has not been verified"), "{output}");
            assert!(!output.contains("has not joined"), "{output}");
            assert_eq!(machine.read(NOTE), "pending\n");
            assert_eq!(machine.boot().0, System::Previous);
        }
    }

    /// The status announces the same time for any Ready node that has failed its verification.
    #[test]
    fn unverified_node_without_gateway_falls_back_as_announced() {
        for (api, limit) in [
            ("0 starting, 600 unverified", 600 + LIMIT),
            // One request times out.
            (
                "0 silent, 2100 unverified, 3600 silent, 3720 unverified",
                2100 + LIMIT,
            ),
            // Nothing is announced for a node without the annotation.
            ("0 unverified, 600 joined", 2 * LIMIT),
        ] {
            let machine = upgraded(api);
            machine.write("proc/net/arp", "");
            let (_, output) = machine.boot();
            let at = machine.rebooted_at().unwrap();
            assert!((limit..=limit + STEP).contains(&at), "{at}: {output}");
            assert_eq!(machine.read(NETWORK), "lost\n");
            assert_eq!(machine.boot().0, System::Previous);
        }
    }

    #[test]
    fn gateway_may_return_after_api_server() {
        let machine = upgraded("0 unverified, 600 silent, 2400 unverified, 2600 joined");
        let arp = machine.read("proc/net/arp");
        machine.write("proc/net/arp", "");
        let event = format!("[ $now -lt 2500 ] || echo '{arp}' > $HOST_DIR/proc/net/arp\n");
        machine.write("event", &event);
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }

    /// Returns a machine that its owner has restarted, at three minutes into its second boot.
    fn restarted(api: &str) -> Machine {
        let machine = upgraded(api);
        machine.write("event", "[ $now -lt 180 ] || kill -9 0\n");
        machine.boot();
        machine.boot();
        machine.write("event", "");
        assert!(machine.read(ASSESSMENT).contains("tentative=yes"));
        machine
    }

    #[test]
    fn retry_after_restart_only_verifies() {
        let machine = restarted("0 unverified, 600 joined");
        let found = machine.preflight(UpgradeStage::Active);
        assert_eq!(found, Some(UpgradeCode::UpToDate));
        let output = machine.watch();
        leaves_alone(&machine, &output);
    }

    #[test]
    fn rollback_differs_from_precaution() {
        let machine = restarted("0 unverified");
        let has_left_image = || {
            machine.preflight(UpgradeStage::RecoveryAfterActive) == Some(UpgradeCode::NotRunning)
        };
        assert!(!has_left_image());
        machine.write(ROLLBACK, "");
        assert!(has_left_image());
        let found = machine.preflight(UpgradeStage::Active);
        assert_ne!(found, Some(UpgradeCode::UpToDate));
    }

    #[test]
    fn node_that_is_falling_back_is_not_up_to_date() {
        let machine = restarted("0 unverified");
        machine.watch();
        assert!(machine.rebooted_at().is_some());
        let found = machine.preflight(UpgradeStage::Active);
        assert_ne!(found, Some(UpgradeCode::UpToDate));
    }

    // An image that crashes under load looks the same.
    #[test]
    fn verified_node_falls_back_unless_it_stays_joined() {
        assert_eq!(restarted("0 joined").boot().0, System::Previous);
        let machine = upgraded("0 joined, 180 silent");
        machine.boot();
        assert_eq!(machine.boot().0, System::Previous);
    }

    /// Shuts a machine down as systemd does, at three minutes into each boot.
    const SHUTDOWN: &str = "[ $now -lt 180 ] || : > $HOST_DIR/terminated\n";

    #[test]
    fn orderly_reboots_keep_verified_image() {
        // In the second case, only the last read of the Node sees the verification.
        for api in ["0 joined", "0 unverified, 290 joined"] {
            let machine = upgraded(api);
            machine.write("event", SHUTDOWN);
            for _ in 0..4 {
                assert_eq!(machine.boot().0, System::New, "{api}");
                assert_ne!(machine.read(CONFIG), "", "{api}");
            }
        }
    }

    #[test]
    fn crashes_count_despite_orderly_reboots_between() {
        let machine = upgraded("0 joined");
        let crash = "[ $now -lt 180 ] || kill -9 0\n";
        for event in [crash, SHUTDOWN, SHUTDOWN, crash] {
            machine.write("event", event);
            assert_eq!(machine.boot().0, System::New);
        }
        assert_eq!(machine.boot().0, System::Previous);
    }

    #[test]
    fn orderly_reboots_count_until_node_is_verified() {
        for api in ["0 absent", "0 unverified"] {
            let machine = upgraded(api);
            machine.write("event", SHUTDOWN);
            let boots = [(); 3].map(|()| machine.boot().0);
            assert_eq!(boots, [System::New, System::New, System::Previous]);
        }
    }

    #[test]
    fn orderly_reboot_keeps_rollback_boot_variables() {
        let machine = upgraded("0 joined");
        machine.write("event", "kill -9 0\n");
        machine.boot();
        machine.write("event", &format!(": > $HOST_DIR/{ROLLBACK}\n{SHUTDOWN}"));
        machine.boot();
        assert_eq!(machine.boot().0, System::Previous);
    }

    /// The next upgrade claims the node, its drain is blocked, and the node reboots.
    #[test]
    fn verification_outlasts_reboot() {
        for end in [SHUTDOWN, "[ $now -lt 180 ] || kill -9 0\n"] {
            let machine = upgraded("0 joined, 150 unverified");
            machine.write("event", end);
            machine.boot();
            machine.write("event", "");
            machine.write("api", "0 unverified\n");
            let (_, output) = machine.boot();
            leaves_alone(&machine, &output);
        }
    }

    #[test]
    fn verified_node_still_has_to_join_after_reboot() {
        let machine = upgraded("0 joined");
        machine.write("event", SHUTDOWN);
        machine.boot();
        machine.write("api", "0 absent\n");
        let boots = [(); 3].map(|()| machine.boot().0);
        assert_eq!(boots, [System::New, System::New, System::Previous]);
    }

    // Each outage gives the operator more time, but not for ever.
    #[test]
    fn restart_loop_of_api_server_falls_back() {
        let api: Vec<String> = (0..40)
            .map(|round| format!("{} unverified, {} silent", round * 240, round * 240 + 120))
            .collect();
        let machine = upgraded(&api.join(", "));
        machine.boot();
        assert!(machine.rebooted_at().unwrap() <= 2 * LIMIT + 3 * STEP);
    }

    #[test]
    fn rollback_is_not_reset_while_it_writes() {
        let machine = upgraded("0 unverified");
        machine.write(
            "event",
            &format!("[ $now -lt 1700 ] || : > $HOST_DIR/{ROLLBACK}\n"),
        );
        machine.boot();
        // The rollback has not rebooted the node within five minutes.
        assert!(machine.rebooted_at().unwrap() >= LIMIT + 300);
        assert_eq!(machine.boot().0, System::Previous);
    }

    // In its second boot, the watchdog sets the same variables as a rollback, and resets them when
    // it ends.
    #[test]
    fn watchdog_exit_keeps_rollback_boot_variables() {
        let machine = upgraded("0 joined");
        machine.write("event", "kill -9 0\n");
        machine.boot();
        machine.write("event", &format!(": > $HOST_DIR/{ROLLBACK}\n"));
        machine.boot();
        assert_eq!(machine.read(CONFIG), "");
        assert_eq!(machine.boot().0, System::Previous);
    }
}

#[test]
fn count_of_timer_goes_with_hook() {
    let machine = upgraded("0 joined");
    machine.write(
        "oem/.rollback-watchdog/rollback-watchdog/timed-boots",
        "1\n",
    );
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
    assert!(!machine.path("oem/.rollback-watchdog").exists());
}

/// With `include` in that file, curl prints the headers before the Node.
#[test]
fn curlrc_of_node_is_ignored() {
    let machine = upgraded("0 joined");
    machine.write("root/.curlrc", "include\n");
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

/// The machine stands still for two hours, and then needs a moment to find its cluster again.
#[test]
fn pause_of_machine_does_not_count() {
    for api in [
        "0 joined, 7000 silent, 7400 joined",
        "0 unverified, 7000 absent, 7400 unverified, 7800 joined",
        "0 starting, 7600 joined",
    ] {
        let machine = upgraded(api);
        let pause = "[ $now != 60 ] || echo 7300.00 > $HOST_DIR/proc/uptime\n";
        machine.write("event", pause);
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }
}

/// With the least `fallbackAfterSeconds`, the grace period has only 50 seconds.
#[test]
fn pause_leaves_grace_period_of_short_timeout() {
    for resumed in [350, 480, 7000] {
        for before in ["joined", "unverified"] {
            let back = resumed + 30;
            let api = format!("0 starting, 260 {before}, {resumed} absent, {back} joined");
            let machine = Machine::upgraded(300, &api);
            machine.write("step", "10\n");
            let pause = format!("[ $now != 280 ] || echo {resumed}.00 > $HOST_DIR/proc/uptime");
            machine.write("event", &pause);
            let (_, output) = machine.boot();
            leaves_alone(&machine, &output);
        }
    }
}

#[test]
fn console_says_why_watchdog_ends() {
    let machine = upgraded("0 absent");
    std::fs::remove_file(machine.path(CONFIG)).unwrap();
    let expected = "/oem/95_rollback_watchdog.yaml was removed, so this watchdog ends\n";
    assert_eq!(machine.boot().1, expected);
    let unit = machine.read("run/systemd/system/rollback-watchdog.service");
    assert!(unit.contains("\nSyslogIdentifier=rollback-watchdog\n"));

    let machine = upgraded("0 absent");
    machine.write_images('h', 'n');
    let expected = "another upgrade has written an image, so this watchdog ends\n";
    assert_eq!(machine.boot().1, expected);
}

/// A single server that has lost its data directory founds a new cluster, with a Node of the same
/// name and without annotations.
mod other_node {
    use super::*;

    #[test]
    fn does_not_verify_image() {
        let machine = upgraded("0 joined");
        machine.write("uid", "second\n");
        let (_, output) = machine.boot();
        assert!(machine.rebooted_at() >= Some(2 * LIMIT), "{output}");
        assert_has_fallen_back(&machine, &output);
    }

    #[test]
    fn is_accepted_after_verification() {
        let machine = upgraded("0 joined");
        machine.write("event", "echo second > $HOST_DIR/uid\n");
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }

    /// An administrator has deleted the Node, and retries the upgrade once it has registered again.
    #[test]
    fn is_accepted_once_operator_claims_it() {
        let machine = upgraded("0 joined, 600 unverified, 900 joined");
        machine.write("uid", "second\n");
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }

    #[test]
    fn is_accepted_by_plan_without_uid() {
        let machine = upgraded("0 joined");
        for hook in [CONFIG, SECOND_CONFIG] {
            machine.write(hook, &machine.read(hook).replace(r#","uid":"first""#, ""));
        }
        machine.write("uid", "second\n");
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }
}
