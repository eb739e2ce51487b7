//! Simulated nodes, and NodeOps that select them.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, LABEL_NODE, LABEL_OPERATION, LABEL_REBOOT,
};
use api_types::nodeop::{NodeOp, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::{LABEL, World, is_cordoned};
use crate::cluster::SIMULATED_ANNOTATION;
use crate::{objects, wait};

impl World<NodeOp> {
    /// Creates a NodeOp for the nodes of this test, with a spec in YAML.
    pub async fn node_op(&self, name: &str, spec: &str) {
        let mut spec: Value = serde_saphyr::from_str(spec).unwrap();
        spec["nodeSelector"] = json!({"matchLabels": {LABEL: self.name()}});
        let node_op = json!({"metadata": {"name": name}, "spec": spec});
        self.create::<NodeOp>(node_op).await;
    }

    /// Waits until `holds` is true for the node's entry in the status, and returns the entry.
    pub async fn entry(
        &self,
        name: &str,
        node: &str,
        what: &str,
        holds: impl Fn(&NodeStatus) -> bool,
    ) -> NodeStatus {
        let status = self
            .until(name, &format!("{node}: {what}"), |status| {
                status.node_statuses.get(node).is_some_and(&holds)
            })
            .await;
        status.node_statuses[node].clone()
    }

    /// Waits until the node is at this step of the operation, and returns its entry.
    pub async fn step(&self, name: &str, node: &str, step: NodeStep) -> NodeStatus {
        self.entry(name, node, &format!("{step:?}"), |entry| {
            entry.step == Some(step)
        })
        .await
    }

    /// Waits until the message about the node contains this text, and returns its entry.
    pub async fn wait_for_message(&self, name: &str, node: &str, expected: &str) -> NodeStatus {
        self.entry(name, node, &format!("message \"{expected}\""), |entry| {
            let message = entry.message.as_ref();
            message.is_some_and(|text| text.contains(expected))
        })
        .await
    }

    /// Makes the command of a Job succeed. The Job needs an image whose simulated Pods never finish
    /// by themselves.
    pub async fn finish_job(&self, job: &str) {
        let what = format!("a Pod of Job {job} runs");
        let pod = self
            .eventually(&what, async || {
                let pods: Vec<Pod> = self.list().await;
                pods.into_iter().find(|pod| {
                    let owned = pod.owner_references().iter().any(|owner| owner.name == job);
                    let status = pod.status.as_ref();
                    owned && status.and_then(|status| status.phase.as_deref()) == Some("Running")
                })
            })
            .await;
        let succeeded = json!({"phase": "Succeeded"});
        objects::patch_status(&self.api::<Pod>(), &pod.name_any(), succeeded).await;
    }

    /// Returns the reboot Pods of the node.
    pub async fn reboot_pods(&self, node: &str) -> Vec<Pod> {
        let mut pods: Vec<Pod> = self.list().await;
        pods.retain(|pod| {
            // A label holds only a prefix of a long name.
            let whole = pod.annotations().get(LABEL_NODE);
            let name = whole.or(pod.labels().get(LABEL_NODE));
            pod.labels().contains_key(LABEL_REBOOT) && name.is_some_and(|found| found == node)
        });
        pods
    }

    /// Waits until the operation has left nothing behind: no claim, cordon or reboot Pod on these
    /// nodes, and no finalizer on the NodeOp.
    pub async fn wait_until_clean(&self, name: &str, nodes: &[String]) {
        let mut left = Vec::new();
        wait::until(async || {
            left = self.left_behind(name, nodes).await;
            left.is_empty()
        })
        .await;
        assert!(left.is_empty(), "left behind: {left:?}");
    }

    async fn left_behind(&self, name: &str, nodes: &[String]) -> Vec<String> {
        let mut left = Vec::new();
        for name in nodes {
            let node = self.node(name).await;
            for annotation in [ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY] {
                if node.annotations().contains_key(annotation) {
                    left.push(format!("{annotation} of {name}"));
                }
            }
            if node.labels().contains_key(LABEL_OPERATION) {
                left.push(format!("{LABEL_OPERATION} of {name}"));
            }
            if is_cordoned(&node) {
                left.push(format!("the cordon of {name}"));
            }
            let pods = self.reboot_pods(name).await;
            left.extend(pods.iter().map(|pod| format!("pod {}", pod.name_any())));
        }
        if let Some(node_op) = self.find(name).await {
            left.extend(node_op.finalizers().iter().cloned());
        }
        left
    }

    /// Creates simulated nodes, and waits until they are Ready. Their names start with the
    /// namespace.
    pub async fn nodes(&self, count: usize, labels: &[(&str, &str)]) -> Vec<String> {
        self.named_nodes(
            (0..count)
                .map(|index| format!("{}-node-{index}", self.name()))
                .collect(),
            labels,
        )
        .await
    }

    /// Like [`Self::nodes`], with other names.
    pub async fn named_nodes(&self, names: Vec<String>, labels: &[(&str, &str)]) -> Vec<String> {
        let mut labels: BTreeMap<&str, &str> = labels.iter().copied().collect();
        labels.insert(LABEL, self.name());
        for name in &names {
            let annotations = json!({SIMULATED_ANNOTATION: "fake"});
            let metadata = json!({"name": name, "labels": labels, "annotations": annotations});
            objects::create(&self.node_api(), json!({"metadata": metadata})).await;
        }
        for name in &names {
            self.wait_until_ready(name).await;
        }
        names
    }

    /// Waits until the node is Ready.
    pub async fn wait_until_ready(&self, name: &str) {
        self.eventually(&format!("node {name} is Ready"), async || {
            self.node(name).await.is_ready().then_some(())
        })
        .await;
    }
}
