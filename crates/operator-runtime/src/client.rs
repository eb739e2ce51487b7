//! Clients of the API server with timeouts, with and without retries.
//!
//! kube's own retries know no deadline, and repeat a write that may have been carried out. kube
//! also drops the header `Retry-After`, and takes any JSON of a gateway for a `Status`.

use anyhow::anyhow;
use http::{Method, Request, Response, StatusCode};
use kube::client::{AuthError, Body};
use kube::config::Kubeconfig;
use kube::core::Status;
use kube::core::response::StatusDetails;
use kube::{Client, Config};
use std::env;
use std::error::Error as _;
use std::fmt::Display;
use std::iter::successors;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use strum::{IntoStaticStr, VariantNames};
use tokio::time::Instant;

use crate::retry::{Retries, requested_delay};

/// Read timeout of a connection with a request in flight. Watches get a bookmark about every
/// minute, so after two silent minutes the connection is dead.
const READ_TIMEOUT: Duration = Duration::from_mins(2);
/// Upper bound of the delay that the API server or an admission webhook can request.
const MAX_RETRY_AFTER: Duration = Duration::from_mins(5);

tokio::task_local! {
    /// The retries that the enclosing [`deadline`] leaves time for.
    static RETRIES: Retries;
}

/// Two handles of one client, with and without retries.
#[derive(Clone)]
pub struct Clients {
    /// Within a [`deadline`], repeats a read that finds the server busy, and a write that the
    /// server has not started.
    pub api: Client,
    /// Sends each request only once. For evictions, which a PDB denies with 429, and for Lease
    /// renewals and watches, which repeat by themselves.
    pub without_retry: Client,
}

impl Clients {
    /// Returns clients for the given kubeconfig file, else for KUBECONFIG, ~/.kube/config or the
    /// Pod's service account. Reads files, sends nothing.
    ///
    /// # Errors
    ///
    /// Fails if there is no usable kubeconfig or service account, or like [`Self::from_config`].
    pub async fn new(kubeconfig: Option<&Path>) -> anyhow::Result<Self> {
        let mut config = configuration(kubeconfig).await.map_err(|error| {
            anyhow!(
                "failed to find the API server: {error}; set --kubeconfig or KUBECONFIG, or run \
                 in a Pod with a service account"
            )
        })?;
        // A proxy in a Pod's environment is meant for the internet, and may not reach the cluster.
        ignore_proxy_of_environment(&mut config);
        // A build that includes the plugin has kube's feature `gzip`. It decodes only the first
        // member of a stream, and Kubernetes 1.37 compresses each event of a watch separately.
        config.disable_compression = true;
        Self::from_config(config)
    }

    /// Returns clients for a configuration.
    ///
    /// # Errors
    ///
    /// Fails if a certificate, a key or a token is invalid, or if the proxy is not supported.
    pub fn from_config(mut config: Config) -> anyhow::Result<Self> {
        config.read_timeout = Some(READ_TIMEOUT);
        config.reset_reader_on_write = true;
        config.default_retry = false;
        // Only one, because kube runs the credential plugin three times for each.
        let client = Client::try_from(config)
            .map_err(|error| anyhow!("failed to make an API client: {}", describe(&error)))?;
        let handle = |retries: fn() -> Option<Retries>| {
            let inner = client.clone();
            let service = tower::service_fn(move |request| send(inner.clone(), request, retries));
            Client::new(service, client.default_namespace())
        };
        Ok(Self {
            api: handle(|| RETRIES.try_with(Retries::clone).ok()),
            without_retry: handle(|| None),
        })
    }
}

/// Sends a request, and returns any response but a success as an error. `retries` is a function,
/// because only the future of this one runs in the task of the caller.
async fn send(
    client: Client,
    request: Request<Body>,
    retries: fn() -> Option<Retries>,
) -> kube::Result<Response<Body>> {
    let mut retries = retries();
    let (head, body) = request.into_parts();
    let body = body.collect_bytes().await?;
    loop {
        let sent = Instant::now();
        let request = Request::from_parts(head.clone(), body.clone().into());
        let response = client.send(request).await?;
        let code = response.status();
        if code.is_success() {
            return Ok(response);
        }
        let status = read_status(response).await;
        let delay = retry_after(&status);
        let is_repeatable = match code {
            StatusCode::TOO_MANY_REQUESTS => true,
            // If a gateway has passed the request on after all, a second POST makes a duplicate.
            StatusCode::SERVICE_UNAVAILABLE if delay.is_some() => head.method != Method::POST,
            _ => head.method.is_safe(),
        };
        if is_repeatable
            && let Some(retries) = &mut retries
            && retries.wait(sent, code, delay).await
        {
            continue;
        }
        return Err(kube::Error::Api(status.boxed()));
    }
}

