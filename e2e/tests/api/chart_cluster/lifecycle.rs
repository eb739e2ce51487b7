//! Tests upgrade and rollback of the release while an operation runs.

use e2e::chart;
use e2e::wait::eventually;
use kube::ResourceExt as _;
use serde_json::json;

use super::fixture::{CRDS, Fixture};

/// After the chart is uninstalled, only the CRDs remain.
#[tokio::test]
async fn operation_survives_helm_upgrade_and_rollback() {
    let fixture = Fixture::new().await;
    fixture.restricted_namespace().await;
    // Kubernetes creates these objects in every namespace.
    eventually("the namespace is complete", async || {
        let all = fixture.everything().await;
        (all.contains("ServiceAccount kairos-operator/default")
            && all.contains("ConfigMap kairos-operator/kube-root-ca.crt"))
        .then_some(())
    })
    .await;
    let before = fixture.everything().await;
    let chart = chart::directory();
    let chart = chart.to_str().unwrap();

    // `--wait`: the Deployments must become available although the namespace has the Pod Security
    // level `restricted`.
    fixture
        .helm(&[
            "install",
            "kairos-operator",
            chart,
            "--wait",
            "--timeout=300s",
        ])
        .await
        .assert_success();
    let controller = fixture
        .start("nodeop-controller", &["--shutdown-grace-seconds=1"])
        .await;
    let (namespace, work) = fixture.draining_node_op().await;
    let started = fixture.node_op(&work).await.unwrap();

    fixture
        .helm(&[
            "upgrade",
            "kairos-operator",
            chart,
            "--set=defaults.logLevel=debug",
            "--wait",
            "--timeout=300s",
        ])
        .await
        .assert_success();
    // Helm upgrades and rolls back only the CRDs that are part of the release's manifest.
    let manifest = fixture.helm(&["get", "manifest", "kairos-operator"]).await;
    let crds = manifest.text.matches("\nkind: CustomResourceDefinition");
    assert!(crds.count() >= CRDS.len());
    let all = fixture.everything().await;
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
    let kept = fixture.node_op(&work).await.unwrap();
    assert_eq!(kept.uid(), started.uid());
    assert!(fixture.is_cordoned().await);

    fixture
        .delete(&work, "poddisruptionbudget", "blocked")
        .await;
    eventually("the operation is complete", async || {
        let status = fixture.node_op(&work).await?.status?;
        (serde_json::to_value(status.phase).unwrap() == json!("Completed")).then_some(())
    })
    .await;
    assert!(!fixture.is_cordoned().await);

    fixture
        .helm(&[
            "rollback",
            "kairos-operator",
            "1",
            "--wait",
            "--timeout=300s",
        ])
        .await
        .assert_success();
    let kept = fixture.node_op(&work).await.unwrap();
    assert_eq!(kept.uid(), started.uid());

    fixture.uninstall().await;
    controller.kill().unwrap();
    assert!(
        fixture.node_op(&work).await.is_some(),
        "an object went with the chart"
    );
    fixture.delete(&work, "nodeop", "op").await;
    drop(namespace);
    fixture.delete_namespace(&work).await;
    fixture.remains(&before, &CRDS).await;

    // The remaining CRDs do not prevent an installation with the same release name.
    fixture
        .helm(&["install", "kairos-operator", chart])
        .await
        .assert_success();
}

#[tokio::test]
async fn foreign_crds_are_adopted_on_request() {
    let fixture = Fixture::new().await;
    fixture.restricted_namespace().await;
    let crd_file = "e2e/tests/api/chart_documents/migration/go-operator/crds/crds.yaml";
    fixture
        .kubectl(&["apply", "-f", crd_file])
        .await
        .assert_success();
    let newer = chart::directory();
    let install = ["install", "kairos-operator", newer.to_str().unwrap()];
    let rejected = fixture.helm(&install).await;
    assert!(
        !rejected.succeeded && rejected.text.contains("ownership"),
        "{}",
        rejected.text
    );
    let options = ["--take-ownership", "--force-conflicts"];
    fixture
        .helm(&[&install[..], &options].concat())
        .await
        .assert_success();
    assert!(fixture.knows_verify().await);
}

#[tokio::test]
async fn chart_installs_beside_applied_crds() {
    let fixture = Fixture::new().await;
    fixture.restricted_namespace().await;
    fixture
        .kubectl(&["apply", "-f", "deploy/crds"])
        .await
        .assert_success();
    let all = fixture.everything().await;
    assert!(CRDS.iter().all(|crd| all.contains(*crd)), "{all:#?}");
    let chart = chart::directory();
    let install = [
        "install",
        "kairos-operator",
        chart.to_str().unwrap(),
        "--set=crds.install=false",
    ];
    fixture.helm(&install).await.assert_success();
}

/// A published chart's registry is one of its defaults, which Helm does not reuse.
#[tokio::test]
async fn upgrade_without_registry_is_refused() {
    let fixture = Fixture::new().await;
    fixture.restricted_namespace().await;
    let chart = chart::directory();
    let upgrade = ["upgrade", "-i", "kairos-operator", chart.to_str().unwrap()];
    let with = |value| [&upgrade[..], &[value]].concat();
    let first = with("--set=image.registry=first.example");
    fixture.helm(&first).await.assert_success();
    let rejected = fixture.helm(&with("--reset-values")).await;
    assert!(!rejected.succeeded, "{}", rejected.text);
    assert!(
        rejected.text.contains("first.example/"),
        "{}",
        rejected.text
    );
    let second = with("--set=image.registry=second.example");
    fixture.helm(&second).await.assert_success();
}
