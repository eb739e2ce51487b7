//! Tests how an upgrade arms the rollback watchdog, and how the verify step interprets its state
//! files.

use std::fs;

use node_agent::host::watchdog::plan::{Change, Loader, Plan, Timeouts};
use serde_json::{Value, json};

use crate::test_node::{STATE, TestNode, read};

const CONFIG: &str = "oem/95_rollback_watchdog.yaml";
const NETWORK: &str = "run/rollback-watchdog/network";
const AGENT: &str = "image/tmp/kairos-node-agent/node-agent";
const BOOT_ID: &str = "host/proc/sys/kernel/random/boot_id";
const UPGRADE: [&str; 4] = ["run", "active", "fallback-after=1800", "--"];

/// Creates a node on which the watchdog can be armed. The watchdog's trial run prints `facts`.
fn test_node(facts: &str) -> TestNode {
    let node = TestNode::new();
    node.write("host/run/initramfs/cos-state/grub_boot_assessment", "");
    allow_watchdog(&node, facts);
    node
}

/// Gives a node what the watchdog needs with any boot loader.
pub(crate) fn allow_watchdog(node: &TestNode, facts: &str) {
    fs::create_dir_all(node.path("host/run/systemd/system")).unwrap();
    let asked = node.path("asked");
    let agent = format!("#!/bin/sh\n: > {}\necho '{facts}'\n", asked.display());
    node.write(AGENT, &agent);
    node.write(BOOT_ID, "boot-1\n");
    node.link("image/sbin", "../bin");
    node.fake_command(
        "nsenter",
        "#!/bin/sh\nshift\nPATH=$MACHINE_PATH exec \"$@\"\n",
    );
    for binary in ["systemctl", "curl", "sleep"] {
        node.fake_command(binary, "#!/bin/sh\n");
    }
}

pub(crate) const FACTS: &str =
    r#"{"node":"node-1","kubeconfig":"/etc/kubernetes/kubelet.conf","needsGateway":true}"#;

/// Returns the content of a file that the hook writes.
fn file_of_hook(node: &TestNode, index: usize) -> String {
    let config: Value = serde_saphyr::from_str(&read(&node.path("host").join(CONFIG))).unwrap();
    let file = &config["stages"]["initramfs.before"][0]["files"][index];
    file["content"].as_str().unwrap().to_owned()
}

fn plan(node: &TestNode) -> Value {
    file_of_hook(node, 1).parse().unwrap()
}

/// Writes the hook of a control-plane node that has reached its gateway before the upgrade.
fn arm_with_gateway(node: &TestNode) {
    let plan = Plan {
        change: Change::Image {
            loader: Loader::Grub,
            active: Some("17".to_owned()),
            passive: "04".to_owned(),
            boot: "boot-1".to_owned(),
        },
        timeouts: Timeouts {
            join: 1800,
            verify: 1800,
        },
        probe: serde_json::from_str(FACTS).unwrap(),
    };
    node.write(&format!("host/{CONFIG}"), &plan.to_hook());
}

