//! Lists and resolves tags, with the credentials of `docker login` or `podman login`. The
//! client honors `HTTPS_PROXY`, `NO_PROXY` and the CA certificates of the system.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use docker_credential::{
    CredentialRetrievalError, DockerCredential, get_credential, get_podman_credential,
};
use oci_client::client::{Certificate, CertificateEncoding, ClientConfig, ClientProtocol};
use oci_client::errors::{OciDistributionError, OciErrorCode};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference};
use operator_runtime::names::truncate;
use tokio::time::timeout;

use crate::output::text::one_line;
use crate::request::tags::PUBLISHER;

/// Timeout of one request, including authentication.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of tags to request per page. Registries may return fewer; quay.io returns 100.
const PAGE_SIZE: usize = 1000;
/// Maximum number of pages for one repository.
const MAX_PAGES: usize = 1000;
/// Maximum length of an error, which may quote an HTML page.
const MAX_ERROR_BYTES: usize = 400;
/// What a credential helper prints if it has no entry for a registry. Source:
/// `credentials/error.go` in docker/docker-credential-helpers.
const HELPER_HAS_NO_ENTRY: &str = "credentials not found in native keychain";

/// A registry, with the path under which it has the Kairos repositories.
pub(crate) struct Registry {
    client: Client,
    /// Such as `quay.io/kairos`.
    prefix: String,
    is_publisher: bool,
}

impl Registry {
    /// `prefix` starts with `http://` for a registry without TLS. `ca_file` has PEM certificates to
    /// trust in addition to those of the system. Sends nothing.
    pub(crate) fn new(prefix: &str, ca_file: Option<&Path>) -> anyhow::Result<Self> {
        let (protocol, prefix) = match prefix.strip_prefix("http://") {
            Some(prefix) => (ClientProtocol::Http, prefix),
            None => (ClientProtocol::Https, prefix.trim_start_matches("https://")),
        };
        let mut config = ClientConfig {
            protocol,
            ..ClientConfig::default()
        };
        if let Some(path) = ca_file {
            let failed = || format!("failed to read {}", path.display());
            config.extra_root_certificates.push(Certificate {
                encoding: CertificateEncoding::Pem,
                data: fs::read(path).with_context(failed)?,
            });
        }
        // Fails only if a provider is already installed.
        #[expect(
            deprecated,
            reason = "ring has no post-quantum algorithms, but kube uses it too, and aws-lc would \
                      add a large C library"
        )]
        let provider = rustls::crypto::ring::default_provider();
        provider.install_default().ok();
        let prefix = prefix.trim_end_matches('/');
        Ok(Self {
            client: Client::try_from(config).context("failed to create a registry client")?,
            prefix: prefix.to_owned(),
            is_publisher: prefix == PUBLISHER,
        })
    }

    /// Returns the full name of a repository, such as `quay.io/kairos/hadron`.
    pub(crate) fn image(&self, repository: &str) -> String {
        format!("{}/{repository}", self.prefix)
    }

    /// Returns `true` if this is where Kairos publishes its images, and not a mirror.
    pub(crate) fn is_publisher(&self) -> bool {
        self.is_publisher
    }

    /// Returns all tags of a repository.
    pub(crate) async fn tags(&self, repository: &str) -> anyhow::Result<Vec<String>> {
        let image = self.image(repository);
        let failed = || format!("failed to list the tags of {image}");
        let reference: Reference = image.parse().with_context(failed)?;
        self.read_pages(&reference).await.with_context(failed)
    }

    /// Returns the current digest of a tag: that of its index, if it has several architectures.
    pub(crate) async fn digest(&self, repository: &str, tag: &str) -> anyhow::Result<String> {
        let image = format!("{}:{tag}", self.image(repository));
        let failed = || format!("failed to get the digest of {image}");
        let reference: Reference = image.parse().with_context(failed)?;
        let host = reference.resolve_registry();
        let login = Login::find(host);
        let auth = login.auth();
        let request = self.client.fetch_manifest_digest(&reference, &auth);
        send(Box::pin(request), host, &login)
            .await
            .with_context(failed)
    }

    /// Like [`Self::digest`], but returns `None` if the registry answers that it has no such tag.
    pub(crate) async fn find_digest(
        &self,
        repository: &str,
        tag: &str,
    ) -> anyhow::Result<Option<String>> {
        match self.digest(repository, tag).await {
            Err(error) if matches!(error.downcast_ref(), Some(Refusal::NotFound(_))) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn read_pages(&self, reference: &Reference) -> anyhow::Result<Vec<String>> {
        let host = reference.resolve_registry();
        let login = Login::find(host);
        let auth = login.auth();
        let mut tags = BTreeSet::new();
        let mut last = None::<String>;
        for _ in 0..MAX_PAGES {
            let request = self
                .client
                .list_tags(reference, &auth, Some(PAGE_SIZE), last.as_deref());
            let page = send(Box::pin(request), host, &login).await?.tags;
            let known = tags.len();
            last = page.last().cloned();
            tags.extend(page);
            // The last page is empty, or a repetition if the registry does not paginate.
            if tags.len() == known {
                return Ok(tags.into_iter().collect());
            }
        }
        bail!("there are more than {MAX_PAGES} pages")
    }
}

/// Awaits a request with a timeout, and adds the remedy to its error.
async fn send<T>(
    request: impl Future<Output = Result<T, OciDistributionError>>,
    host: &str,
    login: &Login,
) -> anyhow::Result<T> {
    timeout(REQUEST_TIMEOUT, request)
        .await
        .ok()
        .with_context(|| format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))?
        .map_err(|error| {
            let refusal = Refusal::classify(&error);
            let explained = explain(error, host, login);
            match refusal {
                Some(refusal) => refusal(explained.to_string()).into(),
                None => explained,
            }
        })
}

