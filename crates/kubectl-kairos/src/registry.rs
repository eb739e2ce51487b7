//! Lists and resolves the tags in a registry, and reads the signatures of its images.

mod attachments;
mod login;
#[cfg(test)]
pub(crate) mod mock;
mod session;
pub(crate) mod tags;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use http::Method;
use oci_spec::distribution::Reference;
use reqwest::Url;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

pub(crate) use attachments::{SIGNATURE_PREDICATE, referrers_tag};
pub(crate) use session::Refusal;
use session::{Content, Session, Unsupported};
use tags::PUBLISHER;

/// Number of tags to request per page. Quay returns only 100, and Amazon ECR rejects more.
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
    name: Option<String>,
    /// An empty repository may have null.
    tags: Option<Vec<String>>,
}

/// Whether a page has exactly as many tags as were requested.
#[derive(Clone, Copy, PartialEq)]
enum Fill {
    Full,
    Partial,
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
        // If the tags happen to fill their last page, they do not fill one of another size.
        for size in [PAGE_SIZE, PAGE_SIZE - 1] {
            let tags = self.read_pages(&reference, size).await;
            if let Some(tags) = tags.with_context(failed)? {
                return Ok(tags.into_iter().collect());
            }
        }
        Err(anyhow!("the registry gives only their first page").context(failed()))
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
        let url = self.session.url(repository, &format!("manifests/{tag}"))?;
        // Docker Hub counts a GET as a pull.
        let head = self.session.request(Method::HEAD, repository, &url, 0);
        if let Some(digest) = head.await?.headers.get("docker-content-digest") {
            let digest = digest.to_str().unwrap_or_default();
            ensure!(is_plain(digest), "the registry has sent an invalid digest");
            return Ok(digest.to_owned());
        }
        let manifest = self.get(repository, &url, MAX_RESPONSE_BYTES).await?.body;
        Ok(format!("sha256:{}", hex::encode(Sha256::digest(manifest))))
    }

    /// Returns all tags, or `None` if a page is full, and the registry offers no way past it.
    ///
    /// The header `Link` names the next page. A registry that does not send it continues after the
    /// tag in the parameter `last`, which others ignore, or reject as Amazon ECR does.
    ///
    /// <https://github.com/opencontainers/distribution-spec/blob/main/spec.md#listing-tags>
    async fn read_pages(
        &self,
        repository: &Reference,
        size: usize,
    ) -> anyhow::Result<Option<BTreeSet<String>>> {
        let first = format!("tags/list?n={size}");
        let mut url = self.session.url(repository, &first)?;
        let mut tags = BTreeSet::new();
        let mut has_links = false;
        // What the previous page was like, if it had no link.
        let mut unlinked = None;
        for _ in 0..MAX_PAGES {
            let content = match (
                self.get(repository, &url, MAX_RESPONSE_BYTES).await,
                unlinked,
            ) {
                (Err(error), Some(fill)) if error.is::<Unsupported>() => {
                    return Ok((fill == Fill::Partial).then_some(tags));
                }
                (content, _) => content?,
            };
            let page = serde_json::from_slice::<Page>(&content.body)
                .ok()
                .filter(|page| page.name.is_some() || page.tags.is_some())
                .context("the response is not a list of tags. Check --registry.")?;
            let mut page = page.tags.unwrap_or_default();
            let fill = if page.len() == size {
                Fill::Full
            } else {
                Fill::Partial
            };
            page.retain(|tag| is_plain(tag));
            let (known, last) = (tags.len(), page.last().cloned());
            tags.extend(page);
            ensure!(tags.len() <= MAX_TAGS, "there are more than {MAX_TAGS}");
            (url, unlinked) = match (content.next_page()?, last) {
                // The registry has ignored `last`.
                (_, Some(_)) if unlinked.is_some() && tags.len() == known => {
                    return Ok((unlinked == Some(Fill::Partial)).then_some(tags));
                }
                (Some(next), _) => {
                    has_links = true;
                    (next, None)
                }
                (None, Some(last)) if fill == Fill::Full || !has_links => {
                    let path = format!("{first}&last={last}");
                    (self.session.url(repository, &path)?, Some(fill))
                }
                (None, _) => return Ok(Some(tags)),
            };
        }
        bail!("there are more than {MAX_PAGES} pages")
    }

    async fn get(
        &self,
        repository: &Reference,
        url: &Url,
        max_bytes: usize,
    ) -> anyhow::Result<Content> {
        self.session
            .request(Method::GET, repository, url, max_bytes)
            .await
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
mod tests {
    use std::sync::Mutex;

    use super::mock::{BUNDLES, DIGEST, Deviation, Mock, REGISTRIES, numbered_tags};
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

    fn at(address: &str) -> Registry {
        Registry::new(&format!("http://{address}/kairos"), None).unwrap()
    }

    fn mock(deviations: &'static [Deviation], tags: usize) -> Mock {
        Mock {
            deviations,
            tags: numbered_tags(tags),
            ..Mock::default()
        }
    }

    /// Returns the names of the registries for which `works` returns `false`.
    async fn failing(tags: usize, works: impl AsyncFn(Registry) -> bool) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (name, deviations) in REGISTRIES {
            if !works(at(&mock(deviations, tags).start().await)).await {
                names.push(*name);
            }
        }
        names
    }

    #[tokio::test]
    async fn every_registry_lists_all_tags() {
        for count in [0, 1, 999, 1000, 1001, 2000] {
            let has_all = async |registry: Registry| {
                registry.tags("hadron").await.ok() == Some(numbered_tags(count))
            };
            assert_eq!(failing(count, has_all).await, [""; 0], "{count} tags");
        }
    }

    #[tokio::test]
    async fn every_registry_gives_digest_and_bundles() {
        let has_all = async |registry: Registry| {
            let digest = async |tag| registry.find_digest("hadron", tag).await.ok();
            let bundles = registry.bundles("hadron", DIGEST).await;
            bundles.is_ok_and(|bundles| bundles == BUNDLES.map(str::as_bytes))
                && digest("t0000").await == Some(Some(DIGEST.to_owned()))
                && digest("missing").await == Some(None)
        };
        assert_eq!(failing(1, has_all).await, [""; 0]);
    }

    #[tokio::test]
    async fn unsigned_image_has_no_bundles() {
        let has_none = async |registry: Registry| {
            let bundles = registry.bundles("hadron", "sha256:2").await;
            bundles.is_ok_and(|bundles| bundles.is_empty())
        };
        // Its 401 could also hide a signature.
        assert_eq!(failing(1, has_none).await, ["Harbor 2.7"]);
    }

    #[tokio::test]
    async fn pagination_reuses_anonymous_token() {
        let mock = mock(&[Deviation::MaxPage(1)], 3);
        let tags = at(&mock.start().await).tags("hadron").await.unwrap();
        assert_eq!(tags, mock.tags);
        assert_eq!(mock.count("/token"), 1, "{:?}", mock.requests);
    }

    #[tokio::test]
    async fn unreachable_page_fails_list() {
        for deviations in [
            &[Deviation::NoLink, Deviation::TokenAsLast],
            &[Deviation::NoLink, Deviation::OwnParameter],
        ] {
            let registry = at(&mock(deviations, 1001).start().await);
            assert!(registry.tags("hadron").await.is_err(), "{deviations:?}");
        }
    }

    /// Lists tags whose first page has this `Link`, and whose page `?second` has this response.
    async fn two_pages(link: &str, status: &'static str, body: &'static str) -> String {
        let first = format!("200 OK\r\nlink: {link}");
        let address = testing::serve(move |_, request| {
            if request.contains("?second") {
                (status.to_owned(), body.to_owned())
            } else {
                (first.clone(), r#"{"tags": ["v1"]}"#.to_owned())
            }
        });
        match at(&address.await).tags("a").await {
            Ok(tags) => tags.join(" "),
            Err(error) => format!("{error:#}"),
        }
    }

    #[tokio::test]
    async fn link_is_followed_or_fails_list() {
        for (link, expected) in [
            ("<?second>; rel=next", "v1 v2"),
            ("<list?second=a,b;c> ; title=\"a\"; REL = \"Next\"", "v1 v2"),
            ("<?a>; rel=\"prev\", <?second>; rel=\"last next\"", "v1 v2"),
            (
                "<?a>; rel=\"first\"\r\nlink: <?second>; rel=\"next\"",
                "v1 v2",
            ),
            ("?second; rel=\"next\"", "invalid Link"),
            ("<?second>", "invalid Link"),
            ("<?again>; rel=next", "more than 1000 pages"),
        ] {
            let found = two_pages(link, "200 OK", r#"{"tags": ["v2"]}"#).await;
            assert!(found.contains(expected), "{link}: {found}");
        }
    }

    #[tokio::test]
    async fn failed_page_fails_list() {
        for (status, body, expected) in [
            ("200 OK", r#"{"errors": []}"#, "not a list of tags"),
            ("405 -", "", "405 Method Not Allowed"),
            (
                "429 -\r\nretry-after: 600",
                "slow",
                "slow. Try again in 600 s.",
            ),
            ("500 -", "oops", "oops. Try again later."),
        ] {
            let found = two_pages("<?second>; rel=next", status, body).await;
            assert!(found.contains(expected), "{status}: {found}");
        }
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
