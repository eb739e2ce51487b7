//! Everything that can happen to an operation. A new variant of [`Disturbance`] is tried at every
//! step without further changes.

use api_types::nodeop::NodeStep;
use strum::VariantArray;

use crate::time::Seconds;

/// Length of a short outage of a node.
pub(crate) const SHORT_OUTAGE: Seconds = 45;

/// A point in the target node's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Step(NodeStep),
    /// The node's watchdog reboots it, to give its change a second boot.
    SecondBoot,
    /// A step of the node in the NodeOp that rolls it back.
    Rollback(NodeStep),
    /// The node's command has failed. A scenario that uses this moment makes it fail.
    Failed,
    /// The node has succeeded.
    Succeeded,
    /// The whole operation has ended.
    Finished,
}

/// Something that happens to the target node, to its peer, to the operation or to the controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub(crate) enum Disturbance {
    /// `kubectl uncordon`.
    Uncordon,
    /// `kubectl uncordon` followed by `kubectl cordon`: the cordon is the administrator's.
    Cordon,
    /// The annotation `do-not-disrupt` is set for a while.
    Protect,
    /// The annotation `pending-verification` is removed.
    KeepImage,
    /// The node loses the label by which the operation selected it.
    Relabel,

    /// A Pod is bound to the node.
    NewPod,
    /// A Pod arrives whose PDB allows no eviction.
    UnevictablePod,
    /// A Pod without a controller arrives.
    BarePod,
    /// A Pod arrives whose replacement returns despite the cordon.
    TolerantPod,
    /// A Pod arrives that will be stuck in Terminating.
    StuckPod,
    /// A database's primary arrives, which moves away once the node is cordoned.
    DatabasePrimary,
    /// The DaemonSet is deleted, and the Deployments are scaled down.
    ShrinkWorkloads,
    /// The namespace of the workloads gets a policy that refuses new Pods. Running Pods stay.
    RefusePods,
    /// That policy is removed. This only follows `RefusePods`.
    AdmitPods,
    /// The applications that have a Pod on the node start to crash for reasons of their own.
    BreakApps,

    /// The node reports `NotReady` for a short time.
    NotReady,
    /// The node alternates between Ready and `NotReady` forever.
    Flap,
    /// The machine restarts by itself.
    PowerCut,
    /// The machine is switched off, and started again hours later.
    OffForHours,
    /// The machine restarts into its previous image.
    FallBack,
    /// The machine goes down for good.
    Die,
    /// Someone on site restarts the dead machine into its previous image. Only follows advice.
    Revive,
    /// The machine goes down for good, and its Node is deleted.
    DeleteNode,
    /// The peer reports `NotReady` for a short time.
    PeerNotReady,
    /// The peer goes down for good.
    PeerDies,
    /// A worker joins that matches the selector.
    NodeJoins,
    /// `includeNewNodes` is set, and such a worker joins.
    IncludeNewNode,
    /// `includeNewNodes` is set, and such a worker joins after the operation has usually finished.
    IncludeLateNode,

    /// The node's image pull takes half a minute.
    SlowPull,
    /// No image can be pulled for a while.
    RegistryOutage,
    /// The tags of the registry move to a new digest.
    MoveTag,
    /// The node has an older image under each tag that it has not pulled yet.
    StaleImage,
    /// The node's preflight, command or verify container fails, whichever finishes next.
    ContainerFails,
    /// The host rejects reboot requests.
    RejectReboot,
    /// A webhook adds a sidecar that never exits to the Pods of Jobs.
    InjectSidecar,
    /// A webhook adds an init container to the Pods of operations, and it fails on the node.
    InjectFailingInit,

    /// `paused` is set for a while.
    Pause,
    /// The maintenance window closes for a while.
    CloseWindow,
    /// The window closes while the controllers restart, so that they see it before they act.
    CloseWindowInRestart,
    /// `concurrency` is raised to 2.
    RaiseConcurrency,
    /// `drainOptions.enabled` is set to false.
    DisableDrain,
    /// `drainOptions.enabled` is set to true. A scenario that has it starts without a drain.
    EnableDrain,
    /// The timeouts of the drain and the reboot are lowered, but still suffice.
    ShortenTimeouts,
    /// `minReadySeconds` is set, or raised.
    RaiseMinReady,
    /// `stopOnFailure` replaces `maxFailures`.
    StopOnFailure,
    /// `uncordonOnFailure` is set.
    UncordonOnFailure,
    /// `rollbackOnFailure` is set.
    SetRollback,
    /// `kubectl kairos rollback` for the node. Only follows advice.
    RollBackByHand,
    /// The upgrade gets a newer image.
    ChangeImage,
    /// The upgrade gets the image that the nodes started with, and allows the downgrade.
    RevertImage,
    /// Like `RevertImage`, without allowing the downgrade.
    LowerImage,
    /// One commit adds a pull secret to all upgrades.
    AddPullSecret,
    /// The NodeConfig gets another cloud config, which is good.
    EditConfig,
    /// The NodeConfig gets a cloud config that stops the kubelet in its second boot.
    BreakConfig,
    /// The NodeConfig gets the empty cloud config, which removes its file.
    EmptyConfig,
    /// Like `EditConfig`, and the edit is reverted while its first node runs the command.
    EditAndRevertConfig,
    /// The upgrade or NodeConfig is retried through its annotation.
    Retry,
    /// The machine's owner restarts it, and retries the upgrade once it is back.
    RestartAndRetry,
    /// Git replaces the operation by one with another name, and a newer image or a good change.
    Rename,
    /// Like `Rename`, and the new upgrade waits for its window for longer than the watchdog does.
    RenameInClosedWindow,
    /// The operation is deleted.
    Delete,
    /// The operation is deleted, and another client's finalizer keeps it for a while.
    DeleteWithFinalizer,
    /// The other client's finalizer is removed. This only follows `DeleteWithFinalizer`.
    RemoveFinalizer,
    /// `kubectl replace` removes the annotations and finalizers of the operation.
    Replace,
    /// All operations are deleted, and restored without UID, owner and status, as Velero does it.
    Restore,
    /// All upgrades are deleted, and created again from Git.
    Recreate,
    /// The node's Job is deleted.
    DeleteJob,
    /// A second operation of the same kind selects the same nodes.
    SecondOperation,
    /// An upgrade to a newer image selects the same nodes.
    LaterUpgrade,
    /// Another operation reboots the peer.
    RebootPeer,
    /// A plain command selects the same nodes.
    SecondCommand,

    /// A quota rejects all new Pods of operations.
    ExceedQuota,
    /// A policy rejects Pods with `hostPID`.
    DenyHostPid,
    /// A policy rejects patches of the Node for a while.
    DenyNodePatches,
    /// All writes fail for a while.
    FailWrites,
    /// The next write takes effect, but its response is lost.
    LoseResponse,
    /// For some minutes, requests fail, lose their response or get it late, each at random.
    UnreliableRequests,
    /// The API server is down for less than the leader Lease lasts.
    ApiOutage,
    /// The peer, a control-plane node, dies and takes the API server down for a while.
    PeerDiesInApiOutage,

    /// The controllers crash and restart.
    Crash,
    /// Only the nodeop-controller crashes and restarts.
    CrashNodeOpController,
    /// The upgrade-controller is down for some minutes.
    StopUpgradeController,
    /// The controllers crash after their next write.
    CrashAfterWrite,
    /// A second process leads while the first one still works.
    TwoLeaders,
    /// Watches of Nodes lag.
    StaleNodes,
    /// Watches of Jobs, Pods and NodeOps lag.
    StaleWork,
    /// All watches end with 410, so that the controllers list again.
    ExpireWatches,
}

