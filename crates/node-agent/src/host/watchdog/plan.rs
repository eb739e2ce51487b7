//! What the rollback watchdog guards, and the hook that carries this plan into later boots.
//!
//! The hook writes the plan and a systemd unit to `/run`, and the unit starts a copy of this
//! binary. The watchdog keeps comparing its plan with the one in `/oem`, so removing that hook
//! stops it, and so does the hook of a later operation.
//!
//! A boot that hangs before systemd never starts that unit. So the hook also starts a *timer*, in
//! the first stage, where only a shell is at hand. The timer undoes nothing: it resets the machine,
//! and the boot loader or the watchdog counts that boot like any other that has failed.
//!
//! A NodeOp's watchdog lives on the persistent partition, which a change may keep from being
//! mounted. Its hook then runs the *rescue* script, which restores just enough of `/oem` for the
//! next boot to have that partition again. So it does in the third boot in a row that has not
//! reached systemd, because a hang or a failed mount ends a boot before the watchdog's stage.

use anyhow::Context as _;
use api_types::agent::CONFIGURATION_DIRECTORY;
use kairos_host::boot_loader::grub::Grub;
use kairos_host::boot_loader::systemd_boot::SystemdBoot;
use kairos_host::boot_loader::{BootLoader, ImageId, Slot};
use kairos_host::root::HostRoot;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use strum::EnumIter;

use crate::host::files::OEM;
use crate::host::watchdog::HOOK;
use crate::host::watchdog::configuration::rescue_filter;
use crate::host::watchdog::notes::{IMAGE_DIRECTORY, Note, Notes, spare_directory};

/// Has the files that a watchdog needs for only one boot.
pub(crate) const RUNTIME_DIRECTORY: &str = "/run/rollback-watchdog";
/// The plan of the watchdog that runs in this boot, as JSON.
pub(crate) const RUNNING_PLAN: &str = "/run/rollback-watchdog/plan.json";
/// The name of the systemd unit.
pub(crate) const UNIT: &str = "rollback-watchdog.service";
/// The directory of that unit.
pub(crate) const UNIT_DIRECTORY: &str = "/run/systemd/system";

/// The copy of this binary for an upgrade with GRUB. The new image may fail to mount the persistent
/// partition, but it cannot boot without this one. `/oem` is too small.
const STATE_BINARY: &str = "/run/initramfs/cos-state/node-agent";
/// The copy in the other cases. A NodeOp's hook has to run in a stage in which immucore hides the
/// state partition. Trusted Boot has no such partition, and anybody can write to its EFI partition.
pub(crate) const PERSISTENT_BINARY: &str = "/usr/local/.kairos/node-agent";

/// The script of the timer. [`Plan::to_timer`] sets its variables.
const TIMER: &str = include_str!("boot_timer.sh");
/// The rescue script. [`rescue_script`] sets its variables.
const RESCUE: &str = include_str!("rescue.sh");
/// The least time that a boot gets to reach systemd, which is the least `fallbackAfterSeconds`.
const MIN_TIMER_SECONDS: u32 = 300;

/// Everything that an operation tells its watchdog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// What to undo.
    pub change: Change,
    /// When to undo it.
    pub timeouts: Timeouts,
    /// The result of the trial.
    pub probe: Probe,
}

/// What the watchdog would undo. No two operations have the same value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Change {
    /// An upgrade.
    Image {
        /// What selects the previous image.
        loader: Loader,
        /// The hash of the new image's ID, in hexadecimal. `None` in an *unfinished* plan, which an
        /// upgrade installs before it writes the image, in case the power fails afterwards.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        active: Option<String>,
        /// The same for the previous image.
        passive: String,
        /// The ID of the boot in which it has run, because a retry may leave the same images.
        boot: String,
    },
    /// The command of a NodeOp.
    Configuration {
        /// That NodeOp as its claim names it: `NAMESPACE/NAME@UID`.
        owner: String,
    },
}

/// The boot loader of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Loader {
    /// GRUB, which tries a new image twice.
    Grub,
    /// systemd-boot, with Trusted Boot. It tries a new image three times.
    SystemdBoot,
}

impl Loader {
    /// Returns what a plan calls the image in a slot, or `None` if it cannot be read.
    pub fn image(self, host: &HostRoot, slot: Slot) -> Option<String> {
        let id = match self {
            Self::Grub => Grub::new(host).image_id(slot),
            Self::SystemdBoot => SystemdBoot::new(host).image_id(slot),
        }?;
        Some(image_name(&id))
    }
}

/// Returns what a plan calls an image. The ID of a UKI has 8 KiB, so this is a hash.
pub(crate) fn image_name(id: &ImageId) -> String {
    hex::encode(digest(&SHA256, &id.0))
}

