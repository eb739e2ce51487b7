//! Counts what programs read from the API server, in a proxy for each.
//!
//! The proxy itself answers for the servers that a simulated cluster lacks: the kubelets, which
//! have the logs, and a registry.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use e2e::cluster::Cluster;
use e2e::proxy::{Answer, Proxy};
use flate2::write::MultiGzDecoder;
use http::header::CONTENT_ENCODING;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use serde_json::json;
use tokio::time::sleep;

use crate::objects::{release, tag};

/// The round trip from the API server to a kubelet.
const LOG_DELAY: Duration = Duration::from_millis(50);

/// Requests, and the bytes in the bodies of their responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) requests: usize,
    /// The requests that may change something.
    pub(crate) writes: usize,
    pub(crate) decoded: usize,
    pub(crate) wire: usize,
}

/// The traffic for each kind of request. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Meter(Arc<Mutex<BTreeMap<String, Traffic>>>);

impl Meter {
    /// Starts a proxy for a program. Its registry has this many tags.
    pub(crate) async fn proxy(
        &self,
        cluster: &Cluster,
        program: &'static str,
        tags: usize,
    ) -> anyhow::Result<Proxy> {
        let meter = self.clone();
        Proxy::with_handler(cluster, move |upstream, request| {
            Box::pin(meter.clone().count(program, tags, upstream, request))
        })
        .await
    }

    /// Returns the traffic so far.
    pub(crate) fn peek(&self) -> BTreeMap<String, Traffic> {
        self.lock().clone()
    }

    /// Returns the traffic so far, and starts from zero.
    pub(crate) fn take(&self) -> BTreeMap<String, Traffic> {
        mem::take(&mut self.lock())
    }

    fn add(&self, kind: &str, change: impl FnOnce(&mut Traffic)) {
        change(self.lock().entry(kind.to_owned()).or_default());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Traffic>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn count(
        self,
        program: &str,
        tags: usize,
        upstream: Client,
        request: Request<Body>,
    ) -> Answer {
        // Leader election costs the same whatever the controller does.
        if request.uri().path().contains("/leases") {
            return Ok(upstream.send(request).await?.map(Body::boxed_unsync));
        }
        let kind = format!("{program}: {}", describe(&request));
        self.add(&kind, |traffic| {
            traffic.requests += 1;
            traffic.writes += usize::from(!request.method().is_safe());
        });
        let response = respond(tags, &upstream, request).await?;
        let is_compressed = response.headers().contains_key(CONTENT_ENCODING);
        let mut decoder = is_compressed.then(|| MultiGzDecoder::new(Vec::new()));
        Ok(response.map(|body| {
            body.map_frame(move |frame| {
                if let Some(wire) = frame.data_ref() {
                    let length = decoder.as_mut().map_or(wire.len(), |decoder| {
                        // The program reports a response that cannot be decoded.
                        decoder.write_all(wire).and_then(|()| decoder.flush()).ok();
                        mem::take(decoder.get_mut()).len()
                    });
                    self.add(&kind, |traffic| {
                        traffic.wire += wire.len();
                        traffic.decoded += length;
                    });
                }
                frame
            })
            .boxed_unsync()
        }))
    }
}

async fn respond(
    tags: usize,
    upstream: &Client,
    request: Request<Body>,
) -> anyhow::Result<Response<Body>> {
    let path = request.uri().path();
    let text = if path.ends_with("/log") {
        sleep(LOG_DELAY).await;
        "6.12.0\n".to_owned()
    } else if path.ends_with("/kairos-init/tags/list") {
        json!({"tags": ["latest", release(tags - 1)]}).to_string()
    } else if path.ends_with("/tags/list") {
        json!({"tags": (0..tags).map(tag).collect::<Vec<_>>()}).to_string()
    } else if path.starts_with("/v2/") {
        "{}".to_owned()
    } else {
        return Ok(upstream.send(request).await?);
    };
    // Each release has its own digest. The last one shares it with `latest`, which approves it.
    let manifest = path.replace("latest", &release(tags.saturating_sub(1)));
    let digest = oci_image::digest(manifest.as_bytes());
    let response = Response::builder().header("docker-content-digest", digest);
    Ok(response.body(Body::from(text.into_bytes()))?)
}

/// Returns the kind of a request without its names and values, such as `GET pods?labelSelector`.
fn describe(request: &Request<Body>) -> String {
    let segments: Vec<&str> = request.uri().path().split('/').collect();
    let rest = match segments.as_slice() {
        ["", "api", _, rest @ ..] | ["", "apis", _, _, rest @ ..] | [_, rest @ ..] => rest,
        [] => &[],
    };
    let resource = match rest {
        ["namespaces", _, resource] => format!("NAMESPACE/{resource}"),
        ["namespaces", _, resource, _, parts @ ..] | [resource, _, parts @ ..] => {
            [&[*resource, "NAME"][..], parts].concat().join("/")
        }
        other => other.concat(),
    };
    let query = request.uri().query().unwrap_or_default();
    let parameters: Vec<&str> = ["watch", "labelSelector", "fieldSelector", "dryRun"]
        .into_iter()
        .filter(|name| query.contains(&format!("{name}=")))
        .collect();
    let kind = format!("{} {resource}?{}", request.method(), parameters.join("&"));
    kind.trim_end_matches('?').to_owned()
}