/// Returns the error in a response, with the code and the delay of its head. Gateways, and the API
/// server's own flow control, send other bodies than a `Status`.
async fn read_status(response: Response<Body>) -> Status {
    let (head, body) = response.into_parts();
    let body = body.collect_bytes().await.unwrap_or_default();
    let mut status = match serde_json::from_slice::<Status>(&body) {
        Ok(status) if status.code == head.status.as_u16() => status,
        _ => {
            let reason = head.status.canonical_reason().unwrap_or_default();
            Status::failure(String::from_utf8_lossy(&body).trim(), reason)
                .with_code(head.status.as_u16())
        }
    };
    if let Some(delay) = requested_delay(&head.headers) {
        let details = status.details.get_or_insert_with(|| StatusDetails {
            name: String::new(),
            group: String::new(),
            kind: String::new(),
            uid: String::new(),
            causes: Vec::new(),
            retry_after_seconds: 0,
        });
        details.retry_after_seconds = delay.as_secs().try_into().unwrap_or(u32::MAX);
    }
    status
}

/// Returns the configuration from this kubeconfig file, else from the files and accounts that
/// kubectl would use.
async fn configuration(path: Option<&Path>) -> anyhow::Result<Config> {
    Ok(match path {
        Some(path) => Config::try_from(Kubeconfig::read_from(path)?)?,
        None => Config::infer().await?,
    })
}

/// Removes a proxy that the configuration may have from `HTTPS_PROXY`, and not from its kubeconfig.
pub fn ignore_proxy_of_environment(config: &mut Config) {
    let proxies = ["HTTPS_PROXY", "https_proxy"].map(|name| env::var(name).ok()?.parse().ok());
    config
        .proxy_url
        .take_if(|proxy| proxies.contains(&Some(proxy.clone())));
}

/// Errors of a request to the API server. Their text names the request. The category is a metric
/// label and never contains user data.
#[derive(Clone, Debug, thiserror::Error, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum ApiError {
    /// There was no answer in time. A write may or may not have happened.
    #[error("failed to {what}: no answer from the API server within {} s", .limit.as_secs_f32())]
    TimedOut {
        /// The request, as a verb with its object: `create job default/a`.
        what: String,
        /// The deadline that has passed.
        limit: Duration,
    },
    /// The API server answered with an error, or the connection failed.
    #[error("failed to {what}: {}", describe(.source))]
    Failed {
        /// The request, as a verb with its object.
        what: String,
        /// The error of the client.
        source: Arc<kube::Error>,
    },
    /// This process no longer holds the Lease.
    #[error("failed to {what}: this replica is no longer the leader")]
    NotLeader {
        /// The write that was not made.
        what: String,
    },
}

/// What the HTTP status code of an error from the API server means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is malformed, or a webhook has denied it.
    BadRequest,
    /// The credentials are missing or have expired.
    Unauthorized,
    /// RBAC, a quota or an admission plugin forbids the request.
    Forbidden,
    /// The object, its namespace or its kind does not exist.
    NotFound,
    /// The name is taken, or the object has changed.
    Conflict,
    /// The schema or an admission policy rejects the object.
    Unprocessable,
    /// The client is throttled, or an eviction is not allowed now.
    TooManyRequests,
    /// The API server has failed, or could not call a webhook.
    Internal,
    /// The API server or a proxy in front of it is down, or has timed out.
    Unavailable,
    /// Any other code.
    Other,
}

impl ErrorKind {
    /// Classifies a response.
    pub fn from_status(status: &Status) -> Self {
        match status.code {
            400 => Self::BadRequest,
            401 => Self::Unauthorized,
            403 => Self::Forbidden,
            404 => Self::NotFound,
            409 => Self::Conflict,
            422 => Self::Unprocessable,
            429 => Self::TooManyRequests,
            500 => Self::Internal,
            501.. => Self::Unavailable,
            _ => Self::Other,
        }
    }
}

/// The metric label of each variant of [`ApiError`].
pub const CATEGORIES: &[&str] = ApiError::VARIANTS;