#[test]
fn upgrade_installs_watchdog_cloud_config() {
    let node = test_node(FACTS);
    let outcome = node.run(&UPGRADE);
    assert_eq!(
        (outcome.status, &*outcome.termination),
        (0, "WatchdogArmed 1800s"),
        "{}",
        outcome.output
    );
    let text = read(&node.path("host").join(CONFIG));
    assert!(text.starts_with("#cloud-config\n"));
    let second = node.path("host/usr/local/cloud-config/95_rollback_watchdog.yaml");
    assert_eq!(read(&second), text);
    // Kairos would expand this as a Go template.
    assert!(!text.contains("{{"));
    let binary = "/run/initramfs/cos-state/node-agent";
    let command = format!("ExecStart=/bin/sh -c 'exec {binary} watchdog watch'\n");
    assert!(file_of_hook(&node, 0).ends_with(&command), "{text}");
    assert_eq!(
        read(&node.path(&format!("host{binary}"))),
        read(&node.path(AGENT))
    );
    let id = |slot: &str| {
        let image = fs::read(node.path(&format!("{STATE}/cOS/{slot}.img"))).unwrap();
        let hash = ring::digest::digest(&ring::digest::SHA256, &image[1128..1144]);
        hex::encode(hash)
    };
    let expected = json!({
        "change": {"image": {
            "loader": "grub", "active": id("active"), "passive": id("passive"), "boot": "boot-1",
        }},
        "timeouts": {"join": 1800, "verify": 1800}, "probe": FACTS.parse::<Value>().unwrap(),
    });
    assert_eq!(plan(&node), expected);
    let remounts =
        ["rw", "ro"].map(|mode| format!("-o remount,{mode} {}", node.path(STATE).display()));
    assert!(outcome.mounts.ends_with(&remounts), "{outcome:?}");
    let previous = node.path("host/usr/local/.kairos/rollback-watchdog/previous-version");
    assert_eq!(read(&previous), "v1\n");
    // Without the option, an earlier watchdog is removed and no new one is armed.
    let outcome = node.run(&["run", "active", "--"]);
    assert_eq!((outcome.status, &*outcome.termination), (0, ""));
    assert_eq!(read(&node.path("host").join(CONFIG)), "");
    assert!(!second.exists());
}

/// Runs this shell code in the fake kairos-agent, after it has written the image.
pub(crate) fn after_write(node: &TestNode, code: &str) {
    node.write("fake/install", &(read(&node.path("fake/install")) + code));
}

