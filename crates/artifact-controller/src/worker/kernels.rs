//! Warns of a system with several kernels. AuroraBoot takes the first one by name, and the boot
//! loader follows a symlink, so neither is certain to fit the initrd (kairos#2522).

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::archive::names_in_image;
use super::fs::{Layout, file};
use super::root::Root;
use crate::plan::{Plan, paths};

const DIRECTORY: &str = "boot";
const PREFIX: &str = "vmlinuz-";

/// Returns the warning, if the system has several kernels.
pub(super) fn warning(layout: &Layout, plan: &Plan) -> Result<Option<String>> {
    let names = if !plan.needs_root()
        && let Some(archive) = layout.built_archive()
    {
        file("read", &archive, names_in_image(&archive, DIRECTORY))?
    } else {
        names_in_root(&layout.path(paths::ROOT))
    };
    let versions: Vec<&str> = names
        .iter()
        .filter_map(|name| name.strip_prefix(PREFIX))
        // The Red Hat family installs a copy of the kernel as vmlinuz-0-rescue-ID.
        .filter(|version| !version.contains("rescue"))
        .collect();
    let [first, second, ..] = versions[..] else {
        return Ok(None);
    };
    Ok(Some(format!(
        "The image has {} kernels in /boot ({first}, {second}), so it may boot one that does not \
         fit its initrd. Remove the others, and run kairos-init again.",
        versions.len()
    )))
}

fn names_in_root(root: &Path) -> BTreeSet<String> {
    Root::open(root)
        .and_then(|root| root.names(Path::new(DIRECTORY)))
        .unwrap_or_default()
        .iter()
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}
