//! Tests manifests for the Go operator with pull secrets, on the node that they select.

use api_types::nodeop::{NodeOp, NodeStatus, NodeStep, Phase, RebootStatus};
use e2e::nodes::NodeSpec;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use super::fixture::NODES;
use super::on_nodes;

const PRIVATE_IMAGE: &str = include_str!("../../data/compat/nodeop-private-image.yaml");
const EVERY_FIELD: &str = include_str!("../../data/compat/nodeop-full.yaml");

/// The image in the first manifest, and its registry.
const IMAGE: &str = "private-registry.example.com/kairos/opensuse:\
                     leap-15.6-standard-amd64-generic-v3.4.2-k3sv1.30.11-k3s1";
const HOST: &str = "private-registry.example.com";

/// Returns the node that the manifests select, with the k3s labels.
pub(crate) fn node() -> NodeSpec {
    NodeSpec::new(NODES[0])
        .label("node-role.kubernetes.io/control-plane", "true")
        .label("kairos.io/managed", "true")
        .kairos_release("KAIROS_VERSION=v3.4.2\n")
}

/// Returns `true` if the message has the cause of a failed pull of the image.
fn reports_failed_pull(entry: &NodeStatus) -> bool {
    let message = entry.message.as_deref().unwrap_or_default();
    message.contains(&format!("Cannot pull {IMAGE}: ")) && message.contains("authorization")
}

#[test]
fn manifests_wait_for_pull_secret() {
    on_nodes(&[NODES[0]], async |fixture| {
        let images = fixture.nodes.images();
        images.put(IMAGE, fixture.nodes.busybox().unwrap()).unwrap();
        images.require_password(HOST, "fleet", "sesame").unwrap();
        let node = NODES[0];

        let name = fixture.world.apply(PRIVATE_IMAGE).await;
        let what = "says why it does not start, and which Secret is missing";
        let missing = "did not find the pull Secret private-registry-secret in namespace";
        let waits = |entry: &NodeStatus| {
            let message = entry.message.as_deref().unwrap_or_default();
            entry.step == Some(NodeStep::Preflight)
                && reports_failed_pull(entry)
                && message.contains(missing)
        };
        fixture.world.entry(&name, node, what, waits).await;
        assert!(!fixture.is_cordoned(node).await);
        fixture.world.delete(&name).await;
        fixture.world.is_gone::<NodeOp>(&name).await;

        let login = json!({"auths": {HOST: {"username": "fleet", "password": "sesame"}}});
        let secret = json!({
            "metadata": {"name": "private-registry-secret"},
            "type": "kubernetes.io/dockerconfigjson",
            "stringData": {".dockerconfigjson": login.to_string()},
        });
        fixture.world.create::<Secret>(secret).await;
        for manifest in [PRIVATE_IMAGE, EVERY_FIELD] {
            let name = fixture.world.apply(manifest).await;
            let status = fixture.finished(&name).await;
            assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
            let entry = &status.node_statuses[node];
            assert_eq!(entry.reboot_status, Some(RebootStatus::Completed));
            assert_eq!(status.node_statuses.len(), 1, "no other node is selected");
        }
    });
}
