//! Creates an image with one layer, as an archive for `docker load`.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use clap::Args;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::architecture;
use super::fs::{Layout, file};
use super::process::{command, not_started};
use super::report::hex;
use crate::paths;
use crate::tools::tar::pack;

/// Name of the layer in the archive.
const LAYER: &str = "layer.tar";
/// Length of the header that an archive has before each of its files.
const HEADER_BYTES: u64 = 512;

/// Name and architecture of the image.
#[derive(Debug, Args)]
pub(super) struct Pack {
    /// The architecture of the image. Default: the architecture of this machine.
    #[arg(long)]
    arch: Option<String>,
    /// The name of the image.
    name: String,
}

/// A layer that is hashed while it is read.
struct HashingReader<R> {
    layer: R,
    hasher: Sha256,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.layer.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

impl Pack {
    /// Creates [`paths::PACKED_ARCHIVE`] from [`paths::ROOT`].
    pub(super) fn run(self, layout: &Layout) -> Result<()> {
        let target = layout.path(paths::PACKED_ARCHIVE);
        let argv = pack(&layout.path(paths::ROOT).to_string_lossy());
        let spawned = command(&argv).stdout(Stdio::piped()).spawn();
        let mut tar = spawned.map_err(|error| not_started(&argv, &error))?;
        let layer = tar.stdout.take();
        let written = layer.map_or(Ok(()), |layer| self.write(layer, &target));
        let status = tar.wait()?;
        file("write", &target, written)?;
        ensure!(status.success(), "tar failed with {status}");
        Ok(())
    }

    /// Writes the archive. The size of the layer is known at its end, so its header comes last.
    fn write(&self, layer: impl Read, target: &Path) -> io::Result<()> {
        let mut file = File::create(target)?;
        file.seek(SeekFrom::Start(HEADER_BYTES))?;
        let hasher = Sha256::new();
        let mut layer = HashingReader { layer, hasher };
        let mut header = header(io::copy(&mut layer, &mut file)?);
        header.set_path(LAYER)?;
        header.set_cksum();
        file.rewind()?;
        file.write_all(header.as_bytes())?;
        file.seek(SeekFrom::End(0))?;

        let diff_id = format!("sha256:{}", hex(&layer.hasher.finalize()));
        let config = json!({
            "architecture": self.arch.as_deref().unwrap_or_else(|| architecture::host()),
            "os": "linux",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": [diff_id]},
        })
        .to_string();
        let config_name = format!("{}.json", hex(&Sha256::digest(&config)));
        let manifest = json!([{"Config": config_name, "RepoTags": [self.name], "Layers": [LAYER]}]);
        let mut archive = tar::Builder::new(file);
        for (name, text) in [
            (&*config_name, config),
            ("manifest.json", manifest.to_string()),
        ] {
            let size = u64::try_from(text.len()).unwrap_or_default();
            archive.append_data(&mut self::header(size), name, text.as_bytes())?;
        }
        archive.into_inner()?.sync_all()
    }
}

fn header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::Value;

    use super::*;

    #[test]
    fn an_image_names_its_layer_by_its_checksum() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::under(directory.path());
        std::fs::create_dir_all(layout.path("/build/scratch/images")).unwrap();
        std::fs::create_dir_all(layout.path("/build/rootfs")).unwrap();
        std::fs::write(layout.path("/build/rootfs/motd"), "hello").unwrap();
        let pack = Pack {
            arch: Some("arm64".into()),
            name: "my:latest".into(),
        };
        pack.run(&layout).unwrap();
        let file = File::open(layout.path(paths::PACKED_ARCHIVE)).unwrap();
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(file).entries().unwrap() {
            let mut entry = entry.unwrap();
            let name = entry.path().unwrap().display().to_string();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            files.insert(name, content);
        }
        let json = |name: &str| serde_json::from_slice::<Value>(&files[name]).unwrap();
        let manifest = json("manifest.json");
        assert_eq!(manifest[0]["RepoTags"][0], "my:latest");
        let config = json(manifest[0]["Config"].as_str().unwrap());
        assert_eq!(config["architecture"], "arm64");
        let layer = &files["layer.tar"];
        let sum = hex(&Sha256::digest(layer));
        assert_eq!(config["rootfs"]["diff_ids"][0], format!("sha256:{sum}"));
        let mut unpacked = tar::Archive::new(&**layer);
        assert_eq!(
            unpacked
                .entries()
                .unwrap()
                .map(|entry| {
                    let entry = entry.unwrap();
                    entry.path().unwrap().display().to_string()
                })
                .collect::<Vec<_>>(),
            ["./", "./motd"]
        );
    }
}
