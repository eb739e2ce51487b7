//! Tests how an upgrade arms the rollback watchdog, and how the verify step interprets its state
//! files.

use serde_json::Value;

use crate::test_node::{TestNode, read};

const CONFIG: &str = "oem/95_rollback_watchdog.yaml";
const NETWORK: &str = "run/rollback-watchdog/network";

/// Creates a node on which the watchdog can be armed. The watchdog's trial run prints `facts`.
fn test_node(facts: &str) -> TestNode {
    let node = TestNode::new();
    node.write("host/run/initramfs/cos-state/grub_boot_assessment", "");
    std::fs::create_dir_all(node.path("host/run/systemd/system")).unwrap();
    let asked = node.path("asked");
    let script = format!(
        "touch {}\n[ -n '{facts}' ] && echo '{facts}'",
        asked.display()
    );
    node.fake_command("nsenter", &format!("#!/bin/sh\n{script}\n"));
    for binary in ["systemctl", "curl"] {
        node.fake_command(binary, "#!/bin/sh\n");
    }
    node
}

const FACTS: &str = "node-1 /etc/kubernetes/kubelet.conf control-plane reached 17 4";

#[test]
fn upgrade_installs_watchdog_cloud_config() {
    let node = test_node(FACTS);
    let upgrade = ["run", "active", "fallback-after=1800", "--"];
    let outcome = node.run(&upgrade);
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
    let config: Value = serde_saphyr::from_str(&text).unwrap();
    let step = &config["stages"]["initramfs.before"][0];
    let content = |file: usize| step["files"][file]["content"].as_str().unwrap();
    let command =
        format!("ExecStart=/bin/sh /run/rollback-watchdog/watchdog.sh watch 1800 1800 {FACTS}\n");
    assert!(content(0).ends_with(&command), "{}", content(0));
    assert_eq!(content(1), node_agent::steps::upgrade::watchdog::SCRIPT);
    let previous = node.path("host/usr/local/.kairos/rollback-watchdog/previous-version");
    assert_eq!(read(&previous), "v1\n");
    // Without the option, an earlier watchdog is removed and no new one is armed.
    let outcome = node.run(&["run", "active", "--"]);
    assert_eq!((outcome.status, &*outcome.termination), (0, ""));
    assert_eq!(read(&node.path("host").join(CONFIG)), "");
    assert!(!second.exists());
}

#[test]
fn watchdog_outlasts_timeout_of_verification() {
    let mut node = test_node(FACTS);
    node.variables = vec![("VERIFY_TIMEOUT_SECONDS", "3600".to_owned())];
    let outcome = node.run(&["run", "active", "fallback-after=1800", "--"]);
    assert_eq!(outcome.termination, "WatchdogArmed 3720s");
    assert!(read(&node.path("host").join(CONFIG)).contains(" watch 1800 3720 node-1 "));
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
    let worker = FACTS.replace("control-plane", "worker");
    for (facts, minor, missing, code) in [
        (FACTS, 37, "", "KubernetesChange"),
        (FACTS, 36, "", "WatchdogArmed"),
        (&worker, 37, "", "WatchdogArmed"),
        ("", 36, "", "NodeUnreadable"),
        (FACTS, 36, "host/run/systemd", "NoSystemd"),
        (FACTS, 36, "host/run/initramfs", "OldKairos"),
        (FACTS, 36, "host/oem", "OemReadOnly"),
    ] {
        let mut node = test_node(facts);
        node.write("host/etc/kairos-release", &kubernetes(36));
        let release = kubernetes(minor).replace("KAIROS_VERSION=v", "KAIROS_VERSION=new-v");
        node.write("image/etc/kairos-release", &release);
        if !missing.is_empty() {
            std::fs::remove_dir_all(node.path(missing)).unwrap();
        }
        let role = if facts == FACTS {
            "control-plane"
        } else {
            "worker"
        };
        node.variables = vec![("NODE_ROLE", role.to_owned())];
        let outcome = node.run(&["run", "active", "fallback-after=1800", "--"]);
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
    let outcome = node.run(&["run", "active", "fallback-after=1800", "--"]);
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
    for (network, seconds_until_joined, expected) in [
        ("joined", 0, (0, "Upgraded v2")),
        ("unknown", 0, (1, lost)),
        ("unknown", 60, (0, "Upgraded v2")),
        // The watchdog is not running, so the network state is unknown.
        ("", 0, (0, "Upgraded v2")),
    ] {
        let node = TestNode::new();
        node.write("host/etc/kairos-release", "KAIROS_VERSION=v2\n");
        node.write(&format!("host/{CONFIG}"), &format!("watch {FACTS}\n"));
        node.write(
            "host/usr/local/.kairos/rollback-watchdog/previous-version",
            "v1\n",
        );
        node.write(&format!("host/{NETWORK}"), network);
        let sleep = format!(
            "#!/bin/sh\necho >> $FAKE/sleeps\n\
             [ $(($(wc -l < $FAKE/sleeps) * $1)) != {seconds_until_joined} ] ||
                echo joined > $HOST_DIR/{NETWORK}\n"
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
    node.write(&format!("host/{CONFIG}"), &format!("watch {FACTS}\n"));
    node.write(
        "host/usr/local/.kairos/rollback-watchdog/previous-version",
        "v1\n",
    );
    node.write(&format!("host/{NETWORK}"), "unknown");
    node.fake_command("sleep", "#!/bin/sh\n");
}
