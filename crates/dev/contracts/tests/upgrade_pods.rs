//! Runs the steps of an upgrade with the arguments, the environment and the mounts of the Pods that
//! the upgrade-controller and the nodeop-controller build. `node_upgrade` runs the same Pods with a
//! real kubelet, and takes minutes.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api_types::agent::StepResult;
use api_types::{NodeOp, NodeOpUpgrade};
use clap::Parser as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kairos_host::commands::Commands;
use node_agent::steps::Failure;
use node_agent::steps::container::{Container, Linux};
use nodeop_controller::objects::{self, BuildSettings};
use serde_json::json;

const AGENT_IMAGE: &str = "nodeop-controller:pinned";

/// Returns the NodeOp of an upgrade, and the flags of a nodeop-controller that was updated since.
fn operation() -> (NodeOp, BuildSettings) {
    let upgrade = json!({"metadata": {"name": "to-v2"}, "spec": {"image": "kairos:v2"}});
    let upgrade: NodeOpUpgrade = serde_json::from_value(upgrade).unwrap();
    let flags =
        upgrade_controller::args::Args::parse_from(["upgrade", "--agent-image", AGENT_IMAGE]);
    let node_op = upgrade_controller::objects::node_op::node_op(&upgrade, &flags.settings);
    let flags = nodeop_controller::args::Args::parse_from(["nodeop", "--agent-image=updated"]);
    (node_op, flags.settings)
}

fn node(role: &str) -> Node {
    let system = k8s_openapi::api::core::v1::NodeSystemInfo {
        kubelet_version: "v1.36.1".to_owned(),
        ..Default::default()
    };
    let labels = json!({format!("node-role.kubernetes.io/{role}"): ""});
    serde_json::from_value(json!({"metadata": {"labels": labels}, "status": {"nodeInfo": system}}))
        .unwrap()
}

fn write_system(root: &Path, minor: u8) {
    let release = format!("KAIROS_VERSION=v{minor}\nKAIROS_SOFTWARE_VERSION=v1.{minor}.1\n");
    fs::create_dir_all(root.join("etc")).unwrap();
    fs::write(root.join("etc/kairos-release"), release).unwrap();
}

/// Acts as the kubelet of a node that runs Kubernetes 1.36, for an image with this minor version.
/// Volumes become symlinks in a directory that stands for the root of the container.
fn run(pod: Pod, image_minor: u8) -> Result<StepResult, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let [host, root] = ["host", "root"].map(|name| directory.path().join(name));
    write_system(&host, 36);
    write_system(&root, image_minor);
    // A link to `true` would fail with the Rust coreutils, which choose the command by its name.
    let succeed = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/succeed.sh");
    symlink(succeed, root.join("kairos-agent")).unwrap();
    symlink(succeed, root.join("mount")).unwrap();
    fs::create_dir_all(root.join("tmp/image/etc")).unwrap();
    fs::create_dir(root.join("proc")).unwrap();
    fs::write(root.join("proc/mounts"), "").unwrap();
    let inside = |path: &str| root.join(path.trim_start_matches('/'));

    let mut spec = pod.spec.unwrap();
    let volumes: BTreeMap<&str, PathBuf> = spec
        .volumes
        .iter()
        .flatten()
        .map(|volume| {
            let source = match &volume.host_path {
                Some(path) => host.join(path.path.trim_start_matches('/')),
                None => directory.path().join("volumes").join(&volume.name),
            };
            fs::create_dir_all(&source).unwrap();
            (volume.name.as_str(), source)
        })
        .collect();

    let copy = &spec.init_containers.as_ref().unwrap()[0];
    assert_eq!(copy.image.as_deref(), Some(AGENT_IMAGE));
    let arguments = copy.command.iter().chain(&copy.args).flatten();
    let node_agent::Step::Copy(arguments) = node_agent::Args::parse_from(arguments).step else {
        panic!("the first init container does not copy the agent");
    };
    let mount = &copy.volume_mounts.as_ref().unwrap()[0];
    let file = arguments.to.strip_prefix(&mount.mount_path).unwrap();
    File::create(volumes[&*mount.name].join(file)).unwrap();

    let container = spec.containers.remove(0);
    for mount in container.volume_mounts.unwrap() {
        // kairos-agent copies any other mount point into the new system.
        assert!(
            mount.mount_path == "/host" || mount.mount_path.starts_with("/tmp/"),
            "{mount:?}"
        );
        let target = inside(&mount.mount_path);
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        symlink(&volumes[&*mount.name], target).unwrap();
    }
    let command = container.command.unwrap();
    assert!(inside(&command[0]).is_file(), "{command:?}");
    let node_agent::Step::Upgrade(arguments) = node_agent::Args::parse_from(command).step else {
        panic!("the container runs no step of an upgrade");
    };
    // With this PATH, a step finds no command that could change this machine.
    let environment = container
        .env
        .unwrap()
        .into_iter()
        .map(|variable| {
            let value = variable.value.unwrap();
            let value = if value.starts_with('/') {
                inside(&value).into()
            } else {
                value.into()
            };
            (variable.name.into(), value)
        })
        .chain([("PATH".into(), root.clone().into())]);
    let container = Container {
        commands: Commands::new(environment, tempfile::tempfile().unwrap()),
        root: root.clone(),
        kernel: &Linux,
    };
    node_agent::steps::upgrade::run(&arguments, &container)
}

fn assert_ends(ending: &Result<StepResult, Failure>, code: u8, report: &str) {
    let (exit_code, message) = match ending {
        Ok(result) => (0, result.to_string()),
        Err(failure) => (failure.code, failure.result.to_string()),
    };
    assert_eq!(
        (exit_code, message.split(';').next()),
        (code, Some(report)),
        "{message}"
    );
}

#[test]
fn preflight_knows_cluster_versions() {
    let (node_op, settings) = operation();
    let preflight = |role: &str, api_server, minor| {
        let nodes = [("node-1".to_owned(), Arc::new(node(role)))].into();
        run(
            objects::preflight_pod(&node_op, "node-1", &settings, &nodes, api_server),
            minor,
        )
    };
    assert_ends(&preflight("control-plane", None, 37), 0, "");
    assert_ends(&preflight("control-plane", None, 38), 1, "KubernetesSkew");
    assert_ends(
        &preflight("control-plane", None, 35),
        1,
        "KubernetesDowngrade",
    );
    // The control plane has no Node objects.
    assert_ends(
        &preflight("worker", Some("v1.36.4+k0s"), 37),
        1,
        "KubernetesSkew",
    );
    assert_ends(&preflight("worker", Some("v1.37.0+k0s"), 37), 0, "");
}

/// The watchdog would boot 1.36 on a datastore that 1.37 has written.
#[test]
fn control_plane_minor_upgrade_arms_no_watchdog() {
    let (node_op, settings) = operation();
    for (role, report) in [
        ("control-plane", "KubernetesChange"),
        ("worker", "NoSystemd"),
    ] {
        let node = node(role);
        let role = api_types::NodeExt::role(&node);
        let job = objects::job(&node_op, "node-1", role, &settings, Some(&node));
        assert_ends(&run(objects::dry_run_pod(job), 37), 0, report);
    }
}

#[test]
fn verify_compares_node_with_image() {
    let (node_op, settings) = operation();
    let verify = |minor| run(objects::verify_pod(&node_op, "node-1", &settings), minor);
    assert_ends(&verify(36), 0, "Upgraded v36-v1.36.1");
    assert_ends(&verify(37), 1, "WrongVersion v36-v1.36.1");
}
