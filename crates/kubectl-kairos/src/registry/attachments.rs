//! Reads the Sigstore bundles that cosign attaches to an image. Anyone who can push can attach
//! anything, so each step has a limit, and one bad attachment does not hide the others.
//!
//! <https://github.com/opencontainers/distribution-spec/blob/v1.1.0/spec.md#listing-referrers>

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use oci_spec::distribution::Reference;
use serde::Deserialize;
use tokio::time::timeout;

use super::session::{Content, Unsupported};
use super::{MAX_PAGES, Registry, is_plain, unless_missing};

/// What `cosign sign` states. Any other predicate is a statement about the image, such as the
/// result of a scan.
pub(crate) const SIGNATURE_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
const PREDICATE_ANNOTATION: &str = "dev.sigstore.bundle.predicateType";
const BUNDLE_TYPE: &str = "application/vnd.dev.sigstore.bundle";

/// The limits for the attachments of one image. A signature of Kairos has 11 kB.
const MAX_ATTACHMENTS: usize = 50;
const MAX_ATTACHMENT_BYTES: usize = 256 << 10;
const MAX_INDEX_BYTES: usize = 1 << 20;
const MAX_TIME: Duration = Duration::from_secs(30);

/// An index or a manifest.
#[derive(Deserialize)]
struct Manifest {
    manifests: Option<Vec<Descriptor>>,
    layers: Option<Vec<Descriptor>>,
}

impl Manifest {
    fn parse(content: &Content, path: &str) -> anyhow::Result<Self> {
        serde_json::from_slice(&content.body)
            .ok()
            .with_context(|| format!("{path} is not a manifest"))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    digest: String,
    media_type: Option<String>,
    annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    fn path(&self, directory: &str) -> anyhow::Result<String> {
        ensure!(
            is_plain(&self.digest),
            "an attachment has an invalid digest"
        );
        Ok(format!("{directory}/{}", self.digest))
    }

    fn is_attestation(&self) -> bool {
        self.annotations
            .as_ref()
            .and_then(|all| all.get(PREDICATE_ANNOTATION))
            .is_some_and(|predicate| predicate != SIGNATURE_PREDICATE)
    }
}

/// Returns the tag under which a registry without the referrers API lists the attachments.
pub(crate) fn referrers_tag(digest: &str) -> String {
    digest.replace(':', "-")
}

impl Registry {
    /// Returns the bundles of an image. Fails only if there is none, and something was unreadable.
    pub(crate) async fn bundles(
        &self,
        repository: &str,
        digest: &str,
    ) -> anyhow::Result<Vec<Vec<u8>>> {
        let repository: Reference = self.image(repository).parse()?;
        let mut bundles = Vec::new();
        let mut errors = Vec::new();
        let read = async {
            let mut attachments = Vec::new();
            // A mirror that supports the API may still have got the signatures under the tag.
            for path in [
                format!("manifests/{}", referrers_tag(digest)),
                format!("referrers/{digest}"),
            ] {
                let listed = self.list(&repository, &path, &mut attachments).await;
                errors.extend(listed.err());
            }
            for attachment in &attachments {
                match self.bundle(&repository, attachment).await {
                    Ok(bundle) => bundles.extend(bundle),
                    Err(error) => errors.push(error),
                }
            }
        };
        let finished = timeout(MAX_TIME, Box::pin(read)).await;
        if finished.is_err() {
            errors.push(anyhow!("that takes more than {} s", MAX_TIME.as_secs()));
        }
        match errors.into_iter().next() {
            Some(error) if bundles.is_empty() => {
                Err(error.context("failed to read its signatures"))
            }
            _ => Ok(bundles),
        }
    }

    /// Adds the entries on all pages of an index, as far as [`MAX_ATTACHMENTS`] has room for them.
    async fn list(
        &self,
        repository: &Reference,
        path: &str,
        attachments: &mut Vec<Descriptor>,
    ) -> anyhow::Result<()> {
        let url = self.session.url(repository, path)?;
        let mut page = match unless_missing(self.get(repository, &url, MAX_INDEX_BYTES).await) {
            Ok(Some(page)) => page,
            Err(error) if !error.is::<Unsupported>() => return Err(error),
            // Not every registry without the referrers API answers with 404.
            Ok(None) | Err(_) => return Ok(()),
        };
        for _ in 0..MAX_PAGES {
            attachments.extend(Manifest::parse(&page, path)?.manifests.unwrap_or_default());
            let mut known = BTreeSet::new();
            attachments.retain(|entry| known.insert(entry.digest.clone()));
            // Daily scan reports must not crowd the signature out.
            attachments.sort_by_key(Descriptor::is_attestation);
            attachments.truncate(MAX_ATTACHMENTS);
            let Some(next) = page.next_page()? else {
                return Ok(());
            };
            page = self.get(repository, &next, MAX_INDEX_BYTES).await?;
        }
        bail!("{path} has more than {MAX_PAGES} pages")
    }

    /// Returns `None` for another kind of attachment. The type in the index is not used, because
    /// some registries and tools get it wrong.
    async fn bundle(
        &self,
        repository: &Reference,
        attachment: &Descriptor,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let get = async |path: &str| {
            let url = self.session.url(repository, path)?;
            self.get(repository, &url, MAX_ATTACHMENT_BYTES).await
        };
        let path = attachment.path("manifests")?;
        let manifest = Manifest::parse(&get(&path).await?, &path)?;
        let layer = manifest.layers.into_iter().flatten().find(|layer| {
            let media_type = layer.media_type.as_deref();
            media_type.is_some_and(|name| name.starts_with(BUNDLE_TYPE))
        });
        let Some(layer) = layer else {
            return Ok(None);
        };
        Ok(Some(get(&layer.path("blobs")?).await?.body))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::*;

    /// Each request has a timeout of its own, and those would add up.
    #[tokio::test(start_paused = true)]
    async fn all_requests_share_one_deadline() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let prefix = format!("http://{}", silent.local_addr().unwrap());
        let registry = Registry::new(&prefix, None).unwrap();
        let start = Instant::now();
        let error = registry.bundles("os", "sha256:0").await.unwrap_err();
        assert_eq!(start.elapsed().as_secs(), 30, "{error:#}");
    }
}
