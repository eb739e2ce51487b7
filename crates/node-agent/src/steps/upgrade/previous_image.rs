//! Prepares the running system for its time in the passive slot, so that a fallback returns to the
//! node as it is now. This comes before the write, because the power may fail just after that.

use api_types::agent::MOUNTED_AGENT_PATH;
use kairos_host::boot_loader::{ImageId, Slot};

use super::target::Target;
use crate::host::previous_image::image_files::{ImageFiles, Source};
use crate::host::previous_image::passive_boot;

/// Enables the extensions of the system `running` for the passive slot, and saves the node's files
/// that the `new` system is going to replace. Returns a warning about files that are not saved.
pub(super) fn prepare(
    target: &Target<'_>,
    running: Option<&ImageId>,
    new: Source<'_>,
) -> anyhow::Result<Option<String>> {
    passive_boot::make_links_relative(&target.node_root)?;
    passive_boot::replace_extensions(&target.node_root, &target.boot)?;
    // An earlier upgrade may have been interrupted after its write.
    commit(target);
    let warning = running.and_then(|running| save_files(target, running, new));
    target.container.sync(&target.node_root);
    Ok(warning)
}

/// Deletes the files that were kept for the image which the passive slot held before the write.
pub(super) fn commit(target: &Target<'_>) {
    let passive = target.boot_loader().image_id(Slot::Passive);
    if let Err(error) = ImageFiles::new(&target.node_root).commit(passive) {
        let line = format!("failed to replace the files of the last upgrade: {error:#}");
        target.commands.log(&line);
    }
}

fn save_files(target: &Target<'_>, running: &ImageId, new: Source<'_>) -> Option<String> {
    let agent = target.image_root.join(MOUNTED_AGENT_PATH);
    let directories = match ImageFiles::new(&target.node_root).save(new, &agent, running.clone()) {
        Ok(left_out) if left_out.is_empty() => return None,
        Ok(left_out) => left_out.join(", "),
        Err(error) => format!("all persistent directories ({error:#})"),
    };
    Some(format!(
        "After a fallback or a rollback, the image's files would stay in {directories}."
    ))
}
