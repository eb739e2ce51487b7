//! Checks the model's `kubectl drain` against the real one, with the real scheduler, workload
//! controllers and Eviction API. Kubelets are simulated, so a drained node is not rebooted.

use std::fs;
use std::time::Duration;

use assets::Tool;
use cluster_model::Verdict;
use e2e::cluster::{Cluster, ControlPlane, SIMULATED_ANNOTATION};
use e2e::wait::{self, TIMEOUT};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::process::Command;

/// Time for a drain that the model expects to block. kubectl tries each eviction four times in it.
const BLOCKED: Duration = Duration::from_secs(18);

/// Clusters whose verdict does not depend on which of several nodes the scheduler prefers.
const CLUSTERS: [(&str, &str); 6] = [
    (
        "k0s, a local database with a PDB, and a pinned Pod with an emptyDir",
        r#"{"control_plane":3,"entries":[{"K0s":{"host":0}},
            {"StatefulSet":{"hosts":[0,1,2],"storage":"Local","budget":{"MaxUnavailable":1}}},
            {"Deployment":{"hosts":[1],"placement":"OneNode","storage":"EmptyDir"}}]}"#,
    ),
    (
        "a replica that anti-affinity keeps Pending until the uncordon",
        r#"{"control_plane":1,"workers":1,"entries":[
            {"Deployment":{"hosts":[0,1],"placement":"OnePerNode","budget":{"MinAvailable":1}}}]}"#,
    ),
    (
        "two local replicas on the second node",
        r#"{"control_plane":1,"workers":1,"entries":[
            {"StatefulSet":{"hosts":[0,1,1],"storage":"Local","budget":{"MaxUnavailable":1}}}]}"#,
    ),
    (
        "one worker beside a tainted control plane",
        r#"{"control_plane":1,"workers":1,"tainted":true,"entries":[
            {"Deployment":{"hosts":[0,0],"budget":{"MinPercent":50}}}]}"#,
    ),
    (
        "full nodes",
        r#"{"control_plane":1,"workers":1,"entries":[
            {"Deployment":{"hosts":[0,0,1,1],"placement":"Large","budget":{"MaxUnavailable":1}}}]}"#,
    ),
    (
        "the same with room for all Pods on one node",
        r#"{"control_plane":1,"workers":1,"spare_capacity":2,"entries":[
            {"Deployment":{"hosts":[0,0,1,1],"placement":"Large","budget":{"MaxUnavailable":1}}}]}"#,
    ),
];

/// Returns what kubectl has printed to stderr if it fails.
async fn kubectl(cluster: &Cluster, args: &[&str]) -> Result<(), String> {
    let output = Command::new(assets::tool(Tool::Kubectl).unwrap())
        .arg("--kubeconfig")
        .arg(cluster.kubeconfig())
        .args(args)
        .output()
        .await
        .unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Waits until exactly this number of Pods exists, all of them run, and all PDBs show that.
async fn settles_with(client: &Client, count: usize) -> bool {
    let all = ListParams::default();
    let runs = |pod: &Pod| json!(pod.status)["phase"] == "Running";
    let is_healthy = |pdb: &PodDisruptionBudget| {
        let status = pdb.status.clone().unwrap_or_default();
        status.current_healthy > Some(0) && status.current_healthy == status.expected_pods
    };
    wait::until(async || {
        let pods = Api::all(client.clone()).list(&all).await.unwrap();
        let pdbs = Api::all(client.clone()).list(&all).await.unwrap();
        pods.items.len() == count && pods.iter().all(runs) && pdbs.iter().all(is_healthy)
    })
    .await
}

fn count_pods(modeled: &cluster_model::Cluster) -> usize {
    let pods = |manifest: &Value| match manifest["spec"]["replicas"].as_u64() {
        Some(replicas) => replicas.try_into().unwrap(),
        None if manifest["kind"] == "DaemonSet" => modeled.nodes().len(),
        None => 0,
    };
    modeled.manifests().iter().map(pods).sum()
}

async fn drain_each_node(cluster: &Cluster, modeled: &cluster_model::Cluster) -> Verdict {
    let client = cluster.client().unwrap();
    let pods = count_pods(modeled);
    assert!(
        settles_with(&client, pods).await,
        "{modeled} does not start"
    );
    for node in modeled.nodes() {
        let is_blocked = modeled.verdict() == Verdict::DrainBlocked(node);
        let timeout = if is_blocked { BLOCKED } else { TIMEOUT };
        let timeout = format!("--timeout={}s", timeout.as_secs());
        let drain = [
            "drain",
            node,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            &timeout,
        ];
        if let Err(errors) = kubectl(cluster, &drain).await {
            assert!(errors.contains("disruption budget"), "{errors}");
            return Verdict::DrainBlocked(node);
        }
        kubectl(cluster, &["uncordon", node]).await.unwrap();
        if !settles_with(&client, pods).await {
            return Verdict::WorkloadMissing(node);
        }
    }
    Verdict::Completed
}

#[tokio::test]
async fn real_kubectl_drain_matches_model() {
    let cluster = Cluster::builder()
        .control_plane(ControlPlane::Full)
        .simulated_nodes(0)
        .stages(include_str!("stages.yaml"))
        .controller_manager_argument("--node-monitor-grace-period=30m")
        .start()
        .await
        .unwrap();
    kubectl(&cluster, &["create", "namespace", "shop"])
        .await
        .unwrap();
    let path = cluster.directory().join("manifests.json");
    let file = format!("--filename={}", path.display());
    let mut completed = 0;
    for (name, text) in CLUSTERS {
        let modeled: cluster_model::Cluster = text.parse().unwrap();
        let mut items = modeled.manifests();
        for node in items.iter_mut().filter(|item| item["kind"] == "Node") {
            node["metadata"]["annotations"] = json!({SIMULATED_ANNOTATION: "fake"});
        }
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        fs::write(&path, list.to_string()).unwrap();
        kubectl(&cluster, &["create", "--validate=false", &file])
            .await
            .unwrap();

        let verdict = drain_each_node(&cluster, &modeled).await;
        println!("{name}: {verdict:?}");
        assert_eq!(verdict, modeled.verdict(), "{name}");
        completed += usize::from(verdict == Verdict::Completed);

        // Delete the workloads before the Nodes, because Pods terminate at once only while their
        // Node exists.
        let workloads = "deployments,statefulsets,daemonsets,poddisruptionbudgets";
        kubectl(
            &cluster,
            &["delete", workloads, "--all", "--all-namespaces"],
        )
        .await
        .unwrap();
        assert!(settles_with(&cluster.client().unwrap(), 0).await);
        kubectl(&cluster, &["delete", "--ignore-not-found", &file])
            .await
            .unwrap();
    }
    assert_eq!(completed, CLUSTERS.len() / 2);
}
