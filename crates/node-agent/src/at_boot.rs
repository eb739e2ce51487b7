//! What the node runs by itself, without a Pod or the operator. A step leaves a cloud config on the
//! node, its *hook*, and Kairos runs that early in each boot.

use std::path::Path;

use kairos_host::root::HostRoot;

use crate::host::image_files::ImageFiles;

/// Runs the subcommand `restore-files`.
pub(crate) fn restore_files() -> anyhow::Result<()> {
    let restored = ImageFiles::new(&HostRoot::open(Path::new("/"))?).restore();
    rustix::fs::sync();
    restored
}
