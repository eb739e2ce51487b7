//! Three nodes with the operator, and helpers to upgrade and inspect them.

use std::time::Duration;

use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::{self, NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::world::{World, is_cordoned};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) const NODES: [&str; 3] = ["control-1", "worker-1", "worker-2"];
/// Timeout for the upgrade of all nodes.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(15);
/// Command line of an ordinary upgrade, as the fake kairos-agent records it.
pub(crate) const CALL: &str = "upgrade|--source|dir:/tmp/image|--exclude-path|/oem/grubenv|\
     --exclude-path|/etc/hostname|--exclude-path|/etc/resolv.conf|";

/// Returns a release file with this version.
pub(crate) fn release(version: &str) -> String {
    let kubernetes = if version == "v3.5.0" {
        "v1.33.1+k3s1"
    } else {
        "v1.34.1+k3s1"
    };
    format!(
        "KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\n\
         KAIROS_SOFTWARE_VERSION=\"{kubernetes}\"\n\
         KAIROS_SOFTWARE_VERSION_PREFIX=\"k3s\"\n"
    )
}

/// Each test has its own cluster, and more than two of them overload two CPU cores.
static CLUSTERS: Semaphore = Semaphore::const_new(2);

pub(crate) struct Fixture {
    nodes: RealNodes,
    // Fields are dropped in order, and the cluster must be shut down last.
    pub(crate) world: World<NodeOpUpgrade>,
    _permit: SemaphorePermit<'static>,
}

impl Fixture {
    pub(crate) async fn start() -> Self {
        let permit = CLUSTERS.acquire().await.unwrap();
        let [control, first, second] = NODES.map(|name| {
            let spec = NodeSpec::new(name).kairos_release(release("v3.5.0"));
            // The node-labeller would set this label.
            spec.label("kairos.io/managed", "true").can_roll_back()
        });
        let specs = [control.control_plane(), first, second];
        // A kubelet on a busy machine may need 15 s to report a failed pull.
        let nodeop = Spec::nodeop_with_priority().arguments(["--pod-start-seconds=30"]);
        let (cluster, nodes) = Cluster::builder()
            .controllers([nodeop, Spec::upgrade()])
            .start_with_nodes(&specs)
            .await
            .unwrap();
        Self {
            nodes,
            world: World::new(&cluster, "upgrade").await,
            _permit: permit,
        }
    }

    /// Serves a fake Kairos image whose agent runs for a few seconds. Returns its digest.
    pub(crate) fn image(
        &self,
        name: &str,
        version: &str,
        upgrade: Upgrade,
        seconds: u32,
    ) -> String {
        let busybox = self.nodes.busybox().unwrap();
        let image = images::kairos(busybox, &release(version), upgrade)
            .unwrap()
            .file("etc/upgrade-seconds", 0o644, seconds.to_string().as_bytes())
            .unwrap();
        self.nodes.images().put(name, image).unwrap()
    }

    pub(crate) async fn upgrade(&self, name: &str, spec: Value) {
        let upgrade = json!({"metadata": {"name": name}, "spec": spec});
        self.world.create::<NodeOpUpgrade>(upgrade).await;
    }

    /// Deletes an upgrade, and waits until the upgrade and its NodeOp are gone.
    pub(crate) async fn delete(&self, name: &str) {
        let upgrades = self.world.api::<NodeOpUpgrade>();
        let foreground = DeleteParams::foreground();
        upgrades.delete(name, &foreground).await.unwrap();
        self.world.is_gone::<NodeOpUpgrade>(name).await;
        let node_op = self.world.api::<NodeOp>().get_opt(name).await.unwrap();
        assert!(node_op.is_none(), "the NodeOp goes first");
    }

    pub(crate) fn node(&self, name: &str) -> &nodes::Node {
        self.nodes.get(name).unwrap()
    }

    /// Returns the release file of the running system.
    pub(crate) fn release(&self, node: &str) -> String {
        self.node(node).written_file("etc/kairos-release").unwrap()
    }

    /// Returns the digest that the running system has recorded.
    pub(crate) fn digest(&self, node: &str) -> Option<String> {
        let file = self.node(node).written_file("etc/kairos-image-digest")?;
        Some(file.trim().to_owned())
    }

    /// Returns how often each node has booted.
    pub(crate) fn boots(&self) -> [usize; 3] {
        NODES.map(|name| self.node(name).boots().unwrap().len())
    }

    /// Returns the termination message of the Pod in which this upgrade has written the image.
    pub(crate) async fn applied(&self, name: &str, node: &str) -> String {
        let labels = format!("kairos.io/nodeop={name},kairos.io/node={node},job-name");
        let pods = self.world.api::<Pod>();
        let pods = pods
            .list(&ListParams::default().labels(&labels))
            .await
            .unwrap();
        let state = &json!(pods.items[0].status)["containerStatuses"][0]["state"];
        state["terminated"]["message"].as_str().unwrap().to_owned()
    }

    /// Checks which nodes are cordoned, and that no other node is claimed.
    pub(crate) async fn cordons(&self, expected: [bool; 3]) {
        for (name, expected) in NODES.into_iter().zip(expected) {
            let node = self.world.node(name).await;
            assert_eq!(is_cordoned(&node), expected, "{name} is cordoned");
            let annotations = node.metadata.annotations.unwrap_or_default();
            let claimed = annotations.contains_key("operator.kairos.io/claimed-by");
            assert!(expected || !claimed, "{name} is claimed: {annotations:?}");
        }
    }

    /// Checks that the NodeOp of the upgrade has this phase too.
    pub(crate) async fn shows(&self, name: &str, phase: &str) {
        let node_op = self.world.api::<NodeOp>().get(name).await.unwrap();
        let of_node_op = node_op.status.unwrap().phase.unwrap();
        assert_eq!(format!("{of_node_op:?}"), phase);
    }
}
