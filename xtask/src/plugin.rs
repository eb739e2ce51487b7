//! The kubectl plugin in a release: an archive for each architecture, and the manifest for krew.

use std::{fs, path::Path};

use anyhow::Context;
use oci_image::{hex_digest, tar_gzip};
use serde_json::json;

use crate::{
    licenses::{self, CRATES, OWN},
    workspace::{PLUGIN, Workspace},
};

/// The manifest for krew. Its name is the name of the plugin, as users type it after `kubectl`.
pub(crate) const KREW: &str = "kairos.yaml";

/// Packs the binary into the directory with the images for the same architecture.
pub(crate) fn pack(
    workspace: &Workspace,
    binary: &Path,
    architecture: &str,
    directory: &Path,
) -> anyhow::Result<()> {
    let content =
        fs::read(binary).with_context(|| format!("failed to read {}", binary.display()))?;
    let mut files = licenses::entries(workspace, "", &[OWN, CRATES])?;
    files.push((PLUGIN.to_owned(), 0o755, content));
    let path = directory.join(archive_name(architecture));
    fs::write(&path, tar_gzip(&files)?)
        .with_context(|| format!("failed to write {}", path.display()))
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

/// Reads the archive that [`pack`] has written into a directory of images.
pub(crate) fn archive(directory: &Path, architecture: &str) -> anyhow::Result<Archive> {
    read(&directory.join(archive_name(architecture)))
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
    fn krew_manifest_has_platforms_and_checksums() {
        let workspace = Workspace::load().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let binary = workspace.root.join("LICENSE");
        pack(&workspace, &binary, "amd64", directory.path()).unwrap();
        let linux = archive(directory.path(), "amd64").unwrap();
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
