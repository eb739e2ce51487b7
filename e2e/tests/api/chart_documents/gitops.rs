//! Applies the rules of Flux to the commands and the examples of the guides.

use serde_json::Value;

use super::shell::Shell;
use super::{commands_with, fill_placeholders, objects};
use crate::api::chart_cluster::fixture::Fixture;

/// Panics unless a field has this value, and keeps it although the manifest in Git lacks it.
///
/// Before it applies a manifest, Flux takes over the fields of all managers whose name starts with
/// `kubectl`. The API server then removes those that have no other manager. Source: `apply()` in
/// kustomize-controller 1.9.
pub(crate) async fn assert_flux_keeps(
    shell: &Shell,
    name: &str,
    path: &[&str],
    value: impl Into<Value>,
) {
    let get = format!("kubectl get {name} --show-managed-fields -o json");
    let object: Value = serde_json::from_str(&shell.run("Flux", &get).await).unwrap();
    let found = path.iter().fold(&object, |parent, key| &parent[key]);
    assert_eq!(*found, value.into(), "{path:?} of {name}");
    let managers: Vec<&str> = object["metadata"]["managedFields"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|entry| {
            path.iter()
                .try_fold(&entry["fieldsV1"], |parent, key| {
                    parent.get(format!("f:{key}"))
                })
                .is_some()
        })
        .map(|entry| entry["manager"].as_str().unwrap())
        .collect();
    assert!(
        managers
            .iter()
            .any(|manager| !manager.starts_with("kubectl")),
        "Flux removes {path:?} of {name}, whose managers are {managers:?}"
    );
}

/// Returns a shell for a cluster with all CRDs that the examples need.
pub(super) async fn with_crds(fixture: &Fixture) -> Shell {
    fixture
        .cluster
        .apply_yaml(include_str!("git.yaml"))
        .await
        .unwrap();
    let shell = Shell::new(fixture);
    shell.run("setup", "kubectl apply -f deploy/crds").await;
    fixture.wait_for_crds().await;
    shell
}

/// Flux must undo neither the pause from the guide nor the protection of built files.
#[tokio::test]
async fn flux_keeps_manual_edits() {
    let fixture = Fixture::new().await;
    let shell = with_crds(&fixture).await;
    objects(&shell).await;
    for (page, word) in [
        ("docs/gitops.md", "paused"),
        ("docs/osartifacts.md", "retain"),
    ] {
        shell
            .run(
                page,
                &fill_placeholders(&fixture, &commands_with(page, word)).await,
            )
            .await;
    }
    assert_flux_keeps(&shell, "nodeopupgrade/kairos", &["spec", "paused"], true).await;
    let retain = ["metadata", "annotations", "build.kairos.io/retain"];
    assert_flux_keeps(&shell, "osartifact/my-artifact", &retain, "true").await;
}

/// Flux has no default namespace, and the default namespace of our Argo CD example is the
/// operator's own.
#[tokio::test]
async fn examples_apply_without_default_namespace() {
    let fixture = Fixture::new().await;
    let script = r#"kubectl config view --raw --flatten > kubeconfig
export KUBECONFIG=kubeconfig
kubectl config set-context --current --namespace=missing
for example in deploy/examples/*; do
  case $example in
    */argo-cd-health.yaml) continue ;; # a part of Argo CD's own ConfigMap
    *.yaml) flag=--filename ;;
    *) flag=--kustomize ;;
  esac
  kubectl apply --server-side --dry-run=server $flag "$example"
done"#;
    with_crds(&fixture)
        .await
        .run("deploy/examples", script)
        .await;
}
