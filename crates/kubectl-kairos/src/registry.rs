//! Lists and resolves the tags in a registry, and reads the signatures of its images.

mod attachments;
mod login;
mod session;
pub(crate) mod tags;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use http::Method;
use oci_spec::distribution::Reference;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

pub(crate) use attachments::{SIGNATURE_PREDICATE, referrers_tag};
pub(crate) use session::Refusal;
use session::Session;
use tags::PUBLISHER;

/// Number of tags to request per page. Registries may return fewer; quay.io returns 100.
const PAGE_SIZE: usize = 1000;
/// Maximum number of pages, and of tags, for one repository.
const MAX_PAGES: usize = 1000;
const MAX_TAGS: usize = 100_000;
/// Maximum size of a page of tags or of a manifest. A registry may put all tags on one page.
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// The length of a SHA-512 digest. Tags are shorter.
const MAX_NAME_BYTES: usize = 135;
/// Maximum length of an error, which may quote an HTML page.
const MAX_ERROR_BYTES: usize = 400;

/// A registry, with the path under which it has the Kairos repositories.
pub(crate) struct Registry {
    session: Session,
    /// Such as `quay.io/kairos`.
    prefix: String,
    is_publisher: bool,
}

#[derive(Deserialize)]
struct Page {
    /// An empty repository may have null.
    tags: Option<Vec<String>>,
}

impl Registry {
    /// `prefix` starts with `http://` for a registry without TLS. `ca_file` has PEM certificates to
    /// trust in addition to those of the system. Sends nothing.
    pub(crate) fn new(prefix: &str, ca_file: Option<&Path>) -> anyhow::Result<Self> {
        let (has_tls, prefix) = match prefix.strip_prefix("http://") {
            Some(prefix) => (false, prefix),
            None => (true, prefix.trim_start_matches("https://")),
        };
        // Every error names the registry, and would print the password.
        ensure!(
            !prefix.contains('@'),
            "--registry cannot contain credentials. Use `docker login` instead."
        );
        let prefix = prefix.trim_end_matches('/');
        Ok(Self {
            session: Session::new(has_tls, ca_file)?,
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
        self.resolve(&reference, tag).await.with_context(failed)
    }

    /// Like [`Self::digest`], but returns `None` if the registry answers that it has no such tag.
    pub(crate) async fn find_digest(
        &self,
        repository: &str,
        tag: &str,
    ) -> anyhow::Result<Option<String>> {
        unless_missing(self.digest(repository, tag).await)
    }

    async fn resolve(&self, repository: &Reference, tag: &str) -> anyhow::Result<String> {
        let path = format!("manifests/{tag}");
        // Docker Hub counts a GET as a pull.
        let head = self.session.request(Method::HEAD, repository, &path, 0);
        if let Some(digest) = head.await?.digest {
            ensure!(is_plain(&digest), "the registry has sent an invalid digest");
            return Ok(digest);
        }
        let manifest = self.get(repository, &path, MAX_RESPONSE_BYTES).await?;
        Ok(format!("sha256:{}", hex::encode(Sha256::digest(manifest))))
    }

    async fn read_pages(&self, repository: &Reference) -> anyhow::Result<Vec<String>> {
        let mut tags = BTreeSet::new();
        let mut last = String::new();
        for _ in 0..MAX_PAGES {
            let path = format!("tags/list?n={PAGE_SIZE}{last}");
            let page = self.get(repository, &path, MAX_RESPONSE_BYTES).await?;
            let page: Page = serde_json::from_slice(&page)
                .ok()
                .context("the response is not a list of tags. Check --registry.")?;
            let known = tags.len();
            for tag in page.tags.into_iter().flatten().filter(|tag| is_plain(tag)) {
                last = format!("&last={tag}");
                tags.insert(tag);
                ensure!(tags.len() <= MAX_TAGS, "there are more than {MAX_TAGS}");
            }
            // The last page is empty, or a repetition if the registry does not paginate.
            if tags.len() == known {
                return Ok(tags.into_iter().collect());
            }
        }
        bail!("there are more than {MAX_PAGES} pages")
    }

    async fn get(
        &self,
        repository: &Reference,
        path: &str,
        max_bytes: usize,
    ) -> anyhow::Result<Vec<u8>> {
        let request = self
            .session
            .request(Method::GET, repository, path, max_bytes);
        Ok(request.await?.body)
    }
}

fn unless_missing<T>(found: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match found {
        Err(error) if matches!(error.downcast_ref(), Some(Refusal::NotFound(_))) => Ok(None),
        found => found.map(Some),
    }
}

/// Returns `true` if a registry's text has only the characters of tags and digests. Such text
/// becomes a part of URLs, of `spec.image`, and of output that users give to a shell.
fn is_plain(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-:".contains(&byte);
    (1..=MAX_NAME_BYTES).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.bytes().all(is_allowed)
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

    #[tokio::test]
    async fn expired_token_is_renewed() {
        let issued = Mutex::new(0);
        let address = testing::serve(move |address, request| {
            let mut issued = issued.lock().unwrap();
            if request.starts_with("GET /auth") {
                *issued += 1;
                let token = serde_json::json!({"access_token": issued.to_string()});
                return ("200 OK".to_owned(), token.to_string());
            }
            if request.contains(&format!("Bearer {issued}\r\n")) {
                *issued += 1;
                return ("200 OK".to_owned(), r#"{"tags": ["v1"]}"#.to_owned());
            }
            let challenge = format!("www-authenticate: Bearer realm=\"http://{address}/auth\"");
            (format!("401 -\r\n{challenge}"), String::new())
        });
        let registry = Registry::new(&format!("http://{}", address.await), None).unwrap();
        assert_eq!(registry.tags("a").await.unwrap(), ["v1"]);
    }

    #[tokio::test]
    async fn text_for_shell_is_no_tag_or_digest() {
        let address = testing::serve(|_, _| {
            let head = "200 OK\r\ndocker-content-digest: sha256:$(reboot)";
            let page = r#"{"tags": ["$(reboot)-v1", "--force", "v1"]}"#;
            (head.to_owned(), page.to_owned())
        });
        let registry = Registry::new(&format!("http://{}", address.await), None).unwrap();
        assert_eq!(registry.tags("a").await.unwrap(), ["v1"]);
        assert!(registry.digest("a", "v1").await.is_err());
    }

    #[tokio::test]
    async fn manifest_without_header_is_hashed() {
        let address = testing::serve(|_, _| ("200 OK".to_owned(), "{}".to_owned()));
        let registry = Registry::new(&format!("http://{}", address.await), None).unwrap();
        assert_eq!(
            registry.digest("a", "v1").await.unwrap(),
            "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"
        );
    }

    #[tokio::test]
    async fn too_many_tags_name_limit() {
        let tags: Vec<String> = (0..=MAX_TAGS).map(|tag| tag.to_string()).collect();
        let page = serde_json::json!({"tags": tags}).to_string();
        let address = testing::serve(move |_, request| {
            let body = if request.contains("/tags/") {
                &page
            } else {
                ""
            };
            ("200 OK".to_owned(), body.to_owned())
        });
        let registry = Registry::new(&format!("http://{}", address.await), None).unwrap();
        let error = format!("{:#}", registry.tags("a").await.unwrap_err());
        assert!(error.ends_with("more than 100000"), "{error}");
    }

    #[tokio::test]
    async fn required_login_differs_from_missing_repository() {
        for (head, expected) in [
            (
                "401 -\r\nwww-authenticate: Basic realm=\"a\"",
                "requires a login",
            ),
            ("404 Not Found", "404 Not Found. Check --registry"),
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
