//! Tests upgrades with the real kairos-agent, on a node with the Kairos partition layout. Fails if
//! the real Kairos binaries are not supplied.

mod flags;

use std::time::Duration;

use api_types::nodeop::{NodeReason, NodeStatus};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use e2e::cluster::Cluster;
use e2e::images::Init;
use e2e::nodes::{self, Node, NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::wait;
use e2e::world::{World, has_finished, is_cordoned};
use serde_json::json;
use tokio::time::Instant;

const NODE: &str = "kairos-1";
/// Timeout for an upgrade: the node pulls an image, copies it to a partition, and boots it.
const TIMEOUT: Duration = Duration::from_mins(10);
/// File in which the boot loader finds the entry to boot.
const ENVIRONMENT: &str = "/oem/grubenv";

/// A cloud config of the image. It records the files for name resolution that kairos-agent has, and
/// those that it has installed.
const HOOKS: &str = "stages:
  before-upgrade:
  - commands: ['grep -c \" /etc/resolv.conf \" /proc/mounts > $HOST_DIR/oem/resolvers']
  - commands: ['cat /etc/hosts > $HOST_DIR/oem/hosts-of-agent']
  after-upgrade:
  - commands:
    - |
      for file in hosts hostname resolv.conf; do
        debugfs -R \"cat /etc/$file\" /run/initramfs/cos-state/cOS/active.img
      done > $HOST_DIR/oem/installed
";
const RESOLV_CONF: &str = "# of the image\n";

fn release(version: &str) -> String {
    format!("KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\nKAIROS_INIT_VERSION=v4.9.3\n")
}

struct Fixture {
    nodes: RealNodes,
    // Fields are dropped in order, and the cluster must be dropped last.
    world: World<NodeOpUpgrade>,
}

/// Runs all cases on one node, because its startup and reboots dominate the run time.
#[tokio::test(flavor = "multi_thread")]
async fn real_agent_writes_system_that_boots() {
    let agent = flags::binary("kairos-agent");
    let _lock = nodes::lock_passive_image(nodes::PassiveImage::Attached).unwrap();
    let fixture = Fixture::start().await;
    for (version, init) in [("v3.7.0", Init::Present), ("v3.8.0", Init::Missing)] {
        let image = fixture
            .nodes
            .kairos_system(&agent, &release(version), init)
            .and_then(|image| {
                image
                    .directory("system", 0o755)?
                    .directory("system/oem", 0o755)?
                    .file("system/oem/test.yaml", 0o644, HOOKS.as_bytes())?
                    .file("etc/resolv.conf", 0o644, RESOLV_CONF.as_bytes())
            })
            .unwrap();
        let name = format!("registry.example.com/kairos:{version}");
        fixture.nodes.images().put(&name, image).unwrap();
    }
    missing_admin_user_fails_before_cordon(&fixture).await;
    new_system_boots_despite_boot_choice(&fixture).await;
    unbootable_system_falls_back(&fixture).await;
}

async fn missing_admin_user_fails_before_cordon(fixture: &Fixture) {
    let config = "/oem/90_custom.yaml";
    let node = fixture.node();
    let with_admin = node.seen_file(config).unwrap();
    node.write_seen_file(config, "#cloud-config\n").unwrap();
    let entry = fixture.upgrade("no-admin", "v3.7.0").await;
    assert_eq!(entry.reason, Some(NodeReason::PreflightFailed), "{entry:?}");
    assert_eq!(entry.cause(), Some("NoAdminUser"));
    assert!(!fixture.is_cordoned().await);
    assert_eq!(node.boots().unwrap().len(), 1);
    node.write_seen_file(config, &with_admin).unwrap();
}

/// The node was set to boot another system.
async fn new_system_boots_despite_boot_choice(fixture: &Fixture) {
    let node = fixture.node();
    node.write_seen_file(ENVIRONMENT, "saved_entry=fallback\n")
        .unwrap();
    let entry = fixture.upgrade("works", "v3.7.0").await;
    assert_eq!(entry.message.as_deref(), Some("Upgraded v3.7.0"));
    assert_eq!(
        node.seen_file("/etc/kairos-release"),
        Some(release("v3.7.0"))
    );
    let environment = node.seen_file(ENVIRONMENT).unwrap();
    // A saved entry would undo the upgrade at the next reboot.
    assert!(!environment.contains("saved_entry"), "{environment}");
    assert!(!environment.contains("next_entry"), "it counts once");
    let recorded = |name: &str| node.seen_file(&format!("/oem/{name}")).unwrap();
    assert_eq!(recorded("resolvers"), "1\n", "the agent has the Pod's DNS");
    assert!(recorded("hosts-of-agent").contains("Kubernetes-managed"));
    let installed = recorded("installed");
    assert!(installed.ends_with(RESOLV_CONF), "{installed}");
    assert!(!installed.contains("Kubernetes-managed"), "{installed}");
    // Disks are mounted under this directory, which cannot be created on a read-only file system.
    node.write_seen_file("/mnt/file", "").unwrap();
    assert!(!fixture.is_cordoned().await);
    assert_eq!(node.boots().unwrap().len(), 2);
}

async fn unbootable_system_falls_back(fixture: &Fixture) {
    let entry = fixture.upgrade("broken", "v3.8.0").await;
    assert_eq!(entry.reason, Some(NodeReason::VerifyFailed), "{entry:?}");
    let message = entry.message.unwrap();
    assert!(
        message.contains("v3.8.0 did not boot. The node is back on v3.7.0."),
        "{message}"
    );
    let node = fixture.node();
    assert_eq!(
        node.seen_file("/etc/kairos-release"),
        Some(release("v3.7.0"))
    );
    let command_line = node.seen_file("/proc/cmdline").unwrap();
    assert!(command_line.contains("COS_PASSIVE"), "{command_line}");
    assert!(
        !fixture.is_cordoned().await,
        "no other node can take its Pods"
    );
}

impl Fixture {
    async fn start() -> Self {
        let spec = NodeSpec::new(NODE).kairos_disk(release("v3.6.0"));
        let (cluster, nodes) = Cluster::builder()
            .controllers([
                Spec::nodeop_with_priority(),
                Spec::new("upgrade-controller"),
            ])
            .start_with_nodes(&[spec])
            .await
            .unwrap();
        Self {
            nodes,
            world: World::new(&cluster, "kairos").await,
        }
    }

    fn node(&self) -> &Node {
        self.nodes.get(NODE).unwrap()
    }

    /// Upgrades the node to this version, and returns its entry in the final status.
    async fn upgrade(&self, name: &str, version: &str) -> NodeStatus {
        let started_at = Instant::now();
        let image = format!("registry.example.com/kairos:{version}");
        let spec = json!({"image": image, "rollbackOnFailure": false});
        let upgrade = json!({"metadata": {"name": name}, "spec": spec});
        self.world.create::<NodeOpUpgrade>(upgrade).await;
        let mut status = NodeOpUpgradeStatus::default();
        let finished = wait::within(TIMEOUT, async || {
            status = self.world.status(name).await;
            has_finished(&status)
        })
        .await;
        assert!(
            finished,
            "{name} has not finished within {TIMEOUT:?}: {status:#?}\n{}",
            self.node().diagnosis()
        );
        eprintln!("{name}: {:.1} s", started_at.elapsed().as_secs_f32());
        status.node_statuses[NODE].clone()
    }

    async fn is_cordoned(&self) -> bool {
        is_cordoned(&self.world.node(NODE).await)
    }
}
