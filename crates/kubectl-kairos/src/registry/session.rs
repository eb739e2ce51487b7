//! Authenticated requests to a registry, each with a limit for its time and for its response. They
//! honor `HTTPS_PROXY`, `NO_PROXY` and the CA certificates of the system.
//!
//! The crate oci-client does not fit, because it reads responses of any size into memory, and sends
//! the password to any token service.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use http::{Method, StatusCode, header};
use oci_spec::distribution::Reference;
use operator_runtime::names::truncate;
use reqwest::{Certificate, Client, RequestBuilder, Response, Url};
use serde::Deserialize;
use tokio::time::timeout;

use super::MAX_ERROR_BYTES;
use super::login::Login;
use crate::cluster::connection::USER_AGENT;
use crate::files::read_text;
use crate::output::text::one_line;

/// Timeout of one request, including authentication.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a token or an error.
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// The types of manifests and indexes. A registry hides those that a client does not accept.
const ACCEPT: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json, application/json";

/// The error of a registry that works, but does not give what was asked for. Contains the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Denied(String),
}

/// A successful response.
pub(super) struct Content {
    /// The header `Docker-Content-Digest`.
    pub digest: Option<String>,
    pub body: Vec<u8>,
}

pub(super) struct Session {
    client: Client,
    has_tls: bool,
    /// By repository, because a token is valid for only one.
    grants: RefCell<BTreeMap<String, Rc<Grant>>>,
}

/// How requests for a repository are authenticated.
struct Grant {
    login: Login,
    scheme: Scheme,
}

enum Scheme {
    Anonymous,
    Basic,
    Bearer(String),
}

#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

impl Session {
    /// `ca_file` has PEM certificates to trust in addition to those of the system.
    pub(super) fn new(has_tls: bool, ca_file: Option<&Path>) -> anyhow::Result<Self> {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum algorithms, but kube uses it too, and aws-lc would \
                      add a large C library"
        )]
        let provider = rustls::crypto::ring::default_provider();
        // Fails only if a provider is already installed.
        provider.install_default().ok();
        let mut builder = Client::builder().user_agent(USER_AGENT);
        if let Some(path) = ca_file {
            let certificates = Certificate::from_pem_bundle(read_text(path)?.as_bytes())
                .ok()
                .filter(|certificates| !certificates.is_empty())
                .with_context(|| format!("{} has no PEM certificate", path.display()))?;
            builder = builder.tls_certs_merge(certificates);
        }
        let client = builder.build().with_context(|| match ca_file {
            Some(path) => format!("failed to use the certificates in {}", path.display()),
            None => "failed to create a registry client".to_owned(),
        })?;
        Ok(Self {
            client,
            has_tls,
            grants: RefCell::default(),
        })
    }

    /// Requests a path below the repository, and reads at most `max_bytes`. The error includes its
    /// remedy.
    pub(super) async fn request(
        &self,
        method: Method,
        repository: &Reference,
        path: &str,
        max_bytes: usize,
    ) -> anyhow::Result<Content> {
        let url = self.url(repository, &format!("{}/{path}", repository.repository()));
        let send = async |grant: &Grant| {
            let request = self.client.request(method.clone(), &url);
            let request = request.header(header::ACCEPT, ACCEPT);
            send(match &grant.scheme {
                Scheme::Anonymous => request,
                Scheme::Basic => with_password(request, &grant.login),
                Scheme::Bearer(token) => request.bearer_auth(token),
            })
            .await
        };
        let request = async {
            let known = self.grants.borrow().get(repository.repository()).cloned();
            if let Some(grant) = known {
                let response = send(&grant).await?;
                // Otherwise, the token may have expired.
                if response.status() != StatusCode::UNAUTHORIZED {
                    return read(response, repository, &grant.login, max_bytes).await;
                }
            }
            let grant = Rc::new(self.log_in(repository).await?);
            self.grants
                .borrow_mut()
                .insert(repository.repository().to_owned(), Rc::clone(&grant));
            read(send(&grant).await?, repository, &grant.login, max_bytes).await
        };
        timeout(REQUEST_TIMEOUT, Box::pin(request))
            .await
            .ok()
            .with_context(|| format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))?
    }

    fn url(&self, repository: &Reference, path: &str) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        format!("{scheme}://{}/v2/{path}", repository.resolve_registry())
    }

    /// <https://distribution.github.io/distribution/spec/auth/token/>
    async fn log_in(&self, repository: &Reference) -> anyhow::Result<Grant> {
        let login = Login::find(repository.resolve_registry());
        let response = send(self.client.get(self.url(repository, ""))).await?;
        let challenges: Vec<_> = response
            .headers()
            .get_all(header::WWW_AUTHENTICATE)
            .iter()
            .filter_map(|value| http_auth::parse_challenges(value.to_str().ok()?).ok())
            .flatten()
            .collect();
        let bearer = challenges
            .iter()
            .find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"));
        let parameter = |wanted: &str| {
            let (_, value) = bearer?
                .params
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
            Some(value.to_unescaped())
        };
        let Some(realm) = parameter("realm") else {
            let scheme = if response.headers().contains_key(header::WWW_AUTHENTICATE) {
                Scheme::Basic
            } else {
                Scheme::Anonymous
            };
            return Ok(Grant { login, scheme });
        };
        let realm = Url::parse(&realm).context("the registry names an invalid token service")?;
        // After a redirect to plain HTTP, anyone on the network could have named the service.
        let is_encrypted = [&realm, response.url()].map(Url::scheme) == ["https"; 2];
        ensure!(
            is_encrypted || !self.has_tls || !matches!(login, Login::Password { .. }),
            "the registry's token service has no TLS, so your password was not sent. Ask the \
             registry's administrator to name the service with https://."
        );
        let scope = format!("repository:{}:pull", repository.repository());
        let request = self
            .client
            .get(realm)
            .query(&[("scope", Some(scope)), ("service", parameter("service"))]);
        let response = send(with_password(request, &login)).await?;
        // A missing token service must not count as a missing tag, which would withdraw a release.
        ensure!(
            response.status() != StatusCode::NOT_FOUND,
            "the registry names a token service that does not exist"
        );
        let content = read(response, repository, &login, MAX_MESSAGE_BYTES).await?;
        // The parser's error could quote the token.
        let token = serde_json::from_slice::<TokenResponse>(&content.body)
            .ok()
            .and_then(|response| response.token.or(response.access_token))
            .context("the registry's token service has sent no token")?;
        let scheme = Scheme::Bearer(token);
        Ok(Grant { login, scheme })
    }
}

