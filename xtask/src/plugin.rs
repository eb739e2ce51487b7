//! `cargo xtask plugin`: builds the archive of the kubectl plugin. A release also has a manifest
//! for krew, which lists the archives of all platforms.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, ensure};
use oci_image::{hex_digest, tar_gzip};
use serde_json::json;

use crate::{
    image::{Linking, Platform, released_binaries},
    licenses::{self, CRATES, OWN},
    workspace::{PLUGIN, Workspace},
};

/// The manifest for krew. Its name is the name of the plugin, as users type it after `kubectl`.
pub(crate) const KREW: &str = "kairos.yaml";
/// The minor version of the oldest glibc on which docs/install.md says that the plugin runs.
const OLDEST_GLIBC: u32 = 34;

/// Build the archive of the kubectl plugin for Linux on this machine's architecture.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The version that the plugin reports.
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"))]
    tag: String,
    /// The directory for the archive.
    #[arg(long, value_name = "DIRECTORY", default_value = "target/plugin")]
    output: PathBuf,
    /// Fail unless the plugin runs with glibc 2.34, as a release must. Build on Debian 12 for that.
    #[arg(long)]
    check_glibc: bool,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (archive, glibc) = build(workspace, &arguments.tag)?;
    ensure!(
        !arguments.check_glibc || glibc <= OLDEST_GLIBC,
        "the plugin needs glibc 2.{glibc} instead of 2.{OLDEST_GLIBC}; build it on Debian 12"
    );
    let path = arguments.output.join(archive.name);
    fs::create_dir_all(&arguments.output)
        .and_then(|()| fs::write(&path, archive.content))
        .with_context(|| format!("failed to write {}", path.display()))?;
    println!("wrote {}, which needs glibc 2.{glibc}", path.display());
    Ok(ExitCode::SUCCESS)
}

/// Builds the plugin for this machine. Returns it with the minor version of the glibc that it
/// needs.
pub(crate) fn build(workspace: &Workspace, version: &str) -> anyhow::Result<(Archive, u32)> {
    let platform = Platform::native()?;
    let selection = ["--package", PLUGIN];
    let path =
        released_binaries(workspace, platform, Linking::Dynamic, version, selection)?.join(PLUGIN);
    let binary = fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
    let glibc = needed_glibc(&binary).context("the plugin is not linked with a shared glibc")?;
    Ok((pack(workspace, binary, platform.architecture())?, glibc))
}

/// Returns the highest minor version among a binary's symbol versions, such as `GLIBC_2.34`.
fn needed_glibc(binary: &[u8]) -> Option<u32> {
    binary
        .split(|&byte| byte == 0)
        .filter_map(|text| str::from_utf8(text.strip_prefix(b"GLIBC_2.")?).ok())
        .filter_map(|version| version.split('.').next()?.parse().ok())
        .max()
}

fn pack(workspace: &Workspace, binary: Vec<u8>, architecture: &str) -> anyhow::Result<Archive> {
    let mut files = licenses::entries(workspace, "", &[OWN, CRATES])?;
    files.push((PLUGIN.to_owned(), 0o755, binary));
    Ok(Archive {
        system: "linux".to_owned(),
        architecture: architecture.to_owned(),
        name: archive_name(architecture),
        content: tar_gzip(&files)?,
    })
}

/// Returns the name of the archive for Linux on this architecture.
pub(crate) fn archive_name(architecture: &str) -> String {
    format!("{PLUGIN}-linux-{architecture}.tar.gz")
}

/// An archive and its platform.
pub(crate) struct Archive {
    /// The operating system: linux or darwin.
    pub(crate) system: String,
    pub(crate) architecture: String,
    pub(crate) name: String,
    pub(crate) content: Vec<u8>,
}

