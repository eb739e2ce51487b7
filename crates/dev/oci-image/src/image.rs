//! Builds an image with a single layer and its configuration.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Write as _};
use std::path::Path;

use anyhow::Context;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::write::GzEncoder;
use serde_json::json;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

/// Media type of a manifest.
pub const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
/// Size in bytes of a block of a tar archive.
const BLOCK: usize = 512;

/// The defaults for containers of an image, and the labels of the image.
#[derive(Debug, Clone, Default)]
pub struct ImageConfig {
    /// The CPU architecture as image platforms name it, such as `arm64`. Default: this machine's.
    pub architecture: Option<&'static str>,
    /// The command that a container always runs.
    pub entrypoint: Vec<String>,
    /// Arguments of the entrypoint, or the command if there is no entrypoint.
    pub command: Vec<String>,
    /// Environment variables, written as `NAME=value`.
    pub environment: Vec<String>,
    /// User, or user and group, written as `1000:1000`. Default: root.
    pub user: Option<String>,
    /// Labels of the image, also written as annotations of its manifest.
    pub labels: BTreeMap<String, String>,
    /// Compression of the layer.
    pub compression: Compression,
}

/// Compression of a layer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression, which is fast, for local registries.
    #[default]
    None,
    /// The best compression of gzip, which every container runtime can read.
    Gzip,
}

impl Compression {
    fn media_type(self) -> &'static str {
        match self {
            Self::None => "application/vnd.oci.image.layer.v1.tar",
            Self::Gzip => "application/vnd.oci.image.layer.v1.tar+gzip",
        }
    }

    fn compress(self, content: Vec<u8>) -> io::Result<Vec<u8>> {
        match self {
            Self::None => Ok(content),
            Self::Gzip => {
                // The gzip header has no timestamp and no name, so the output is reproducible.
                let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::best());
                encoder.write_all(&content)?;
                encoder.finish()
            }
        }
    }
}

/// An image under construction. Its layer has the entries in the order in which they were added.
pub struct Image {
    layer: Builder<Cursor<Vec<u8>>>,
    config: ImageConfig,
}

/// A finished image: three blobs that refer to each other by digest.
#[derive(Debug, PartialEq, Eq)]
pub struct Blobs {
    /// The manifest, which refers to the other two blobs.
    pub manifest: Vec<u8>,
    /// The configuration of containers.
    pub config: Vec<u8>,
    /// The layer with the files.
    pub layer: Vec<u8>,
    /// The digest of the layer. It is stored because a large layer takes long to hash.
    pub layer_digest: String,
}

impl Blobs {
    /// Returns the architecture that the image is for, as image platforms name it.
    pub fn architecture(&self) -> anyhow::Result<String> {
        let config: serde_json::Value = serde_json::from_slice(&self.config)
            .context("the configuration of an image is not valid JSON")?;
        config["architecture"]
            .as_str()
            .map(str::to_owned)
            .context("the configuration of an image names no architecture")
    }

    /// Returns all three blobs, each with its hexadecimal SHA-256.
    pub fn parts(&self) -> [(String, &[u8]); 3] {
        let layer = self.layer_digest.trim_start_matches("sha256:").to_owned();
        [
            (layer, &self.layer),
            (hex_digest(&self.config), &self.config),
            (hex_digest(&self.manifest), &self.manifest),
        ]
    }
}

impl Image {
    /// Creates an image without files.
    pub fn new(config: ImageConfig) -> Self {
        Self {
            layer: Builder::new(Cursor::new(Vec::new())),
            config,
        }
    }

    /// Creates an image that initially contains the files of a tar archive.
    pub fn from_archive(config: ImageConfig, archive: &Path) -> anyhow::Result<Self> {
        let mut content = std::fs::read(archive)
            .with_context(|| format!("failed to read {}", archive.display()))?;
        // Empty blocks mark the end of an archive, so further files must come before them.
        while content.len() >= BLOCK && content.ends_with(&[0; BLOCK]) {
            content.truncate(content.len() - BLOCK);
        }
        let position = content.len();
        let mut layer = Cursor::new(content);
        layer.set_position(u64::try_from(position)?);
        Ok(Self {
            layer: Builder::new(layer),
            config,
        })
    }

