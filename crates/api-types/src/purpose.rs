//! What a NodeOp is for, and what follows from that. Pure.

use kube::ResourceExt as _;

use crate::agent::node_config::is_node_config_command;
use crate::names::{ANNOTATION_DRAIN_DEFAULTS, VALUE_UPGRADE};
use crate::nodeop::{DrainOptions, NodeOp};
use crate::nodeopupgrade::upgrade_name;
use crate::rollback::is_rollback_command;

/// The command of the plugin's check of an image. It never runs, because the preflight of that
/// NodeOp skips every node.
pub const IMAGE_CHECK_COMMAND: [&str; 2] = ["true", "image-check"];

/// What a NodeOp is for. The API has no such field, because the Go operator's NodeOps lack it.
///
/// The purpose does not prove that an upgrade owns the NodeOp. After a restore from a backup, the
/// NodeOp may have only the upgrade's label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A user's command.
    Command,
    /// The plugin runs the preflight of an upgrade for its preview.
    ImageCheck,
    /// An upgrade installs its image, and reboots into it.
    Install,
    /// An upgrade writes the recovery system, which needs no reboot.
    Recovery,
    /// An administrator rolls nodes back.
    Rollback,
    /// An upgrade rolls its failed nodes back.
    AutomaticRollback,
    /// A NodeConfig writes or removes its cloud config, and reboots.
    NodeConfig,
}

impl NodeOp {
    /// Returns what the NodeOp is for.
    pub fn purpose(&self) -> Purpose {
        let rolls_back = is_rollback_command(&self.spec.command);
        match upgrade_name(self) {
            None if rolls_back => Purpose::Rollback,
            None if self.spec.command == IMAGE_CHECK_COMMAND => Purpose::ImageCheck,
            None if is_node_config_command(&self.spec.command) => Purpose::NodeConfig,
            None => Purpose::Command,
            Some(_) if rolls_back => Purpose::AutomaticRollback,
            Some(_) if self.spec.reboot_on_success => Purpose::Install,
            Some(_) => Purpose::Recovery,
        }
    }

    /// Returns the options with which the NodeOp drains. `delete_empty_dir_data` stays `None` only
    /// if the controller decides for each Pod, as it does in an upgrade.
    pub fn drain_options(&self) -> DrainOptions {
        let mut options = self.spec.drain_options.clone().unwrap_or_default();
        let purpose = self.purpose();
        let defaults = self.annotations().get(ANNOTATION_DRAIN_DEFAULTS);
        let drains_like_upgrade = purpose.is_part_of_upgrade()
            || purpose.is_rollback()
            || purpose == Purpose::NodeConfig
            || defaults.is_some_and(|defaults| defaults == VALUE_UPGRADE);
        // Without a reboot, no Pod can restart in place.
        if !drains_like_upgrade || !self.spec.reboot_on_success {
            options.delete_empty_dir_data.get_or_insert(false);
        }
        options
    }
}

// No match has a wildcard, so a new purpose does not compile until it answers each question.
impl Purpose {
    /// Returns `true` if the nodes boot an image that may fail. Such a NodeOp announces its
    /// verification to the watchdog, marks the nodes on which it fails, and follows their fallback.
    pub fn boots_new_image(self) -> bool {
        match self {
            Self::Install => true,
            Self::Command
            | Self::ImageCheck
            | Self::Recovery
            | Self::Rollback
            | Self::AutomaticRollback
            | Self::NodeConfig => false,
        }
    }

    /// Returns `true` if the user decides what changes on the nodes, and their image stays.
    pub fn is_user_change(self) -> bool {
        match self {
            Self::Command | Self::NodeConfig => true,
            Self::ImageCheck
            | Self::Install
            | Self::Recovery
            | Self::Rollback
            | Self::AutomaticRollback => false,
        }
    }

    /// Returns `true` if the NodeOp repairs failed nodes while nobody may be watching.
    pub fn is_automatic_rollback(self) -> bool {
        self.is_part_of_upgrade() && self.is_rollback()
    }

    /// Returns `true` if an upgrade has created the NodeOp.
    pub fn is_part_of_upgrade(self) -> bool {
        match self {
            Self::Install | Self::Recovery | Self::AutomaticRollback => true,
            Self::Command | Self::ImageCheck | Self::Rollback | Self::NodeConfig => false,
        }
    }

    /// Returns `true` for both kinds of rollback.
    pub fn is_rollback(self) -> bool {
        match self {
            Self::Rollback | Self::AutomaticRollback => true,
            Self::Command
            | Self::ImageCheck
            | Self::Install
            | Self::Recovery
            | Self::NodeConfig => false,
        }
    }
}
