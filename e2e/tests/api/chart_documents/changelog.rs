//! Follows the upgrade steps of CHANGELOG.md that change or delete a user's objects.

use serde_json::{Value, json};

use super::commands_with;
use super::gitops::with_crds;
use crate::api::chart_cluster::fixture::Fixture;

const PAGE: &str = "CHANGELOG.md";

/// Without its `deleteEmptyDirData: false`, an upgrade would evict Pods whose data the user wants
/// to keep.
#[tokio::test]
async fn patches_remove_only_former_defaults() {
    let fixture = Fixture::new().await;
    let shell = with_crds(&fixture).await;
    let commands = ["deleteEmptyDirData", "rollbackOnFailure"]
        .map(|field| commands_with(PAGE, field))
        .concat();
    for (name, stored, expected) in [
        ("defaults", json!([true, false]), json!([null, null])),
        ("chosen", json!([false, true]), json!([false, true])),
        ("unset", json!([null, null]), json!([null, null])),
    ] {
        let upgrade = json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
            "metadata": {"name": name},
            "spec": {
                "image": "kairos:v1", "rollbackOnFailure": stored[1],
                "drainOptions": {"deleteEmptyDirData": stored[0], "timeoutSeconds": 7},
            },
        });
        fixture.create("default", upgrade).await;

        shell.run(PAGE, &commands.replace("NAME", name)).await;

        let get = format!("kubectl get nodeopupgrade {name} -o jsonpath={{.spec}}");
        let spec: Value = serde_json::from_str(&shell.run("check", &get).await).unwrap();
        let drain = &spec["drainOptions"];
        let found = json!([drain["deleteEmptyDirData"], spec["rollbackOnFailure"]]);
        assert_eq!(found, expected, "{name}");
        assert_eq!(drain["timeoutSeconds"], 7, "{name}");
    }
}

/// The Secret may be the only copy of the configuration.
#[tokio::test]
async fn move_to_node_config_keeps_secret() {
    let fixture = Fixture::new().await;
    let shell = with_crds(&fixture).await;
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/configuration");
    let apply = format!("kubectl apply -k {example}; cp {example}/config.yaml .");
    shell.run("setup", &apply).await;

    shell
        .run(PAGE, &commands_with(PAGE, "configure cloud-config"))
        .await;

    let list = "kubectl get nodeops,secrets -l app.kubernetes.io/name=cloud-config -o name";
    let left = shell.run("check", list).await;
    assert!(
        left.starts_with("secret/") && !left.contains("nodeop"),
        "{left}"
    );
}