/// How long the watchdog waits, in seconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Timeouts {
    /// From the boot until the node has joined its cluster.
    pub join: u32,
    /// From then until the operator has verified the node.
    pub verify: u32,
}

/// How the watchdog finds out whether its node is in the cluster. Its trial prints this as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Probe {
    /// The name of the Node.
    pub node: String,
    /// The path of the kubelet's kubeconfig, with which the watchdog reads that Node.
    pub kubeconfig: String,
    /// `true` for a control-plane node that has reached a gateway before the change. Such a node
    /// talks to its own API server, so it looks healthy even without a network.
    pub needs_gateway: bool,
    /// The first kind of uplink that has answered then. `None` means an IPv4 gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uplink: Option<Uplink>,
    /// The UID of the Node. Without it, any Node of that name counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
}

/// Where a default route leads. A node needs the kind that it had before the change, or an earlier
/// one. Router advertisements or a modem would otherwise hide a lost IPv4 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, EnumIter)]
#[serde(rename_all = "camelCase")]
pub enum Uplink {
    /// A gateway that answers ARP requests.
    Ipv4Gateway,
    /// A gateway that answers neighbor solicitations.
    Ipv6Gateway,
    /// A link without hardware addresses, such as that of PPP, a modem or a tunnel.
    PointToPoint,
}

impl Change {
    /// Returns the name of the image that the watchdog guards. With an unfinished plan, that is the
    /// one in the active slot, once the upgrade has moved the previous image to the passive slot.
    pub(crate) fn new_image(&self, host: &HostRoot) -> Option<String> {
        let Self::Image {
            loader,
            active,
            passive,
            ..
        } = self
        else {
            return None;
        };
        active.clone().or_else(|| {
            let found = loader.image(host, Slot::Active)?;
            let is_written = found != *passive && loader.image(host, Slot::Passive)? == *passive;
            is_written.then_some(found)
        })
    }

    /// Returns the notes about this change.
    pub(crate) fn notes<'a>(&self, host: &'a HostRoot) -> Notes<'a> {
        match self {
            Self::Image { .. } => Notes::for_image(host),
            Self::Configuration { .. } => Notes::for_configuration(host),
        }
    }

    /// Returns the path of the binary that guards this change.
    pub fn binary(&self) -> &'static str {
        match self {
            Self::Image {
                loader: Loader::Grub,
                ..
            } => STATE_BINARY,
            Self::Image { .. } | Self::Configuration { .. } => PERSISTENT_BINARY,
        }
    }
}

impl Plan {
    /// Returns the plan of the armed watchdog, or `None` if `/oem` has no hook. Fails if the hook
    /// cannot be read, or has lost its plan.
    pub(crate) fn read(host: &HostRoot) -> anyhow::Result<Option<Self>> {
        Self::read_in(host, OEM)
    }

    /// Like [`Self::read`], for the hook in this directory.
    pub(crate) fn read_in(host: &HostRoot, directory: &str) -> anyhow::Result<Option<Self>> {
        let Some(hook) = host.read_text(&format!("{directory}/{HOOK}"))? else {
            return Ok(None);
        };
        // The plan is one line, so it survives a command that has made the YAML around it invalid.
        hook.lines()
            .find_map(|line| serde_json::from_str(line).ok())
            .map(Some)
            .with_context(|| format!("/{directory}/{HOOK} has no plan"))
    }

    /// Returns `true` if the armed watchdog checks the gateway, or if that cannot be read.
    pub(crate) fn needs_gateway(host: &HostRoot) -> bool {
        match Self::read(host) {
            Ok(plan) => plan.is_some_and(|plan| plan.probe.needs_gateway),
            Err(_) => needs_gateway_in_format_1(host).unwrap_or(true),
        }
    }

    /// Returns the plan with which the watchdog was started in this boot.
    pub(crate) fn read_running(host: &HostRoot) -> anyhow::Result<Self> {
        let json = host.read_text(RUNNING_PLAN)?.unwrap_or_default();
        serde_json::from_str(&json).with_context(|| format!("failed to read {RUNNING_PLAN}"))
    }

