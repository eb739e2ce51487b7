//! Runs the command of an upgrade with the arguments and the environment of the Job that the
//! upgrade-controller and the nodeop-controller build.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]

use std::fs;
use std::process::Command;

use api_types::NodeOpUpgrade;
use clap::Parser as _;
use k8s_openapi::api::core::v1::Node;
use nodeop_controller::objects;
use serde_json::{Value, json};

/// Upgrades a node with these labels from Kubernetes 1.36 to 1.37. Returns the termination message.
fn termination_message(labels: &Value) -> String {
    let upgrade = json!({"metadata": {"name": "to-v2"}, "spec": {"image": "kairos:v2"}});
    let upgrade: NodeOpUpgrade = serde_json::from_value(upgrade).unwrap();
    let node: Node = serde_json::from_value(json!({"metadata": {"labels": labels}})).unwrap();
    let settings = upgrade_controller::args::Args::parse_from(["upgrade"]).settings;
    let node_op = upgrade_controller::build::node_op::node_op(&upgrade, settings);
    let settings = nodeop_controller::args::Args::parse_from(["nodeop"]).settings;
    let job = objects::job(&node_op, "node-1", objects::role_of(&node), &settings, None);
    let container = objects::dry_run_pod(job).spec.unwrap().containers.remove(0);

    let directory = tempfile::tempdir().unwrap();
    let path = |path: &str| directory.path().join(path);
    let release =
        |minor: u8| format!("KAIROS_VERSION=v{minor}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.1\n");
    for (root, minor) in [("host", 36), ("image", 37)] {
        fs::create_dir_all(path(root).join("etc")).unwrap();
        fs::write(path(root).join("etc/kairos-release"), release(minor)).unwrap();
    }
    std::os::unix::fs::symlink("/bin/true", path("kairos-agent")).unwrap();
    let command = container.command.unwrap();
    let environment = container.env.unwrap().into_iter();
    let output = Command::new(&command[0])
        .args(&command[1..])
        .env_clear()
        .envs(environment.map(|variable| (variable.name, variable.value.unwrap())))
        .env("PATH", format!("{}:/usr/bin:/bin", path("").display()))
        .env("HOST_DIR", path("host"))
        .env("KAIROS_UPGRADE_IMAGE_ROOT", path("image"))
        .env("KAIROS_UPGRADE_TERMINATION_LOG", path("log"))
        .env("KAIROS_UPGRADE_MOUNT", "false")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    fs::read_to_string(path("log")).unwrap()
}

/// The watchdog would boot 1.36 on a datastore that 1.37 has written.
#[test]
fn the_watchdog_is_not_armed_on_a_control_plane_node_that_changes_its_minor_version() {
    let message = termination_message(&json!({"node-role.kubernetes.io/control-plane": ""}));
    assert!(message.starts_with("KubernetesChange; "), "{message}");
    let message = termination_message(&json!({}));
    assert!(message.starts_with("NoSystemd; "), "{message}");
}
