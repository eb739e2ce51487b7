//! Tests upgrade and rollback of the chart between an older version and this version, while an
//! operation runs.

use e2e::chart;
use e2e::wait::eventually;
use kube::ResourceExt as _;
use serde_json::json;

use crate::site::{DEFINITIONS, Site, older_chart};

#[tokio::test]
async fn an_operation_outlives_upgrade_and_rollback_and_only_definitions_outlive_the_chart() {
    let site = Site::new().await;
    site.restricted_namespace().await;
    // Kubernetes creates these objects in every namespace.
    eventually("the namespace is complete", async || {
        let all = site.everything().await;
        (all.contains("ServiceAccount kairos-operator/default")
            && all.contains("ConfigMap kairos-operator/kube-root-ca.crt"))
        .then_some(())
    })
    .await;
    let before = site.everything().await;
    let (older, newer) = (older_chart(), chart::folder());
    let (older, newer) = (older.to_str().unwrap(), newer.to_str().unwrap());

    // `--wait`: the Deployments must become available although the namespace has the Pod Security
    // level `restricted`.
    site.helm(&[
        "install",
        "kairos-operator",
        older,
        "--wait",
        "--timeout=300s",
    ])
    .await
    .assert_success();
    assert!(!site.knows_verify().await);
    let controller = site
        .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
        .await;
    let (namespace, work) = site.draining_node_op().await;
    let started = site.node_op(&work).await.unwrap();

    site.helm(&[
        "upgrade",
        "kairos-operator",
        newer,
        "--wait",
        "--timeout=300s",
    ])
    .await
    .assert_success();
    assert!(site.knows_verify().await, "the definition was not upgraded");
    let all = site.everything().await;
    assert!(!all.contains("ConfigMap kairos-operator/nodeop-controller-settings"));
    for name in [
        "nodeop-controller",
        "upgrade-controller",
        "artifact-controller",
        "node-labeller",
    ] {
        assert!(
            all.contains(&format!("Deployment kairos-operator/{name}")),
            "{name}"
        );
    }
    let kept = site.node_op(&work).await.unwrap();
    assert_eq!(kept.uid(), started.uid());
    assert!(site.is_cordoned().await);

    // The same controller process finishes the operation with the newer chart's RBAC permissions.
    site.delete(&work, "poddisruptionbudget", "blocked").await;
    eventually("the operation is complete", async || {
        let status = site.node_op(&work).await?.status?;
        (serde_json::to_value(status.phase).unwrap() == json!("Completed")).then_some(())
    })
    .await;
    assert!(!site.is_cordoned().await);

    site.helm(&[
        "rollback",
        "kairos-operator",
        "1",
        "--wait",
        "--timeout=300s",
    ])
    .await
    .assert_success();
    assert!(
        !site.knows_verify().await,
        "the definition was not rolled back"
    );
    let kept = site.node_op(&work).await.unwrap();
    assert_eq!(kept.uid(), started.uid());

    site.helm(&["uninstall", "kairos-operator", "--wait"])
        .await
        .assert_success();
    controller.kill().unwrap();
    assert!(
        site.node_op(&work).await.is_some(),
        "an object went with the chart"
    );
    site.delete(&work, "nodeop", "op").await;
    drop(namespace);
    site.delete_namespace(&work).await;
    site.remains(&before, &DEFINITIONS).await;

    // The remaining CRDs do not prevent an installation with the same release name.
    site.helm(&["install", "kairos-operator", newer])
        .await
        .assert_success();
}

#[tokio::test]
async fn definitions_that_somebody_else_installed_are_taken_over_when_asked() {
    let site = Site::new().await;
    site.restricted_namespace().await;
    let definition = older_chart().join("templates/crds.yaml");
    site.kubectl(&["apply", "-f", definition.to_str().unwrap()])
        .await
        .assert_success();
    let newer = chart::folder();
    let install = ["install", "kairos-operator", newer.to_str().unwrap()];
    let refused = site.helm(&install).await;
    assert!(
        !refused.succeeded && refused.text.contains("ownership"),
        "{}",
        refused.text
    );
    let options = ["--take-ownership", "--force-conflicts"];
    site.helm(&[&install[..], &options].concat())
        .await
        .assert_success();
    assert!(site.knows_verify().await);
}
