//! Authenticated requests to a registry, each with a limit for its time and for its response. They
//! honor `HTTPS_PROXY`, `NO_PROXY` and the CA certificates of the system.
//!
//! The crate oci-client would replace little of this. It does not retry, limits no response, hides
//! whether a page of tags is the last, and rejects a token service on another origin, as GitLab has
//! one, unless the caller has read the challenge itself.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use http::{HeaderMap, Method, StatusCode, header};
use oci_spec::distribution::Reference;
use operator_runtime::names::truncate;
use operator_runtime::retry::{Retries, requested_delay};
use reqwest::{Certificate, Client, RequestBuilder, Response, Url};
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::MAX_ERROR_BYTES;
use super::login::Login;
use crate::cluster::connection::USER_AGENT;
use crate::files::read_text;
use crate::output::text::one_line;

/// Timeout of one request, including authentication and retries.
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

/// The error of a registry that does not implement an endpoint or a parameter.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unsupported(String);

/// A successful response.
pub(super) struct Content {
    /// After redirects.
    url: Url,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Content {
    /// Returns the target of the header `Link: <TARGET>; rel="next"`. A header that cannot be
    /// parsed is an error, because it may name a further page.
    pub(super) fn next_page(&self) -> anyhow::Result<Option<Url>> {
        const INVALID: &str = "the registry has sent an invalid Link header";
        for value in self.headers.get_all(header::LINK) {
            let value = String::from_utf8_lossy(value.as_bytes());
            for link in value.strip_prefix('<').context(INVALID)?.split('<') {
                let (target, parameters) = link.split_once('>').context(INVALID)?;
                let (_, relations) = parameters
                    .split([';', ','])
                    .filter_map(|parameter| parameter.split_once('='))
                    .find(|(name, _)| name.trim().eq_ignore_ascii_case("rel"))
                    .context(INVALID)?;
                let mut relations = relations.split([' ', '"']);
                if relations.any(|relation| relation.eq_ignore_ascii_case("next")) {
                    return self.url.join(target).map(Some).context(INVALID);
                }
            }
        }
        Ok(None)
    }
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

impl Grant {
    fn anonymous() -> Self {
        Self {
            login: Login::Unusable("the registry does not say how to log in".to_owned()),
            scheme: Scheme::Anonymous,
        }
    }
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

    /// Returns the URL of a path below the repository.
    pub(super) fn url(&self, repository: &Reference, path: &str) -> anyhow::Result<Url> {
        let path = format!("{}/{path}", repository.repository());
        Ok(self.root(repository)?.join(&path)?)
    }

    fn root(&self, repository: &Reference) -> anyhow::Result<Url> {
        let scheme = if self.has_tls { "https" } else { "http" };
        Ok(format!("{scheme}://{}/v2/", repository.resolve_registry()).parse()?)
    }

    /// Sends a request for the repository, and reads at most `max_bytes`. The error includes its
    /// remedy. Another server, to which a link or a redirect leads, gets no credentials, and its
    /// challenge is ignored.
    pub(super) async fn request(
        &self,
        method: Method,
        repository: &Reference,
        url: &Url,
        max_bytes: usize,
    ) -> anyhow::Result<Content> {
        let retries = Retries::within(REQUEST_TIMEOUT);
        let root = self.root(repository)?;
        let attempt = async |grant: &Grant| {
            let request = self.client.request(method.clone(), url.clone());
            let request = request.header(header::ACCEPT, ACCEPT);
            let request = match &grant.scheme {
                _ if url.origin() != root.origin() => request,
                Scheme::Anonymous => request,
                Scheme::Basic => with_password(request, &grant.login),
                Scheme::Bearer(token) => request.bearer_auth(token),
            };
            let response = send(request, retries).await?;
            let is_own = [url, response.url()].map(Url::origin) == [root.origin(), root.origin()];
            ensure!(
                is_own || response.status() != StatusCode::UNAUTHORIZED,
                "the registry refers to another server, which requires a login. Name that server \
                 in --registry."
            );
            Ok(response)
        };
        let request = async {
            let known = self.grants.borrow().get(repository.repository()).cloned();
            let is_first = known.is_none();
            let grant = known.unwrap_or_else(|| Rc::new(Grant::anonymous()));
            let response = attempt(&grant).await?;
            let has_challenge = response.headers().contains_key(header::WWW_AUTHENTICATE);
            let challenger = match response.status() {
                StatusCode::UNAUTHORIZED if has_challenge => response,
                // Some registries hide a private repository, and only `/v2/` has a challenge.
                status @ (StatusCode::UNAUTHORIZED
                | StatusCode::FORBIDDEN
                | StatusCode::NOT_FOUND)
                    if is_first || status == StatusCode::UNAUTHORIZED =>
                {
                    send(self.client.get(root.clone()), retries).await?
                }
                _ => return read(response, repository, &grant.login, max_bytes).await,
            };
            let grant = Rc::new(self.log_in(repository, &challenger, retries).await?);
            self.grants
                .borrow_mut()
                .insert(repository.repository().to_owned(), Rc::clone(&grant));
            read(attempt(&grant).await?, repository, &grant.login, max_bytes).await
        };
        timeout(REQUEST_TIMEOUT, Box::pin(request))
            .await
            .ok()
            .with_context(|| format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))?
    }

    /// Answers the challenge in a response.
    ///
    /// <https://distribution.github.io/distribution/spec/auth/token/>
    async fn log_in(
        &self,
        repository: &Reference,
        response: &Response,
        retries: Retries,
    ) -> anyhow::Result<Grant> {
        if !response.headers().contains_key(header::WWW_AUTHENTICATE) {
            return Ok(Grant::anonymous());
        }
        let login = Login::find(repository.resolve_registry());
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
            let scheme = Scheme::Basic;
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
        // Azure lists tags only with another action. For `/v2/`, GHCR names an example.
        let scopes = match parameter("scope") {
            Some(scopes) if response.url().path() != "/v2/" => scopes,
            _ => format!("repository:{}:pull", repository.repository()),
        };
        let scopes: Vec<_> = scopes.split(' ').map(|scope| ("scope", scope)).collect();
        let service = [("service", parameter("service"))];
        let request = self.client.get(realm).query(&scopes).query(&service);
        let response = send(with_password(request, &login), retries).await?;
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

/// Sends a request, and repeats it while the registry is busy.
async fn send(request: RequestBuilder, mut retries: Retries) -> anyhow::Result<Response> {
    loop {
        let sent = Instant::now();
        let attempt = request.try_clone();
        let attempt = attempt.context("the registry has sent an invalid token or URL")?;
        let response = attempt.send().await.map_err(explain_network)?;
        let delay = requested_delay(response.headers());
        if !retries.wait(sent, response.status(), delay).await {
            return Ok(response);
        }
    }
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
    let (url, headers) = (response.url().clone(), response.headers().clone());
    if status == StatusCode::OK {
        let body = read_body(response, max_bytes).await?;
        return Ok(Content { url, headers, body });
    }
    let body = read_body(response, MAX_MESSAGE_BYTES).await;
    let text = one_line(&String::from_utf8_lossy(&body.unwrap_or_default()));
    let cause = format!("{status} {}", truncate(text.trim(), MAX_ERROR_BYTES));
    let cause = cause.trim_end().trim_end_matches('.');
    let message = format!("{cause}. Check --registry.");
    let rejection = login.explain_rejection(repository.resolve_registry());
    Err(match (status.as_u16(), requested_delay(&headers)) {
        (401, _) => Refusal::Denied(rejection).into(),
        (403, _) => Refusal::Denied(format!("{message} Otherwise, {rejection}")).into(),
        (404, _) => Refusal::NotFound(message).into(),
        (400 | 405 | 406 | 501, _) => Unsupported(message).into(),
        (429 | 500.., Some(delay)) => anyhow!("{cause}. Try again in {} s.", delay.as_secs()),
        (429 | 500.., None) => anyhow!("{cause}. Try again later."),
        _ => anyhow!(message),
    })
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
