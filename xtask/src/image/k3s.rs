//! Packages the operator for a k3s machine as one archive, with the images and the manifest at the
//! paths below `/var/lib/rancher/k3s` from which k3s loads them.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, ensure};
use tar::{Builder, Header};

use super::{Names, contents};
use crate::workspace::{PLUGIN, Workspace};

pub(super) const FILE: &str = "kairos-operator-k3s.tar";
/// k3s imports all images in this directory, immediately and on every start.
const IMAGES: &str = "agent/images";
/// k3s applies the files in this directory, immediately and on every start.
const MANIFEST: &str = "server/manifests/kairos-operator.yaml";
/// The kustomize sources from which the manifest is built.
const COMPONENTS: &str = "deploy";
const VERSION_LABEL: &str = "app.kubernetes.io/version";

/// Writes the archive into a directory. `archives` are the images by controller name.
pub(crate) fn write(
    workspace: &Workspace,
    archives: impl IntoIterator<Item = (impl AsRef<str>, PathBuf)>,
    names: &Names,
    directory: &Path,
) -> anyhow::Result<()> {
    let mut files = Vec::new();
    for (name, path) in archives {
        let content =
            fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
        files.push((format!("{IMAGES}/{}.tar", name.as_ref()), content));
    }
    let manifest = manifest(workspace, names)?;
    files.push((MANIFEST.to_owned(), manifest.into_bytes()));
    let path = directory.join(FILE);
    pack(&files, &path).with_context(|| format!("failed to write {}", path.display()))
}

fn pack(files: &[(String, Vec<u8>)], path: &Path) -> anyhow::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let mut archive = Builder::new(File::create(path)?);
    // Omit directory entries, so that the directories of a running k3s keep their modes.
    for (name, content) in files {
        let mut header = Header::new_gnu();
        header.set_mode(0o600);
        header.set_size(content.len() as u64);
        // k3s ignores a new version of a file unless its modification time has changed.
        header.set_mtime(now);
        archive.append_data(&mut header, name, &**content)?;
    }
    Ok(archive.finish()?)
}

/// Returns the same objects as `kubectl apply -k deploy/default`, with these images.
pub(crate) fn manifest(workspace: &Workspace, names: &Names) -> anyhow::Result<String> {
    let mut images = contents::names(workspace);
    // Only the chart's optional CronJob uses the plugin's image.
    images.retain(|(name, _)| name != PLUGIN);
    let controllers = images.iter().map(|(name, _)| &**name);
    let directories: Vec<String> = ["default", "crds"]
        .into_iter()
        .chain(controllers)
        .map(|directory| format!("{COMPONENTS}/{directory}/"))
        .collect();
    let files = workspace.files()?;
    let mut documents = Vec::new();
    for directory in &directories {
        let manifests = files
            .iter()
            .filter(|path| path.starts_with(directory))
            .filter(|path| !path.to_lowercase().contains("/kustomiz"));
        for path in manifests {
            let text = fs::read_to_string(workspace.root.join(path))
                .with_context(|| format!("failed to read {path}"))?;
            documents.push(text);
        }
    }
    let mut manifest = documents.join("---\n");
    for (name, version) in &images {
        // This also covers the environment variables that name the image for a controller's Pods.
        let bare = format!(": {name}:{version}\n");
        ensure!(
            manifest.contains(&bare),
            "no file in {COMPONENTS} has the image {name}:{version}; run `cargo xtask generate`"
        );
        manifest = manifest.replace(&bare, &format!(": {}\n", names.reference(name)));
    }
    // Shortened as in the chart, because a label has at most 63 characters.
    let tag = format!("{:.63}", names.tag);
    Ok(manifest.replace(
        &format!("{VERSION_LABEL}: {}\n", env!("CARGO_PKG_VERSION")),
        &format!(
            "{VERSION_LABEL}: \"{}\"\n",
            tag.trim_matches(['-', '_', '.'])
        ),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn manifest_uses_registry_for_every_controller() {
        let workspace = Workspace::load().unwrap();
        let names = Names {
            registry: "localhost".into(),
            tag: "build-2".into(),
        };
        let text = manifest(&workspace, &names).unwrap();
        let objects: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
        let of_kind = |kind: &str| -> Vec<&Value> {
            objects
                .iter()
                .filter(|object| object["kind"] == kind)
                .collect()
        };
        assert_eq!(objects[0]["kind"], "Namespace");
        assert_eq!(of_kind("CustomResourceDefinition").len(), 4);
        let deployments = of_kind("Deployment");
        assert_eq!(deployments.len(), 4);
        for deployment in deployments {
            let container = &deployment["spec"]["template"]["spec"]["containers"][0];
            let image = container["image"].as_str().unwrap();
            assert!(image.starts_with("localhost/"), "{image}");
            assert!(image.ends_with(":build-2"), "{image}");
        }
        for variable in ["AGENT_IMAGE", "DETECT_IMAGE", "WORKER_IMAGE"] {
            let (_, value) = text.split_once(&format!("- name: {variable}\n")).unwrap();
            assert!(
                value.trim_start().starts_with("value: localhost/"),
                "{variable}"
            );
        }
    }

    /// k3s notices a new version by the modification time of the files.
    #[test]
    fn files_have_modification_time() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        pack(&[(MANIFEST.to_owned(), b"a: 1".to_vec())], &path).unwrap();
        let written = fs::metadata(&path).unwrap().modified().unwrap();
        let written = written.duration_since(UNIX_EPOCH).unwrap().as_secs();
        let mut archive = tar::Archive::new(File::open(&path).unwrap());
        let entries: Vec<_> = archive.entries().unwrap().map(Result::unwrap).collect();
        assert_eq!(entries.len(), 1);
        assert_eq!(entries[0].path().unwrap(), Path::new(MANIFEST));
        // The kernel dates files by a coarse clock, which can be a second behind the header.
        assert!(written.abs_diff(entries[0].header().mtime().unwrap()) < 60);
    }
}