impl ApiError {
    /// Returns the retry delay that the API server requested, capped at five minutes.
    pub fn retry_after(&self) -> Option<Duration> {
        retry_after(self.status()?)
    }

    /// Returns the error that the API server answered, if it answered.
    pub fn status(&self) -> Option<&Status> {
        let Self::Failed { source, .. } = self else {
            return None;
        };
        match &**source {
            kube::Error::Api(status) => Some(status),
            _ => None,
        }
    }

    /// Returns the kind of error and its message, if the API server answered with one.
    pub fn rejection(&self) -> Option<(ErrorKind, &str)> {
        let status = self.status()?;
        Some((ErrorKind::from_status(status), status.message.as_str()))
    }

    /// Returns `true` if the API server answered with this kind of error.
    pub fn is(&self, kind: ErrorKind) -> bool {
        self.status().map(ErrorKind::from_status) == Some(kind)
    }

    /// Returns `true` if RBAC, admission or validation has denied the request.
    pub fn is_denied(&self) -> bool {
        self.is(ErrorKind::BadRequest)
            || self.is(ErrorKind::Forbidden)
            || self.is(ErrorKind::Unprocessable)
    }

    /// Returns `true` if the object was changed or deleted since it was read.
    pub fn is_stale(&self) -> bool {
        self.is(ErrorKind::NotFound) || self.is(ErrorKind::Conflict)
    }

    /// Returns `true` if the API server found the object itself invalid, so that only an edit
    /// helps. A denial by a webhook or a policy does not count, because the object may be allowed
    /// later.
    pub fn is_invalid(&self) -> bool {
        self.status().is_some_and(|status| {
            let has_policy_cause = status
                .details
                .iter()
                .flat_map(|details| &details.causes)
                .any(|cause| cause.reason.is_empty());
            // A denial by a policy has a cause without a reason, and most webhooks deny with 400
            // and no reason. Source: `pkg/admission/plugin/policy/validating/dispatcher.go` in
            // k8s.io/apiserver.
            matches!(status.reason.as_str(), "BadRequest" | "Invalid") && !has_policy_cause
        })
    }
}

pub(crate) fn retry_after(status: &Status) -> Option<Duration> {
    let seconds = status.details.as_ref()?.retry_after_seconds;
    (seconds > 0).then(|| Duration::from_secs(seconds.into()).min(MAX_RETRY_AFTER))
}

/// Awaits an API call for at most `limit`. `what` completes "failed to …" in the error: a verb with
/// its object, such as `create job default/a`.
///
/// # Errors
///
/// Returns [`ApiError::TimedOut`] after `limit`, and the call's own error as [`ApiError::Failed`].
pub async fn deadline<T>(
    limit: Duration,
    what: impl Display,
    call: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, ApiError> {
    let call = RETRIES.scope(Retries::within(limit), call);
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(source)) => Err(ApiError::Failed {
            what: what.to_string(),
            source: Arc::new(source),
        }),
        Err(_) => Err(ApiError::TimedOut {
            what: what.to_string(),
            limit,
        }),
    }
}

