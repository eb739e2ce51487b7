//! Writes and reads an image as one file: a tar archive with the OCI image layout.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read as _};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tar::{Archive, Builder, EntryType};

use crate::image::{Blobs, MANIFEST_TYPE, digest, header, hex_digest};

/// Media type of an index, which refers to the images for several architectures.
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
/// Maximum size in bytes of a file in an archive to read.
const MAX_PART_BYTES: u64 = 1 << 30;

/// Writes the image to `path`. `name` is its full name with tag, such as `ghcr.io/kairos/tool:v1`.
pub fn write(blobs: &Blobs, name: &str, path: &Path) -> anyhow::Result<()> {
    let parts = blobs.parts();
    let [layer, config, _] = parts
        .each_ref()
        .map(|(hex, _)| format!("blobs/sha256/{hex}"));
    // Docker's own image store reads this instead of the index.
    let manifest = serde_json::to_vec(&json!([
        {"Config": config, "RepoTags": [name], "Layers": [layer]},
    ]))?;
    write_parts(
        platform_descriptor(blobs)?,
        &parts,
        Some(&manifest),
        name,
        path,
    )
}

/// Writes an image for several architectures. Returns its digest.
pub fn write_for_all(images: &[Blobs], name: &str, path: &Path) -> anyhow::Result<String> {
    let manifests: Vec<Value> = images
        .iter()
        .map(platform_descriptor)
        .collect::<anyhow::Result<_>>()?;
    let index = serde_json::to_vec(&json!({
        "schemaVersion": 2,
        "mediaType": INDEX_TYPE,
        "manifests": manifests,
    }))?;
    let mut parts: Vec<(String, &[u8])> = images.iter().flat_map(Blobs::parts).collect();
    parts.push((hex_digest(&index), &index));
    write_parts(descriptor(INDEX_TYPE, &index), &parts, None, name, path)?;
    Ok(digest(&index))
}

fn descriptor(media_type: &str, content: &[u8]) -> Value {
    json!({ "mediaType": media_type, "digest": digest(content), "size": content.len() })
}

/// Returns the descriptor of an image, with its platform.
fn platform_descriptor(image: &Blobs) -> anyhow::Result<Value> {
    let mut descriptor = descriptor(MANIFEST_TYPE, &image.manifest);
    descriptor["platform"] = json!({ "architecture": image.architecture()?, "os": "linux" });
    Ok(descriptor)
}

fn write_parts(
    mut image: Value,
    blobs: &[(String, &[u8])],
    docker_manifest: Option<&[u8]>,
    name: &str,
    path: &Path,
) -> anyhow::Result<()> {
    let tag = name.rsplit_once(':').map_or("latest", |(_, tag)| tag);
    // The specification has an annotation only for the tag. containerd and docker read the whole
    // name from the other annotation.
    image["annotations"] =
        json!({ "io.containerd.image.name": name, "org.opencontainers.image.ref.name": tag });
    let index = serde_json::to_vec(&json!({
        "schemaVersion": 2,
        "mediaType": INDEX_TYPE,
        "manifests": [image],
    }))?;
    let layout = br#"{"imageLayoutVersion":"1.0.0"}"#;
    let mut files: BTreeMap<String, &[u8]> = BTreeMap::new();
    files.insert("index.json".to_owned(), &index);
    files.insert("oci-layout".to_owned(), layout);
    files.extend(docker_manifest.map(|manifest| ("manifest.json".to_owned(), manifest)));
    for (hex, blob) in blobs {
        files.insert(format!("blobs/sha256/{hex}"), blob);
    }
    let write = || -> io::Result<()> {
        let mut builder = Builder::new(File::create(path)?);
        for directory in ["blobs/", "blobs/sha256/"] {
            let mut header = header(EntryType::Directory, 0o755, 0);
            builder.append_data(&mut header, directory, io::empty())?;
        }
        for (name, content) in files {
            let mut header = header(EntryType::Regular, 0o644, content.len() as u64);
            builder.append_data(&mut header, name, Cursor::new(content))?;
        }
        builder.finish()
    };
    write().with_context(|| format!("failed to write image {name} to {}", path.display()))
}

/// Reads an archive that [`write()`] or [`write_for_all`] has produced, and returns the image of
/// each architecture. Rejects content that does not match its digest.
pub fn read(path: &Path) -> anyhow::Result<Vec<Blobs>> {
    parts(path)
        .map_err(anyhow::Error::from)
        .and_then(|parts| images(&parts))
        .with_context(|| format!("failed to read the image archive {}", path.display()))
}