impl Disturbance {
    /// Returns `true` if the user or a tool does this to the operation.
    pub(crate) fn is_user_action(self) -> bool {
        self.holds_rollout()
            || matches!(
                self,
                Self::RaiseConcurrency
                    | Self::DisableDrain
                    | Self::ChangeImage
                    | Self::RevertImage
                    | Self::LowerImage
                    | Self::AddPullSecret
                    | Self::Retry
                    | Self::Replace
                    | Self::Restore
                    | Self::Recreate
                    | Self::SecondOperation
                    | Self::LaterUpgrade
            )
    }

    /// Returns `true` if the user expects no further node to start after this disturbance.
    pub(crate) fn holds_rollout(self) -> bool {
        matches!(
            self,
            Self::Pause | Self::CloseWindow | Self::Delete | Self::DeleteWithFinalizer
        )
    }

    pub(crate) fn takes_node_down(self) -> bool {
        matches!(
            self,
            Self::NotReady
                | Self::Flap
                | Self::PowerCut
                | Self::FallBack
                | Self::Die
                | Self::DeleteNode
        )
    }

    /// Returns `true` if the table includes this disturbance at this moment.
    pub(crate) fn can_happen_at(self, moment: Moment) -> bool {
        use NodeStep::{Rebooting, Soaking, Verifying};
        match (self, moment) {
            // The CRD rejects the shorter reboot timeout beside the watchdog.
            (_, Moment::Rollback(_)) => !matches!(self, Self::ShortenTimeouts | Self::SetRollback),
            (Self::Restore | Self::Recreate, _) => {
                matches!(moment, Moment::Failed | Moment::Finished)
            }
            // At an earlier step, a fallback is no different from a power cut.
            (Self::FallBack, Moment::Step(step)) => matches!(step, Rebooting | Verifying | Soaking),
            (_, Moment::Step(_) | Moment::SecondBoot | Moment::Failed) => true,
            // After the target's success, any other disturbance affects the next node or none.
            (_, Moment::Succeeded) => self.takes_node_down() || self == Self::AddPullSecret,
            (_, Moment::Finished) => self.is_user_action(),
        }
    }

