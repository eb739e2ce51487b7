//! Compresses long responses in transit, as kubectl does.
//!
//! Nodes are much alike, so their list compresses well. kube's feature `gzip` would also be
//! compiled into the controllers, and apply to their watches.

use std::io::Read as _;

use flate2::read::MultiGzDecoder;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use http::{HeaderValue, Request, Response};
use kube::Client;
use kube::client::Body;
use tower::BoxError;

/// A page has 500 objects, and a Node about 10 kB.
const MAX_MEBIBYTES: u64 = 128;

/// Returns a client that accepts compressed responses. It reads each one to its end, so it is not
/// for logs.
pub(super) fn accepting(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request| send(client.clone(), request));
    Client::new(service, namespace)
}

async fn send(client: Client, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
    let gzip = HeaderValue::from_static("gzip");
    request.headers_mut().insert(ACCEPT_ENCODING, gzip.clone());
    let response = client.send(request).await?;
    if response.headers().get(CONTENT_ENCODING) != Some(&gzip) {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    let compressed = body.collect_bytes().await?;
    let limit = MAX_MEBIBYTES << 20;
    let mut plain = Vec::new();
    let mut decoder = MultiGzDecoder::new(&*compressed).take(limit + 1);
    if decoder.read_to_end(&mut plain)? as u64 > limit {
        return Err(format!("the response is larger than {MAX_MEBIBYTES} MiB").into());
    }
    Ok(Response::from_parts(head, Body::from(plain)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use flate2::Compression;
    use flate2::read::GzEncoder;
    use operator_runtime::names::short_hash;
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::connection::Connection;
    use crate::cluster::nodes;
    use crate::testing::PERMISSIONS;

    /// Returns a Node whose size comes from its images, which most nodes share.
    fn node(number: usize) -> Value {
        let image = |index: usize| {
            let hash = short_hash(&[&(number % 5 + index).to_string()]);
            json!({"names": [format!("registry.example.com/{hash}@sha256:{}", hash.repeat(6))]})
        };
        let images: Vec<Value> = (0..50).map(image).collect();
        json!({"metadata": {"name": format!("worker-{number}")}, "status": {"images": images}})
    }

    #[tokio::test]
    async fn nodes_are_compressed_in_transit() {
        let nodes: Vec<Value> = (0..100).map(node).collect();
        let list = json!({"metadata": {}, "items": nodes}).to_string();
        let whole = list.len();
        let sent = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&sent);
        let server = tower::service_fn(move |request: Request<Body>| {
            let mut response = Response::builder();
            let mut body = Vec::new();
            if request.headers().contains_key(ACCEPT_ENCODING) {
                response = response.header(CONTENT_ENCODING, "gzip");
                let mut encoder = GzEncoder::new(list.as_bytes(), Compression::fast());
                encoder.read_to_end(&mut body).unwrap();
            } else {
                body.extend(list.bytes());
            }
            counter.fetch_add(body.len(), Ordering::Relaxed);
            std::future::ready(response.body(Body::from(body)))
        });
        let connection = Connection::with_client(Client::new(server, "default"), PERMISSIONS);
        assert_eq!(nodes::all(&connection).await.unwrap().len(), 100);
        let sent = sent.load(Ordering::Relaxed);
        assert!(sent < whole / 10, "{sent} of {whole} bytes");
    }
}
