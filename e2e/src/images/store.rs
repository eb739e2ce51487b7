//! An on-disk image store: `blobs/HEX` holds content by SHA-256, `tags/HOST/REPOSITORY/:TAG` a
//! manifest digest, and `passwords/HOST` a host's credentials as base64-encoded `user:password`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use oci_image::{Blobs, Image, digest, hex_digest};

use super::reference::{Reference, is_safe, is_safe_path};

/// A directory of images. It is cheap to clone, and can be written while a registry serves it.
#[derive(Debug, Clone)]
pub struct Store {
    directory: PathBuf,
}

impl Store {
    /// Opens the store in `directory`, creating the directory if it is missing.
    pub fn open(directory: impl Into<PathBuf>) -> anyhow::Result<Self> {
        let directory = directory.into();
        for part in ["blobs", "tags", "passwords"] {
            let path = directory.join(part);
            fs::create_dir_all(&path)
                .with_context(|| format!("failed to make {}", path.display()))?;
        }
        Ok(Self { directory })
    }

    /// Returns the directory, for the registry's arguments.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Stores an image under a name such as `quay.io/kairos/ubuntu:v3`, and replaces an earlier
    /// image of this name. Returns the digest of the manifest.
    pub fn put(&self, name: &str, image: Image) -> anyhow::Result<String> {
        self.put_blobs(name, &image.finish()?)
    }

    /// Like [`Self::put`], for an image that `skopeo copy --format oci … dir:DIRECTORY` has
    /// written.
    pub fn put_directory(&self, name: &str, directory: &Path) -> anyhow::Result<String> {
        let read = || -> io::Result<_> {
            let manifest = fs::read(directory.join("manifest.json"))?;
            let mut parts = vec![(hex_digest(&manifest), manifest.clone())];
            for entry in fs::read_dir(directory)? {
                let path = entry?.path();
                let hex = path.file_name().unwrap_or_default().to_string_lossy();
                // Other files are not part of the image.
                if hex.len() == 64 {
                    parts.push((hex.into_owned(), fs::read(&path)?));
                }
            }
            Ok((manifest, parts))
        };
        let (manifest, owned) = read()
            .with_context(|| format!("failed to read the image in {}", directory.display()))?;
        let parts: Vec<(String, &[u8])> = owned
            .iter()
            .map(|(hex, content)| (hex.clone(), &**content))
            .collect();
        self.put_parts(name, &parts, &manifest)
    }

    /// Like [`Self::put`], for a finished image, which can be stored under several names.
    pub fn put_blobs(&self, name: &str, blobs: &Blobs) -> anyhow::Result<String> {
        self.put_parts(name, &blobs.parts(), &blobs.manifest)
    }

    /// Like [`Self::put`], for an image with the files of `changes` on top of `base`. A client that
    /// has `base` gets only the changes.
    pub fn put_on(&self, name: &str, base: &Blobs, changes: Image) -> anyhow::Result<String> {
        let changes = changes.finish()?;
        let lists = ["/rootfs/diff_ids", "/history"];
        let config = joined(&base.config, &changes.config, &lists)?.to_string();
        let mut manifest = joined(&base.manifest, &changes.manifest, &["/layers"])?;
        manifest["config"]["digest"] = json!(digest(config.as_bytes()));
        manifest["config"]["size"] = json!(config.len());
        let manifest = manifest.to_string();
        let [layer, ..] = base.parts();
        let [upper, ..] = changes.parts();
        let [config, own] =
            [&config, &manifest].map(|text| (hex_digest(text.as_bytes()), text.as_bytes()));
        self.put_parts(name, &[layer, upper, config, own], manifest.as_bytes())
    }

    fn put_parts(
        &self,
        name: &str,
        parts: &[(String, &[u8])],
        manifest: &[u8],
    ) -> anyhow::Result<String> {
        let Reference {
            host,
            repository,
            tag,
        } = Reference::parse(name)?;
        let write = || -> io::Result<()> {
            for (hex, content) in parts {
                let path = self.directory.join("blobs").join(hex);
                if !path.exists() {
                    replace(&path, content)?;
                }
            }
            let tags = self.directory.join("tags").join(host).join(repository);
            fs::create_dir_all(&tags)?;
            // The colon keeps tags apart from deeper repositories.
            replace(&tags.join(format!(":{tag}")), digest(manifest).as_bytes())
        };
        write().with_context(|| {
            format!(
                "failed to store image {name} in {}",
                self.directory.display()
            )
        })?;
        Ok(digest(manifest))
    }

