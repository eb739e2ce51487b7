//! A note on the node about its last upgrade, which decides whether an automatic rollback applies.
//!
//! A rollback boots whatever is in the passive slot, and the controller that requests it cannot
//! know what that is by the time the rollback runs. Suppose that `v2` fails on a node, and its
//! rollback waits for a PDB. An administrator installs `v3`, which moves `v2` to the passive slot.
//! The rollback would now take the repaired node back to the image that has failed.
//!
//! So each upgrade notes for which request it has installed its image, and what both slots held
//! afterwards. An automatic rollback names its request, and acts only if the note and the slots
//! still agree with it. The slots reveal upgrades that leave no note, such as `kairos-agent
//! upgrade` at the console.
//!
//! The note also tells a retry that the active slot already holds its image.

use std::fs;

use anyhow::Context as _;
use kairos_host::boot_loader::{BootLoader, Slot};
use kairos_host::root::HostRoot;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::host::files::{read_json, write_atomically};

/// The directory of the note, on the persistent partition.
const DIRECTORY: &str = "usr/local/.kairos";
const FILE: &str = "usr/local/.kairos/last-upgrade.json";

/// Whether the system that an upgrade has replaced is worth returning to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PreviousImage {
    Working,
    /// An earlier upgrade had failed with it.
    Failed,
}

/// What the last upgrade has left in the slots of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastUpgrade {
    pub request: String,
    /// Identifies the files that were installed.
    pub build: String,
    pub previous: PreviousImage,
    /// Whether the two slots have different minor versions of Kubernetes. A retry that writes no
    /// slot cannot see that, because the node already runs the new one. Format 1 has not noted
    /// this, and a fallback to an older minor version could damage the datastore.
    #[serde(default = "may_change_kubernetes")]
    pub changes_kubernetes: bool,
    /// Hashes of the IDs of the active and the passive image.
    slots: [Option<Vec<u8>>; 2],
}

fn may_change_kubernetes() -> bool {
    true
}

impl LastUpgrade {
    /// Describes the slots as they are now, just after an upgrade for this request.
    pub(crate) fn new(
        request: &str,
        build: String,
        previous: PreviousImage,
        changes_kubernetes: bool,
        loader: &dyn BootLoader,
    ) -> Self {
        Self {
            request: request.to_owned(),
            build,
            previous,
            changes_kubernetes,
            slots: slots(loader),
        }
    }

    /// Returns `None` if the node has no note. Fails if it has one that cannot be read.
    pub(crate) fn read(host: &HostRoot) -> anyhow::Result<Option<Self>> {
        read_json(&host.join(FILE)).with_context(|| format!("failed to read /{FILE}"))
    }

    /// Returns `true` if both slots still hold what the note describes.
    pub(crate) fn is_current(&self, loader: &dyn BootLoader) -> bool {
        self.slots == slots(loader)
    }

    /// Returns `true` if the passive slot still holds the image that the note calls working.
    pub(crate) fn has_working_passive_image(&self, loader: &dyn BootLoader) -> bool {
        let ([_, noted], [_, passive]) = (&self.slots, &slots(loader));
        self.previous == PreviousImage::Working && noted == passive
    }

    /// Replaces the note on the node.
    pub(crate) fn write(&self, host: &HostRoot) -> anyhow::Result<()> {
        let json = serde_json::to_vec(self)?;
        fs::create_dir_all(host.join(DIRECTORY))
            .and_then(|()| write_atomically(&host.join(FILE), &json))
            .with_context(|| format!("failed to write /{FILE}"))
    }
}

/// Returns the state of the previous image, if the node still has the image that was installed for
/// this request. Returns `None` if it has another image, or no note.
pub(crate) fn previous_image(
    host: &HostRoot,
    loader: &dyn BootLoader,
    request: &str,
) -> anyhow::Result<Option<PreviousImage>> {
    Ok(LastUpgrade::read(host)?
        .filter(|note| note.request == request && note.is_current(loader))
        .map(|note| note.previous))
}

fn slots(loader: &dyn BootLoader) -> [Option<Vec<u8>>; 2] {
    [Slot::Active, Slot::Passive].map(|slot| {
        let id = loader.image_id(slot)?;
        Some(digest(&SHA256, &id.0).as_ref().to_vec())
    })
}
