//! The interface between the controllers and the commands that they run on nodes.

use strum::{AsRefStr, EnumString};

/// The value of the environment variable [`ENV_NODE_ROLE`](crate::names::ENV_NODE_ROLE).
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, EnumString)]
#[strum(serialize_all = "kebab-case")]
pub enum NodeRole {
    /// The node runs an API server or a member of the datastore.
    ControlPlane,
    /// Any other node.
    Worker,
}
