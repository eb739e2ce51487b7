//! Finds the cloud configs that differ from the saved configuration.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use api_types::text;
use kairos_host::cloud_config::{self, Step};
use kairos_host::root::HostRoot;

use super::{EXCLUDED, SAVED};
use crate::host::cloud_config::declared;

/// A cloud config that the command has added, edited or removed.
#[derive(PartialEq, Eq)]
pub(crate) struct Changed {
    /// The absolute path on the node, as yip logs it.
    pub(crate) path: String,
    /// Empty if the file is gone. The error says why it cannot be read as text.
    pub(crate) text: Result<String, String>,
    /// The saved text. Empty if there is none.
    pub(crate) before: String,
}

impl Changed {
    /// Returns the steps that each boot runs. A file that cannot be parsed has none.
    pub(crate) fn steps(&self) -> Vec<Step> {
        cloud_config::steps(&self.path, self.text.as_deref().unwrap_or_default())
    }
}

/// Compares the files that yip reads, except for those of the image and for our hooks.
pub(crate) fn changed(host: &HostRoot) -> anyhow::Result<Vec<Changed>> {
    let saved = HostRoot::open(&host.join(SAVED))?;
    let mut paths = BTreeSet::from_iter(declared::cloud_configs(host)?);
    paths.extend(declared::cloud_configs(&saved)?);
    paths.retain(|path| {
        let is_hook = EXCLUDED.iter().any(|name| Path::new(path).ends_with(name));
        !is_hook && !path.starts_with("/system/")
    });
    let compare = |path: String| {
        let [new, old] = [host, &saved].map(|root| root.join(&path));
        // The copy of a relative link may lead nowhere.
        let is_same_link = fs::read_link(&new).is_ok_and(|to| fs::read_link(&old).ok() == Some(to));
        let [new, old] = [new, old].map(|file| fs::read(file).map_err(|error| error.kind()));
        (!is_same_link && new != old).then(|| Changed {
            path,
            before: text::decode(&old.unwrap_or_default()).unwrap_or_default(),
            text: match new {
                Ok(bytes) => text::decode(&bytes).map_err(|error| error.to_string()),
                Err(io::ErrorKind::NotFound) => Ok(String::new()),
                Err(kind) => Err(kind.to_string()),
            },
        })
    };
    Ok(paths.into_iter().filter_map(compare).collect())
}