    /// Returns `true` if a default run includes this disturbance at this moment. The full table
    /// includes it at every moment at which it can happen.
    pub(crate) fn is_routine_at(self, moment: Moment) -> bool {
        use NodeStep::{Soaking, Verifying};
        match self {
            // These disturbances affect only the steps up to the reboot.
            Self::NewPod
            | Self::UnevictablePod
            | Self::BarePod
            | Self::TolerantPod
            | Self::StuckPod
            | Self::DatabasePrimary
            | Self::SlowPull
            | Self::MoveTag
            | Self::StaleImage
            | Self::RejectReboot
            | Self::InjectSidecar
            | Self::DisableDrain
            | Self::EnableDrain => !matches!(moment, Moment::Step(Verifying | Soaking)),
            _ => true,
        }
    }

    /// Returns `true` if this disturbance uses up part of a timeout, so that two of them may exceed
    /// the timeout.
    pub(crate) fn uses_up_time(self) -> bool {
        matches!(
            self,
            Self::NotReady
                | Self::PeerNotReady
                | Self::PowerCut
                | Self::RestartAndRetry
                | Self::ShortenTimeouts
                | Self::RegistryOutage
                | Self::SlowPull
                | Self::FailWrites
        )
    }

    /// Returns `true` if a node may fail because of this disturbance alone, at this moment.
    pub(crate) fn may_fail_a_node(self, moment: Moment) -> bool {
        match self {
            // A power cut interrupts the command, which is not repeated.
            Self::PowerCut | Self::RestartAndRetry => matches!(
                moment,
                Moment::Step(
                    NodeStep::Waiting | NodeStep::Draining | NodeStep::Starting | NodeStep::Running
                )
            ),
            Self::UnevictablePod
            | Self::BarePod
            | Self::StuckPod
            | Self::RefusePods
            | Self::OffForHours
            | Self::Flap
            | Self::FallBack
            | Self::LowerImage
            | Self::Die
            | Self::DeleteNode
            | Self::PeerDies
            | Self::PeerDiesInApiOutage
            | Self::ContainerFails
            | Self::RejectReboot
            | Self::InjectSidecar
            | Self::InjectFailingInit
            | Self::DeleteJob
            | Self::ExceedQuota
            | Self::DenyHostPid
            | Self::DenyNodePatches
            // This lasts longer than the model's timeouts, which count the time between retries.
            | Self::UnreliableRequests => true,
            _ => false,
        }
    }

    /// Returns `true` if the correct reaction depends on which other nodes the cluster has.
    pub(crate) fn depends_on_shape(self, moment: Moment) -> bool {
        match self {
            Self::PeerNotReady | Self::PeerDies | Self::DeleteNode | Self::ContainerFails => true,
            // The step outlasts the power cut only if the API server goes down with the node.
            Self::PowerCut => moment == Moment::Step(NodeStep::AwaitingReboot),
            _ => false,
        }
    }

    /// Returns `true` if the correct reaction depends on the role of the node.
    pub(crate) fn depends_on_role(self) -> bool {
        matches!(
            self,
            Self::NotReady
                | Self::Die
                | Self::RaiseConcurrency
                | Self::SecondOperation
                | Self::TwoLeaders
        )
    }

    /// Returns `true` if this disturbance causes a transition that only some kinds of operation
    /// have.
    pub(crate) fn depends_on_operation(self, moment: Moment) -> bool {
        self == Self::RaiseMinReady && moment == Moment::Step(NodeStep::Running)
    }

    /// Returns `true` if this disturbance only affects Pods that have not started. The middle of a
    /// step is then too late for it.
    pub(crate) fn delays_pod_start(self) -> bool {
        matches!(
            self,
            Self::SlowPull | Self::RegistryOutage | Self::StaleImage | Self::InjectFailingInit
        )
    }

    /// Returns `true` if nodes must still start in the announced order.
    pub(crate) fn keeps_order(self) -> bool {
        matches!(
            self,
            Self::SlowPull
                | Self::NewPod
                | Self::Pause
                | Self::CloseWindow
                | Self::Crash
                | Self::CrashAfterWrite
                | Self::LoseResponse
                | Self::StaleWork
        )
    }
}
