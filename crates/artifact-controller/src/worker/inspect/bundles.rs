//! Rejects bundles that install nothing in a build.
//!
//! Kairos uses the word for two kinds of images. The files of one kind are copied over the system,
//! which is what a build does. The other kind, which includes kairos-io/community-bundles, has a
//! script /run.sh with its assets beside it. A node unpacks such an image into a temporary
//! directory and runs the script there, if its cloud config names the image.

use std::path::Path;

use anyhow::{Result, bail};

use crate::plan::{Plan, paths};
use crate::worker::fs::Layout;
use crate::worker::report::list_names;

/// A bundle with one of these directories installs something, such as a unit that runs its script.
const SYSTEM_DIRECTORIES: [&str; 10] = [
    "bin", "boot", "etc", "lib", "oem", "opt", "sbin", "system", "usr", "var",
];

/// Fails if an unpacked bundle belongs in a cloud config.
pub(crate) fn check(layout: &Layout, plan: &Plan) -> Result<()> {
    let scripts = list_names(
        plan.bundles()
            .iter()
            .enumerate()
            .filter(|(index, _)| is_only_script(&layout.path(&paths::bundle(*index))))
            .map(|(_, image)| image),
    );
    if let Some(images) = scripts {
        bail!(
            "these bundles install nothing, because a build does not run their /run.sh: {images}. \
             Move them to the cloud config, as run://IMAGE in bundles[].targets"
        );
    }
    Ok(())
}

fn is_only_script(bundle: &Path) -> bool {
    let has = |name: &str| bundle.join(name).symlink_metadata().is_ok();
    has("run.sh") && !SYSTEM_DIRECTORIES.into_iter().any(has)
}
