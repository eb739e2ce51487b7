//! Tests the node-labeller on simulated nodes that join at once. The suite `nodes` tests what the
//! labeller reads on real nodes.

use std::collections::BTreeMap;

use e2e::cluster::{Cluster, SIMULATED_ANNOTATION};
use e2e::objects;
use e2e::operator::{self, DETECT_NAMESPACE, Spec};
use e2e::wait::{self, eventually};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, Pod, ServiceAccount};
use k8s_openapi::api::events::v1::Event;
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

/// The number of nodes that join at once.
const NODES: usize = 300;
/// Maximum number of detections at once.
const PODS_IN_FLIGHT: usize = 20;
/// Labels set by a previous labeller and by other clients.
const OLD: [(&str, &str); 4] = [
    ("kairos.io/managed", "true"),
    ("kairos.io/model", "old"),
    ("kairos.io/nodeop", "x"),
    ("example.com/model", "mine"),
];

async fn join(nodes: &Api<Node>, name: String, labels: &[(&str, &str)]) {
    let labels: BTreeMap<&str, &str> = labels.iter().copied().collect();
    let annotations = json!({SIMULATED_ANNOTATION: "fake"});
    let metadata = json!({"name": name, "labels": labels, "annotations": annotations});
    objects::create(nodes, json!({"metadata": metadata})).await;
}

/// Waits until `wanted` nodes have the labels of the labeller. Meanwhile, at most `max_pods` run.
async fn until_labeled(nodes: &Api<Node>, pods: &Api<Pod>, wanted: usize, max_pods: usize) {
    let labeled = wait::until(async || {
        let pods = pods.list(&ListParams::default()).await.unwrap();
        let in_flight = pods
            .iter()
            .map(|pod| pod.status.as_ref()?.phase.as_deref())
            .filter(|phase| *phase != Some("Succeeded"))
            .count();
        assert!(in_flight <= max_pods, "{in_flight} Pods in flight");
        let labeled = ListParams::default().labels("kairos.io/boot-state");
        nodes.list(&labeled).await.unwrap().items.len() >= wanted
    });
    assert!(labeled.await, "not {wanted} nodes are labeled in time");
}

/// The nodes join at once, only a few Pods may run at a time, and the labeller is killed midway.
#[tokio::test(flavor = "multi_thread")]
async fn joining_nodes_are_labeled_once_each() {
    let labeller = Spec::new("node-labeller").arguments([
        "--detect-image=simulated",
        "--node-selector=!example.com/keep-off",
    ]);
    let (cluster, running) = Cluster::builder()
        .simulated_nodes(0)
        .stages(include_str!("stages.yaml"))
        .controllers([labeller.clone()])
        .start()
        .await
        .unwrap();
    let client = cluster.client().unwrap();
    let nodes: Api<Node> = Api::all(client.clone());
    let pods: Api<Pod> = Api::namespaced(client.clone(), DETECT_NAMESPACE);
    // There is no controller manager, which would create this account.
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), DETECT_NAMESPACE);
    objects::create(&accounts, json!({"metadata": {"name": "default"}})).await;

    join(&nodes, "kept-off".into(), &[("example.com/keep-off", "")]).await;
    // The kwok stages treat nodes whose names start with `plain-` as non-Kairos nodes.
    for name in ["old", "plain-old"] {
        join(&nodes, name.into(), &OLD).await;
    }
    stream::iter(1..NODES)
        .map(|index| join(&nodes, format!("node-{index}"), &[]))
        .buffer_unordered(32)
        .collect::<Vec<()>>()
        .await;
    until_labeled(&nodes, &pods, NODES / 4, PODS_IN_FLIGHT).await;
    running[0].kill().unwrap();
    running[0].wait().await.unwrap();
    let _again = labeller.start(&cluster).await.unwrap();
    // The killed process's Pods finish alongside the new ones.
    until_labeled(&nodes, &pods, NODES, 2 * PODS_IN_FLIGHT).await;

    for (name, expected) in [("old", Some("v3.5.0")), ("plain-old", None)] {
        let labels = eventually("old labels are gone", async || {
            let labels = nodes.get(name).await.unwrap().metadata.labels?;
            (!labels.contains_key("kairos.io/model")).then_some(labels)
        })
        .await;
        let value = |key: &str| labels.get(key).map(String::as_str);
        assert_eq!(value("kairos.io/release"), expected);
        assert_eq!(value("kairos.io/managed"), expected.map(|_| "true"));
        assert_eq!(value("kairos.io/nodeop"), Some("x"));
        assert_eq!(value("example.com/model"), Some("mine"));
    }
    let user = operator::user("node-labeller");
    let writes = cluster.audit_of(&user).unwrap().writes();
    let created = writes
        .clone()
        .verb("create")
        .resource("pods")
        .succeeded()
        .count();
    // The kill can occur between a Pod and its result, or between a write and its response.
    let most = NODES + 1 + PODS_IN_FLIGHT;
    assert!(created <= most, "{created} Pods for {NODES} nodes");
    let patches = writes.clone().resource("nodes");
    assert_eq!(patches.clone().name("kept-off").count(), 0);
    let count = patches.count();
    assert!(count <= most, "{count} writes");

    // The Pods mount the host, which their namespace must permit.
    objects::set_pod_security(&client, DETECT_NAMESPACE, "restricted").await;
    join(&nodes, "rejected".into(), &[]).await;
    let events: Api<Event> = Api::namespaced(client.clone(), "default");
    let note = eventually("an Event says why there is no Pod", async || {
        let events = events.list(&ListParams::default()).await.unwrap().items;
        let rejected = |event: &Event| event.reason.as_deref() == Some("DetectionFailed");
        events.into_iter().find(rejected)?.note
    })
    .await;
    assert!(note.contains("hostPath"), "{note}");
    assert!(note.ends_with("/enforce=privileged`."), "{note}");
    objects::set_pod_security(&client, DETECT_NAMESPACE, "privileged").await;
    until_labeled(&nodes, &pods, NODES + 1, PODS_IN_FLIGHT).await;
}
