//! What the node-labeller has found out about a node, as it records it on the Node.

use k8s_openapi::api::core::v1::Node;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

/// Annotation on a Node: a JSON object about the last detection, with its [`DetectionResult`] in
/// the field `result`.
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
        #[derive(Deserialize)]
        struct Annotation {
            result: DetectionResult,
        }
        let text = node
            .metadata
            .annotations
            .as_ref()?
            .get(ANNOTATION_DETECTED)?;
        let annotation: Annotation = serde_json::from_str(text).ok()?;
        Some(annotation.result)
    }
}
