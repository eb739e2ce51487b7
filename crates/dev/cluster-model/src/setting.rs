//! What is special about a scenario from its start: its workloads, clocks or image.

use strum::VariantArray;

use crate::profile::Profile;
use crate::state::app::Startup;
use crate::state::processes::Controller;

/// Longer than every timeout of a scenario.
const CLOCK_ERROR: i64 = 900;

/// The initial conditions of a scenario. A new variant is tried with every small shape without
/// further changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Setting {
    /// Only the workloads that every scenario has.
    Basic,

    /// A database has a replica on a local volume of each node.
    LocalDatabase,
    /// Two such databases, and a concurrency of 2. If two nodes each evicted a replica of a
    /// different database, they would wait for each other's uncordon.
    TwoDatabases,
    /// A Deployment with a PDB has emptyDirs on two nodes.
    EmptyDir,
    /// Like `EmptyDir`, with both replicas on one node.
    CrowdedEmptyDir,
    /// A Deployment has a `nodeName` in its template.
    NodeName,
    /// A slow Deployment of two replicas has no PDB. The first drain puts both on one node.
    SlowStart,
    /// A Deployment without a PDB has a replica on each node.
    Spread,
    /// A single replica on a local volume has a strict PDB, and another Pod has none.
    Singleton,
    /// A Deployment and a DaemonSet are broken before the operation starts.
    AlreadyBroken,
    /// A storage system's PDB waits for a critical Pod to leave.
    Storage,

    /// The clocks of the workers and of the upgrade-controller are ahead.
    ClockAhead,
    /// The clocks of the workers and of the upgrade-controller are behind.
    ClockBehind,
    /// The clock of the nodeop-controller is behind, by more than the age of the Nodes.
    ControllerClockBehind,
    /// The command outlasts the controller's periodic work, as a real upgrade does.
    SlowCommand,

    /// The boot loader starts the previous image instead.
    ImageDoesNotBoot,
    /// No machine returns from booting the image.
    ImageKillsNode,
    /// The image boots and joins, but fails its verification.
    ImageFailsVerification,
    /// The DaemonSet crashes on the image, soon after it has become Ready.
    ImageBreaksDaemon,
    /// A machine goes down for good soon after it has booted the image.
    ImageDiesLater,
    /// A machine boots its previous image soon after it has booted the new image.
    ImageFallsBackLater,
    /// The kubelet is Ready, but no container starts, including those of the operator.
    ImageStartsNoPod,
    /// Containers start, but none reaches the API server, including those of the operator.
    ImageCutsOffApi,
    /// The controller manager does not run, so that no Job gets a Pod. The verification fails.
    ImageLacksControllerManager,
    /// A control-plane node is Ready, because it talks to its own API server, but has no gateway.
    ImageLosesGateway,

    /// The kubelet stops as soon as the command has started.
    CommandStopsKubelet,
    /// While the files have the command's change, only Pods on the host's network start.
    CommandStopsPodNetwork,
    /// The kubelet does not start in a boot with the command's change.
    ChangeStopsKubelet,
    /// In a boot with the command's change, the kubelet is Ready, but no container starts.
    ChangeStartsNoPod,
    /// In a boot with the command's change, a control-plane node is Ready, but has no gateway.
    ChangeLosesGateway,
    /// A late stage of the change writes a file with which the kubelet does not start next time.
    LateStepStopsKubelet,
    /// A step of the change fails in each boot, and the node works all the same.
    StepFails,
}

impl Setting {
    /// Returns the additional workloads, each with the nodes of its replicas. `hosts` are the nodes
    /// that take Pods.
    pub(crate) fn workloads(self, hosts: &[&'static str]) -> Vec<(Profile, Vec<&'static str>)> {
        let first = hosts[0];
        let second = hosts.get(1).copied().unwrap_or(first);
        let on_first = |profiles: &[Profile]| {
            profiles
                .iter()
                .map(|&profile| (profile, vec![first]))
                .collect()
        };
        match self {
            Self::LocalDatabase => vec![(Profile::Ledger, hosts.to_vec())],
            Self::TwoDatabases => vec![
                (Profile::Ledger, hosts.to_vec()),
                (Profile::Queue, hosts.iter().rev().copied().collect()),
            ],
            Self::EmptyDir => vec![(Profile::Cache, vec![first, second])],
            Self::CrowdedEmptyDir => vec![(Profile::Cache, vec![first, first])],
            Self::NodeName => on_first(&[Profile::Device]),
            Self::SlowStart => vec![(Profile::Slow, vec![second, first])],
            Self::Spread => vec![(Profile::Batch, hosts.to_vec())],
            Self::Singleton => on_first(&[Profile::Singleton, Profile::Batch]),
            Self::AlreadyBroken => on_first(&[Profile::Broken, Profile::BrokenDaemon]),
            Self::Storage => on_first(&[Profile::Batch, Profile::Critical, Profile::VolumeEngine]),
            _ => Vec::new(),
        }
    }

    /// Returns the seconds by which the affected clocks are ahead.
    pub(crate) fn clock_error(self) -> i64 {
        match self {
            Self::ClockAhead => CLOCK_ERROR,
            Self::ClockBehind => -CLOCK_ERROR,
            _ => 0,
        }
    }

    /// Returns the seconds by which the clock of a controller is ahead.
    pub(crate) fn controller_clock_error(self, controller: Controller) -> i64 {
        match (self, controller) {
            (Self::ControllerClockBehind, Controller::NodeOp) => -120,
            (_, Controller::NodeOp) => 0,
            (_, Controller::Upgrade) => self.clock_error(),
        }
    }

    pub(crate) fn is_bad_image(self) -> bool {
        matches!(
            self,
            Self::ImageDoesNotBoot
                | Self::ImageKillsNode
                | Self::ImageFailsVerification
                | Self::ImageBreaksDaemon
                | Self::ImageDiesLater
                | Self::ImageFallsBackLater
        ) || self.needs_watchdog()
    }

    pub(crate) fn is_bad_change(self) -> bool {
        matches!(
            self,
            Self::CommandStopsKubelet
                | Self::CommandStopsPodNetwork
                | Self::ChangeStopsKubelet
                | Self::ChangeStartsNoPod
                | Self::ChangeLosesGateway
                | Self::LateStepStopsKubelet
                | Self::StepFails
        )
    }

    pub(crate) fn acts_before_reboot(self) -> bool {
        matches!(
            self,
            Self::CommandStopsKubelet | Self::CommandStopsPodNetwork
        )
    }

    /// Returns `true` if the image can keep every operation from running until the node falls back,
    /// or if only the watchdog detects its defect.
    pub(crate) fn needs_watchdog(self) -> bool {
        matches!(
            self,
            Self::ImageStartsNoPod
                | Self::ImageCutsOffApi
                | Self::ImageLacksControllerManager
                | Self::ImageLosesGateway
        )
    }

    /// Returns `true` if a workload takes long to become Ready.
    pub(crate) fn is_slow(self) -> bool {
        self.workloads(&[""])
            .iter()
            .any(|(profile, _)| profile.startup() == Startup::Slow)
    }
}

/// Returns a cloud config that has the defect of this setting, if that is one.
pub(crate) fn cloud_config(setting: Setting, version: u64) -> String {
    format!("# {setting:?} {version}")
}
