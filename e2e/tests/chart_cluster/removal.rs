//! Tests the removal of the operator while a node is drained and an image is built.

use api_types::osartifact::OSArtifact;
use e2e::chart;
use e2e::guard::ProcessHandle;
use e2e::wait::eventually;
use kube::{Api, ResourceExt as _};
use serde_json::json;

use crate::site::Site;

/// Starts two controllers, a drain and a build. The tests kill the controllers, because removing
/// the operator would delete their Pods.
async fn at_work(site: &Site) -> ([ProcessHandle; 2], e2e::cluster::TempNamespace, String) {
    let controllers = [
        site.start("nodeop-controller", &["--shutdown-grace-seconds=1"])
            .await,
        site.start("artifact-controller", &["--worker-image=worker"])
            .await,
    ];
    let (namespace, work) = site.draining_node_op().await;
    let artifact = json!({
        "apiVersion": "build.kairos.io/v1alpha2", "kind": "OSArtifact", "metadata": {"name": "image"},
        "spec": {"imageName": "example.com/kairos:v1.0.0", "iso": true},
    });
    site.create(&work, artifact).await;
    let api: Api<OSArtifact> = Api::namespaced(site.client.clone(), &work);
    eventually("the builder Pod exists", async || {
        let status = api.get("image").await.ok()?.status?;
        status.builder_pod_uid.map(drop)
    })
    .await;
    (controllers, namespace, work)
}

#[tokio::test]
async fn helm_uninstall_does_not_wait_for_operations_and_helm_install_continues_them() {
    let site = Site::new().await;
    site.restricted_namespace().await;
    let newer = chart::folder();
    let install = ["install", "kairos-operator", newer.to_str().unwrap()];
    site.helm(&install).await.assert_success();
    let (controllers, namespace, work) = at_work(&site).await;

    site.helm(&["uninstall", "kairos-operator", "--wait"])
        .await
        .assert_success();
    for controller in &controllers {
        controller.kill().unwrap();
    }
    // As README.md says, the NodeOp keeps its finalizer and the node its cordon.
    let left = site.node_op(&work).await.unwrap();
    assert!(!left.finalizers().is_empty());
    assert!(site.is_cordoned().await);

    site.helm(&install).await.assert_success();
    let controller = site
        .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
        .await;
    site.kubectl(&[
        "delete",
        "nodeops",
        "--all",
        "--all-namespaces",
        "--timeout=300s",
    ])
    .await
    .assert_success();
    assert!(!site.is_cordoned().await, "the node was not released");
    controller.kill().unwrap();
    site.helm(&["uninstall", "kairos-operator", "--wait"])
        .await
        .assert_success();
    site.follow_readme().await;
    nothing_remains(&site, namespace, &work).await;
}

#[tokio::test]
async fn kubectl_delete_waits_for_a_drain_without_its_controller_and_the_readme_ends_it() {
    let site = Site::new().await;
    site.kubectl(&["apply", "-k", "deploy/default"])
        .await
        .assert_success();
    let (controllers, namespace, work) = at_work(&site).await;
    // A running controller might release the node in time. The worst case is that the controllers
    // exit first.
    for controller in &controllers {
        controller.kill().unwrap();
    }
    let words = [
        "delete",
        "-k",
        "deploy/default",
        "--ignore-not-found",
        "--timeout=10s",
    ];
    let output = site.kubectl(&words).await;
    let is_late = ["timed out", "deadline exceeded"].map(|words| output.text.contains(words));
    assert!(
        !output.succeeded && is_late.contains(&true),
        "{}",
        output.text
    );
    site.follow_readme().await;
    nothing_remains(&site, namespace, &work).await;
}

async fn nothing_remains(site: &Site, namespace: e2e::cluster::TempNamespace, work: &str) {
    assert!(!site.is_cordoned().await);
    let annotations = site.node().await.annotations().clone();
    assert!(
        !annotations
            .keys()
            .any(|name| name.starts_with("operator.kairos.io/c")),
        "{annotations:?}"
    );
    drop(namespace);
    site.delete_namespace(work).await;
    site.delete_namespace("kairos-operator").await;
    site.delete_namespace("kairos-operator-detect").await;
    let all = site.everything().await;
    let ours: Vec<&String> = all
        .iter()
        .filter(|line| line.contains("kairos") || line.contains("nodeop"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");
}
