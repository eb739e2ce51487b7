//! Machine-readable reasons for a node's wait or result.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::rollout::PreviewBlocker;

/// The reason for a node's wait or result. Clients may rely on these values. The accompanying
/// message is for humans and may change.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, IntoStaticStr,
)]
pub enum NodeReason {
    /// Result: the preflight command found nothing to do, or the node does not run Linux.
    Skipped,
    /// Result: the preflight command failed or timed out.
    PreflightFailed,
    /// Result: an image does not match the node's architecture.
    WrongArchitecture,
    /// Result: Pods on the node can never be evicted, because of the drain options or a
    /// PodDisruptionBudget.
    DrainForbidden,
    /// Result: the drain took longer than drainOptions.timeoutSeconds.
    DrainTimedOut,
    /// Result: the command failed.
    CommandFailed,
    /// Result or warning: the node rebooted although the operation had not requested it.
    Rebooted,
    /// Result: the node's Job was deleted before its result was observed.
    JobDeleted,
    /// Result: the reboot was not confirmed in time.
    RebootTimedOut,
    /// Result: the verify command failed, or no Pod could start on the node after its reboot.
    VerifyFailed,
    /// Result: a DaemonSet Pod that was Ready on the node before its reboot is not Ready after it.
    DaemonSetNotReady,
    /// Result: the Node object was deleted, or another one has its name.
    NodeReplaced,
    /// Result: the operation was replaced by a new one before it was done with the node.
    Replaced,
    /// Wait or result: the node is not Ready.
    NodeNotReady,
    /// Wait or result: an image cannot be pulled.
    ImagePullFailed,
    /// Wait or result: a Pod of the operation cannot start.
    PodNotStarting,
    /// Wait or result: the API server rejects a Pod or Job of this node.
    PodRejected,
    /// Wait or result: the API server rejects another request that this node needs.
    RequestRejected,
    /// Wait or result: another control-plane node is not Ready, so this one is not disrupted.
    ControlPlaneNotReady,
    /// Wait or result: the Node of this control-plane node was deleted during its disruption, and
    /// no replacement is Ready.
    ControlPlaneNodeLost,
    /// Wait or result: the Pod of the command was deleted, but does not terminate.
    PodNotTerminating,
    /// Wait or result: the command has finished, but an injected sidecar keeps its Pod running.
    SidecarRunning,
    /// Wait or result: the reboot is held back, because an earlier node has gone down after its
    /// success or is being verified again.
    EarlierNodeDown,
    /// Wait or result: the drain does not start, because Kubernetes has not replaced the Pods that
    /// an earlier drain has evicted.
    ReplicasMissing,
    /// Wait or result: since its upgrade, the node has a new taint, or lacks a device.
    NewTaintOrLostDevice,

    /// Wait: the preflight command is running.
    Checking,
    /// Wait: the Pod of the command is starting, for example because its image is being pulled.
    PodStarting,
    /// Wait: Pods are being evicted.
    Draining,
    /// Wait: PodDisruptionBudgets or failing evictions keep Pods on the node, or evicted Pods do
    /// not terminate.
    DrainBlocked,
    /// Warning: these Pods stay on the node, and restart in place when it reboots.
    PodsKept,
    /// Warning: Kubernetes has ended Pods that were to restart in place with their volumes.
    VolumeLost,
    /// Wait: another node is in progress whose Pods share a PodDisruptionBudget with Pods of this
    /// one, and cannot move.
    BudgetBusy,
    /// Wait: the drain does not start yet, because the Pods that another drain has evicted are
    /// still being replaced.
    AwaitingReplicas,
    /// Wait, result or warning: workloads of the node have fewer Ready Pods than before its reboot.
    WorkloadsNotReady,
    /// Warning: other nodes were not Ready when this one was disrupted.
    OtherNodesNotReady,
    /// Wait: a Pod of the Job failed; the Job retries.
    Retrying,
    /// Wait: spec.paused is true.
    Paused,
    /// Wait: another operation is in progress on the node.
    NodeClaimed,
    /// Wait: another control-plane node is in progress.
    ControlPlaneBusy,
    /// Wait: the node has the annotation operator.kairos.io/do-not-disrupt.
    Protected,
    /// Wait: the command succeeded, and volumes of evicted Pods are still attached to the node.
    VolumesAttached,
    /// Wait: a Pod cannot start with an image that has failed its verification, and the node is
    /// going to fall back to its previous image. Or the node is undoing a NodeOp's change.
    FallbackPending,
    /// Warning: the host rejected the reboot request, or the reboot Pod reached its deadline.
    RebootRequestFailed,
    /// Warning: the host was reset without an orderly shutdown.
    RebootForced,
    /// Warning: the command succeeded, and wrote a warning to its termination message.
    CommandWarning,
    /// Warning: after an upgrade, the kubelet's minor version differs from that of the image.
    KubeletVersionDiffers,

    /// A reason from a newer version of this operator.
    #[serde(other)]
    Unknown,
}

impl PreviewBlocker {
    /// Returns a blocker for one node.
    pub fn on_node(node: &str, reason: NodeReason, message: String) -> Self {
        Self {
            node: Some(node.to_owned()),
            reason: <&str>::from(reason).to_owned(),
            message,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../docs/reasons.md");

    /// Users are told to look up the word in the column REASON there.
    #[test]
    fn docs_list_object_reasons_and_codes() {
        use strum::IntoEnumIterator as _;

        use crate::agent::node_config::ConfigCode;
        use crate::agent::{OverridableCheck, UpgradeCode};
        use crate::osartifact::BuildReason;

        let missing: Vec<String> = BuildReason::iter()
            .map(|reason| reason.to_string())
            .chain(crate::conditions::Reason::iter().map(|reason| reason.to_string()))
            .chain(UpgradeCode::iter().map(|code| code.to_string()))
            .chain(ConfigCode::iter().map(|code| code.to_string()))
            .chain(OverridableCheck::iter().map(|code| code.to_string()))
            .filter(|reason| !PAGE.contains(&format!("`{reason}`")))
            .collect();
        assert_eq!(missing, [""; 0]);
    }

    #[test]
    fn docs_list_node_reasons() {
        let schema = schemars::schema_for!(NodeReason).to_value();
        let reasons: Vec<&str> = schema["oneOf"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["const"].as_str().unwrap())
            .collect();
        let header = "| reason of a node | meaning | what to do |";
        let (_, table) = PAGE.split_once(header).unwrap();
        let explained: Vec<&str> = table
            .lines()
            .skip(2)
            .map_while(|row| row.split('`').nth(1))
            .collect();
        assert_eq!(explained, reasons);
    }
}
