//! The fixed workloads of the table's scenarios. Each has one thing that a drain must handle.

use crate::state::app::{App, Feature, Function, Owner, PdbLimit, Placement, Startup, Storage};

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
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

impl Profile {
    /// Returns the application with one replica on each of these nodes.
    pub(crate) fn app(self, nodes: &[&'static str]) -> App {
        App {
            name: self.to_string(),
            namespace: "shop",
            nodes: nodes.to_vec(),
            owner: self.owner(),
            function: match self {
                Self::Database => Function::Patroni,
                Self::VolumeEngine => Function::VolumeEngine,
                _ => Function::Ordinary,
            },
            placement: match self {
                Self::Daemon | Self::BrokenDaemon | Self::VolumeEngine => Placement::OneNode,
                Self::Device => Placement::NodeName,
                _ => Placement::Packed,
            },
            storage: match self {
                Self::Ledger | Self::Queue | Self::Singleton => Some(Storage::Local),
                Self::Cache => Some(Storage::EmptyDir),
                _ => None,
            },
            feature: self.feature(),
            pdb: self.pdb(),
            startup: self.startup(),
            ..App::default()
        }
    }

    fn owner(self) -> Owner {
        match self {
            Self::Bare => Owner::Nobody,
            Self::VolumeEngine => Owner::NodeProcess(("longhorn.io/v1beta2", "InstanceManager")),
            Self::Daemon | Self::BrokenDaemon => Owner::DaemonSet,
            Self::Database | Self::Ledger | Self::Queue | Self::Singleton => Owner::StatefulSet,
            _ => Owner::Deployment,
        }
    }

    fn feature(self) -> Option<Feature> {
        match self {
            Self::Dns => Some(Feature::ToleratesControlPlane),
            Self::Tolerant | Self::Daemon | Self::BrokenDaemon => Some(Feature::ToleratesAll),
            Self::Critical => Some(Feature::Critical),
            Self::Stuck => Some(Feature::StuckFinalizer),
            Self::Database | Self::Ledger | Self::Queue => Some(Feature::ParallelStart),
            _ => None,
        }
    }

    fn pdb(self) -> Option<PdbLimit> {
        match self {
            Self::Web | Self::Dns | Self::Ledger | Self::Queue | Self::Cache | Self::Broken => {
                Some(PdbLimit::MaxUnavailable(1))
            }
            Self::Unevictable | Self::Singleton => Some(PdbLimit::MaxUnavailable(0)),
            _ => None,
        }
    }

    pub(crate) fn startup(self) -> Startup {
        match self {
            Self::Broken | Self::BrokenDaemon => Startup::Never,
            Self::Ledger | Self::Queue | Self::Cache | Self::Slow => Startup::Slow,
            _ => Startup::Fast,
        }
    }
}
