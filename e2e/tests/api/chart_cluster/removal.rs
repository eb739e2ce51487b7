//! Tests the removal of the operator while a node is drained and an image is built.

use api_types::osartifact::OSArtifact;
use e2e::chart;
use e2e::supervisor::ProcessHandle;
use e2e::wait::eventually;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::fixture::{Fixture, uninstall_step};

/// Starts two controllers, a drain and a build. The tests kill the controllers, because removing
/// the operator would delete their Pods.
async fn start_work(
    fixture: &Fixture,
) -> ([ProcessHandle; 2], e2e::cluster::TempNamespace, String) {
    let controllers = [
        fixture
            .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
            .await,
        fixture
            .start("artifact-controller", &["--worker-image=worker"])
            .await,
    ];
    let (namespace, work) = fixture.draining_node_op().await;
    let artifact = json!({
        "apiVersion": "build.kairos.io/v1alpha2", "kind": "OSArtifact",
        "metadata": {"name": "image"},
        "spec": {"imageName": "example.com/kairos:v1.0.0", "iso": true},
    });
    fixture.create(&work, artifact).await;
    let api: Api<OSArtifact> = Api::namespaced(fixture.client.clone(), &work);
    eventually("the builder Pod exists", async || {
        let status = api.get("image").await.ok()?.status?;
        status.builder_pod_uid.map(drop)
    })
    .await;
    (controllers, namespace, work)
}

/// `helm uninstall` does not wait for operations, and `helm install` continues them.
#[tokio::test]
async fn helm_reinstall_continues_operations() {
    let fixture = Fixture::new().await;
    fixture.restricted_namespace().await;
    let newer = chart::directory();
    let install = ["install", "kairos-operator", newer.to_str().unwrap()];
    fixture.helm(&install).await.assert_success();
    let (controllers, namespace, work) = start_work(&fixture).await;

    fixture.uninstall().await;
    // A namespace that is still terminating would fail the next installation.
    let namespaces: Api<Namespace> = Api::all(fixture.client.clone());
    let left = namespaces.get_opt("kairos-operator-detect").await.unwrap();
    assert_eq!(left, None);
    for controller in &controllers {
        controller.kill().unwrap();
    }
    // As docs/uninstall.md says, the NodeOp keeps its finalizer and the node its cordon.
    let left = fixture.node_op(&work).await.unwrap();
    assert_ne!(left.finalizers(), [""; 0]);
    assert!(fixture.is_cordoned().await);

    fixture.helm(&install).await.assert_success();
    let controller = fixture
        .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
        .await;
    fixture
        .kubectl(&[
            "delete",
            "nodeops",
            "--all",
            "--all-namespaces",
            "--timeout=300s",
        ])
        .await
        .assert_success();
    assert!(!fixture.is_cordoned().await, "the node was not released");
    controller.kill().unwrap();
    fixture.uninstall().await;
    fixture.remove_leftovers().await;
    nothing_remains(&fixture, namespace, &work).await;
}

/// Deleting the CRDs would delete each OSArtifact with its volume, and would wait for a drain whose
/// controller is gone.
#[tokio::test]
async fn kustomize_removal_keeps_built_files() {
    let fixture = Fixture::new().await;
    fixture
        .kubectl(&["apply", "-k", "deploy/default"])
        .await
        .assert_success();
    let (controllers, namespace, work) = start_work(&fixture).await;
    // A running controller might release the node in time. The worst case is that the controllers
    // exit first.
    for controller in &controllers {
        controller.kill().unwrap();
    }
    let command = uninstall_step("kubectl delete -k");
    let mut args: Vec<&str> = command.split_whitespace().skip(1).collect();
    args.push("--timeout=120s");
    fixture.kubectl(&args).await.assert_success();

    let all = fixture.everything().await;
    for kept in ["OSArtifact", "PersistentVolumeClaim"] {
        let start = format!("{kept} {work}/image");
        assert!(all.iter().any(|line| line.starts_with(&start)), "{kept}");
    }
    assert!(!all.contains("Deployment kairos-operator/nodeop-controller"));
    fixture.remove_leftovers().await;
    nothing_remains(&fixture, namespace, &work).await;
}

async fn nothing_remains(fixture: &Fixture, namespace: e2e::cluster::TempNamespace, work: &str) {
    assert!(!fixture.is_cordoned().await);
    let annotations = fixture.node().await.annotations().clone();
    assert!(
        !annotations
            .keys()
            .any(|name| name.starts_with("operator.kairos.io/c")),
        "{annotations:?}"
    );
    drop(namespace);
    fixture.delete_namespace(work).await;
    fixture.delete_namespace("kairos-operator").await;
    fixture.delete_namespace("kairos-operator-detect").await;
    let all = fixture.everything().await;
    let ours: Vec<&String> = all
        .iter()
        .filter(|line| line.contains("kairos") || line.contains("nodeop"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");
}