/// Returns an API error as a short text: message and code of the answer, or the causes of a failed
/// connection.
pub fn describe(error: &kube::Error) -> String {
    // The text of these errors quotes what the plugin has printed, which may be a token.
    match successors(error.source(), |error| (*error).source())
        .find_map(|cause| cause.downcast_ref::<AuthError>())
    {
        Some(AuthError::AuthExecRun { cmd, out }) => {
            let stderr = crate::names::truncate(String::from_utf8_lossy(&out.stderr).trim(), 512);
            let text = format!(
                "the credential plugin {cmd} failed ({}) {stderr}",
                out.status
            );
            return text.trim_end().to_owned();
        }
        Some(AuthError::AuthExecParse(_)) => {
            return "the credential plugin has printed no valid ExecCredential".to_owned();
        }
        _ => {}
    }
    let text = match error {
        kube::Error::Api(status) => {
            format!("{} ({} {})", status.message, status.code, status.reason)
        }
        // The text of these errors quotes the URL, which may contain a password.
        kube::Error::ProxyProtocolUnsupported { .. } => {
            "the URL of the proxy has to start with http://, https:// or socks5://".to_owned()
        }
        kube::Error::ProxyProtocolDisabled { .. } => "this program supports no proxy".to_owned(),
        // The text of this error may quote the response body.
        kube::Error::SerdeError(_) => "the response has an unexpected format".to_owned(),
        other => {
            let mut text = other.to_string();
            for cause in successors(other.source(), |error| (*error).source()) {
                let cause = cause.to_string();
                // Many errors already contain the text of their source.
                if !text.contains(&cause) {
                    text = format!("{text}: {cause}");
                }
            }
            text
        }
    };
    crate::names::truncate(text.trim_start(), 1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fake_apiserver::socket::{self, serve};
    use std::sync::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const VERSION: &str = r#"{"major":"1","minor":"36","gitVersion":"v1.36.0","gitCommit":"","gitTreeState":"","buildDate":"","goVersion":"","compiler":"","platform":""}"#;
    const SLOW_DOWN: &str = r#"{"kind":"Status","apiVersion":"v1","code":429,"reason":"TooManyRequests","message":"slow down"}"#;

    /// Starts an HTTP server that answers the first requests with 429. Returns clients for it and
    /// the log of its requests.
    async fn throttling_server() -> (Clients, Arc<Mutex<Vec<String>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut buffer = [0; 4096];
                let length = stream.read(&mut buffer).await.unwrap();
                let request = String::from_utf8_lossy(&buffer[..length]).into_owned();
                log.lock().unwrap().push(request);
                let (status, body) = if log.lock().unwrap().len() < 3 {
                    ("429 Too Many Requests", SLOW_DOWN)
                } else {
                    ("200 OK", VERSION)
                };
                let answer = format!(
                    "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: \
                     {}\r\nconnection: close\r\n\r\n{body}",
                    body.len()
                );
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        let config = Config::new(format!("http://{address}").parse().unwrap());
        let clients = Clients::from_config(config);
        (clients.unwrap(), seen)
    }

    #[tokio::test]
    async fn only_retrying_client_repeats_throttled_request() {
        let (clients, seen) = throttling_server().await;
        let limit = Duration::from_secs(20);
        let once = deadline(limit, "ask", clients.without_retry.apiserver_version()).await;
        let rejected = "failed to ask: slow down (429 TooManyRequests)";
        assert_eq!(once.unwrap_err().to_string(), rejected);
        assert_eq!(seen.lock().unwrap().len(), 1);
        let repeated = deadline(limit, "ask", clients.api.apiserver_version()).await;
        assert_eq!(repeated.unwrap().git_version, "v1.36.0");
        assert_eq!(seen.lock().unwrap().len(), 3);
    }

    #[tokio::test]
    async fn error_has_code_and_delay_of_response() {
        for body in [SLOW_DOWN, "slow down", r#"{"error": "slow down"}"#] {
            let head = "429 -\r\nretry-after: 60";
            let address = serve(move |_, _| socket::Response::Whole(head.into(), body.into()));
            let config = Config::new(format!("http://{}", address.await).parse().unwrap());
            let clients = Clients::from_config(config).unwrap();
            for client in [clients.api, clients.without_retry] {
                let call = deadline(Duration::from_secs(30), "ask", client.apiserver_version());
                let error = call.await.unwrap_err();
                assert!(error.is(ErrorKind::TooManyRequests), "{error}");
                assert!(error.to_string().contains("slow down"), "{error}");
                assert_eq!(error.retry_after(), Some(Duration::from_mins(1)));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_error_names_request() {
        let call = std::future::pending::<Result<(), kube::Error>>();
        let error = deadline(Duration::from_secs(30), "create job team/first", call)
            .await
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "failed to create job team/first: no answer from the API server within 30 s"
        );
        assert!(error.status().is_none());
    }

    #[tokio::test]
    async fn controllers_accept_no_compression() {
        let address = serve(|_, request| {
            let is_plain = !request.contains("gzip");
            socket::Response::ok(if is_plain { VERSION } else { "" })
        });
        let kubeconfig = serde_json::json!({
            "current-context": "a",
            "clusters": [{"name": "a", "cluster": {"server": format!("http://{}", address.await)}}],
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, kubeconfig.to_string()).unwrap();
        let clients = Clients::new(Some(file.path())).await.unwrap();
        clients.without_retry.apiserver_version().await.unwrap();
    }

    #[tokio::test]
    async fn missing_kubeconfig_is_named() {
        let clients = Clients::new(Some(Path::new("/does/not/exist"))).await;
        let error = clients.err().unwrap().to_string();
        assert!(
            error.starts_with("failed to find the API server: ")
                && error.contains("/does/not/exist"),
            "{error}"
        );
    }
}
