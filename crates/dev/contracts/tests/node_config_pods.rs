//! Runs the steps of a NodeConfig with the arguments, the environment and the mounts of the Pods
//! that the nodeop-controller builds.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use api_types::agent::node_config::{self, ConfigCode, reported_hash};
use api_types::agent::{NodeRole, StepResult, UpgradeCode};
use api_types::nodeconfig::ConfigSource;
use api_types::{NodeOp, NodeOpStatus};
use clap::Parser as _;
use k8s_openapi::api::core::v1::Pod;
use kairos_host::commands::Commands;
use node_agent::Step;
use node_agent::steps::container::{Container, FileSystemSize, Kernel};
use node_agent::steps::{self, Failure};
use nodeop_controller::objects::{self, BuildSettings};
use tempfile::TempDir;

const AGENT_IMAGE: &str = "nodeop-controller:current";
const FILE: &str = "oem/91_tuning.yaml";
const SECRET: ConfigSource<'_> = ConfigSource::Secret {
    name: "site",
    key: "edge.yaml",
};

struct Node(TempDir);

impl Kernel for Node {
    fn file_system_size(&self, _: &Path) -> Option<FileSystemSize> {
        None
    }

    fn disk_usage(&self, _: &Path) -> Option<u64> {
        None
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        directory.canonicalize()
    }

    fn sync(&self, _: &Path) {}

    fn sleep(&self, _: Duration) {}
}

fn write(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

impl Node {
    fn new(release: &str) -> Self {
        let node = Self(TempDir::new().unwrap());
        write(&node.0.path().join("etc/kairos-release"), release);
        write(&node.0.path().join("proc/sys/kernel/random/boot_id"), "1");
        fs::create_dir(node.0.path().join("oem")).unwrap();
        node
    }

    fn file(&self) -> Option<String> {
        fs::read_to_string(self.0.path().join(FILE)).ok()
    }

    /// Acts as the kubelet for one container. `secret` is the entry of [`SECRET`].
    fn run(&self, pod: &Pod, name: &str, secret: &str) -> Result<StepResult, Failure> {
        let root = TempDir::new().unwrap();
        let inside = |path: &str| root.path().join(path.trim_start_matches('/'));
        let spec = pod.spec.as_ref().unwrap();
        let mut containers = spec
            .init_containers
            .iter()
            .flatten()
            .chain(&spec.containers);
        let container = containers.find(|found| found.name == name).unwrap();
        assert_eq!(container.image.as_deref(), Some(AGENT_IMAGE));
        for mount in container.volume_mounts.iter().flatten() {
            let mut volumes = spec.volumes.iter().flatten();
            let volume = volumes.find(|volume| volume.name == mount.name).unwrap();
            let target = inside(&mount.mount_path);
            let Some(source) = &volume.secret else {
                symlink(self.0.path(), target).unwrap();
                continue;
            };
            let item = &source.items.as_ref().unwrap()[0];
            let (name, key) = (source.secret_name.as_deref().unwrap(), &*item.key);
            assert_eq!(ConfigSource::Secret { name, key }, SECRET);
            write(&target.join(&item.path), secret);
        }
        let environment = container.env.iter().flatten().map(|variable| {
            let value = variable.value.as_deref().unwrap();
            assert!(!value.replace("$$", "").contains("$("), "{value}");
            let value = match variable.name.as_str() {
                "HOST_DIR" => inside(value).into(),
                _ => value.replace("$$", "$").into(),
            };
            (variable.name.clone().into(), value)
        });
        let arguments = container.command.iter().chain(&container.args).flatten();
        let container = Container {
            root: root.path().to_owned(),
            commands: Commands::new(environment, tempfile::tempfile().unwrap()),
            kernel: self,
        };
        match node_agent::Args::try_parse_from(arguments).unwrap().step {
            Step::NodeConfig(arguments) => steps::node_config::run(&arguments, &container),
            Step::Configuration(arguments) => steps::configuration::run(&arguments, &container),
            other => panic!("{other:?}"),
        }
    }

    /// Runs the preflight with the first Secret, and the command with the second.
    fn configure(&self, source: ConfigSource<'_>, secrets: [&str; 2]) -> Result<(), Failure> {
        let mut node_op = operation(source);
        let report = self.run(&preflight(&node_op), "nodeop", secrets[0])?.report;
        node_op.status = Some(NodeOpStatus {
            content_hash: reported_hash(&report.unwrap()).map(str::to_owned),
            ..NodeOpStatus::default()
        });
        let job = objects::job(&node_op, "w1", NodeRole::Worker, &settings(), None);
        self.run(&objects::dry_run_pod(job), "nodeop", secrets[1])
            .map(drop)
    }
}

fn operation(source: ConfigSource<'_>) -> NodeOp {
    let mut node_op = NodeOp::new("tuning", node_config::spec("shop", "tuning", source));
    node_op.metadata.namespace = Some("shop".to_owned());
    node_op.metadata.uid = Some("1".to_owned());
    node_op
}

fn settings() -> BuildSettings {
    nodeop_controller::args::Args::parse_from(["nodeop", "--agent-image", AGENT_IMAGE]).settings
}

fn preflight(node_op: &NodeOp) -> Pod {
    objects::preflight_pod(node_op, "w1", &settings(), &BTreeMap::new(), None)
}

#[test]
fn text_reaches_node_unchanged() {
    let text = "runcmd:\n- echo $(NODE_NAME) $$ $$(date) $é\n";
    for source in [ConfigSource::Inline(text), SECRET] {
        let node = Node::new("KAIROS_VERSION=v1\n");
        node.configure(source, [text; 2]).unwrap();
        assert!(node.file().unwrap().ends_with(text));
        node.configure(ConfigSource::Inline(""), [""; 2]).unwrap();
        assert_eq!(node.file(), None);
    }
}

#[test]
fn bad_content_changes_nothing() {
    for (source, secrets, code) in [
        (
            SECRET,
            ["runcmd: [a]", "runcmd: [b]"],
            ConfigCode::OtherContent,
        ),
        (SECRET, [""; 2], ConfigCode::InvalidConfig),
        (
            ConfigSource::Inline("\n"),
            [""; 2],
            ConfigCode::InvalidConfig,
        ),
        (
            ConfigSource::Inline("a: \0"),
            [""; 2],
            ConfigCode::InvalidConfig,
        ),
    ] {
        let node = Node::new("KAIROS_VERSION=v1\n");
        let failure = node.configure(source, secrets).unwrap_err();
        assert_eq!((failure.result.code(), node.file()), (Some(code), None));
    }
}

#[test]
fn node_without_kairos_is_skipped() {
    let (node, pod) = (Node::new(""), preflight(&operation(SECRET)));
    node.run(&pod, "watchdog", "").unwrap();
    let result = node.run(&pod, "nodeop", "runcmd: [a]").unwrap();
    assert_eq!(result.code(), Some(UpgradeCode::NotKairos));
}

/// With k3s, the kubelet's kubeconfig names the node's loopback address.
#[test]
fn watchdog_is_armed_in_namespaces_of_node() {
    let mut node_op = operation(SECRET);
    node_op.spec.fallback_after_seconds = Some(600);
    let job = objects::job(&node_op, "w1", NodeRole::Worker, &settings(), None);
    let pod = objects::dry_run_pod(job).spec.unwrap();
    assert_eq!(pod.init_containers.unwrap()[0].name, "watchdog");
    assert_eq!((pod.host_network, pod.host_pid), (Some(true), Some(true)));
}
