//! Tests the node-labeller on real nodes: labels are derived from each node's files, and are
//! refreshed automatically after a reboot.

use std::collections::BTreeMap;

use e2e::cluster::Cluster;
use e2e::images::binary_with_libraries;
use e2e::nodes::{BootState, NodeSpec, RealNodes};
use e2e::operator::{self, DETECT_NAMESPACE, Spec};
use e2e::{objects, wait};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};

const IMAGE: &str = "registry.example.com/kairos/node-labeller:test";
const RECORD: &str = "operator.kairos.io/detected";

fn release(version: &str) -> String {
    format!(
        "KAIROS_ID=\"kairos\"\nKAIROS_FLAVOR=ubuntu\nKAIROS_RELEASE={version}\n\
         KAIROS_VERSION=\"{version} of today\"\n"
    )
}

struct Fixture {
    client: Client,
}

impl Fixture {
    async fn node(&self, name: &str) -> Node {
        Api::<Node>::all(self.client.clone())
            .get(name)
            .await
            .unwrap()
    }

    /// Waits until `holds` is true for the node, and returns the node.
    async fn until(&self, name: &str, what: &str, holds: impl Fn(&Node) -> bool) -> Node {
        let mut node = Node::default();
        let found = wait::until(async || {
            node = self.node(name).await;
            holds(&node)
        })
        .await;
        assert!(
            found,
            "{name}: not {what}: {:#?}\n{:#?}\n{:#?}",
            node.metadata.labels,
            node.metadata.annotations,
            self.pods().await
        );
        node
    }

    async fn pods(&self) -> Vec<Pod> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), DETECT_NAMESPACE);
        api.list(&ListParams::default()).await.unwrap().items
    }

    async fn until_no_pod_is_left(&self) {
        let mut pods = Vec::new();
        wait::until(async || {
            pods = self.pods().await;
            pods.is_empty()
        })
        .await;
        assert!(pods.is_empty(), "{pods:#?}");
    }

    async fn annotate(&self, name: &str, key: &str, value: Value) {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        objects::patch(&Api::<Node>::all(self.client.clone()), name, patch).await;
    }
}

/// Returns the node's labels that start with `kairos.io/`, without that prefix.
fn labels(node: &Node) -> BTreeMap<&str, &str> {
    let labels = node.metadata.labels.as_ref().unwrap();
    labels
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix("kairos.io/")?, value.as_str())))
        .collect()
}

fn record(node: &Node) -> Value {
    let annotations = node.metadata.annotations.as_ref();
    let text = annotations.and_then(|annotations| annotations.get(RECORD));
    text.map_or(Value::Null, |text| serde_json::from_str(text).unwrap())
}

