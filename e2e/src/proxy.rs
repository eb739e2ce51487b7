//! A proxy between one client and the API server that can withhold or inspect responses. It speaks
//! plain HTTP to the client, and forwards its Authorization header.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use futures::future::BoxFuture;
use http::header::HOST;
use http::{Method, Request, Response, Uri};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use kube::config::AuthInfo;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;

/// What the client receives. After an error, the client loses the connection.
pub type Answer = anyhow::Result<Response<UnsyncBoxBody<Bytes, kube::Error>>>;

type Handler = dyn Fn(Client, Request<Body>) -> BoxFuture<'static, Answer> + Send + Sync;

/// A running proxy. Dropping it stops the proxy.
pub struct Proxy {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Starts a proxy. `keeps_back` receives the method and path of each request that the API
    /// server has responded to. If it returns true, the client loses the connection instead of
    /// receiving the response.
    pub async fn start(
        cluster: &Cluster,
        keeps_back: impl Fn(&Method, &str) -> bool + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let keeps_back = Arc::new(keeps_back);
        Self::with_handler(cluster, move |upstream, request| {
            let keeps_back = Arc::clone(&keeps_back);
            Box::pin(async move {
                let (method, path) = (request.method().clone(), request.uri().to_string());
                let answer = upstream.send(request).await?;
                if keeps_back(&method, &path) {
                    bail!("the test keeps this answer back");
                }
                Ok(answer.map(Body::boxed_unsync))
            })
        })
        .await
    }

    /// Starts a proxy. `handler` receives each request, and a client that can forward it.
    pub async fn with_handler<H>(cluster: &Cluster, handler: H) -> anyhow::Result<Self>
    where
        H: Fn(Client, Request<Body>) -> BoxFuture<'static, Answer> + Send + Sync + 'static,
    {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .context("failed to listen")?;
        let address = listener.local_addr()?;
        // The client sends its own credentials, and decides on retries and compression.
        let mut config = cluster.config();
        config.auth_info = AuthInfo::default();
        config.default_retry = false;
        config.disable_compression = true;
        let upstream = Client::try_from(config)?;
        let task = tokio::spawn(accept(listener, upstream, Arc::new(handler)));
        Ok(Self { address, task })
    }

    /// Returns the URL for the client.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, upstream: Client, handler: Arc<Handler>) {
    while let Ok((stream, _)) = listener.accept().await {
        // Otherwise the last chunk of a response may wait for an acknowledgment.
        stream.set_nodelay(true).ok();
        let upstream = upstream.clone();
        let handler = Arc::clone(&handler);
        tokio::spawn(async move {
            let service = service_fn(|request| serve(&upstream, &*handler, request));
            let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            // An error means that one side has closed the connection.
            drop(connection.await);
        });
    }
}

async fn serve(upstream: &Client, handler: &Handler, request: Request<Incoming>) -> Answer {
    let (mut parts, body) = request.into_parts();
    parts.uri = Uri::from(parts.uri.path_and_query().context("no path")?.clone());
    parts.headers.remove(HOST);
    let body = Body::from(body.collect().await?.to_bytes());
    handler(upstream.clone(), Request::from_parts(parts, body)).await
}
