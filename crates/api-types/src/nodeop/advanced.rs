//! The fields of a NodeOp that exist for the upgrade-controller and for rollbacks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings that a NodeOpUpgrade or a rollback needs.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Advanced {
    /// Image that has the node agent at /node-agent. The agent checks images, and reboots nodes. If
    /// not set: that of the nodeop-controller, which changes when the operator is updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::image")]
    pub agent_image: Option<String>,

    /// Make the node agent available at /tmp/kairos-node-agent/node-agent in the containers of the
    /// command, the preflight and the verification. It is a static binary that runs in any image.
    #[serde(default)]
    pub mount_agent: bool,

    /// The preflight depends on the digest of the operation's image, which it finds in the
    /// environment variable IMAGE_DIGEST. It is repeated on the nodes that ran it before the tag
    /// was resolved. The variable is not set if the nodes use their own copies of the image.
    #[serde(default)]
    pub preflight_needs_image_digest: bool,

    /// Start workers only after every selected control-plane node has succeeded or was skipped, and
    /// none if one is left out because of the annotation operator.kairos.io/do-not-disrupt. Set
    /// this if workers must not get ahead of the control plane.
    #[serde(default)]
    pub require_control_plane: bool,
}
