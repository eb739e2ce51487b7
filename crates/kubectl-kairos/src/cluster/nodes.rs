//! Lists the Nodes of the cluster.

use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use operator_runtime::untrusted;

use crate::cluster::connection::Connection;

/// Returns all Nodes with their status.
pub(crate) async fn all(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    let api: Api<Node> = Api::all(connection.client().clone());
    let all = ListParams::default();
    connection
        .call("list nodes", untrusted::list(&api, &all))
        .await
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use fake_apiserver::socket::read_request;
    use flate2::Compression;
    use flate2::read::GzEncoder;
    use kube::Config;
    use serde_json::json;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::flags::ConnectionFlags;
    use crate::testing::PERMISSIONS;

    #[tokio::test]
    async fn nodes_are_compressed_in_transit() {
        let node = |number| json!({"metadata": {"name": format!("worker-{number}")}});
        let nodes: Vec<_> = (0..100).map(node).collect();
        let list = json!({"metadata": {}, "items": nodes}).to_string();
        let mut body = Vec::new();
        let mut encoder = GzEncoder::new(list.as_bytes(), Compression::fast());
        encoder.read_to_end(&mut body).unwrap();
        for (sent, expected) in [(body.len(), Some(100)), (body.len() / 2, None)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let request = read_request(&mut stream).await.unwrap();
                assert!(request.contains("accept-encoding: gzip"), "{request}");
                let head = b"HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\n\r\n";
                let response = [head, &body[..sent]].concat();
                stream.write_all(&response).await.unwrap();
            };
            let config = Config::new(url.parse().unwrap());
            let connection = Connection::new(config, &ConnectionFlags::default(), PERMISSIONS);
            let connection = connection.unwrap();
            let (nodes, ()) = tokio::join!(all(&connection), server);
            assert_eq!(nodes.ok().map(|nodes| nodes.len()), expected);
        }
    }
}
