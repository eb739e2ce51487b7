//! The admin server: /livez, /readyz and /metrics. It has no authentication, so it shows no
//! secrets and changes nothing.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use axum::Router;
use axum::body::Bytes;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse as _;
use axum::routing::get;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::{Instant, sleep, timeout};

use crate::metrics::Metrics;

const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";
/// How long scrapes share one response. During a flood of scrapes, the metrics are encoded once in
/// this time, and only the few responses younger than [`CONNECTION_TIMEOUT`] take memory.
const SCRAPE_CACHE_TTL: Duration = Duration::from_secs(2);
/// Maximum number of open connections.
const MAX_CONNECTIONS: usize = 128;
/// Maximum size of the request line and headers. Prometheus may send a token of a few KiB.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum lifetime of a connection, which serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed `accept`, for example when the process has no file descriptor left.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The conditions that /readyz still waits for, such as filled caches. Clones share the state.
///
/// Leadership is not one of the conditions. A standby has to be ready, or a rolling update would
/// never continue.
#[derive(Debug, Clone, Default)]
pub struct Readiness(Arc<Mutex<BTreeSet<&'static str>>>);

impl Readiness {
    /// Adds a condition to wait for. Call it before the first `await`, or /readyz is ready too
    /// early.
    pub fn wait_for(&self, name: &'static str) {
        self.0.lock().insert(name);
    }

    /// Marks a condition as met, so that /readyz no longer waits for it.
    pub fn reached(&self, name: &'static str) {
        self.0.lock().remove(name);
    }
}

/// The latest response of /metrics, and when it was encoded. Clones share it.
#[derive(Clone, Default)]
struct LatestScrape(Arc<Mutex<Option<(Instant, Bytes)>>>);

impl LatestScrape {
    fn get_or_encode(&self, metrics: &Metrics) -> Result<Bytes, std::fmt::Error> {
        let mut latest = self.0.lock();
        if let Some((_, text)) = latest
            .as_ref()
            .filter(|(at, _)| at.elapsed() < SCRAPE_CACHE_TTL)
        {
            return Ok(text.clone());
        }
        let text = Bytes::from(metrics.encode()?);
        *latest = Some((Instant::now(), text.clone()));
        Ok(text)
    }
}

/// Listens on the address. Port 0 means any free port.
pub(crate) fn listen(address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).map_err(|error| {
        anyhow!("failed to listen on the admin address {address}: {error}; set --admin-address")
    })
}

/// Serves until dropped.
pub(crate) async fn serve(
    listener: &TcpListener,
    readiness: Readiness,
    metrics: Metrics,
) -> anyhow::Result<()> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let ready = async move || {
        let missing: Vec<_> = readiness.0.lock().iter().copied().collect();
        if missing.is_empty() {
            return (StatusCode::OK, "ok\n".to_owned());
        }
        let text = format!("waiting for: {}\n", missing.join(", "));
        (StatusCode::SERVICE_UNAVAILABLE, text)
    };
    let latest = LatestScrape::default();
    let measured = async move || match latest.get_or_encode(&metrics) {
        Ok(text) => ([(header::CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    };
    let router = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(measured));
    match serve_router(listener, router, CONNECTION_TIMEOUT).await {}
}

/// Serves clients that cannot be trusted, until dropped. Each connection serves one request within
/// `deadline`.
pub async fn serve_router(
    listener: tokio::net::TcpListener,
    router: Router,
    deadline: Duration,
) -> Infallible {
    let mut connections: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        // Close the oldest connection instead of rejecting the new one. Otherwise idle connections
        // would make the liveness probe fail, and the kubelet would restart the controller.
        if connections.len() >= MAX_CONNECTIONS
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        let response = respond(stream, router.clone(), deadline);
        connections.push_back(tokio::spawn(response).abort_handle());
        // Lets the new connection be served before a flood of others displaces it.
        yield_now().await;
    }
}

/// Serves one request and closes the connection.
async fn respond(stream: TcpStream, router: Router, deadline: Duration) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    // Errors are not logged, because any client could flood the log with them.
    drop(timeout(deadline, connection).await);
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const UNFINISHED: &str = "GET /livez HTTP/1.1\r\nhost: ";

    fn start() -> SocketAddr {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let metrics = Metrics::new("test", "1");
        tokio::spawn(async move { serve(&listener, Readiness::default(), metrics).await });
        address
    }

    async fn send(address: SocketAddr, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    /// Returns what the server sends until it closes or resets the connection.
    async fn response(mut stream: TcpStream, limit: Duration) -> String {
        let mut text = String::new();
        drop(
            timeout(limit, stream.read_to_string(&mut text))
                .await
                .unwrap(),
        );
        text
    }

    #[tokio::test]
    async fn probe_displaces_idle_connection() {
        let address = start();
        let mut idle = VecDeque::new();
        for _ in 0..MAX_CONNECTIONS {
            idle.push_back(send(address, UNFINISHED).await);
        }
        let probe = send(address, &format!("{UNFINISHED}x\r\n\r\n")).await;
        let soon = CONNECTION_TIMEOUT / 2;
        assert!(response(probe, soon).await.starts_with("HTTP/1.1 200"));
        assert_eq!(response(idle.pop_front().unwrap(), soon).await, "");
    }

    #[tokio::test]
    async fn long_header_is_rejected() {
        let request = format!("{UNFINISHED}{}", "x".repeat(2 * MAX_HEADER_BYTES));
        let stream = send(start(), &request).await;
        let text = response(stream, CONNECTION_TIMEOUT / 2).await;
        assert!(!text.starts_with("HTTP/1.1 200"), "{text}");
    }

    #[tokio::test]
    async fn idle_connection_times_out() {
        let address = start();
        let idle = send(address, UNFINISHED).await;
        // Once a later request is answered, the idle connection has been accepted.
        let later = send(address, &format!("{UNFINISHED}x\r\n\r\n")).await;
        response(later, CONNECTION_TIMEOUT).await;
        tokio::time::pause();
        tokio::time::advance(CONNECTION_TIMEOUT).await;
        tokio::time::resume();
        assert_eq!(response(idle, CONNECTION_TIMEOUT / 2).await, "");
    }
}
