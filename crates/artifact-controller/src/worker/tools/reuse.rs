//! Reuses the container image of the previous build if its sources and base images are unchanged.
//!
//! A retry or an edit of any output file starts a new build, even if nothing affects the image.
//! Building the image again would be slow. It would also install whichever packages are current
//! and give the image a new digest, and a new digest makes an upgrade reboot every node.
//! The worker has no access to the API server, so the information for this decision is kept with
//! the image: the archive `NAME.tar` in the output volume has its [`Origin`] in an extended
//! attribute.
//!
//! For example, the OSArtifact `edge` converts `debian:13` to Kairos, adds an overlay, and builds
//! an ISO. After buildah has run, [`record_origin`] saves a hash of the sources and the ID of every
//! image that buildah has pulled, and [`attach_origin`] later stores both on `edge.tar`. The next
//! day, the user edits `grubConfig`. In the new build, [`restore`] finds the same hash, pulls
//! `debian:13` again, and gets the same ID. It copies the image out of `edge.tar` instead of
//! building it, and the status gets the warning `ImageReused`. If `debian:13` had moved to another
//! image, or the user had changed the rebuild annotation, the image would have been built.
//!
//! The following must stay true:
//!
//! - A changed input must lead to a new image. The hash covers the Dockerfiles, the build context,
//!   the build arguments, `buildEnv`, the references to build Secrets, the architecture and the
//!   rebuild annotation. The worker cannot see changes in what the instructions download, and does
//!   not compare the contents of build Secrets or of `valueFrom` in `buildEnv`. After such a
//!   change, the user has to set the rebuild annotation.
//! - Only the layers that buildah has built are reused. Bundles, the overlay and the release files
//!   are applied again in every build, and [`layer_mtime`] keeps their layer identical for as long
//!   as its content is the same.
//! - Reuse is only an optimization. If [`restore`] fails, for example because the volume does not
//!   support extended attributes, the image is built.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};
use operator_runtime::names::is_image_reference;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use serde::{Deserialize, Serialize};

use super::context;
use super::process::capture_stdout;
use super::redact::Redactor;
use super::storage::with_usable_driver;
use crate::plan::steps::LOCAL_TAG;
use crate::plan::tools::buildah;
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, remove, volume_content, with_path, write};
use crate::worker::inspect::system::{Listing, System as _};
use crate::worker::output::archive::Writer;

/// Extended attribute of an image archive: its [`Origin`] as JSON.
const ORIGIN: &str = "user.kairos.origin";
/// The largest extended attribute that Linux supports.
const MAX_ORIGIN_BYTES: usize = 64 << 10;

/// What an image was built from.
#[derive(Debug, Serialize, Deserialize)]
struct Origin {
    /// The hash in [`paths::IMAGE_SOURCES`].
    sources: String,
    /// The ID of each image that the build has pulled, by its name.
    bases: BTreeMap<String, String>,
    conversion: Conversion,
    /// Lines of a termination message, which also apply to a build that reuses the image.
    warnings: String,
    changes: Option<Changes>,
}

/// The layer with the bundles, the overlay and the release files.
#[derive(Debug, Serialize, Deserialize)]
struct Changes {
    /// A hash of everything but the times.
    content: String,
    /// The Unix time of its files.
    mtime: u64,
}

/// Whether an image was converted to Kairos. The image of a Dockerfile is converted only if the
/// build needs its root file system, for boot files or for changes.
#[derive(Debug, Serialize, Deserialize)]
enum Conversion {
    NotRequested,
    NotNeeded,
    Done,
}

/// An item in the output of [`buildah::images`].
#[derive(Debug, Deserialize)]
struct StoredImage {
    id: String,
    names: Option<Vec<String>>,
}

/// Records the origin of the image that was just built. The base images come from buildah's storage
/// and not from the Dockerfile, so they include the images of `COPY --from` and images named by a
/// build argument.
pub(crate) fn record_origin(
    layout: &Layout,
    plan: &Plan,
    warnings: &str,
    redactor: &Redactor,
    log: &mut impl Write,
) -> Result<()> {
    let list = with_usable_driver(layout, &buildah::images(), log)?;
    let printed = capture_stdout(&list, redactor, log)?;
    let images: Vec<StoredImage> =
        serde_json::from_str(&printed).context("failed to read buildah's list of images")?;
    let mut bases = BTreeMap::new();
    for image in images {
        let id = image.id.trim_start_matches("sha256:");
        let names = image.names.into_iter().flatten();
        bases.extend(names.map(|name| (name, id.to_owned())));
    }
    bases.remove(LOCAL_TAG);
    let conversion = if plan.skips_conversion() {
        Conversion::NotRequested
    } else if layout.path(paths::CONVERTED_ARCHIVE).exists() {
        Conversion::Done
    } else {
        Conversion::NotNeeded
    };
    // If this step converts the image of the user's Dockerfile, keep the warnings of that earlier
    // step.
    let earlier = layout.read_json::<Origin>(paths::IMAGE_ORIGIN);
    let origin = Origin {
        sources: sources(layout)?,
        bases,
        conversion,
        changes: None,
        warnings: earlier.map_or_default(|origin| origin.warnings) + warnings,
    };
    let text = serde_json::to_vec(&origin)?;
    write(&layout.path(paths::IMAGE_ORIGIN), text)
}