fn images(parts: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<Vec<Blobs>> {
    let content = parts.get("index.json").context("it has no index.json")?;
    let layout: Value =
        serde_json::from_slice(content).context("its index.json is not valid JSON")?;
    let entry = only_entry(&layout, "manifests")?;
    if entry["mediaType"] != INDEX_TYPE {
        return Ok(vec![image(parts, entry)?]);
    }
    let index: Value =
        serde_json::from_slice(&blob(parts, entry)?).context("its index is not valid JSON")?;
    index["manifests"]
        .as_array()
        .context("its index has no manifests")?
        .iter()
        .map(|descriptor| image(parts, descriptor))
        .collect()
}

fn image(parts: &BTreeMap<String, Vec<u8>>, descriptor: &Value) -> anyhow::Result<Blobs> {
    let manifest = blob(parts, descriptor)?;
    let document: Value =
        serde_json::from_slice(&manifest).context("its manifest is not valid JSON")?;
    let config = blob(parts, &document["config"])?;
    let descriptor = only_entry(&document, "layers")?;
    let layer = blob(parts, descriptor)?;
    Ok(Blobs {
        manifest,
        config,
        layer,
        // The digest was checked above.
        layer_digest: descriptor["digest"].as_str().unwrap_or_default().to_owned(),
    })
}

/// Returns the files of a tar archive by name.
fn parts(path: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut archive = Archive::new(File::open(path)?);
    let mut parts = BTreeMap::new();
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.header().entry_type() != EntryType::Regular {
            continue;
        }
        let name = entry.path()?.display().to_string();
        let mut content = Vec::new();
        entry.take(MAX_PART_BYTES).read_to_end(&mut content)?;
        parts.insert(name, content);
    }
    Ok(parts)
}

fn only_entry<'a>(document: &'a Value, list: &str) -> anyhow::Result<&'a Value> {
    match document[list].as_array().map(Vec::as_slice) {
        Some([entry]) => Ok(entry),
        _ => bail!("{list} must have exactly one entry"),
    }
}

fn blob(parts: &BTreeMap<String, Vec<u8>>, descriptor: &Value) -> anyhow::Result<Vec<u8>> {
    let expected = descriptor["digest"].as_str().unwrap_or_default();
    let hex = expected.strip_prefix("sha256:").unwrap_or_default();
    let content = parts
        .get(&format!("blobs/sha256/{hex}"))
        .cloned()
        .with_context(|| format!("it has no blob {expected:?}"))?;
    ensure!(
        digest(&content) == expected,
        "its blob {expected} has other content"
    );
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compression, Image, ImageConfig};

    fn example() -> Blobs {
        let config = ImageConfig {
            compression: Compression::Gzip,
            ..ImageConfig::default()
        };
        Image::new(config)
            .file("tool", 0o755, b"tool")
            .and_then(Image::finish)
            .unwrap()
    }

    #[test]
    fn archive_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("image.tar");
        write(&example(), "example.com/tool:v1", &path).unwrap();
        assert_eq!(read(&path).unwrap(), [example()]);
        let files = parts(&path).unwrap();
        let manifest: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        for part in [&manifest[0]["Config"], &manifest[0]["Layers"][0]] {
            assert!(files.contains_key(part.as_str().unwrap()), "{manifest}");
        }
        let index: Value = serde_json::from_slice(&files["index.json"]).unwrap();
        let annotations = &index["manifests"][0]["annotations"];
        assert_eq!(
            annotations["io.containerd.image.name"],
            "example.com/tool:v1"
        );
        assert_eq!(annotations["org.opencontainers.image.ref.name"], "v1");
    }

    #[test]
    fn index_lists_both_architectures() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("image.tar");
        let config = br#"{"architecture":"arm64","os":"linux"}"#.to_vec();
        let other = Blobs {
            manifest: b"other".to_vec(),
            config,
            layer: b"layer".to_vec(),
            layer_digest: digest(b"layer"),
        };
        let written = write_for_all(&[example(), other], "example.com/tool:v1", &path).unwrap();
        let parts = parts(&path).unwrap();
        let entry: Value = serde_json::from_slice(&parts["index.json"]).unwrap();
        assert_eq!(entry["manifests"][0]["digest"], written);
        let blob = &parts[&format!("blobs/sha256/{}", &written["sha256:".len()..])];
        let index: Value = serde_json::from_slice(blob).unwrap();
        assert_eq!(index["manifests"][1]["platform"]["architecture"], "arm64");
        assert_eq!(index["manifests"][1]["digest"], digest(b"other"));
        // Two images of three blobs, the index of both, and the two files of the layout.
        assert_eq!(parts.len(), 3 + 3 + 1 + 2);
    }

    #[test]
    fn multi_arch_archive_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("image.tar");
        // They share their layer.
        let images = ["amd64", "arm64"].map(|architecture| {
            let config = ImageConfig {
                architecture: Some(architecture),
                ..ImageConfig::default()
            };
            Image::new(config).finish().unwrap()
        });
        write_for_all(&images, "example.com/tool:v1", &path).unwrap();
        assert_eq!(read(&path).unwrap(), images);
        assert_eq!(images[1].architecture().unwrap(), "arm64");
    }

    #[test]
    fn changed_blob_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("image.tar");
        write(&example(), "example.com/tool:v1", &path).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        let position = bytes
            .windows(5)
            .position(|window| window == b"linux")
            .unwrap();
        bytes[position] = b'L';
        std::fs::write(&path, bytes).unwrap();
        let error = format!("{:#}", read(&path).unwrap_err());
        assert!(error.contains("has other content"), "{error}");
    }
}
