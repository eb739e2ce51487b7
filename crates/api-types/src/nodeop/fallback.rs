//! What the rollback watchdog does with a node that has failed, in the node's status.

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::agent::IMAGE_FILES_DIRECTORY;
use crate::names::ANNOTATION_PENDING_VERIFICATION;

/// The automatic fallback of a node whose new image was not verified.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeFallback {
    /// Pending, Completed or Cancelled. Unknown if the report about the watchdog is lost.
    pub phase: FallbackPhase,

    /// Approximate time at which the node falls back. Only set while the fallback is pending and
    /// the node has been Ready with the new image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
}

/// How far an automatic fallback has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum FallbackPhase {
    /// The node is going to reboot into its previous image.
    Pending,
    /// The node has rebooted into its previous image.
    Completed,
    /// The node no longer falls back, for example because an administrator has kept the image.
    Cancelled,
    /// Like `Pending` if the node has a watchdog, which is not known.
    #[serde(other)]
    Unknown,
}

impl FallbackPhase {
    /// Returns the phase of a fallback that has yet to happen.
    pub fn expected(is_assumed: bool) -> Self {
        if is_assumed {
            Self::Unknown
        } else {
            Self::Pending
        }
    }
}

impl NodeFallback {
    /// Reads the pending fallback of a failed node from its annotation, which outlives the upgrade.
    pub fn from_node(node: &Node) -> Option<Self> {
        let value = node.annotations().get(ANNOTATION_PENDING_VERIFICATION)?;
        let Ok(value) = serde_json::from_str::<Value>(value) else {
            let (phase, time) = (FallbackPhase::Unknown, None);
            return Some(Self { phase, time });
        };
        let fallback = value.get("fallback")?;
        Some(Self {
            phase: FallbackPhase::expected(fallback["isAssumed"] == true),
            time: Time::deserialize(&fallback["time"]).ok(),
        })
    }

    /// Returns the state of the fallback and how to cancel it, for the message of the failure.
    pub fn describe(&self, node: &str) -> String {
        let keep = format!(
            "To keep the new image, run `kubectl annotate node {node} \
             {ANNOTATION_PENDING_VERIFICATION}-`."
        );
        match (self.phase, &self.time) {
            (FallbackPhase::Pending, Some(time)) => format!(
                "The node falls back to its previous image at about {}. {keep}",
                time.0.strftime("%Y-%m-%d %H:%M UTC")
            ),
            (FallbackPhase::Pending, None) => {
                format!("If the node comes up with the new image, it falls back later. {keep}")
            }
            (FallbackPhase::Unknown, time) => {
                let when = time.as_ref().map_or_else(
                    || "later".to_owned(),
                    |time| format!("at about {}", time.0.strftime("%Y-%m-%d %H:%M UTC")),
                );
                format!(
                    "It is unknown whether the node has a watchdog, because the report of its Job \
                     is lost or unreadable. With one, it falls back {when}. {keep}"
                )
            }
            // No Pod has run that could count the files.
            (FallbackPhase::Completed, _) => format!(
                "The node has fallen back to its previous image. Any files that it has taken back \
                 are in {IMAGE_FILES_DIRECTORY}/rejected."
            ),
            (FallbackPhase::Cancelled, _) => "The node no longer falls back by itself.".to_owned(),
        }
    }
}
