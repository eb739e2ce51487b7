//! Finds the cloud configs of a node, and the places of what they declare.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;

use anyhow::Context as _;
use api_types::text;
use kairos_host::cloud_config::{self, Step};
use kairos_host::root::HostRoot;
use walkdir::WalkDir;

use crate::host::cloud_config::hooks::SECOND_DIRECTORY;
use crate::host::files::{OEM, PERSISTENT};

/// Where a node keeps what its NodeConfigs have replaced. Only root can enter it.
pub(crate) const ORIGINALS: &str = "/usr/local/.kairos/node-configs";

/// Returns the absolute paths of the files that yip reads at each boot, in its order.
pub(crate) fn cloud_configs(host: &HostRoot) -> anyhow::Result<Vec<String>> {
    let root = host.join("");
    let files = ["system/oem", OEM, SECOND_DIRECTORY]
        .into_iter()
        .filter(|directory| host.exists(directory))
        .flat_map(|directory| WalkDir::new(root.join(directory)).sort_by_file_name());
    let mut paths = Vec::new();
    for file in files {
        let path = file
            .context("failed to list the cloud configs")?
            .into_path();
        let extension = path.extension().unwrap_or_default();
        if (extension == "yaml" || extension == "yml") && path.is_file() {
            paths.push(format!("/{}", path.strip_prefix(&root)?.display()));
        }
    }
    Ok(paths)
}

/// Returns `None` if the node has no such file. A file that is not text declares nothing.
pub(crate) fn read_cloud_config(host: &HostRoot, path: &str) -> anyhow::Result<Option<String>> {
    match fs::read(host.join(path)) {
        Ok(bytes) => Ok(Some(text::decode(&bytes).unwrap_or_default())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("failed to read {path}")),
    }
}

/// Returns each of [`cloud_configs`] with its steps.
pub(crate) fn all_steps(host: &HostRoot) -> anyhow::Result<Vec<(String, Vec<Step>)>> {
    let with_steps = |path: String| {
        let text = read_cloud_config(host, &path)?.unwrap_or_default();
        let steps = cloud_config::steps(&path, &text);
        Ok((path, steps))
    };
    cloud_configs(host)?.into_iter().map(with_steps).collect()
}

/// Returns the path of each user's `authorized_keys`.
pub(crate) fn authorized_keys(host: &HostRoot) -> anyhow::Result<BTreeMap<String, String>> {
    let users = host.read_text("etc/passwd")?.unwrap_or_default();
    let entry = |line: &str| {
        let mut fields = line.split(':');
        let (name, home) = (fields.next()?, fields.nth(4)?);
        Some((name.to_owned(), format!("{home}/.ssh/authorized_keys")))
    };
    Ok(users.lines().filter_map(entry).collect())
}

/// Returns `true` if a file lies on one of the partitions whose changes outlive a reboot.
pub(crate) fn is_persistent(host: &HostRoot, file: &Metadata) -> bool {
    [PERSISTENT, OEM].iter().any(|partition| {
        let partition = host.join(partition).metadata();
        partition.is_ok_and(|partition| partition.dev() == file.dev())
    })
}
