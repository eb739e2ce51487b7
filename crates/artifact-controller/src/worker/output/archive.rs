//! Reads and writes images as archives for `docker load`.
//!
//! An image with added layers also keeps the manifest of the image below them, in an entry that
//! other tools ignore. The next build can therefore reuse that image with other changes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::checksum::Checksum;

/// The entry that describes the image.
const MANIFEST: &str = "manifest.json";
/// The entry that describes the image without the added layers.
const BUILT_MANIFEST: &str = "built-manifest.json";
/// Each entry of a tar archive is padded to a multiple of this.
const BLOCK_BYTES: u64 = 512;

/// An image in an archive, by the names of its entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    config: String,
    #[serde(skip_deserializing)]
    repo_tags: Vec<String>,
    /// Uncompressed tar archives, the lowest first.
    layers: Vec<String>,
}

/// An archive that is open for reading.
struct Reader {
    file: File,
    /// The offset and the size of each entry, in bytes.
    entries: BTreeMap<String, (u64, u64)>,
}

impl Reader {
    fn open(path: &Path) -> io::Result<Self> {
        let mut archive = tar::Archive::new(File::open(path)?);
        let mut entries = BTreeMap::new();
        for entry in archive.entries_with_seek()? {
            let entry = entry?;
            let name = entry.path()?.to_string_lossy().into_owned();
            entries.insert(name, (entry.raw_file_position(), entry.size()));
        }
        let file = archive.into_inner();
        Ok(Self { file, entries })
    }

    /// Returns the image as buildah has built it, without the layers that a [`Writer`] has added.
    fn built_image(&mut self) -> io::Result<Manifest> {
        let has_added_layers = self.entries.contains_key(BUILT_MANIFEST);
        let [manifest] = self.json(if has_added_layers {
            BUILT_MANIFEST
        } else {
            MANIFEST
        })?;
        Ok(manifest)
    }

    /// Returns the content of an entry.
    fn entry(&mut self, name: &str) -> io::Result<io::Take<&File>> {
        let missing = || io::Error::other(format!("it has no entry {name}"));
        let (offset, size) = *self.entries.get(name).ok_or_else(missing)?;
        self.file.seek(SeekFrom::Start(offset))?;
        Ok((&self.file).take(size))
    }

    fn json<T: DeserializeOwned>(&mut self, name: &str) -> io::Result<T> {
        let content = io::BufReader::new(self.entry(name)?);
        Ok(serde_json::from_reader(content)?)
    }
}

/// Passes each layer of [the built image](Reader::built_image) to `read`, the lowest first.
pub(crate) fn read_layers(
    path: &Path,
    mut read: impl FnMut(&mut dyn Read) -> io::Result<()>,
) -> io::Result<()> {
    let mut archive = Reader::open(path)?;
    for layer in archive.built_image()?.layers {
        read(&mut io::BufReader::new(archive.entry(&layer)?))?;
    }
    Ok(())
}

/// An archive under construction.
pub(crate) struct Writer {
    archive: tar::Builder<File>,
    /// The image to which layers are added, if there is one.
    built: Option<Manifest>,
    config: Value,
    added_layers: Vec<String>,
}

impl Writer {
    /// Starts an image without layers.
    pub(crate) fn empty(target: &Path, architecture: &str) -> io::Result<Self> {
        Ok(Self {
            archive: tar::Builder::new(File::create(target)?),
            built: None,
            config: json!({
                "architecture": architecture, "os": "linux", "config": {},
                "rootfs": {"type": "layers", "diff_ids": []}, "history": [],
            }),
            added_layers: Vec::new(),
        })
    }

    /// Starts with [the built image](Reader::built_image) of another archive.
    pub(crate) fn from_built_image(source: &Path, target: &Path) -> io::Result<Self> {
        let mut source = Reader::open(source)?;
        let built = source.built_image()?;
        let mut archive = tar::Builder::new(File::create(target)?);
        let mut names: Vec<&String> = built.layers.iter().chain([&built.config]).collect();
        // An image may have the same layer twice, but the archive needs only one copy.
        names.sort();
        names.dedup();
        for name in names {
            let content = source.entry(name)?;
            archive.append_data(&mut header(content.limit()), name, content)?;
        }
        Ok(Self {
            archive,
            config: source.json(&built.config)?,
            built: Some(built),
            added_layers: Vec::new(),
        })
    }

    /// Like [`Self::from_built_image`], but moves the archive instead of copying it. The archive is
    /// truncated after the image's content, so this fails unless the manifest comes after that
    /// content.
    pub(crate) fn take_built_image(source: &Path, target: &Path) -> io::Result<Self> {
        let mut reader = Reader::open(source)?;
        let built = reader.built_image()?;
        let config = reader.json(&built.config)?;
        let end = built
            .layers
            .iter()
            .chain([&built.config])
            .filter_map(|name| reader.entries.get(name))
            .map(|(offset, size)| (offset + size).next_multiple_of(BLOCK_BYTES))
            .max()
            .unwrap_or_default();
        if reader
            .entries
            .get(MANIFEST)
            .is_some_and(|(offset, _)| *offset < end)
        {
            return Err(io::Error::other("the manifest precedes the image"));
        }
        std::fs::rename(source, target)?;
        let mut file = File::options().write(true).open(target)?;
        file.set_len(end)?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self {
            archive: tar::Builder::new(file),
            built: Some(built),
            config,
            added_layers: Vec::new(),
        })
    }

    /// Adds a tar archive as the topmost layer. The history of the image shows the description.
    pub(crate) fn add_layer(&mut self, layer: impl Read, description: &str) -> io::Result<()> {
        let name = format!("layer-{}.tar", self.added_layers.len());
        let hasher = Checksum::new();
        let mut layer = HashingReader { layer, hasher };
        let mut header = header(0);
        let mut entry = self.archive.append_writer(&mut header, &name)?;
        io::copy(&mut layer, &mut entry)?;
        entry.finish()?;
        self.added_layers.push(name);
        let diff_id = format!("sha256:{}", hex::encode(layer.hasher.finalize()));
        for (pointer, item) in [
            ("/rootfs/diff_ids", json!(diff_id)),
            ("/history", json!({"created_by": description})),
        ] {
            if let Some(Value::Array(list)) = self.config.pointer_mut(pointer) {
                list.push(item);
            }
        }
        Ok(())
    }

    /// Completes the image under this name. Without added layers, it keeps its ID.
    pub(crate) fn finish(mut self, name: &str) -> io::Result<()> {
        let mut manifest = self.built.clone().unwrap_or_default();
        manifest.repo_tags = vec![name.to_owned()];
        if !self.added_layers.is_empty() {
            if let Some(built) = self.built.take() {
                self.append(BUILT_MANIFEST, &json!([built]).to_string())?;
            }
            let config = self.config.to_string();
            manifest.config = format!("{}.json", hex::encode(Sha256::digest(&config)));
            manifest.layers.append(&mut self.added_layers);
            self.append(&manifest.config, &config)?;
        }
        self.append(MANIFEST, &json!([manifest]).to_string())?;
        self.archive.into_inner().map(drop)
    }

    fn append(&mut self, name: &str, text: &str) -> io::Result<()> {
        let mut header = header(text.len() as u64);
        self.archive.append_data(&mut header, name, text.as_bytes())
    }
}

/// A layer that is hashed while it is read.
struct HashingReader<R> {
    layer: R,
    hasher: Checksum,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.layer.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

fn header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(size);
    header.set_mode(0o644);
    header
}
