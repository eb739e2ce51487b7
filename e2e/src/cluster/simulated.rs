//! Simulated nodes: Node objects whose Pods kwok moves through their phases without running
//! anything.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use api_types::NodeExt as _;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{Node, NodeStatus, NodeSystemInfo};
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::time::{sleep, timeout};

use super::control_plane::{REQUEST, SIMULATED_ANNOTATION};
use super::identities::random_text;
use crate::wait::TIMEOUT;

/// Returns a simulated worker with this name, the labels that a kubelet would set, and a boot ID of
/// its own. Change the worker as needed.
pub fn simulated_node(name: &str) -> Node {
    let labels = [
        ("kubernetes.io/hostname", name),
        ("kubernetes.io/os", "linux"),
        ("kubernetes.io/arch", "amd64"),
        ("kairos.io/managed", "true"),
    ];
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        labels: Some(
            labels
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        ),
        annotations: Some([(SIMULATED_ANNOTATION.to_owned(), "fake".to_owned())].into()),
        ..ObjectMeta::default()
    };
    // kwok fills in the other fields.
    let node_info = NodeSystemInfo {
        boot_id: random_text().unwrap_or_else(|_| format!("boot-of-{name}")),
        system_uuid: format!("system-of-{name}"),
        machine_id: format!("machine-of-{name}"),
        ..NodeSystemInfo::default()
    };
    let status = NodeStatus {
        node_info: Some(node_info),
        ..NodeStatus::default()
    };
    Node {
        metadata,
        status: Some(status),
        ..Node::default()
    }
}

/// Creates the nodes and waits until all are Ready.
pub(super) async fn create(
    client: &Client,
    nodes: impl Iterator<Item = Node>,
) -> anyhow::Result<()> {
    let api: Api<Node> = Api::all(client.clone());
    let nodes: Vec<Node> = nodes.collect();
    let count = nodes.len();
    futures::stream::iter(nodes)
        .map(|node| {
            let api = api.clone();
            async move {
                let name = node.metadata.name.clone().unwrap_or_default();
                let failed = || format!("failed to create the simulated node {name}");
                timeout(REQUEST, api.create(&PostParams::default(), &node))
                    .await
                    .with_context(failed)?
                    .with_context(failed)
            }
        })
        .buffer_unordered(32)
        .try_for_each(|_| async { Ok(()) })
        .await?;
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let listed = timeout(REQUEST, api.list(&ListParams::default().match_any()))
            .await
            .context("failed to list nodes")?
            .context("failed to list nodes")?;
        let ready = listed
            .iter()
            .filter(|node| simulated(node) && node.is_ready())
            .count();
        if ready >= count {
            return Ok(());
        }
        if Instant::now() > deadline {
            bail!(
                "only {ready} of {count} simulated nodes were Ready within {TIMEOUT:?}: \
                 see kwok.log in the cluster's directory"
            );
        }
        sleep(Duration::from_millis(100)).await;
    }
}

fn simulated(node: &Node) -> bool {
    node.metadata
        .annotations
        .as_ref()
        .is_some_and(|annotations| annotations.contains_key(SIMULATED_ANNOTATION))
}