/// The error of a registry that works, but does not give what was asked for. Contains the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Denied(String),
}

impl Refusal {
    /// Returns the variant for an error, or `None` if the registry or the network has failed.
    fn classify(error: &OciDistributionError) -> Option<fn(String) -> Self> {
        use OciDistributionError as Error;
        use OciErrorCode as Code;
        match error {
            Error::ServerError { code: 404, .. } => Some(Self::NotFound),
            Error::ServerError { code: 403, .. }
            | Error::UnauthorizedError { .. }
            | Error::AuthenticationFailure(_) => Some(Self::Denied),
            Error::RegistryError { envelope, .. } => match envelope.errors.first()?.code {
                Code::ManifestUnknown | Code::NameUnknown | Code::NotFound => Some(Self::NotFound),
                Code::Denied | Code::Unauthorized => Some(Self::Denied),
                _ => None,
            },
            _ => None,
        }
    }
}

/// What `docker login` or `podman login` has stored for a registry.
enum Login {
    Password {
        user: String,
        password: String,
    },
    Missing,
    /// The cause and its remedy.
    Unusable(String),
}

impl Login {
    fn auth(&self) -> RegistryAuth {
        match self {
            Self::Password { user, password } => {
                RegistryAuth::Basic(user.clone(), password.clone())
            }
            // Try without credentials, which works for public repositories.
            Self::Missing | Self::Unusable(_) => RegistryAuth::Anonymous,
        }
    }

    fn find(host: &str) -> Self {
        let docker = Self::from_lookup(get_credential(host));
        if let Self::Password { .. } = docker {
            return docker;
        }
        match (docker, Self::from_lookup(get_podman_credential(host))) {
            (_, podman @ Self::Password { .. }) | (Self::Missing, podman) => podman,
            (docker, _) => docker,
        }
    }

    fn from_lookup(found: Result<DockerCredential, CredentialRetrievalError>) -> Self {
        use CredentialRetrievalError as Error;
        let cause = match found {
            Ok(DockerCredential::UsernamePassword(user, password)) => {
                return Self::Password { user, password };
            }
            // The library reports a missing file as a read error.
            Err(Error::NoCredentialConfigured | Error::ConfigNotFound | Error::ConfigReadError) => {
                return Self::Missing;
            }
            Err(Error::HelperFailure { stdout, .. }) if stdout.trim() == HELPER_HAS_NO_ENTRY => {
                return Self::Missing;
            }
            // oci-client cannot exchange an identity token for an access token.
            Ok(DockerCredential::IdentityToken(_)) => {
                "identity tokens are not supported. Log in with a password or an access token"
                    .to_owned()
            }
            Err(Error::HelperFailure {
                helper,
                stdout,
                stderr,
            }) => {
                let output = one_line(&format!("{stdout} {stderr}"));
                format!(
                    "{helper} failed: {}",
                    truncate(output.trim(), MAX_ERROR_BYTES)
                )
            }
            Err(Error::HelperCommunicationError) => {
                "the credential helper cannot be run. Check that it is in PATH".to_owned()
            }
            Err(error) => error.to_string(),
        };
        Self::Unusable(cause)
    }
}

