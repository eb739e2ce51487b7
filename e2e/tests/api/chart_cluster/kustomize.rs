//! Tests the kustomizations `deploy/default` and `deploy/nginx` as users apply them.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Api;
use kube::api::ListParams;

use super::fixture::Fixture;

/// Taints that distributions give their control-plane nodes, with the strictest effects in use.
const TAINTS: [&str; 4] = [
    "node-role.kubernetes.io/control-plane:NoSchedule",
    "node-role.kubernetes.io/master:NoExecute",
    "node-role.kubernetes.io/etcd=true:NoExecute",
    "CriticalAddonsOnly=true:NoExecute",
];

/// Every node is a tainted and cordoned control-plane node. The controllers run there too.
#[tokio::test]
async fn apply_is_repeatable_and_delete_cleans_up() {
    let fixture = Fixture::new().await;
    let before = fixture.everything().await;
    let role = "node-role.kubernetes.io/control-plane";
    let label = ["label", "nodes", "--all", &format!("{role}=")];
    fixture.kubectl(&label).await.assert_success();
    let taint = ["taint", "nodes", "--all", "--overwrite"];
    fixture
        .kubectl(&[&taint[..], &TAINTS].concat())
        .await
        .assert_success();
    fixture
        .kubectl(&["cordon", "simulated-0", "simulated-1"])
        .await
        .assert_success();
    // Client-side apply keeps a copy of each object in an annotation, which is limited to 256 KiB.
    fixture
        .kubectl(&["apply", "-k", "deploy/default"])
        .await
        .assert_success();
    let again = fixture.kubectl(&["apply", "-k", "deploy/default"]).await;
    let available = fixture
        .kubectl(&[
            "wait",
            "deployment",
            "--all",
            "--for=condition=Available",
            "--namespace=kairos-operator",
            "--timeout=300s",
        ])
        .await;

    // Restores the nodes before an assertion can fail, because other tests need them.
    let removals = TAINTS.map(|taint| format!("{}-", taint.split([':', '=']).next().unwrap()));
    let keys = removals.each_ref().map(String::as_str);
    fixture
        .kubectl(&[&["taint", "nodes", "--all"][..], &keys].concat())
        .await
        .assert_success();
    fixture
        .kubectl(&["uncordon", "simulated-0", "simulated-1"])
        .await
        .assert_success();
    let unlabel = ["label", "nodes", "--all", &format!("{role}-")];
    fixture.kubectl(&unlabel).await.assert_success();
    for line in again.assert_success().text.lines() {
        assert!(line.ends_with("unchanged"), "{line}");
    }
    available.assert_success();
    // kubectl deletes the namespaces first, so it may no longer find the objects in them.
    let args: Vec<&str> = "delete -k deploy/default --ignore-not-found --timeout=300s"
        .split(' ')
        .collect();
    fixture.kubectl(&args).await.assert_success();
    fixture.remains(&before, &[]).await;
}

/// Removing the file server leaves nothing behind.
#[tokio::test]
async fn file_server_installs_in_any_namespace() {
    const MADE: [&str; 6] = [
        "configmap/kairos-operator-nginx",
        "service/kairos-operator-nginx",
        "service/kairos-operator-nginx-read",
        "persistentvolumeclaim/kairos-operator-nginx",
        "deployment.apps/kairos-operator-nginx",
        "role.rbac.authorization.k8s.io/artifactCopier",
    ];
    let fixture = Fixture::new().await;
    let before = fixture.everything().await;
    // Two installations at once show that their names and ports do not conflict.
    let namespaces = [
        fixture.cluster.temp_namespace("files").await.unwrap(),
        fixture.cluster.temp_namespace("files").await.unwrap(),
    ];
    for namespace in &namespaces {
        for end in ["created", "unchanged"] {
            let args = ["apply", "-k", "deploy/nginx", "-n", namespace.name()];
            let output = fixture.kubectl(&args).await.assert_success().text;
            let mut lines: Vec<&str> = output.lines().collect();
            lines.sort_unstable();
            let mut expected = MADE.map(|made| format!("{made} {end}"));
            expected.sort_unstable();
            assert_eq!(lines, expected);
        }
    }
    for namespace in &namespaces {
        let kinds = "configmaps,services,persistentvolumeclaims,deployments,roles";
        let label = "--selector=app.kubernetes.io/name=kairos-operator-nginx";
        let args = ["get", kinds, label, "-o=name", "-n", namespace.name()];
        let output = fixture.kubectl(&args).await.assert_success().text;
        assert_eq!(output.lines().collect::<Vec<_>>(), MADE);
        // Anyone who reaches a node could replace the images that others boot.
        let api: Api<Service> = Api::namespaced(fixture.client.clone(), namespace.name());
        let services = api.list(&ListParams::default()).await.unwrap();
        for service in services.items {
            let spec = service.spec.unwrap();
            let target = spec.ports.unwrap().remove(0).target_port;
            let takes_uploads = target == Some(IntOrString::String("http".to_owned()));
            let is_open = spec.type_.as_deref() == Some("NodePort");
            assert_ne!(takes_uploads, is_open, "{:?}", service.metadata.name);
        }
        let args = ["delete", "-k", "deploy/nginx", "-n", namespace.name()];
        fixture.kubectl(&args).await.assert_success();
    }
    drop(namespaces);
    fixture.remains(&before, &[]).await;
}