/// The copy of the node's files shows what a power failure at the end of kairos-agent leaves.
#[test]
fn watchdog_is_armed_before_write() {
    for system in ["COS_ACTIVE", "COS_PASSIVE"] {
        let node = test_node(FACTS);
        node.boots(&format!("root=LABEL={system}"));
        after_write(&node, "cp -R $HOST_DIR $FAKE/cut\n");
        assert_eq!(node.run(&UPGRADE).termination, "WatchdogArmed 1800s");
        let active = format!(r#""active":{},"#, plan(&node)["change"]["image"]["active"]);
        let unfinished = read(&node.path("host").join(CONFIG)).replace(&active, "");
        assert_eq!(read(&node.path("fake/cut").join(CONFIG)), unfinished);
        let binary = node.path("fake/cut/run/initramfs/cos-state/node-agent");
        assert_eq!(read(&binary), read(&node.path(AGENT)));
    }
}

#[test]
fn failed_write_keeps_watchdog_only_for_new_image() {
    let node = test_node(FACTS);
    node.agent_fails();
    assert_eq!(node.run(&UPGRADE).status, 7);
    assert!(!node.path("host").join(CONFIG).exists());

    let node = test_node(FACTS);
    after_write(&node, "exit 7\n");
    let outcome = node.run(&UPGRADE);
    assert!(node.path("host").join(CONFIG).exists());
    assert!(!outcome.termination.contains("without"), "{outcome:?}");
}

/// After the power failure, the node has booted the image, and the Job starts another Pod.
#[test]
fn next_pod_reports_watchdog_and_records_upgrade() {
    for skip in ["recheck", "any-version"] {
        let node = test_node(FACTS);
        let upgrade = ["run", skip, "fallback-after=1800", "request=1", "--"];
        after_write(&node, "cp -R $HOST_DIR $FAKE/cut\n");
        node.run(&upgrade);
        let path = "host/usr/local/.kairos/last-upgrade.json";
        let recorded = read(&node.path(path));
        fs::remove_dir_all(node.path("host")).unwrap();
        fs::rename(node.path("fake/cut"), node.path("host")).unwrap();
        node.write(BOOT_ID, "boot-2\n");
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
        let outcome = node.run(&upgrade);
        assert_eq!(outcome.termination, "WatchdogArmed 1800s");
        assert_eq!((read(&node.path(path)), outcome.agent.len()), (recorded, 0));
    }
}

/// The earlier watchdog makes the state partition read-only after it has cleared its precaution.
#[test]
fn upgrade_waits_for_earlier_watchdog() {
    for (sign, text) in [
        ("proc/77/cmdline", "/run/node-agent\0watchdog\0watch\0"),
        ("run/rollback-watchdog/precaution", ""),
    ] {
        let node = test_node(FACTS);
        arm_with_gateway(&node);
        node.write(&format!("host/{sign}"), text);
        let ends = format!("#!/bin/sh\n[ -e $HOST_DIR/{CONFIG} ] || rm $HOST_DIR/{sign}\n");
        node.fake_command("sleep", &ends);
        after_write(&node, &format!("[ ! -e $HOST_DIR/{sign} ]\n"));
        assert_eq!(node.run(&UPGRADE).termination, "WatchdogArmed 1800s");
    }
}

#[test]
fn earlier_watchdog_that_hangs_does_not_stop_upgrade() {
    let node = test_node(FACTS);
    node.write("host/proc/77/cmdline", "/node-agent\0watchdog\0watch\0");
    assert_eq!(node.run(&UPGRADE).termination, "WatchdogArmed 1800s");
}

#[test]
fn watchdog_outlasts_timeout_of_verification() {
    let mut node = test_node(FACTS);
    node.variables = vec![("VERIFY_TIMEOUT_SECONDS", "3600".to_owned())];
    let outcome = node.run(&UPGRADE);
    assert_eq!(outcome.termination, "WatchdogArmed 3720s");
    assert_eq!(
        plan(&node)["timeouts"],
        json!({"join": 1800, "verify": 3720})
    );
}

/// The retry runs the new Kubernetes already, but would still fall back to the older one.
#[test]
fn retry_remembers_kubernetes_change() {
    let mut node = test_node(FACTS);
    node.variables = vec![("NODE_ROLE", "control-plane".to_owned())];
    let release =
        |minor| format!("KAIROS_VERSION=v{minor}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.3\n");
    node.write("image/etc/kairos-release", &release(34));
    for running in [33, 34, 34] {
        node.write("host/etc/kairos-release", &release(running));
        let outcome = node.run(&["run", "active", "fallback-after=1800", "request=1", "--"]);
        let report = outcome.termination;
        assert!(report.starts_with("KubernetesChange; "), "{report}");
        assert_eq!(outcome.agent.is_empty(), running == 34);
        fs::remove_dir_all(node.path("image/sys/block")).ok();
    }
    node.write(
        "image/etc/kairos-release",
        &(release(34) + "KAIROS_NAME=x\n"),
    );
    let next = node.run(&["run", "active", "fallback-after=1800", "request=2", "--"]);
    assert_eq!(next.termination, "WatchdogArmed 1800s");
}

/// The status recommends the previous image unless the report has this code.
#[test]
fn kubernetes_change_is_reported_without_watchdog() {
    let mut node = test_node(FACTS);
    node.variables = vec![("NODE_ROLE", "control-plane".to_owned())];
    for (root, minor) in [("host", 33), ("image", 34)] {
        let release =
            format!("KAIROS_VERSION=v{minor}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.3+k0s.0\n");
        node.write(&format!("{root}/etc/kairos-release"), &release);
    }
    let report = node.run(&["run", "active", "--"]).termination;
    assert!(report.starts_with("KubernetesChange; "), "{report}");
}

#[test]
fn blocker_prevents_arming_and_is_reported() {
    let kubernetes =
        |minor: u8| format!("KAIROS_VERSION=v{minor}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.1+k3s1\n");
    let worker = FACTS.replace("true", "false");
    for (facts, minor, missing, code) in [
        (FACTS, 37, "", "KubernetesChange"),
        (FACTS, 36, "", "WatchdogArmed"),
        (&worker, 37, "", "WatchdogArmed"),
        ("null", 36, "", "NodeUnreadable"),
        (FACTS, 36, "host/run/systemd", "NoSystemd"),
        (FACTS, 36, "host/run/initramfs", "OldKairos"),
        (FACTS, 36, "host/oem", "OemReadOnly"),
    ] {
        let mut node = test_node(facts);
        node.write("host/etc/kairos-release", &kubernetes(36));
        let release = kubernetes(minor).replace("KAIROS_VERSION=v", "KAIROS_VERSION=new-v");
        node.write("image/etc/kairos-release", &release);
        if !missing.is_empty() {
            fs::remove_dir_all(node.path(missing)).unwrap();
        }
        let role = if facts == FACTS {
            "control-plane"
        } else {
            "worker"
        };
        node.variables = vec![("NODE_ROLE", role.to_owned())];
        let outcome = node.run(&UPGRADE);
        assert_eq!(outcome.status, 0, "{}", outcome.output);
        let report = outcome.termination.split([';', ' ']).next();
        assert_eq!(report, Some(code), "{}", outcome.termination);
        // The query to the API server takes 20 seconds if there is no response.
        let can_fall_back = ["WatchdogArmed", "NodeUnreadable"].contains(&code);
        assert_eq!(node.path("asked").exists(), can_fall_back, "{code}");
        if code != "NodeUnreadable" {
            node.variables.push(("PREVIEW", "yes".to_owned()));
            let preview = node.run(&["preflight", "active"]).termination;
            let falls_back = preview == "The node can be upgraded.";
            assert_eq!(falls_back, code == "WatchdogArmed", "{preview}");
        }
        let is_armed = node.path("host").join(CONFIG).exists();
        assert_eq!(is_armed, code == "WatchdogArmed", "{code}");
    }
}

#[test]
fn unwritable_cloud_config_is_reported() {
    let node = test_node(FACTS);
    node.write(&format!("host/{CONFIG}.new/in-the-way"), "");
    let outcome = node.run(&UPGRADE);
    assert!(
        outcome.termination.starts_with("OemReadOnly; "),
        "{outcome:?}"
    );
}

#[test]
fn preview_names_missing_command() {
    for binary in ["curl", "nsenter"] {
        let mut node = test_node(FACTS);
        node.remove(&format!("bin/{binary}"));
        let path = node.path("bin").display().to_string();
        node.variables = vec![("PATH", path), ("PREVIEW", "yes".to_owned())];
        let preview = node.run(&["preflight", "active"]).termination;
        assert!(
            preview.ends_with(&format!("automatic fallback: the image has no {binary}.")),
            "{preview}"
        );
    }
}

/// A command in `/usr/local/bin` of the image is hidden by the persistent partition.
#[test]
fn image_without_commands_of_fallback_is_not_armed() {
    for binary in ["mount", "grub2-editenv"] {
        let mut node = test_node(FACTS);
        fs::create_dir_all(node.path("image/usr/local/bin")).unwrap();
        let [from, to] = ["bin", "image/usr/local/bin"].map(|path| node.path(path).join(binary));
        fs::rename(from, to).unwrap();
        let [local, fakes] = ["image/usr/local/bin", "bin"].map(|path| node.path(path));
        let machine = std::env::var("PATH").unwrap();
        let path = format!("{}:{}:{machine}", local.display(), fakes.display());
        node.variables.push(("PATH", path));
        let report = node.run(&UPGRADE).termination;
        assert!(report.starts_with("NoGrubTools; "), "{report}");
        assert!(!node.path("host").join(CONFIG).exists());
    }
}

#[test]
fn unusable_copy_is_not_armed() {
    let agent = fs::read(env!("CARGO_BIN_EXE_node-agent")).unwrap();
    let defects: [&dyn Fn(&TestNode); 5] = [
        &|node| node.write(AGENT, ""),
        &|node| fs::write(node.path(AGENT), &agent[..100_000]).unwrap(),
        // As on a partition that is mounted with noexec.
        &|node| {
            let nsenter = "#!/bin/sh\nshift\nPATH=$MACHINE_PATH\nchmod -x \"$4\"\nexec \"$@\"\n";
            node.fake_command("nsenter", nsenter);
        },
        &|node| node.link(&format!("{STATE}/node-agent.new"), "/dev/full"),
        &|node| node.fake_command("mount", "#!/bin/sh\n[ $2 != remount,rw ]\n"),
    ];
    for defect in defects {
        let node = test_node(FACTS);
        defect(&node);
        let outcome = node.run(&UPGRADE);
        assert!(
            outcome.termination.starts_with("WatchdogUnusable; "),
            "{outcome:?}"
        );
        assert!(!node.path("host").join(CONFIG).exists());
        assert!(!node.path(&format!("{STATE}/node-agent.new")).exists());
    }
}

#[test]
fn upgrades_keep_one_copy_and_no_earlier_notes() {
    let node = test_node(FACTS);
    let notes = [
        "host/usr/local/.kairos/rollback-watchdog/verification",
        "host/oem/.rollback-watchdog/rollback-watchdog/verification",
        "host/oem/.rollback-watchdog/rollback-watchdog/timed-boots",
    ];
    // Linux refuses the second remount while a replaced binary still runs.
    node.fake_command("mount", "#!/bin/sh\n[ $2 != remount,ro ]\n");
    for _ in 0..2 {
        for note in notes {
            node.write(note, "done\n");
        }
        assert_eq!(node.run(&UPGRADE).termination, "WatchdogArmed 1800s");
        assert!(notes.iter().all(|note| !node.path(note).exists()));
    }
    let copies = fs::read_dir(node.path(STATE)).unwrap().filter(|entry| {
        entry
            .as_ref()
            .unwrap()
            .file_name()
            .to_str()
            .unwrap()
            .contains("agent")
    });
    assert_eq!(copies.count(), 1);
}

/// A retry that writes no slot is so quick that the earlier watchdog still runs. Replacing its
/// binary would keep the partition writable, and with the same plan it would not end.
#[test]
fn arming_again_keeps_binary_and_changes_plan() {
    let node = test_node(FACTS);
    let retry = ["run", "active", "fallback-after=1800", "request=1", "--"];
    node.run(&retry);
    let first = plan(&node);
    node.write(BOOT_ID, "boot-2\n");
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    let outcome = node.run(&retry);
    assert_eq!(
        (&*outcome.termination, outcome.agent.len()),
        ("WatchdogArmed 1800s", 0)
    );
    assert_ne!(plan(&node)["change"], first["change"]);
    assert!(!outcome.mounts.concat().contains("remount"), "{outcome:?}");
}

#[test]
fn copy_needs_space_beside_image() {
    let node = test_node(FACTS);
    node.write(AGENT, &"x".repeat(4 << 20));
    node.fake_command(
        "du",
        "#!/bin/sh\ncase $2 in */image/) echo 1022000 ;; *) echo 0 ;; esac\n",
    );
    node.fake_command("df", "#!/bin/sh\necho 2048000 1024000 1024000\n");
    assert_eq!(node.run(&["preflight", "active"]).termination, "");
    let report = node.run(&["preflight", "fallback-after=1800"]).termination;
    assert!(report.starts_with("NoSpace; "), "{report}");
}

#[test]
fn verify_reports_fallback_and_journal() {
    let node = TestNode::new();
    node.boots("root=LABEL=COS_PASSIVE cos-img/filename=/cOS/passive.img upgrade_failure");
    let notes = "host/usr/local/.kairos/rollback-watchdog";
    node.write(&format!("{notes}/boots"), "boot\n");
    let message = "FellBack v1; v2 did not join the cluster. The node is back on v1.\nnext step: \
        Do not reboot it. Set spec.image to a working image.";
    assert_eq!(node.run(&["verify"]).termination, message);
    node.write(
        &format!("{notes}/journal"),
        "starting\nfailed to run Kubelet: no such flag\n",
    );
    let outcome = node.run(&["verify"]);
    let log = "cluster. Its log is in /usr/local/.kairos/rollback-watchdog/journal.";
    assert_eq!(
        (outcome.status, outcome.termination),
        (1, message.replace("cluster.", log))
    );
}

#[test]
fn verify_reports_hang_unless_later_boot_got_further() {
    let node = TestNode::new();
    node.boots("root=LABEL=COS_PASSIVE cos-img/filename=/cOS/passive.img upgrade_failure");
    node.write("host/oem/.rollback-watchdog/rollback-watchdog/hung", "");
    let report = node.run(&["verify"]).termination;
    let expected = "FellBack v1; v2 hung early in its boot, and was reset. The node is back on v1.";
    assert!(report.starts_with(expected), "{report}");
    node.write("host/usr/local/.kairos/rollback-watchdog/boots", "boot\n");
    let report = node.run(&["verify"]).termination;
    assert!(report.contains("did not join"), "{report}");
}

#[test]
fn node_that_joined_is_not_said_otherwise() {
    for (note, expected) in [
        (
            "pending\n",
            "v2 joined the cluster, but was not verified in time.",
        ),
        ("done\n", "v2 joined the cluster, but did not stay Ready."),
    ] {
        let node = TestNode::new();
        node.boots("root=LABEL=COS_PASSIVE cos-img/filename=/cOS/passive.img upgrade_failure");
        node.write("host/usr/local/.kairos/rollback-watchdog/boots", "boot\n");
        node.write(
            "host/usr/local/.kairos/rollback-watchdog/verification",
            note,
        );
        let message = node.run(&["verify"]).termination;
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn fallback_between_equal_versions_names_neither() {
    let node = TestNode::new();
    node.boots("root=LABEL=COS_PASSIVE cos-img/filename=/cOS/passive.img upgrade_failure");
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    let message = node.run(&["verify"]).termination;
    let expected = "The new image did not boot. The node is back on its previous image.";
    assert!(message.contains(expected), "{message}");
}

/// The Node is Ready, because its kubelet talks to the API server on the same machine.
#[test]
fn verify_waits_for_control_plane_network() {
    let lost = "NoNetwork v2; v2 booted, but no gateway answers, although one did with v1.\n\
        next step: If this lasts, the node falls back to v1 automatically. If the gateway was \
        down, retry. Otherwise set spec.image to a working image.";
    let unchecked = "Upgraded v2\nwarning: The node's watchdog does not run, so its gateway was \
        not checked. See `journalctl --unit rollback-watchdog` on the node.";
    let unreadable = "Unproven v2; The watchdog's report about the gateway cannot be read.\n\
        next step: Check /run/rollback-watchdog/network and the gateway on the node, and retry.";
    for (network, seconds_until_joined, expected) in [
        // The watchdog of format 1 writes these two.
        ("joined\n", 0, (0, "Upgraded v2")),
        ("unknown\n", 0, (1, lost)),
        ("later", 0, (1, unreadable)),
        ("reachable", 0, (0, "Upgraded v2")),
        ("lost", 0, (1, lost)),
        ("lost", 60, (0, "Upgraded v2")),
        // The watchdog is not running, so the network state is unknown.
        ("", 0, (0, unchecked)),
    ] {
        let node = TestNode::new();
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
        arm_with_gateway(&node);
        node.write(
            "host/usr/local/.kairos/rollback-watchdog/previous-version",
            "v1\n",
        );
        node.write(&format!("host/{NETWORK}"), network);
        let sleep = format!(
            "#!/bin/sh\necho >> $FAKE/sleeps\n\
             [ $(($(wc -l < $FAKE/sleeps) * $1)) != {seconds_until_joined} ] ||
                echo reachable > $HOST_DIR/{NETWORK}\n"
        );
        node.fake_command("sleep", &sleep);
        let outcome = node.run(&["verify"]);
        assert_eq!((outcome.status, &*outcome.termination), expected);
    }
}

#[test]
fn lost_gateway_names_previous_version_only_if_it_differs() {
    for version in ["v2\n", ""] {
        let node = TestNode::new();
        lose_network(&node);
        let path = "host/usr/local/.kairos/rollback-watchdog/previous-version";
        node.write(path, version);
        let message = node.run(&["verify"]).termination;
        assert!(
            message.contains("did with its previous image."),
            "{message}"
        );
    }
}

/// Makes the node run its new system, whose watchdog finds no gateway.
pub(crate) fn lose_network(node: &TestNode) {
    node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
    arm_with_gateway(node);
    node.write(
        "host/usr/local/.kairos/rollback-watchdog/previous-version",
        "v1\n",
    );
    node.write(&format!("host/{NETWORK}"), "lost");
    node.fake_command("sleep", "#!/bin/sh\n");
}
