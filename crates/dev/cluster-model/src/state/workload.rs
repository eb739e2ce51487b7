//! The kinds of workloads.

use serde_json::{Value, json};

use crate::time::Seconds;

/// Time that a slow workload takes to become Ready. This is longer than the upgrade of a worker.
pub(crate) const SLOW_START: Seconds = 35;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Profile {
    /// A Deployment whose PDB allows one Pod to be unavailable.
    Web,
    /// Like `Web`, and tolerates the control-plane taint.
    Dns,
    /// A DaemonSet that a bad image can break.
    Daemon,
    /// A Deployment without a PDB.
    Batch,
    /// A Deployment whose PDB allows no eviction.
    Unevictable,
    /// A Pod without a controller.
    Bare,
    /// Tolerates every taint, so that its replacement returns to the cordoned node.
    Tolerant,
    /// Has a finalizer that nobody removes.
    Stuck,
    /// A database whose PDB covers only the primary, which moves away from a cordoned node.
    Database,
    /// A slow `StatefulSet` on local volumes, whose PDB allows one Pod to be unavailable.
    Ledger,
    /// A second workload like `Ledger`.
    Queue,
    /// A `StatefulSet` on a local volume, whose PDB allows no eviction.
    Singleton,
    /// Like `Web`, but slow and with an emptyDir.
    Cache,
    /// A Deployment whose template names its node.
    Device,
    /// A slow Deployment without a PDB.
    Slow,
    /// Like `Web`, and never Ready.
    Broken,
    /// A DaemonSet that is never Ready.
    BrokenDaemon,
    /// A Deployment of a `system-*-critical` class. It uses a volume of `VolumeEngine`.
    Critical,
    /// Like Longhorn's instance manager: a custom resource binds it to its node, and lifts its PDB
    /// once the node is cordoned and no Pod there uses its volume.
    VolumeEngine,
}

#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) profile: Profile,
    /// The node on which each replica started. Replacements prefer the first one.
    pub(crate) nodes: Vec<&'static str>,
}

impl Profile {
    pub(crate) fn app(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the API version and kind of the Pods' controller.
    pub(crate) fn owner(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Bare => return None,
            Self::VolumeEngine => ("longhorn.io/v1beta2", "InstanceManager"),
            _ if self.is_daemon() => ("apps/v1", "DaemonSet"),
            _ if self == Self::Database || self.has_local_volume() => ("apps/v1", "StatefulSet"),
            _ => ("apps/v1", "ReplicaSet"),
        })
    }

    pub(crate) fn is_daemon(self) -> bool {
        matches!(self, Self::Daemon | Self::BrokenDaemon)
    }

    pub(crate) fn has_local_volume(self) -> bool {
        matches!(self, Self::Ledger | Self::Queue | Self::Singleton)
    }

    /// Returns `true` if the Pods are created with a `nodeName`, so that they ignore a cordon.
    pub(crate) fn bypasses_scheduler(self) -> bool {
        self.is_daemon() || matches!(self, Self::Device | Self::VolumeEngine)
    }

    /// Returns `true` if each replica can only run on the node where it started.
    pub(crate) fn is_pinned(self) -> bool {
        self.has_local_volume() || self.bypasses_scheduler()
    }

    /// Returns the time from the start of its container until it is Ready, if it ever is.
    pub(crate) fn startup(self) -> Option<Seconds> {
        match self {
            Self::Broken | Self::BrokenDaemon => None,
            Self::Ledger | Self::Queue | Self::Cache | Self::Slow => Some(SLOW_START),
            _ => Some(0),
        }
    }

    /// Returns the spec of its PDB, if it has one.
    pub(crate) fn pdb(self) -> Option<Value> {
        let mut spec = match self {
            Self::Web | Self::Dns | Self::Ledger | Self::Queue | Self::Cache | Self::Broken => {
                json!({"maxUnavailable": 1})
            }
            Self::Unevictable | Self::Singleton => json!({"maxUnavailable": 0}),
            Self::VolumeEngine => json!({"minAvailable": 1}),
            Self::Database => {
                json!({"minAvailable": 1, "selector": {"matchLabels": {"role": "primary"}}})
            }
            _ => return None,
        };
        spec["selector"]["matchLabels"]["app"] = json!(self.app());
        Some(spec)
    }
}
