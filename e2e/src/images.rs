//! Builds container images from local files, and serves them to test nodes from a read-only
//! registry.

mod debian;
mod kairos;
mod reference;
mod registry;
mod store;
mod well_known;

pub use debian::debian;
pub(crate) use debian::debian_from_archive;
pub use kairos::{Init, Upgrade, bootable, kairos, with_watchdog_commands};
pub(crate) use kairos::{SYSTEM_INIT, kairos_system};
pub use oci_image::{Blobs, Image, ImageConfig};
pub use registry::serve;
pub use store::Store;
pub use well_known::{BUSYBOX, PAUSE, binary_with_libraries, busybox, pause};
