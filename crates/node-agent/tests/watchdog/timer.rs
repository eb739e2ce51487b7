//! The timer that resets a boot which hangs before systemd.
//!
//! The script would reset the computer that runs it. So these tests make each of its paths relative
//! to a temporary directory, refuse to run it if one is left, and give it only the commands
//! that they define.

use std::fs;
use std::process::{Command, Stdio};

use node_agent::host::watchdog::plan::{Change, Loader, Plan, Probe, Timeouts};
use serde_json::Value;

const HOOK: &str = "oem/95_rollback_watchdog.yaml";
const SYSRQ: &str = "proc/sysrq-trigger";
const NOTES: &str = "oem/.rollback-watchdog/rollback-watchdog";
/// A function, because a test may start it thousands of times. It lets the commands in the
/// background finish, as real time would. Then it advances the clock, logs the last sysrq key, and
/// runs the test's event.
const SLEEP: &str = r#"now=0
sleep() {
    wait
    now=$((now + $1))
    echo "$now" > now
    [ "$now" -lt 20000 ] || exit
    [ ! -s proc/sysrq-trigger ] || { read -r key < proc/sysrq-trigger; echo "$key" >> keys; }
    . ./event
}
"#;
/// The other commands. This `reboot` logs its time and its arguments. Like one that hangs, it never
/// returns to its caller.
const COMMANDS: &str = r#"mkdir() { /bin/mkdir "$@"; }
reboot() { echo "$now $*" > rebooted; exit; }
"#;

fn image(loader: Loader) -> Change {
    let [active, passive, boot] = ["17", "04", "boot"].map(str::to_owned);
    Change::Image {
        loader,
        active: Some(active),
        passive,
        boot,
    }
}

fn configuration() -> Change {
    let owner = "default/change@1".to_owned();
    Change::Configuration { owner }
}

fn hook(change: Change, seconds: u32) -> String {
    let plan = Plan {
        change,
        timeouts: Timeouts {
            join: seconds,
            verify: seconds,
        },
        probe: Probe {
            node: "node-1".to_owned(),
            kubeconfig: "/etc/kubernetes/kubelet.conf".to_owned(),
            needs_gateway: false,
            uplink: None,
            uid: None,
        },
    };
    plan.to_hook()
}

/// A machine that is about to run the stage `rootfs.before` of its active image.
struct Boot(tempfile::TempDir);

impl Boot {
    fn new(change: Change, seconds: u32) -> Self {
        let boot = Self(tempfile::tempdir().unwrap());
        // With GRUB, systemd runs in the initramfs too. With Trusted Boot, immucore is PID 1.
        if change == image(Loader::SystemdBoot) {
            boot.write("proc/1/comm", "init\n");
        } else {
            boot.write("proc/1/comm", "systemd\n");
            boot.write("etc/initrd-release", "");
        }
        boot.write(HOOK, &hook(change, seconds));
        for file in ["run/cos/active_mode", "dev/kmsg", "event"] {
            boot.write(file, "");
        }
        boot
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.0.path().join(path)).unwrap_or_default()
    }

    /// Returns the command of the stage, followed by `after`.
    fn stage(&self, after: &str) -> Command {
        let hook: Value = serde_saphyr::from_str(&self.read(HOOK)).unwrap();
        let script = hook["stages"]["rootfs.before"][0]["commands"][0].as_str();
        let script = ["/oem/", "/etc/", "/run/", "/proc/", "/dev/kmsg"]
            .into_iter()
            .fold(script.unwrap().to_owned(), |script, path| {
                script.replace(path, &format!(".{path}"))
            });
        let mut words = script.split([' ', '\n', '=', '"', '\'', '<', '>', '(']);
        let outside = words.find(|word| word.starts_with('/') && *word != "/dev/null");
        assert_eq!(outside, None);
        assert!(!script.contains("cd ") && !script.contains(".."));
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", &format!("{COMMANDS}{SLEEP}{script}\n{after}")])
            .current_dir(self.0.path())
            .env("PATH", self.0.path().join("no-commands"));
        command
    }

    /// Runs the timer to its end, and returns the uptime at which it has first tried to reset the
    /// machine.
    fn reset_at(&self) -> Option<u32> {
        for (file, text) in [(SYSRQ, ""), ("rebooted", ""), ("now", "0")] {
            self.write(file, text);
        }
        let output = self.stage("wait").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let at = match self.read("rebooted").split_once(' ') {
            Some((at, _)) => at.to_owned(),
            None if self.read(SYSRQ) == "b\n" => self.read("now"),
            None => return None,
        };
        Some(at.trim().parse().unwrap())
    }
}

#[test]
fn hanging_boot_is_reset_after_its_limit() {
    for (change, seconds, limit) in [
        (image(Loader::Grub), 1800, 1800),
        (configuration(), 600, 600),
        (image(Loader::SystemdBoot), 1800, 1200),
        (image(Loader::SystemdBoot), 300, 300),
    ] {
        let boot = Boot::new(change, seconds);
        let at = boot.reset_at().unwrap();
        assert!((limit..limit + 15).contains(&at), "{at}");
        assert!(boot.read("keys").lines().eq(["s"; 2]));
        assert_eq!(boot.read(SYSRQ), "b\n");
        // This priority reaches the console even with `quiet`.
        let message = boot.read("dev/kmsg");
        assert!(message.starts_with("<2>") && message.contains("hangs"));
    }
}

