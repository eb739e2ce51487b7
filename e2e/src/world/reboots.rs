//! Reboots of simulated nodes, as their kubelets would report them.

use api_types::nodeop::NodeOp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::World;
use crate::objects;

/// The simulator leaves the status of a node with this annotation alone, see
/// `e2e/tests/kwok/kwok_nodeop/stages.yaml`.
const DOWN: &str = "test/down";

impl World<NodeOp> {
    /// Returns the node's current boot ID.
    pub async fn boot_id(&self, node: &str) -> String {
        let status = self.node(node).await.status.unwrap();
        status.node_info.unwrap().boot_id
    }

    /// Returns `true` if a reboot Pod is allowed to end the node's current boot.
    pub async fn may_reboot(&self, node: &str) -> bool {
        let boot = self.boot_id(node).await;
        let pods = self.reboot_pods(node).await;
        let names_boot = |pod: &Pod| {
            pod.spec
                .iter()
                .flat_map(|spec| &spec.containers)
                .flat_map(|container| container.args.iter().flatten())
                .any(|argument| *argument == boot)
        };
        pods.iter().any(names_boot)
    }

    /// Waits until the node may reboot, and reboots it.
    pub async fn reboot_when_permitted(&self, node: &str) {
        self.eventually(&format!("{node} may reboot"), async || {
            self.may_reboot(node).await.then_some(())
        })
        .await;
        self.reboot(node).await;
    }

    /// Reboots the node.
    pub async fn reboot(&self, node: &str) {
        let boot = format!("boot-after-{}", self.boot_id(node).await);
        self.set_not_ready(node).await;
        self.report(node, json!({"nodeInfo": {"bootID": boot}}))
            .await;
        self.set_ready(node).await;
    }

    /// Makes the node `NotReady` until [`Self::set_ready`].
    pub async fn set_not_ready(&self, node: &str) {
        self.set_down(node, json!("yes")).await;
        let ready = json!({"type": "Ready", "status": "False", "reason": "Down", "message": ""});
        self.report(node, json!({"conditions": [ready]})).await;
    }

    /// Makes the node Ready.
    pub async fn set_ready(&self, node: &str) {
        self.set_down(node, Value::Null).await;
        self.wait_until_ready(node).await;
    }

    async fn set_down(&self, node: &str, value: Value) {
        let patch = json!({"metadata": {"annotations": {DOWN: value}}});
        objects::patch(&self.node_api(), node, patch).await;
    }

    async fn report(&self, node: &str, status: Value) {
        let patch = Patch::Strategic(json!({"status": status}));
        let nodes = self.node_api();
        nodes
            .patch_status(node, &PatchParams::default(), &patch)
            .await
            .unwrap();
    }
}
