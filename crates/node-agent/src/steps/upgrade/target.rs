//! The node and the image of an upgrade, shared by all three steps.

use std::fs;

use anyhow::Context as _;
use api_types::agent::{NodeRole, SkipPolicy, UnknownDigest, UpgradeOptions, UpgradeStage};
use api_types::names::{
    ENV_IMAGE_DIGEST, ENV_NODE_CREATED_AT, ENV_NODE_IS_NEW, ENV_NODE_NAME, ENV_NODE_ROLE,
};
use kairos_host::boot::{Boot, BootState};
use kairos_host::boot_loader::systemd_boot::SystemdBoot;
use kairos_host::boot_loader::{self, BootLoader, Slot, grub};
use kairos_host::commands::Commands;
use kairos_host::digest;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;

use super::args::UpgradeArgs;
use crate::host::previous_image::datastore::{has_datastore, kubernetes_downgrade};
use crate::host::trusted_boot;
use crate::steps::container::Container;

/// Records the last image that was written to the active slot. /run is empty after each boot.
pub(super) const WRITTEN_IMAGE_FILE: &str = "run/kairos-upgrade-written";

/// Whether the running system was installed from the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Same,
    Different,
    /// There are no two digests to compare, and the image has no version.
    Unknown,
}

/// The node to upgrade and the image to install.
pub(super) struct Target<'a> {
    pub(super) options: &'a UpgradeOptions,
    pub(super) exclude_paths: &'a [String],
    pub(super) container: &'a Container<'a>,
    pub(super) commands: &'a Commands,
    /// The root file system of the container, which becomes the new system.
    pub(super) image_root: HostRoot,
    pub(super) node_root: HostRoot,
    pub(super) image: Release,
    /// The release of the running system.
    pub(super) node: Release,
    /// `None` if the node uses its own copy of the image, such as one imported from a file.
    pub(super) image_digest: Option<&'a str>,
    /// `None` unless an upgrade by this operator has installed the running system. A damaged record
    /// is kept, so that it matches no image. Otherwise, equal versions would skip the node.
    pub(super) node_digest: Option<String>,
    pub(super) boot: Boot,
}

impl<'a> Target<'a> {
    pub(super) fn read(
        args: &'a UpgradeArgs,
        container: &'a Container<'a>,
    ) -> anyhow::Result<Self> {
        let node_root = HostRoot::open(container.host_directory()?)?;
        let image_root = HostRoot::open(&container.root)?;
        let mut boot = Boot::read(&node_root)?;
        if boot.command_line.is_empty() {
            // The node's own file is not visible, but the container runs on the same kernel.
            let command_line = image_root.read_text("proc/cmdline")?.unwrap_or_default();
            boot = Boot::new(&command_line, &node_root);
        }
        let image = Release::read(&image_root)?;
        let node = Release::read(&node_root)?;
        let [image_version, node_version] = [&image, &node].map(|release| {
            release
                .full_version()
                .unwrap_or_else(|| "version unknown".to_owned())
        });
        let commands = &container.commands;
        commands.log(&format!(
            "image: {image_version}; node: {node_version}, booted {}",
            boot.state
        ));
        Ok(Self {
            options: &args.options,
            exclude_paths: &args.exclude_paths,
            container,
            commands,
            image_digest: commands.variable(ENV_IMAGE_DIGEST),
            node_digest: node_root
                .read_text(digest::FILE)?
                .map(|text| text.trim().to_owned())
                .filter(|text| !text.is_empty()),
            image_root,
            node_root,
            image,
            node,
            boot,
        })
    }

    pub(super) fn role(&self) -> anyhow::Result<NodeRole> {
        let role = self.container.variable(ENV_NODE_ROLE)?;
        role.parse()
            .with_context(|| format!("{ENV_NODE_ROLE} has the unknown value {role}"))
    }