    /// Returns the plan as one line. It never contains `{{`, at which Kairos would start to expand
    /// a Go template.
    pub(crate) fn to_json(&self) -> String {
        // Serializing plain values cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the systemd unit. It has no default dependencies, so that it also starts if a later
    /// stage hangs, but it waits for the partitions. At a shutdown, the watchdog gets SIGTERM while
    /// they are still mounted. The binary is missing in the recovery system, and after a reset.
    ///
    /// With `SELinux`, the shell gives the process the domain of an ordinary service, whatever the
    /// label of the binary is.
    pub(crate) fn to_unit(&self) -> String {
        let binary = self.change.binary();
        format!(
            "[Unit]
Description=Undoes an upgrade or a change unless the node works with it
DefaultDependencies=no
IgnoreOnIsolate=yes
Conflicts=shutdown.target
Before=shutdown.target
After=oem.mount efi.mount usr-local.mount run-initramfs-cos\\x2dstate.mount
ConditionPathExists={binary}
[Service]
KillMode=mixed
Restart=on-failure
StandardOutput=journal+console
SyslogIdentifier=rollback-watchdog
ExecStart=/bin/sh -c 'exec {binary} watchdog watch'
"
        )
    }

    /// Returns the script that starts the timer.
    ///
    /// A node gets twice `fallbackAfterSeconds` if nothing answers, and all tries of an image have
    /// to fit into that time too. After an upgrade, the previous image is the last resort, so it
    /// may take as long as it likes.
    fn to_timer(&self) -> String {
        let join = self.timeouts.join;
        let (systems, seconds) = match self.change {
            Change::Image { loader, .. } => match loader {
                Loader::Grub => ("active", join),
                Loader::SystemdBoot => ("active", (join / 3 * 2).max(MIN_TIMER_SECONDS)),
            },
            Change::Configuration { .. } => ("active passive", join),
        };
        let notes = spare_directory(match self.change {
            Change::Image { .. } => IMAGE_DIRECTORY,
            Change::Configuration { .. } => CONFIGURATION_DIRECTORY,
        });
        let (count, hung) = (Note::TimedBoots, Note::Hung);
        format!(
            "seconds={seconds} systems='{systems}' hook=/{OEM}/{HOOK}\n\
             count={notes}/{count} hung={notes}/{hung}\n\
             {TIMER}"
        )
    }

    /// Returns the cloud config that starts the timer and the watchdog. The stage of the latter
    /// runs before systemd reads its units, and before the one in which other cloud configs usually
    /// write files.
    pub fn to_hook(&self) -> String {
        let timer = self.to_timer().trim_end().replace('\n', "\n          ");
        let unit = self.to_unit().trim_end().replace('\n', "\n            ");
        let plan = self.to_json();
        let binary = self.change.binary();
        let [mut early_rescue, mut rescue_file, mut restore] = [const { String::new() }; 3];
        if let Change::Configuration { .. } = self.change {
            let path = format!("{RUNTIME_DIRECTORY}/rescue.sh");
            let script = rescue_script().trim_end().replace('\n', "\n            ");
            rescue_file = format!(
                "
        - path: {path}
          permissions: 0600
          content: |
            {script}"
            );
            early_rescue = format!("\n        - sh {path} rootfs\n      files:{rescue_file}");
            restore = format!(
                "        - test ! -e {binary} || {binary} watchdog boot
        - sh {path} initramfs
"
            );
        }
        format!(
            "#cloud-config
# To keep the change that this watchdog guards, run: rm /{OEM}/{HOOK}
name: Rollback watchdog
stages:
  rootfs.before:
    - name: Reset the machine if this boot hangs
      commands:
        - |
          {timer}{early_rescue}
  initramfs.before:
    - name: Start the watchdog
      files:
        - path: {UNIT_DIRECTORY}/{UNIT}
          permissions: 0644
          content: |
            {unit}
        - path: {RUNNING_PLAN}
          permissions: 0600
          content: |
            {plan}{rescue_file}
      commands:
        - mkdir -p {UNIT_DIRECTORY}/sysinit.target.wants
        - ln -sf ../{UNIT} {UNIT_DIRECTORY}/sysinit.target.wants/
{restore}"
        )
    }
}

fn rescue_script() -> String {
    let notes = spare_directory(CONFIGURATION_DIRECTORY);
    let (copy, rescued) = (Note::RescueCopy, Note::Rescued);
    let count = Note::TimedBoots;
    let filter = rescue_filter().collect::<Vec<_>>().join(" ");
    format!(
        "binary={PERSISTENT_BINARY} files={RUNTIME_DIRECTORY}/files/\n\
         copy={notes}/{copy} rescued={notes}/{rescued}\n\
         count={notes}/{count} filter='{filter}'\n\
         {RESCUE}"
    )
}

/// The hook of format 1 has no plan, but passes the result of the trial to a shell script.
fn needs_gateway_in_format_1(host: &HostRoot) -> Option<bool> {
    let hook = host.read_text(&format!("{OEM}/{HOOK}")).ok()??;
    let (_, arguments) = hook.split_once("/watchdog.sh boot ")?;
    Some(arguments.contains(" control-plane reached "))
}
