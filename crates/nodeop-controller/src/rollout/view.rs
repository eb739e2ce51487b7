//! The operation and the Nodes, as the selection of the next nodes sees them. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::agent::NodeRole;
use api_types::nodeop::{NodeOp, NodeStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::core::Selector;

use crate::state::blocker::Blocker;
use crate::state::entry::role;

/// What the selection depends on.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    /// The operation.
    pub node_op: &'a NodeOp,
    /// Selects its nodes.
    pub selector: &'a Selector,
    /// All Nodes of the cluster.
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    /// The entries of the status.
    pub entries: &'a BTreeMap<String, NodeStatus>,
    /// Maps each node that is busy with another operation to that operation's `namespace/name`.
    pub busy_nodes: &'a BTreeMap<String, String>,
    /// Why no node may start now, such as a pause or a closed window.
    pub closed_gate: Option<&'a Blocker>,
    /// The node that this controller runs on.
    pub own_node: Option<&'a str>,
    pub now: Timestamp,
}

impl View<'_> {
    pub(super) fn is_control_plane(&self, name: &str, entry: &NodeStatus) -> bool {
        role(entry, self.nodes.get(name).map(AsRef::as_ref)) == NodeRole::ControlPlane
    }

    /// Returns the first control-plane node whose entry matches, whatever its labels are now.
    pub(super) fn find_control_plane(
        &self,
        matches: impl Fn(&NodeStatus) -> bool,
    ) -> Option<&String> {
        self.entries
            .iter()
            .find(|(name, entry)| matches(entry) && self.is_control_plane(name, entry))
            .map(|(name, _)| name)
    }
}