fn with_password(request: RequestBuilder, login: &Login) -> RequestBuilder {
    match login {
        Login::Password { user, password } => request.basic_auth(user, Some(password)),
        Login::Missing | Login::Unusable(_) => request,
    }
}

async fn send(request: RequestBuilder) -> anyhow::Result<Response> {
    request.send().await.map_err(explain_network)
}

fn explain_network(error: reqwest::Error) -> anyhow::Error {
    // The URL of a redirect may contain a credential.
    anyhow!(
        "{:#}. Use --registry for a mirror, --ca-file for a private CA, or HTTPS_PROXY for a \
         proxy.",
        anyhow::Error::new(error.without_url())
    )
}

/// Returns the content of a response, or its error with the remedy.
async fn read(
    response: Response,
    repository: &Reference,
    login: &Login,
    max_bytes: usize,
) -> anyhow::Result<Content> {
    let status = response.status();
    if status == StatusCode::OK {
        let digest = response
            .headers()
            .get("docker-content-digest")
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let body = read_body(response, max_bytes).await?;
        return Ok(Content { digest, body });
    }
    let body = read_body(response, MAX_MESSAGE_BYTES).await;
    let text = one_line(&String::from_utf8_lossy(&body.unwrap_or_default()));
    let cause = format!("{status} {}", truncate(text.trim(), MAX_ERROR_BYTES));
    let message = format!("{}. Check --registry.", cause.trim_end());
    match status {
        StatusCode::UNAUTHORIZED => bail!(Refusal::Denied(
            login.explain_rejection(repository.resolve_registry())
        )),
        StatusCode::FORBIDDEN => bail!(Refusal::Denied(message)),
        StatusCode::NOT_FOUND => bail!(Refusal::NotFound(message)),
        _ => bail!(message),
    }
}

async fn read_body(mut response: Response, max_bytes: usize) -> anyhow::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(explain_network)? {
        if body.len() + chunk.len() > max_bytes {
            let limit = match max_bytes >> 20 {
                0 => format!("{} KiB", max_bytes >> 10),
                mebibytes => format!("{mebibytes} MiB"),
            };
            bail!("the registry's response is larger than {limit}");
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}