/// Returns and records the Unix time for the files of the layer with this content.
///
/// Unchanged content keeps its time, because a new digest makes an upgrade reboot every node. New
/// content needs a new time: Kairos updates persistent directories such as /etc/systemd with
/// `rsync --update`, which skips a file that is older than the node's.
pub(crate) fn layer_mtime(layout: &Layout, content: String) -> Result<u64> {
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let Ok(mut origin) = layout.read_json::<Origin>(paths::IMAGE_ORIGIN) else {
        return Ok(now);
    };
    let mtime = match origin.changes {
        Some(previous) if previous.content == content => previous.mtime,
        Some(previous) => now.max(previous.mtime.saturating_add(1)),
        None => now,
    };
    origin.changes = Some(Changes { content, mtime });
    write(
        &layout.path(paths::IMAGE_ORIGIN),
        serde_json::to_vec(&origin)?,
    )?;
    Ok(mtime)
}

/// Stores the recorded origin on a finished archive. Errors are ignored, because some file systems
/// have no extended attributes. On such a file system, images are never reused.
pub(crate) fn attach_origin(layout: &Layout, archive: &Path) {
    if let Ok(origin) = std::fs::read(layout.path(paths::IMAGE_ORIGIN)) {
        setxattr(archive, ORIGIN, &origin, XattrFlags::empty()).ok();
    }
}

/// Writes the previous build's image to `target`, without the layers that were added to it.
/// Returns the warnings of that build. An error only says why the image has to be built.
pub(crate) fn restore(
    layout: &Layout,
    plan: &Plan,
    target: &Path,
    redactor: &Redactor,
    log: &mut impl Write,
) -> Result<String> {
    if plan.has_context() {
        add_context_to_sources(layout)?;
    }
    let archive = layout.path(paths::ARTIFACTS).join(plan.image_file());
    let mut text = vec![0; MAX_ORIGIN_BYTES];
    let length = getxattr(&archive, ORIGIN, &mut text).context("there is no previous image")?;
    text.truncate(length);
    let origin: Origin = serde_json::from_slice(&text)?;
    ensure!(
        origin.sources == sources(layout)?,
        "the previous image has other sources"
    );
    let fits = match origin.conversion {
        Conversion::NotRequested => {
            plan.skips_conversion() || Listing::from_archive(&archive)?.is_kairos()
        }
        Conversion::NotNeeded => true,
        Conversion::Done => !plan.skips_conversion(),
    };
    ensure!(fits, "only one of the two builds converts the image");
    for (name, id) in &origin.bases {
        ensure!(
            is_image_reference(name),
            "a base image is not from a registry"
        );
        // This pull costs nothing extra if the image has to be built, which needs the base image
        // too.
        let pull = with_usable_driver(layout, &buildah::pull(name, &plan.pull()), log)?;
        let printed = capture_stdout(&pull, redactor, log)?;
        ensure!(
            printed.lines().last() == Some(id),
            "the base image {name} has changed"
        );
    }
    let restored = Writer::from_built_image(&archive, target)
        .and_then(|image| image.finish(plan.archive_name()));
    if restored.is_err() {
        // Remove the partial archive, because buildah would not overwrite it.
        remove(target)?;
    }
    with_path("copy", &archive, restored)?;
    write(&layout.path(paths::IMAGE_ORIGIN), text)?;
    Ok(origin.warnings)
}

/// Adds the hash of the build context to [`paths::IMAGE_SOURCES`]. The first step cannot do this,
/// because it is unprivileged and may be unable to read the context.
fn add_context_to_sources(layout: &Layout) -> Result<()> {
    let hash = context::hash(&volume_content(&layout.path(paths::CONTEXT_VOLUME)))?;
    write(&layout.path(paths::IMAGE_SOURCES), sources(layout)? + &hash)
}

fn sources(layout: &Layout) -> Result<String> {
    let path = layout.path(paths::IMAGE_SOURCES);
    with_path("read", &path, std::fs::read_to_string(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_survive() {
        contracts::samples::check::<Origin>("image-origin");
    }
}
