//! Follows docs/uninstall.md.

use api_types::nodeop::Phase;
use e2e::wait::eventually;
use kube::ResourceExt as _;
use serde_json::json;

use super::commands_with;
use super::shell::Shell;
use crate::api::chart_cluster::fixture::Fixture;

const PAGE: &str = "docs/uninstall.md";
const CORDONED: &str = "kubectl get nodes --field-selector spec.unschedulable=true -o name";

/// The controller releases a failed node only a minute after its operation is gone. By then, the
/// user has removed the controller too.
#[tokio::test]
async fn uninstalling_leaves_no_cordon_of_operator() {
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    let install = commands_with("README.md", "helm install");
    shell.run("README.md", &install).await;
    let controller = fixture
        .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
        .await;
    let node_op = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
        "metadata": {"name": "op"},
        "spec": {
            "image": "fails", "command": ["run"], "backoffLimit": 0, "cordon": true,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "simulated-0"}},
        },
    });
    fixture.create("default", node_op).await;
    eventually("the operation has failed", async || {
        let status = fixture.node_op("default").await?.status?;
        (status.phase == Some(Phase::Failed)).then_some(())
    })
    .await;
    assert!(fixture.is_cordoned().await);
    shell.run("setup", "kubectl cordon simulated-1").await;

    let delete = commands_with(PAGE, "kubectl delete nodeopupgrades");
    shell.run(PAGE, &delete).await;
    controller.kill().unwrap();
    // An upgrade sets this annotation. If it stayed, the node would reboot after its uncordon.
    let pending = "kubectl annotate node simulated-0 operator.kairos.io/pending-verification={}";
    shell.run("setup", pending).await;
    for step in ["helm uninstall", "kubectl uncordon"] {
        shell.run(PAGE, &commands_with(PAGE, step)).await;
    }

    let cordoned = shell.run("check", CORDONED).await;
    // Other tests share this cluster.
    shell.run("cleanup", "kubectl uncordon simulated-1").await;
    assert_eq!(cordoned.trim(), "node/simulated-1");
    let node = fixture.node().await;
    for mark in [
        "cordoned-by",
        "claimed-by",
        "pending-verification",
        "operation",
    ] {
        let key = format!("operator.kairos.io/{mark}");
        let remains = node.labels().contains_key(&key) || node.annotations().contains_key(&key);
        assert!(!remains, "{key}");
    }
}

/// Argo CD applies the rendered chart, so there is no release that Helm could uninstall.
#[tokio::test]
async fn rendered_chart_is_removed_except_for_crds() {
    const INSTALLED: &str = "kubectl get --all-namespaces \
        deployments,serviceaccounts,clusterroles,clusterrolebindings \
        --selector app.kubernetes.io/part-of=kairos-operator -o name";
    let fixture = Fixture::new().await;
    let shell = Shell::new(&fixture);
    let apply =
        "kubectl create namespace kairos-operator --dry-run=client -o yaml | kubectl apply -f -
        helm template kairos-operator charts/kairos-operator --namespace kairos-operator |
        kubectl apply --server-side -f -";
    shell.run("setup", apply).await;
    let installed = shell.run("check", INSTALLED).await;
    assert!(installed.contains("deployment.apps/nodeop-controller"));

    shell.run(PAGE, &commands_with(PAGE, "helm template")).await;

    assert_eq!(shell.run("check", INSTALLED).await.trim(), "");
    let crd = "kubectl get crd osartifacts.build.kairos.io";
    shell.run("check", crd).await;
}
