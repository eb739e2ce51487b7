//! Checks that a system that is about to be signed was built for Trusted Boot. `auroraboot
//! build-uki` signs any system.

use anyhow::{Result, bail};
use kairos_host::release::{KAIROS_RELEASE, Release};

use crate::plan::paths;
use crate::worker::fs::{Layout, with_path};
use crate::worker::root::Root;

/// Fails if the release file says that the system boots with GRUB. Returns a warning if it does not
/// say, as in images from before kairos-init.
pub(crate) fn check(layout: &Layout) -> Result<Option<&'static str>> {
    let path = layout.path(paths::ROOT);
    let text = Root::open(&path).and_then(|root| root.read(KAIROS_RELEASE));
    let text = with_path("read the release file of", &path, text)?.unwrap_or_default();
    match Release::parse(&String::from_utf8_lossy(&text)).assigned("TRUSTED_BOOT") {
        Some("true") => Ok(None),
        Some(_) => bail!(
            "the image was not built for Trusted Boot, according to its /etc/kairos-release. \
             Nothing was signed. Build the image with image.buildOptions.trustedBoot or \
             kairos-init -t true, or remove artifacts.uki"
        ),
        None => Ok(Some(
            "The image's /etc/kairos-release has no KAIROS_TRUSTED_BOOT, so the signed files may \
             not boot. Check that the image was built for Trusted Boot.",
        )),
    }
}
