//! A machine as it really is, whatever its Node shows.

use std::collections::{BTreeMap, BTreeSet};

use node_agent::at_boot::watchdog::rules::{self, FallbackOwner, Timeouts, Trial, Verification};

use crate::time::Seconds;

const HEARTBEAT_INTERVAL: Seconds = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    ControlPlane,
    Worker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Power {
    On,
    Rebooting { until: Seconds },
    Dead,
}

/// What the kubelet of a running machine reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Ready,
    NotReady {
        until: Seconds,
    },
    /// Not Ready for four seconds out of twelve, forever.
    Flapping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heartbeat {
    Since(Seconds),
    Stopped { last: Seconds },
}

/// An image that is installed on a machine, or that an upgrade installs.
#[derive(Clone, Debug)]
pub(crate) struct System {
    /// Its name and tag.
    pub(crate) image: String,
    pub(crate) digest: Option<String>,
}

impl System {
    /// Compares the digests if both are known, and otherwise the versions.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let digests = self.digest.as_ref().zip(other.digest.as_ref());
        self.image == other.image && digests.is_none_or(|(own, other)| own == other)
    }

    /// Returns the tag, which is also the version.
    pub(crate) fn version(&self) -> &str {
        version(&self.image)
    }
}

/// Returns the tag of an image, which stands for the version of its kairos-init. Unlike
/// `KAIROS_VERSION`, that version always has an order. The model compares versions as strings.
pub(crate) fn version(image: &str) -> &str {
    image.rsplit(':').next().unwrap()
}

/// The changes that commands have made to a machine, each as the UID of its NodeOp.
#[derive(Clone, Debug, Default)]
pub(crate) struct Configuration {
    pub(crate) on_disk: BTreeSet<String>,
    /// The changes with which the current boot has started.
    pub(crate) booted: BTreeSet<String>,
    /// The changes whose late stages have run in an earlier boot.
    pub(crate) has_run_late: BTreeSet<String>,
    pub(crate) guard: Option<Guard>,
}

/// What the last NodeOp with `fallbackAfterSeconds` has left on a machine.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    /// The NodeOp, as a claim names it.
    pub(crate) owner: String,
    pub(crate) marker: Marker,
    pub(crate) saved: BTreeSet<String>,
    /// When the change was confirmed or undone.
    pub(crate) ended_at: Option<Seconds>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marker {
    Armed,
    Confirmed,
    Cancelled,
    /// The node has undone the change without a reboot.
    Restored,
    /// The node has undone the change with a reboot.
    FellBack,
}

/// What a watchdog would undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Image,
    Configuration,
}

/// The rollback watchdog that an operation has installed.
#[derive(Clone, Debug)]
pub(crate) struct Watchdog {
    pub(crate) subject: Subject,
    /// The boot in which it was installed. That of an upgrade runs only in later ones.
    pub(crate) armed_in: u32,
    pub(crate) timeouts: Timeouts,
    /// Its note of the boots that count against the change.
    pub(crate) boots: BTreeSet<u32>,
    /// Its note of the verification.
    pub(crate) verification: Option<Verification>,
    /// Who has set the boot variables that select the previous image, in the current boot.
    pub(crate) fallback_owner: Option<FallbackOwner>,
    /// Whether it has started the second boot of a cloud config.
    pub(crate) is_second_boot: bool,
    /// Its verdict on a cloud config in the current boot.
    pub(crate) verdict: Option<Trial>,
    /// Whether the cloud config has passed its second boot, so that a Pod may confirm it.
    pub(crate) has_passed_trial: bool,
    /// The process that runs in the current boot, and the time of its next poll.
    pub(crate) process: Option<(rules::Watchdog, Seconds)>,
}

impl Watchdog {
    pub(crate) fn new(subject: Subject, armed_in: u32, timeouts: Timeouts) -> Self {
        Self {
            subject,
            armed_in,
            timeouts,
            boots: match subject {
                Subject::Image => BTreeSet::new(),
                Subject::Configuration => BTreeSet::from([armed_in]),
            },
            verification: None,
            fallback_owner: None,
            is_second_boot: false,
            verdict: None,
            has_passed_trial: false,
            process: None,
        }
    }
}

/// The note that the node agent leaves about its last upgrade.
#[derive(Clone, Debug)]
pub(crate) struct LastUpgrade {
    pub(crate) request: String,
    /// The boot in which it has written the slots.
    pub(crate) boot: u32,
    pub(crate) has_previous_failed: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) role: Role,
    pub(crate) is_tainted: bool,
    pub(crate) power: Power,
    pub(crate) health: Health,
    pub(crate) heartbeat: Heartbeat,
    /// Number of the current boot.
    pub(crate) boot: u32,
    pub(crate) booted_at: Seconds,
    pub(crate) booted: System,
    /// The system that the next boot uses.
    pub(crate) active: System,
    /// The system to which it falls back.
    pub(crate) passive: System,
    pub(crate) recovery: System,
    /// Whether it has booted its passive system.
    pub(crate) runs_passive: bool,
    /// Whether it boots its passive system until the next upgrade. `active` is then a copy of it.
    pub(crate) stays_passive: bool,
    pub(crate) watchdog: Option<Watchdog>,
    pub(crate) configuration: Configuration,
    pub(crate) last_upgrade: Option<LastUpgrade>,
    /// Seconds by which its clock is ahead.
    pub(crate) clock_error: i64,
    /// The digests of the container images that it has pulled, by reference.
    pub(crate) images: BTreeMap<String, String>,
}

impl Machine {
    pub(crate) fn boot_id(&self) -> String {
        format!("boot-{}", self.boot)
    }

    pub(crate) fn last_heartbeat(&self, now: Seconds) -> Seconds {
        match self.heartbeat {
            Heartbeat::Since(since) => now - (now - since) % HEARTBEAT_INTERVAL,
            Heartbeat::Stopped { last } => last,
        }
    }

    /// Makes the machine boot its passive system from now on.
    pub(crate) fn select_passive(&mut self) {
        self.active = self.passive.clone();
        self.stays_passive = true;
    }

    /// Returns `true` if the machine runs this image and will boot it next.
    pub(crate) fn is_up_to_date(&self, image: &System) -> bool {
        self.booted.is_same(image) && self.active.is_same(image)
    }
}
