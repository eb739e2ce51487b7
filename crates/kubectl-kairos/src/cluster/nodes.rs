//! Lists the Nodes of the cluster.
//!
//! Most of a Node is the list of its images, and the API server cannot select fields. So commands
//! that show or select nodes read the table of `kubectl get nodes`, whose rows come with the
//! metadata. Only a few nodes have an annotation or a label that counts for one boot, and need the
//! boot ID that the table lacks. Those are read whole.

use std::collections::BTreeMap;

use anyhow::Context as _;
use api_types::names::ANNOTATION_NEXT_BOOT;
use futures::future::try_join_all;
use http::HeaderValue;
use http::header::ACCEPT;
use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeSpec, NodeStatus, NodeSystemInfo};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ListMeta, ObjectMeta};
use kube::api::ListParams;
use kube::core::Request;
use kube::{Api, ResourceExt as _};
use operator_runtime::untrusted;
use serde::Deserialize;
use serde_json::Value;

use crate::cluster::connection::Connection;
use crate::state::drift::may_have_drifted;
use crate::state::operation::Operation;

const ACTION: &str = "list nodes";
const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";
/// Rows per request, as in kubectl.
const PAGE_SIZE: u32 = 500;
/// Number of Nodes that are read one by one. For more, one list of all Nodes is quicker.
const MAX_SINGLE_READS: usize = 20;

/// Returns all Nodes with their status.
pub(crate) async fn whole(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    list(connection, &ListParams::default()).await
}

/// Returns all Nodes with only their metadata, their cordon, their readiness and the version of
/// their kubelet.
pub(crate) async fn summaries(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    let client = connection.compressing_client();
    let mut params = ListParams::default().limit(PAGE_SIZE);
    let mut nodes = Vec::new();
    loop {
        let mut request = Request::new("/api/v1/nodes").list(&params);
        if let Ok(request) = &mut request {
            let accept = HeaderValue::from_static(TABLE);
            request.headers_mut().insert(ACCEPT, accept);
        }
        let page = untrusted::request::<Table>(&client, request);
        let mut page = connection.call(ACTION, page).await?;
        let next = page.metadata.continue_.take();
        nodes.extend(page.into_nodes()?);
        params.continue_token = next.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(nodes);
        }
    }
}

/// Like [`summaries`], but a Node is whole if it may have a warning about its next boot.
pub(crate) async fn with_warnings(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    with_boot_ids(connection, has_next_boot).await
}

/// Like [`with_warnings`], but a Node is also whole if it may have left the image of this upgrade.
pub(crate) async fn for_operation(
    connection: &Connection,
    operation: &Operation,
) -> anyhow::Result<Vec<Node>> {
    let needs_boot_id = |node: &Node| has_next_boot(node) || may_have_drifted(operation, node);
    with_boot_ids(connection, needs_boot_id).await
}

fn has_next_boot(node: &Node) -> bool {
    node.annotations().contains_key(ANNOTATION_NEXT_BOOT)
}

async fn with_boot_ids(
    connection: &Connection,
    needs_boot_id: impl Fn(&Node) -> bool,
) -> anyhow::Result<Vec<Node>> {
    let all = summaries(connection).await?;
    let (incomplete, complete): (Vec<Node>, Vec<Node>) = all.into_iter().partition(needs_boot_id);
    if incomplete.len() > MAX_SINGLE_READS {
        return whole(connection).await;
    }
    // List instead of get, so that users of the plugin need no permission to get a node.
    let reads = incomplete.iter().map(async |node| {
        let name = format!("metadata.name={}", node.name_any());
        list(connection, &ListParams::default().fields(&name)).await
    });
    let by_name: BTreeMap<String, Node> = complete
        .into_iter()
        .chain(try_join_all(reads).await?.into_iter().flatten())
        .map(|node| (node.name_any(), node))
        .collect();
    Ok(by_name.into_values().collect())
}

async fn list(connection: &Connection, params: &ListParams) -> anyhow::Result<Vec<Node>> {
    let api: Api<Node> = Api::all(connection.compressing_client());
    connection.call(ACTION, untrusted::list(&api, params)).await
}

/// One page of a table of `meta.k8s.io`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Table {
    metadata: ListMeta,
    column_definitions: Vec<Column>,
    rows: Option<Vec<Row>>,
}

