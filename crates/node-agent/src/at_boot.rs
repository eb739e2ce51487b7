//! What the node runs by itself, without a Pod or the operator. A step leaves a copy of this binary
//! on the node, and a cloud config, its *hook*, which Kairos runs early in each boot.
//!
//! | subcommand | purpose |
//! | --- | --- |
//! | [`watchdog`] | undoes an upgrade or a NodeOp's change unless the node works with it |
//! | `restore-files` | gives the previous image its files back, after a fallback or a rollback |

pub mod watchdog;

use std::path::Path;

use kairos_host::root::HostRoot;

use crate::host::files::{PERSISTENT, sync_file_system};
use crate::host::previous_image::image_files::ImageFiles;

/// Runs the subcommand `restore-files`.
pub(crate) fn restore_files() -> anyhow::Result<()> {
    let host = HostRoot::open(Path::new("/"))?;
    let restored = ImageFiles::new(&host).restore();
    sync_file_system(&host.join(PERSISTENT));
    restored
}