/// Returns the error followed by its remedy.
fn explain(error: OciDistributionError, host: &str, login: &Login) -> anyhow::Error {
    let remedy = match (&error, login) {
        (OciDistributionError::UnauthorizedError { .. }, Login::Missing) => {
            return anyhow!("the registry requires a login. Run `docker login {host}`.");
        }
        (OciDistributionError::UnauthorizedError { .. }, Login::Unusable(cause)) => {
            return anyhow!("the registry requires a login, and yours cannot be used: {cause}");
        }
        (OciDistributionError::UnauthorizedError { .. }, Login::Password { .. }) => {
            return anyhow!("the registry rejected your credentials. Run `docker login {host}`.");
        }
        (OciDistributionError::RequestError(_), _) => {
            "Use --registry for a mirror, --ca-file for a private CA, or HTTPS_PROXY for a proxy"
        }
        _ => "Check --registry",
    };
    let cause = one_line(&format!("{:#}", anyhow::Error::new(error)));
    anyhow!("{}. {remedy}.", truncate(&cause, MAX_ERROR_BYTES))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::testing;

    impl Registry {
        /// Returns the same registry, with its requests going to a test server.
        pub(crate) fn served_at(&self, address: &str) -> Self {
            Self {
                is_publisher: self.is_publisher,
                ..Self::new(&format!("http://{address}/kairos"), None).unwrap()
            }
        }
    }

    /// Starts a registry that requires a token and returns one tag per page. Its approved release
    /// is v4.7.0. Returns its URL and a log of the requests.
    pub(crate) async fn registry(tags: &'static [&str]) -> (String, Arc<Mutex<Vec<String>>>) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let address = testing::serve(move |address, request| {
            let path = request.split(' ').nth(1).unwrap();
            log.lock().unwrap().push(path.to_owned());
            if path == "/auth?scope=repository%3Akairos%2Fhadron%3Apull&service=our+registry" {
                return ("200 OK".to_owned(), r#"{"token": "t"}"#.to_owned());
            }
            if path.contains("kairos-init") {
                let body = r#"{"name": "kairos-init", "tags": ["v4.7.0"], "token": "t"}"#;
                let head = "200 OK\r\ndocker-content-digest: sha256:1";
                return (head.to_owned(), body.to_owned());
            }
            if !request
                .to_lowercase()
                .contains("authorization: bearer t\r\n")
            {
                let realm =
                    format!("Bearer realm=\"http://{address}/auth\",service=\"our registry\"");
                return (format!("401 -\r\nwww-authenticate: {realm}"), String::new());
            }
            assert!(path.starts_with("/v2/kairos/hadron/tags/list"), "{path}");
            let last = path.split_once("last=").map(|(_, last)| last);
            let index = tags.iter().position(|tag| Some(*tag) == last);
            let page = Vec::from_iter(tags.get(index.map_or(0, |index| index + 1)));
            let body = serde_json::json!({"name": "kairos/hadron", "tags": page});
            ("200 OK".to_owned(), body.to_string())
        });
        (format!("http://{}", address.await), requests)
    }

    #[tokio::test]
    async fn pagination_reuses_anonymous_token() {
        let (address, requests) = registry(&["v1", "v2", "v3"]).await;
        let registry = Registry::new(&format!("{address}/kairos"), None).unwrap();
        assert_eq!(registry.tags("hadron").await.unwrap(), ["v1", "v2", "v3"]);
        let requests = requests.lock().unwrap();
        assert_eq!(
            requests
                .iter()
                .filter(|path| path.starts_with("/auth"))
                .count(),
            1,
            "{requests:?}"
        );
    }

    #[test]
    fn helper_failure_differs_from_missing_entry() {
        let login = |stdout: &str| {
            Login::from_lookup(Err(CredentialRetrievalError::HelperFailure {
                helper: "docker-credential-pass".to_owned(),
                stdout: format!("{stdout}\n"),
                stderr: String::new(),
            }))
        };
        assert!(matches!(login(HELPER_HAS_NO_ENTRY), Login::Missing));
        let expected = "docker-credential-pass failed: the keyring is locked";
        let locked = login("the keyring is locked");
        assert!(matches!(locked, Login::Unusable(cause) if cause == expected));
    }

    #[tokio::test]
    async fn required_login_differs_from_missing_repository() {
        for (head, expected) in [
            (
                "401 -\r\nwww-authenticate: Basic realm=\"a\"",
                "requires a login",
            ),
            ("404 Not Found", "code: 404, message: . Check --registry"),
        ] {
            let address = testing::serve(move |_, _| (head.to_owned(), String::new())).await;
            let registry = Registry::new(&format!("http://{address}"), None).unwrap();
            let error = format!("{:#}", registry.tags("a").await.unwrap_err());
            let prefix = format!("failed to list the tags of {address}/a: ");
            assert!(
                error.strip_prefix(&prefix).unwrap().contains(expected),
                "{error}"
            );
        }
    }
}
