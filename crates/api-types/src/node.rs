//! The questions that all programs ask about a Node. Pure.

use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeSystemInfo};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::agent::NodeRole;
use crate::names::{ANNOTATION_DO_NOT_DISRUPT, CONTROL_PLANE_LABELS, ETCD_ROLE_LABEL, VALUE_TRUE};

/// Condition by which k3s says whether a node is a voting etcd member, and reports etcd's alarms.
/// The condition stays true for a member that is unreachable.
const ETCD_IS_VOTER: &str = "EtcdIsVoter";

/// Questions about a Node.
pub trait NodeExt: ResourceExt {
    /// Returns the condition of this type.
    fn condition(&self, type_: &str) -> Option<&NodeCondition>;

    /// Returns what the kubelet reports about the node's system.
    fn info(&self) -> Option<&NodeSystemInfo>;

    /// Returns `true` if the node is unschedulable.
    fn is_cordoned(&self) -> bool;

    /// Returns `true` if the kubelet reports Ready.
    fn is_ready(&self) -> bool {
        self.condition("Ready")
            .is_some_and(|ready| ready.status == "True")
    }

    /// Like [`Self::is_ready`], with the cause.
    ///
    /// # Errors
    ///
    /// Quotes the condition `Ready` unless it is true, or says that the Node lacks it.
    fn readiness(&self) -> Result<(), String> {
        match self.condition("Ready") {
            _ if self.is_ready() => Ok(()),
            Some(ready) => Err(quote(ready).to_owned()),
            None => Err("its kubelet has not reported yet".to_owned()),
        }
    }

    /// Returns when the node's Ready condition last changed, or `None` if that is unknown.
    fn readiness_since(&self) -> Option<Timestamp> {
        Some(self.condition("Ready")?.last_transition_time.as_ref()?.0)
    }

    /// Returns `true` if Pods can start on the node.
    fn is_schedulable(&self) -> bool {
        !self.is_cordoned() && self.is_ready()
    }

    /// Returns `true` if the kubelet is short of disk space. It then admits only critical Pods.
    fn has_disk_pressure(&self) -> bool {
        self.condition("DiskPressure")
            .is_some_and(|pressure| pressure.status == "True")
    }

    /// Returns `true` if the node has a role label of the control plane.
    fn is_control_plane(&self) -> bool {
        CONTROL_PLANE_LABELS
            .iter()
            .any(|key| self.labels().contains_key(*key))
    }

    /// Returns the role of the node, as it is passed to the commands of an operation.
    fn role(&self) -> NodeRole {
        if self.is_control_plane() {
            NodeRole::ControlPlane
        } else {
            NodeRole::Worker
        }
    }

    /// Checks that the control plane can count on the node.
    ///
    /// # Errors
    ///
    /// Returns the cause if the node is not Ready, has no vote in etcd, or etcd has an alarm.
    fn serves_control_plane(&self) -> Result<(), String> {
        self.readiness()?;
        // A former member loses the label, but k3s fails to remove its condition.
        let is_member = self.labels().contains_key(ETCD_ROLE_LABEL);
        match self.condition(ETCD_IS_VOTER) {
            Some(voter) if is_member && voter.status != "True" => Err(format!(
                "its kubelet is up, but its condition {ETCD_IS_VOTER} is {}: {}",
                voter.status,
                quote(voter)
            )),
            _ => Ok(()),
        }
    }

    /// Returns `true` if the annotation `operator.kairos.io/do-not-disrupt` protects the node.
    fn is_protected(&self) -> bool {
        let value = self.annotations().get(ANNOTATION_DO_NOT_DISRUPT);
        value.is_some_and(|value| value == VALUE_TRUE)
    }

    /// Returns `true` for a virtual kubelet, which reports Linux but has no host.
    fn is_virtual(&self) -> bool {
        self.labels()
            .get("type")
            .is_some_and(|type_| type_ == "virtual-kubelet")
    }

    /// Returns the boot ID that the kubelet reports, or `None` if it is empty. An empty ID would
    /// differ from the recorded ID, and be mistaken for a reboot.
    fn boot_id(&self) -> Option<&str> {
        Some(identifier(&self.info()?.boot_id)).filter(|id| !id.is_empty())
    }

    /// Returns the ID that the firmware gives the node's machine, if it has one.
    fn system_uuid(&self) -> Option<&str> {
        Some(self.info()?.system_uuid.as_str()).filter(|id| !id.is_empty())
    }

    /// Returns the node's Kubernetes version, which is empty until its kubelet reports one.
    fn kubelet_version(&self) -> &str {
        self.info().map_or("", |info| &info.kubelet_version)
    }

    /// Returns the node's CPU architecture, such as `amd64`.
    fn architecture(&self) -> &str {
        self.info()
            .map_or("", |info| identifier(&info.architecture))
    }
}

impl NodeExt for Node {
    fn condition(&self, type_: &str) -> Option<&NodeCondition> {
        let conditions = self.status.as_ref()?.conditions.as_ref()?;
        conditions.iter().find(|condition| condition.type_ == type_)
    }

    fn info(&self) -> Option<&NodeSystemInfo> {
        self.status.as_ref()?.node_info.as_ref()
    }

    fn is_cordoned(&self) -> bool {
        self.spec.as_ref().and_then(|spec| spec.unschedulable) == Some(true)
    }
}

/// Returns the message of a condition, or else its reason.
fn quote(condition: &NodeCondition) -> &str {
    let message = condition.message.as_deref().filter(|text| !text.is_empty());
    let cause = message
        .or(condition.reason.as_deref())
        .unwrap_or("no reason given");
    // Kubernetes ends its messages with a full stop, and ours continue after them.
    cause.trim_end_matches(['.', ' '])
}

/// Returns an ID or a name that a kubelet has reported, or `invalid` if it is too long or is not
/// printable ASCII without spaces. Use it for values that a status stores for later comparison.
pub fn identifier(text: &str) -> &str {
    /// An image ID is the longest: a repository of 255 bytes, and a digest.
    const MAX_BYTES: usize = 512;
    if text.len() <= MAX_BYTES && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        text
    } else {
        "invalid"
    }
}
