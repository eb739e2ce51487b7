//! The interface between the controllers and the commands that they run on nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{AsRefStr, EnumString};

/// The role of a node. In kebab case, this is the value of the environment variable `NODE_ROLE`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, AsRefStr, EnumString, Serialize, Deserialize, JsonSchema,
)]
#[strum(serialize_all = "kebab-case")]
pub enum NodeRole {
    /// The node runs an API server or a member of the datastore.
    ControlPlane,
    /// Any other node.
    Worker,
}
