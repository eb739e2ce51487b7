//! What the node-labeller has found out about a node, as it records it on the Node.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

use crate::NodeExt as _;
use crate::names::{LABEL_BOOT_STATE, LABEL_TRUSTED_BOOT};

/// Annotation on a Node: a JSON object about the last detection, with its [`DetectionResult`] in
/// the field `result`, and the boot ID in `boot`.
pub const ANNOTATION_DETECTED: &str = "operator.kairos.io/detected";

/// The result of a detection, in the annotation and in metrics.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames,
)]
pub enum DetectionResult {
    /// The node runs Kairos, and has got its labels.
    Kairos,
    /// The node runs another system.
    NotKairos,
    /// The detection Pod has not reported, for example because its image does not run there.
    Failed,
}

impl DetectionResult {
    /// Returns the result of the node's last detection, or `None` if none has finished.
    pub fn recorded_on(node: &Node) -> Option<Self> {
        Some(Annotation::from_node(node)?.result)
    }
}

/// Returns the label `kairos.io/boot-state` if it describes the node's current boot. After a
/// reboot, the label keeps its value until the next detection succeeds.
pub fn current_boot_state(node: &Node) -> Option<&str> {
    let last = Annotation::from_node(node)?;
    let boot = node.boot_id().unwrap_or_default();
    let state = node.metadata.labels.as_ref()?.get(LABEL_BOOT_STATE)?;
    (last.result == DetectionResult::Kairos && last.boot == boot).then_some(state)
}

/// Returns `true` if the node-labeller has found a system for Trusted Boot on the node.
pub fn uses_trusted_boot(node: &Node) -> bool {
    node.labels()
        .get(LABEL_TRUSTED_BOOT)
        .is_some_and(|value| value == "true")
}

/// The part of [`ANNOTATION_DETECTED`] that other programs read.
#[derive(Deserialize)]
struct Annotation {
    result: DetectionResult,
    #[serde(default)]
    boot: String,
}

impl Annotation {
    fn from_node(node: &Node) -> Option<Self> {
        let annotations = node.metadata.annotations.as_ref()?;
        serde_json::from_str(annotations.get(ANNOTATION_DETECTED)?).ok()
    }
}