    /// Creates an image of statically linked binaries, without a shell, that runs as user 65532.
    /// `binaries` lists each binary's path in the image and its source file. The first is the
    /// entrypoint.
    pub fn from_binaries(
        mut config: ImageConfig,
        binaries: &[(&str, &Path)],
    ) -> anyhow::Result<Self> {
        let (first, _) = binaries
            .first()
            .context("failed to make an image: it needs at least one binary")?;
        config.entrypoint = vec![format!("/{}", first.trim_start_matches('/'))];
        config.user = Some("65532:65532".to_owned());
        binaries
            .iter()
            .try_fold(Self::new(config), |image, (path, source)| {
                image.binary(path.trim_start_matches('/'), source)
            })
    }

    /// Adds Mozilla's CA certificates where TLS libraries look for them. With the build machine's
    /// certificates, the image would not be reproducible.
    pub fn ca_certificates(self) -> anyhow::Result<Self> {
        let mut pem = "# From Mozilla, under https://cdla.dev/permissive-2-0/\n".to_owned();
        for certificate in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
            pem.push_str("-----BEGIN CERTIFICATE-----\n");
            // Lines of 64 characters.
            for line in certificate.chunks(48) {
                BASE64_STANDARD.encode_string(line, &mut pem);
                pem.push('\n');
            }
            pem.push_str("-----END CERTIFICATE-----\n");
        }
        self.file("etc/ssl/certs/ca-certificates.crt", 0o644, pem.as_bytes())
    }

    /// Adds a directory. `path` is relative to the root.
    pub fn directory(mut self, path: &str, mode: u32) -> anyhow::Result<Self> {
        let mut header = header(EntryType::Directory, mode, 0);
        self.layer
            .append_data(&mut header, path, io::empty())
            .with_context(|| format!("failed to add directory {path} to an archive"))?;
        Ok(self)
    }

    /// Adds a file with this content.
    pub fn file(mut self, path: &str, mode: u32, content: &[u8]) -> anyhow::Result<Self> {
        let mut header = header(EntryType::Regular, mode, content.len() as u64);
        self.layer
            .append_data(&mut header, path, content)
            .with_context(|| format!("failed to add file {path} to an archive"))?;
        Ok(self)
    }

    /// Adds a local binary. It must be statically linked, because the image has no libraries.
    pub fn binary(self, path: &str, source: &Path) -> anyhow::Result<Self> {
        let content = std::fs::read(source)
            .with_context(|| format!("failed to read {}", source.display()))?;
        self.file(path, 0o755, &content)
    }

    /// Adds a symbolic link.
    pub fn link(mut self, path: &str, target: &str) -> anyhow::Result<Self> {
        let mut header = header(EntryType::Symlink, 0o777, 0);
        self.layer
            .append_link(&mut header, path, target)
            .with_context(|| format!("failed to add link {path} to an archive"))?;
        Ok(self)
    }

    /// Returns the finished image.
    pub fn finish(self) -> anyhow::Result<Blobs> {
        let files = self
            .layer
            .into_inner()
            .context("failed to finish the layer of an image")?
            .into_inner();
        let ImageConfig {
            architecture,
            entrypoint,
            command,
            environment,
            user,
            labels,
            compression,
        } = self.config;
        let files_digest = digest(&files);
        let config = serde_json::to_vec(&json!({
            "architecture": architecture.unwrap_or_else(go_architecture),
            "os": "linux",
            "config": {
                "Entrypoint": entrypoint, "Cmd": command, "Env": environment,
                "User": user.unwrap_or_default(),
                "Labels": labels,
            },
            "rootfs": { "type": "layers", "diff_ids": [files_digest] },
            // An entry per layer, which buildah needs to build on the image.
            "history": [{ "created_by": "files" }],
        }))?;
        let layer = compression
            .compress(files)
            .context("failed to compress the layer of an image")?;
        let layer_digest = match compression {
            Compression::None => files_digest,
            Compression::Gzip => digest(&layer),
        };
        let mut manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": { "mediaType": CONFIG_TYPE, "digest": digest(&config), "size": config.len() },
            "layers": [{ "mediaType": compression.media_type(), "digest": layer_digest,
            "size": layer.len() }],
        });
        if !labels.is_empty() {
            manifest["annotations"] = json!(labels);
        }
        Ok(Blobs {
            manifest: serde_json::to_vec(&manifest)?,
            config,
            layer,
            layer_digest,
        })
    }
}

