//! Why a node waits, and why it has failed. The status has one [`NodeReason`] for both, which
//! documents each value. These narrower types keep a failure from being used as a wait. Pure.

use api_types::nodeop::{NodeReason, NodeStatus};
use strum::{EnumIter, IntoEnumIterator as _};

/// The next step for a node that is not Ready.
pub(crate) const REPAIR_NODE: &str = "Repair the node, or delete the Node if its machine is gone.";
/// The next step for another control-plane node that is not Ready.
pub(crate) const REPAIR_CONTROL_PLANE: &str =
    "Repair the unhealthy node. Delete its Node and etcd member only if its machine is gone.";

/// Why a step cannot proceed. Each has a timeout in `timeouts`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter)]
pub(crate) enum WaitReason {
    NodeNotReady,
    ImagePullFailed,
    PodNotStarting,
    PodRejected,
    RequestRejected,
    ControlPlaneNotReady,
    ControlPlaneNodeLost,
    PodNotTerminating,
    SidecarRunning,
    EarlierNodeDown,
    Checking,
    PodStarting,
    Draining,
    DrainBlocked,
    BudgetBusy,
    ReplicasMissing,
    AwaitingReplicas,
    WorkloadsNotReady,
    NewTaintOrLostDevice,
    Retrying,
    Paused,
    NodeClaimed,
    ControlPlaneBusy,
    Protected,
    VolumesAttached,
    FallbackPending,
    RebootRequestFailed,
}

impl WaitReason {
    /// Converts a reason from the status. Returns `None` if it is not a reason for waiting.
    pub(crate) fn from_node_reason(reason: NodeReason) -> Option<Self> {
        Self::iter().find(|wait| NodeReason::from(*wait) == reason)
    }

    /// Returns what to do about this wait. `None` if it ends by itself, or if its message has the
    /// remedy.
    pub(crate) fn next_step(self) -> Option<&'static str> {
        Some(match self {
            Self::NodeNotReady => REPAIR_NODE,
            Self::ControlPlaneNotReady => REPAIR_CONTROL_PLANE,
            Self::ControlPlaneNodeLost => "If its machine is gone, remove its etcd member.",
            Self::ImagePullFailed => "Check the image name, its pull Secret and the registry.",
            Self::PodNotTerminating => "Check the Pod's finalizers and the kubelet.",
            Self::SidecarRunning => "Exclude the Pods of NodeOps from the injection.",
            Self::PodNotStarting
            | Self::PodRejected
            | Self::RequestRejected
            | Self::EarlierNodeDown
            | Self::Checking
            | Self::PodStarting
            | Self::Draining
            | Self::DrainBlocked
            | Self::BudgetBusy
            | Self::ReplicasMissing
            | Self::AwaitingReplicas
            | Self::WorkloadsNotReady
            | Self::NewTaintOrLostDevice
            | Self::Retrying
            | Self::Paused
            | Self::NodeClaimed
            | Self::ControlPlaneBusy
            | Self::Protected
            | Self::VolumesAttached
            | Self::FallbackPending
            | Self::RebootRequestFailed => return None,
        })
    }

    /// Returns why the node is waiting, according to its status entry.
    pub(crate) fn recorded_in(entry: &NodeStatus) -> Option<Self> {
        entry.reason.and_then(Self::from_node_reason)
    }
}

impl From<WaitReason> for NodeReason {
    fn from(reason: WaitReason) -> Self {
        match reason {
            WaitReason::NodeNotReady => Self::NodeNotReady,
            WaitReason::ImagePullFailed => Self::ImagePullFailed,
            WaitReason::PodNotStarting => Self::PodNotStarting,
            WaitReason::PodRejected => Self::PodRejected,
            WaitReason::RequestRejected => Self::RequestRejected,
            WaitReason::ControlPlaneNotReady => Self::ControlPlaneNotReady,
            WaitReason::ControlPlaneNodeLost => Self::ControlPlaneNodeLost,
            WaitReason::PodNotTerminating => Self::PodNotTerminating,
            WaitReason::SidecarRunning => Self::SidecarRunning,
            WaitReason::EarlierNodeDown => Self::EarlierNodeDown,
            WaitReason::Checking => Self::Checking,
            WaitReason::PodStarting => Self::PodStarting,
            WaitReason::Draining => Self::Draining,
            WaitReason::DrainBlocked => Self::DrainBlocked,
            WaitReason::BudgetBusy => Self::BudgetBusy,
            WaitReason::ReplicasMissing => Self::ReplicasMissing,
            WaitReason::AwaitingReplicas => Self::AwaitingReplicas,
            WaitReason::WorkloadsNotReady => Self::WorkloadsNotReady,
            WaitReason::NewTaintOrLostDevice => Self::NewTaintOrLostDevice,
            WaitReason::Retrying => Self::Retrying,
            WaitReason::Paused => Self::Paused,
            WaitReason::NodeClaimed => Self::NodeClaimed,
            WaitReason::ControlPlaneBusy => Self::ControlPlaneBusy,
            WaitReason::Protected => Self::Protected,
            WaitReason::VolumesAttached => Self::VolumesAttached,
            WaitReason::FallbackPending => Self::FallbackPending,
            WaitReason::RebootRequestFailed => Self::RebootRequestFailed,
        }
    }
}

/// Why a node has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter)]
pub(crate) enum FailureReason {
    PreflightFailed,
    WrongArchitecture,
    DrainForbidden,
    DrainTimedOut,
    CommandFailed,
    Rebooted,
    JobDeleted,
    RebootTimedOut,
    VerifyFailed,
    DaemonSetNotReady,
    NodeReplaced,
    Replaced,
    /// This wait has timed out, or cannot end.
    #[strum(disabled)]
    Unresolved(WaitReason),
}

impl FailureReason {
    /// Converts a reason from the status. Returns `None` if no node fails for it.
    pub(crate) fn from_node_reason(reason: NodeReason) -> Option<Self> {
        Self::iter()
            .chain(WaitReason::iter().map(Self::Unresolved))
            .find(|failure| NodeReason::from(*failure) == reason)
    }
}

impl From<FailureReason> for NodeReason {
    fn from(reason: FailureReason) -> Self {
        match reason {
            FailureReason::PreflightFailed => Self::PreflightFailed,
            FailureReason::WrongArchitecture => Self::WrongArchitecture,
            FailureReason::DrainForbidden => Self::DrainForbidden,
            FailureReason::DrainTimedOut => Self::DrainTimedOut,
            FailureReason::CommandFailed => Self::CommandFailed,
            FailureReason::Rebooted => Self::Rebooted,
            FailureReason::JobDeleted => Self::JobDeleted,
            FailureReason::RebootTimedOut => Self::RebootTimedOut,
            FailureReason::VerifyFailed => Self::VerifyFailed,
            FailureReason::DaemonSetNotReady => Self::DaemonSetNotReady,
            FailureReason::NodeReplaced => Self::NodeReplaced,
            FailureReason::Replaced => Self::Replaced,
            FailureReason::Unresolved(wait) => wait.into(),
        }
    }
}
