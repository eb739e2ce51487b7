//! An HTTP proxy through which Pods on real nodes reach package repositories. Their networks end at
//! the control plane, so the proxy listens there and forwards requests through the host's network.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::thread;

use anyhow::Context;
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::running::Cluster;
use crate::binaries::server_binary;
use crate::forwarder::enter_network_namespace;
use crate::nodes::GATEWAY;
use crate::supervisor::Process;

const PORT: u16 = 3128;

type Upstream = Client<HttpConnector, Incoming>;

impl Cluster {
    /// Starts an HTTP proxy for Pods on real nodes, and returns its URL. Through it, Pods reach the
    /// package archives that this machine reaches. It does not support TLS.
    pub fn start_http_proxy(&self) -> anyhow::Result<String> {
        let namespace = self.network_namespace().context(
            "this cluster listens on loopback: build it with network_namespace() for a proxy",
        )?;
        let address = SocketAddr::from((GATEWAY, PORT)).to_string();
        let argv = [
            server_binary()?,
            "proxy".to_owned(),
            format!("--listen={address}"),
            format!("--network-namespace={namespace}"),
        ];
        self.spawn(Process::new("http-proxy", argv, ""))?;
        Ok(format!("http://{address}"))
    }
}

/// Serves requests to `listen` in the network namespace `/run/netns/NAME`, and passes them on in
/// the caller's. Returns only on failure.
pub fn serve(listen: SocketAddr, network_namespace: &str) -> io::Result<()> {
    // A socket stays in the network namespace in which it was created. So a short-lived thread
    // enters the namespace to bind the listener, and all other threads stay outside.
    let joined = thread::scope(|scope| {
        let bound = scope.spawn(|| {
            enter_network_namespace(network_namespace)?;
            TcpListener::bind(listen)
        });
        bound.join()
    });
    let listener = joined.map_err(|_| io::Error::other("the thread that binds has panicked"))??;
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(accept(listener))
}

async fn accept(listener: TcpListener) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let upstream: Upstream = Client::builder(TokioExecutor::new()).build_http();
    loop {
        let (connection, client) = listener.accept().await?;
        let upstream = upstream.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| pass(upstream.clone(), request));
            let served = http1::Builder::new()
                .serve_connection(TokioIo::new(connection), service)
                .await;
            if let Err(error) = served {
                eprintln!("{client}: {error}");
            }
        });
    }
}

async fn pass(
    upstream: Upstream,
    request: Request<Incoming>,
) -> Result<Response<Either<Incoming, Full<Bytes>>>, Infallible> {
    let what = format!("{} {}", request.method(), request.uri());
    let answer = match upstream.request(request).await {
        Ok(answer) => answer.map(Either::Left),
        Err(error) => {
            let message = format!("{what}: {:#}", anyhow::Error::from(error));
            let mut answer = Response::new(Either::Right(Full::new(Bytes::from(message))));
            *answer.status_mut() = StatusCode::BAD_GATEWAY;
            answer
        }
    };
    eprintln!("{what} {}", answer.status());
    Ok(answer)
}
