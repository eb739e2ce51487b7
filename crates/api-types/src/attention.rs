//! Says which reasons need an administrator. The state `Blocked` in the metrics, the alert on that
//! state, the types of Events and the plugin all follow this table. Pure.

use crate::conditions::Reason;
use crate::node_reason::NodeReason;

/// Whether an operation needs an administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attention {
    /// The operation is progressing, waits as requested, or is queued behind something that reports
    /// its own problems.
    NotNeeded,
    /// The cause often ends by itself, as when storage rebuilds a replica.
    IfItLasts,
    /// Waiting does not help, or may take hours, so the plugin stops watching.
    Now,
}

impl Reason {
    /// Returns how urgently an operation with this reason needs an administrator.
    pub fn attention(self) -> Attention {
        match self {
            Self::NoMatchingNodes
            | Self::BeforeFirstNodeFailed
            | Self::InvalidSpec
            | Self::Unsupported
            | Self::TooManyNodes
            | Self::PodRejected
            | Self::NodeOpRejected
            | Self::NodeOpNameTaken
            | Self::NodeOpControllerMissing
            | Self::NodeFailed
            | Self::Stopped
            | Self::ClusterDegraded
            | Self::NodeOpDeleted
            | Self::RecoveryFailed
            | Self::RolledBack
            | Self::RollbackFailed
            | Self::AfterLastNodeFailed => Attention::Now,
            Self::UpgradeGone
            | Self::NodeNotReady
            | Self::HealthCheck
            | Self::TwoControlPlaneNodes
            | Self::NoControlPlaneNodes
            | Self::NextBoot
            | Self::NodesNotExamined
            | Self::ReconcileFailed
            | Self::DrainBlocked => Attention::IfItLasts,
            Self::Pending
            | Self::Running
            | Self::Completed
            | Self::Adopted
            | Self::Restored
            | Self::Deleting
            | Self::Paused
            | Self::WindowClosed
            | Self::Protected
            | Self::NodeClaimed
            | Self::ControlPlaneBusy
            | Self::OtherUpgrade
            | Self::BeforeFirstNode
            | Self::AwaitingWorkloads
            | Self::Replaced
            | Self::UpgradingRecovery
            | Self::RollingBack => Attention::NotNeeded,
        }
    }

    /// Returns `true` if the operation needs an administrator, now or if this reason lasts.
    pub fn needs_attention(self) -> bool {
        self.attention() != Attention::NotNeeded
    }
}

impl NodeReason {
    /// Returns `true` if a lasting wait with this reason needs an administrator. Reasons that are
    /// only results or warnings return `false`.
    pub fn needs_attention(self) -> bool {
        match self {
            Self::DrainBlocked
            | Self::ReplicasMissing
            | Self::PodRejected
            | Self::RequestRejected
            | Self::PodNotStarting
            | Self::PodNotTerminating
            | Self::SidecarRunning
            | Self::ImagePullFailed
            | Self::ControlPlaneNotReady
            | Self::ControlPlaneNodeLost
            | Self::NodeNotReady => true,
            Self::Skipped
            | Self::PreflightFailed
            | Self::WrongArchitecture
            | Self::DrainForbidden
            | Self::DrainTimedOut
            | Self::CommandFailed
            | Self::Rebooted
            | Self::JobDeleted
            | Self::RebootTimedOut
            | Self::VerifyFailed
            | Self::DaemonSetNotReady
            | Self::NodeReplaced
            | Self::Replaced
            | Self::EarlierNodeDown
            | Self::Checking
            | Self::PodStarting
            | Self::Draining
            | Self::PodsKept
            | Self::VolumeLost
            | Self::BudgetBusy
            | Self::AwaitingReplicas
            | Self::WorkloadsNotReady
            | Self::NewTaintOrLostDevice
            | Self::OtherNodesNotReady
            | Self::Retrying
            | Self::Paused
            | Self::NodeClaimed
            | Self::ControlPlaneBusy
            | Self::Protected
            | Self::VolumesAttached
            | Self::FallbackPending
            | Self::RebootRequestFailed
            | Self::RebootForced
            | Self::CommandWarning
            | Self::KubeletVersionDiffers
            | Self::Unknown => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use strum::IntoEnumIterator as _;

    use super::*;

    #[test]
    fn operation_and_node_reasons_agree() {
        for reason in Reason::iter() {
            let node_reason: NodeReason = serde_json::from_value(reason.as_str().into()).unwrap();
            if node_reason != NodeReason::Unknown {
                assert_eq!(
                    node_reason.needs_attention(),
                    reason.needs_attention(),
                    "{reason}"
                );
            }
        }
    }
}