#[derive(Deserialize)]
struct Column {
    name: String,
}

#[derive(Deserialize)]
struct Row {
    cells: Vec<Value>,
    object: Object,
}

#[derive(Deserialize)]
struct Object {
    metadata: ObjectMeta,
}

impl Table {
    fn into_nodes(self) -> anyhow::Result<impl Iterator<Item = Node>> {
        let column = |name: &str| {
            self.column_definitions
                .iter()
                .position(|column| column.name == name)
                .with_context(|| format!("failed to {ACTION}: the table has no column {name}"))
        };
        let (status, version) = (column("Status")?, column("Version")?);
        Ok(self.rows.into_iter().flatten().map(move |row| {
            let cell = |index: usize| row.cells.get(index).and_then(Value::as_str);
            let [status, version] = [status, version].map(|index| cell(index).unwrap_or_default());
            summary(row.object.metadata, status, version)
        }))
    }
}

/// Returns the Node of a row whose status is a list such as `Ready,SchedulingDisabled`.
fn summary(metadata: ObjectMeta, status: &str, kubelet_version: &str) -> Node {
    let has_state = |state| status.split(',').any(|found| found == state);
    let ready = NodeCondition {
        type_: "Ready".to_owned(),
        status: if has_state("Ready") { "True" } else { "False" }.to_owned(),
        ..NodeCondition::default()
    };
    Node {
        metadata,
        spec: Some(NodeSpec {
            unschedulable: Some(has_state("SchedulingDisabled")),
            ..NodeSpec::default()
        }),
        status: Some(NodeStatus {
            conditions: Some(vec![ready]),
            node_info: Some(NodeSystemInfo {
                kubelet_version: kubelet_version.to_owned(),
                ..NodeSystemInfo::default()
            }),
            ..NodeStatus::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use api_types::NodeExt as _;
    use fake_apiserver::{ApiServer, Call, Objects, Reply};
    use serde_json::json;

    use super::*;
    use crate::testing::PERMISSIONS;

    /// Returns a server with 30 Nodes, of which the first have a warning about their next boot.
    fn server(warnings: usize) -> ApiServer {
        let mut objects = Objects::default();
        for number in 0..30 {
            let mut node = json!({
                "metadata": {"name": format!("worker-{number:02}")},
                "status": {"nodeInfo": {"bootID": "boot-1"}},
            });
            if number < warnings {
                node["metadata"]["annotations"] = json!({ANNOTATION_NEXT_BOOT: "{}"});
            }
            objects.write("POST", "/api/v1/nodes", node);
        }
        ApiServer::start(move |call| Reply::from(objects.serve(call)))
    }

    #[tokio::test]
    async fn only_nodes_with_warning_are_read_whole() {
        for (warnings, expected_whole, expected_requests) in [(0, 0, 1), (2, 2, 3), (25, 30, 2)] {
            let server = server(warnings);
            let connection = Connection::with_client(server.client(), PERMISSIONS);
            let nodes = with_warnings(&connection).await.unwrap();
            assert_eq!(nodes.len(), 30);
            assert!(nodes.is_sorted_by_key(Node::name_any));
            let whole = nodes.iter().filter(|node| node.boot_id().is_some());
            assert_eq!(whole.count(), expected_whole, "{warnings}");
            assert_eq!(server.requests().len(), expected_requests, "{warnings}");
        }
    }

    #[tokio::test]
    async fn columns_are_found_by_name_on_every_page() {
        let page = |call: &Call| {
            let (next, status) = match call.parameter("continue") {
                None => ("second", "Ready,SchedulingDisabled"),
                Some(_) => ("", "NotReady"),
            };
            let table = json!({
                "metadata": {"continue": next},
                "columnDefinitions": [{"name": "Version"}, {"name": "Status"}],
                "rows": [{"cells": ["v1.34.3", status], "object": {"metadata": {"name": "a"}}}],
            });
            Reply::Json(200, table)
        };
        let server = ApiServer::start(page);
        let connection = Connection::with_client(server.client(), PERMISSIONS);
        let nodes = summaries(&connection).await.unwrap();
        let found: Vec<_> = nodes
            .iter()
            .map(|node| (node.is_ready(), node.is_cordoned(), node.kubelet_version()))
            .collect();
        assert_eq!(found, [(true, true, "v1.34.3"), (false, false, "v1.34.3")]);
    }
}