/// Reads an archive. Its name identifies its platform.
pub(crate) fn read(path: &Path) -> anyhow::Result<Archive> {
    let name = path.file_name().unwrap_or_default().display().to_string();
    let machines = name
        .strip_prefix(PLUGIN)
        .and_then(|rest| rest.strip_prefix('-')?.strip_suffix(".tar.gz"));
    let (system, architecture) = machines
        .and_then(|machines| machines.split_once('-'))
        .with_context(|| {
            format!("the name {name} has no platform; expected {PLUGIN}-SYSTEM-ARCHITECTURE.tar.gz")
        })?;
    Ok(Archive {
        system: system.to_owned(),
        architecture: architecture.to_owned(),
        content: fs::read(path).with_context(|| format!("failed to read {}", path.display()))?,
        name,
    })
}

/// Returns the manifest for krew. `downloads` is the prefix of each archive's URL.
pub(crate) fn manifest(archives: &[Archive], tag: &str, downloads: &str) -> anyhow::Result<String> {
    let platforms: Vec<_> = archives
        .iter()
        .map(|archive| {
            json!({
                "selector": {"matchLabels": {"os": archive.system, "arch": archive.architecture}},
                "uri": format!("{downloads}{}", archive.name),
                "sha256": hex_digest(&archive.content),
                "bin": PLUGIN,
            })
        })
        .collect();
    let manifest = json!({
        "apiVersion": "krew.googlecontainertools.github.com/v1alpha2",
        "kind": "Plugin",
        "metadata": {"name": "kairos"},
        "spec": {
            "version": tag,
            "shortDescription": "Run commands on Kairos nodes, upgrade them, build images",
            "description": "Runs commands on the nodes of a cluster, upgrades Kairos, builds and \
                            downloads bootable images, and shows the progress. It belongs to an \
                            independent operator, and does not work with the official one.",
            "platforms": platforms,
        },
    });
    serde_saphyr::to_string(&manifest).context("failed to write the manifest for krew")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archive_has_binary_and_licenses() {
        let archive = pack(&Workspace::load().unwrap(), Vec::new(), "amd64").unwrap();
        let mut tar = tar::Archive::new(flate2::read::GzDecoder::new(&*archive.content));
        let names: Vec<PathBuf> = tar
            .entries()
            .unwrap()
            .map(|entry| entry.unwrap().path().unwrap().into_owned())
            .collect();
        assert_eq!(names, ["LICENSE", "crates.txt", PLUGIN].map(PathBuf::from));
    }

    #[test]
    fn newest_symbol_version_decides_glibc() {
        // The versions as they appear in the string table of an ELF file.
        let table = b"libc.so.6\0GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.9\0GCC_4.2.0\0";
        assert_eq!(needed_glibc(table), Some(34));
        assert_eq!(needed_glibc(b"GLIBC_TUNABLES\0"), None);
    }

    #[test]
    fn krew_manifest_has_platforms_and_checksums() {
        let workspace = Workspace::load().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let linux = pack(&workspace, Vec::new(), "amd64").unwrap();
        let path = directory.path().join("kubectl-kairos-darwin-arm64.tar.gz");
        fs::write(&path, "binary").unwrap();
        let archives = [linux, read(&path).unwrap()];
        let text = manifest(&archives, "v1.2.3", "https://example.com/v1.2.3/").unwrap();
        let manifest: serde_json::Value = serde_saphyr::from_str(&text).unwrap();
        assert_eq!(manifest["spec"]["version"], "v1.2.3");
        let systems = [("linux", "amd64"), ("darwin", "arm64")];
        for (index, (system, architecture)) in systems.into_iter().enumerate() {
            let selector = &manifest["spec"]["platforms"][index]["selector"]["matchLabels"];
            assert_eq!(*selector, json!({"os": system, "arch": architecture}));
        }
        let platform = &manifest["spec"]["platforms"][1];
        assert_eq!(
            platform["uri"],
            "https://example.com/v1.2.3/kubectl-kairos-darwin-arm64.tar.gz"
        );
        assert_eq!(platform["sha256"], hex_digest(&archives[1].content));
    }
}