/// Returns a compressed tar archive of files, each with path, mode and content.
pub fn tar_gzip(files: &[(String, u32, Vec<u8>)]) -> anyhow::Result<Vec<u8>> {
    // The layer of an image is such an archive.
    let mut image = Image::new(ImageConfig {
        compression: Compression::Gzip,
        ..ImageConfig::default()
    });
    for (path, mode, content) in files {
        image = image.file(path, *mode, content)?;
    }
    Ok(image.finish()?.layer)
}

/// Returns a header without owner and time, so that the same files always have the same digest.
pub(crate) fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// Returns the architecture of this machine, as image platforms name it.
fn go_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Returns `sha256:` and the hexadecimal digest of `content`.
pub fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex_digest(content))
}

/// Returns the hexadecimal SHA-256 of `content`.
pub fn hex_digest(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn example(compression: Compression) -> Blobs {
        let config = ImageConfig {
            command: vec!["sh".into()],
            user: Some("65532".into()),
            labels: [("b", "2"), ("a", "1")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            compression,
            ..ImageConfig::default()
        };
        Image::new(config)
            .directory("bin", 0o755)
            .and_then(|image| image.file("bin/tool", 0o755, b"tool"))
            .and_then(|image| image.link("bin/sh", "tool"))
            .and_then(Image::finish)
            .unwrap()
    }

    fn document(blob: &[u8]) -> serde_json::Value {
        serde_json::from_slice(blob).unwrap()
    }

    #[test]
    fn manifest_refers_to_blobs_by_digest() {
        let blobs = example(Compression::None);
        let manifest = document(&blobs.manifest);
        let config = document(&blobs.config);
        assert_eq!(manifest["config"]["digest"], digest(&blobs.config));
        assert_eq!(manifest["layers"][0]["digest"], digest(&blobs.layer));
        assert_eq!(config["rootfs"]["diff_ids"][0], digest(&blobs.layer));
        assert_eq!(config["config"]["User"], "65532");
    }

    #[test]
    fn compressed_layer_has_both_digests() {
        let plain = example(Compression::None);
        let blobs = example(Compression::Gzip);
        let layer = &document(&blobs.manifest)["layers"][0];
        assert_eq!(layer["digest"], digest(&blobs.layer));
        assert!(layer["mediaType"].as_str().unwrap().ends_with("+gzip"));
        assert_eq!(
            document(&blobs.config)["rootfs"]["diff_ids"][0],
            digest(&plain.layer)
        );
        let mut files = Vec::new();
        flate2::read::GzDecoder::new(&*blobs.layer)
            .read_to_end(&mut files)
            .unwrap();
        assert_eq!(files, plain.layer);
    }

    #[test]
    fn labels_become_manifest_annotations() {
        let blobs = example(Compression::None);
        let labels = json!({"a": "1", "b": "2"});
        assert_eq!(document(&blobs.config)["config"]["Labels"], labels);
        assert_eq!(document(&blobs.manifest)["annotations"], labels);
    }

    #[test]
    fn binaries_image_sets_user_and_entrypoint() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("carrot");
        std::fs::write(&path, b"binary").unwrap();
        let binaries = [("carrot", &*path), ("leek", &*path)];
        let blobs = Image::from_binaries(ImageConfig::default(), &binaries)
            .and_then(Image::finish)
            .unwrap();
        let config = document(&blobs.config);
        assert_eq!(config["config"]["User"], "65532:65532");
        assert_eq!(config["config"]["Entrypoint"], json!(["/carrot"]));
        let names: Vec<String> = tar::Archive::new(&*blobs.layer)
            .entries()
            .unwrap()
            .map(|entry| entry.unwrap().path().unwrap().display().to_string())
            .collect();
        assert_eq!(names, ["carrot", "leek"], "and nothing else is in there");
    }
}
