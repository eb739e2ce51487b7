//! Lists the Nodes of the cluster.

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use operator_runtime::untrusted;

use crate::cluster::connection::Connection;

/// Returns all Nodes with their status.
pub(crate) async fn all(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    let api: Api<Node> = Api::all(connection.compressing_client());
    let all = ListParams::default();
    connection
        .call("list nodes", untrusted::list(&api, &all))
        .await
}
