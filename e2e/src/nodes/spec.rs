//! Describes a node before it boots.

use std::collections::BTreeMap;
use std::path::PathBuf;

const AGENT: &str = include_str!("../../assets/node/kairos-agent.sh");
const JOURNALCTL: &str = include_str!("../../assets/node/journalctl.sh");
const ROLLBACK: &str = include_str!("../../assets/node/rollback.sh");
const STAGES: &str = include_str!("../../assets/node/stages.sh");
const SYSTEMCTL: &str = include_str!("../../assets/node/systemctl.sh");

/// The boot state of a Kairos node, as the kernel command line shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BootState {
    /// The active image.
    #[default]
    Active,
    /// The passive image.
    Passive,
    /// The recovery image.
    Recovery,
    /// The kernel command line does not show the boot state.
    Unknown,
}

impl BootState {
    /// Returns a kernel command line that shows this boot state.
    pub(super) fn command_line(self) -> String {
        let label = match self {
            Self::Active => " root=LABEL=COS_ACTIVE",
            Self::Passive => " root=LABEL=COS_PASSIVE",
            Self::Recovery => " root=LABEL=COS_RECOVERY",
            Self::Unknown => "",
        };
        format!("BOOT_IMAGE=/boot/vmlinuz console=tty1{label}\n")
    }

    /// Returns the name of the marker file in /run/cos for this boot state, or none if it is
    /// unknown.
    pub(super) fn marker_file(self) -> Option<&'static str> {
        match self {
            Self::Active => Some("active_mode"),
            Self::Passive => Some("passive_mode"),
            Self::Recovery => Some("recovery_mode"),
            Self::Unknown => None,
        }
    }
}

/// A node to start.
#[derive(Debug, Clone, Default)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "each is a property of its own"
)]
pub struct NodeSpec {
    /// Name of the Node, and host name.
    pub name: String,
    /// Labels of the Node. The admin sets them, so role labels are allowed.
    pub labels: BTreeMap<String, String>,
    /// Content of /etc/kairos-release. If absent, the file does not exist, as on a node without
    /// Kairos.
    pub kairos_release: Option<String>,
    /// The boot state that /proc/cmdline shows.
    pub boot_state: BootState,
    /// The boot state that the marker file in /run/cos shows. If absent, the directory does not
    /// exist, as on a node without Kairos.
    pub marker: Option<BootState>,
    /// True if the node has the partitions of a Kairos node and boots a system from them.
    pub kairos_disk: bool,
    /// True if the upgrade preflight finds the prerequisites for automatic fallback.
    pub can_fall_back: bool,
    /// True if privileged Pods can use loop devices. On a node with `kairos_disk`, they always can.
    pub loop_devices: bool,
    /// Further files, by their paths below the node's root. Scripts with `#!` are executable.
    pub files: BTreeMap<String, String>,
    /// Further binaries of this machine for /usr/local/bin, which all nodes of a cluster share.
    pub binaries: Vec<PathBuf>,
}

impl NodeSpec {
    /// Describes a worker without Kairos release data.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }

    /// Adds a label.
    #[must_use]
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.insert(key.into(), value.into());
        self
    }

    /// Adds the role label of the control plane.
    #[must_use]
    pub fn control_plane(self) -> Self {
        self.label("node-role.kubernetes.io/control-plane", "")
    }

    /// Sets the content of /etc/kairos-release.
    #[must_use]
    pub fn kairos_release(mut self, content: impl Into<String>) -> Self {
        self.kairos_release = Some(content.into());
        self
    }

    /// Sets the boot state that /proc/cmdline shows. A container sees the command line of the
    /// machine, so Pods must read the node's file.
    #[must_use]
    pub fn boot_state(mut self, state: BootState) -> Self {
        self.boot_state = state;
        self
    }

    /// Sets the boot state that the marker file in /run/cos shows.
    #[must_use]
    pub fn marker(mut self, state: BootState) -> Self {
        self.marker = Some(state);
        self
    }

    /// Gives the node the partitions of a Kairos node. `release` is the first content of its
    /// /etc/kairos-release. Later, `kairos-agent` changes it.
    #[must_use]
    pub fn kairos_disk(mut self, release: impl Into<String>) -> Self {
        self.kairos_disk = true;
        self.kairos_release(release)
    }

    /// Adds the files that the upgrade preflight checks for automatic fallback: the systemd
    /// directory and the Kairos GRUB environment.
    #[must_use]
    pub fn can_fall_back(mut self) -> Self {
        self.can_fall_back = true;
        self
    }

    /// Adds stand-ins for the commands with which a rollback changes the boot entry.
    #[must_use]
    pub fn can_roll_back(self) -> Self {
        self.file("usr/sbin/mount", ROLLBACK)
            .file("usr/sbin/grub-editenv", ROLLBACK)
    }

    /// Keeps /etc/systemd and /etc/rancher, and runs the node agent's cloud configs at each boot.
    /// An upgrade arms the watchdog only if its image has [the
    /// commands](crate::images::with_watchdog_commands).
    #[must_use]
    pub fn runs_watchdog(self) -> Self {
        self.can_fall_back()
            .can_roll_back()
            .file("usr/sbin/systemctl", SYSTEMCTL)
            .file("etc/node/stages.sh", STAGES)
    }

    /// Like [`Self::runs_watchdog`], for docs/configuration.md. Its `kairos-agent` checks a user's
    /// cloud config, and runs its files and commands at each boot. Its kubelet gets the flags in a
    /// drop-in of k3s, and starts before the stage `boot`.
    #[must_use]
    pub fn runs_cloud_configs(self) -> Self {
        self.runs_watchdog()
            .file("usr/bin/kairos-agent", AGENT)
            .file("usr/bin/journalctl", JOURNALCTL)
    }

    fn file(mut self, path: &str, content: &str) -> Self {
        self.files.insert(path.to_owned(), content.to_owned());
        self
    }

    /// Lets privileged Pods use loop devices, as builds of disk images need them.
    #[must_use]
    pub fn loop_devices(mut self) -> Self {
        self.loop_devices = true;
        self
    }
}
