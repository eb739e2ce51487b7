//! Creates the image that has the same root file system as the boot files.

use std::io;
use std::process::{ChildStdout, Stdio};

use anyhow::{Result, ensure};
use clap::Args;

use super::archive::Writer;
use super::checksum::Checksum;
use crate::plan::tools::command_line::Argv;
use crate::plan::tools::tar;
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, with_path};
use crate::worker::inspect::architecture;
use crate::worker::tools::process::{command, not_started};
use crate::worker::tools::reuse::layer_mtime;

/// Name and architecture of the image.
#[derive(Debug, Args)]
pub(crate) struct Pack {
    /// The architecture of the image. Default: the architecture of this machine.
    #[arg(long)]
    arch: Option<String>,
    /// The name of the image.
    name: String,
}

impl Pack {
    /// Creates [`paths::PACKED_ARCHIVE`]. A built image keeps its layers and settings, and gets the
    /// changes as another layer. An image that was only unpacked becomes a single layer.
    pub(crate) fn run(self, layout: &Layout, plan: &Plan) -> Result<()> {
        let target = layout.path(paths::PACKED_ARCHIVE);
        let path = |path| layout.path(path).to_string_lossy().into_owned();
        let root = path(paths::ROOT);
        let mut layers = Vec::new();
        let image = if let Some(built) = layout.built_archive() {
            if plan.has_changes() {
                let at = |mtime| tar::pack_listed(&root, &path(paths::CHANGED_FILES), mtime);
                let mut hasher = Checksum::new();
                read_tar(&at(0), |mut layer| {
                    io::copy(&mut layer, &mut hasher)?;
                    Ok(())
                })?;
                let changes = at(layer_mtime(layout, hex::encode(hasher.finalize()))?);
                layers.push((changes, "OSArtifact: bundles, overlay and release files"));
            }
            Writer::take_built_image(&built, &target)
        } else {
            layers.push((tar::pack(&root), "OSArtifact: root file system"));
            let arch = self.arch.as_deref().unwrap_or_else(|| architecture::host());
            Writer::empty(&target, arch)
        };
        if plan.pushes_signed_files() {
            layers.push((tar::pack(&path(paths::SIGNED)), "OSArtifact: signed files"));
        }
        let mut image = with_path("write", &target, image)?;
        for (argv, description) in layers {
            read_tar(&argv, |layer| {
                with_path("write", &target, image.add_layer(layer, description))
            })?;
        }
        with_path("write", &target, image.finish(&self.name))
    }
}

/// Runs a tar command, and passes its output to `read`.
fn read_tar(argv: &Argv, read: impl FnOnce(ChildStdout) -> Result<()>) -> Result<()> {
    let spawned = command(argv).stdout(Stdio::piped()).spawn();
    let mut tar = spawned.map_err(|error| not_started(argv, &error))?;
    let result = tar.stdout.take().map_or(Ok(()), read);
    let status = tar.wait()?;
    result?;
    ensure!(status.success(), "tar failed with {status}");
    Ok(())
}