    /// Stores any file as a blob, which every repository then serves. Returns its digest.
    pub fn put_file(&self, content: &[u8]) -> anyhow::Result<String> {
        let path = self.directory.join("blobs").join(hex_digest(content));
        replace(&path, content).with_context(|| format!("failed to write {}", path.display()))?;
        Ok(digest(content))
    }

    /// Removes all images of `host`, as if its registry had failed.
    pub fn forget(&self, host: &str) -> anyhow::Result<()> {
        anyhow::ensure!(is_safe(host), "{host} is not a host name");
        let path = self.directory.join("tags").join(host);
        fs::remove_dir_all(&path).with_context(|| format!("failed to remove {}", path.display()))
    }

    /// Requires this user and password for every image of `host`, as a private registry does.
    pub fn require_password(&self, host: &str, user: &str, password: &str) -> anyhow::Result<()> {
        anyhow::ensure!(is_safe(host), "{host} is not a host name");
        let path = self.directory.join("passwords").join(host);
        let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
        replace(&path, credentials.as_bytes())
            .with_context(|| format!("failed to write {}", path.display()))
    }

    /// Returns the credentials that a client needs for a host, or none if the host needs none.
    pub(super) fn password(&self, host: &str) -> Option<String> {
        if !is_safe(host) {
            return None;
        }
        fs::read_to_string(self.directory.join("passwords").join(host)).ok()
    }

    /// Returns the digest of the manifest that a tag refers to.
    pub(super) fn resolve(&self, host: &str, repository: &str, tag: &str) -> Option<String> {
        if !is_safe(host) || !is_safe_path(repository) || !is_safe(tag) {
            return None;
        }
        fs::read_to_string(
            self.directory
                .join("tags")
                .join(host)
                .join(repository)
                .join(format!(":{tag}")),
        )
        .ok()
    }

    /// Returns the tags of a repository, if it exists.
    pub(super) fn tags(&self, host: &str, repository: &str) -> Option<Vec<String>> {
        if !is_safe(host) || !is_safe_path(repository) {
            return None;
        }
        let tags = fs::read_dir(self.directory.join("tags").join(host).join(repository))
            .ok()?
            .filter_map(|entry| {
                Some(
                    entry
                        .ok()?
                        .file_name()
                        .to_str()?
                        .strip_prefix(':')?
                        .to_owned(),
                )
            })
            .collect();
        Some(tags)
    }

    /// Returns the content of a blob by its digest `sha256:HEX`.
    pub(super) fn blob(&self, digest: &str) -> Option<Vec<u8>> {
        let hex = digest.strip_prefix("sha256:")?;
        if hex.len() != 64 || !hex.chars().all(|c| c.is_ascii_hexdigit()) {
            return None;
        }
        fs::read(self.directory.join("blobs").join(hex)).ok()
    }
}

/// Returns the first JSON document, with the second one's lists at `pointers` appended to its own.
fn joined(first: &[u8], second: &[u8], pointers: &[&str]) -> anyhow::Result<Value> {
    let mut first: Value = serde_json::from_slice(first)?;
    let second: Value = serde_json::from_slice(second)?;
    for pointer in pointers {
        let more = second.pointer(pointer).and_then(Value::as_array);
        let list = first.pointer_mut(pointer).and_then(Value::as_array_mut);
        let (list, more) = list.zip(more).context("an image has no layers")?;
        list.extend(more.iter().cloned());
    }
    Ok(first)
}

/// Writes a temporary file and renames it, so that readers never see partial content.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path
        .parent()
        .ok_or_else(|| io::Error::other("no parent directory"))?;
    let file = tempfile::NamedTempFile::new_in(directory)?;
    fs::write(file.path(), content)?;
    file.persist(path)?;
    Ok(())
}