    pub(super) fn boot_loader(&self) -> Box<dyn BootLoader + '_> {
        boot_loader::detect(&self.node_root, &self.boot)
    }

    /// Returns `true` if the Node was created after the upgrade was requested, or was selected
    /// after it had finished.
    pub(super) fn is_new_node(&self) -> bool {
        let created = self.commands.variable(ENV_NODE_CREATED_AT);
        let created = created.and_then(|seconds| seconds.parse::<i64>().ok());
        created
            .zip(self.options.new_nodes_since)
            .is_some_and(|(created, since)| created > since)
            || self.commands.variable(ENV_NODE_IS_NEW).is_some()
    }

    /// Compares the running system with the image: by digest if possible, and otherwise by their
    /// release files.
    pub(super) fn compare(&self) -> Comparison {
        let is_same = match (self.image_digest, &self.node_digest) {
            (Some(image), Some(node)) => image == node,
            (Some(_), None) if self.options.unknown_digest == UnknownDigest::Upgrade => false,
            _ if self.image.version().is_none() => return Comparison::Unknown,
            _ => {
                let bases = self.image.flavor_release().zip(self.node.flavor_release());
                let tools = self.image.init_version().zip(self.node.init_version());
                self.node.full_version() == self.image.full_version()
                    && tools.is_none_or(|(image, node)| image == node)
                    && bases.is_none_or(|(image, node)| image == node)
            }
        };
        if is_same {
            Comparison::Same
        } else {
            Comparison::Different
        }
    }

    /// Returns `true` if the active system needs no upgrade: the node runs the image, boots it
    /// next, and the upgrade is not forced.
    pub(super) fn is_up_to_date(&self) -> anyhow::Result<bool> {
        Ok(self.options.stage.writes_active()
            && self.options.skip != SkipPolicy::Never
            && self.compare() == Comparison::Same
            && self.boots_same_system_next()?)
    }

    /// Returns `true` if the recovery system must stay as it is, because the node has fallen back,
    /// was rolled back or has got another image since its active system was verified.
    pub(super) fn has_left_image(&self) -> anyhow::Result<bool> {
        Ok(self.options.stage == UpgradeStage::RecoveryAfterActive
            && (self.compare() == Comparison::Different || !self.boots_same_system_next()?))
    }

    /// Returns `true` if the running system is in the active slot and boots next. Call this only if
    /// the node runs the image.
    fn boots_same_system_next(&self) -> anyhow::Result<bool> {
        // The node has booted another slot, so the active slot may hold a different system.
        if matches!(self.boot.state, BootState::Passive | BootState::Recovery) {
            return Ok(false);
        }
        let is_in_active_slot = match self.written_record() {
            _ if self.boot.is_trusted() => {
                let layout = SystemdBoot::new(&self.node_root).layout()?;
                trusted_boot::running_uki(&self.node_root, &layout, Slot::Active).is_some()
            }
            Some(record) => record.starts_with(&self.image_name()),
            None => !self.was_moved_to_passive(),
        };
        Ok(is_in_active_slot && self.boot_loader().next_boot()? == Slot::Active)
    }

    /// Returns the start of this image's entry in [`WRITTEN_IMAGE_FILE`]: its version, and its
    /// digest or else the versions of its base system and its kairos-init. Each word is followed by
    /// a space.
    fn image_name(&self) -> String {
        let version = self.image.full_version().unwrap_or_default();
        let mut words = vec![version.as_str()];
        if let Some(digest) = self.image_digest {
            words.push(digest);
        } else {
            words.extend(self.image.flavor_release());
            words.extend(self.image.init_version().map(|version| version.0));
        }
        words.join(" ") + " "
    }

    /// Returns the record of the image that an upgrade has written in this boot.
    pub(super) fn written_record(&self) -> Option<String> {
        let record = fs::read_to_string(self.node_root.join(WRITTEN_IMAGE_FILE)).ok()?;
        Some(record.trim_end_matches('\n').to_owned()).filter(|record| !record.is_empty())
    }

    /// Returns the prefix of this image's record: its name, and its layers, which distinguish two
    /// images with the same version and no digest.
    pub(super) fn image_identity(&self) -> anyhow::Result<String> {
        let mounts = self.container_mounts()?;
        let root = mounts.lines().find(|mount| mount.contains(" / overlay "));
        let layers = root.and_then(|root| root.split_once("lowerdir"));
        let layers = layers.and_then(|(_, options)| options.split(",upperdir").next());
        let name = self.image_name();
        Ok(format!("{name}{} ", layers.unwrap_or_default()))
    }

    /// Identifies the files that this upgrade installs, across reboots.
    pub(super) fn build_id(&self) -> anyhow::Result<String> {
        let image = match self.image_digest {
            Some(digest) => digest.to_owned(),
            None => self.image_identity()?,
        };
        Ok(format!("{image} {}", self.exclude_paths.join(" ")))
    }

    /// Returns the mount table of the container. A table that cannot be read is an error: taken as
    /// empty, it would make two images with the same version look the same.
    fn container_mounts(&self) -> anyhow::Result<String> {
        let table = fs::read(self.image_root.join("proc/mounts"))
            .context("failed to read /proc/mounts of the container")?;
        // The table includes the node's mounts, whose paths need not be UTF-8.
        Ok(String::from_utf8_lossy(&table).into_owned())
    }

    pub(super) fn was_moved_to_passive(&self) -> bool {
        was_moved_to_passive(&self.image_root)
    }

    /// Returns a recommendation to roll back if the passive image has the requested version, unless
    /// the rollback would reject its Kubernetes. Detecting this requires debugfs in the image.
    pub(super) fn rollback_advice(&self) -> Option<String> {
        let is_rejected = has_datastore(&self.node_root, self.role().ok()?)
            && kubernetes_downgrade(&self.node, &self.image).is_some();
        if self.boot.state != BootState::Active || self.was_moved_to_passive() || is_rejected {
            return None;
        }
        let passive = self.node_root.join(&grub::image_path(Slot::Passive));
        let file = self
            .commands
            .probe("debugfs", &[&"-R", &"cat /etc/kairos-release", &passive]);
        let version = Release::parse(&file.stdout).full_version()?;
        let node = self.commands.variable(ENV_NODE_NAME)?;
        (Some(version) == self.image.full_version()).then(|| {
            format!(
                "The node's previous image has this version. To boot it, run kubectl kairos \
                 rollback {node}."
            )
        })
    }
}

/// Returns `true` if the file of the running system is now passive.img. On a node that has booted
/// its active image, this means that an upgrade in this boot has put a new one in its place.
pub(super) fn was_moved_to_passive(container_root: &HostRoot) -> bool {
    fs::read_dir(container_root.join("sys/block"))
        .into_iter()
        .flatten()
        .flatten()
        .any(|device| {
            let file = fs::read_to_string(device.path().join("loop/backing_file"));
            file.is_ok_and(|file| file.trim_end().ends_with("/cOS/passive.img"))
        })
}