/// A TPM counts a reset through sysrq as an attack. After three of them, the one in our virtual
/// machine refused to unlock the disk for the previous image.
#[test]
fn sysrq_is_last_resort() {
    let boot = Boot::new(image(Loader::SystemdBoot), 300);
    boot.reset_at().unwrap();
    assert_eq!(boot.read("rebooted"), "306 -nf\n");
    assert_eq!(boot.read("now"), "336\n");
}

#[test]
fn timer_ends_unless_boot_is_known_to_be_early() {
    for (loader, event) in [
        (Loader::Grub, "/bin/rm -f etc/initrd-release"),
        (Loader::SystemdBoot, "echo systemd > proc/1/comm"),
        (Loader::SystemdBoot, "/bin/rm -f proc/1/comm"),
        (Loader::SystemdBoot, ": > proc/1/comm"),
        (Loader::Grub, &format!("/bin/rm -f {HOOK}")),
        // After the switch to the real root, the commands of the initramfs are gone.
        (Loader::Grub, "return 127"),
    ] {
        // The last of these moments is between the sync and the reset.
        for at in [5, 300, 306] {
            let boot = Boot::new(image(loader), 300);
            boot.write("event", &format!("[ $now -lt {at} ] || {event}"));
            assert_eq!(boot.reset_at(), None, "{event} at {at}");
        }
    }
}

/// An administrator may run the stage by hand, with `kairos-agent run-stage rootfs`.
#[test]
fn timer_does_not_start_on_running_node() {
    let boot = Boot::new(image(Loader::SystemdBoot), 300);
    boot.write("proc/1/comm", "systemd\n");
    assert_eq!(boot.reset_at(), None);
    assert_eq!(boot.read("now"), "0");
    assert!(!boot.0.path().join(NOTES).exists());
}

#[test]
fn passphrase_prompt_pauses_timer() {
    let boot = Boot::new(image(Loader::Grub), 300);
    let prompt = "run/systemd/ask-password/ask.x1";
    boot.write(prompt, "");
    boot.write("event", &format!("[ $now != 9000 ] || /bin/rm {prompt}"));
    let at = boot.reset_at().unwrap();
    assert!((9300..9315).contains(&at), "{at}");
}

#[test]
fn previous_image_and_recovery_system_have_no_timer() {
    for (change, system, is_timed) in [
        (image(Loader::Grub), "passive", false),
        (image(Loader::SystemdBoot), "passive", false),
        (configuration(), "passive", true),
        (configuration(), "recovery", false),
    ] {
        let boot = Boot::new(change, 300);
        fs::remove_file(boot.0.path().join("run/cos/active_mode")).unwrap();
        boot.write(&format!("run/cos/{system}_mode"), "");
        assert_eq!(boot.reset_at().is_some(), is_timed, "{system}");
    }
}

#[test]
fn timer_runs_in_three_boots_that_it_can_count() {
    let boot = Boot::new(image(Loader::Grub), 300);
    let resets = [(); 5].map(|()| boot.reset_at().is_some());
    assert_eq!(resets, [true, true, true, false, false]);
    assert_eq!(boot.read(&format!("{NOTES}/hung")), "\n");

    let boot = Boot::new(image(Loader::Grub), 300);
    boot.write("oem/.rollback-watchdog", "in the way");
    assert_eq!(boot.reset_at(), None);
}

/// immucore reads the output of a command to its end.
#[test]
fn stage_does_not_wait_for_timer() {
    let boot = Boot::new(image(Loader::Grub), 300);
    let wait_for_test = "for _ in 1 2 3 4 5 6; do [ -e event ] && /bin/sleep 5 || exit; done";
    boot.write(
        "event",
        &format!("{wait_for_test}; echo yes > held-up; exit"),
    );
    let output = boot.stage("").stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success());
    assert_eq!(boot.read("held-up"), "");
}

/// The container nodes of the end-to-end tests and of the demo share their kernel with the
/// computer.
#[test]
fn container_nodes_do_not_start_timer() {
    let stand_in = include_str!("../../../../e2e/assets/node/stages.sh");
    let (_, filter) = stand_in.split_once("initramfs_stages() {").unwrap();
    let (filter, rest) = filter.split_once("\n}").unwrap();
    assert!(rest.contains("run_cloud_config() {\n    initramfs_stages \"$1\" | while"));
    let boot = Boot::new(configuration(), 300);
    let output = Command::new("sh")
        .args(["-c", filter, "filter", HOOK])
        .current_dir(boot.0.path())
        .output();
    let stages = String::from_utf8(output.unwrap().stdout).unwrap();
    let hook = boot.read(HOOK);
    assert_eq!(stages, hook[hook.find("  initramfs.before:").unwrap()..]);
    assert!(!stages.contains("sysrq"));
}
