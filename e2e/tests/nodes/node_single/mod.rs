//! Tests the chart with default values on a single node that has control-plane taints: reboots and
//! automatic upgrades, while the node runs the controllers and a database that cannot move
//! elsewhere.

pub(crate) mod auto_update;
mod fallback;

use api_types::nodeop::{NodeOp, Phase};
use e2e::chart;
use e2e::cluster::Cluster;
use e2e::nodes::{End, NodeSpec, RealNodes};
use e2e::operator::NAMESPACE;
use e2e::plugin::{kairos, kairos_error};
use e2e::world::{World, is_cordoned, is_ready};
use e2e::{objects, wait};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use auto_update::AutoUpdate;

const NODE: &str = "only";
const REGISTRY: &str = "registry.example.com";
/// A manifest for the Go operator that reboots all nodes.
const REBOOT_NOW: &str = include_str!("../../data/compat/nodeop-generate-name.yaml");

/// A database whose PDB allows no eviction, and a Pod that an admission webhook needs.
const WORKLOAD: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: db, namespace: default}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers: [{name: main, image: busybox, command: [sleep, '100000']}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db, namespace: default}
spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy, namespace: default}
spec:
  selector: {matchLabels: {app: policy}}
  template:
    metadata: {labels: {app: policy}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers: [{name: main, image: busybox, command: [sleep, '100000']}]
---
apiVersion: v1
kind: Service
metadata: {name: policy, namespace: default}
spec: {selector: {app: policy}, ports: [{port: 443}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: policy.example.com
  clientConfig: {service: {namespace: default, name: policy}}
  # Matches no existing resource, so the webhook is never called.
  rules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [things]}]
  admissionReviewVersions: [v1]
  sideEffects: None
";

/// The controllers and a database run on the node that reboots.
#[tokio::test(flavor = "multi_thread")]
async fn single_node_is_upgraded_and_rebooted() {
    let spec = NodeSpec::new(NODE)
        .control_plane()
        .runs_watchdog()
        .kairos_release(auto_update::release(auto_update::FIRST));
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&[spec]).await.unwrap();
    let world = World::<NodeOp>::new(&cluster, "single").await;
    // The taints of kubeadm and of k3s.
    let taints = json!([
        {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"},
        {"key": "CriticalAddonsOnly", "value": "true", "effect": "NoExecute"},
    ]);
    let patch = json!({"spec": {"taints": taints}});
    objects::patch(&world.node_api(), NODE, patch).await;
    let values = auto_update::values(world.name());
    chart::install(&cluster.kubeconfig(), nodes.images(), &[&values])
        .await
        .unwrap();
    cluster.apply_yaml(WORKLOAD).await.unwrap();
    let before = pods(&world.client).await;

    // Neither the runtime nor a shell finds a command of the node in the image.
    for command in ["systemctl", "systemctl is-active k3s"] {
        let args = ["run", "--", command];
        let error = kairos_error(&cluster, world.name(), wait::TIMEOUT, &args).await;
        println!("{error}");
        for part in ["not found", "--chroot"] {
            assert_eq!(error.matches(part).count(), 1, "{part}");
        }
    }
    let args = ["run", "--reboot", "--name=restart"];
    kairos(&cluster, world.name(), 4 * wait::TIMEOUT, &args).await;
    let status = world.finished("restart").await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    assert_is_back(&world, &nodes, "restart", 1).await;
    assert_eq!(pods(&world.client).await, before, "restarted, not replaced");

    let name = world.apply(REBOOT_NOW).await;
    let status = world.finished(&name).await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    assert_eq!(ends(&nodes), [End::Reboot; 2]);

    let updates = AutoUpdate::start(&world, &nodes).await;
    updates.new_release_is_installed_once().await;
    assert_is_back(&world, &nodes, auto_update::NAME, 3).await;
    assert_eq!(pods(&world.client).await, before, "restarted, not replaced");
    fallback::verified_image_is_kept(&nodes).await;
    updates.bad_release_stops_updates().await;
    updates.job_uses_all_permissions();
}

/// Checks that the node has rebooted this many times and is schedulable again, and that an Event on
/// the NodeOp explains why it was not drained.
async fn assert_is_back(world: &World<NodeOp>, nodes: &RealNodes, name: &str, reboots: usize) {
    world
        .wait_for_event(name, "PodsKept", "fits no other node")
        .await;
    assert_eq!(ends(nodes), vec![End::Reboot; reboots]);
    assert!(!is_cordoned(&world.node(NODE).await));
}

/// Returns how the boots of the node have ended.
fn ends(nodes: &RealNodes) -> Vec<End> {
    let boots = nodes.get(NODE).unwrap().boots().unwrap();
    boots.iter().filter_map(|boot| boot.end).collect()
}

/// Waits until the controller and the workload are Ready, and returns the UIDs of their Pods.
async fn pods(client: &Client) -> [String; 3] {
    let controller = "app.kubernetes.io/name=nodeop-controller";
    [
        running(client, NAMESPACE, controller).await,
        running(client, "default", "app=db").await,
        running(client, "default", "app=policy").await,
    ]
}

/// Waits until the only Pod with these labels is Ready, and returns its UID.
async fn running(client: &Client, namespace: &str, labels: &str) -> String {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let selector = ListParams::default().labels(labels);
    let mut found = Vec::new();
    let runs = wait::until(async || {
        let listed = pods.list(&selector).await;
        found = listed.map_or_default(|listed| listed.items);
        found.len() == 1 && is_ready(&found[0])
    })
    .await;
    assert!(runs, "{labels}: {found:#?}");
    found[0].uid().unwrap()
}
