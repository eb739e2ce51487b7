//! A read-only container registry (OCI distribution specification) over a [`Store`]. It acts as all
//! registries: containerd sends the host of the image as the query `ns`.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;

use super::store::Store;

/// Serves the store in `directory` on `listen` until the process exits.
pub fn serve(listen: SocketAddr, directory: &Path) -> anyhow::Result<()> {
    let store = Store::open(directory)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(accept(listen, store))?;
    Ok(())
}

async fn accept(listen: SocketAddr, store: Store) -> io::Result<()> {
    let listener = tokio::net::TcpListener::bind(listen).await?;
    loop {
        let (connection, client) = listener.accept().await?;
        let store = store.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request: Request<Incoming>| {
                let response = respond(&store, &RequestParts::from_request(&request));
                eprintln!(
                    "{client} {} {} {}",
                    request.method(),
                    request.uri(),
                    response.status()
                );
                async move { Ok::<_, std::convert::Infallible>(response) }
            });
            let served = http1::Builder::new()
                .serve_connection(TokioIo::new(connection), service)
                .await;
            if let Err(error) = served {
                eprintln!("{client}: {error}");
            }
        });
    }
}

/// The parts of a request that determine its response.
struct RequestParts<'a> {
    method: &'a Method,
    path: &'a str,
    /// The registry that the client wants to reach.
    host: &'a str,
    authorization: Option<&'a str>,
}

impl<'a> RequestParts<'a> {
    fn from_request<B>(request: &'a Request<B>) -> Self {
        let header = |name| {
            request
                .headers()
                .get(name)
                .and_then(|value: &hyper::header::HeaderValue| value.to_str().ok())
        };
        let namespace = request
            .uri()
            .query()
            .into_iter()
            .flat_map(|query| query.split('&'))
            .find_map(|pair| pair.strip_prefix("ns="));
        Self {
            method: request.method(),
            path: request.uri().path(),
            host: namespace
                .or_else(|| header(hyper::header::HOST))
                .unwrap_or_default(),
            authorization: header(AUTHORIZATION),
        }
    }
}

fn respond(store: &Store, request: &RequestParts<'_>) -> Response<Full<Bytes>> {
    if !matches!(*request.method, Method::GET | Method::HEAD) {
        return failure(
            StatusCode::METHOD_NOT_ALLOWED,
            "UNSUPPORTED",
            "this registry is read-only",
        );
    }
    if !is_authorized(store, request) {
        let mut response = failure(
            StatusCode::UNAUTHORIZED,
            "UNAUTHORIZED",
            "authentication required",
        );
        response.headers_mut().insert(
            WWW_AUTHENTICATE,
            hyper::header::HeaderValue::from_static("Basic realm=\"e2e\""),
        );
        return response;
    }
    let Some(path) = request.path.strip_prefix("/v2/") else {
        return failure(StatusCode::NOT_FOUND, "UNSUPPORTED", "only /v2/ is served");
    };
    if path.is_empty() {
        return content(request.method, "application/json", b"{}".to_vec());
    }
    if let Some(repository) = path.strip_suffix("/tags/list") {
        let Some(tags) = store.tags(request.host, repository) else {
            return failure(StatusCode::NOT_FOUND, "NAME_UNKNOWN", "repository unknown");
        };
        let list = json!({"name": repository, "tags": tags}).to_string();
        return content(request.method, "application/json", list.into_bytes());
    }
    if let Some((repository, reference)) = path.rsplit_once("/manifests/") {
        let digest = if reference.starts_with("sha256:") {
            Some(reference.to_owned())
        } else {
            // In a query, the colon before a port is escaped.
            store.resolve(&request.host.replace("%3A", ":"), repository, reference)
        };
        let Some((digest, manifest)) =
            digest.and_then(|digest| Some((digest.clone(), store.blob(&digest)?)))
        else {
            return failure(
                StatusCode::NOT_FOUND,
                "MANIFEST_UNKNOWN",
                "manifest unknown",
            );
        };
        let mut response = content(request.method, oci_image::MANIFEST_TYPE, manifest);
        if let Ok(value) = digest.try_into() {
            response
                .headers_mut()
                .insert("docker-content-digest", value);
        }
        return response;
    }
    match path
        .rsplit_once("/blobs/")
        .and_then(|(_, digest)| store.blob(digest))
    {
        Some(blob) => content(request.method, "application/octet-stream", blob),
        None => failure(StatusCode::NOT_FOUND, "BLOB_UNKNOWN", "blob unknown"),
    }
}

fn is_authorized(store: &Store, request: &RequestParts<'_>) -> bool {
    store
        .password(request.host)
        .is_none_or(|expected| request.authorization == Some(&format!("Basic {expected}")))
}

fn content(method: &Method, kind: &'static str, body: Vec<u8>) -> Response<Full<Bytes>> {
    let length = body.len();
    let body = if method == Method::HEAD {
        Bytes::new()
    } else {
        Bytes::from(body)
    };
    let mut response = Response::new(Full::new(body));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(kind));
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    response
}

fn failure(status: StatusCode, code: &str, message: &str) -> Response<Full<Bytes>> {
    let body = json!({ "errors": [{ "code": code, "message": message }] }).to_string();
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(
        CONTENT_TYPE,
        hyper::header::HeaderValue::from_static("application/json"),
    );
    response
}
