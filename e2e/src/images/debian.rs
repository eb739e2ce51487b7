//! Minimal Debian images, for tools that Debian packages.

use std::path::Path;

use assets::root_file_system;
use oci_image::{Image, ImageConfig};

/// Returns an image with these packages and their dependencies, from the cache or built in about a
/// minute. Blocks; needs root and mmdebstrap.
pub fn debian(cache: &Path, packages: &[&str]) -> anyhow::Result<Image> {
    debian_from_archive(&root_file_system::with_packages(cache, packages)?)
}

/// Returns an image with the files of a tar archive, whose containers run bash.
pub(crate) fn debian_from_archive(archive: &Path) -> anyhow::Result<Image> {
    let config = ImageConfig {
        command: vec!["bash".to_owned()],
        environment: vec![
            "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned(),
        ],
        ..ImageConfig::default()
    };
    Image::from_archive(config, archive)
}