/// Runs all cases on one cluster, because cluster startup dominates the run time.
#[tokio::test(flavor = "multi_thread")]
async fn labels_real_nodes_and_follows_reboots() {
    let specs = [
        NodeSpec::new("kairos")
            .kairos_release(release("v3.5.0"))
            .boot_state(BootState::Active),
        NodeSpec::new("trusted-boot")
            .kairos_release(release("v3.5.0"))
            .boot_state(BootState::Unknown)
            .marker(BootState::Active),
        NodeSpec::new("without-markers")
            .kairos_release(release("v3.4.0"))
            .boot_state(BootState::Unknown),
        NodeSpec::new("debian"),
    ];
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await.unwrap();
    let detect = operator::binary("node-labeller-detect").unwrap();
    let image = binary_with_libraries("/node-labeller-detect", &detect).unwrap();
    nodes.images().put(IMAGE, image).unwrap();
    let fixture = Fixture {
        client: cluster.client().unwrap(),
    };
    // Neither a `NoExecute` taint nor a cordon may keep the labeller's Pods off a node.
    let hostile = json!({"spec": {"unschedulable": true, "taints": [
        {"key": "stay-away", "effect": "NoExecute"},
        {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"},
    ]}});
    objects::patch(&Api::<Node>::all(fixture.client.clone()), "kairos", hostile).await;
    let labeller = Spec::new("node-labeller")
        .arguments([format!("--detect-image={IMAGE}")])
        // The test waits for two renewals, which come every 3/8 of this time.
        .arguments(["--lease-duration-seconds=48"]);
    let running = &operator::start(&cluster, vec![labeller]).await.unwrap()[0];

    labels_kairos_nodes(&fixture).await;
    leaves_other_nodes_unlabeled(&fixture).await;
    labels_node_with_unknown_boot_state(&fixture).await;
    fixture.until_no_pod_is_left().await;
    is_idle_afterwards(&cluster).await;
    follows_reboot_into_other_version(&fixture, &nodes).await;
    relabels_reregistered_node(&fixture, &nodes).await;
    assert!(running.exit().is_none(), "{}", running.log_tail(20));
}

/// One node has its boot state on the kernel command line, the other node in its marker files.
async fn labels_kairos_nodes(fixture: &Fixture) {
    for name in ["kairos", "trusted-boot"] {
        let node = fixture
            .until(name, "labeled with its boot state", |node| {
                labels(node).get("boot-state") == Some(&"active")
            })
            .await;
        let expected = [
            ("boot-state", "active"),
            ("flavor", "ubuntu"),
            ("id", "kairos"),
            ("managed", "true"),
            ("release", "v3.5.0"),
        ];
        assert_eq!(labels(&node), expected.into(), "{name}");
        let annotations = node.metadata.annotations.as_ref().unwrap();
        assert_eq!(annotations["kairos.io/version"], "v3.5.0 of today");
    }
}

async fn leaves_other_nodes_unlabeled(fixture: &Fixture) {
    let node = fixture
        .until("debian", "inspected", |node| !record(node).is_null())
        .await;
    assert_eq!(record(&node)["result"], "NotKairos");
    assert!(labels(&node).is_empty(), "{:?}", labels(&node));
}

/// Neither the kernel command line nor a marker file names the boot state.
async fn labels_node_with_unknown_boot_state(fixture: &Fixture) {
    let node = fixture
        .until("without-markers", "labeled", |node| {
            labels(node).get("release") == Some(&"v3.4.0")
        })
        .await;
    assert_eq!(labels(&node).get("boot-state"), Some(&"unknown"));
}

/// Real kubelets continue to write to their Nodes, but the labeller must not.
async fn is_idle_afterwards(cluster: &Cluster) {
    let writes = || {
        let user = operator::user("node-labeller");
        let writes = cluster.audit_of(&user).unwrap().writes();
        let renewals = writes.clone().resource("leases").count();
        (writes.count() - renewals, renewals)
    };
    let (before, renewals) = writes();
    let is_renewed = wait::until(async || writes().1 >= renewals + 2).await;
    assert!(is_renewed, "the lease is not renewed");
    let what = "an idle labeller writes nothing but its lease";
    assert_eq!(writes().0, before, "{what}");
}

async fn follows_reboot_into_other_version(fixture: &Fixture, nodes: &RealNodes) {
    let kairos = nodes.get("kairos").unwrap();
    let trusted = nodes.get("trusted-boot").unwrap();
    for node in [kairos, trusted] {
        node.stop().await.unwrap();
    }
    kairos
        .change_system(&release("v3.6.0"), BootState::Passive)
        .unwrap();
    trusted
        .change_system(&release("v3.6.0"), BootState::Unknown)
        .unwrap();
    trusted.change_marker(BootState::Recovery).unwrap();
    for node in [kairos, trusted] {
        node.power_on().await.unwrap();
    }
    for (name, boot_state) in [("kairos", "passive"), ("trusted-boot", "recovery")] {
        let labeled = fixture
            .until(name, "labeled as its new system", |node| {
                labels(node).get("release") == Some(&"v3.6.0")
            })
            .await;
        assert_eq!(
            labels(&labeled).get("boot-state"),
            Some(&boot_state),
            "{name}: both change in one write"
        );
        let annotations = labeled.metadata.annotations.as_ref().unwrap();
        assert_eq!(annotations["kairos.io/version"], "v3.6.0 of today");
    }
    fixture.until_no_pod_is_left().await;
}

/// As after `kubectl delete node`: the kubelet creates a new Node at its next start, without the
/// old labels and annotations.
async fn relabels_reregistered_node(fixture: &Fixture, nodes: &RealNodes) {
    let api: Api<Node> = Api::all(fixture.client.clone());
    let before = fixture.node("kairos").await.metadata.uid;
    fixture
        .annotate("kairos", "test/of-the-old-node", json!("yes"))
        .await;
    let node = nodes.get("kairos").unwrap();
    node.stop().await.unwrap();
    objects::delete(&api, "kairos").await;
    node.power_on().await.unwrap();
    node.wait_ready().await.unwrap();
    let labeled = fixture
        .until("kairos", "labeled", |node| {
            labels(node).get("boot-state") == Some(&"passive")
        })
        .await;
    assert_ne!(labeled.metadata.uid, before);
    fixture.until_no_pod_is_left().await;
}
